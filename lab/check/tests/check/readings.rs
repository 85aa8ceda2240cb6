//! Histories are read as their authors meant them, or refused with a message that says what to
//! change.
//!
//! The same text can mean different things, so the whole history determines the meaning of its
//! values. If that is ambiguous, the history is refused with the choices. Other tests cover files
//! that were edited by hand or saved by other programs.

use synod_check::budget::Budget;
use synod_check::formats::{Keys, Reader};
use synod_check::history::ModelKind;

use crate::common::read;

/// Jepsen's events for consecutive operations, each by a process of its own. An operation is its
/// function, the value of its call, and the value of its reply.
fn events(operations: &[(&str, &str, &str)]) -> String {
    let mut text = String::new();
    for (i, (f, value, answer)) in operations.iter().enumerate() {
        text += &format!("{{:process {i}, :type :invoke, :f :{f}, :value {value}}}\n");
        text += &format!("{{:process {i}, :type :ok, :f :{f}, :value {answer}}}\n");
    }
    text
}

/// The model of a history, its number of keys, and whether it is linearizable.
fn judged(text: &str) -> (ModelKind, usize, Option<bool>) {
    let history = read(text).unwrap_or_else(|error| panic!("{error}:\n{text}"));
    let verdict = crate::common::linearizability(&history, &Budget::default()).verdict;
    (history.model, history.keys.len(), verdict.decided())
}

/// A pair is two members, a value, or a key and its value, as the rest of the history says.
#[test]
fn a_pair_is_what_the_others_make_it() {
    let members = [("add", "1", "1"), ("add", "2", "2"), ("read", "nil", "[1 2]")];
    assert_eq!(judged(&events(&members)), (ModelKind::Set, 1, Some(true)));
    let keyed =
        [("add", "[7 1]", "[7 1]"), ("add", "[8 2]", "[8 2]"), ("read", "[7 nil]", "[7 [1]]")];
    assert_eq!(judged(&events(&keyed)), (ModelKind::Set, 2, Some(true)));
    let value = [("write", "[1 2]", "[1 2]"), ("read", "nil", "[1 2]")];
    assert_eq!(judged(&events(&value)), (ModelKind::Register, 1, Some(true)));
    let other = [("write", "[1 2]", "[1 2]"), ("read", "nil", "[1 3]")];
    assert_eq!(judged(&events(&other)), (ModelKind::Register, 1, Some(false)));
    let keys =
        [("write", "[1 2]", "[1 2]"), ("write", "[2 3]", "[2 3]"), ("read", "[1 nil]", "[1 2]")];
    assert_eq!(judged(&events(&keys)), (ModelKind::Register, 2, Some(true)));
    let queues = [
        ("enqueue", "[7 1]", "[7 1]"),
        ("enqueue", "[8 2]", "[8 2]"),
        ("dequeue", "[8 nil]", "[8 2]"),
    ];
    assert_eq!(judged(&events(&queues)), (ModelKind::Queue, 2, Some(true)));
    let pairs =
        [("enqueue", "[7 1]", "[7 1]"), ("enqueue", "[8 2]", "[8 2]"), ("dequeue", "nil", "[8 2]")];
    assert_eq!(judged(&events(&pairs)), (ModelKind::Queue, 1, Some(false)));
}

/// Lists, sets and maps are compared by their content; the order matters only in a list.
#[test]
fn collections_are_values_like_others() {
    let register = |written: &str, read: &str| {
        judged(&events(&[("write", written, written), ("read", "nil", read)])).2
    };
    assert_eq!(register("[1 2 3]", "[1 2 3]"), Some(true));
    assert_eq!(register("[1 2 3]", "[3 2 1]"), Some(false));
    assert_eq!(register("#{1 2 3}", "#{3 1 2}"), Some(true));
    assert_eq!(register("#{1 2 3}", "#{1 2}"), Some(false));
    assert_eq!(register("{:a 1, :b [2]}", "{:b [2], :a 1}"), Some(true));
    assert_eq!(register("{:a 1}", "{:a 2}"), Some(false));
    assert_eq!(register("\"1\"", "\"1\""), Some(true));
    assert_eq!(register("[\"1\"]", "[1]"), Some(false));
}

