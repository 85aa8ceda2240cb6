//! Who a member is: as its data folder says, or before its first start, as its flags say.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use synod_core::NodeId;
use synod_front::values::Address;

use crate::config::{InitialCluster, Settings};
use crate::folder::{FolderError, Membership};
use crate::layout::Paths;

/// Command numbers reserved for one run of a member, so that later runs use others.
const NUMBERS_PER_RUN: u64 = 1 << 40;

/// The runs that an outdated or lost identity file may not have counted.
const UNKNOWN_RUNS: u64 = 1 << 12;

impl Membership {
    /// The identity in the folder's file, or that of a new cluster by the settings. Does not write anything: see
    /// [`Membership::save`].
    ///
    /// # Errors
    /// One sentence with the fault and the path.
    pub(crate) fn find(settings: &Settings) -> Result<Membership, FolderError> {
        let mut found = match Membership::read(&Paths::of(&settings.data_dir))? {
            Some(known) => known,
            None => {
                let told = Membership::told(settings);
                let checked = settings.protocol.row.check_size(told.founders.len());
                checked.map_err(|wrong| FolderError::Mismatch(wrong.to_string()))?;
                told
            }
        };
        let protocol = settings.protocol.row.name;
        if found.protocol != protocol {
            return Err(FolderError::Mismatch(format!(
                "{} was written by --protocol={}, not {protocol}: a cluster cannot change its protocol; use another --data-dir for a new cluster",
                settings.data_dir.display(),
                found.protocol,
            )));
        }
        found.first_number = number_after(found.first_number);
        Ok(found)
    }

    /// The differences between the flags and the folder, which takes precedence: clusters change, and machines move.
    pub(crate) fn differences(&self, settings: &Settings) -> Vec<String> {
        let said = &settings.founding;
        let mut all: Vec<String> = said.trouble.iter().map(ToString::to_string).collect();
        let addresses = self.addresses();
        if let Some((_, name, _)) =
            self.founders.iter().find(|(id, name, _)| *id == self.member && *name != settings.name)
        {
            all.push(format!("--name={}: the member was created as {name}", settings.name));
        }
        let known = |urls: &Vec<Address>| addresses.values().any(|known| known == urls);
        let mut advertised = said.advertised.clone();
        advertised.sort();
        let own = addresses.get(&self.member);
        if !advertised.is_empty() && own != Some(&advertised) {
            let own = own.cloned().unwrap_or_default();
            all.push(format!("--initial-advertise-peer-urls={advertised:?}: the cluster has {own:?} (change it with `member update`)"));
        }
        let listed = &said.cluster.members;
        if said.is_list_given
            && said.trouble.is_none()
            && (listed.len() != addresses.len() || !listed.values().all(known))
        {
            all.push(format!("--initial-cluster={listed:?}: the cluster has {:?}", addresses.values()));
        }
        if said.is_token_given && !self.joined && !self.was_founded_with(&said.cluster.token) {
            all.push(format!(
                "--initial-cluster-token={}: the cluster was created with a different token",
                said.cluster.token
            ));
        }
        all
    }

    /// This identity with command numbers beyond those of runs that it does not know of.
    pub(crate) fn after_unknown_runs(self) -> Membership {
        Membership { first_number: number_after(self.first_number) + UNKNOWN_RUNS * NUMBERS_PER_RUN, ..self }
    }

    /// Whether the ID of the cluster, or of an initial member, is the one for this token.
    pub(crate) fn was_founded_with(&self, token: &str) -> bool {
        let members = self.founders.iter().map(|(_, name, urls)| (name.clone(), urls.clone())).collect();
        let founded = InitialCluster { token: token.to_owned(), members };
        let is_own = |cluster| {
            Membership { cluster, ..self.clone() }.beginning_with(self.began_with).cluster == self.cluster
        };
        is_own(founded.cluster_id())
            || is_own(founded.former_cluster_id())
            || self.founders.iter().any(|(id, name, _)| founded.member_id(name) == Some(*id))
    }

    /// The identity of a member that was added to a running cluster, for a new folder.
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
            first_number: number_after(0),
            ..Membership::told(settings)
        }
    }

    pub(crate) fn told(settings: &Settings) -> Membership {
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
            paths: Paths::of(&settings.data_dir),
            first_number: 0,
            was_known: false,
        }
    }
}

