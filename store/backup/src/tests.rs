//! Sessions on a real directory, one step at a time, and what a restore makes of them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use synod_core::{Audience, Command, CommandId, NodeId};
use synod_kv::Store;
use synod_kv::op::{DeleteRange, Op, Put};
use synod_kv::snapshot::FrozenStore;

use crate::names::{BASES, CHANGES, Object};
use crate::session::Session;
use crate::*;

const CLUSTER: &str = "0000000000000001-0000000000000002";
const QUIET: Progress<'_> = &|_, _, _| {};

/// A member that always believes that it is the leader.
struct Member {
    store: Mutex<Store>,
    backup: Backup,
}

impl Source for Member {
    async fn elected(&self) {}

    async fn deposed(&self) {
        std::future::pending().await
    }

    async fn confirm(&self) -> Result<String, Error> {
        Ok(CLUSTER.to_owned())
    }

    async fn freeze(&self) -> Result<(FrozenStore, Position), Error> {
        Ok(self.backup.journal.freeze(&self.store.lock()))
    }
}

impl Member {
    fn new(directory: &Path) -> Member {
        let location = directory.to_str().unwrap().parse().unwrap();
        let options = Options { location, retention: Duration::MAX, key: None };
        let journal = Arc::new(Journal::new(&Store::new(), 1 << 20));
        Member { store: Mutex::default(), backup: Backup { options, journal, health: Mutex::default() } }
    }

    fn bucket(&self) -> Bucket {
        let Options { location, key, .. } = &self.backup.options;
        Bucket::new(location.client().unwrap(), location, CLUSTER, key.clone())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.backup.options.location.directory().unwrap().join(CLUSTER).join(name)
    }

    /// Applies a batch in a millisecond of its own, and returns that.
    fn apply(&self, ops: &[Op]) -> Timestamp {
        std::thread::sleep(Duration::from_millis(2));
        let mut store = self.store.lock();
        let at = store.applied().next();
        for op in ops {
            let command = Command { id: CommandId { origin: NodeId(1), number: 0 }, payload: op.payload() };
            self.backup.journal.apply(&mut store, at, &command, Audience::None);
        }
        self.backup.journal.end_batch(&store);
        Timestamp::now()
    }

    async fn lead(&self) -> Session<'_, Member> {
        let mut session = Session::resume(&self.backup, self, self.bucket()).await.unwrap();
        upload(&mut session).await;
        session
    }

    async fn catalog(&self) -> Catalog {
        Catalog::read(&self.bucket(), QUIET).await.unwrap()
    }

    async fn ranges(&self) -> Vec<(u64, u64)> {
        self.catalog().await.ranges().iter().map(|range| (range.from.revision, range.to.revision)).collect()
    }

    async fn restore(&self, target: Target) -> Result<Store, Error> {
        Ok(self.catalog().await.restore(target, &std::env::temp_dir(), QUIET).await?.0)
    }

    /// Asserts that nothing is lost, and that the newest state is this member's.
    async fn assert_whole(&self) {
        let mut catalog = self.catalog().await;
        catalog.check(QUIET).await.unwrap();
        assert_eq!(catalog.problems(), [""; 0]);
        let restored = self.restore(Target::Newest).await.unwrap();
        assert_eq!(restored.digest_audited(), self.store.lock().digest());
    }

    /// Uploads so many puts, each in an object of its own.
    async fn write(&self, count: usize) {
        let mut session = self.lead().await;
        for length in 0..count {
            self.apply(&[put(length)]);
            upload(&mut session).await;
        }
    }
}

async fn upload(session: &mut Session<'_, Member>) {
    for _ in 0..2 {
        session.step().await.unwrap();
        session.finish_base().await;
    }
}

fn put(length: usize) -> Op {
    Op::Put(Put { key: format!("k{length}").into(), value: vec![7; length].into(), ..Put::default() })
}

/// A restore stops inside a batch, and by time also between changes that make no revision.
#[tokio::test]
async fn every_revision_and_time_is_restored() {
    let directory = tempfile::tempdir().unwrap();
    let member = Member::new(directory.path());
    member.store.lock().limit_keys_at_once(1);
    let all = DeleteRange { key: "k".into(), range_end: "l".into(), ..DeleteRange::default() };
    let batches = [
        vec![put(1), put(1000), Op::LeaseGrant { id: 5, ttl: 60 }, put(3)],
        vec![Op::Compact { revision: 3 }],
        vec![Op::LeaseRevoke { id: 5 }, Op::DeleteRange(all)],
        vec![Op::SetQuota { bytes: 1 }, put(4)],
    ];
    let states = batches.map(|batch| (member.apply(&batch), member.store.lock().digest()));
    member.lead().await;
    for (time, digest) in states {
        assert_eq!(member.restore(Target::Time(time)).await.unwrap().digest(), digest);
    }
    for (revision, expected) in (1..).zip([(0, 0, 0), (1, 0, 0), (2, 1, 0), (3, 0, 0), (0, 0, 1)]) {
        let store = member.restore(Target::Revision(revision)).await.unwrap();
        assert_eq!((store.keys(), store.leases().len(), store.alarms().len()), expected, "{revision}");
    }
    for target in [Target::Revision(6), Target::Time(Timestamp(1))] {
        assert!(member.restore(target).await.unwrap_err().to_string().contains("revisions 1 to 5"));
    }
}

