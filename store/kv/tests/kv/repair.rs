//! Damaged values are found wherever a copy is left, and a salvage lists those that have none.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_core::repair::{BatchData, LogNeed, is_damage};
use synod_core::{
    Audience, Command, CommandId, Frozen, Index, Machine, NodeId, Rng, SnapshotRef, Time, Tuning,
    Wire,
};
use synod_kv::Store;
use synod_kv::op::{DeleteRange, Op, Put, PutFlags, RangeRequest};
use synod_kv::repair::{Effect, RepairReport, ValueMessage, ValueRepair};
use synod_kv::salvage::{SalvagedStore, without_lost_values};
use synod_kv::values::{Disk, Files, Options};
use synod_wal::sim_disk::SimDisk;
use synod_wal::{Identity, Log, LogOptions};

const KEYS: u64 = 12;
const SNAPSHOT: &str = "snapshot-0000000000000001";

fn value(number: u64) -> Bytes {
    let mut rng = Rng::new(number);
    (0..8).flat_map(|_| rng.next_u64().to_le_bytes()).collect()
}

fn put(number: u64) -> Put {
    Put { key: format!("k{number}").into(), value: value(number), ..Put::default() }
}

/// One value to a block, four to a run, no cache.
fn files(disk: &SimDisk) -> Arc<Files> {
    let small =
        Options { value_bytes_min: 1, block_bytes: 1, run_bytes: 320, ..Options::default() };
    Files::open(Arc::new(disk.clone()), Options { unsealed_bytes_max: 0, cache_bytes: 0, ..small })
        .unwrap()
}

fn filled(disk: &SimDisk) -> Store {
    let mut store = Store::new();
    store.keep_values_in(files(disk));
    (0..KEYS)
        .for_each(|number| _ = store.apply_op(&Op::Put(put(number)), NodeId(1), Audience::None));
    store
}

fn log_with(disk: &SimDisk, puts: &[u64]) -> Log {
    let identity = Identity { cluster: 1, node: NodeId(1) };
    let (mut log, _) = Log::open(Arc::new(disk.clone()), identity, LogOptions::default()).unwrap();
    puts.iter().for_each(|number| log.append(&Op::Put(put(*number))).unwrap());
    log.sync().unwrap();
    log
}

fn save(log: &Log, store: &Store) -> SnapshotRef {
    let mut writer = log.snapshots().create(Index(1)).unwrap();
    store.freeze().save(Index(1), &mut writer).unwrap();
    writer.finish().unwrap().to_ref()
}

fn flip(disk: &SimDisk, store: &Store, blocks: &[usize]) {
    for block in blocks {
        let (name, range, _) = store.values().blocks().nth(*block).unwrap();
        disk.flip(&name, (range.end as usize - 1) * 8);
    }
    store.values().scrub(0, &mut |_| true);
}

fn repair(store: &mut Store) -> RepairReport {
    repair_beside(store, |_| ())
}

/// The change comes after the attempt has begun.
fn repair_beside(store: &mut Store, change: impl FnOnce(&mut Store)) -> RepairReport {
    repair_with(store, None, change)
}

fn repair_with(
    store: &mut Store,
    peer: Option<&Store>,
    change: impl FnOnce(&mut Store),
) -> RepairReport {
    let mut repair = ValueRepair::new(Duration::from_secs(1));
    repair.tick(Time(1), store, peer.map(|_| NodeId(2)).as_slice());
    change(store);
    loop {
        match repair.next_effect().expect("an attempt ends with a report") {
            Effect::Run(job) => repair.finished(Time(1), store, job.run()),
            Effect::Report(report) => return report,
            Effect::Send(to, request) => {
                let Ok(ValueMessage::Fetch(wanted)) = ValueMessage::decode_all(request) else {
                    panic!("no peer has asked")
                };
                let copies = peer.unwrap().view().supply(&wanted).to_bytes();
                repair.receive(Time(1), store, to, copies).unwrap();
            }
            Effect::DamageFound | Effect::RewriteFiles => {}
        }
    }
}

/// The keys that are absent or unreadable. All others must be right.
fn lacking(store: &Store) -> Vec<u64> {
    let is_lacking = |number: &u64| {
        let reply =
            store.range(&RangeRequest { key: put(*number).key, ..RangeRequest::default() }).ok();
        reply
            .and_then(|it| it.kvs.iter().next().map(|pair| assert_eq!(pair.value, value(*number))))
            .is_none()
    };
    (0..KEYS).filter(is_lacking).collect()
}

