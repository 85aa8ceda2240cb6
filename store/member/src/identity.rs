//! Who a member is: as its data directory says, or before its first start, as its flags say.

use std::collections::BTreeMap;

use synod_core::NodeId;
use synod_engine::first_command_number;
use synod_front::flag_values::Address;

use crate::config::{InitialCluster, Settings};
use crate::error::DataDirError;
use crate::identity_file::Membership;
use crate::layout::Paths;

/// A generous estimate of the command numbers that one run of a member (from start to exit) uses.
const NUMBERS_PER_RUN: u64 = 1 << 40;

/// The runs that an outdated or lost identity file may not have counted.
const UNKNOWN_RUNS: u64 = 1 << 12;

impl Membership {
    /// The identity in the directory's file, or that of a new cluster by the settings. Does not
    /// write anything: see [`Membership::save`].
    ///
    /// # Errors
    /// If the file cannot be read, is damaged or names another protocol, or the protocol does not
    /// allow a new cluster of this size.
    pub(crate) fn find(settings: &Settings) -> Result<Membership, DataDirError> {
        let mut found = match Membership::read(&Paths::of(&settings.data_dir))? {
            Some(known) => known,
            None => {
                let configured = Membership::from_flags(settings);
                let checked = settings.protocol.row.check_size(configured.founders.len());
                checked.map_err(|wrong| DataDirError::Mismatch(wrong.to_string()))?;
                configured
            }
        };
        let protocol = settings.protocol.row.name;
        if found.protocol != protocol {
            return Err(DataDirError::Mismatch(format!(
                "{} was written by --protocol={}, not {protocol}: a cluster cannot change its \
                 protocol; use another --data-dir for a new cluster",
                settings.data_dir.display(),
                found.protocol,
            )));
        }
        found.first_number = first_command_number(found.first_number);
        Ok(found)
    }

    /// The differences between the flags and the directory, which takes precedence: clusters
    /// change, and machines move.
    pub(crate) fn differences(&self, settings: &Settings) -> Vec<String> {
        let flags = &settings.founding;
        let mut all: Vec<String> = flags.trouble.iter().map(ToString::to_string).collect();
        let addresses = self.addresses();
        if let Some((_, name, _)) =
            self.founders.iter().find(|(id, name, _)| *id == self.member && *name != settings.name)
        {
            all.push(format!("--name={}: the member was created as {name}", settings.name));
        }
        let known = |urls: &Vec<Address>| addresses.values().any(|known| known == urls);
        let mut advertised = flags.advertised.clone();
        advertised.sort();
        let own = addresses.get(&self.member);
        if !advertised.is_empty() && own != Some(&advertised) {
            let own = own.cloned().unwrap_or_default();
            all.push(format!(
                "--initial-advertise-peer-urls={advertised:?}: the cluster has {own:?} (change it \
                 with `member update`)"
            ));
        }
        let listed = &flags.cluster.members;
        let list_differs = listed.len() != addresses.len() || !listed.values().all(known);
        if flags.is_list_given && flags.trouble.is_none() && list_differs {
            all.push(format!(
                "--initial-cluster={listed:?}: the cluster has {:?}",
                addresses.values()
            ));
        }
        if flags.is_token_given && !self.joined && !self.was_founded_with(&flags.cluster.token) {
            all.push(format!(
                "--initial-cluster-token={}: the cluster was created with a different token",
                flags.cluster.token
            ));
        }
        all
    }

    /// Whether this member's data directory was created from a snapshot.
    pub(crate) fn is_restored(&self) -> bool {
        self.began_with != 0
    }

    /// Whether the snapshot was restored as a cluster of one.
    pub(crate) fn is_restored_alone(&self) -> bool {
        self.is_restored() && self.founders.len() == 1
    }

    /// Skips the command numbers that runs may have used since this identity was written. With a
    /// reused number, a new command could be mistaken for an old one.
    pub(crate) fn after_unknown_runs(self) -> Membership {
        Membership {
            first_number: first_command_number(self.first_number) + UNKNOWN_RUNS * NUMBERS_PER_RUN,
            ..self
        }
    }

    /// Whether the cluster was created with this `--initial-cluster-token`. The token is not
    /// stored, so this derives the IDs of the cluster and of the initial members again, and looks
    /// for a match.
    pub(crate) fn was_founded_with(&self, token: &str) -> bool {
        let members =
            self.founders.iter().map(|(_, name, urls)| (name.clone(), urls.clone())).collect();
        let founded = InitialCluster { token: token.to_owned(), members };
        let is_own = |cluster| {
            // A restore has mixed the snapshot's checksum into the cluster ID.
            Membership { cluster, ..self.clone() }.beginning_with(self.began_with).cluster
                == self.cluster
        };
        is_own(founded.cluster_id())
            || is_own(founded.former_cluster_id())
            || self.founders.iter().any(|(id, name, _)| founded.member_id(name) == Some(*id))
    }

    /// The identity of a member that was added to a running cluster, for a new directory.
    pub(crate) fn of_joined(
        settings: &Settings,
        cluster: u64,
        member: NodeId,
        founders: Vec<(NodeId, String, Vec<Address>)>,
        peers: BTreeMap<NodeId, Vec<Address>>,
    ) -> Membership {
        Membership {
            cluster,
            member,
            founders,
            peers,
            joined: true,
            first_number: first_command_number(0),
            ..Membership::from_flags(settings)
        }
    }