/// A stale leader that writes changes and the head after its successor causes no gap, and hides nothing.
#[tokio::test]
async fn a_stale_leader_does_no_harm() {
    let directory = tempfile::tempdir().unwrap();
    let [old, new, third] = [(); 3].map(|()| Member::new(directory.path()));
    let mut stale = old.lead().await;
    for length in 0..3 {
        new.apply(&[put(length)]);
        third.apply(&[put(length)]);
    }
    new.lead().await;
    old.apply(&[put(0)]);
    upload(&mut stale).await;
    new.assert_whole().await;
    third.write(1).await;
    third.assert_whole().await;
    assert_eq!(third.ranges().await, [(1, 5)]);
}

/// A short outage leaves no gap. One that overflows the journal does, and a base of several parts follows it.
#[tokio::test]
async fn an_outage_is_bridged_or_shown() {
    let directory = tempfile::tempdir().unwrap();
    let member = Member::new(directory.path());
    let (root, away) = (directory.path().join(CLUSTER), directory.path().join("away"));
    let mut session = member.lead().await;
    for (length, ranges) in [(10, &[(1, 11)][..]), (1 << 20, &[(1, 11), (21, 21)])] {
        fs::rename(&root, &away).unwrap();
        fs::write(&root, "").unwrap();
        for _ in 0..10 {
            member.apply(&[put(length)]);
            session.step().await.unwrap_err();
        }
        fs::remove_file(&root).unwrap();
        fs::rename(&away, &root).unwrap();
        upload(&mut session).await;
        assert_eq!(member.ranges().await, ranges);
        member.assert_whole().await;
    }
    assert_eq!(member.backup.health.lock().gaps, 1);
    member.restore(Target::Revision(15)).await.unwrap_err();
}

/// Whichever object is deleted, cut or changed, it is named, and a restore is complete or refused.
#[tokio::test]
async fn every_lost_object_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let mut member = Member::new(directory.path());
    member.backup.options.retention = Duration::ZERO;
    member.write(1).await;
    member.backup.options.retention = Duration::MAX;
    member.write(3).await;
    let names = member.bucket().names("").await.unwrap();
    assert_eq!(names.len(), 9, "the head, two bases with their parts, and the changes");
    for name in names {
        let (file, intact) = (member.file(&name), fs::read(member.file(&name)).unwrap());
        let mut flipped = intact.clone();
        flipped[intact.len() / 2] ^= 1;
        // Each base can stand in for the other.
        let needed = Object::parse(&name).filter(|it| it.to.revision > 2);
        for content in [None, Some(&flipped[..]), Some(&intact[..3]), Some(&[])] {
            content.map_or_else(|| fs::remove_file(&file), |it| fs::write(&file, it)).unwrap();
            let mut catalog = member.catalog().await;
            catalog.check(QUIET).await.unwrap();
            assert!(matches!(&catalog.problems()[..], [only] if only.contains(&name)), "{name}");
            match (member.restore(Target::Newest).await, needed.map(|it| it.start().revision)) {
                (Ok(store), None) => assert_eq!(store.revision(), 5),
                (Err(Error::Other(text)), Some(last)) => {
                    assert!(text.contains(&name) && text.ends_with(&format!("--revision {last}")), "{text}");
                    member.restore(Target::Revision(last)).await.unwrap();
                }
                (outcome, _) => panic!("{name}: {:?}", outcome.err()),
            }
        }
        fs::write(file, intact).unwrap();
    }
}

/// Retention keeps the base before its period, always the newest one, and everything if that is not whole.
#[tokio::test]
async fn retention_keeps_what_restores_need() {
    let directory = tempfile::tempdir().unwrap();
    let mut member = Member::new(directory.path());
    member.backup.options.retention = Duration::ZERO;
    member.write(4).await;
    let bucket = member.bucket();
    let bases = bucket.objects(BASES).await.unwrap();
    for (cutoff, oldest) in [(0, 1), (bases[2].to.time.0 - 1, 2), (u64::MAX, 5)] {
        let horizon = retention::horizon(&bucket, bases[4], Timestamp(cutoff)).await.unwrap();
        retention::prune(bucket.clone(), bases[4], horizon.unwrap()).await.unwrap();
        assert_eq!(member.ranges().await, [(oldest, 5)]);
        member.restore(Target::Revision(oldest)).await.unwrap();
    }
    assert_eq!(bucket.names("").await.unwrap().len(), 4);
    fs::remove_file(member.file(&bases[4].part(0))).unwrap();
    assert_eq!(retention::horizon(&bucket, bases[4], Timestamp::now()).await, Ok(None));
}

/// A new key, lost changes, and a member with another history each begin a new run that can be restored.
#[tokio::test]
async fn what_cannot_be_continued_gets_a_new_base() {
    let directory = tempfile::tempdir().unwrap();
    let mut member = Member::new(directory.path());
    member.write(3).await;
    member = Member::new(directory.path());
    member.apply(&[put(9)]);
    member.write(1).await;
    member.assert_whole().await;
    member.backup.options.key = Key::parse(&[1; 32]);
    member.write(1).await;
    member.assert_whole().await;
    assert_eq!(member.ranges().await, [(1, 4), (2, 3), (3, 4)]);
    assert!(matches!(member.restore(Target::Revision(1)).await, Err(Error::Key(_))));
    fs::remove_dir_all(member.file(CHANGES)).unwrap();
    member.write(1).await;
    member.assert_whole().await;
}