/// Each kind of file is enough as the only source, also if it is damaged elsewhere.
#[test]
fn every_source_is_searched() {
    for source in ["log", "snapshot", "values", "version"] {
        let disk = SimDisk::new(0);
        let mut store = filled(&disk);
        match source {
            "log" => {
                log_with(&disk, &[4, 5, 6]);
                disk.make_unreadable("log-0000000000000001", 5000);
            }
            "snapshot" => {
                let mut writer = log_with(&disk, &[]).snapshots().create(Index(1)).unwrap();
                let state = store.freeze().into_bytes();
                let at = state.windows(64).position(|bytes| bytes == value(5)).unwrap();
                // The value lies in two chunks.
                writer
                    .append(&[vec![0; synod_wal::CHUNK_BYTES - at - 30], state].concat())
                    .unwrap();
                writer.finish().unwrap();
            }
            "values" => store = filled(&disk),
            _ => {
                let flags = PutFlags { ignore_value: true, ..PutFlags::default() };
                store.apply_op(
                    &Op::Put(Put { value: Bytes::new(), flags, ..put(5) }),
                    NodeId(1),
                    Audience::None,
                );
            }
        }
        flip(&disk, &store, &[5]);
        assert_eq!(store.log_need(), LogNeed::LastCopy, "{source}");
        assert_eq!(
            (repair(&mut store).missing, lacking(&store), store.log_need()),
            (0, vec![], LogNeed::None),
            "{source}"
        );
    }
}

/// A value without a copy does not take its neighbours with it. It keeps its file, and returns when
/// that is put back.
#[test]
fn a_missing_value_keeps_its_file() {
    let disk = SimDisk::new(0);
    let (mut store, log) = (filled(&disk), log_with(&disk, &[6]));
    flip(&disk, &store, &[5, 6]);
    assert_eq!(repair(&mut store).named, [("k5".into(), 7)]);
    assert_eq!((lacking(&store), store.log_need()), (vec![5], LogNeed::Precaution));
    let snapshot = save(&log, &store);
    assert!(!store.refers_to_damage(Index(1)));
    store.restore(&snapshot).unwrap();
    assert_eq!((store.files().unwrap().sweep().unwrap(), lacking(&store)), (0, vec![5]));
    flip(&disk, &store, &[5]);
    assert_eq!((repair(&mut store).missing, store.log_need()), (0, LogNeed::None));
}

#[test]
fn a_compacted_value_is_not_reported_as_missing() {
    let disk = SimDisk::new(0);
    let mut store = filled(&disk);
    _ = store.apply_op(&Op::Put(Put { value: value(99), ..put(5) }), NodeId(1), Audience::None);
    flip(&disk, &store, &[5, 6]);
    let compact = Op::Compact { revision: store.revision() };
    let report =
        repair_beside(&mut store, |store| _ = store.apply_op(&compact, NodeId(1), Audience::None));
    assert_eq!((report.missing, report.named), (1, vec![("k6".into(), 8)]));
}

/// This peer still has the value, so the repair would write it if it asked.
#[test]
fn peers_are_not_asked_for_a_value_that_is_compacted_meanwhile() {
    let peer = filled(&SimDisk::new(1));
    let moved = |compacts: bool| {
        let disk = SimDisk::new(0);
        let mut store = filled(&disk);
        _ = store.apply_op(&Op::Put(Put { value: value(99), ..put(5) }), NodeId(1), Audience::None);
        flip(&disk, &store, &[5, 6]);
        let compact = Op::Compact { revision: store.revision() };
        let report = repair_with(&mut store, Some(&peer), |store| {
            if compacts {
                _ = store.apply_op(&compact, NodeId(1), Audience::None);
            }
        });
        assert_eq!(report.missing, 0);
        report.moved
    };
    assert_eq!(moved(true), moved(false) - 1);
}

/// The log is needed until its copy is written, and a snapshot from before that cannot replace it.
#[test]
fn the_log_is_kept_until_the_copy_is_durable() {
    let disk = SimDisk::new(0);
    let (mut store, log) = (filled(&disk), log_with(&disk, &[5]));
    save(&log, &store);
    flip(&disk, &store, &[5]);
    disk.set_capacity(disk.used());
    assert_eq!((repair(&mut store).failure.is_some(), store.log_need()), (true, LogNeed::LastCopy));
    disk.set_capacity(u64::MAX);
    assert_eq!((repair(&mut store).missing, store.log_need()), (0, LogNeed::None));
    assert!(store.refers_to_damage(Index(1)));
}

