//! Helpers that several test modules share. They load the test files.
//!
//! The files of `testdata/causal` are parsed here, and not by the crate's importers, so that the
//! tests of the algorithms do not depend on those.

pub(crate) mod jepsen;

use std::path::PathBuf;

use serde_json::Value as Json;
use synod_check::builder::Builder;
use synod_check::history::*;

/// The repository's histories with known verdicts.
pub(crate) fn testdata() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../testdata")
}

/// The directory of public test files, laid out as `testdata/README.md` describes.
pub(crate) fn oracles() -> PathBuf {
    std::env::var_os("SYNOD_ORACLES")
        .expect("SYNOD_ORACLES names the directory of public test files")
        .into()
}

/// The five example histories of Bouajjani et al., "On verifying causal consistency" (POPL'17).
/// Each has its file name, its text, and the paper's verdicts.
pub(crate) fn popl17_cases() -> Vec<(String, String, Json)> {
    let read = |name: &str| {
        std::fs::read_to_string(testdata().join("causal/popl17").join(name)).expect(name)
    };
    let mut cases = Vec::new();
    for line in read("verdicts.tsv").lines() {
        let (name, verdicts) = line.split_once('\t').expect("two columns");
        cases.push((
            name.to_owned(),
            read(name),
            serde_json::from_str(verdicts).expect("verdicts"),
        ));
    }
    assert_eq!(cases.len(), 5);
    cases
}

fn datum(json: &Json) -> Datum {
    match json {
        Json::Null => Datum::Nil,
        Json::Number(number) => Datum::Int(number.as_i64().expect("whole numbers")),
        other => Datum::text(other.as_str().expect("text").to_string()),
    }
}

/// Adds an answered operation.
fn push(
    builder: &mut Builder,
    (process, key): (Process, Key),
    (call, reply): (Call, Reply),
    (invoked, completed): (i64, i64),
) {
    // The files give no IDs, so the builder chooses one. The line 0 stands for no line.
    let id = builder.id(None);
    let outcome = Outcome::Ok(reply);
    builder.push(Operation { process, key, call, outcome, invoked, completed, id, line: 0 });
}

/// A history in the JSON of `testdata/causal`.
pub(crate) fn history(json: &Json) -> History {
    let mut builder = Builder::new("oracle", "json", ModelKind::Register);
    builder.history_mut().initial = Value::NIL;
    let initial = builder.value(datum(&json["initial_value"]));
    builder.history_mut().initial = initial;
    for op in json["ops"].as_array().expect("ops") {
        let value = builder.value(datum(&op["value"]));
        let (call, reply) = match op["f"].as_str().expect("f") {
            "write" => (Call::Write(value), Reply::Done),
            _ => (Call::Read, Reply::Value(value)),
        };
        let process = builder.process(datum(&op["process"]));
        let key = builder.key(datum(&op["key"]));
        let invoked = op["start"].as_i64().expect("start");
        let completed = op["end"].as_i64().expect("end");
        push(&mut builder, (process, key), (call, reply), (invoked, completed));
    }
    builder.finish()
}

/// A history in the flat EDN of the POPL'17 examples: one completed operation a line, no real time.
pub(crate) fn popl17(text: &str) -> History {
    let mut builder = Builder::new("popl17", "edn", ModelKind::Register);
    let initial = builder.value(Datum::Int(0));
    builder.history_mut().initial = initial;
    builder.history_mut().clock = Clock::PerProcess;
    for (i, line) in text.lines().filter(|line| !line.trim().is_empty()).enumerate() {
        let words: Vec<&str> =
            line.split([' ', ',', '[', ']', '{', '}']).filter(|word| !word.is_empty()).collect();
        let after =
            |name: &str| words[words.iter().position(|word| *word == name).expect("field") + 1];
        let at = words.iter().position(|word| *word == ":value").expect("value");
        let key = builder.key(Datum::text(words[at + 1].to_string()));
        let value = builder.value(Datum::Int(words[at + 2].parse().expect("a number")));
        let process = builder.process(Datum::Int(after(":process").parse().expect("a number")));
        let (call, reply) = match after(":f") {
            ":write" => (Call::Write(value), Reply::Done),
            _ => (Call::Read, Reply::Value(value)),
        };
        // These times only keep each process's operations in order, and apart from each other.
        let (invoked, completed) = (2 * i as i64, 2 * i as i64 + 1);
        push(&mut builder, (process, key), (call, reply), (invoked, completed));
    }
    builder.finish()
}
