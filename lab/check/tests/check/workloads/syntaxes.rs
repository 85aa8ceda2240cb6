//! The syntaxes and workloads that `definitions` does not generate get the same verdicts as EDN.

use serde_json::{Value as Json, json};
use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::{Wanted, check};

use super::events;

/// The model, the assumed initial value, and the verdict on every level and guarantee; `None` if
/// the text is refused.
pub(crate) fn inferred(text: &str) -> Option<(String, Vec<Option<bool>>)> {
    let recording = Reader::default().read_all(text.as_bytes(), "test").ok()?.remove(0);
    let report = check(&recording, Wanted::All, &Budget::default());
    let levels = report.findings.iter().chain(&report.isolation);
    let guarantees = report.guarantees.iter().map(|finding| &finding.verdict);
    let all = levels.map(|finding| &finding.verdict).chain(guarantees);
    let reading = format!("{} from {:?}", report.model, recording.assumed_initial());
    Some((reading, all.map(|verdict| verdict.decided()).collect()))
}

/// Consecutive operations as Jepsen's events in JSON, as its log, as our lines, and as a case. Each
/// has its function, its argument and its result.
fn spellings(operations: &[(&str, Json, Json)]) -> [String; 4] {
    let mut events = Vec::new();
    let mut log = String::new();
    let mut lines = Vec::new();
    for (process, (f, argument, result)) in operations.iter().enumerate() {
        for (kind, value) in [("invoke", argument), ("ok", result)] {
            events.push(json!({"process": process, "type": kind, "f": f, "value": value}));
            let value = value.to_string().replace("null", "nil").replace(':', " ");
            log += &format!("INFO  jepsen.util - {process}\t:{kind}\t:{f}\t{value}\n");
        }
        let [start, end] = [2 * process, 2 * process + 1];
        lines
            .push(json!({"process": process, "f": f, "value": result, "start": start, "end": end}));
    }
    let own = lines.iter().map(Json::to_string).collect();
    [json!(events).to_string(), log, own, json!({"ops": lines}).to_string()]
}

/// Values with keys, unique IDs and logs are told in each syntax that has real time.
#[test]
fn workloads_are_told_in_each_syntax() {
    for (last, holds) in [(1, true), (2, false)] {
        let write = |key: &str, value: i64| ("write", json!([key, value]), json!([key, value]));
        let id = |number: i64| ("generate", Json::Null, json!(number));
        let send = ("send", json!([["send", "k", 1]]), json!([["send", "k", [0, 1]]]));
        let poll = ("poll", json!([["poll"]]), json!([["poll", {"k": [[0, last]]}]]));
        let keyed =
            [write("x", 1), write("y", 2), ("read", json!(["x", null]), json!(["x", last]))];
        // Our lines and cases have a field for the key.
        for (operations, count) in [(&keyed[..], 2), (&[id(2), id(last)], 4), (&[send, poll], 4)] {
            let texts = spellings(operations);
            let first = inferred(&texts[0]).expect("a history");
            // Linearizability is the first level of a report.
            assert_eq!(first.1[0], Some(holds), "{}", texts[0]);
            for text in &texts[1..count] {
                assert_eq!(inferred(text).as_ref(), Some(&first), "{text}");
            }
        }
    }
}

/// Events without invocations, and our lines without a shared clock, have only their sessions.
#[test]
fn histories_without_real_time_are_read_like_dbcops() {
    let dbcop = inferred("[x:=1 y:=1]\n---\n[x==? y==?]\n").expect("a history");
    let edn = events(&["0 txn [[:w :x 1] [:w :y 1]]", "1 txn [[:r :x nil] [:r :y nil]]"]);
    let replies: String = edn.lines().filter(|line| !line.contains(":invoke")).collect();
    let lines = r#"{"synod":"history","clock":"per-process"}
        {"process":0,"f":"txn","value":[["w","x",1],["w","y",1]],"start":0,"end":1}
        {"process":1,"f":"txn","value":[["r","x",null],["r","y",null]],"start":2,"end":3}"#;
    assert_ne!(inferred(&edn).as_ref(), Some(&dbcop), "with real time, the read is stale");
    assert_eq!(inferred(&replies).as_ref(), Some(&dbcop));
    assert_eq!(inferred(lines), Some(dbcop));
}
