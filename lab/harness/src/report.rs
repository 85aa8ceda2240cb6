//! Formats the outcome of a run: as text for the terminal, and as JSON for `results.json` and
//! `--json`. It also builds the *replay command*, a shell command that repeats the run.

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::outcome::{InjectedFault, NodeRequests, Outcome, Validity};
use crate::subject::Trial;

/// The most faults that `synod test` lists in the terminal. `results.json` has all.
const LISTED_FAULTS_MAX: usize = 20;

/// The most nodes whose requests `synod test` shows for a fault. `results.json` has all.
pub(crate) const LISTED_NODES_MAX: usize = 9;

/// The flags with a value that the replay command drops. Most choose the runs, and give way to the
/// trial's own seed, schedule and time limit. `--junit` would overwrite the original test's report.
const RUN_FLAGS_WITH_VALUE: [&str; 9] = [
    "--junit",
    "--seed",
    "--seeds",
    "--test-count",
    "--repeat",
    "--schedule",
    "--nemesis",
    "--nemesis-interval",
    "--time-limit",
];

/// The flags without a value that the replay command drops. A replay makes all its runs even
/// without `--keep-going`, and is meant to repeat the failure, not to shrink it again.
const RUN_FLAGS_WITHOUT_VALUE: [&str; 2] = ["--keep-going", "--shrink"];

/// A variable whose name contains one of these probably holds a secret. This is a guess that errs
/// on the safe side: a harmless variable that matches only loses its value in the replay command.
const SECRET_WORDS: [&str; 7] = ["PASS", "PWD", "SECRET", "TOKEN", "KEY", "CREDENTIAL", "AUTH"];

/// The label of a figure in the report: "stable_latency" becomes "Stable latency". The names
/// are ASCII constants, so each has a first byte to capitalize.
pub(crate) fn label(name: &str) -> String {
    let mut label = name.replace('_', " ");
    label[..1].make_ascii_uppercase();
    label
}

/// A fault in one line: "2.00 to 7.00 s (5.0 s), partition:halves of n2: dropped 14 messages".
pub(crate) fn fault_line(fault: &InjectedFault) -> String {
    let from = fault.from.as_secs_f64();
    let to = fault.to.as_secs_f64();
    let effect = fault.effect.as_deref().unwrap_or("no effect");
    format!(
        "{from:.2} to {to:.2} s ({:.1} s), {} of {}: {effect}",
        to - from,
        fault.title,
        fault.target
    )
}

/// How many of a node's requests succeeded during a fault: "38/40 reads, 0/4 writes".
pub(crate) fn node_requests(node: &NodeRequests) -> String {
    let NodeRequests { reads, writes, down, .. } = node;
    // A node may have been down for only a part of the fault, and have got requests in the rest. So
    // "down" is shown only to explain why there are no requests.
    if reads.sent + writes.sent > 0 {
        format!("{}/{} reads, {}/{} writes", reads.ok, reads.sent, writes.ok, writes.sent)
    } else if *down {
        "down".to_owned()
    } else {
        "not asked".to_owned()
    }
}

/// The lines on one fault: what it did, the requests of each node, and what it failed to test.
fn fault_details(fault: &InjectedFault) -> Vec<String> {
    let mut nodes = Vec::new();
    for node in fault.nodes.iter().take(LISTED_NODES_MAX) {
        nodes.push(format!("{} {}", node.node, node_requests(node)));
    }
    if fault.nodes.len() > LISTED_NODES_MAX {
        nodes.push("more in results.json".to_owned());
    }
    let mut lines = vec![fault_line(fault), format!("  ok/sent: {}", nodes.join("; "))];
    for shortcoming in &fault.shortcomings {
        lines.push(format!("  but {shortcoming}"));
    }
    lines
}

/// The lines of the report's section on faults.
fn faults_section(faults: &[InjectedFault]) -> Vec<String> {
    let effective = faults.iter().filter(|fault| fault.effect.is_some()).count();
    let mut lines = vec![format!("{effective} of {} had an effect", faults.len())];
    for fault in faults.iter().take(LISTED_FAULTS_MAX) {
        lines.extend(fault_details(fault));
    }
    if faults.len() > LISTED_FAULTS_MAX {
        lines.push(format!("and {} more, see results.json", faults.len() - LISTED_FAULTS_MAX));
    }
    lines
}

/// Appends lines in two columns, with the label before the first line. No lines give no label.
fn write_section(out: &mut String, label: &str, lines: &[String]) {
    for (number, line) in lines.iter().enumerate() {
        let left_column = if number == 0 { label } else { "" };
        // The width fits the longest label, "Stable latency", and two spaces.
        _ = writeln!(out, "{left_column:<16}{line}");
    }
}

/// The report for the terminal. The verdict comes last, so that it does not scroll out of view.
pub(crate) fn text(outcome: &Outcome) -> String {
    let mut out = String::new();
    for figure in &outcome.figures {
        write_section(&mut out, &label(figure.name), &figure.lines);
    }
    if !outcome.faults.is_empty() {
        write_section(&mut out, "Faults", &faults_section(&outcome.faults));
    }
    write_section(&mut out, "Warning", &outcome.warnings);
    _ = writeln!(out, "\n{}", outcome.verdict.headline());
    for line in outcome.verdict.evidence.lines() {
        _ = writeln!(out, "  {line}");
    }
    out
}

