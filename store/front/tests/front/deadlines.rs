//! Calls as Kubernetes makes them, and what happens at their deadlines.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use synod_api::{Method, etcdserverpb as pb};
use synod_front::backend::{Backend, Waiter};
use synod_front::outcome::Failure;
use synod_kv::op::Op;

use crate::calls::{put, range};
use crate::client::{Grpc, get, soon};
use crate::fake::Served;

const EXCEEDED: (u32, &str) = (4, "context deadline exceeded");

/// The metadata of etcd's Go client.
pub(crate) fn go_client(timeout: &str) -> Vec<(&str, &str)> {
    vec![("grpc-timeout", timeout), ("hasleader", "true"), ("client-api-version", "3.6")]
}

/// Puts a key if it was last changed at this revision, and reads it otherwise.
pub(crate) fn update(key: &str, revision: i64) -> pb::TxnRequest {
    let op = |request| vec![pb::RequestOp { request: Some(request) }];
    pb::TxnRequest {
        compare: vec![pb::Compare {
            key: key.to_owned().into(),
            target: pb::compare::CompareTarget::Mod as i32,
            target_union: Some(pb::compare::TargetUnion::ModRevision(revision)),
            ..Default::default()
        }],
        success: op(pb::request_op::Request::RequestPut(put(key, "new"))),
        failure: op(pb::request_op::Request::RequestRange(range(key, ""))),
    }
}

/// The next proposal that a stuck backend gets.
pub(crate) async fn next_blocked(served: &Served) -> (Op, Waiter) {
    soon(async {
        loop {
            if let Some(blocked) = served.backend.blocked.lock().pop() {
                return blocked;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await
}

/// Updates wait in their connection, and lists share fences; both have the responses of the general
/// path.
#[tokio::test]
async fn kubernetes_calls_take_the_fast_path() {
    let (served, grpc) = Grpc::start().await;
    let (fast, general) = (go_client("29999987u"), [("synod-session", "")]);
    served.backend.stuck.store(true, Relaxed);
    let (create, conflict, list) = (update("a", 0), update("a", 7), range("a", "b"));
    let (created, ()) = tokio::join!(grpc.with(Method::Txn, &fast, &create), async {
        let (op, waiter) = next_blocked(&served).await;
        assert!(matches!(waiter, Waiter::Connection(_)) && !waiter.is_gone());
        served.backend.stuck.store(false, Relaxed);
        served.backend.submit(op, waiter);
    });
    assert!(created.one::<pb::TxnResponse>().succeeded);
    let refused: pb::TxnResponse = grpc.with(Method::Txn, &fast, &conflict).await.one();
    assert!(!refused.succeeded);
    assert_eq!(refused, grpc.with(Method::Txn, &general, &conflict).await.one());
    let listed: pb::RangeResponse = grpc.with(Method::Range, &general, &list).await.one();
    for ended in join_all((0..60).map(|_| grpc.with(Method::Range, &fast, &list))).await {
        assert_eq!(listed, ended.one());
    }
    assert!(served.backend.barriers.load(Relaxed) < 60);
    served.backend.set_leader(None);
    let local = pb::RangeRequest { serializable: true, ..list };
    assert_eq!(
        grpc.with(Method::Range, &fast, &local).await.failed(),
        (14, "etcdserver: no leader")
    );
    assert_eq!(
        grpc.with(Method::Txn, &fast, &conflict).await.failed(),
        (14, "etcdserver: no leader")
    );
}

/// Each call of a connection ends at its own deadline. An expired write is not proposed again, no
/// longer counts as pending, and its late outcome is dropped.
#[tokio::test]
async fn each_call_has_its_own_deadline() {
    let (served, grpc) = Grpc::start().await;
    served.backend.stuck.store(true, Relaxed);
    let (longest, pair) = (go_client("99999999H"), put("a", "1"));
    let (patient, ()) = tokio::join!(grpc.with(Method::Put, &longest, &pair), async {
        let (op, waiter) = next_blocked(&served).await;
        let (short, begun) = (go_client("30m"), Instant::now());
        let delete = pb::DeleteRangeRequest { key: "a".into(), ..Default::default() };
        assert_eq!(grpc.with(Method::Put, &short, &pair).await.failed(), EXCEEDED);
        assert_eq!(grpc.with(Method::Txn, &short, &update("a", 0)).await.failed(), EXCEEDED);
        assert_eq!(grpc.with(Method::DeleteRange, &short, &delete).await.failed(), EXCEEDED);
        assert_eq!(grpc.with(Method::Range, &short, &range("a", "")).await.failed(), EXCEEDED);
        let grant = pb::LeaseGrantRequest { ttl: 60, ..Default::default() };
        assert_eq!(grpc.with(Method::LeaseGrant, &short, &grant).await.failed(), EXCEEDED);
        assert!(begun.elapsed() >= Duration::from_millis(150));
        assert_eq!(grpc.with(Method::Put, &go_client("0n"), &pair).await.failed(), EXCEEDED);
        let page = get(served.address, "/metrics").await.body;
        assert!(page.contains("etcd_server_proposals_pending 1\n"));
        let counted =
            |line: &&str| line.contains(r#"grpc_code="DeadlineExceeded",grpc_method="Put""#);
        assert!(page.lines().find(counted).unwrap().ends_with(" 2"));
        for (_, expired) in served.backend.blocked.lock().drain(..) {
            assert!(expired.is_gone());
            expired.complete(Err(Failure::Stopped));
        }
        served.backend.stuck.store(false, Relaxed);
        served.backend.submit(op, waiter);
    });
    assert_eq!(patient.one::<pb::PutResponse>().header.unwrap().revision, 2);
}

/// The node may drop an expired write before the connection's timer fires; the client learns of the
/// deadline.
#[tokio::test]
async fn a_write_that_the_node_drops_has_expired() {
    let (served, grpc) = Grpc::start().await;
    served.backend.stuck.store(true, Relaxed);
    let (short, pair) = (go_client("1S"), put("a", "1"));
    let (ended, ()) = tokio::join!(grpc.with(Method::Put, &short, &pair), async {
        let (_, waiter) = next_blocked(&served).await;
        // Blocks the runtime, and with it the timer, until the deadline has passed.
        std::thread::sleep(Duration::from_secs(1));
        waiter.complete(Err(Failure::Stopped));
    });
    assert_eq!(ended.failed(), EXCEEDED);
}

/// Expired calls do not count as reset ones, of which too many close a connection.
#[tokio::test]
async fn a_connection_outlives_its_expired_calls() {
    let (served, grpc) = Grpc::start().await;
    served.backend.stuck.store(true, Relaxed);
    let (short, pair) = (go_client("1m"), put("a", "1"));
    for _ in 0..50 {
        for ended in join_all((0..100).map(|_| grpc.with(Method::Put, &short, &pair))).await {
            assert_eq!(ended.failed(), EXCEEDED);
        }
    }
}
