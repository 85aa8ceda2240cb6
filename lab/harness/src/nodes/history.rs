//! Writes the operations of the clients to `history.jsonl`, as the events that `synod check` reads,
//! and counts them.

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
    /// A compare-and-set found another value. If that is to be judged, it has the `refusal` for the
    /// history.
    Mismatch(String, Option<&'static str>),
    /// It definitely did not happen.
    Failed(String),
    /// It may have happened, or may happen later.
    Unknown(String),
}

/// The results of one type of request.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) ok: u64,
    pub(super) mismatched: u64,
    pub(super) failed: u64,
    pub(super) unknown: u64,
    pub(super) latencies: Latencies,
    /// The node and the reason of the last request that did not succeed.
    pub(super) last_error: String,
}

impl Tally {
    pub(super) fn total(&self) -> u64 {
        self.ok + self.mismatched + self.failed + self.unknown
    }
}

pub(super) struct History {
    pub(super) path: PathBuf,
    file: HistoryFile,
    lines: u64,
    pub(super) bytes: usize,
    pub(super) tallies: BTreeMap<&'static str, Tally>,
    /// The operations in the file, and how many of them succeeded.
    pub(super) operations: u64,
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

    pub(super) fn invoke(
        &mut self,
        process: &str,
        request: &Request,
        now: Duration,
    ) -> anyhow::Result<()> {
        self.operations += u64::from(request.function.is_some());
        self.write(process, "invoke", request, &request.value, "", now)
    }

    pub(super) fn complete(
        &mut self,
        process: &str,
        request: &Request,
        completion: &Completion,
        sent: Duration,
        now: Duration,
    ) -> anyhow::Result<()> {
        let mut unlisted = Tally::default();
        let tally = if request.body.is_null() {
            &mut unlisted
        } else {
            self.tallies.entry(request.kind).or_default()
        };
        let (kind, count, value, error) = match completion {
            Completion::Ok(value) => ("ok", &mut tally.ok, value, ""),
            Completion::Mismatch(error, _) => {
                ("fail", &mut tally.mismatched, &request.value, &**error)
            }
            Completion::Failed(error) => ("fail", &mut tally.failed, &request.value, &**error),
            Completion::Unknown(error) => ("info", &mut tally.unknown, &request.value, &**error),
        };
        *count += 1;
        if matches!(completion, Completion::Ok(_) | Completion::Mismatch(..)) {
            tally.latencies.record(now.saturating_sub(sent));
            self.succeeded += u64::from(request.function.is_some());
        }
        if !error.is_empty() {
            tally.last_error = format!("{process} got {error}");
        }
        let mut fields =
            if error.is_empty() { String::new() } else { format!(r#","error":{}"#, json!(error)) };
        if let Completion::Mismatch(_, Some(refusal)) = completion {
            fields += &format!(r#","refusal":"{refusal}""#);
        }
        self.write(process, kind, request, value, &fields, now)
    }

    fn write(
        &mut self,
        process: &str,
        kind: &str,
        request: &Request,
        value: &Value,
        fields: &str,
        now: Duration,
    ) -> anyhow::Result<()> {
        let Some(function) = request.function else { return Ok(()) };
        let (index, time) = (self.lines, now.as_nanos());
        let key = request.key.map(|key| format!(r#","key":{key}"#)).unwrap_or_default();
        let mark =
            if request.is_final && request.kind == "read" { r#","final?":true"# } else { "" };
        let line = format!(
            r#"{{"index":{index},"time":{time},"process":"{process}","type":"{kind}","f":"{function}"{key},"value":{value}{mark}{fields}}}"#
        );
        self.lines += 1;
        self.bytes += line.len() + 1;
        self.file.write(&line);
        self.file.check().with_context(|| format!("cannot write {}", self.path.display()))
    }

    pub(super) fn flush(&mut self) -> anyhow::Result<()> {
        self.file.flush().with_context(|| format!("cannot write {}", self.path.display()))
    }
}
