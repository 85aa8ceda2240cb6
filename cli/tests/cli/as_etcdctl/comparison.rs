//! Synod under the name `etcdctl`, compared with the recorded output of etcdctl 3.7.5.
//!
//! The files are in `tests/data/etcd/etcdctl/`: `script.txt` has the command lines, `recorded.jsonl`
//! and `commands.txt` are written by `just record-etcdctl`, and `differences.txt` lists the
//! accepted differences.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fmt, fs};

use serde_json::Value;

use super::script::{self, Step};
use crate::common::{SYNOD, assert_recorded, ended, etcd_directory, is_full_run};

/// Each is given to every line of the script's `[every format]` sections.
const FORMATS: [&str; 8] =
    ["simple", "json", "table", "fields", "protobuf", "simple --hex", "json --hex", "fields --hex"];
const STREAMS: [&str; 3] = ["stdout", "stderr", "status"];

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/etcd/etcdctl").join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(path(name)).expect("the file is in the repository")
}

fn content_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Runs the script in these formats, each against a cluster of its own. `programs` contains `etcd`
/// and `etcdctl`.
fn run_all(programs: &Path, formats: &[&str]) -> Vec<Value> {
    let steps = script::parse(content_lines(&read("script.txt")));
    let steps: &[Step] = &steps;
    std::thread::scope(|scope| {
        let start = |&format| scope.spawn(move || script::run(programs, format, steps));
        let runs: Vec<_> = formats.iter().map(start).collect();
        runs.into_iter().flat_map(|run| run.join().expect("the script runs")).collect()
    })
}

fn synod_as_etcd() -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    for name in ["etcd", "etcdctl"] {
        std::os::unix::fs::symlink(SYNOD, directory.path().join(name)).expect("a link");
    }
    directory
}

fn help(programs: &Path, command: &str) -> String {
    let words = command.split_whitespace().chain((command != "options").then_some("--help"));
    ended(Command::new(programs.join("etcdctl")).args(words)).1
}

/// The long flags that a help text lists.
fn flags(help: &str) -> Vec<&str> {
    let listed =
        help.lines().filter(|line| line.starts_with(' ') && line.trim_start().starts_with('-'));
    let names = listed
        .filter_map(|line| line.split_whitespace().take(2).find(|word| word.starts_with("--")));
    names
        .filter_map(|name| name.split(['=', '[']).next())
        .filter(|name| *name != "--help")
        .collect()
}

/// Appends a line with the flags for each command below `command`, as etcdctl's help lists them.
fn list_commands(programs: &Path, command: &str, lines: &mut String) {
    let help = help(programs, command);
    let is_list = |section: &&str| {
        section
            .lines()
            .next()
            .is_some_and(|head| head.ends_with("Commands:") || head.ends_with(" commands"))
    };
    let sections = help.split("\n\n").skip(1).filter(is_list);
    let names: Vec<&str> = sections
        .flat_map(|section| section.lines().skip(1))
        .filter_map(|line| line.split_whitespace().next())
        .collect();
    if names.is_empty() {
        lines.push_str(format!("{command}: {}", flags(&help).join(" ")).trim());
        lines.push('\n');
    }
    names.iter().for_each(|name| list_commands(programs, &format!("{command} {name}"), lines));
}

/// The record is what etcd's own programs print. `just record-etcdctl` writes it.
#[test]
#[ignore = "long run: just prove"]
fn the_record_is_etcdctls() {
    let programs = etcd_directory();
    let mut commands = String::new();
    list_commands(&programs, "", &mut commands);
    assert!(commands.contains("member add: --learner"), "the help has another layout: {commands}");
    assert_recorded(&path("commands.txt"), &commands);
    let records = run_all(&programs, &FORMATS);
    if std::env::var_os("SYNOD_UPDATE").is_some() {
        let lines: String = records.iter().map(|record| format!("{record}\n")).collect();
        fs::write(path("recorded.jsonl"), lines).expect("written");
    }
    let differences: String =
        differences(&records, &FORMATS).iter().map(Difference::to_string).collect();
    assert!(differences.is_empty(), "etcdctl differs from its record:\n{differences}");
}