/// The contents of `results.json`. `valid` is null if the verdict is unknown. `failure` is the
/// class of an invalid run, such as `crash`, and otherwise null. Each figure adds a field.
pub(crate) fn json(trial: &Trial, outcome: &Outcome, replay: &str) -> Value {
    let (valid, failure) = match outcome.verdict.validity {
        Validity::Valid => (Some(true), None),
        Validity::Unknown => (None, None),
        Validity::Invalid(class) => (Some(false), Some(class)),
    };
    let mut out = json!({
        "valid": valid,
        "failure": failure,
        "verdict": outcome.verdict.sentence,
        "evidence": outcome.verdict.evidence,
        "seed": trial.seed,
        "schedule": trial.schedule.to_string(),
        "faults": outcome.faults.iter().map(fault_json).collect::<Vec<_>>(),
        "warnings": outcome.warnings,
        "directory": trial.directory.to_string_lossy(),
        "replay": replay,
    });
    for figure in &outcome.figures {
        out[figure.name] = figure.json.clone();
    }
    out
}

/// A fault in `results.json`. Its times are in seconds.
fn fault_json(fault: &InjectedFault) -> Value {
    let from = fault.from.as_secs_f64();
    let to = fault.to.as_secs_f64();
    json!({
        "fault": fault.title,
        "target": fault.target,
        "from": from,
        "to": to,
        "duration": to - from,
        "effect": fault.effect,
        "nodes": fault.nodes,
        "shortcomings": fault.shortcomings,
    })
}

/// The user's command line, `words`, changed to run this trial `repeat` times. A seed does not fix
/// the timers and threads of a real program, so one run may not show the failure again.
pub(crate) fn replay_command(words: &[String], trial: &Trial, repeat: usize) -> String {
    // The words from `--` on belong to the tested program, even if they look like our flags.
    let separator = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let (own_words, program_args) = words.split_at(separator);

    let mut command = Vec::new();
    let mut own_words = own_words.iter();
    while let Some(word) = own_words.next() {
        // A flag's value is either joined to it, as in `--seed=7`, or is the next word.
        let name = word.split('=').next().unwrap_or_default();
        if RUN_FLAGS_WITH_VALUE.contains(&name) {
            let value_is_next_word = !word.contains('=');
            if value_is_next_word {
                own_words.next();
            }
        } else if !RUN_FLAGS_WITHOUT_VALUE.contains(&name) {
            command.push(quoted(word));
        }
    }
    // Shrinking may have changed the trial's schedule and time limit, so the user's flags would not
    // reproduce them.
    let seconds = trial.time_limit.as_millis() as f64 / 1e3;
    let seed = trial.seed;
    let schedule = quoted(&trial.schedule.to_string());
    command.push(format!(
        "--time-limit {seconds} --seed {seed} --schedule {schedule} --repeat {repeat}"
    ));
    command.extend(program_args.iter().map(|word| quoted(word)));
    command.join(" ")
}

/// The start of a replay command, which sets these environment variables to their present values.
pub(crate) fn assignments(names: &[String]) -> String {
    let mut out = String::new();
    for name in names {
        // The subject names only variables that are set, so the default is not expected to be used.
        let value = std::env::var_os(name).unwrap_or_default().to_string_lossy().into_owned();
        // Results are shared and kept as CI artifacts, so a secret is named without its value:
        // `TOKEN="$TOKEN"` takes it from the shell in which the replay runs.
        if looks_secret(name, &value) {
            _ = write!(out, "{name}=\"${name}\" ");
        } else {
            _ = write!(out, "{name}={} ", quoted(&value));
        }
    }
    out
}

/// Whether a variable may hold a secret. A harmless name can hide one in its value, as in
/// `postgres://user:secret@host` or `host=db password=secret`.
fn looks_secret(name: &str, value: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let has_secret_name = SECRET_WORDS.iter().any(|word| name.contains(word));
    let is_url_with_user = value.contains("://") && value.contains('@');
    let has_password_parameter = value.to_ascii_lowercase().contains("password=");
    has_secret_name || is_url_with_user || has_password_parameter
}

/// Quotes a word for a POSIX shell, unless it is safe as it is.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:@+,=".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    // Nothing can be escaped within single quotes. So for a quote in the word, the quoting is
    // closed, an escaped quote follows, and the quoting is opened again: `a'b` becomes `'a'\''b'`.
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The replay command replaces the flags that choose runs, and keeps all other words, quoted.
    #[test]
    fn replay_keeps_the_rest_of_the_command() {
        let words =
            "synod|test|--seeds|9|--bin|my node's|--nemesis=kill|--shrink|--rate|5|--|--seed|1";
        let words: Vec<String> = words.split('|').map(str::to_owned).collect();
        let schedule = "kill@1+0.25:ack".parse().unwrap();
        let trial = Trial {
            seed: 7,
            schedule,
            time_limit: Duration::from_millis(2500),
            directory: "".into(),
        };
        assert_eq!(
            replay_command(&words, &trial, 5),
            r"synod test --bin 'my node'\''s' --rate 5 --time-limit 2.5 --seed 7 --schedule kill@1+0.25:ack --repeat 5 -- --seed 1"
        );
    }
}
