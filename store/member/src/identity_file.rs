//! The file `member/identity`: which member of which cluster owns the data directory.
//!
//! It is a short text with a checksum, replaced atomically by renaming a synced copy. It contains
//! the ids of cluster and member, the initial members, and the last known addresses and feature
//! levels, so that a restart needs no `--initial-...` flags and is not misled by outdated ones.
//! `identity.copy` stands in if it is damaged or missing.

#![expect(clippy::disallowed_methods, reason = "the start and the snapshot thread use the file")]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use synod_core::Level;
use synod_core::repair::is_damage;
use synod_core::{Members, NodeId};
use synod_front::flag_values::Address;

use crate::error::DataDirError;
use crate::layout::paths::Paths;

const FIRST_LINE: &str = "synod-member 2";
/// The first line in the flat layout. The other lines are the same.
const FIRST_LINE_FLAT: &str = "synod-member 1";
/// An older release quotes this line when it refuses the file.
const SKIPS_REVISIONS: &str = "needs release 0.7 to skip revisions";
/// Bytes of the file `member/identity`; a larger one is damaged.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The identity that a data directory belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Membership {
    /// The cluster's id.
    pub(crate) cluster: u64,
    /// The member's id.
    pub(crate) member: NodeId,
    /// The replication protocol.
    pub(crate) protocol: String,
    /// The initial members: id, name, peer URLs.
    pub(crate) founders: Vec<(NodeId, String, Vec<Address>)>,
    /// The checksum of the snapshot that this directory was restored from; 0 if it was not
    /// restored, as for a member that joined later.
    pub(crate) began_with: u32,
    /// Whether the member was added to a running cluster, and so is not one of the initial members.
    pub(crate) joined: bool,
    /// The last known addresses of the members; empty until the first membership change.
    pub(crate) peers: BTreeMap<NodeId, Vec<Address>>,
    /// The feature levels that the members have announced.
    pub(crate) levels: BTreeMap<NodeId, Level>,
    /// For a restored member that has not run yet, the number of records in its log.
    pub(crate) restored_records: Option<usize>,
    /// Whether its restore [skips revisions](crate::revisions). An older release would serve without
    /// that skip, and stop at it later, so the line for this makes it refuse the directory.
    pub(crate) skips_revisions: bool,
    /// Where the member's files are.
    pub(crate) paths: Paths,
    /// The first command number of the run that writes the file. Earlier runs used only lower
    /// numbers, so that a new command is not mistaken for an old one.
    pub(crate) first_number: u64,
    /// Whether the directory had an identity already.
    pub(crate) was_known: bool,
}

impl Membership {
    /// The identity in the directory's file, if it has one.
    ///
    /// # Errors
    /// If the file cannot be read, or is damaged and has no intact copy.
    pub(crate) fn read(paths: &Paths) -> Result<Option<Membership>, DataDirError> {
        let copy = || Membership::read_file(&paths.identity_copy()?, paths).ok()?;
        match Membership::read_file(&paths.identity, paths) {
            // The copy may be outdated: it is written second, and older releases do not write it.
            Ok(None) | Err(DataDirError::Damaged { .. }) if let Some(copy) = copy() => {
                Ok(Some(copy.after_unknown_runs()))
            }
            other => other,
        }
    }

    /// The identity in one of the two files.
    pub(crate) fn read_file(
        path: &Path,
        paths: &Paths,
    ) -> Result<Option<Membership>, DataDirError> {
        let Some(text) = read(path)? else { return Ok(None) };
        let body = verified(&text)
            .map_err(|what| DataDirError::Damaged { path: path.to_owned(), what })?;
        // An intact file that is not understood is of a later release, and must not be repaired.
        parse(&body, paths)
            .map(Some)
            .map_err(|what| DataDirError::Mismatch(format!("{}: {what}", path.display())))
    }

    /// This identity in a cluster that was created from a snapshot with this checksum. The
    /// cluster's id depends on it, so that members created from different snapshots refuse each
    /// other. Only bits 16 to 47 change, and `second_cluster/earlier_backup.rs` recognizes the
    /// cluster by the rest.
    pub(crate) fn beginning_with(self, sum: u32) -> Membership {
        Membership { cluster: self.cluster ^ (u64::from(sum) << 16), began_with: sum, ..self }
    }

    /// The initial configuration.
    pub(crate) fn founding_members(&self) -> Members {
        Members::of(self.founders.iter().map(|(id, _, _)| *id))
    }

