//! Both threads, on a disk in memory.

use std::io;

use bytes::Bytes;
use synod_core::NodeId;
use synod_wal::sim_disk::{Loss, SimDisk};
use synod_wal::{Identity, Log, LogOptions};

use super::*;

#[derive(Clone)]
struct Text(&'static [u8]);

impl Frozen for Text {
    fn write_to(self, out: &mut dyn io::Write) -> io::Result<()> {
        out.write_all(self.0)
    }
}

fn events(inbox: &Inbox<()>, wanted: usize) -> Vec<Event<()>> {
    let mut all = Vec::new();
    while all.len() < wanted {
        let mut events = Vec::new();
        inbox.drain(&mut events);
        all.extend(
            events
                .into_iter()
                .filter(|event| matches!(event, Event::Disk(_) | Event::DiskFailed(_))),
        );
        std::thread::yield_now();
    }
    all
}

fn notices(inbox: &Inbox<()>, wanted: usize) -> Vec<DiskEvent> {
    let notice = |event| match event {
        Event::Disk(notice) => notice,
        _ => panic!("the disk failed"),
    };
    events(inbox, wanted).into_iter().map(notice).collect()
}

const IDENTITY: Identity = Identity { cluster: 7, node: NodeId(1) };

/// Starts both threads on this disk.
fn start(disk: &Arc<SimDisk>) -> (DiskThreads<u64, Text>, Arc<Inbox<()>>) {
    let (log, _) = Log::open(disk.clone(), IDENTITY, LogOptions::default()).expect("opened");
    let inbox = Arc::new(Inbox::default());
    let folder = tempfile::tempdir().expect("a folder");
    let (applied, _) = AppliedFile::open(folder.path(), log.next_sequence()).expect("opened");
    let threads = DiskThreads::start(
        "t",
        vec![folder.path().into()],
        log.into(),
        applied,
        inbox.clone(),
        Arc::default(),
        std::time::Duration::MAX,
    );
    (threads.expect("threads"), inbox)
}

/// Records reported as durable exist after the threads ended, above the snapshot of the last
/// checkpoint.
#[test]
fn records_snapshots_and_checkpoints_are_kept() {
    let disk = Arc::new(SimDisk::new(0));
    let (mut threads, inbox) = start(&disk);
    threads.append(vec![1, 2], Lsn(2));
    threads.begin();
    assert!(matches!(notices(&inbox, 1)[..], [DiskEvent::Durable(Lsn(2))]));
    threads.save(Index(5), Text(b"state"));
    assert!(
        matches!(&notices(&inbox, 1)[..], [DiskEvent::Saved(it)] if it.at == Index(5) && it.bytes == 5)
    );
    threads.checkpoint(Index(5), vec![3], Lsn(2));
    threads.append(vec![4], Lsn(3));
    threads.begin();
    let heard = notices(&inbox, 2);
    assert!(
        matches!(
            heard[..],
            [DiskEvent::Checkpointed(Index(5), Lsn(2)), DiskEvent::Durable(Lsn(3))]
        ),
        "{heard:?}"
    );
    threads.finish();
    let (_, found) = Log::open(disk, IDENTITY, LogOptions::default()).expect("opened again");
    assert_eq!(found.records, [&[3u8][..], &[4]]);
    assert_eq!(found.snapshot.map(|it| it.at()), Some(Index(5)));
}

/// Messages that wait for records are sent once a power cut cannot lose the records, and never if
/// the disk fails.
#[test]
fn messages_wait_for_the_disk() {
    let disk = Arc::new(SimDisk::new(0));
    let (mut threads, inbox) = start(&disk);
    let (say, said) = std::sync::mpsc::channel();
    for number in 1..=3u64 {
        threads.append(vec![number], Lsn(number));
        let (say, disk) = (say.clone(), disk.clone());
        threads.then(move || say.send(disk.copy(0)).expect("the test listens"));
        threads.begin();
        let kept = said.recv().expect("the promise is kept");
        kept.power_cut(Loss::Everything);
        let (_, found) =
            Log::open(Arc::new(kept), IDENTITY, LogOptions::default()).expect("opened again");
        assert_eq!(found.records.len() as u64, number, "what it was promised upon is there");
    }
    // Nothing is waiting for a sync, so it is sent at once.
    let at_once = say.clone();
    threads.then(move || at_once.send(SimDisk::new(0)).expect("the test listens"));
    threads.begin();
    said.recv().expect("the promise is kept");

    notices(&inbox, 3);
    disk.on_call(|call, _| if call.syncs() { Err(io::Error::other("no")) } else { Ok(()) });
    threads.append(vec![4], Lsn(4));
    threads.then(move || say.send(SimDisk::new(0)).expect("the test listens"));
    threads.begin();
    assert!(matches!(events(&inbox, 1)[..], [Event::DiskFailed(_)]));
    threads.finish();
    assert!(said.recv().is_err(), "dropped unsaid");
}

/// The answer to a message that waited for records cannot reach the node before the report that
/// they are durable.
#[test]
fn the_node_hears_before_the_peers() {
    let (mut threads, inbox) = start(&Arc::new(SimDisk::new(0)));
    threads.append(vec![1], Lsn(1));
    let answered = inbox.clone();
    threads.then(move || drop(answered.push(Event::Peer(NodeId(2), Vec::new()))));
    threads.finish();
    let mut events = Vec::new();
    inbox.drain(&mut events);
    assert!(matches!(events[..], [Event::Disk(DiskEvent::Durable(Lsn(1))), Event::Peer(..)]));
}

/// A failed start drops the threads. The next start must find the directory free.
#[test]
fn dropped_threads_have_released_the_disk() {
    let disk = Arc::new(SimDisk::new(0));
    let (threads, _inbox) = start(&disk);
    threads.in_background(|| std::thread::sleep(std::time::Duration::from_millis(50)));
    drop(threads);
    assert_eq!(Arc::strong_count(&disk), 1);
}

/// A peer's snapshot is installed once it is complete with a valid checksum, and refused otherwise.
#[test]
fn pieces_become_a_snapshot() {
    let disk = Arc::new(SimDisk::new(0));
    let (threads, inbox) = start(&disk);
    let piece = |transfer, offset, data: &'static [u8], sum| Piece {
        from: NodeId(2),
        transfer,
        at: Index(9),
        total: 6,
        offset,
        data: Bytes::from_static(data),
        sum,
    };
    threads.stage(piece(1, 0, b"abc", None));
    threads.stage(piece(1, 3, b"def", Some(crc32c::crc32c(b"abcdef"))));
    let heard = notices(&inbox, 2);
    assert!(matches!(heard[0], DiskEvent::Staged(NodeId(2), 1, 3)));
    assert!(matches!(&heard[1], DiskEvent::Installed(NodeId(2), 1, it) if it.bytes == 6));
    threads.stage(piece(2, 0, b"abcdef", Some(1)));
    threads.stage(piece(3, 3, b"def", None));
    let heard = notices(&inbox, 2);
    assert!(heard.iter().all(|notice| matches!(notice, DiskEvent::StageFailed(..))), "{heard:?}");
}
