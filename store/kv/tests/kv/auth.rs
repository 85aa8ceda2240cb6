//! Users and roles in the store: authorisation, races with revoked permissions, snapshots, and
//! watchers.

use bytes::Bytes;
use synod_core::{Audience, Frozen, Index, Machine, NodeId, SnapshotRef};
use synod_kv::auth::{Access, AuthOp, AuthState, Caller, Permission};
use synod_kv::once::{ClientId, ClientRequest, Once};
use synod_kv::op::{
    Compare, CompareResult, CompareTarget, DeleteRange, Op, OpReply, Put, PutFlags, RangeRequest,
    Signed, Txn, TxnOp,
};
use synod_kv::watch::{WatchOutput, WatchOwner, WatchRequest};
use synod_kv::{OpError, Store};

type Outcome = Result<OpReply, OpError>;

fn apply(store: &mut Store, op: &Op) -> Outcome {
    store.apply_op(op, NodeId(1), Audience::Client).result
}

/// An operation of a user, admitted at this auth revision.
fn signed(name: &str, revision: u64, op: Op) -> Op {
    Op::Signed(Box::new(Signed { caller: Caller { name: name.to_owned(), revision }, op }))
}

fn put(key: &'static str) -> Put {
    Put { key: key.into(), value: "v".into(), ..Put::default() }
}

fn add_user(name: &str) -> AuthOp {
    AuthOp::UserAdd { name: name.to_owned(), password: "$2b$hash".into(), no_password: false }
}

fn grant(name: &str, role: &str) -> AuthOp {
    AuthOp::UserGrant { name: name.to_owned(), role: role.to_owned() }
}

fn permit(access: Access, key: &'static str, range_end: &'static str) -> AuthOp {
    let permission = Permission { access, key: key.into(), range_end: range_end.into() };
    AuthOp::RoleGrant { role: "r".to_owned(), permission }
}

/// A store with `root`, and a user `u` who may read and write from `a` to `b`, and read `m`; the
/// key `z` with lease 7, and `a` with lease 8.
fn guarded() -> Store {
    let mut store = Store::new();
    for id in [7, 8] {
        apply(&mut store, &Op::LeaseGrant { id, ttl: 60 }).expect("a lease");
    }
    apply(&mut store, &Op::Put(Put { lease: 7, ..put("z") })).expect("a key");
    apply(&mut store, &Op::Put(Put { lease: 8, ..put("a") })).expect("a key");
    let changes = [
        add_user("root"),
        grant("root", "root"),
        add_user("u"),
        AuthOp::RoleAdd { role: "r".to_owned() },
        grant("u", "r"),
        permit(Access::ReadWrite, "a", "b"),
        permit(Access::Read, "m", ""),
        AuthOp::Enable,
    ];
    for change in changes {
        apply(&mut store, &Op::Auth(change)).expect("nobody is asked yet");
    }
    store
}

/// A transaction is refused if any part of it is not allowed: in either branch, at any depth, for
/// previous pairs that it would return, and for the other keys of a lease.
#[test]
fn everything_in_a_transaction_is_judged() {
    let mut store = guarded();
    let now = store.auth().revision();
    let prev = PutFlags { prev_kv: true, ..PutFlags::default() };
    let range = |key: &'static str| {
        TxnOp::Range(RangeRequest { key: key.into(), ..RangeRequest::default() })
    };
    let delete = |key: &'static str, end: &'static str, prev_kv| {
        TxnOp::DeleteRange(DeleteRange { key: key.into(), range_end: end.into(), prev_kv })
    };
    let may = [
        TxnOp::Put(put("a1")),
        TxnOp::Put(Put { flags: prev, ..put("a1") }),
        TxnOp::Put(Put { lease: 8, ..put("a1") }),
        range("m"),
        delete("a1", "a9", true),
    ];
    let may_not = [
        TxnOp::Put(put("m")),
        TxnOp::Put(put("z")),
        TxnOp::Put(Put { lease: 7, ..put("a1") }),
        range("z"),
        delete("a", "c", false),
        delete("m", "", false),
    ];
    let inside = |op: &TxnOp, depth: usize, success: bool| {
        let mut txn = Txn::default();
        if success { &mut txn.success } else { &mut txn.failure }.push(op.clone());
        for _ in 0..depth {
            txn = Txn { failure: vec![TxnOp::Txn(txn)], ..Txn::default() };
        }
        Op::Txn(txn)
    };
    for (ops, expected) in [(&may[..], None), (&may_not[..], Some(OpError::PermissionDenied))] {
        for op in ops {
            for (depth, success) in [(0, true), (0, false), (1, true), (3, false)] {
                let asked = inside(op, depth, success);
                let before = store.revision();
                assert_eq!(
                    apply(&mut store, &signed("u", now, asked.clone())).err(),
                    expected,
                    "{depth} {op:?}"
                );
                if expected.is_some() {
                    assert_eq!(store.revision(), before, "nothing is written");
                }
                assert_eq!(apply(&mut store, &asked), Err(OpError::UserEmpty), "without a name");
                assert_eq!(
                    apply(&mut store, &signed("gone", now, asked)),
                    Err(OpError::PermissionDenied)
                );
            }
        }
    }
    let target = CompareTarget::Version(0);
    let compare =
        Compare { key: "z".into(), range_end: Bytes::new(), result: CompareResult::Equal, target };
    let txn = Op::Txn(Txn { compare: vec![compare], ..Txn::default() });
    assert_eq!(apply(&mut store, &signed("u", now, txn.clone())), Err(OpError::PermissionDenied));
    assert!(apply(&mut store, &signed("root", now, txn)).is_ok());
}

