//! What the metrics count of calls and streams.

use std::sync::atomic::Ordering::Relaxed;

use prost::Message;
use synod_api::etcdserverpb::request_op::Request;
use synod_api::{Method, etcdserverpb as pb};

use crate::calls::put;
use crate::client::{Grpc, get};
use crate::watching::create;

/// Each message of a stream counts once, whether its handler or its connection sends it.
#[tokio::test]
async fn streams_count_as_traffic() {
    let (served, grpc) = Grpc::start().await;
    let mut watch = grpc.open(Method::Watch.path(), &[]).await;
    watch.say(&create("a", ""));
    let mut sent = watch.next().await.unwrap().len();
    let pair = put("a", &"x".repeat(5000));
    sent += grpc.call(Method::Put, &pair).await.messages[0].len();
    sent += watch.next().await.unwrap().len();
    let range = pb::RangeRequest { key: "a".into(), ..Default::default() };
    sent += grpc.call(Method::RangeStream, &range).await.messages.concat().len();
    assert!(sent > 10_000);

    let received = create("a", "").encoded_len() + pair.encoded_len() + range.encoded_len();
    let metrics = served.service.metrics();
    assert_eq!(metrics.sent_bytes.load(Relaxed), sent as u64);
    assert_eq!(metrics.received_bytes.load(Relaxed), received as u64);
}

/// Every request is observed under etcd's name for its type, and calls without a type are not.
#[tokio::test]
async fn durations_have_etcds_labels() {
    let (served, grpc) = Grpc::start().await;
    let op = |request| pb::RequestOp { request: Some(request) };
    let read =
        op(Request::RequestRange(pb::RangeRequest { key: "a".into(), ..Default::default() }));
    let write = op(Request::RequestPut(put("a", "1")));
    for failure in [vec![], vec![read.clone()], vec![read.clone(), write]] {
        let txn = pb::TxnRequest { success: vec![read.clone()], failure, ..Default::default() };
        grpc.call(Method::Txn, &txn).await;
    }
    grpc.call(Method::Compact, &pb::CompactionRequest { revision: 99, physical: false }).await;
    grpc.call(Method::RoleList, &()).await;
    grpc.call(Method::Status, &()).await;

    let page = get(served.address, "/metrics").await.body;
    let counts: Vec<&str> = page
        .lines()
        .filter_map(|line| line.strip_prefix("etcd_server_request_duration_seconds_count"))
        .collect();
    let expected = [
        r#"{success="true",type="Txn"} 1"#,
        r#"{success="false",type="Compaction"} 1"#,
        r#"{success="true",type="AuthRoleList"} 1"#,
        r#"{success="true",type="ReadonlyTxn"} 2"#,
    ];
    assert_eq!(counts, expected);
}