/// Damage to a compacted value is found as long as a snapshot names its file, and a new snapshot
/// is asked for. A transfer reports it as damage.
#[test]
fn damage_that_only_a_snapshot_names_is_found() {
    let disk = SimDisk::new(0);
    let mut store = filled(&disk);
    let snapshot = save(&log_with(&disk, &[]), &store);
    let (name, range, _) = store.values().blocks().next().unwrap();
    let all = DeleteRange { key: "k".into(), range_end: "l".into(), prev_kv: false };
    store.apply_op(&Op::DeleteRange(all), NodeId(1), Audience::None);
    store.apply_op(&Op::Compact { revision: store.revision() }, NodeId(1), Audience::None);
    while store.is_scrubbing() {
        store.scrub(100);
    }
    let reclaimed = store.take_reclaim().unwrap().run();
    store.reclaimed(&reclaimed);
    disk.flip(&name, range.start as usize * 8);

    assert!(store.values().scrub(0, &mut |_| true).unwrap().1.is_err());
    assert_eq!((store.values().has_damage(), store.values().awaits_snapshot()), (false, true));
    let mut repair = ValueRepair::new(Duration::from_secs(1));
    repair.tick(Time(1), &store, &[]);
    let effects = [repair.next_effect(), repair.next_effect()];
    assert!(matches!(effects, [Some(Effect::DamageFound), Some(Effect::RewriteFiles)]));
    assert!(is_damage(&store.for_peer(&snapshot).unwrap().read(0, usize::MAX).unwrap_err()));
}

/// Without room for its file, only the damaged value is written. The rest follows once there is
/// room.
#[test]
fn a_repair_stays_within_the_room() {
    let disk = SimDisk::new(0);
    let (mut store, peer) = (filled(&disk), filled(&SimDisk::new(0)));
    flip(&disk, &store, &[5]);
    _ = store.take_reclaim();
    disk.limit_data_volume(1500);
    let report = repair_with(&mut store, Some(&peer), |_| ());
    assert_eq!((report.moved, report.lacks_room, lacking(&store)), (1, true, vec![]));
    assert_eq!(store.log_need(), LogNeed::Precaution, "a snapshot may free space");

    disk.set_capacity(u64::MAX);
    assert_eq!(repair(&mut store).moved, KEYS as usize - 1);
    assert_eq!((store.files().unwrap().sweep().unwrap(), lacking(&store)), (1, vec![]));
}

/// A batch waits for its damaged value, and gets a peer's copy even if no byte can be written.
#[test]
fn a_waiting_batch_needs_no_room() {
    let disk = SimDisk::new(0);
    let (mut store, peer) = (filled(&disk), filled(&SimDisk::new(0)));
    let flags = PutFlags { ignore_value: true, ..PutFlags::default() };
    let payload = Op::Put(Put { value: Bytes::new(), flags, ..put(5) }).payload();
    let batch = [Command { id: CommandId { origin: NodeId(1), number: 1 }, payload }];
    let read = |store: &mut Store| {
        store.prefetch(&batch).unwrap()();
        store.batch_data()
    };
    flip(&disk, &store, &[5]);
    disk.limit_data_volume(0);
    assert_eq!(read(&mut store), BatchData::Damaged);
    assert_eq!((repair(&mut store).missing, read(&mut store)), (1, BatchData::Lost));
    assert_eq!(repair_with(&mut store, Some(&peer), |_| ()).moved, 0);
    assert_eq!(read(&mut store), BatchData::Ready);
    assert!(store.apply(Index(1), &batch[0], Audience::None).result.is_ok());
    assert_eq!(lacking(&store), []);
}

/// A member whose snapshot is damaged has no state, but supplies values from its files.
#[test]
fn a_peer_without_a_state_supplies_values() {
    let (disk, peer_disk) = (SimDisk::new(0), SimDisk::new(0));
    let (mut store, mut peer) = (filled(&disk), Store::new());
    drop(filled(&peer_disk));
    peer.keep_values_in(files(&peer_disk));
    flip(&disk, &store, &[5]);
    assert_eq!(
        (repair_with(&mut store, Some(&peer), |_| ()).missing, lacking(&store)),
        (0, vec![])
    );
}

/// Whichever byte of the snapshot or the values changes, a salvage lacks only what that byte
/// belongs to, and reports that.
#[test]
fn a_salvage_loses_only_what_is_hit() {
    let disk = SimDisk::new(0);
    save(&log_with(&disk, &[]), &filled(&disk));
    disk.delete("log-0000000000000001");
    for name in [SNAPSHOT, "values-0000000000000001"] {
        for bit in (0..disk.contents(name).unwrap().len() * 8).step_by(3) {
            disk.flip(name, bit);
            let source: Arc<dyn Disk> = Arc::new(disk.clone());
            let found = SalvagedStore::read(&source, Index(1), files(&SimDisk::new(0))).unwrap();
            let ((frozen, keys, lost), mut store) =
                (without_lost_values(&found.store).unwrap(), Store::new());
            store.restore(&SnapshotRef::in_memory(Index(1), frozen.into_bytes().into())).unwrap();
            let lacking = lacking(&store);
            assert_eq!(keys + lacking.len(), KEYS as usize, "{name}, bit {bit}");
            // A damaged key may look like another, which is then reported too.
            assert!(lacking.len() <= lost.len() + 1, "{name}, bit {bit}: {lacking:?}");
            assert!(lacking.is_empty() || lost.len() + found.gaps.len() > 0, "{name}, bit {bit}");
            disk.flip(name, bit);
        }
    }
}