    /// Returns the identity that the `--initial-...` flags give a founder of a new cluster.
    pub(crate) fn from_flags(settings: &Settings) -> Membership {
        let cluster = &settings.founding.cluster;
        let founders = cluster.by_id();
        Membership {
            cluster: cluster.cluster_id(),
            member: cluster.member_id(&settings.name).unwrap_or_default(),
            protocol: settings.protocol.row.name.to_owned(),
            founders: founders
                .into_iter()
                .map(|(id, name, urls)| (id, name.to_owned(), urls.to_vec()))
                .collect(),
            began_with: 0,
            joined: false,
            peers: BTreeMap::new(),
            levels: BTreeMap::new(),
            restored_records: None,
            skips_revisions: false,
            paths: Paths::of(&settings.data_dir),
            first_number: 0,
            was_known: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::config::{Invocation, parse as parse_words};
    use crate::layout::files::create_data_dir;

    fn settings(data_dir: &Path, words: &[&str]) -> Settings {
        let mut all = vec![format!("--data-dir={}", data_dir.display())];
        all.extend(words.iter().map(|word| (*word).to_owned()));
        match parse_words(&all, std::iter::empty()) {
            Ok(Invocation::Run(values)) => {
                Settings::from_values(&values, "etcd").expect("good settings")
            }
            other => panic!("{other:?}"),
        }
    }

    const TWO: &str = "--initial-cluster=default=http://localhost:2380,b=http://localhost:2480";

    /// A restart takes the cluster from the directory; different flags are logged and have no
    /// effect.
    #[test]
    fn a_folder_remembers_whose_it_is() {
        let data_dir = tempfile::tempdir().expect("a folder");
        let configured = Membership::find(&settings(data_dir.path(), &[TWO])).expect("new");
        configured.paths.create().and_then(|()| configured.save()).expect("saved");
        let again = Membership::find(&settings(data_dir.path(), &[])).expect("known");
        assert_eq!(
            (again.cluster, again.member, &again.founders),
            (configured.cluster, configured.member, &configured.founders)
        );
        assert!(again.first_number > configured.first_number, "numbers are never used twice");
        assert!(again.differences(&settings(data_dir.path(), &[])).is_empty());
        assert!(
            again
                .differences(&settings(
                    data_dir.path(),
                    &[TWO, "--initial-cluster-token=etcd-cluster"]
                ))
                .is_empty()
        );
        let moved = "--initial-advertise-peer-urls=http://localhost:9";
        for (flags, what) in [
            (&[TWO, "--initial-cluster-token=other"][..], "created with a different token"),
            (&["--name=c", "--initial-cluster=c=http://localhost:2380"], "created as default"),
            (&["--initial-cluster=default=http://localhost:2380"], "the cluster has"),
            (
                &[moved, "--initial-cluster=default=http://localhost:9,b=http://localhost:2480"],
                "the cluster has",
            ),
            (&["--initial-cluster=nonsense"], "expected NAME="),
            (&["--initial-cluster=b=http://localhost:2480"], "couldn't find local name"),
            (&[TWO, moved], "the two must be the same"),
            (&["--initial-cluster-state=old"], "new or existing"),
            (&["--initial-advertise-peer-urls=here"], "the scheme is missing"),
        ] {
            let other = settings(data_dir.path(), flags);
            let found = Membership::find(&other).expect("the folder is right");
            assert_eq!(
                (found.cluster, found.member),
                (configured.cluster, configured.member),
                "{flags:?}"
            );
            let said = found.differences(&other).join("; ");
            assert!(said.contains(what), "{flags:?}: {said}");
        }
    }

    /// The directory also keeps members added later, and current addresses.
    #[test]
    fn a_folder_remembers_who_came_later() {
        let data_dir = tempfile::tempdir().expect("a folder");
        let settings = settings(data_dir.path(), &[TWO]);
        let founders = Membership::find(&settings).expect("new").founders;
        let mut joined = Membership::of_joined(&settings, 7, NodeId(9), founders, BTreeMap::new());
        joined.paths.create().and_then(|()| joined.save()).expect("saved");
        let addresses = ["http://h:1", "http://h:2"]
            .map(|url| Address::parse("peer", url).expect("an address"));
        let peers = BTreeMap::from([(NodeId(9), addresses.to_vec())]);
        joined.peers.clone_from(&peers);
        joined.save().expect("saved");
        let again = Membership::find(&settings).expect("known");
        assert!(again.joined && again.was_known && again.member == NodeId(9) && again.cluster == 7);
        assert_eq!(again.addresses(), peers);
    }

    /// A file is not accepted as a directory.
    #[test]
    fn impossible_folders_are_refused() {
        let data_dir = tempfile::tempdir().expect("a folder");
        let file = data_dir.path().join("file");
        fs::write(&file, "x").expect("written");
        assert!(
            create_data_dir(&file).expect_err("a file").to_string().contains("not a directory")
        );
    }
}
