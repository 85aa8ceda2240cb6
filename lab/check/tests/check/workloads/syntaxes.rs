//! One history gives one verdict, in whichever syntax it is written. The histories are random and
//! seeded.
//!
//! A *spelling* is a history's text in one syntax. Jepsen writes EDN, JSON, and the tables
//! `history.txt` and `jepsen.log`, all with separate events for an invocation and its completion.
//! *Our lines* are the checker's own JSON, with one line for each operation. dbcop and PolySI are
//! checkers of transactions, whose formats have no times.

use std::io::Write;

use flate2::{Compression, write::GzEncoder};
use serde_json::{Value as Json, json};
use synod_check::assessment::Assessment;
use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::generate::Random;

const SEEDS: u64 = if cfg!(debug_assertions) { 60 } else { 400 };

/// The kinds of history. "keyed" has two registers, and "log" is a Kafka-style log.
const WORKLOADS: [&str; 9] =
    ["register", "keyed", "set", "counter", "ids", "bank", "txn", "lists", "log"];

struct Operation {
    process: usize,
    /// The function, as Jepsen calls it.
    f: &'static str,
    /// A Jepsen event has the key in its value, as `[key value]`. Our lines have a field for it.
    key: Option<usize>,
    argument: Json,
    result: Json,
    /// `ok`, `fail`, or `info` for a timeout.
    outcome: &'static str,
    start: usize,
    end: usize,
}

/// The function, argument and result of operation number `n`. Results come from a small range, so
/// some are right.
fn request(workload: &str, n: usize, random: &mut Random) -> (&'static str, Json, Json) {
    // The first operation is an update, so that the importer can infer the model from it.
    let update = n == 0 || random.percent(50);
    let a = random.below(3);
    let b = random.below(3);
    let key = random.below(2);
    let same = |f, value: Json| (f, value.clone(), value);
    let read = |value| ("read", Json::Null, value);
    let or_nil = |value: usize| if value == 2 { Json::Null } else { json!(value) };
    let prefix: Vec<usize> = (0..a).collect();
    match (workload, update) {
        ("register" | "keyed", true) if random.percent(25) => same("cas", json!([a, b])),
        ("register" | "keyed", true) => same("write", json!(a)),
        ("register" | "keyed", false) => read(or_nil(a)),
        ("set", true) => same("add", json!(n)),
        ("set", false) => read(json!(prefix)),
        ("counter", true) => same("add", json!(a)),
        ("counter", false) => read(json!(a + b)),
        ("ids", _) => ("generate", Json::Null, json!(format!("id{}", random.below(12)))),
        ("bank", true) => same("transfer", json!({"from": key, "to": 1 - key, "amount": 1})),
        ("bank", false) => read(json!({"0": a as i64 - 1, "1": 4 - a})),
        ("txn", _) => (
            "txn",
            json!([["r", key, null], ["w", b, n]]),
            json!([["r", key, or_nil(a)], ["w", b, n]]),
        ),
        ("lists", true) => same("txn", json!([["append", 0, n]])),
        ("lists", false) => ("txn", json!([["r", 0, null]]), json!([["r", 0, prefix]])),
        // Only the log is left. It has one key, 4, and message `n` usually gets the offset `n`.
        (_, true) => ("send", json!([["send", 4, n]]), json!([["send", 4, [n + a / 2, n]]])),
        (_, false) => ("poll", json!([["poll"]]), json!([["poll", {"4": [[a, a]]}]])),
    }
}

/// Up to six operations of three clients; all times differ.
fn history(workload: &str, random: &mut Random) -> Vec<Operation> {
    let count = 2 + random.below(5);
    let mut operations: Vec<Operation> = Vec::new();
    // For each client, its current process and its operation in flight.
    let mut processes = [0, 1, 2];
    let mut open = [None::<usize>; 3];
    let mut time = 0;
    while operations.len() < count || open.iter().any(Option::is_some) {
        time += 1;
        let client = random.below(3);
        if let Some(i) = open[client].take() {
            operations[i].end = time;
            // After a timeout, a client of Jepsen continues as a new process.
            if operations[i].outcome == "info" {
                processes[client] += 3;
            }
        } else if operations.len() < count {
            let (f, argument, result) = request(workload, operations.len(), random);
            let outcome = match random.below(10) {
                0 => "info",
                1 => "fail",
                _ => "ok",
            };
            let result = if outcome == "ok" { result } else { argument.clone() };
            let key = if workload == "keyed" { Some(random.below(2)) } else { None };
            open[client] = Some(operations.len());
            let process = processes[client];
            operations.push(Operation {
                process,
                f,
                key,
                argument,
                result,
                outcome,
                start: time,
                end: 0,
            });
        }
    }
    operations
}

