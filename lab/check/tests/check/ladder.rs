//! The check of all levels at once is right about small histories in which a wrong verdict is
//! tempting.

use synod_check::Wanted;
use synod_check::budget::Budget;
use synod_check::verdict::{Property, Report, Verdict};

use crate::common::history;

fn check(text: &str) -> Report {
    synod_check::check(&history(text), Wanted::All, &Budget::default())
}

fn holds(report: &Report, level: Property) -> Option<bool> {
    report.finding(level).and_then(|finding| finding.verdict.decided())
}

/// A read from a lagging member of etcd is not linearizable. It is sequentially consistent, because
/// the revisions in the replies give an order that respects each process's own.
#[test]
fn a_stale_etcd_read_is_sequential() {
    let text = r#"
{"process":0,"start":0,"end":1,"request":{"put":{"key":"a","value":"1"}},"reply":{"revision":2}}
{"process":0,"start":2,"end":3,"request":{"put":{"key":"a","value":"2"}},"reply":{"revision":3}}
{"process":1,"start":4,"end":5,"request":{"range":{"key":"a"}},"reply":{"revision":2,"pairs":[{"key":"a","value":"1","mod":2}],"count":1}}
"#;
    let report = check(text);
    assert_eq!(holds(&report, Property::Linearizable), Some(false));
    assert_eq!(report.strongest(), Some(Property::Sequential));
}

/// A process that reads an older revision of etcd after a newer one violates monotonic reads. The
/// evidence names these two reads by their positions in the file, 2 and 3.
#[test]
fn an_etcd_read_that_goes_back_breaks_monotonic_reads() {
    let text = r#"
{"process":0,"start":0,"end":1,"request":{"put":{"key":"a","value":"1"}},"reply":{"revision":2}}
{"process":0,"start":2,"end":3,"request":{"put":{"key":"a","value":"2"}},"reply":{"revision":3}}
{"process":1,"start":4,"end":5,"request":{"range":{"key":"a","serializable":true}},"reply":{"revision":3,"pairs":[{"key":"a","value":"2","mod":3}],"count":1}}
{"process":1,"start":6,"end":7,"request":{"range":{"key":"a","serializable":true}},"reply":{"revision":2,"pairs":[{"key":"a","value":"1","mod":2}],"count":1}}
"#;
    let report = check(text);
    assert_eq!(holds(&report, Property::Linearizable), Some(false));
    assert_eq!(holds(&report, Property::Sequential), Some(false));
    assert_eq!(holds(&report, Property::MonotonicReads), Some(false));
    assert_eq!(holds(&report, Property::ReadYourWrites), Some(true));
    let finding = report.finding(Property::MonotonicReads).unwrap();
    let Verdict::Violated(evidence) = &finding.verdict else { panic!("{finding:?}") };
    assert!(evidence.operations.contains(&2) && evidence.operations.contains(&3), "{evidence:?}");
}

/// The evidence on a key names operations of that key, also if its search ran out of steps. Each
/// key is checked as a history of its own, so the positions in its evidence must be translated back
/// to those of the whole history.
#[test]
fn evidence_on_a_key_stays_in_that_key() {
    let text = r#"
{"process":0,"f":"write","key":"x","value":1,"start":0,"end":1}
{"process":1,"f":"write","key":"y","value":1,"start":2,"end":7}
{"process":0,"f":"read","key":"y","value":1,"start":3,"end":4}
{"process":0,"f":"read","key":"y","value":null,"start":5,"end":6}
{"process":0,"f":"write","key":"y","value":2,"start":8,"end":9}
{"process":0,"f":"write","key":"y","value":2,"start":10,"end":11}
"#;
    let history = history(text);
    // The key y needs the search, because the value 2 is written twice, and it gets no steps for
    // that. Its verdict on linearizability is then implied by a violation of a weaker level.
    let report =
        synod_check::check(&history, Wanted::All, &Budget { steps_max: 0, ..Budget::default() });
    let key = &report.keys[0];
    assert!(key.findings[0].algorithm.starts_with("implied by"), "{key:?}");
    for finding in &key.findings {
        if let Verdict::Violated(evidence) = &finding.verdict {
            let is_of_key = |&i: &u32| history.operations[i as usize].key == key.key;
            assert!(evidence.operations.iter().all(is_of_key), "{finding:?}");
        }
    }
}

