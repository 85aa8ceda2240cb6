//! Writes that exceed the store's quota, but would fail or fit anyway, must not leave the NOSPACE
//! alarm raised.

use bytes::Bytes;
use synod_core::{Audience, NodeId};
use synod_kv::op::{Alarm, AlarmAction, AlarmKind, Op, Put, PutFlags, Txn, TxnOp};
use synod_kv::quota::QuotaLimits;
use synod_kv::{OpError, Store};

const MEMBER: NodeId = NodeId(7);
const ALARM: Alarm = Alarm { member: MEMBER.0, kind: AlarmKind::NoSpace };

fn apply(store: &mut Store, op: &Op) -> Result<(), OpError> {
    store.apply_op(op, MEMBER, Audience::Client).result.map(drop)
}

/// A store with room for 1,000 bytes, of which the prefix `tenant/` may use 500.
fn nearly_full_store() -> Store {
    let mut store = Store::new();
    let limits = QuotaLimits { bytes: 500, keys: 0 };
    apply(&mut store, &Op::PrefixQuota { prefix: "tenant/".into(), limits }).unwrap();
    let bytes = store.size() + 1000;
    apply(&mut store, &Op::SetQuota { bytes }).unwrap();
    store
}

fn large_put(key: &'static str) -> Put {
    Put { key: key.into(), value: Bytes::from(vec![0; 2000]), ..Put::default() }
}

/// Writes that exceed the quota of [`nearly_full_store`] and would store nothing, with their
/// errors.
fn futile_writes() -> Vec<(Op, OpError)> {
    let tenants_put = TxnOp::Put(large_put("tenant/a"));
    let in_txn = Txn { success: vec![tenants_put.clone()], ..Txn::default() };
    let nested = Txn { success: vec![TxnOp::Txn(in_txn.clone())], ..Txn::default() };
    let in_other_branch = Txn { failure: vec![tenants_put], ..Txn::default() };
    let keeps_lease = PutFlags { ignore_lease: true, ..PutFlags::default() };
    vec![
        (Op::Put(large_put("tenant/a")), OpError::NoSpace),
        (Op::Txn(in_txn), OpError::NoSpace),
        (Op::Txn(nested), OpError::NoSpace),
        (Op::Txn(in_other_branch), OpError::NoSpace),
        (Op::Put(Put { lease: 9, ..large_put("other") }), OpError::LeaseNotFound),
        (Op::Put(Put { flags: keeps_lease, ..large_put("other") }), OpError::KeyNotFound),
    ]
}

/// The trial refuses each futile write, changes no replicated state, and counts the refusals of the
/// prefix.
#[test]
fn the_trial_refuses_futile_writes() {
    let mut store = nearly_full_store();
    let digest = store.digest();
    for (op, error) in futile_writes() {
        assert!(store.would_raise_alarm(&op));
        assert_eq!(store.refuse_without_alarm(&op), Err(error));
    }
    assert_eq!(store.digest(), digest);
    assert_eq!(store.prefix_quotas().next().unwrap().refusals, 3);
}

/// A futile write in the log raises the alarm, as it does on earlier releases, and only its member
/// is to disarm it.
#[test]
fn a_futile_write_in_the_log_raises_a_needless_alarm() {
    for (op, _) in futile_writes() {
        let mut store = nearly_full_store();
        assert_eq!(apply(&mut store, &op), Err(OpError::NoSpace));
        assert!(store.alarms().contains(&ALARM));
        assert_eq!(store.needless_alarm(MEMBER), Some(ALARM));
        assert_eq!(store.needless_alarm(NodeId(8)), None);

        // An operator or a full disk confirms the alarm.
        apply(&mut store, &Op::Alarm(AlarmAction::Activate(ALARM))).unwrap();
        assert_eq!(store.needless_alarm(MEMBER), None);
    }
}

/// A write that only the store's quota stops passes the trial, and its alarm stays, also after a
/// needless one.
#[test]
fn a_full_store_keeps_its_alarm() {
    let mut store = nearly_full_store();
    apply(&mut store, &Op::Put(large_put("tenant/a"))).unwrap_err();
    apply(&mut store, &Op::Alarm(AlarmAction::Deactivate(ALARM))).unwrap();

    let filling = Op::Put(large_put("other"));
    assert_eq!(store.refuse_without_alarm(&filling), Ok(()));
    assert_eq!(apply(&mut store, &filling), Err(OpError::NoSpace));
    assert!(store.alarms().contains(&ALARM));
    assert_eq!(store.needless_alarm(MEMBER), None);
}

/// Granting a lease that exists is futile too.
#[test]
fn the_trial_refuses_a_duplicate_lease() {
    let mut store = Store::new();
    apply(&mut store, &Op::LeaseGrant { id: 1, ttl: 60 }).unwrap();
    apply(&mut store, &Op::SetQuota { bytes: 1 }).unwrap();
    assert_eq!(
        store.refuse_without_alarm(&Op::LeaseGrant { id: 1, ttl: 60 }),
        Err(OpError::LeaseExists)
    );
    assert_eq!(store.refuse_without_alarm(&Op::LeaseGrant { id: 2, ttl: 60 }), Ok(()));
}
