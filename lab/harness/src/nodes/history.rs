//! Writes the operations of the clients to `history.jsonl`, as the events that `synod check` reads,
//! and counts them.
//!
//! An operation has two events, as in Jepsen: `invoke`, and then `ok`, `fail` or `info`. `info`
//! stands for an unknown outcome. A `process` is the client's name in the history, such as `c7@n2`.
//!
//! The file and the counts do not cover the same requests. A request without a `function`, the
//! operation's name in the history, is of no use to the checker, and is only counted. A request
//! without a body, such as kafka's `assign`, changes only the client and never reaches a node. It
//! is only written.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use serde_json::{Value, json};
use synod_rig::HistoryFile;

use crate::outcome::Latencies;
use crate::workloads::Request;

/// The size of the history at which `synod test` ends the load early, because the checker holds it
/// in memory.
pub(super) const HISTORY_BYTES_MAX: usize = 256 << 20;

/// How an operation ended.
#[derive(Debug)]
pub(super) enum Completion {
    /// It succeeded, with this value for the history.
    Ok(Value),
    /// A compare-and-set found another value, or none. That is a result, and not an outage.
    Mismatch {
        error: String,
        /// What it observed: `absent` for no value, or `mismatch` for another value. The checker
        /// verifies that observation. It is `None` unless the register must be linearizable,
        /// because no weaker model says what a failed comparison may see.
        refusal: Option<&'static str>,
    },
    /// It definitely did not happen.
    Failed(String),
    /// It may have happened, or may happen later.
    Unknown(String),
}

impl Completion {
    /// Whether the node has executed the request and reported its result.
    pub(super) fn has_result(&self) -> bool {
        matches!(self, Completion::Ok(_) | Completion::Mismatch { .. })
    }

    /// Why the request did not succeed; `None` if it did.
    fn error(&self) -> Option<&str> {
        match self {
            Completion::Ok(_) => None,
            Completion::Mismatch { error, .. }
            | Completion::Failed(error)
            | Completion::Unknown(error) => Some(error),
        }
    }
}

/// How many requests of one type have ended in each kind of [`Completion`].
#[derive(Default)]
pub(super) struct Tally {
    pub(super) ok: u64,
    pub(super) mismatched: u64,
    pub(super) failed: u64,
    pub(super) unknown: u64,
    /// The latencies of the requests that have a result.
    pub(super) latencies: Latencies,
    /// The client and the reason of the last request that did not succeed.
    pub(super) last_error: String,
}

impl Tally {
    pub(super) fn total(&self) -> u64 {
        self.ok + self.mismatched + self.failed + self.unknown
    }

    fn record(&mut self, process: &str, completion: &Completion, latency: Duration) {
        match completion {
            Completion::Ok(_) => self.ok += 1,
            Completion::Mismatch { .. } => self.mismatched += 1,
            Completion::Failed(_) => self.failed += 1,
            Completion::Unknown(_) => self.unknown += 1,
        }
        if completion.has_result() {
            self.latencies.record(latency);
        }
        if let Some(error) = completion.error() {
            self.last_error = format!("{process} got {error}");
        }
    }
}

pub(super) struct History {
    pub(super) path: PathBuf,
    file: HistoryFile,
    /// How many events the file has.
    lines: u64,
    /// The size of the file, which the load compares with `HISTORY_BYTES_MAX`.
    pub(super) bytes: usize,
    /// The counts for each type of request.
    pub(super) tallies: BTreeMap<&'static str, Tally>,
    /// How many operations the file has.
    pub(super) operations: u64,
    /// How many of those operations have a result, which includes a mismatch.
    pub(super) succeeded: u64,
}

impl History {
    pub(super) fn create(directory: &Path) -> anyhow::Result<History> {
        let path = directory.join("history.jsonl");
        let file = HistoryFile::create(&path)
            .with_context(|| format!("cannot create {}", path.display()))?;
        Ok(History {
            path,
            file,
            lines: 0,
            bytes: 0,
            tallies: BTreeMap::new(),
            operations: 0,
            succeeded: 0,
        })
    }

    /// Records that a client sends a request.
    pub(super) fn invoke(
        &mut self,
        process: &str,
        request: &Request,
        now: Duration,
    ) -> anyhow::Result<()> {
        self.operations += u64::from(request.function.is_some());
        self.write(process, "invoke", request, &request.value, "", now)
    }

    /// Records how a request has ended that was sent at the time `sent`.
    pub(super) fn complete(
        &mut self,
        process: &str,
        request: &Request,
        completion: &Completion,
        sent: Duration,
        now: Duration,
    ) -> anyhow::Result<()> {
        // A request without a body has not reached a node, so its success would flatter the counts.
        if !request.body.is_null() {
            let tally = self.tallies.entry(request.kind).or_default();
            tally.record(process, completion, now.saturating_sub(sent));
        }
        if completion.has_result() && request.function.is_some() {
            self.succeeded += 1;
        }

        // Only a success has a value of its own. Any other event repeats the value of the
        // invocation. A mismatch is a `fail` because it has written nothing.
        let (event_type, value) = match completion {
            Completion::Ok(value) => ("ok", value),
            Completion::Mismatch { .. } | Completion::Failed(_) => ("fail", &request.value),
            Completion::Unknown(_) => ("info", &request.value),
        };
        let mut extra_fields = match completion.error() {
            Some(error) => format!(r#","error":{}"#, json!(error)),
            None => String::new(),
        };
        if let Completion::Mismatch { refusal: Some(refusal), .. } = completion {
            extra_fields += &format!(r#","refusal":"{refusal}""#);
        }
        self.write(process, event_type, request, value, &extra_fields, now)
    }

    /// Appends one event, unless the request has no `function` and so stays out of the history.
    /// `extra_fields` is JSON text in which each field starts with a comma.
    fn write(
        &mut self,
        process: &str,
        event_type: &str,
        request: &Request,
        value: &Value,
        extra_fields: &str,
        now: Duration,
    ) -> anyhow::Result<()> {
        let Some(function) = request.function else { return Ok(()) };
        let index = self.lines;
        let time = now.as_nanos();
        let key = request.key.map(|key| format!(r#","key":{key}"#)).unwrap_or_default();
        // A final read asks for the data after all faults have ended. The checker looks for this
        // mark only on `read`, so a final transaction or poll does not get it.
        let is_final_read = request.is_final && request.kind == "read";
        let final_mark = if is_final_read { r#","final?":true"# } else { "" };
        // The strings need no JSON escaping. `event_type` and `function` are fixed words, and a
        // node name, which is part of `process`, may have only letters, digits, `-`, `_` and `.`.
        let line = format!(
            r#"{{"index":{index},"time":{time},"process":"{process}","type":"{event_type}","f":"{function}"{key},"value":{value}{final_mark}{extra_fields}}}"#
        );
        self.lines += 1;
        self.bytes += line.len() + 1;
        // `write` only remembers an error, and `check` returns it.
        self.file.write(&line);
        self.file.check().with_context(|| format!("cannot write {}", self.path.display()))
    }

    pub(super) fn flush(&mut self) -> anyhow::Result<()> {
        self.file.flush().with_context(|| format!("cannot write {}", self.path.display()))
    }
}