/// A write of a versioned register that process 1 does not see, so the history is not linearizable.
const STALE_VERSION: &str = "
{:process 0 :type :invoke :f :write :value [nil 5]}
{:process 0 :type :ok :f :write :value [1 5]}
{:process 1 :type :invoke :f :read :value [nil nil]}
{:process 1 :type :ok :f :read :value [0 nil]}
";

/// A read of a versioned register may see a delete, or a write whose reply has no version.
#[test]
fn a_change_without_a_version_explains_a_read() {
    let causal = |change: &str, result: &str| {
        let text = format!(
            "{STALE_VERSION}{change}
            {{:process 0 :type :invoke :f :read :value [nil nil]}}
            {{:process 0 :type :ok :f :read :value {result}}}"
        );
        holds(&check(&text), Property::Causal)
    };
    let delete = "{:process 0 :type :invoke :f :delete :value [nil nil]}
        {:process 0 :type :ok :f :delete :value [nil nil]}";
    let write = "{:process 0 :type :invoke :f :write :value [nil 6]}
        {:process 0 :type :ok :f :write :value [nil 6]}";
    assert_eq!(causal(delete, "[0 nil]"), Some(true));
    assert_eq!(causal(write, "[2 6]"), Some(true));
    assert_eq!(causal(&delete.replace(":ok", ":fail"), "[0 nil]"), Some(false));
}

/// A compare-and-set of a versioned register may have seen a write of unknown outcome.
#[test]
fn a_compare_and_set_reveals_the_version_of_a_write() {
    let causal = |writers: &[u32]| {
        let mut text = STALE_VERSION.to_string();
        for process in writers {
            text += &format!("{{:process {process} :type :invoke :f :write :value [nil 6]}}\n");
            text += &format!("{{:process {process} :type :info :f :write :value [nil 6]}}\n");
        }
        text += "{:process 0 :type :invoke :f :cas :value [nil [6 7]]}
            {:process 0 :type :ok :f :cas :value [3 [6 7]]}";
        holds(&check(&text), Property::Causal)
    };
    assert_eq!(causal(&[]), Some(false));
    assert_eq!(causal(&[2]), Some(true));
    assert_eq!(causal(&[2, 3]), Some(true));
}

/// A process that sees half of an unanswered transaction of etcd does not pass as causal.
#[test]
fn a_torn_read_of_an_unanswered_transaction_is_not_a_pass() {
    let text = r#"
{"process":1,"start":0,"request":{"txn":{"then":[{"put":{"key":"a","value":"1"}},{"put":{"key":"b","value":"1"}}]}}}
{"process":2,"start":4,"end":5,"request":{"range":{"key":"a"}},"reply":{"revision":2,"pairs":[{"key":"a","value":"1","mod":2}]}}
{"process":2,"start":6,"end":7,"request":{"range":{"key":"b"}},"reply":{"revision":2,"pairs":[]}}
"#;
    let report = check(text);
    assert_eq!(holds(&report, Property::Sequential), Some(false));
    assert_eq!(holds(&report, Property::Causal), None);
}

/// A value that nobody wrote violates eventual consistency, also if another was written twice.
#[test]
fn repeated_values_do_not_hide_an_invented_one() {
    let text = r#"
{"process":0,"f":"write","value":1,"start":0,"end":1}
{"process":0,"f":"write","value":1,"start":2,"end":3}
{"process":0,"f":"read","value":1,"start":4,"end":5}
{"process":0,"f":"read","value":99,"start":6,"end":7}
"#;
    assert_eq!(holds(&check(text), Property::Eventual), Some(false));
    let stale = text.replace("99", "null");
    assert_eq!(holds(&check(&stale), Property::Eventual), Some(true));
}