/// A JSON value as EDN. A string becomes a number or a keyword, unless it is a generated ID.
fn edn(value: &Json) -> String {
    let list = |items: Vec<String>| items.join(" ");
    match value {
        Json::Null => "nil".into(),
        Json::String(word) if !word.starts_with("id") => {
            word.parse::<u8>().map_or(format!(":{word}"), |n| n.to_string())
        }
        Json::Array(items) => format!("[{}]", list(items.iter().map(edn).collect())),
        Json::Object(pairs) => {
            let entry = |(key, value)| format!("{} {}", edn(&json!(key)), edn(value));
            format!("{{{}}}", list(pairs.iter().map(entry).collect()))
        }
        other => other.to_string(),
    }
}

pub(super) fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).expect("memory");
    encoder.finish().expect("memory")
}

/// The invocations and completions as Jepsen's events, in the order of time.
fn jepsen_events(operations: &[Operation]) -> Vec<Json> {
    let mut events = Vec::new();
    for one in operations {
        for (time, kind, value) in
            [(one.start, "invoke", &one.argument), (one.end, one.outcome, &one.result)]
        {
            let value = one.key.map_or(value.clone(), |key| json!([key, value]));
            events.push(json!({
                "f": one.f, "process": one.process, "time": time, "type": kind, "value": value
            }));
        }
    }
    events.sort_by_key(|event| event["time"].as_u64());
    events
}

/// The operations as our own lines, with their times written by `time`.
fn own_lines(operations: &[Operation], time: fn(usize) -> Json) -> Vec<Json> {
    let line = |one: &Operation| {
        json!({
            "process": one.process, "f": one.f, "key": one.key, "value": one.result,
            "type": one.outcome, "start": time(one.start), "end": time(one.end)
        })
    };
    operations.iter().map(line).collect()
}

/// A text with a line for each item.
fn text_of(items: &[Json], line: impl Fn(&Json) -> String) -> String {
    items.iter().map(|item| line(item) + "\n").collect()
}

/// The history in each syntax that has real time.
fn spellings(operations: &[Operation]) -> Vec<Vec<u8>> {
    let events = jepsen_events(operations);
    let row =
        |event: &Json| ["process", "type", "f", "value"].map(|field| edn(&event[field])).join("\t");
    let ticks = own_lines(operations, |time| json!(time));
    // Seconds since 1970 with a fraction. Quarters are exact in a float.
    let unix_seconds = own_lines(operations, |time| json!(1.79e9 + time as f64 / 4.0));
    let texts = [
        text_of(&events, edn),
        text_of(&events, Json::to_string),
        json!(events).to_string(),
        text_of(&events, row),
        text_of(&events, |event| format!("INFO  jepsen.util - {}", row(event))),
        text_of(&ticks, Json::to_string),
        text_of(&unix_seconds, Json::to_string),
        json!({"ops": ticks}).to_string(),
    ];
    [gzip(&texts[0])].into_iter().chain(texts.map(String::into_bytes)).collect()
}

/// The model, the assumed initial value, and the verdict on every level and guarantee.
fn verdicts(bytes: &[u8]) -> (String, Vec<Option<bool>>) {
    let read = Reader::default().read_all(bytes, "test");
    let recording = read
        .unwrap_or_else(|error| panic!("{error}:\n{}", String::from_utf8_lossy(bytes)))
        .remove(0);
    let assessment = Assessment::of(&recording, &Budget::default());
    let levels = assessment
        .report
        .findings
        .iter()
        .chain(&assessment.isolation)
        .map(|finding| &finding.verdict);
    let all = levels.chain(assessment.guarantees.iter().map(|finding| &finding.verdict));
    let reading = format!("{} from {:?}", assessment.report.model, recording.assumed_initial());
    (reading, all.map(|verdict| verdict.decided()).collect())
}

