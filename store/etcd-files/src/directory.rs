//! Reads an etcd member's data directory: the storage file `member/snap/db`, and the log in
//! `member/wal`.
//!
//! The storage file lags behind, because etcd commits to it only periodically. The log has the
//! rest: the entries after the file's consistent index (the last entry applied to it). The log may
//! also have entries after the commit index. A sole voter commits those when it starts. In a larger
//! cluster only the other members know whether they count, so the caller decides ([`Until`]).
//!
//! A member that crashed just after it received a snapshot from the leader still has the new
//! storage file next to the old one, as `INDEX.snap.db`. `*.snap` files hold the v2 store, and are
//! not read.

use std::path::{Path, PathBuf};

use synod_api::etcdserverpb::Member;
use synod_kv::Store;

use crate::contents::Contents;
use crate::error::Error;
use crate::image::{self, Hash};
use crate::log::{Log, LogItem};
use crate::proto::{Entry, HardState, Metadata, Saved};
use crate::replay::Replay;

/// How far the log is replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// As far as the member knows that entries are committed; to the end when it is the only voter.
    Committed,
    /// To the end, even if no other member has the entries. The saved commit index can lag, so the
    /// entries after it may be acknowledged writes.
    End,
}

/// A member's data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDirectory {
    snap: PathBuf,
    wal: PathBuf,
}

/// What a member's directory holds.
#[derive(Debug)]
pub struct MemberData {
    /// The member's id.
    pub member: u64,
    /// Its cluster's id.
    pub cluster: u64,
    /// The store with all versions that are kept.
    pub store: Store,
    /// Everything that the store does not hold.
    pub contents: Contents,
    /// How many entries were applied that the storage file did not have.
    pub replayed: u64,
    /// How many entries at the end of the log were not applied, because this member did not know
    /// them to be committed.
    pub beyond: u64,
    /// The term and the index of the log's last entry. Among a majority of the voters, the member
    /// with the greatest pair has every committed entry (Raft, 5.4.1).
    pub last_entry: (u64, u64),
}

impl MemberDirectory {
    /// Recognises a data directory of etcd (`--data-dir`), or its subdirectory `member`. Returns
    /// `None` for any other path.
    #[must_use]
    pub fn find(path: &Path) -> Option<MemberDirectory> {
        [path.join("member"), path.to_owned()].into_iter().find_map(|member| {
            let directory = MemberDirectory { snap: member.join("snap"), wal: member.join("wal") };
            let is_etcd = directory.snap.join("db").is_file()
                || matches!(Log::find(&directory.wal), Ok(Some(_)));
            is_etcd.then_some(directory)
        })
    }

    /// Sets the log's directory, for a member that ran with `--wal-dir`.
    #[must_use]
    pub fn with_wal(self, wal: &Path) -> MemberDirectory {
        MemberDirectory { wal: wal.to_owned(), ..self }
    }

    /// Whether `etcdctl snapshot restore` or `etcdutl snapshot restore` created the directory, and
    /// no member has run on it yet. Such a log is at term 1, and has only the entries that add the
    /// members, with a snapshot at the last of them.
    ///
    /// # Errors
    /// If the log cannot be read or is damaged.
    pub fn is_just_restored(&self) -> Result<bool, Error> {
        let Some(log) = Log::find(&self.wal)? else { return Ok(false) };
        let LogSummary { state, saved, .. } = LogSummary::read(&log)?;
        let is_untouched = saved.index > 0 && saved.index == state.commit && state.term <= 1;
        Ok(is_untouched && entries_after(&log, saved.index)?.is_empty())
    }

    /// Whether there are files of the log.
    ///
    /// # Errors
    /// If they cannot be listed, or one is missing.
    pub fn has_log(&self) -> Result<bool, Error> {
        Ok(Log::find(&self.wal)?.is_some())
    }

    /// The members of a directory that was just restored. They are read from the log, because the
    /// storage file of etcd 3.4 does not have them.
    ///
    /// # Errors
    /// If the log cannot be read or is damaged.
    pub fn restored_members(&self) -> Result<Vec<Member>, Error> {
        let mut replay = Replay::new(Store::new(), Contents::default(), 0);
        if let Some(log) = Log::find(&self.wal)? {
            for entry in entries_after(&log, 0)? {
                replay.apply(&entry)?;
            }
        }
        let (_, contents) = replay.end();
        Ok(contents.members.into_values().collect())
    }