/// An operation that was admitted before a permission was revoked, or before authentication was
/// enabled, is refused when it is applied.
#[test]
fn a_revoked_right_wins_no_race() {
    let mut store = guarded();
    let now = store.auth().revision();
    let write = signed("u", now, Op::Put(put("a")));
    assert!(apply(&mut store, &write).is_ok());
    let revoke = AuthOp::UserRevoke { name: "u".to_owned(), role: "r".to_owned() };
    assert_eq!(
        apply(&mut store, &signed("u", now, Op::Auth(revoke.clone()))),
        Err(OpError::PermissionDenied)
    );
    apply(&mut store, &signed("root", now, Op::Auth(revoke))).expect("root may");
    assert_eq!(apply(&mut store, &write), Err(OpError::AuthRevisionOld));
    let late = signed("u", store.auth().revision(), Op::Put(put("a")));
    assert_eq!(apply(&mut store, &late), Err(OpError::PermissionDenied));
    for op in [Op::Put(put("a")), Op::Compact { revision: 2 }, Op::LeaseRevoke { id: 7 }] {
        assert_eq!(
            apply(&mut store, &op),
            Err(OpError::UserEmpty),
            "let in before anybody was asked"
        );
        let members = store.by_member(op);
        assert!(apply(&mut store, &members).is_ok(), "what a member does by itself goes on");
    }
    let request = ClientRequest::Op(Op::Put(put("a")));
    let once = Once { client: ClientId(1), number: 1, request };
    assert_eq!(apply(&mut store, &Op::Once(Box::new(once))), Err(OpError::Unnamed));
}

fn written(store: &Store) -> Vec<u8> {
    store.freeze().into_bytes()
}

fn snapshot(bytes: &[u8]) -> SnapshotRef {
    SnapshotRef::in_memory(Index(0), Bytes::copy_from_slice(bytes))
}

/// Snapshots contain users and roles; the snapshot of a store that never had any is unchanged.
#[test]
fn users_travel_with_snapshots() {
    let store = guarded();
    let bytes = written(&store);
    assert_eq!(bytes[4], 4);
    let mut again = Store::new();
    let switch = again.auth_switch();
    again.restore(&snapshot(&bytes)).expect("it was just written");
    assert!(switch.load(std::sync::atomic::Ordering::Relaxed));
    assert_eq!((again.auth().state(), again.digest()), (store.auth().state(), store.digest()));
    assert_eq!(written(&again), bytes);
    assert_eq!(apply(&mut again, &Op::Put(put("a"))), Err(OpError::UserEmpty));
    for end in 0..bytes.len() {
        assert!(Store::new().restore(&snapshot(&bytes[..end])).is_err(), "cut at {end}");
    }
    let mut plain = Store::new();
    apply(&mut plain, &Op::Put(put("a"))).expect("a key");
    let before = written(&plain);
    assert_eq!(before[4], 1, "the format of stores without users");
    plain.set_auth(store.auth().state().clone());
    assert_ne!(written(&plain), before);
    plain.set_auth(AuthState::default());
    assert_eq!(written(&plain), before);
}

