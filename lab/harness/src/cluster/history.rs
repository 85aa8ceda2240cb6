//! Records what the clients saw: `history.jsonl` for the checker, and the events and figures of the
//! report.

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

/// Clients are numbered from 0, and operations that belong to none of them from here.
const FIRST_SINGLE_PROCESS: usize = 1000;

/// How an operation ended.
pub(super) enum Outcome {
    /// With this reply.
    Ok(Value),
    /// It had no effect.
    Failed,
    /// It may have had an effect, or may have one later.
    Unknown,
}

impl Outcome {
    /// The outcome of a write that has no response.
    pub(super) fn of_write(failure: &Failure) -> Outcome {
        if *failure == Failure::Unreachable || failure.is_missing_lease() {
            Outcome::Failed
        } else {
            Outcome::Unknown
        }
    }
}

/// The numbers of operations by outcome, and the latency of the successful ones.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) ok: u64,
    pub(super) failed: u64,
    pub(super) unknown: u64,
    pub(super) latencies: Latencies,
}

/// The history of one run. All times count from its creation.
pub(super) struct History {
    began: Instant,
    file: Mutex<Recorder>,
    pub(super) events: Mutex<EventLog>,
}

struct Recorder {
    out: HistoryFile,
    next_process: usize,
    totals: Totals,
}

impl History {
    /// Creates the file. The page has a row for each of `nodes`, in this order.
    pub(super) fn create(path: &Path, nodes: &[String]) -> io::Result<History> {
        let mut out = HistoryFile::create(path)?;
        out.write_header(&json!({ "model": "etcd" }));
        let file = Recorder { out, next_process: FIRST_SINGLE_PROCESS, totals: Totals::default() };
        let mut events = EventLog::default();
        nodes.iter().for_each(|name| _ = events.row(name));
        Ok(History { began: Instant::now(), file: Mutex::new(file), events: Mutex::new(events) })
    }

    pub(super) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Records an operation that was sent to `member`. One without a client, or of unknown outcome,
    /// gets a process of its own, because it overlaps the client's other operations.
    pub(super) fn record(
        &self,
        client: Option<usize>,
        member: usize,
        time: Range<Duration>,
        request: Value,
        outcome: Outcome,
    ) {
        let caller = client.map_or(String::new(), |client| format!("process {client}: "));
        let text = match &outcome {
            Outcome::Ok(reply) => format!("{caller}{request} returned {reply}"),
            Outcome::Failed => format!("{caller}{request} failed"),
            Outcome::Unknown => format!("{caller}{request} has an unknown outcome"),
        };
        self.events.lock().mark(Kind::Operation, Some(member), time.end, &text);
        let answer = match outcome {
            Outcome::Ok(_) => Answer::Ok,
            Outcome::Failed => Answer::Refused,
            Outcome::Unknown => Answer::Unknown,
        };
        let is_write = request.get("range").is_none();
        self.events.lock().exchanges.push(Exchange {
            node: member,
            is_write,
            answer,
            time: time.clone(),
        });

        let file = &mut *self.file.lock();
        let process =
            client.filter(|_| !matches!(outcome, Outcome::Unknown)).unwrap_or_else(|| {
                file.next_process += 1;
                file.next_process
            });
        let mut line =
            json!({ "process": process, "start": nanos(time.start), "request": request });
        match outcome {
            Outcome::Ok(reply) => {
                (line["end"], line["reply"]) = (nanos(time.end), reply);
                file.totals.ok += 1;
                file.totals.latencies.record(time.end - time.start);
            }
            Outcome::Failed => {
                (line["end"], line["type"]) = (nanos(time.end), "fail".into());
                file.totals.failed += 1;
            }
            Outcome::Unknown => {
                line["type"] = "info".into();
                file.totals.unknown += 1;
            }
        }
        file.out.write(&line);
    }

    /// Records a watch stream.
    pub(super) fn record_stream(&self, watch: Value, responses: Vec<Value>) {
        self.file.lock().out.write(&json!({ "watch": watch, "responses": responses }));
    }

    /// How many operations have had no successful response so far.
    pub(super) fn errors(&self) -> u64 {
        let totals = &self.file.lock().totals;
        totals.failed + totals.unknown
    }

    /// Completes the file.
    pub(super) fn finish(self) -> io::Result<(Totals, EventLog)> {
        let mut file = self.file.into_inner();
        file.out.flush()?;
        Ok((file.totals, self.events.into_inner()))
    }
}

/// A time as the history has it.
pub(super) fn nanos(time: Duration) -> Value {
    (time.as_nanos() as u64).into()
}
