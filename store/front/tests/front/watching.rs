//! Watches: which events arrive, and in which order.

use bytes::Bytes;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::{Method, etcdserverpb as pb};

use crate::calls::put;
use crate::client::{Call, Grpc};
use crate::fake::Served;

pub(crate) fn create_with(change: impl FnOnce(&mut pb::WatchCreateRequest)) -> pb::WatchRequest {
    let mut create = pb::WatchCreateRequest::default();
    change(&mut create);
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

pub(crate) fn create(key: &str, end: &str) -> pb::WatchRequest {
    create_with(|create| {
        create.key = key.to_owned().into();
        create.range_end = end.to_owned().into();
    })
}

fn cancel(watch_id: i64) -> pb::WatchRequest {
    pb::WatchRequest {
        request_union: Some(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id })),
    }
}

fn progress() -> pb::WatchRequest {
    pb::WatchRequest {
        request_union: Some(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})),
    }
}

async fn next(call: &mut Call) -> pb::WatchResponse {
    call.read().await
}

/// A watch sends `created` first, then the events in order with previous values and filters
/// applied; a cancelled one sends nothing, an unknown one gets no response, and a progress
/// notification follows all events.
#[tokio::test]
async fn a_stream_of_watches() {
    let (_served, grpc) = Grpc::start().await;
    let mut watch = grpc.open(Method::Watch.path(), &[]).await;
    watch.say(&progress());
    watch.say(&create_with(|create| {
        create.key = "a".into();
        create.range_end = "c".into();
        create.prev_kv = true;
    }));
    let created = next(&mut watch).await;
    assert_eq!((created.created, created.watch_id, created.header.unwrap().revision), (true, 0, 1));
    for (key, value) in [("a", "1"), ("x", "2"), ("a", "3")] {
        let _: pb::PutResponse = grpc.call(Method::Put, &put(key, value)).await.one();
    }
    let mut events = Vec::new();
    while events.len() < 2 {
        let response = next(&mut watch).await;
        assert_eq!(response.watch_id, 0);
        events.extend(response.events);
    }
    assert!(events[0].prev_kv.is_none());
    assert_eq!(events[1].prev_kv.as_ref().unwrap().value, "1");
    assert_eq!(events[1].kv.as_ref().unwrap().mod_revision, 4);

    watch.say(&create_with(|create| {
        create.key = "a".into();
        create.start_revision = 1;
        create.filters = vec![0];
        create.watch_id = 9;
    }));
    let created = next(&mut watch).await;
    assert_eq!((created.created, created.watch_id), (true, 9));
    let delete = pb::DeleteRangeRequest { key: "a".into(), ..Default::default() };
    let _: pb::DeleteRangeResponse = grpc.call(Method::DeleteRange, &delete).await.one();
    let mut of = std::collections::BTreeMap::new();
    while of.len() < 2 {
        let response = next(&mut watch).await;
        of.insert(response.watch_id, response.events);
    }
    assert_eq!(of[&9].len(), 1, "the puts were filtered");
    assert_eq!((of[&9][0].r#type, of[&9][0].kv.as_ref().unwrap().mod_revision), (1, 5));

    watch.say(&cancel(77));
    watch.say(&cancel(9));
    let canceled = next(&mut watch).await;
    assert_eq!((canceled.watch_id, canceled.canceled, canceled.created), (9, true, false));
    watch.say(&progress());
    let come = next(&mut watch).await;
    assert_eq!((come.watch_id, come.events.len(), come.header.unwrap().revision), (-1, 0, 5));
}

/// Invalid watches get etcd's responses: two messages for a compacted start revision, one for a bad
/// range or a used id.
#[tokio::test]
async fn refused_watches() {
    let (_served, grpc) = Grpc::start().await;
    for value in 0..4 {
        let _: pb::PutResponse = grpc.call(Method::Put, &put("a", &value.to_string())).await.one();
    }
    let _: pb::CompactionResponse = grpc
        .call(Method::Compact, &pb::CompactionRequest { revision: 4, physical: false })
        .await
        .one();
    let mut watch = grpc.open(Method::Watch.path(), &[]).await;
    watch.say(&create_with(|create| {
        create.key = "a".into();
        create.start_revision = 2;
    }));
    let (first, second) = (next(&mut watch).await, next(&mut watch).await);
    assert!(first.created && !first.canceled);
    assert!(!second.created && second.canceled);
    assert_eq!((second.compact_revision, second.header.unwrap().revision), (4, 0));
    watch.say(&create("b", "a"));
    let refused = next(&mut watch).await;
    assert_eq!((refused.created, refused.canceled, refused.watch_id), (true, true, -1));
    assert_eq!(refused.cancel_reason, "mvcc: watcher range is empty");
    for _ in 0..2 {
        watch.say(&create_with(|create| {
            create.key = "a".into();
            create.watch_id = 3;
        }));
    }
    assert_eq!(next(&mut watch).await.watch_id, 3);
    let taken = next(&mut watch).await;
    assert_eq!(taken.cancel_reason, "mvcc: duplicate watch ID provided on the WatchStream");
    watch.say(&create_with(|create| {
        create.key = "a".into();
        create.start_revision = -1;
    }));
    let negative = next(&mut watch).await;
    assert_eq!(negative.cancel_reason, "etcdserver: mvcc: required revision has been compacted");
}

/// A large revision is split into fragments without others in between if the client asked for that,
/// and is one message otherwise.
#[tokio::test]
async fn fragments_stay_together() {
    let (_served, grpc) = Grpc::start().await;
    let mut watch = grpc.open(Method::Watch.path(), &[]).await;
    for fragment in [true, false] {
        watch.say(&create_with(|create| {
            create.key = "a".into();
            create.range_end = Bytes::from_static(b"\0");
            create.prev_kv = true;
            create.fragment = fragment;
        }));
        assert!(next(&mut watch).await.created);
    }
    // With previous values, the events of one transaction exceed any request.
    for fill in ["x", "y"] {
        let value = fill.repeat(14_000);
        let puts = (0..100).map(|number| {
            let request = pb::request_op::Request::RequestPut(put(&format!("a{number}"), &value));
            pb::RequestOp { request: Some(request) }
        });
        let txn = pb::TxnRequest { success: puts.collect(), ..Default::default() };
        let _: pb::TxnResponse = grpc.call(Method::Txn, &txn).await.one();
    }
    let mut events = [0, 0];
    let mut fragments = 0;
    let mut inside = false;
    while events != [200, 200] {
        let response = next(&mut watch).await;
        assert!(!inside || response.watch_id == 0, "something came between two fragments");
        inside = response.fragment;
        fragments += usize::from(response.fragment);
        events[response.watch_id as usize] += response.events.len();
    }
    assert!(fragments > 0 && !inside);
}

/// A client that has closed its side still gets events; one that disconnects leaves no watch.
#[tokio::test]
async fn half_closed_and_gone() {
    let (served, grpc) = Grpc::start().await;
    let mut watch = grpc.open(Method::Watch.path(), &[]).await;
    watch.say(&create("a", ""));
    watch.send.send_data(Bytes::new(), true).unwrap();
    assert!(next(&mut watch).await.created);
    let _: pb::PutResponse = grpc.call(Method::Put, &put("a", "1")).await.one();
    assert_eq!(next(&mut watch).await.events.len(), 1);
    let census = || {
        use synod_front::backend::Backend;
        served.backend.store().write().hub().census()
    };
    assert_eq!((census().streams, census().watchers), (1, 1));
    drop(watch);
    crate::client::soon(async {
        while census().streams > 0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert_eq!((census().watchers, census().queued_bytes), (0, 0));
}

/// An idle watch gets progress notifications if it asked for them.
#[tokio::test]
async fn idle_watches_get_progress() {
    let options = synod_front::service::Options {
        progress_interval: std::time::Duration::from_millis(20),
        ..synod_front::service::Options::default()
    };
    let served = Served::with(options, synod_front::http::Access::new(vec![], vec![])).await;
    let grpc = Grpc::connect(served.address).await;
    let mut watch = grpc.open(Method::Watch.path(), &[]).await;
    watch.say(&create_with(|create| {
        create.key = "a".into();
        create.progress_notify = true;
    }));
    assert!(next(&mut watch).await.created);
    let _: pb::PutResponse = grpc.call(Method::Put, &put("other", "1")).await.one();
    loop {
        let come = next(&mut watch).await;
        assert_eq!((come.watch_id, come.created, come.events.len()), (0, false, 0));
        if come.header.unwrap().revision == 2 {
            break;
        }
    }
}

/// A linearizable read tells the revision to the watches of its connection that asked for progress,
/// and to no others. An event for all of them shows that nothing else was on its way.
#[tokio::test]
async fn a_read_reports_progress_to_its_connection() {
    let served =
        Served::with(Default::default(), synod_front::http::Access::new(vec![], vec![])).await;
    let own = Grpc::connect(served.address).await;
    let other = Grpc::connect(served.address).await;
    let mut watches = Vec::new();
    for (grpc, asks) in [(&own, true), (&own, false), (&other, true)] {
        let mut watch = grpc.open(Method::Watch.path(), &[]).await;
        watch.say(&create_with(|create| {
            create.key = "a".into();
            create.progress_notify = asks;
        }));
        assert!(next(&mut watch).await.created);
        watches.push(watch);
    }
    for serializable in [true, false] {
        let _: pb::PutResponse = own.call(Method::Put, &put("other", "1")).await.one();
        let read = pb::RangeRequest { key: "a".into(), serializable, ..Default::default() };
        let _: pb::RangeResponse = own.call(Method::Range, &read).await.one();
    }
    let told = next(&mut watches[0]).await;
    assert_eq!((told.header.unwrap().revision, told.events.len()), (3, 0));

    let _: pb::PutResponse = own.call(Method::Put, &put("a", "1")).await.one();
    for watch in &mut watches {
        assert_eq!(next(watch).await.events.len(), 1);
    }
}

/// Watches share an eighth of the memory limit. One beyond it is refused alone, and a canceled watch
/// makes room.
#[tokio::test]
async fn the_keys_of_watches_count_towards_the_memory_budget() {
    let options = synod_front::service::Options { memory_bytes: 2_000_000, ..Default::default() };
    let served = Served::with(options, synod_front::http::Access::new(vec![], vec![])).await;
    let grpc = Grpc::connect(served.address).await;
    let long = create_with(|create| create.key = "k".repeat(100_000).into());
    let mut first = grpc.open(Method::Watch.path(), &[]).await;
    let mut second = grpc.open(Method::Watch.path(), &[]).await;
    for watch in [&mut first, &mut second] {
        watch.say(&long);
        assert!(!next(watch).await.canceled);
    }
    second.say(&long);
    let refusal = next(&mut second).await;
    assert!(refusal.canceled && refusal.cancel_reason.contains("too many watches"), "{refusal:?}");

    first.say(&cancel(0));
    assert!(next(&mut first).await.canceled);
    second.say(&long);
    assert!(!next(&mut second).await.canceled);
}

/// A client that stops reading is sent only what its window allows; other streams, and writes, are
/// not affected.
#[tokio::test]
async fn a_watcher_that_never_reads_blocks_no_other() {
    let (served, grpc) = Grpc::start().await;
    let mut lazy = grpc.open(Method::Watch.path(), &[]).await;
    lazy.say(&create("a", ""));
    assert!(next(&mut lazy).await.created);
    let other = Grpc::connect(served.address).await;
    let mut eager = other.open(Method::Watch.path(), &[]).await;
    eager.say(&create("a", ""));
    assert!(next(&mut eager).await.created);
    let value = "v".repeat(200_000);
    let mut heard = 0;
    for _ in 0..100 {
        let _: pb::PutResponse = other.call(Method::Put, &put("a", &value)).await.one();
        heard += next(&mut eager).await.events.len();
    }
    assert_eq!(heard, 100);
    {
        use synod_front::backend::Backend;
        let census = served.backend.store().write().hub().census();
        assert!(census.queued_bytes < 4 << 20, "{census:?}");
    }
    // When it reads again, no event is missing or repeated.
    let mut next_revision = 2;
    while next_revision < 102 {
        for event in next(&mut lazy).await.events {
            assert_eq!(event.kv.unwrap().mod_revision, next_revision);
            next_revision += 1;
        }
    }
}