/// Some clients record a write as `write nil`, and its value only in the reply. That value counts.
/// If such a write got no reply, its value is unknown, so it can explain a read of a value that
/// nothing else wrote.
#[test]
fn a_value_that_comes_with_the_answer_counts() {
    let late = events(&[("write", "nil", "5"), ("read", "nil", "5")]);
    assert_eq!(judged(&late).2, Some(true));
    let wrong = events(&[("write", "nil", "5"), ("read", "nil", "6")]);
    assert_eq!(judged(&wrong).2, Some(false));
    for (f, ask, answer) in [("enqueue", "dequeue", "7"), ("add", "read", "#{5 7}")] {
        // Only this call, which is never answered, can have put in the 7 that is found later.
        let open = format!("{{:process 9, :type :invoke, :f :{f}, :value nil}}\n");
        let others = events(&[
            (f, "nil", "5"),
            (ask, "nil", if ask == "dequeue" { "5" } else { "#{5}" }),
            (ask, "nil", answer),
        ]);
        assert_eq!(judged(&format!("{open}{others}")).2, Some(true), "{f}");
        assert_eq!(judged(&others).2, Some(false), "{f}");
    }
    let lost = "{:process 9, :type :invoke, :f :write, :value nil}\n{:process 9, :type :info, :f :write, :value nil}\n";
    assert_eq!(judged(&format!("{lost}{wrong}")).2, Some(true));
}

/// A read of nil is a read of the initial value, and not a read without a result. So it is stale
/// after a write, in every model.
#[test]
fn nil_that_was_read_is_the_initial_value() {
    let transactions = events(&[
        ("txn", "[[:w :x 1]]", "[[:w :x 1]]"),
        ("txn", "[[:r :x nil] [:r :y nil]]", "[[:r :x nil] [:r :y nil]]"),
    ]);
    let (model, _, verdict) = judged(&transactions);
    assert_eq!((model, verdict), (ModelKind::TxnRegister, Some(false)));
    let register = events(&[("write", "1", "1"), ("read", "nil", "nil")]);
    assert_eq!(judged(&register).2, Some(false));
    let set = events(&[("add", "1", "1"), ("read", "nil", "nil")]);
    assert_eq!(judged(&set).2, Some(false));
    let list = events(&[
        ("txn", "[[:append :x 1]]", "[[:append :x 1]]"),
        ("txn", "[[:r :x nil]]", "[[:r :x nil]]"),
    ]);
    let (model, _, verdict) = judged(&list);
    assert_eq!((model, verdict), (ModelKind::ListAppend, Some(false)));
}

/// If a pair may be a value or a key with its value, and the verdict depends on that, the history
/// is refused until `--keys` decides it.
#[test]
fn what_cannot_be_told_is_asked() {
    let replies_only = |operations: &[(&str, &str)]| -> String {
        let mut text = String::new();
        for (i, (f, value)) in operations.iter().enumerate() {
            text += &format!("{{:process {}, :type :ok, :f :{f}, :value {value}}}\n", i % 2);
        }
        text
    };
    // The two processes alternate. If the pairs are keys with values, there are two registers and
    // nothing is wrong. If they are the values of one register, process 0 reads [2 1], then its own
    // earlier [1 1], and then [2 1] again, which is a violation.
    let open = replies_only(&[
        ("write", "[1 1]"),
        ("write", "[2 1]"),
        ("read", "[2 1]"),
        ("read", "[2 1]"),
        ("read", "[1 1]"),
        ("read", "[1 1]"),
        ("read", "[2 1]"),
    ]);
    let error = read(&open).expect_err("two readings");
    assert!(
        error.expected.contains("--keys each") && error.expected.contains("--keys one"),
        "{error}"
    );
    for (keys, count) in [(Keys::Each, 2), (Keys::One, 1)] {
        let mut reader = Reader::default();
        reader.keys = Some(keys);
        let found = reader.read_all(open.as_bytes(), "test").expect("it was said");
        assert_eq!(found[0].keys.len(), count);
    }
    // A pair that starts with a name is taken for a key with its value, and is not ambiguous.
    assert_eq!(
        read(&open.replace("[1 ", "[x ").replace("[2 ", "[y ")).expect("keys").keys.len(),
        2
    );
}

/// Operations that do not belong to the model are refused by name.
#[test]
fn foreign_operations_are_refused() {
    let mixed = events(&[("add", "1", "1"), ("write", "2", "2"), ("read", "nil", "[1]")]);
    let error = read(&mixed).expect_err("a set is not written");
    assert!(
        error.expected.contains("set") && error.expected.contains("instead of write"),
        "{error}"
    );
    assert_eq!(error.place.line, 3);
}

