//! A store whose values are in files: what it saves, and what it does when they are cold or
//! damaged.

use std::sync::Arc;

use bytes::Bytes;
use synod_core::{
    Audience, Command, CommandId, Frozen, Index, Machine, NodeId, Rng, SnapshotRef, Tuning,
};
use synod_kv::op::{
    ClientId, ClientRequest, Compare, CompareResult, CompareTarget, DeleteRange, Once, Op, Put,
    PutFlags, RangeRequest, Txn, TxnOp,
};
use synod_kv::pairs::Pairs;
use synod_kv::values::{Files, Options};
use synod_kv::watch::{WatchFlags, WatchOutput, WatchRequest};
use synod_kv::{OpError, Store};
use synod_wal::sim_disk::{Call, SimDisk};

/// A store that seals nearly every value at once, and caches none.
pub(crate) fn store_on(disk: &SimDisk, value_bytes_min: usize) -> Store {
    let (block_bytes, run_bytes, segment_bytes) = (40, 100, 600);
    let small =
        Options { value_bytes_min, block_bytes, run_bytes, segment_bytes, ..Options::default() };
    let options = Options { unsealed_bytes_max: 100, cache_bytes: 0, ..small };
    let mut store = Store::new();
    store.keep_values_in(Files::open(Arc::new(disk.clone()), options).unwrap());
    store
}

/// Reclaims the space of compacted values, if that is due.
pub(crate) fn tend(store: &mut Store) {
    if let Some(reclaim) = store.take_reclaim() {
        store.reclaimed(&reclaim.run());
    }
}

/// The store's own snapshot. Its form for peers must be `whole`, in whatever pieces and order it is
/// read.
pub(crate) fn saved(store: &Store, whole: &[u8], rng: &mut Rng) -> SnapshotRef {
    let mut bytes = Vec::new();
    store.freeze().save(store.applied(), &mut bytes).unwrap();
    let own = SnapshotRef::in_memory(store.applied(), bytes.into());
    let sent = store.for_peer(&own).unwrap();
    assert_eq!(sent.bytes, whole.len() as u64);
    for _ in 0..4 {
        let (from, length) = (rng.below(sent.bytes) as usize, rng.below(300) as usize);
        assert_eq!(
            sent.read(from as u64, length).unwrap(),
            whole[from..whole.len().min(from + length)]
        );
    }
    assert!(sent.read(0, usize::MAX).unwrap() == whole);
    own
}

fn put(key: &'static str, value: Vec<u8>, flags: PutFlags) -> Put {
    Put { key: key.into(), value: value.into(), flags, ..Put::default() }
}

/// A store with the keys `a` to `d` on disk, and a watcher of previous pairs.
fn cold(disk: &SimDisk) -> (Store, synod_kv::watch::StreamId) {
    let mut store = store_on(disk, 10);
    store.put_off_reads();
    for key in ["a", "b", "c", "d"] {
        store.apply_op(
            &Op::Put(put(key, key.repeat(200).into(), PutFlags::default())),
            NodeId(1),
            Audience::None,
        );
    }
    let (stream, flags) =
        (store.hub().open_stream(), WatchFlags { prev_kv: true, ..WatchFlags::default() });
    store
        .hub()
        .create(stream, &WatchRequest { range_end: "z".into(), flags, ..WatchRequest::default() });
    assert!(matches!(store.hub().poll(stream), Some(WatchOutput::Created { .. })));
    (store, stream)
}

fn get(key: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), ..RangeRequest::default() }
}

/// Writes whose replies need a value of the store.
fn replying() -> [Op; 3] {
    let short = put("x", Vec::new(), PutFlags::default());
    [
        Op::Put(put("a", Vec::new(), PutFlags { prev_kv: true, ..PutFlags::default() })),
        Op::DeleteRange(DeleteRange { key: "b".into(), prev_kv: true, ..DeleteRange::default() }),
        Op::Txn(Txn { success: vec![TxnOp::Put(short), TxnOp::Range(get("c"))], ..Txn::default() }),
    ]
}

fn compare(value: Vec<u8>) -> Op {
    let target = CompareTarget::Value(value.into());
    let compare =
        Compare { key: "d".into(), range_end: Bytes::new(), result: CompareResult::Equal, target };
    let success = vec![TxnOp::Put(put("y", Vec::new(), PutFlags::default()))];
    Op::Txn(Txn { compare: vec![compare], success, ..Txn::default() })
}

/// Nothing that the event loop calls touches the disk: replies, events and ranges are left for
/// another thread.
#[test]
fn the_event_loop_does_not_read() {
    let disk = SimDisk::new(0);
    let (mut store, stream) = cold(&disk);
    let before = disk.calls();
    let replies =
        replying().map(|op| store.apply_op(&op, NodeId(1), Audience::Client).result.unwrap());
    assert!(replies.iter().all(|reply| reply.is_unread()));
    store.apply_op(&compare(vec![b'e'; 200]), NodeId(1), Audience::Client).result.unwrap();
    let mut pairs = Pairs::shared(Default::default());
    assert_eq!(store.view().range_within(&get("d"), usize::MAX, &mut pairs), Ok(None));
    let read = Txn { success: vec![TxnOp::Range(get("d"))], ..Txn::default() };
    assert_eq!(store.view().read_txn_at_once(&read), Ok(None));
    store.view().hash_kv(0).unwrap();
    let batches = store.hub().take_unread(stream).unwrap();
    assert_eq!((batches.len(), store.hub().take_unread(stream).unwrap().len()), (2, 0));
    assert_eq!(disk.calls(), before);
    batches.iter().for_each(|batch| drop(batch.read().unwrap()));
    assert!(store.hub().take_unread(stream).is_none());
    replies.into_iter().for_each(|mut reply| reply.read().unwrap());
}