/// Creates the data directory if it is missing.
pub(crate) fn make_folder(folder: &Path) -> Result<(), FolderError> {
    let fail = |action| move |source| FolderError::Io { path: folder.to_owned(), action, source };
    match fs::metadata(folder) {
        Ok(found) if !found.is_dir() => {
            Err(FolderError::Mismatch(format!("--data-dir={}: not a directory", folder.display())))
        }
        Ok(found) => {
            let mode = found.permissions().mode() & 0o777;
            if mode & 0o022 != 0 {
                tracing::warn!(folder = %folder.display(), mode = format!("{mode:o}"), "other users can write to the data directory: it should have mode 700");
            }
            Ok(())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(folder)
            .map_err(fail("creating the data directory")),
        Err(error) => Err(fail("inspecting the data directory")(error)),
    }
}

/// The first command number of a run, when earlier ones may have used numbers from `last` on: usually the clock, or the
/// last run's number if the clock went back.
fn number_after(last: u64) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
    (now << 20).max(last + NUMBERS_PER_RUN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Invocation, parse as parse_words};

    fn settings(folder: &Path, words: &[&str]) -> Settings {
        let mut all = vec![format!("--data-dir={}", folder.display())];
        all.extend(words.iter().map(|word| (*word).to_owned()));
        match parse_words(&all, std::iter::empty()) {
            Ok(Invocation::Run(values)) => Settings::from_values(&values, "etcd").expect("good settings"),
            other => panic!("{other:?}"),
        }
    }

    const TWO: &str = "--initial-cluster=default=http://localhost:2380,b=http://localhost:2480";

    /// A restart takes the cluster from the folder; different flags are logged and have no effect.
    #[test]
    fn a_folder_remembers_whose_it_is() {
        let folder = tempfile::tempdir().expect("a folder");
        let told = Membership::find(&settings(folder.path(), &[TWO])).expect("new");
        told.paths.create().and_then(|()| told.save()).expect("saved");
        let again = Membership::find(&settings(folder.path(), &[])).expect("known");
        assert_eq!(
            (again.cluster, again.member, &again.founders),
            (told.cluster, told.member, &told.founders)
        );
        assert!(again.first_number >= told.first_number + NUMBERS_PER_RUN, "numbers are never used twice");
        assert!(again.differences(&settings(folder.path(), &[])).is_empty());
        assert!(
            again
                .differences(&settings(folder.path(), &[TWO, "--initial-cluster-token=etcd-cluster"]))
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
            let other = settings(folder.path(), flags);
            let found = Membership::find(&other).expect("the folder is right");
            assert_eq!((found.cluster, found.member), (told.cluster, told.member), "{flags:?}");
            let said = found.differences(&other).join("; ");
            assert!(said.contains(what), "{flags:?}: {said}");
        }
    }

    /// The folder also keeps members added later, and current addresses.
    #[test]
    fn a_folder_remembers_who_came_later() {
        let folder = tempfile::tempdir().expect("a folder");
        let settings = settings(folder.path(), &[TWO]);
        let founders = Membership::find(&settings).expect("new").founders;
        let mut joined = Membership::of_joined(&settings, 7, NodeId(9), founders, BTreeMap::new());
        joined.paths.create().and_then(|()| joined.save()).expect("saved");
        let addresses =
            ["http://h:1", "http://h:2"].map(|url| Address::parse("peer", url).expect("an address"));
        let peers = BTreeMap::from([(NodeId(9), addresses.to_vec())]);
        joined.peers.clone_from(&peers);
        joined.save().expect("saved");
        let again = Membership::find(&settings).expect("known");
        assert!(again.joined && again.was_known && again.member == NodeId(9) && again.cluster == 7);
        assert_eq!(again.addresses(), peers);
    }

    /// A file is not accepted as a folder.
    #[test]
    fn impossible_folders_are_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("file");
        fs::write(&file, "x").expect("written");
        assert!(make_folder(&file).expect_err("a file").to_string().contains("not a directory"));
    }
}
