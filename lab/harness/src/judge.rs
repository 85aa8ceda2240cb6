//! Asks the checker for its verdict on a recorded history.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use synod_check::assessment::{Recording, Requirement};
use synod_check::budget::{Budget, Watcher};
use synod_check::explain::words;
use synod_check::formats::Reader;
use synod_check::history::{AccessKind, Call, History, Operation, Reply};
use synod_check::html;
use synod_check::ruling::Ruling;
use synod_rig::interrupted;

use crate::outcome::{CitedOperation, TrialVerdict, Validity};

/// How long `synod test` lets the checker search for one verdict before it is unknown.
const CHECK_TIME_MAX: Duration = Duration::from_secs(120);

/// How much memory `synod test` lets the checker's search use for one run.
const CHECK_BYTES_MAX: usize = 512 << 20;

/// How many operations of a verdict the page of `synod test` links.
const CITED_OPERATIONS_MAX: usize = 12;

struct Clock(Instant);

impl Watcher for Clock {
    fn now(&self) -> Duration {
        self.0.elapsed()
    }

    fn cancelled(&self) -> bool {
        interrupted()
    }
}

/// Reads the history in a file.
///
/// # Errors
/// If it cannot be read, or has no operations.
pub fn read(reader: &Reader, file: &Path) -> anyhow::Result<Recording> {
    let context = || format!("cannot read the history {}", file.display());
    let input = BufReader::with_capacity(1 << 16, File::open(file).with_context(context)?);
    reader.read_all(input, "history").with_context(context)?.pop().with_context(context)
}

/// Checks one requirement. The history's times must be nanoseconds since the start of the run.
///
/// For a violation it writes the checker's page, `history.html`, into `directory`.
///
/// # Errors
/// If the page cannot be written.
pub fn judge(
    recording: &Recording,
    requirement: Requirement,
    directory: &Path,
) -> anyhow::Result<TrialVerdict> {
    let clock = Clock(Instant::now());
    let budget = Budget {
        memory_max: CHECK_BYTES_MAX,
        deadline: Some(CHECK_TIME_MAX),
        watcher: &clock,
        ..Budget::default()
    };
    let ruling = Ruling::of(recording, requirement, &budget);
    let history = &recording.history;
    let validity = match ruling.holds {
        Some(true) => Validity::Valid,
        Some(false) => Validity::Invalid("consistency"),
        None => Validity::Unknown,
    };
    if let (Some(false), Some(report)) = (ruling.holds, &ruling.report) {
        let page = directory.join("history.html");
        std::fs::write(&page, html::page(history, report))
            .with_context(|| format!("cannot write {}", page.display()))?;
    }
    let mut evidence = ruling.explanation;
    let mut operations = Vec::new();
    for operation in ruling.operations.iter().map(|&i| &history.operations[i as usize]) {
        let time = |nanos: i64| Duration::from_nanos(nanos.max(0) as u64);
        operations.push(CitedOperation {
            text: format!("{} {}", words::who(history, operation), words::did(history, operation)),
            invoked: time(operation.invoked),
            completed: time(if operation.is_unknown() {
                operation.invoked
            } else {
                operation.completed
            }),
            written: written(history, operation),
        });
        // The checker knows no unit of time. The report and the page use seconds.
        let seconds = |nanos| format!("{:.6} s", time(nanos).as_secs_f64());
        let invoked = operation.invoked;
        let completed = operation.completed;
        evidence = evidence.replace(&format!("[{invoked}, "), &format!("[{}, ", seconds(invoked)));
        evidence =
            evidence.replace(&format!(", {completed}]"), &format!(", {}]", seconds(completed)));
    }
    let at = operations.iter().map(|operation| operation.completed).max();
    operations.drain(..operations.len().saturating_sub(CITED_OPERATIONS_MAX));
    Ok(TrialVerdict { validity, sentence: ruling.sentence, evidence, at, operations })
}

fn written(history: &History, operation: &Operation) -> Vec<Vec<String>> {
    let pair = |key, value| vec![history.key(key).to_string(), history.value(value).to_string()];
    match &operation.call {
        Call::Add(element) => vec![vec![history.value(*element).to_string()]],
        Call::Write(new) | Call::Cas { new, .. }
            if operation.reply() != Some(&Reply::Flag(false)) =>
        {
            vec![pair(operation.key, *new)]
        }
        Call::Txn(accesses) => {
            Vec::from_iter(accesses.iter().filter_map(|access| match access.kind {
                AccessKind::Write(value) | AccessKind::Append(value) => {
                    Some(pair(access.key, value))
                }
                _ => None,
            }))
        }
        _ => Vec::new(),
    }
}
