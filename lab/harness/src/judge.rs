//! Asks the checker for its verdict on the history of a run.
//!
//! The checker's search can take exponential time, so it gets a budget, and the verdict is unknown
//! if that runs out. The checker's answer is then translated for the report and for
//! the run's page, `run.html`. A verdict *cites* the operations that prove a violation.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use synod_check::budget::{Budget, Watcher};
use synod_check::explain::words;
use synod_check::formats::Reader;
use synod_check::history::{AccessKind, Call, History, Operation, Reply};
use synod_check::verdict::{Evidence, Finding, Property, Verdict};
use synod_check::{Wanted, check, explain, html};
use synod_rig::interrupted;

use crate::outcome::{CitedOperation, TrialVerdict, Validity};

/// How long `synod test` lets the checker search for one verdict before it is unknown.
const CHECK_TIME_MAX: Duration = Duration::from_secs(120);

/// How much memory `synod test` lets the checker's search use for one run.
const CHECK_BYTES_MAX: usize = 512 << 20;

/// How many operations of a verdict the page of `synod test` links.
const CITED_OPERATIONS_MAX: usize = 12;

/// The size of the buffer for reading a history, which can have hundreds of megabytes.
const READ_BUFFER_BYTES: usize = 1 << 16;

/// Gives the checker the time since its start, and stops it after Ctrl-C.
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
pub fn read(reader: &Reader, file: &Path) -> anyhow::Result<History> {
    let context = || format!("cannot read the history {}", file.display());
    let opened = File::open(file).with_context(context)?;
    let input = BufReader::with_capacity(READ_BUFFER_BYTES, opened);
    // Some formats can hold several histories, but a run writes only one. "history" is the name
    // that it gets in the checker.
    let mut histories = reader.read_all(input, "history").with_context(context)?;
    histories.pop().with_context(context)
}

/// Checks one property. The history's times must be nanoseconds since the start of the run.
///
/// A property is a consistency level, such as linearizability, or a guarantee of a workload,
/// such as unique IDs. For a violated level, this writes a drawing of the violation into
/// `directory`, as `history.html`.
///
/// # Errors
/// If `history.html` cannot be written.
pub fn judge(
    history: &History,
    property: Property,
    directory: &Path,
) -> anyhow::Result<TrialVerdict> {
    let clock = Clock(Instant::now());
    let budget = Budget {
        memory_max: CHECK_BYTES_MAX,
        deadline: Some(CHECK_TIME_MAX),
        watcher: &clock,
        ..Budget::default()
    };
    let report = check(history, Wanted::Only(&[property]), &budget);
    let title = match history.has_model() {
        true => property.title_in(history.model),
        false => property.title(),
    };
    let finding = report.finding(property);
    let why = match (finding.map(|finding| (finding, &finding.verdict)), report.caveat(property)) {
        (Some((finding, Verdict::Violated(evidence))), _) => {
            // A violated guarantee is explained only in words.
            if property.is_level() && history.has_model() {
                let page = directory.join("history.html");
                std::fs::write(&page, html::page(history, &report, &Budget::default()))
                    .with_context(|| format!("cannot write {}", page.display()))?;
            }
            return Ok(violation(history, title, finding, evidence, &budget));
        }
        (_, Some(caveat)) => format!("cannot decide {title}: {caveat}"),
        (Some((_, Verdict::Unknown(why))), None) => {
            format!("cannot decide {title}: {}", why.progress)
        }
        (None, None) => format!("{title} does not apply to {}", history.read_as()),
        (Some((_, Verdict::Holds(_))), None) => {
            let verb = if property.is_level() { "" } else { "satisfies " };
            return Ok(TrialVerdict::new(Validity::Valid, format!("{verb}{title}")));
        }
    };
    Ok(TrialVerdict::new(Validity::Unknown, why))
}

