//! Large deletions over many leaves: a store that defers them, at any pace, equals one that does
//! not.

use bytes::Bytes;
use synod_core::{Audience, Frozen, Machine, NodeId, Rng};
use synod_kv::Store;
use synod_kv::history::History;
use synod_kv::op::{DeleteRange, Op, OpReply, Put, RangeRequest, Txn, TxnOp};
use synod_kv::range::RangeCursor;
use synod_kv::watch::{StreamId, WatchFlags, WatchOutput, WatchRequest};

use crate::many_keys::apply;

const KEYS: u64 = 4000;

fn key(number: u64) -> Bytes {
    // Lengths differ, so that wrong sizes do not cancel out.
    format!("{number:05}{}", "x".repeat(number as usize % 3)).into()
}

fn put(number: u64, lease: i64) -> Put {
    Put { key: key(number), value: vec![7; number as usize % 20].into(), lease, ..Put::default() }
}

fn puts(numbers: std::ops::Range<u64>, lease: impl Fn(u64) -> i64) -> Op {
    let success = numbers.map(|number| TxnOp::Put(put(number, lease(number)))).collect();
    Op::Txn(Txn { success, ..Txn::default() })
}

fn bounds(rng: &mut Rng) -> (Bytes, Bytes) {
    let from = rng.below(KEYS);
    (key(from), if rng.chance(0.2) { "\0".into() } else { key(from + rng.below(KEYS / 2) + 1) })
}

fn any_op(rng: &mut Rng, store: &Store) -> Op {
    let (number, lease) = (rng.below(KEYS), rng.below(3) as i64);
    let (key, range_end) = bounds(rng);
    let delete = DeleteRange { key, range_end, prev_kv: rng.chance(0.3) };
    match rng.below(20) {
        0..3 => puts(number.saturating_sub(1500)..number, |_| lease),
        3 => puts(number.saturating_sub(1500)..number, |number| number as i64 % 3),
        4..6 => Op::DeleteRange(delete),
        6 => {
            // Only a deletion with an open end may be combined with a put of one of its keys.
            let delete = TxnOp::DeleteRange(DeleteRange { range_end: "\0".into(), ..delete });
            let mut success = vec![delete, TxnOp::Range(range(rng, 0))];
            success.insert(rng.below(3) as usize, TxnOp::Put(put(number, lease)));
            Op::Txn(Txn { success, ..Txn::default() })
        }
        7..9 => Op::LeaseRevoke { id: lease },
        9..13 => Op::LeaseGrant { id: 1 + lease % 2, ttl: 60 },
        13 => Op::Compact { revision: store.revision() - rng.below(3) as i64 },
        14 => Op::DeleteRange(DeleteRange { range_end: Bytes::new(), ..delete }),
        _ => Op::Put(put(number, lease)),
    }
}

fn range(rng: &mut Rng, revision: i64) -> RangeRequest {
    let (key, range_end) = bounds(rng);
    RangeRequest {
        key,
        range_end,
        revision,
        limit: rng.below(3) as i64 * 20,
        ..RangeRequest::default()
    }
}

fn watch(store: &mut Store, request: &WatchRequest) -> StreamId {
    let stream = store.hub().open_stream();
    store.hub().create(stream, request);
    assert!(matches!(store.hub().poll(stream), Some(WatchOutput::Created { .. })));
    stream
}

/// Appends the encoded events that wait on a stream.
fn read_events(store: &mut Store, stream: StreamId, events: &mut Vec<u8>) {
    while let Some(output) = store.hub().poll(stream) {
        let WatchOutput::Events { batches, .. } = output else { panic!("{output:?}") };
        batches.iter().for_each(|batch| events.extend_from_slice(&batch.bytes));
    }
}

/// Everything that reads the whole history.
fn whole(store: &mut Store) -> impl PartialEq + use<> {
    let (mut history, mut versions) = (History::new(store.freeze_view()), Vec::new());
    while let Some(written) = history.advance().expect("it is in memory") {
        versions.push((written.main, written.sub, written.pair.to_vec()));
    }
    let digests = (store.digest(), store.digest_audited());
    (store.freeze().into_bytes(), store.view().hash_kv(0), digests, versions)
}

