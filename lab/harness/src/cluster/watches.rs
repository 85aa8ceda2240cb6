//! The watch workload: a watcher follows the changes of all keys from the first revision.
//!
//! The watcher reads a stream of watch events from one member for a few seconds. Then it resumes at
//! a random member after the last event that it got. Each stream becomes a line of the run's
//! history. After the run, the checker verifies that its events are ordered, unique and complete.
//! The events also tell the checker which of the timed-out writes took effect, and when leases
//! ended.
//!
//! The watcher also asks for *progress responses*. Such a response has no events, and promises that
//! all events up to its revision have been sent.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use serde_json::{Value, json};
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::mvccpb::event::EventType;
use synod_api::{Method, etcdserverpb as pb, mvccpb};
use tokio::sync::mpsc::UnboundedSender;

use super::history::nanos;
use super::requests::{describe_pair, revision, text};
use super::session::{Load, Session};
use super::settings::Workload;

// All keys of the workloads lie in this range.
const RANGE_START: &str = "a";
const RANGE_END: &str = "z";

/// The interval of progress requests, and of the check whether the run was stopped.
const TICK: Duration = Duration::from_millis(100);
/// A stream that does not resume at the next revision starts less than this many revisions away.
const REVISION_SPREAD: u64 = 200;
/// A member that is down refuses a stream at once, and without a pause the watcher would spin.
const PAUSE_BETWEEN_STREAMS: Duration = Duration::from_millis(20);

/// Watches until the run is stopped. `reached` is the revision up to which the watcher has received
/// all events. After the faults, the run waits until `reached` is the revision of its last write.
pub(super) fn run(session: &mut Session<'_>, reached: &AtomicI64) {
    let advanced = [reached, &session.load.watched];
    while !session.load.is_stopped() {
        let next = reached.load(Relaxed) + 1;
        let distance = session.rng.below(REVISION_SPREAD) as i64;
        // Of ten streams, three start in the past, one in the future, and six resume exactly. The
        // shares are arbitrary.
        match session.rng.below(10) {
            // Start in the past, so that the member must catch up while new writes arrive. The
            // revision is at least 1, because 0 would mean "from now on".
            0..3 => watch(session, (next - distance).max(1), &advanced),
            // Start in the future. That skips events, so this stream must not advance `reached`.
            // After the faults, the writes end and a future revision might never come, so the
            // stream then resumes exactly instead.
            3 if !session.load.faults_are_over() => {
                watch(session, next + distance, &[]);
            }
            _ => watch(session, next, &advanced),
        }
        std::thread::sleep(PAUSE_BETWEEN_STREAMS);
    }
}

/// Reads one stream from a random member, and records it. Its events advance the revisions in
/// `reached`.
fn watch(session: &mut Session<'_>, start_revision: i64, reached: &[&AtomicI64]) {
    let advance = |revision| reached.iter().for_each(|it| _ = it.fetch_max(revision, Relaxed));
    let create = request(RequestUnion::CreateRequest(pb::WatchCreateRequest {
        key: RANGE_START.into(),
        range_end: RANGE_END.into(),
        start_revision,
        // Each event then has the key's previous value, which the checker verifies too.
        prev_kv: true,
        ..Default::default()
    }));
    let load = session.load;
    // From half a second to 4.4 s: long enough to meet a fault, and short enough to resume often.
    let ticks = 5 + session.rng.below(40);
    let member = session.switch_member();

    let mut responses = Vec::new();
    let on_response = |response: pb::WatchResponse| {
        // A member may cancel a watch, and the next stream then resumes. The checker verifies that
        // a compaction has happened if that is the reason. Members that cancel every stream for
        // other reasons still fail the run, as the watcher never catches up.
        if response.canceled {
            if response.compact_revision > 0 {
                if !load.cluster.compacts_itself {
                    responses.push(json!({ "error": "compacted" }));
                }
                advance(response.compact_revision - 1);
            }
            return ControlFlow::Break(());
        }
        // Only events advance `reached`. If a progress response did, a wrong one would make the
        // next stream skip events. A stream that started in the past must not lower `reached`.
        if let Some(last) = response.events.last().and_then(|event| event.kv.as_ref()) {
            advance(last.mod_revision);
        }
        load.completed[Workload::Watch as usize].fetch_add(response.events.len() as u64, Relaxed);
        // The first response only confirms that the watch is `created`. Like a cancellation it has
        // no events, and would be taken for a progress response.
        if !response.created {
            responses.push(describe_response(&response, load.history.now()));
        }
        ControlFlow::Continue(())
    };
    let send_more = async |requests| request_progress(load, ticks, requests).await;
    // A broken stream is normal under faults: the next one resumes after the last event.
    let _ = session.client.stream(member, Method::Watch, &create, send_more, on_response);

    // A stream without responses has nothing to check. `progress` and `previous` tell the checker
    // that the stream asked for progress responses, and for each key's previous value.
    if !responses.is_empty() {
        let watch = json!({
            "client": session.process,
            "key": RANGE_START,
            "end": RANGE_END,
            "revision": start_revision,
            "progress": true,
            "previous": true,
        });
        load.history.record_stream(watch, responses);
    }
}

/// Sends a progress request after each tick, `ticks` times. The member answers with a revision up
/// to which it has sent all events, and the checker verifies that no such event is missing. The
/// stream ends when this returns.
async fn request_progress(
    load: &Load<'_>,
    ticks: u64,
    requests: UnboundedSender<pb::WatchRequest>,
) {
    for _ in 0..ticks {
        if load.is_stopped() {
            return;
        }
        tokio::time::sleep(TICK).await;
        // Sending fails only if the stream has ended, and then no progress is needed.
        let _ = requests.send(request(RequestUnion::ProgressRequest(Default::default())));
    }
}

fn request(request: RequestUnion) -> pb::WatchRequest {
    pb::WatchRequest { request_union: Some(request) }
}

fn describe_response(response: &pb::WatchResponse, received: Duration) -> Value {
    let events: Value = response.events.iter().filter_map(describe_event).collect();
    json!({
        "time": nanos(received),
        "revision": revision(&response.header),
        "progress": response.events.is_empty(),
        "events": events,
    })
}

/// An event for the history; `None` if it lacks its key. A correct member never sends such an
/// event. It cannot be described, so to the checker its change is missing.
fn describe_event(event: &mvccpb::Event) -> Option<Value> {
    let pair = event.kv.as_ref()?;
    let is_put = event.r#type() == EventType::Put;
    let mut described = json!({
        "type": if is_put { "put" } else { "delete" },
        "key": text(&pair.key),
        "revision": pair.mod_revision,
        "previous": event.prev_kv.as_ref().map(describe_pair),
    });
    // A deletion has no value and creates nothing. A put has created its key if the revision of the
    // key's creation is that of this very write.
    if is_put {
        described["value"] = text(&pair.value).into();
        described["created"] = (pair.create_revision == pair.mod_revision).into();
    }
    Some(described)
}
