//! The fast path and the general path of a unary call give the same responses.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use prost::Message;
use synod_api::etcdserverpb::request_op::Request;
use synod_api::{Method, etcdserverpb as pb};

use crate::calls::{put, range};
use crate::client::{Grpc, framed};
use crate::deadlines::update;
use crate::fake::Fake;

/// A name for failure messages, a method, and the body of a request.
type Case = (&'static str, Method, Bytes);

fn case(name: &'static str, method: Method, request: impl Message) -> Case {
    (name, method, framed(&request.encode_to_vec()))
}

fn txn(success: &[&Request], failure: &[&Request]) -> pb::TxnRequest {
    let op = |request: &&Request| pb::RequestOp { request: Some((*request).clone()) };
    pb::TxnRequest {
        compare: Vec::new(),
        success: success.iter().map(op).collect(),
        failure: failure.iter().map(op).collect(),
    }
}

/// Requests that pass validation, although the store refuses some of them.
fn valid_requests() -> Vec<Case> {
    let read = &Request::RequestRange(range("a", ""));
    let list = &Request::RequestRange(range("a", "z"));
    let write = &Request::RequestPut(put("c", "3"));
    let delete = pb::DeleteRangeRequest { key: "a".into(), prev_kv: true, ..Default::default() };
    let delete_all = pb::DeleteRangeRequest { range_end: "z".into(), ..delete.clone() };
    let local = |range| pb::RangeRequest { serializable: true, ..range };
    let at = |revision| pb::RangeRequest { revision, ..range("a", "") };
    vec![
        case("put", Method::Put, pb::PutRequest { prev_kv: true, ..put("a", "2") }),
        case("unknown lease", Method::Put, pb::PutRequest { lease: 9, ..put("a", "3") }),
        case("create", Method::Txn, update("b", 0)),
        case("conflict", Method::Txn, update("b", 0)),
        case("read", Method::Range, range("a", "")),
        case("list", Method::Range, range("a", "z")),
        case("local read", Method::Range, local(range("a", ""))),
        case("local list", Method::Range, local(range("a", "z"))),
        case("past revision", Method::Range, at(2)),
        case("future revision", Method::Range, at(99)),
        case("read-only transaction", Method::Txn, txn(&[read], &[list])),
        case("empty transaction", Method::Txn, txn(&[], &[])),
        case("write after a list", Method::Txn, txn(&[list, write], &[])),
        case("write on failure", Method::Txn, txn(&[read], &[write])),
        case("delete", Method::DeleteRange, delete),
        case("delete all", Method::DeleteRange, delete_all),
    ]
}

fn all_requests() -> Vec<Case> {
    let write = &Request::RequestPut(put("c", "3"));
    let mut cases = valid_requests();
    cases.push(case("duplicate key", Method::Txn, txn(&[write, write], &[])));
    cases.push(case("too large", Method::Put, put("a", &"v".repeat(1_600_000))));
    for method in [Method::Put, Method::Range, Method::DeleteRange, Method::Txn] {
        cases.push(("empty", method, framed(&[])));
        cases.push(("malformed", method, framed(&[0xff])));
    }
    cases
}

/// Sends the requests to two equal servers, on one path each.
async fn compare(cases: Vec<Case>, prepare: impl Fn(&Fake)) {
    for leader_required in ["false", "true"] {
        let fast = Grpc::start().await;
        let general = Grpc::start().await;
        for (served, grpc) in [&fast, &general] {
            grpc.call(Method::Put, &put("a", "1")).await.one::<pb::PutResponse>();
            prepare(&served.backend);
        }
        // A request for a session token takes the general path.
        let headers = [("hasleader", leader_required), ("synod-session", "")];
        for (name, method, body) in &cases {
            let fast = fast.1.raw(method.path(), &headers[..1], body.clone()).await;
            let general = general.1.raw(method.path(), &headers, body.clone()).await;
            assert_eq!(
                (fast.code, fast.message, fast.messages),
                (general.code, general.message, general.messages),
                "{method:?}: {name}"
            );
        }
    }
}

/// The paths agree on a healthy member, on a learner, without a leader, and under a protocol with
/// few guarantees.
#[tokio::test]
async fn both_paths_give_the_same_responses() {
    compare(all_requests(), |_| {}).await;
    compare(all_requests(), |backend| backend.learner.store(true, Relaxed)).await;
    compare(all_requests(), |backend| backend.set_leader(None)).await;
    compare(all_requests(), |backend| backend.modest.store(true, Relaxed)).await;
}

/// A full queue of writes refuses no read-only transaction. Invalid writes are left out, because
/// the fast path refuses a write before it validates it.
#[tokio::test]
async fn overload_refuses_only_writes() {
    compare(valid_requests(), |backend| backend.overloaded.store(true, Relaxed)).await;
}
