//! The watch workload: a watcher follows all keys from the first revision, and moves from member to
//! member.
//!
//! Each stream is a line of the history. The events also tell the checker which of the timed-out
//! writes took effect.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use serde_json::{Value, json};
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::mvccpb::event::EventType;
use synod_api::{Method, etcdserverpb as pb, mvccpb};

use super::history::nanos;
use super::requests::{describe_pair, revision, text};
use super::session::Session;
use super::settings::Workload;

/// All keys of the workloads lie in this range.
const RANGE: [&str; 2] = ["a", "z"];
/// The interval of progress requests, and of the check whether the run has ended.
const TICK: Duration = Duration::from_millis(100);

/// Watches until the run ends. `reached` is the revision of the last event received.
pub(super) fn run(session: &mut Session<'_>, reached: &AtomicI64) {
    while !session.load.is_finished() {
        let (next, distance) = (reached.load(Relaxed) + 1, session.rng.below(200) as i64);
        match session.rng.below(10) {
            // In the past, so that the member must catch up while new writes arrive.
            0..3 => watch(session, (next - distance).max(1), reached),
            // In the future. That skips events, so the next stream resumes where this one should
            // have.
            3 if !session.load.is_over() => watch(session, next + distance, &AtomicI64::new(0)),
            _ => watch(session, next, reached),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// One stream, for a few seconds.
fn watch(session: &mut Session<'_>, from: i64, reached: &AtomicI64) {
    let request = |request| pb::WatchRequest { request_union: Some(request) };
    let create = request(RequestUnion::CreateRequest(pb::WatchCreateRequest {
        key: RANGE[0].into(),
        range_end: RANGE[1].into(),
        start_revision: from,
        prev_kv: true,
        ..Default::default()
    }));
    let (load, ticks) = (session.load, 5 + session.rng.below(40));
    let mut responses = Vec::new();
    let member = session.switch_member();
    // A broken stream is normal under faults: the next one resumes after the last event.
    let _ = session.client.stream(
        member,
        Method::Watch,
        &create,
        async |requests| {
            for _ in (0..ticks).take_while(|_| !load.is_finished()) {
                tokio::time::sleep(TICK).await;
                let _ = requests.send(request(RequestUnion::ProgressRequest(Default::default())));
            }
        },
        |response: pb::WatchResponse| {
            if response.canceled {
                return ControlFlow::Break(());
            }
            if let Some(last) = response.events.last().and_then(|event| event.kv.as_ref()) {
                reached.fetch_max(last.mod_revision, Relaxed);
            }
            load.completed[Workload::Watch as usize]
                .fetch_add(response.events.len() as u64, Relaxed);
            if !response.created {
                responses.push(json!({
                    "time": nanos(load.history.now()),
                    "revision": revision(&response.header),
                    "progress": response.events.is_empty(),
                    "events": Value::from_iter(response.events.iter().filter_map(describe_event)),
                }));
            }
            ControlFlow::Continue(())
        },
    );
    if !responses.is_empty() {
        let (client, [key, end]) = (session.process, RANGE);
        let watch = json!({ "client": client, "key": key, "end": end, "revision": from, "progress": true, "previous": true });
        load.history.record_stream(watch, responses);
    }
}

fn describe_event(event: &mvccpb::Event) -> Option<Value> {
    let pair = event.kv.as_ref()?;
    let mut described = json!({
        "type": "delete",
        "key": text(&pair.key),
        "revision": pair.mod_revision,
        "previous": event.prev_kv.as_ref().map(describe_pair),
    });
    if event.r#type() == EventType::Put {
        described["type"] = "put".into();
        described["value"] = text(&pair.value).into();
        described["created"] = (pair.create_revision == pair.mod_revision).into();
    }
    Some(described)
}