    /// The last known addresses of the members.
    pub(crate) fn addresses(&self) -> BTreeMap<NodeId, Vec<Address>> {
        if self.peers.is_empty() {
            return self.founders.iter().map(|(id, _, urls)| (*id, urls.clone())).collect();
        }
        self.peers.clone()
    }

    /// The addresses of this member: those known to the cluster and those advertised now.
    pub(crate) fn own_addresses(&self, advertised: &[Address]) -> Vec<Address> {
        let mut all = self.addresses().remove(&self.member).unwrap_or_default();
        all.extend(
            advertised.iter().filter(|said| !all.contains(said)).cloned().collect::<Vec<_>>(),
        );
        all
    }

    /// Writes the file and its copy durably. The directory must be locked.
    ///
    /// # Errors
    /// If the write may have failed.
    pub(crate) fn save(&self) -> Result<(), DataDirError> {
        self.save_as(&self.paths.identity)?;
        if let Some(copy) = self.paths.identity_copy() {
            self.save_as(&copy)?;
        }
        Ok(())
    }

    /// Replaces one file atomically: after a crash, it has either the old text or the new text.
    fn save_as(&self, path: &Path) -> Result<(), DataDirError> {
        let fresh = self.paths.identity.with_extension("new");
        let fail = |action| {
            let path = fresh.clone();
            move |source| DataDirError::Io { path, action, source }
        };
        // Removes the remains of an interrupted write. Opening them instead could follow a link, or
        // block on a pipe.
        match fs::remove_file(&fresh) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(fail("removing")(error));
            }
            _ => {}
        }
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&fresh)
            .map_err(fail("creating"))?;
        file.write_all(self.text().as_bytes()).map_err(fail("writing"))?;
        file.sync_all().map_err(fail("syncing"))?;
        fs::rename(&fresh, path).map_err(fail("renaming"))?;
        File::open(&self.paths.state)
            .and_then(|directory| directory.sync_all())
            .map_err(fail("syncing the directory of"))
    }

    /// Returns the content of the file. Releases refuse lines that they do not know, so a new kind
    /// of line prevents a downgrade.
    fn text(&self) -> String {
        let mut text = format!(
            "{FIRST_LINE}\ncluster {:016x}\nmember {:016x}\nprotocol {}\nnumber {}\n",
            self.cluster, self.member.0, self.protocol, self.first_number
        );
        for (id, name, urls) in &self.founders {
            let urls: Vec<_> = urls.iter().map(Address::to_string).collect();
            text.push_str(&format!("founder {:016x} {} {name}\n", id.0, urls.join(",")));
        }
        if self.began_with != 0 {
            text.push_str(&format!("snapshot {:08x}\n", self.began_with));
        }
        if let Some(records) = self.restored_records {
            text.push_str(&format!("restored {records}\n"));
        }
        if self.skips_revisions {
            text.push_str(&format!("{SKIPS_REVISIONS}\n"));
        }
        if self.joined {
            text.push_str("joined later\n");
        }
        for (id, urls) in &self.peers {
            let urls: Vec<_> = urls.iter().map(Address::to_string).collect();
            text.push_str(&format!("peer {:016x} {}\n", id.0, urls.join(",")));
        }
        for (id, level) in &self.levels {
            text.push_str(&format!("level {:016x} {:x}\n", id.0, level.0));
        }
        let sum = crc32c::crc32c(text.as_bytes());
        text.push_str(&format!("sum {sum:08x}\n"));
        text
    }
}

/// Reads the file's text, or returns `None` if the file does not exist.
fn read(path: &Path) -> Result<Option<String>, DataDirError> {
    let fail = |source| DataDirError::Io { path: path.to_owned(), action: "reading", source };
    let damaged =
        |what: &str| DataDirError::Damaged { path: path.to_owned(), what: what.to_owned() };
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(fail(error)),
        Ok(found) if !found.is_file() => {
            return Err(DataDirError::Mismatch(format!(
                "{} is not a regular file",
                path.display()
            )));
        }
        Ok(found) if found.len() > FILE_BYTES_MAX => return Err(damaged("it is too long")),
        Ok(_) => {}
    }
    let bytes = fs::read(path).map_err(|error| {
        if is_damage(&error) { damaged(&error.to_string()) } else { fail(error) }
    })?;
    String::from_utf8(bytes).map(Some).map_err(|_| damaged("it is not text"))
}

fn parse_urls(text: &str) -> Result<Vec<Address>, String> {
    let urls: Result<Vec<_>, _> =
        text.split(',').map(|url| Address::parse_with_any_port("peer", url)).collect();
    urls.map_err(|wrong| wrong.to_string())
}