fn run(seed: u64) {
    let mut rng = Rng::new(seed);
    let mut stores = [usize::MAX, 50].map(|keys_max| {
        let mut store = Store::new();
        store.limit_keys_at_once(keys_max);
        store
    });
    let (key, range_end) = bounds(&mut rng);
    let flags = WatchFlags { prev_kv: true, ..WatchFlags::default() };
    let request = WatchRequest { key, range_end, flags, ..WatchRequest::default() };
    let streams = stores.each_mut().map(|store| watch(store, &request));
    let [eager, lazy] = &mut stores;
    let (mut events, mut deferred) = ([Vec::new(), Vec::new()], 0);
    for step in 0..150 {
        let (op, context) = (any_op(&mut rng, eager), format!("seed {seed}, step {step}"));
        let reply = eager.apply_op(&op, NodeId(1), Audience::Client);
        assert!(lazy.apply_op(&op, NodeId(1), Audience::Client) == reply, "{context}");
        let sizes = |store: &Store| (store.size(), store.keys());
        assert_eq!(sizes(lazy), sizes(eager), "{context}");
        for id in [1, 2] {
            assert!(
                lazy.leases().keys_after(id, b"").eq(eager.leases().keys_after(id, b"")),
                "{context}"
            );
        }
        let revision = eager.revision() - rng.below(4) as i64;
        let request = range(&mut rng, revision);
        assert!(lazy.range(&request) == eager.range(&request), "{context}");
        let pieces = |store: &mut Store| {
            RangeCursor::new(store.freeze_view(), &request)
                .map(|it| (it.summary(), it.remaining_bytes()))
        };
        assert_eq!(pieces(lazy), pieces(eager), "{context}");
        deferred += usize::from(lazy.is_deleting());
        assert!(step % 30 != 29 || whole(lazy) == whole(eager), "{context}");
        lazy.scrub(rng.below(400) as usize);
        // A compaction may overtake a watcher once its hold has ended, so it then catches up at
        // once.
        while !lazy.is_deleting() && lazy.catch_up(rng.below(400) as usize) {
            read_events(lazy, streams[1], &mut events[1]);
        }
        read_events(eager, streams[0], &mut events[0]);
        read_events(lazy, streams[1], &mut events[1]);
    }
    while lazy.scrub(100) | lazy.catch_up(100) {
        read_events(lazy, streams[1], &mut events[1]);
    }
    read_events(lazy, streams[1], &mut events[1]);
    assert!(events[0] == events[1] && whole(lazy) == whole(eager), "seed {seed}");
    assert_eq!(lazy.leases(), eager.leases());
    assert!(deferred > 10, "seed {seed}: only {deferred} steps with a deferred deletion");
}

/// Replies, sizes, leases, reads, hashes, snapshots and events are the same to the byte, also if a
/// compaction comes before the tombstones are written.
#[test]
fn deferring_changes_no_result() {
    (0..8).for_each(run);
}

/// A large deletion or revocation writes no tombstone when it is applied, and few in each step. A
/// watcher of other keys gets its events meanwhile, and one of the deleted keys gets them in one
/// batch, which takes many calls.
#[test]
fn large_deletions_take_small_steps() {
    let all = DeleteRange { key: key(0), range_end: key(KEYS), prev_kv: true };
    let in_txn = Txn { success: vec![TxnOp::DeleteRange(all.clone())], ..Txn::default() };
    for op in [Op::DeleteRange(all.clone()), Op::Txn(in_txn), Op::LeaseRevoke { id: 1 }] {
        let mut store = Store::new();
        apply(&mut store, &Op::LeaseGrant { id: 1, ttl: 60 });
        apply(&mut store, &puts(0..KEYS, |_| 1));
        let inside = watch(
            &mut store,
            &WatchRequest { key: key(0), range_end: key(KEYS), ..Default::default() },
        );
        let outside = watch(&mut store, &WatchRequest { key: key(KEYS), ..Default::default() });
        let mut held = store.size_held();
        if let Ok(OpReply::DeleteRange(reply)) =
            store.apply_op(&op, NodeId(1), Audience::Client).result
        {
            assert_eq!(
                (reply.deleted, reply.prev_kvs.iter().count()),
                (KEYS as i64, KEYS as usize)
            );
        }
        assert_eq!((store.size_held(), store.keys()), (held, 0));
        apply(&mut store, &Op::Put(put(KEYS, 0)));
        assert!(store.hub().has_more(outside) && !store.hub().has_more(inside));
        while store.scrub(100) {
            assert!(
                store.size_held() - std::mem::replace(&mut held, store.size_held()) <= 100 * 20
            );
        }
        assert_eq!(std::iter::from_fn(|| store.catch_up(100).then_some(())).count(), 4);
        let Some(WatchOutput::Events { batches, .. }) = store.hub().poll(inside) else {
            panic!("no events")
        };
        assert_eq!(
            batches.iter().map(|batch| batch.ends.len()).collect::<Vec<_>>(),
            [KEYS as usize]
        );
    }
}

/// A compaction does not cancel a watcher that waits for a large deletion, although its events fill
/// the queue.
#[test]
fn a_compaction_does_not_overtake_a_waiting_watcher() {
    let mut store = Store::new();
    store.hub().limit_queues(1000);
    apply(&mut store, &puts(0..KEYS, |_| 0));
    let stream = watch(
        &mut store,
        &WatchRequest { key: key(0), range_end: key(KEYS), ..Default::default() },
    );
    apply(
        &mut store,
        &Op::DeleteRange(DeleteRange { key: key(0), range_end: key(KEYS), prev_kv: false }),
    );
    (0..3).for_each(|number| apply(&mut store, &Op::Put(put(number, 0))));
    let revision = store.revision();
    apply(&mut store, &Op::Compact { revision });
    while store.scrub(100) {}
    let mut events = 0;
    while let Some(output) = store.hub().poll(stream) {
        let WatchOutput::Events { batches, .. } = output else { panic!("{output:?}") };
        events += batches.iter().map(|batch| batch.ends.len()).sum::<usize>();
    }
    assert_eq!((events, store.keys_held()), (KEYS as usize + 3, 3));
}