/// Nil and the initial value are one state, so a transaction that reads both has repeatable reads,
/// also if another transaction writes the initial value again.
#[test]
fn nil_and_the_initial_value_are_a_repeatable_read() {
    for (written, reads, expected) in [
        (0, r#"["r","x",null],["r","x",0]"#, true),
        (0, r#"["r","x",0],["r","x",null]"#, true),
        (1, r#"["r","x",null],["r","x",1]"#, false),
    ] {
        let text = format!(
            r#"{{"synod":"history","version":1,"initial":0}}
            {{"process":0,"f":"txn","value":[["w","x",{written}]],"start":0,"end":9}}
            {{"process":1,"f":"txn","value":[{reads}],"start":0,"end":9}}"#
        );
        let report = check(&text);
        for level in [Property::Linearizable, Property::ReadAtomic] {
            assert_eq!(holds(&report, level), Some(expected), "{reads}");
        }
    }
}

/// A transaction of one read whose result was not recorded has not read nil.
#[test]
fn a_read_without_a_recorded_result_is_not_stale() {
    let text = "
        {:process 0 :type :invoke :f :txn :value [[:w :x 1]]}
        {:process 0 :type :ok :f :txn :value [[:w :x 1]]}
        {:process 0 :type :invoke :f :txn :value [[:r :x nil]]}
        {:process 0 :type :ok :f :txn}";
    assert_eq!(holds(&check(text), Property::Linearizable), Some(true));
}

/// A read of a versioned register must return the value that was written at its version.
#[test]
fn the_right_version_does_not_excuse_a_wrong_value() {
    let causal = |result: &str| {
        let text = format!(
            "{STALE_VERSION}
            {{:process 0 :type :invoke :f :read :value [nil nil]}}
            {{:process 0 :type :ok :f :read :value {result}}}"
        );
        holds(&check(&text), Property::Causal)
    };
    assert_eq!(causal("[1 5]"), Some(true));
    assert_eq!(causal("[1 6]"), Some(false));
}

/// A compare-and-set must expect the value of the version before its own, and version 0 has none.
#[test]
fn a_version_is_seen_only_with_its_own_value() {
    let causal = |function: &str, argument: &str, result: &str| {
        let text = format!(
            "{STALE_VERSION}
            {{:process 2 :type :invoke :f :{function} :value [nil {argument}]}}
            {{:process 2 :type :ok :f :{function} :value {result}}}"
        );
        holds(&check(&text), Property::Causal)
    };
    assert_eq!(causal("cas", "[5 7]", "[2 [5 7]]"), Some(true));
    assert_eq!(causal("cas", "[6 7]", "[2 [6 7]]"), Some(false));
    assert_eq!(causal("read", "nil", "[0 nil]"), Some(true));
    assert_eq!(causal("read", "nil", "[0 5]"), Some(false));
}

/// The reads force the processes 8, 9 and 13 into a cycle. The search meets it in a repair that
/// undoes one edge and adds another, and must then look at that key again.
#[test]
fn a_fault_that_caused_a_backjump_is_still_repaired() {
    let text = r#"
{"process":0,"f":"txn","value":[["w","k00",1]],"start":0,"end":1}
{"process":1,"f":"txn","value":[["w","k01",2]],"start":2,"end":3}
{"process":2,"f":"txn","value":[["w","k02",3],["w","k03",3]],"start":4,"end":5}
{"process":3,"f":"txn","value":[["r","k03",3],["r","k00",1],["w","k04",4],["w","k05",4]],"start":6,"end":7}
{"process":4,"f":"txn","value":[["w","k06",5]],"start":8,"end":9}
{"process":6,"f":"txn","value":[["w","k01",7],["w","k07",7]],"start":12,"end":13}
{"process":7,"f":"txn","value":[["r","k06",5],["w","k08",8],["w","k09",8],["w","k10",8]],"start":14,"end":15}
{"process":8,"f":"txn","value":[["r","k02",3],["r","k01",2],["w","k08",9],["w","k11",9]],"start":16,"end":17}
{"process":9,"f":"txn","value":[["r","k04",4],["r","k09",8],["r","k07",7],["w","k02",10]],"start":18,"end":19}
{"process":11,"f":"txn","value":[["r","k08",9]],"start":22,"end":23}
{"process":12,"f":"txn","value":[["w","k12",13]],"start":24,"end":25}
{"process":13,"f":"txn","value":[["r","k05",4],["w","k11",14],["w","k04",14],["w","k13",14]],"start":26,"end":27}
{"process":14,"f":"txn","value":[["r","k11",9],["r","k10",8],["r","k13",14]],"start":28,"end":29}
{"process":15,"f":"txn","value":[["r","k12",13]],"start":30,"end":31}
"#;
    assert_eq!(holds(&check(text), Property::Serializable), Some(false));
}

/// A `result` that no model compares is refused, and an unknown field and a missing one are named.
#[test]
fn what_is_not_compared_is_named() {
    let read =
        |text: &str| synod_check::formats::Reader::default().read_all(text.as_bytes(), "test");
    let error = read(r#"{"process":0,"start":0,"end":1,"f":"read","result":4}"#).unwrap_err();
    assert!(error.expected.contains(r#"no such "result" for read"#), "{error}");

    let put =
        r#"{"process":0,"start":0,"end":1,"request":{"put":{"key":"a"}},"reply":{"revision":2}}"#;
    for (count, is_right) in [(1, true), (2, false)] {
        let list = r#""request":{"range":{"key":"a","end":"z"}},"shard":1"#;
        let text = format!(
            r#"{put} {{"process":0,"start":2,"end":3,{list},"reply":{{"revision":2,"count":{count}}}}}"#
        );
        let recording = read(&text).unwrap().remove(0);
        let report = synod_check::check(&recording, Wanted::All, &Budget::default());
        assert_eq!(holds(&report, Property::Linearizable), Some(is_right));
        let warnings: Vec<&str> =
            report.warnings.iter().map(|warning| &warning.message[..]).collect();
        assert!(warnings[0].contains("shard") && warnings[1].ends_with("pairs"), "{warnings:?}");
    }
}

/// Eventual consistency is unknown if no read comes after the writes of its key.
#[test]
fn nothing_to_compare_is_not_eventual_consistency() {
    for (last_write, expected) in [("[6,7]", Some(true)), ("[6,30]", None)] {
        let text = format!(
            "P1: w(x,1)[0,1] w(x,2)[2,3] w(x,3){last_write}; P2: r(x,1)[4,5] r(x,3)[10,11]"
        );
        assert_eq!(holds(&check(&text), Property::Eventual), expected);
    }
}

/// The cycle of two processes that miss each other's overwrite has their four last operations.
#[test]
fn an_explanation_begins_with_the_cycle() {
    let report = check("P1: w(a,1) w(a,2) r(b,1); P2: w(b,1) w(b,2) r(a,1)");
    let verdict = &report.finding(Property::Sequential).unwrap().verdict;
    let synod_check::verdict::Verdict::Violated(evidence) = verdict else { panic!("{verdict:?}") };
    let (cycle, reasons) = evidence.cycle_and_reasons();
    assert_eq!(cycle.len(), 4, "{evidence:?}");
    let mut edges = cycle.iter().chain(&reasons);
    assert!(edges.all(|edge| edge.why != synod_check::verdict::Why::WriteOrder), "{evidence:?}");
}

/// After its deadline, a check tries no further writer for a repeated value.
#[test]
fn the_deadline_stops_the_choice_of_writers() {
    let text = r#"{"process":0,"f":"txn","value":[["w","x",1]],"start":0,"end":1}
        {"process":0,"f":"txn","value":[["w","x",1]],"start":2,"end":3}
        {"process":0,"f":"txn","value":[["w","x",2],["w","y",2]],"start":4,"end":5}
        {"process":0,"f":"txn","value":[["r","x",1]],"start":6,"end":7}"#;
    let history = history(text);
    let expired = Budget { deadline: Some(std::time::Duration::ZERO), ..Budget::default() };
    for (budget, expected) in [(Budget::default(), Some(false)), (expired, None)] {
        let verdict = synod_check::check(&history, Wanted::Only(&[Property::Causal]), &budget)
            .findings
            .remove(0)
            .verdict;
        assert_eq!(verdict.decided(), expected);
    }
}