/// Every command of etcdctl is in the script, and Synod has each of its flags.
#[test]
fn no_command_or_flag_is_missing() {
    let (programs, script) = (synod_as_etcd(), read("script.txt"));
    for line in read("commands.txt").lines() {
        let (command, theirs) = line.split_once(':').expect("COMMAND: FLAGS");
        let is_run = |line: &str| line.contains("CTL ") && line.contains(&format!(" {command}"));
        assert!(content_lines(&script).any(is_run), "script.txt lacks {command}");
        let help = help(programs.path(), command);
        for flag in theirs.split_whitespace() {
            assert!(flags(&help).contains(&flag), "{command} lacks {flag}");
        }
    }
}

/// Whether a line of `differences.txt`, `STREAMS | FORMATS | COMMAND LINE`, covers a difference.
fn covers(known: &str, stream: &str, record: &Value) -> bool {
    let parts: Vec<&str> = known.splitn(3, " | ").collect();
    let [streams, formats, command] = parts[..] else { panic!("differences.txt: {known}") };
    let is_command = match command.strip_prefix("etcdctl says: ") {
        Some(message) => record["stderr"].as_str().is_some_and(|stderr| stderr.contains(message)),
        None => record["command"] == command,
    };
    is_command
        && streams.split(',').any(|known| known == stream)
        && formats.split(',').any(|known| known == "*" || record["format"] == known)
}

/// The parts of a text in sorted order, for lists whose order depends on random IDs or on timing.
fn unordered(text: &Value) -> Vec<&str> {
    let mut parts: Vec<&str> = text
        .as_str()
        .unwrap_or_default()
        .split([',', '{', '}', '[', ']', '"', '\n', ' '])
        .collect();
    parts.sort_unstable();
    parts
}

/// etcdctl prints a response that it cannot marshal as a Go value, with an address in its memory.
fn without_address(stream: &Value) -> Value {
    match stream.as_str().and_then(|text| text.split_once("[] 0x")) {
        Some((before, rest)) => {
            [before, rest.trim_start_matches(|c: char| c.is_ascii_hexdigit())].concat().into()
        }
        None => stream.clone(),
    }
}

/// A stream of a command line that is not as it was recorded.
struct Difference {
    record: Value,
    stream: &'static str,
    found: Value,
}

impl fmt::Display for Difference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Difference { record, stream, found } = self;
        writeln!(
            out,
            "{} {stream}\n  recorded: {}\n  found:    {found}",
            name(record),
            record[stream]
        )
    }
}

fn name(record: &Value) -> String {
    format!("-w {}: {}", record["format"], record["command"])
}

/// Compares a run of the script with the record.
fn differences(run: &[Value], formats: &[&str]) -> Vec<Difference> {
    let recorded = read("recorded.jsonl");
    let mut recorded: Vec<Value> =
        recorded.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    recorded.retain(|record| formats.iter().any(|format| record["format"] == *format));
    assert!(
        recorded.iter().map(name).eq(run.iter().map(name)),
        "script.txt has changed: just record-etcdctl"
    );
    let mut differences = Vec::new();
    for (record, outcome) in recorded.iter().zip(run) {
        let is_unordered =
            record["command"].as_str().is_some_and(|line| line.contains("# unordered"));
        for stream in STREAMS {
            let found = &outcome[stream];
            let is_reordered =
                is_unordered && found.is_string() && unordered(&record[stream]) == unordered(found);
            if without_address(&record[stream]) != without_address(found) && !is_reordered {
                differences.push(Difference {
                    record: record.clone(),
                    stream,
                    found: found.clone(),
                });
            }
        }
    }
    differences
}

/// Standard output, standard error and exit status are etcdctl's, except as `differences.txt` says.
#[test]
fn output_is_etcdctls() {
    let accepted = read("differences.txt");
    let mut unused: BTreeSet<&str> = content_lines(&accepted).collect();
    let mut unknown = String::new();
    let formats = if is_full_run() { &FORMATS[..] } else { &FORMATS[..3] };
    for difference in differences(&run_all(synod_as_etcd().path(), formats), formats) {
        match content_lines(&accepted)
            .find(|known| covers(known, difference.stream, &difference.record))
        {
            Some(known) => drop(unused.remove(known)),
            None => unknown += &difference.to_string(),
        }
    }
    assert!(unknown.is_empty(), "differences that differences.txt does not list:\n{unknown}");
    assert!(
        unused.is_empty() || !is_full_run(),
        "differences.txt lists what no longer differs: {unused:#?}"
    );
}
