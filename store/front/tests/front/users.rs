//! Permissions on the fast path.

use std::sync::atomic::Ordering::Relaxed;

use synod_api::{Method, authpb, etcdserverpb as pb};
use synod_front::auth::AuthOptions;
use synod_front::backend::{Backend, Waiter};
use synod_front::http::Access;
use synod_front::service::Options;

use crate::calls::{put, range};
use crate::client::{Ended, Grpc};
use crate::deadlines::{go_client, next_blocked, update};
use crate::fake::Served;

const DENIED: (u32, &str) = (7, "etcdserver: permission denied");

/// A server with authentication, and the tokens of `root` and of `anna`, who may use the keys from
/// `a` to `b`.
struct Guarded {
    served: Served,
    grpc: Grpc,
    root: String,
    anna: String,
}

impl Guarded {
    async fn start() -> Guarded {
        let auth = AuthOptions { bcrypt_cost: 4, ..AuthOptions::default() };
        let served =
            Served::with(Options { auth, ..Options::default() }, Access::new(vec![], vec![])).await;
        let grpc = Grpc::connect(served.address).await;
        for name in ["root", "anna"] {
            let user = pb::AuthUserAddRequest {
                name: name.into(),
                password: "p".into(),
                ..Default::default()
            };
            assert_ok(grpc.call(Method::UserAdd, &user).await);
            assert_ok(
                grpc.call(Method::RoleAdd, &pb::AuthRoleAddRequest { name: name.into() }).await,
            );
            let grant = pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() };
            assert_ok(grpc.call(Method::UserGrantRole, &grant).await);
        }
        let perm =
            Some(authpb::Permission { perm_type: 2, key: "a".into(), range_end: "b".into() });
        let grant = pb::AuthRoleGrantPermissionRequest { name: "anna".into(), perm };
        assert_ok(grpc.call(Method::RoleGrantPermission, &grant).await);
        assert_ok(grpc.call(Method::AuthEnable, &pb::AuthEnableRequest {}).await);
        let log_in = async |name: &str| {
            let login = pb::AuthenticateRequest { name: name.into(), password: "p".into() };
            grpc.call(Method::Authenticate, &login).await.one::<pb::AuthenticateResponse>().token
        };
        let (root, anna) = (log_in("root").await, log_in("anna").await);
        Guarded { served, grpc, root, anna }
    }

    async fn call(&self, token: &str, method: Method, message: &impl prost::Message) -> Ended {
        let mut headers = go_client("10S");
        headers.extend((!token.is_empty()).then_some(("token", token)));
        self.grpc.with(method, &headers, message).await
    }

    /// The results of every kind of frequent call on a key.
    async fn use_key(&self, token: &str, key: &str) -> [Ended; 6] {
        let delete = pb::DeleteRangeRequest { key: key.to_owned().into(), ..Default::default() };
        let local = pb::RangeRequest { serializable: true, ..range(key, "") };
        [
            self.call(token, Method::Put, &put(key, "1")).await,
            self.call(token, Method::Txn, &update(key, 0)).await,
            self.call(token, Method::Range, &range(key, "")).await,
            self.call(token, Method::Range, &local).await,
            self.call(token, Method::Range, &range(key, &format!("{key}z"))).await,
            self.call(token, Method::DeleteRange, &delete).await,
        ]
    }

    /// Anna's put, which is applied only after `change`.
    async fn put_behind(&self, change: impl Future<Output = Ended>) -> Ended {
        let (backend, pair) = (&self.served.backend, put("a", "1"));
        backend.stuck.store(true, Relaxed);
        let overtaking = async {
            let (op, waiter) = next_blocked(&self.served).await;
            assert!(matches!(waiter, Waiter::Connection(_)));
            backend.stuck.store(false, Relaxed);
            assert_ok(change.await);
            backend.submit(op, waiter);
        };
        tokio::join!(self.call(&self.anna, Method::Put, &pair), overtaking).0
    }
}

#[track_caller]
fn assert_ok(ended: Ended) {
    assert_eq!(ended.code, Some(0), "{}", ended.message);
}

/// Each call on a connection has the permissions of its own token, as they are at that moment.
#[tokio::test]
async fn denied_calls_stay_denied() {
    let it = Guarded::start().await;
    it.use_key(&it.anna, "a").await.into_iter().for_each(assert_ok);
    it.use_key(&it.root, "x").await.into_iter().for_each(assert_ok);
    let invalid = (16, "etcdserver: invalid auth token");
    for (token, key, refusal) in [
        (&it.anna[..], "x", DENIED),
        ("", "a", (3, "etcdserver: user name is empty")),
        ("abcdefghijklmnop.1", "a", invalid),
        ("abcdefghijklmnop.99", "a", invalid),
    ] {
        it.use_key(token, key).await.iter().for_each(|ended| assert_eq!(ended.failed(), refusal));
    }
    assert_ok(
        it.call(&it.root, Method::RoleDelete, &pb::AuthRoleDeleteRequest { role: "anna".into() })
            .await,
    );
    it.use_key(&it.anna, "a").await.iter().for_each(|ended| assert_eq!(ended.failed(), DENIED));
}

/// A write that a change of roles overtakes is judged again: it is applied once, or denied.
#[tokio::test]
async fn an_overtaken_write_is_judged_again() {
    let it = Guarded::start().await;
    let unrelated = pb::AuthRoleAddRequest { name: "other".into() };
    let applied = it.put_behind(it.call(&it.root, Method::RoleAdd, &unrelated)).await;
    assert_eq!(applied.one::<pb::PutResponse>().header.unwrap().revision, 2);
    let revoke = pb::AuthRoleDeleteRequest { role: "anna".into() };
    assert_eq!(
        it.put_behind(it.call(&it.root, Method::RoleDelete, &revoke)).await.failed(),
        DENIED
    );
    assert_eq!(it.served.backend.store().read().revision(), 2);
}