/// A misspelt field is refused with its line and the field that it may mean. An unrelated field is
/// ignored.
#[test]
fn misspelt_fields_are_refused_by_name() {
    let line = |more: &str| {
        format!(
            "{{\"process\":0,\"f\":\"read\",\"value\":null,\"start\":0,\"end\":1}}\n{{\"process\":1,\"f\":\"read\",\"value\":null,\"start\":2,{more}}}\n"
        )
    };
    for (field, meant) in
        [("\"stop\":9", "end"), ("\"edn\":9", "end"), ("\"end\":9,\"tpye\":\"info\"", "type")]
    {
        let error = read(&line(field)).expect_err(field);
        assert_eq!(error.place.line, 2, "{error}");
        assert!(error.expected.contains(&format!("may mean \"{meant}\"")), "{error}");
    }
    assert!(read(&line("\"end\":9,\"node\":\"n1\",\"time\":4")).is_ok());
    let header = "{\"synod\":\"history\",\"inital\":0}\n{\"process\":0,\"f\":\"read\",\"value\":0,\"start\":0,\"end\":1}\n";
    assert!(read(header).expect_err("a header").expected.contains("\"initial\""));
    let etcd = "{\"process\":1,\"start\":5,\"end\":9,\"request\":{\"put\":{\"key\":\"a\",\"value\":\"1\"}},\"repyl\":{\"revision\":2}}";
    assert!(read(etcd).expect_err("a reply").expected.contains("\"reply\""));
    let revision = etcd.replace("repyl", "reply").replace("revision", "revison");
    assert!(read(&revision).expect_err("a revision").expected.contains("\"revision\""));
    for (request, meant) in [
        (r#"{"delete":{"key":"a","edn":"z"}}"#, "\"end\""),
        (r#"{"txn":{"compares":[]}}"#, "\"compare\""),
    ] {
        let line = format!(r#"{{"process":1,"start":5,"request":{request}}}"#);
        assert!(read(&line).expect_err(request).expected.contains(meant));
    }
    let event = "{:proces 0, :type :invoke, :f :read, :value nil}";
    assert!(read(event).expect_err("a process").expected.contains("\"process\""));
}

/// Encodings, line endings, separators and the prefixes of loggers do not change a history.
#[test]
fn files_are_read_however_they_were_saved() {
    let text =
        "0\t:invoke\t:write\t1\n0\t:ok\t:write\t1\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\t2\n";
    let lines = || text.lines().map(|line| line.split('\t').collect::<Vec<&str>>());
    let with = |before: &str, between: &str| -> String {
        lines().map(|cells| format!("{before}{}\n", cells.join(between))).collect()
    };
    let wide = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
    let quoted = with("\"", "\"\t\"").replace('\n', "\"\n");
    let saved: [Vec<u8>; 12] = [
        quoted.into(),
        text.into(),
        with("INFO  jepsen.util - ", "  ").into(),
        with("INFO [2017-03-30 22:38:51,892] jepsen worker 1 - jepsen.util ", "\t").into(),
        with("2021-02-26 23:39:01,300{GMT}\tINFO\t[jepsen worker 1] jepsen.util: ", "\t").into(),
        with("control | INFO [2026-03-01 00:02:11,247] jepsen worker 2 - jepsen.print ", "\t")
            .into(),
        with("", ",").into(),
        with("", ";").into(),
        text.replace('\n', "\r\n").into(),
        [&b"\xef\xbb\xbf"[..], text.as_bytes()].concat(),
        [&b"\xff\xfe"[..], &wide(u16::to_le_bytes)].concat(),
        [&b"\xfe\xff"[..], &wide(u16::to_be_bytes)].concat(),
    ];
    for bytes in saved {
        let shown = String::from_utf8_lossy(&bytes).into_owned();
        let history = Reader::default()
            .read_all(&bytes[..], "saved")
            .unwrap_or_else(|error| panic!("{error}:\n{shown}"))
            .remove(0);
        assert_eq!(history.operations.len(), 2, "{shown}");
        assert_eq!(
            crate::common::linearizability(&history, &Budget::default()).verdict.decided(),
            Some(false),
            "{shown}"
        );
    }
}

/// A row without a valid process is refused, and not skipped.
#[test]
fn a_broken_row_is_refused() {
    for cell in ["", "n/a", "NaN", "#REF!"] {
        let text = format!("0,:invoke,:read,nil\n{cell},:ok,:read,nil\n");
        let error = read(&text).expect_err(cell);
        assert!(
            error.place.line == 2 && error.expected.contains("process number"),
            "{cell}: {error}"
        );
    }
}

/// Events need no process as long as operations do not overlap. With two in flight, a reply could
/// belong to either.
#[test]
fn processes_may_be_missing_while_that_says_enough() {
    let without = |text: String| text.replace(":process 0, ", "").replace(":process 1, ", "");
    let one_by_one = without(events(&[("write", "1", "1"), ("read", "nil", "2")]));
    assert_eq!(judged(&one_by_one).2, Some(false));
    let at_once = "{:type :invoke, :f :write, :value 1}{:type :invoke, :f :read, :value nil}";
    assert!(read(at_once).expect_err("two at once").expected.contains("with a process"));
    let floats =
        events(&[("write", "1", "1"), ("read", "nil", "1")]).replace(":process 0", ":process 0.0");
    assert_eq!(judged(&floats).2, Some(true));
}

/// Two formats of the checker dbcop are read: JSON that has only the array of sessions, spread over
/// several lines, and text. In the text, `:=` is a write, `==` a read, `?` the initial value, `!`
/// marks a transaction that did not commit, and `---` separates sessions.
#[test]
fn dbcops_formats_are_read() {
    let sessions = "[\n  [\n    {\n      \"events\": [\n        { \"Write\": { \"variable\": 0, \"version\": 1 } }\n      ],\n      \"committed\": true\n    }\n  ],\n  \
                    [\n    {\n      \"events\": [\n        { \"Read\": { \"variable\": 0, \"version\": 1 } }\n      ],\n      \"committed\": true\n    }\n  ]\n]\n";
    let history = read(sessions).expect("sessions");
    assert_eq!((history.processes.len(), history.operations.len()), (2, 2));
    let text = "// one\n[x:=1 y:=2] [y==2 x:=3]\n---\n[x==1 y:=4]!\n[x==?]\n";
    let history = read(text).expect("text");
    assert_eq!(
        (history.processes.len(), history.operations.len(), history.format),
        (2, 4, "dbcop")
    );
    assert!(history.operations.iter().any(|operation| !operation.is_ok()), "one was not committed");
    let wrong = read("[x:=1]\n[x=2]\n").expect_err("one mark too few");
    assert_eq!((wrong.place.line, wrong.place.column), (2, 2));
}

/// A file is still read with a comment, a Markdown fence, trailing commas or quoted numbers.
#[test]
fn files_that_went_through_hands_are_read() {
    let plain = "{\"process\":0,\"f\":\"write\",\"value\":1,\"start\":0,\"end\":1}\n{\"process\":1,\"f\":\"read\",\"value\":2,\"start\":2,\"end\":3}\n";
    for text in [
        format!("// exported today\n{plain}"),
        format!("# exported today\n{plain}"),
        format!("```json\n{plain}```\n"),
        plain.replace('}', ",}"),
        plain.replace("\"start\":2", "\"start\":\"2\""),
        format!("[{}]", plain.trim().replace('\n', ",\n")),
        plain.replace(",\"f\"", ".0,\"f\""),
        plain.replace(",\"", ",\u{a0}\""),
    ] {
        assert_eq!(judged(&text), (ModelKind::Register, 1, Some(false)), "{text}");
    }
}

/// Keys that look alike stay different keys, and a warning says so.
#[test]
fn keys_that_look_alike_are_warned_of() {
    let line = |key: &str, start: u32| {
        format!(
            "{{\"process\":0,\"f\":\"read\",\"key\":\"{key}\",\"value\":null,\"start\":{start},\"end\":{}}}\n",
            start + 1
        )
    };
    let warnings = |other: &str| {
        read(&format!("{}{}", line("cart", 0), line(other, 5))).expect("readable").warnings
    };
    assert!(
        warnings("Cart ").iter().any(|warning| warning.message.contains("\"cart\" and \"Cart \""))
    );
    assert_eq!(warnings("card"), []);
    let spaced = events(&[("write", "\"a b\"", "\"a b\""), ("read", "nil", "\"a\u{a0}b\"")]);
    let history = read(&spaced).expect("readable");
    assert!(history.warnings.iter().any(|warning| warning.message.contains("no-break space")));
}

/// A drain counts as a series of dequeues, the last of which found nothing. It is not atomic, so
/// two concurrent drains may share the elements.
#[test]
fn drains_are_many_takes() {
    let drains = |first: &str, second: &str| {
        format!(
            "{}{{:process 7, :type :invoke, :f :drain}}{{:process 8, :type :invoke, :f :drain}}\
             {{:process 8, :type :ok, :f :drain, :value {second}}}{{:process 7, :type :ok, :f :drain, :value {first}}}",
            events(&[("enqueue", "1", "1"), ("enqueue", "2", "2"), ("enqueue", "3", "3")])
        )
    };
    assert_eq!(judged(&drains("[1 3]", "[2]")), (ModelKind::Queue, 1, Some(true)));
    assert_eq!(judged(&drains("[3 1]", "[2]")).2, Some(false), "against the order");
    assert_eq!(judged(&drains("[1]", "[2]")).2, Some(false), "3 is lost");
    // A drain that was never answered may have taken all that is missing.
    let open = drains("[1]", "[2]").replace("{:process 7, :type :ok, :f :drain, :value [1]}", "");
    assert_eq!(judged(&open).2, Some(true));
}