    /// Reads the storage file and replays the log, without changing the directory. The member must
    /// be stopped, or its writes would be seen in part.
    ///
    /// # Errors
    /// If a file is missing, damaged, or locked by a running etcd.
    pub fn read(&self, until: Until) -> Result<MemberData, Error> {
        let Some(log) = Log::find(&self.wal)? else {
            let what = "the log of this member is missing: with --wal-dir it is elsewhere; the storage file alone, \
             `member/snap/db`, can be restored like a snapshot with --skip-hash-check";
            return Err(Error::unfit(what).within(&self.wal));
        };
        let LogSummary { metadata, state, saved, last_entry } = LogSummary::read(&log)?;
        // A snapshot from the leader can be newer than all entries.
        let last_entry = last_entry.max((saved.term, saved.index));
        let (store, contents) = self.read_storage(saved)?;
        let base = contents.index;
        let entries = entries_after(&log, base)?;
        let end = base + entries.len() as u64;
        // Importing a log that lacks committed entries would silently lose acknowledged writes.
        if state.commit > end {
            let what = format!(
                "entries up to {} were committed, and the log ends with {end}",
                state.commit
            );
            return Err(Error::unfit(what).within(&self.wal));
        }
        let mut replay = Replay::new(store, contents, metadata.cluster);
        let committed = entries.iter().take_while(|entry| entry.index <= state.commit).count();
        let (committed, undecided) = entries.split_at(committed);
        for entry in committed {
            replay.apply(entry).map_err(|error| error.within(&self.wal))?;
        }
        let mut replayed = committed.len();
        // A sole voter is its own quorum, and would commit the rest at its next start. This is
        // checked only now because the committed entries may have changed the membership.
        if until == Until::End || replay.contents.is_sole_voter(metadata.node) {
            for entry in undecided {
                replay.apply(entry).map_err(|error| error.within(&self.wal))?;
            }
            replayed = entries.len();
        }
        let (store, contents) = replay.end();
        let beyond = (entries.len() - replayed) as u64;
        Ok(MemberData {
            member: metadata.node,
            cluster: metadata.cluster,
            store,
            contents,
            replayed: replayed as u64,
            beyond,
            last_entry,
        })
    }

    /// Reads a storage file that is at least as new as `saved`, the last snapshot that the log
    /// records.
    fn read_storage(&self, saved: Saved) -> Result<(Store, Contents), Error> {
        let read = |path: &Path| {
            let db = image::open(path, Hash::Skipped)?;
            image::read(&db).map_err(|error| error.within(path))
        };
        let db = self.snap.join("db");
        if db.is_file() {
            let (store, contents) = read(&db)?;
            if contents.index >= saved.index {
                return Ok((store, contents));
            }
        }
        // The member may have crashed after it received a snapshot from the leader, and before it
        // renamed that file to `db`.
        let newer = self.snap.join(format!("{:016x}.snap.db", saved.index));
        if !newer.is_file() {
            let what = format!(
                "it does not contain entry {}, the first in the log, and {} does not exist either",
                saved.index,
                newer.display()
            );
            return Err(Error::unfit(what).within(db));
        }
        read(&newer)
    }
}

impl Contents {
    fn is_sole_voter(&self, member: u64) -> bool {
        let mut voters = self.members.values().filter(|member| !member.is_learner);
        matches!((voters.next(), voters.next()), (Some(Member { id, .. }), None) if *id == member)
    }
}

/// The records of a log apart from its entries.
#[derive(Default)]
struct LogSummary {
    metadata: Metadata,
    state: HardState,
    /// The last recorded snapshot at or below the commit index.
    saved: Saved,
    /// The term and the index of the entry that was written last; zeros if there is none.
    last_entry: (u64, u64),
}

impl LogSummary {
    fn read(log: &Log) -> Result<LogSummary, Error> {
        let mut summary = LogSummary::default();
        let mut metadata: Option<Metadata> = None;
        let mut snapshots = Vec::new();
        log.read(None, |item| {
            match item {
                LogItem::Metadata(found)
                    if metadata.as_ref().is_some_and(|before| *before != found) =>
                {
                    return Err(Error::unfit("the rest is another member's log"));
                }
                LogItem::Metadata(found) => metadata = Some(found),
                LogItem::State(state) => summary.state = state,
                LogItem::Snapshot(snapshot) => snapshots.push(snapshot),
                LogItem::Entry(entry) => summary.last_entry = (entry.term, entry.index),
            }
            Ok(())
        })?;
        summary.metadata = metadata.unwrap_or_default();
        // A snapshot above the commit index does not count: the member stopped before it wrote the
        // matching hard state.
        let commit = summary.state.commit;
        summary.saved =
            snapshots.into_iter().rfind(|snapshot| snapshot.index <= commit).unwrap_or_default();
        Ok(summary)
    }
}

