//! What a run of `synod test --server` looks at: every node during a fault, every write in the end,
//! and the server's exits and log.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::{Value, json};

use crate::common::browser::Browser;
use crate::common::installed_or_skip;
use crate::test_nodes::{Sandbox, side_by_side};
use crate::test_servers::{LOAD, SET, describe, first_run, has_namespaces};
use crate::test_verdicts::expect;

/// A leader that is cut off is still read while its other clients hang, and the page shows that.
#[test]
fn a_cut_off_leader_is_still_asked() {
    if !has_namespaces() || !installed_or_skip("chromium", "--version") {
        return;
    }
    let sandbox = Sandbox::new();
    let flags = "--server servers/raft.yaml --concurrency 1n --rate 20 --timeout 1.5 --time-limit 7 --recovery-time 1";
    let is_found = |results: &Value| {
        let is_only_read =
            |node: &Value| node["writes"]["ok"] == 0 && node["reads"]["ok"].as_u64() > Some(15);
        results["failure"] == "consistency"
            && results["faults"][0]["nodes"].as_array().unwrap().iter().any(is_only_read)
    };
    let results = first_run(
        &sandbox,
        &format!("{flags} --schedule partition@1+6:busiest local-read"),
        is_found,
    );
    assert!(is_found(&results), "{results:#}");

    let mut browser = Browser::start(1200, 900);
    browser.open(&format!("file://{}", sandbox.path("store/latest/run.html").display()));
    browser.until("document.querySelector('#trail li') !== null");
    assert_eq!(browser.eval("document.querySelectorAll('#overview svg').length"), json!(2));
    assert_eq!(browser.eval("document.querySelector('#overview svg .red') !== null"), json!(true));
    assert!(browser.text("#evidence").contains("Because:"));
    assert_eq!(
        browser.eval("$('evidence').scrollHeight <= $('evidence').clientHeight"),
        json!(true)
    );

    // The filter of an operation has a notice, and ends when the reader asks for other events.
    for (selector, text) in [("button", "Violation"), ("#all", ""), ("#overview a", "partition")] {
        browser.click("#cited a", "");
        browser.await_text("#found", "events that concern the operation");
        browser.click(selector, text);
        assert_eq!(browser.eval("order.length === N"), json!(true), "{selector}");
        assert_eq!(browser.text("#found"), "", "{selector}");
    }
    let nanos = results["faults"][0]["duration"].as_f64().unwrap() * 1.25e9;
    browser.until(&format!("Math.abs(span - {nanos}) < 1e6"));

    browser.click("#wanted", "");
    browser.call("Input.insertText", json!({"text": "clients"}));
    browser.until("order.length > 0 && order.length < N && order.every((i) => `${whoOf(i)} ${textOf(i)}`.includes('clients'))");
    browser.await_text("#found", " events");
}

/// A client process that is killed with its node does not pass its session on to the next one.
#[test]
fn a_session_ends_with_its_process() {
    let sandbox = Sandbox::new();
    describe(&sandbox, SET);
    let results =
        expect(&sandbox, &format!("{LOAD} --schedule kill@1+0.1"), Some(true), "writes read back");
    assert_eq!(results["writes"]["read_back"], results["requests"]["add"]["ok"]);
    let restart = results["faults"][0]["to"].as_f64().unwrap() * 1e9;
    let mut processes = [BTreeSet::new(), BTreeSet::new()];
    for line in sandbox.read("history.jsonl").lines() {
        let event: Value = serde_json::from_str(line).unwrap();
        processes[usize::from(event["time"].as_f64() > Some(restart))]
            .insert(event["process"].to_string());
    }
    assert!(processes[0].is_disjoint(&processes[1]), "{processes:?}");
}

/// A panic after an injected error and a deliberate exit are excused. A segmentation fault and a
/// duplicate are not.
#[test]
fn only_real_failures_are_accused() {
    let cases = [
        (
            "|| echo PANIC\nfatal-log: PANIC",
            "--schedule disk-error@0.5+1",
            true,
            "which got an injected disk error",
        ),
        ("& $ONCE exit 3; }; wait\nmay-exit: true", "", true, "which may-exit allows"),
        ("& $ONCE kill -SEGV $!; }; wait $!\nmay-exit: true", "", false, "n1 crashed"),
        ("& $ONCE head -n 1 elements >> elements; }; wait", "", false, "twice"),
    ];
    side_by_side(&cases, |sandbox, (ending, flags, is_valid, phrase)| {
        let once = "ulimit -c 0; mkdir once && { until [ -s elements ]; do sleep 0.1; done;";
        describe(sandbox, &SET.replace("\"$@\"", &ending.replace("$ONCE", once)));
        expect(sandbox, &format!("{LOAD} {flags}"), Some(*is_valid), phrase);
    });
}

/// The example client in Go serves all requests of its workload.
#[test]
fn the_go_client_works() {
    if !installed_or_skip("go", "version") {
        return;
    }
    let sandbox = Sandbox::new();
    let mut build = Command::new("go");
    build.args(["build", "-buildvcs=false", "-o"]).arg(sandbox.path("client"));
    assert!(build.current_dir(sandbox.path("servers/go-client")).status().unwrap().success());
    let file = std::fs::read_to_string(sandbox.path("servers/synod.yaml")).unwrap();
    describe(&sandbox, &file.replace("python3 etcd_client.py", "./client"));
    expect(&sandbox, &format!("{LOAD} --node-count 1"), Some(true), "linearizable");
}