/// Once its job has run, a batch that compares and keeps values is applied without the disk, also
/// for a proxy.
#[test]
fn operands_are_read_ahead() {
    let disk = SimDisk::new(0);
    let (mut store, _) = cold(&disk);
    store.keep_answers();
    let keeping =
        put("a", Vec::new(), PutFlags { ignore_value: true, prev_kv: true, ..PutFlags::default() });
    let (result, target) = (CompareResult::Greater, CompareTarget::Value("a".into()));
    let of_range = Compare { key: "b".into(), range_end: "d".into(), result, target };
    let inner =
        Txn { compare: vec![of_range], success: vec![TxnOp::Put(keeping)], ..Txn::default() };
    let request =
        ClientRequest::Op(Op::Txn(Txn { success: vec![TxnOp::Txn(inner)], ..Txn::default() }));
    let ops = [
        compare(vec![b'd'; 200]),
        Op::Once(Box::new(Once { client: ClientId(1), number: 1, request })),
    ];
    let batch = ops.map(|op| Command {
        id: CommandId { origin: NodeId(1), number: 1 },
        payload: op.payload(),
    });
    let before = disk.calls();
    let job = store.prefetch(&batch).unwrap();
    assert_eq!(disk.calls(), before);
    job();
    disk.on_call(|call, _| {
        assert_ne!(call, Call::Read);
        Ok(())
    });
    assert_eq!(
        batch.map(|command| store.apply(Index(1), &command, Audience::None).revision),
        [6, 7]
    );
    assert!(store.take_answers()[0].reply.result.as_ref().unwrap().is_unread());
    disk.disarm();
    assert_eq!(store.range(&get("a")).unwrap().kvs.iter().next().unwrap().value, [b'a'; 200]);
}

/// A damaged value fails the requests that need it. A command that depends on it changes nothing,
/// and stops the member.
#[test]
fn damage_is_an_error() {
    let disk = SimDisk::new(0);
    let (mut store, stream) = cold(&disk);
    disk.names().iter().for_each(|name| disk.edit(name, |bytes| bytes.fill(0)));
    assert_eq!(store.range(&get("d")), Err(OpError::Unreadable));
    assert!(store.freeze().write_to(&mut Vec::new()).is_err());
    for op in replying() {
        let reply = store.apply_op(&op, NodeId(1), Audience::Client);
        assert_eq!(reply.result.unwrap().read(), Err(OpError::Unreadable));
    }
    assert!(matches!(
        store.hub().poll(stream),
        Some(WatchOutput::Revoked { reason: OpError::Unreadable, .. })
    ));
    assert_eq!(
        (store.hub().poll(stream), store.watch_census().watchers),
        (None, 0),
        "no event after the gap"
    );
    let digest = store.digest();
    let keeping =
        Op::Put(put("d", Vec::new(), PutFlags { ignore_value: true, ..PutFlags::default() }));
    for op in [keeping, compare(vec![b'd'; 200])] {
        assert!(Store::is_unreadable(&store.apply_op(&op, NodeId(1), Audience::None)));
    }
    assert_eq!(store.digest(), digest);
}

/// A whole snapshot, as earlier releases and peers write it, asks for a linked one, which is a
/// fraction of its size.
#[test]
fn a_whole_snapshot_is_replaced() {
    let mut old = Store::new();
    for round in 0..100 {
        old.apply_op(
            &Op::Put(put("k", vec![round; 5000], PutFlags::default())),
            NodeId(1),
            Audience::None,
        );
    }
    let (whole, mut store) = (old.freeze().into_bytes(), store_on(&SimDisk::new(0), 10));
    store.restore(&SnapshotRef::in_memory(Index(1), whole.clone().into())).unwrap();
    assert_eq!((store.wants_snapshot(), store.wants_snapshot()), (true, false));
    let own = saved(&store, &whole, &mut Rng::new(1));
    assert!(own.bytes < whole.len() as u64 / 50, "{own:?}");
    assert!(Store::new().restore(&own).is_err(), "its values are elsewhere");
    store.restore(&own).unwrap();
    assert_eq!((store.wants_snapshot(), store.digest()), (false, old.digest()));
}

/// The log in memory is given up after a large compaction, but only if a snapshot is cheap to send.
#[test]
fn an_emptied_store_gives_up_its_log() {
    for (kept_bytes, obsolete) in [(100, Index(35)), (3 << 20, Index::ZERO)] {
        let mut store = store_on(&SimDisk::new(0), 10);
        let write = |bytes| Op::Put(put("a", vec![0; bytes], PutFlags::default()));
        let mut ops = vec![write(1 << 20); 33];
        ops.extend([write(kept_bytes), Op::Compact { revision: 35 }]);
        for (number, op) in (1..).zip(ops) {
            let id = CommandId { origin: NodeId(1), number };
            store.apply(Index(number), &Command { id, payload: op.payload() }, Audience::None);
        }
        while store.scrub(100) {}
        tend(&mut store);
        assert_eq!((store.wants_snapshot(), store.obsolete_log()), (true, obsolete));
    }
}
