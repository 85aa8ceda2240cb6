//! Records what the clients of `synod test --cluster` saw: the history, `history.jsonl`, for the
//! checker, the events for the run's page, and the totals for the report in the terminal.
//!
//! Each operation is one line of the file, written by the client's thread after the operation has
//! ended. The lines need not be in order, because each has its start and its end.
//!
//! The checker requires that every operation belongs to a *process*, which has at most one
//! operation in progress. A client is normally one process. But a write that has timed out may take
//! effect at any later time, so for the checker it never ends. It would overlap its client's next
//! operation, and therefore gets a *single* process, which has no other operation.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value, json};
use synod_rig::HistoryFile;

use super::client::Failure;
use crate::events::{Answer, EventLog, Exchange, Kind};
use crate::outcome::Latencies;

/// Single processes have numbers above this one. Clients are numbered from 0, and `settings` allows
/// only a few hundred, so the numbers cannot collide.
const SINGLE_PROCESSES_ABOVE: usize = 1000;

/// How an operation ended.
pub(super) enum Completion {
    /// It succeeded with this reply.
    Ok(Value),
    /// It certainly had no effect. The checker relies on that.
    Failed,
    /// It may have had an effect, or may have one later.
    Unknown,
}

impl Completion {
    /// The completion of a write that has not succeeded.
    ///
    /// Most errors, such as a timeout in the server, leave open whether the write will be
    /// committed. If it counted as failed, a later read of its value would be a false violation.
    /// Only two failures are certain: without a connection the request was never sent, and a write
    /// that names a missing lease is rejected.
    pub(super) fn of_write(failure: &Failure) -> Completion {
        let had_no_effect = *failure == Failure::Unreachable || failure.is_missing_lease();
        if had_no_effect { Completion::Failed } else { Completion::Unknown }
    }
}

/// The numbers of operations by their completion, and the latency of the successful ones.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) ok: u64,
    pub(super) failed: u64,
    pub(super) unknown: u64,
    pub(super) latencies: Latencies,
}

/// The history of one run. Its creation starts the clock for all times of the run.
pub(super) struct History {
    began: Instant,
    recorder: Mutex<Recorder>,
    pub(super) events: Mutex<EventLog>,
}

/// The file, and the counters that change with each of its lines.
struct Recorder {
    file: HistoryFile,
    last_single_process: usize,
    totals: Totals,
}

impl History {
    /// Creates the file. The page has a row for each of `nodes`, in this order.
    pub(super) fn create(path: &Path, nodes: &[String]) -> io::Result<History> {
        let mut file = HistoryFile::create(path)?;
        // This tells the checker that the operations are requests to etcd's store. No write to the
        // file returns an error: the file keeps the first error, and `finish` returns it.
        file.write_header(&json!({ "model": "etcd" }));
        let recorder = Recorder {
            file,
            last_single_process: SINGLE_PROCESSES_ABOVE,
            totals: Totals::default(),
        };
        let mut events = EventLog::default();
        for name in nodes {
            events.row(name);
        }
        Ok(History {
            began: Instant::now(),
            recorder: Mutex::new(recorder),
            events: Mutex::new(events),
        })
    }

    pub(super) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Records an operation that was sent to the member with this number. `client` is the number of
    /// the client's process. Pass `None` if the operation overlaps another one of the same client:
    /// it then gets a single process.
    pub(super) fn record(
        &self,
        client: Option<usize>,
        member: usize,
        time: Range<Duration>,
        request: Value,
        completion: Completion,
    ) {
        self.add_to_events(client, member, time.clone(), &request, &completion);
        self.recorder.lock().write_operation(client, time, request, completion);
    }

    fn add_to_events(
        &self,
        client: Option<usize>,
        member: usize,
        time: Range<Duration>,
        request: &Value,
        completion: &Completion,
    ) {
        let caller = client.map_or(String::new(), |client| format!("process {client}: "));
        let text = match completion {
            Completion::Ok(reply) => format!("{caller}{request} returned {reply}"),
            Completion::Failed => format!("{caller}{request} failed"),
            Completion::Unknown => format!("{caller}{request} has an unknown outcome"),
        };
        let answer = match completion {
            Completion::Ok(_) => Answer::Ok,
            Completion::Failed => Answer::Refused,
            Completion::Unknown => Answer::Unknown,
        };
        // Only a plain read has the field `range`. Everything else counts as a write, even a
        // transaction whose comparison has failed. This affects only the report, not the verdict.
        let is_write = request.get("range").is_none();
        let mut events = self.events.lock();
        // The mark is drawn on the page, which drops marks if there are too many. The exchanges are
        // all kept, because the report counts the requests that each member got during a fault.
        events.mark(Kind::Operation, Some(member), time.end, &text);
        events.exchanges.push(Exchange { node: member, is_write, answer, time });
    }

    /// Records a watch stream, on which a member reports changes of keys: the request that created
    /// it, and all its responses. A stream is no operation, so it has no process and is not
    /// counted.
    pub(super) fn record_stream(&self, watch: Value, responses: Vec<Value>) {
        self.recorder.lock().file.write(&json!({ "watch": watch, "responses": responses }));
    }

    /// How many operations have ended without success so far.
    pub(super) fn errors(&self) -> u64 {
        let totals = &self.recorder.lock().totals;
        totals.failed + totals.unknown
    }

    /// Flushes the file, so that the checker can read it.
    pub(super) fn finish(self) -> io::Result<(Totals, EventLog)> {
        let mut recorder = self.recorder.into_inner();
        recorder.file.flush()?;
        Ok((recorder.totals, self.events.into_inner()))
    }
}

impl Recorder {
    fn write_operation(
        &mut self,
        client: Option<usize>,
        time: Range<Duration>,
        request: Value,
        completion: Completion,
    ) {
        // An operation that never ends would overlap all later operations of its client.
        let has_ended = !matches!(completion, Completion::Unknown);
        let process = match client {
            Some(client) if has_ended => client,
            _ => {
                self.last_single_process += 1;
                self.last_single_process
            }
        };
        let mut line =
            json!({ "process": process, "start": nanos(time.start), "request": request });
        match completion {
            Completion::Ok(reply) => {
                line["end"] = nanos(time.end);
                line["reply"] = reply;
                self.totals.ok += 1;
                self.totals.latencies.record(time.end - time.start);
            }
            Completion::Failed => {
                line["end"] = nanos(time.end);
                line["type"] = "fail".into();
                self.totals.failed += 1;
            }
            Completion::Unknown => {
                // This is Jepsen's word for an unknown outcome. The line has no end, because the
                // operation may still take effect after the client gave up.
                line["type"] = "info".into();
                self.totals.unknown += 1;
            }
        }
        self.file.write(&line);
    }
}

/// A time for the history. The checker's rules for leases assume nanoseconds.
pub(super) fn nanos(time: Duration) -> Value {
    (time.as_nanos() as u64).into()
}