/// The text before its checksum, if that matches.
fn verified(text: &str) -> Result<String, String> {
    let (body, sum) = text
        .strip_suffix('\n')
        .and_then(|text| text.rsplit_once("\nsum "))
        .map(|(body, sum)| (format!("{body}\n"), sum))
        .ok_or("the checksum is missing")?;
    if u32::from_str_radix(sum, 16) != Ok(crc32c::crc32c(body.as_bytes())) {
        return Err("the checksum does not match".to_owned());
    }
    Ok(body)
}

fn parse(body: &str, paths: &Paths) -> Result<Membership, String> {
    let mut lines = body.lines();
    match lines.next() {
        Some(FIRST_LINE | FIRST_LINE_FLAT) => {}
        Some(other) => return Err(format!("'{other}' is not a format that this version knows")),
        None => return Err("it is empty".to_owned()),
    }
    let mut found = Membership {
        cluster: 0,
        member: NodeId(0),
        protocol: String::new(),
        founders: Vec::new(),
        began_with: 0,
        joined: false,
        peers: BTreeMap::new(),
        levels: BTreeMap::new(),
        restored_records: None,
        skips_revisions: false,
        paths: paths.clone(),
        first_number: 0,
        was_known: true,
    };
    let hex =
        |text: &str| u64::from_str_radix(text, 16).map_err(|_| format!("'{text}' is not a number"));
    for line in lines {
        match line.split_once(' ') {
            Some(("cluster", id)) => found.cluster = hex(id)?,
            Some(("member", id)) => found.member = NodeId(hex(id)?),
            Some(("protocol", name)) => found.protocol = name.to_owned(),
            Some(("number", number)) => {
                found.first_number =
                    number.parse().map_err(|_| format!("'{number}' is not a number"))?;
            }
            Some(("founder", rest)) => {
                let mut words = rest.splitn(3, ' ');
                let (Some(id), Some(urls), Some(name)) = (words.next(), words.next(), words.next())
                else {
                    return Err(format!("'{line}' is not a founder"));
                };
                found.founders.push((NodeId(hex(id)?), name.to_owned(), parse_urls(urls)?));
            }
            Some(("snapshot", sum)) => found.began_with = hex(sum)? as u32,
            Some(("restored", records)) => {
                found.restored_records =
                    Some(records.parse().map_err(|_| format!("'{records}' is not a number"))?);
            }
            Some(("joined", "later")) => found.joined = true,
            Some(("peer", rest)) => {
                let (id, urls) =
                    rest.split_once(' ').ok_or_else(|| format!("'{line}' is not a peer"))?;
                found.peers.insert(NodeId(hex(id)?), parse_urls(urls)?);
            }
            Some(("level", rest)) => {
                let (id, level) =
                    rest.split_once(' ').ok_or_else(|| format!("'{line}' is not a level"))?;
                found.levels.insert(NodeId(hex(id)?), Level(hex(level)?));
            }
            _ if line == SKIPS_REVISIONS => found.skips_revisions = true,
            _ => return Err(format!("'{line}' is unknown")),
        }
    }
    let is_founder = found.founders.iter().any(|(id, _, _)| *id == found.member);
    if found.cluster == 0 || !(is_founder || found.joined) {
        return Err("this member is not among the founders".to_owned());
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every changed byte and every truncation of the file is detected.
    #[test]
    fn damage_is_noticed() {
        let founder = |id, name: &str, urls| {
            (NodeId(id), name.to_owned(), parse_urls(urls).expect("addresses"))
        };
        let membership = Membership {
            cluster: 5,
            member: NodeId(7),
            protocol: "raft".to_owned(),
            founders: vec![
                founder(7, "default", "http://localhost:2380"),
                founder(8, "b", "http://localhost:2480,http://h:1"),
            ],
            began_with: 9,
            joined: false,
            peers: BTreeMap::from([(NodeId(7), parse_urls("http://h:2").expect("addresses"))]),
            levels: BTreeMap::from([(NodeId(8), Level::CURRENT)]),
            restored_records: Some(2),
            skips_revisions: true,
            paths: Paths::default(),
            first_number: 1,
            was_known: true,
        };
        let text = membership.text();
        let parse = |text: &str| parse(&verified(text)?, &Paths::default());
        assert_eq!(parse(&text).expect("it is whole"), membership);
        for at in 0..text.len() {
            assert!(parse(&text[..at]).is_err(), "cut at {at}");
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            assert!(
                String::from_utf8(bytes).map_or(true, |text| parse(&text).is_err()),
                "byte {at}"
            );
        }
    }
}