/// A user who loses a permission has its watchers canceled at once, without further events; other
/// users' watchers continue.
#[test]
fn watchers_lose_what_is_revoked() {
    let mut store = guarded();
    let stream = store.hub().open_stream();
    let [u, root] =
        ["u", "root"].map(|name| WatchOwner { name: name.into(), token_revision: None });
    let request = |key: &'static str, range_end: &'static str| WatchRequest {
        key: key.into(),
        range_end: range_end.into(),
        ..WatchRequest::default()
    };
    for (owner, request) in
        [(&u, request("a", "b")), (&u, request("m", "")), (&root, request("a", "\0"))]
    {
        store.hub().create_for(Some(owner), stream, &request);
        assert!(matches!(store.hub().poll(stream), Some(WatchOutput::Created { .. })));
    }
    let now = store.auth().revision();
    let revoke =
        AuthOp::RoleRevoke { role: "r".to_owned(), key: "a".into(), range_end: "b".into() };
    apply(&mut store, &signed("root", now, Op::Auth(revoke))).expect("root may");
    let (revision, reason) = (store.revision(), OpError::PermissionDenied);
    assert_eq!(
        store.hub().poll(stream),
        Some(WatchOutput::Revoked { watch_id: 0, revision, reason })
    );
    assert_eq!(store.hub().poll(stream), None);
    let now = store.auth().revision();
    for key in ["a", "m"] {
        apply(&mut store, &signed("root", now, Op::Put(put(key)))).expect("root may");
    }
    let mut heard = Vec::new();
    while let Some(output) = store.hub().poll(stream) {
        let WatchOutput::Events { watch_id, .. } = output else { panic!("{output:?}") };
        heard.push(watch_id);
    }
    heard.sort_unstable();
    assert_eq!(heard, [1, 2, 2]);
}

/// Enabling requires root; while enabled, root cannot remove itself; each effective change raises
/// the revision.
#[test]
fn root_stays() {
    let mut store = Store::new();
    let mut change = move |change: AuthOp| {
        let before = store.auth().revision();
        let op = store.by_member(Op::Auth(change));
        let outcome = apply(&mut store, &op).map(drop);
        outcome.map(|()| store.auth().revision() - before)
    };
    let name = || "root".to_owned();
    let revoke = || AuthOp::UserRevoke { name: name(), role: name() };
    assert_eq!(change(AuthOp::Enable), Err(OpError::RootUserMissing));
    assert_eq!(change(add_user("root")), Ok(1));
    assert_eq!(change(add_user("root")), Err(OpError::UserExists));
    assert_eq!(change(add_user("")), Err(OpError::UserEmpty));
    assert_eq!(change(AuthOp::Enable), Err(OpError::RootRoleMissing));
    // `synod auth enable` of every release recognizes this text, and then grants the role.
    assert_eq!(
        OpError::RootRoleMissing.to_string(),
        "etcdserver: root user does not have root role"
    );
    assert_eq!(change(grant("root", "root")), Ok(1));
    assert_eq!(change(grant("root", "root")), Ok(0), "it has it");
    assert_eq!(change(grant("root", "none")), Err(OpError::RoleNotFound));
    assert_eq!(change(AuthOp::Enable), Ok(0));
    assert_eq!(change(AuthOp::Enable), Ok(0), "twice is no error");
    assert_eq!(change(revoke()), Err(OpError::InvalidAuthManagement));
    assert_eq!(change(AuthOp::UserDelete { name: name() }), Err(OpError::InvalidAuthManagement));
    assert_eq!(change(AuthOp::RoleDelete { role: name() }), Err(OpError::InvalidAuthManagement));
    assert_eq!(change(AuthOp::RoleAdd { role: "r".to_owned() }), Ok(1));
    assert_eq!(change(permit(Access::Read, "b", "a")), Err(OpError::InvalidAuthManagement));
    assert_eq!(change(permit(Access::Read, "a", "b")), Ok(1));
    assert_eq!(change(permit(Access::Write, "a", "b")), Ok(1), "another kind of the same");
    let revoke_permission =
        || AuthOp::RoleRevoke { role: "r".to_owned(), key: "a".into(), range_end: "b".into() };
    assert_eq!(change(revoke_permission()), Ok(1));
    assert_eq!(change(revoke_permission()), Err(OpError::PermissionNotGranted));
    assert_eq!(change(AuthOp::Disable), Ok(1));
    assert_eq!(change(AuthOp::Disable), Ok(0));
    assert_eq!(change(revoke()), Ok(1));
}

/// Keys that a large deletion has removed no longer restrict who may use their lease, even before
/// their tombstones are written; a key that is put again does.
#[test]
fn deleted_keys_do_not_guard_their_lease() {
    let mut store = guarded();
    store.limit_keys_at_once(0);
    let now = store.auth().revision();
    let use_lease = signed("u", now, Op::Put(Put { lease: 7, ..put("a1") }));
    assert_eq!(apply(&mut store, &use_lease), Err(OpError::PermissionDenied));
    let delete = DeleteRange { key: "x".into(), range_end: "zz".into(), prev_kv: false };
    apply(&mut store, &signed("root", now, Op::DeleteRange(delete))).expect("root may");
    assert!(apply(&mut store, &use_lease).is_ok());
    apply(&mut store, &signed("root", now, Op::Put(Put { lease: 7, ..put("z") })))
        .expect("root may");
    assert_eq!(apply(&mut store, &use_lease), Err(OpError::PermissionDenied));
    assert!(store.is_deleting());
}
