//! Formats the outcome of a run as text and as JSON, and the command that replays it.

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::outcome::{InjectedFault, NodeRequests, Outcome, Validity};
use crate::subject::Trial;

/// The most faults that `synod test` lists in the terminal. `results.json` has all.
const LISTED_FAULTS_MAX: usize = 20;

/// The most nodes whose requests `synod test` shows for a fault. `results.json` has all.
pub(crate) const LISTED_NODES_MAX: usize = 9;

/// Flags that choose the runs, and whether each has a value. The replay command sets its own.
const RUN_FLAGS: [(&str, bool); 11] = [
    ("--junit", true),
    ("--seed", true),
    ("--seeds", true),
    ("--test-count", true),
    ("--repeat", true),
    ("--schedule", true),
    ("--nemesis", true),
    ("--nemesis-interval", true),
    ("--time-limit", true),
    ("--keep-going", false),
    ("--shrink", false),
];

/// A variable whose name contains one of these probably holds a secret.
const SECRET_WORDS: [&str; 7] = ["PASS", "PWD", "SECRET", "TOKEN", "KEY", "CREDENTIAL", "AUTH"];

/// "stable_latency" becomes "Stable latency".
pub(crate) fn label(name: &str) -> String {
    let mut label = name.replace('_', " ");
    label[..1].make_ascii_uppercase();
    label
}

pub(crate) fn fault_line(fault: &InjectedFault) -> String {
    let (from, to) = (fault.from.as_secs_f64(), fault.to.as_secs_f64());
    let effect = fault.effect.as_deref().unwrap_or("no effect");
    format!(
        "{from:.2} to {to:.2} s ({:.1} s), {} of {}: {effect}",
        to - from,
        fault.title,
        fault.target
    )
}

/// "38/40 reads, 0/4 writes": how many of a node's requests succeeded during a fault.
pub(crate) fn node_requests(node: &NodeRequests) -> String {
    let NodeRequests { reads, writes, down, .. } = node;
    match (reads.sent + writes.sent, down) {
        (0, true) => "down".to_owned(),
        (0, false) => "not asked".to_owned(),
        _ => format!("{}/{} reads, {}/{} writes", reads.ok, reads.sent, writes.ok, writes.sent),
    }
}

/// A fault with its requests and its shortcomings.
fn fault_row(fault: &InjectedFault) -> Vec<String> {
    let listed = fault.nodes.iter().take(LISTED_NODES_MAX);
    let mut nodes: Vec<String> =
        listed.map(|node| format!("{} {}", node.node, node_requests(node))).collect();
    if fault.nodes.len() > LISTED_NODES_MAX {
        nodes.push("more in results.json".to_owned());
    }
    let mut lines = vec![fault_line(fault), format!("  ok/sent: {}", nodes.join("; "))];
    lines.extend(fault.shortcomings.iter().map(|shortcoming| format!("  but {shortcoming}")));
    lines
}

/// The figures, the faults and the warnings, and last the verdict.
pub(crate) fn text(outcome: &Outcome) -> String {
    let mut out = String::new();
    let mut section = |label: &str, lines: &[String]| {
        for (number, line) in lines.iter().enumerate() {
            _ = writeln!(out, "{:<16}{line}", if number == 0 { label } else { "" });
        }
    };
    for figure in &outcome.figures {
        section(&label(figure.name), &figure.lines);
    }
    let faults = &outcome.faults;
    if !faults.is_empty() {
        let effective = faults.iter().filter(|fault| fault.effect.is_some()).count();
        let mut lines = vec![format!("{effective} of {} had an effect", faults.len())];
        lines.extend(faults.iter().take(LISTED_FAULTS_MAX).flat_map(fault_row));
        if faults.len() > LISTED_FAULTS_MAX {
            lines.push(format!("and {} more, see results.json", faults.len() - LISTED_FAULTS_MAX));
        }
        section("Faults", &lines);
    }
    section("Warning", &outcome.warnings);
    _ = writeln!(out, "\n{}", outcome.verdict.headline());
    for line in outcome.verdict.evidence.lines() {
        _ = writeln!(out, "  {line}");
    }
    out
}

/// The contents of `results.json`.
pub(crate) fn json(trial: &Trial, outcome: &Outcome, replay: &str) -> Value {
    let fault = |fault: &InjectedFault| {
        let (from, to) = (fault.from.as_secs_f64(), fault.to.as_secs_f64());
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
    };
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
        "faults": outcome.faults.iter().map(fault).collect::<Vec<_>>(),
        "warnings": outcome.warnings,
        "directory": trial.directory.to_string_lossy(),
        "replay": replay,
    });
    for figure in &outcome.figures {
        out[figure.name] = figure.json.clone();
    }
    out
}

/// The user's command line, changed to run this trial `repeat` times.
pub(crate) fn replay_command(words: &[String], trial: &Trial, repeat: usize) -> String {
    let (flags, program_args) =
        words.split_at(words.iter().position(|word| word == "--").unwrap_or(words.len()));
    let mut kept = Vec::new();
    let mut flags = flags.iter();
    while let Some(word) = flags.next() {
        let name = word.split('=').next().unwrap_or_default();
        match RUN_FLAGS.iter().find(|(flag, _)| *flag == name) {
            Some((_, true)) if name == word => _ = flags.next(),
            Some(_) => {}
            None => kept.push(quoted(word)),
        }
    }
    let (seconds, schedule) =
        (trial.time_limit.as_millis() as f64 / 1e3, quoted(&trial.schedule.to_string()));
    kept.push(format!(
        "--time-limit {seconds} --seed {} --schedule {schedule} --repeat {repeat}",
        trial.seed
    ));
    kept.extend(program_args.iter().map(|word| quoted(word)));
    kept.join(" ")
}

/// The start of a replay command: assignments of the present values to these environment variables.
pub(crate) fn assignments(names: &[String]) -> String {
    let mut out = String::new();
    for name in names {
        let value = std::env::var_os(name).unwrap_or_default().to_string_lossy().into_owned();
        // Results are shared and kept as CI artifacts, so a secret is named without its value.
        let is_secret = SECRET_WORDS.iter().any(|word| name.to_ascii_uppercase().contains(word))
            || (value.contains("://") && value.contains('@'))
            || value.to_ascii_lowercase().contains("password=");
        if is_secret {
            _ = write!(out, "{name}=\"${name}\" ");
        } else {
            _ = write!(out, "{name}={} ", quoted(&value));
        }
    }
    out
}

/// A word as a POSIX shell reads it.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:@+,=".contains(letter);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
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