/// The entries after the index `base`. Of several entries with one index, the last one written
/// counts.
fn entries_after(log: &Log, base: u64) -> Result<Vec<Entry>, Error> {
    let mut entries: Vec<Entry> = Vec::new();
    log.read(Some(base), |item| {
        let LogItem::Entry(entry) = item else { return Ok(()) };
        if entry.index <= base {
            // The storage file has this index already, but the entry still replaces all later ones.
            entries.clear();
            return Ok(());
        }
        let place = entry.index - base - 1;
        if place > entries.len() as u64 {
            let expected = base + 1 + entries.len() as u64;
            return Err(Error::unfit(format!(
                "found entry {} where {expected} was expected",
                entry.index
            )));
        }
        // The file is append-only. A repeated index means that a new leader has replaced that entry
        // and all later ones.
        entries.truncate(place as usize);
        entries.push(entry);
        Ok(())
    })?;
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use synod_api::etcdserverpb::PutRequest;

    use super::*;
    use crate::image::Image;
    use crate::proto::{Record, Request};

    const FILE: &str = "0000000000000000-0000000000000000.wal";

    /// A log as etcd writes it; each record's kind and data.
    fn log_of(records: &[(i64, Vec<u8>)]) -> Vec<u8> {
        let mut crc = 0;
        let mut bytes = Vec::new();
        for (kind, data) in records {
            crc = crc32c::crc32c_append(crc, data);
            let record = Record { kind: *kind, crc, data: data.clone().into() }.encode_to_vec();
            let padding = record.len().next_multiple_of(8) - record.len();
            let flag = if padding > 0 { (0x80 | padding as u64) << 56 } else { 0 };
            bytes.extend_from_slice(&(record.len() as u64 | flag).to_le_bytes());
            bytes.extend_from_slice(&record);
            bytes.extend(std::iter::repeat_n(0, padding));
        }
        bytes
    }

    fn metadata(node: u64) -> (i64, Vec<u8>) {
        (1, Metadata { node, cluster: 9 }.encode_to_vec())
    }

    fn put(index: u64, term: u64) -> (i64, Vec<u8>) {
        let put = PutRequest { key: format!("{index}/{term}").into(), ..PutRequest::default() };
        let data = Request { put: Some(put), ..Request::default() }.encode_to_vec().into();
        (2, Entry { kind: 0, term, index, data }.encode_to_vec())
    }

    fn state(commit: u64) -> (i64, Vec<u8>) {
        (3, HardState { term: 2, commit }.encode_to_vec())
    }

    fn snapshot(index: u64) -> (i64, Vec<u8>) {
        (5, Saved { index, term: 1 }.encode_to_vec())
    }

    /// A storage file that contains the log up to `index`, of a cluster with so many voters.
    fn storage(index: u64, voters: u64) -> Vec<u8> {
        let member = |id| (id, Member { id, ..Member::default() });
        let contents =
            Contents { index, members: (1..=voters).map(member).collect(), ..Contents::default() };
        Image::new(Store::new().freeze_view(), contents).saved().flat_map(Result::unwrap).collect()
    }

    fn directory(db: &[u8], records: &[(i64, Vec<u8>)]) -> (tempfile::TempDir, MemberDirectory) {
        let dir = tempfile::tempdir().expect("a folder");
        for part in ["member/snap", "member/wal"] {
            std::fs::create_dir_all(dir.path().join(part)).expect("a folder");
        }
        std::fs::write(dir.path().join("member/snap/db"), db).expect("it can be written");
        std::fs::write(dir.path().join("member/wal").join(FILE), log_of(records))
            .expect("it can be written");
        let directory = MemberDirectory::find(dir.path()).expect("it is recognised");
        (dir, directory)
    }

    fn keys(holding: &MemberData) -> Vec<String> {
        let all = synod_kv::op::RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            ..Default::default()
        };
        let reply = holding.store.range(&all).expect("the present can be read");
        reply.kvs.iter().map(|pair| String::from_utf8_lossy(pair.key).into_owned()).collect()
    }

    /// Only a directory that no member has used yet counts as restored.
    #[test]
    fn a_restored_folder_is_known() {
        let state = |term, commit| (3, HardState { term, commit }.encode_to_vec());
        for (log, expected) in [
            (vec![metadata(1), put(1, 1), state(1, 1), snapshot(1)], true),
            (vec![metadata(1), put(1, 1), state(2, 1), snapshot(1)], false),
            (vec![metadata(1), put(1, 1), state(1, 1), snapshot(1), put(2, 1)], false),
            (vec![metadata(1), put(1, 1), state(1, 1)], false),
        ] {
            let (_dir, directory) = directory(&storage(1, 1), &log);
            assert_eq!(directory.is_just_restored().expect("it is sound"), expected);
        }
    }

    /// What others may not have counts only when it is asked for, unless there are no others; an
    /// entry that was overwritten never counts.
    #[test]
    fn entries_count_once_they_are_committed() {
        let log = [
            metadata(1),
            snapshot(0),
            put(1, 1),
            put(2, 1),
            put(3, 1),
            put(4, 1),
            put(3, 2),
            state(2),
        ];
        for (voters, until, expected, beyond) in [
            (3, Until::Committed, &["2/1"][..], 1),
            (3, Until::End, &["2/1", "3/2"], 0),
            (1, Until::Committed, &["2/1", "3/2"], 0),
        ] {
            let (_dir, directory) = directory(&storage(1, voters), &log);
            let holding = directory.read(until).expect("it is sound");
            assert_eq!(keys(&holding), expected, "{voters} voters, {until:?}");
            assert_eq!(holding.beyond, beyond);
            assert_eq!(holding.last_entry, (2, 3), "entry 4 was overwritten");
            assert_eq!((holding.member, holding.cluster), (1, 9));
        }
    }

    /// A new leader's entry discards the old leader's later entries, also once it has been applied.
    #[test]
    fn an_applied_entry_discards_the_entries_after_it() {
        let log = [metadata(1), snapshot(0), put(1, 1), put(2, 1), put(3, 1), put(2, 2), state(2)];
        for until in [Until::Committed, Until::End] {
            let (_dir, directory) = directory(&storage(2, 3), &log);
            let data = directory.read(until).expect("it is sound");
            assert!(keys(&data).is_empty(), "{until:?}");
            assert_eq!((data.replayed, data.beyond), (0, 0), "{until:?}");
        }
    }

    /// A member that took the leader's state over and crashed has it in another file.
    #[test]
    fn a_newer_storage_file_takes_the_old_ones_place() {
        let log = [metadata(1), state(7), snapshot(7), put(8, 2), state(8), snapshot(9)];
        let (dir, directory) = directory(&storage(3, 3), &log);
        let missing =
            directory.read(Until::Committed).expect_err("entries 4 to 7 are nowhere").to_string();
        assert!(
            missing.contains("entry 7") && missing.contains("0000000000000007.snap.db"),
            "{missing}"
        );
        let newer = dir.path().join("member/snap/0000000000000007.snap.db");
        std::fs::write(newer, storage(7, 3)).expect("it can be written");
        assert_eq!(keys(&directory.read(Until::Committed).expect("it is there now")), ["8/2"]);
    }

    /// What no crash leaves behind is refused, and said.
    #[test]
    fn a_log_that_cannot_be_is_refused() {
        for (log, expected) in [
            (vec![metadata(1), put(3, 1)], "found entry 3 where 2 was expected"),
            (vec![metadata(1), put(2, 1), metadata(2)], "another member's log"),
            (vec![metadata(1), put(2, 1), state(5)], "the log ends with 2"),
            (vec![metadata(1), (7, Vec::new())], "unknown kind 7"),
            (vec![metadata(1), (2, vec![0xff])], "is corrupt"),
        ] {
            let (_dir, directory) = directory(&storage(1, 1), &log);
            let error = directory.read(Until::Committed).expect_err("it cannot be").to_string();
            assert!(error.contains(expected), "{error}\nexpected: {expected}");
        }
        let (dir, directory) = directory(&storage(1, 1), &[metadata(1)]);
        let wal = dir.path().join("member/wal");
        std::fs::write(wal.join("0000000000000002-0000000000000005.wal"), log_of(&[]))
            .expect("it can be written");
        let error =
            directory.read(Until::Committed).expect_err("the second file is missing").to_string();
        assert!(error.contains("a file of the log is missing"), "{error}");
        std::fs::remove_dir_all(wal).expect("it can be removed");
        let error = directory.read(Until::Committed).expect_err("the log is missing").to_string();
        assert!(error.contains("--wal-dir"), "{error}");
    }

    /// A member that runs is left alone.
    #[test]
    fn a_running_member_is_not_read() {
        let (dir, directory) = directory(&storage(1, 1), &[metadata(1)]);
        let db = std::fs::File::open(dir.path().join("member/snap/db")).expect("it is there");
        db.lock().expect("it can be locked");
        let error = directory.read(Until::Committed).expect_err("it is in use").to_string();
        assert!(error.contains("running etcd"), "{error}");
    }
}