/// Asserts that all spellings agree, and returns their verdicts.
fn agreed(spellings: &[Vec<u8>], seed: u64) -> Vec<Option<bool>> {
    let first = verdicts(&spellings[0]);
    for other in &spellings[1..] {
        assert_eq!(verdicts(other), first, "seed {seed}:\n{}", String::from_utf8_lossy(other));
    }
    first.1
}

/// A history gets the same verdicts in each syntax: EDN, gzip, JSON events, history.txt,
/// jepsen.log, our lines with integer and decimal times, and one JSON object with a list "ops".
/// Each workload must have both linearizable and violating histories.
#[test]
fn histories_with_real_time() {
    for workload in WORKLOADS {
        // Linearizability is the first level of a report.
        let verdict =
            |seed| agreed(&spellings(&history(workload, &mut Random::new(seed))), seed)[0];
        let linearizable: Vec<Option<bool>> = (1..=SEEDS).map(verdict).collect();
        assert!(
            linearizable.contains(&Some(true)) && linearizable.contains(&Some(false)),
            "{workload}"
        );
    }
}

/// An access as its function (`r` or `w`), key and value.
type Access = (&'static str, usize, usize);

/// Two random sessions of transactions, in each syntax that has no real time.
fn session_spellings(seed: u64) -> [String; 5] {
    let mut random = Random::new(seed);
    let [mut dbcop_text, mut polysi, mut events] = [const { String::new() }; 3];
    let mut lines = "{\"synod\":\"history\",\"clock\":\"per-process\"}\n".to_string();
    let mut dbcop_sessions = Vec::new();
    let mut id = 0;
    for session in 0..2 {
        let mut transactions = Vec::new();
        for _ in 0..=random.below(2) {
            // Every third transaction has two accesses, and the others have one.
            let length = 1 + (seed + id) % 3 / 2;
            let access = |_| (["r", "w"][random.below(2)], random.below(2), random.below(3));
            let accesses: Vec<Access> = (0..length).map(access).collect();
            dbcop_text += &dbcop_line(&accesses);
            transactions.push(dbcop_json(&accesses));
            for (f, key, value) in &accesses {
                polysi += &format!("{f}({key},{value},{session},{id})\n");
            }
            events +=
                &edn(&json!({"process": session, "type": "ok", "f": "txn", "value": accesses}));
            let line =
                json!({"process": session, "f": "txn", "value": accesses, "start": id, "end": id});
            lines += &line.to_string();
            id += 1;
        }
        dbcop_text += "---\n";
        dbcop_sessions.push(transactions);
    }
    [json!({"data": dbcop_sessions}).to_string(), dbcop_text, polysi, events, lines]
}

/// A transaction in dbcop's text: `[k0:=1 k1==2]`.
fn dbcop_line(accesses: &[Access]) -> String {
    let spell =
        |&(f, key, value): &Access| format!("k{key}{}{value}", if f == "w" { ":=" } else { "==" });
    format!("[{}]\n", accesses.iter().map(spell).collect::<Vec<_>>().join(" "))
}

fn dbcop_json(accesses: &[Access]) -> Json {
    let event =
        |&(f, key, value): &Access| json!({"write": f == "w", "variable": key, "value": value});
    json!({"events": accesses.iter().map(event).collect::<Vec<_>>()})
}

/// Sessions of transactions, which are the sequences that single processes ran, get the same
/// verdicts in each syntax: dbcop's JSON and text, PolySI's text, EDN without invocations, and our
/// lines.
#[test]
fn histories_without_real_time() {
    let mut serializable = Vec::new();
    for seed in 1..=SEEDS {
        let verdicts = agreed(&session_spellings(seed).map(String::into_bytes), seed);
        // Serializability is the third level of a report on transactions.
        serializable.push(verdicts[2]);
    }
    assert!(serializable.contains(&Some(true)) && serializable.contains(&Some(false)));
}