/// The verdict on a violated property, with its explanation and its operations.
fn violation(
    history: &History,
    title: &str,
    finding: &Finding,
    proof: &Evidence,
    budget: &Budget<'_>,
) -> TrialVerdict {
    // Evidence against linearizability may be a long stretch of the history. Prefer a small piece
    // that shows the violation by itself, if there is one.
    let property = finding.property;
    let (sentence, narrowed) = if property.is_level() && history.has_model() {
        let headline = explain::headline(history, property, proof);
        (format!("not {title}: {headline}"), explain::narrowed(history, property, proof, budget))
    } else {
        (format!("violates {title}: {}", proof.reason), None)
    };
    // The first line of the explanation repeats the sentence, and the others are indented under it.
    let explanation = explain::explain(history, finding, budget);
    let lines = explanation.lines().skip(1).map(|line| line.strip_prefix("  ").unwrap_or(line));
    let mut evidence = lines.collect::<Vec<_>>().join("\n");
    let mut operations = Vec::new();
    for &position in &narrowed.as_ref().unwrap_or(proof).operations {
        let operation = &history.operations[position as usize];
        operations.push(cite(history, operation));
        evidence = with_times_in_seconds(&evidence, operation);
    }
    // A violation has happened once the last of its operations has completed.
    let at = operations.iter().map(|operation| operation.completed).max();
    // The checker may cite a long stretch of the history, in its order. `run.html` links only the
    // end of that stretch, where the violation is complete. The evidence text is not shortened.
    let excess = operations.len().saturating_sub(CITED_OPERATIONS_MAX);
    operations.drain(..excess);
    // The word is the class of the failure, as opposed to `crash`, for example.
    TrialVerdict { validity: Validity::Invalid("consistency"), sentence, evidence, at, operations }
}

fn cite(history: &History, operation: &Operation) -> CitedOperation {
    // An operation of unknown outcome never completes, so `run.html` shows it at its start.
    let completed = if operation.is_unknown() { operation.invoked } else { operation.completed };
    CitedOperation {
        text: format!("{} {}", words::who(history, operation), words::did(history, operation)),
        invoked: time_in_run(operation.invoked),
        completed: time_in_run(completed),
        written: written(history, operation),
    }
}

/// Converts a time of the history. The checker allows negative times, but a run records none.
fn time_in_run(nanos: i64) -> Duration {
    Duration::from_nanos(nanos.max(0) as u64)
}

/// Rewrites an operation's interval in the checker's explanation, such as `[1500000, 2000000]`, to
/// `[0.001500 s, 0.002000 s]`. The checker knows no unit of time, but the report uses seconds.
fn with_times_in_seconds(explanation: &str, operation: &Operation) -> String {
    let seconds = |nanos| format!("{:.6} s", time_in_run(nanos).as_secs_f64());
    let invoked = operation.invoked;
    let completed = operation.completed;
    // The two ends are replaced separately, because an operation of unknown outcome has no time of
    // completion in the text: `[1500000, ?]`.
    explanation
        .replace(&format!("[{invoked}, "), &format!("[{}, ", seconds(invoked)))
        .replace(&format!(", {completed}]"), &format!(", {}]", seconds(completed)))
}

/// The key and value of each write of an operation, for [`CitedOperation::written`].
/// `run.html` searches the nodes' messages for these words, to show how the write was replicated.
fn written(history: &History, operation: &Operation) -> Vec<Vec<String>> {
    let pair = |key, value| vec![history.key(key).to_string(), history.value(value).to_string()];
    let mut writes = Vec::new();
    match &operation.call {
        // A run that adds to a set has only one set, so the element alone identifies the write.
        Call::Add(element) => writes.push(vec![history.value(*element).to_string()]),
        Call::Write(new) | Call::Cas { new, .. } => {
            // A compare-and-set that has found another value replies `false`, and writes nothing.
            let has_failed_comparison = operation.reply() == Some(&Reply::Flag(false));
            if !has_failed_comparison {
                writes.push(pair(operation.key, *new));
            }
        }
        Call::Txn(accesses) => {
            for access in accesses.iter() {
                if let AccessKind::Write(value) | AccessKind::Append(value) = access.kind {
                    writes.push(pair(access.key, value));
                }
            }
        }
        // Other operations get no such search. A read, for example, writes nothing, and the amount
        // of an increment or a transfer does not identify one operation.
        _ => {}
    }
    writes
}
