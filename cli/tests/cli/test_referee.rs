//! The referee of `synod test`: for each workload a correct node passes, and none with a generated
//! misbehavior does.

use crate::common::sample;
use crate::test_nodes::{Sandbox, side_by_side};

const WORKLOADS: &str = "echo unique-ids broadcast g-set g-counter pn-counter kafka lin-kv txn-list-append txn-rw-register";

/// Runs the node with more and more load, until it knows that it has misbehaved visibly.
fn judge(sandbox: &Sandbox, workload: &str, kind: &str, seed: u64) {
    let timeout = if (workload, kind) == ("echo", "drop") { 0.2 } else { 60.0 };
    for seconds in [0.5, 1.0, 2.0, 4.0, 8.0, 16.0] {
        let results = sandbox.json(&format!(
            "-w {workload} --node-count 1 --rate 300 --time-limit {seconds} --timeout {timeout} --recovery-time 0.2 \
             --seed {seed} --bin python3 fixtures/cheating.py {workload} {kind} {seed}"
        ));
        let is_guilty = sandbox.path("store/latest/data/n0/guilty").exists();
        let is_enough = results["load"]["per_second"].as_f64().unwrap_or_default() * seconds > 60.0;
        assert_ne!(results["failure"], "crash", "{results:#}");
        if kind == "none" && is_enough {
            return assert!(
                !is_guilty && results["valid"] == true,
                "a false accusation: {results:#}"
            );
        }
        if is_guilty && (is_enough || results["valid"] == false) {
            return assert_ne!(results["valid"], true, "a silent pass: {results:#}");
        }
    }
    panic!("{workload} {kind} {seed}: the node never got to misbehave");
}

/// No silent pass and no false accusation. `SYNOD_SEEDS` generates more misbehaviors.
#[test]
fn only_the_honest_node_passes() {
    let seeds = std::env::var("SYNOD_SEEDS").map_or(1, |seeds| seeds.parse().expect("a number"));
    let workloads: Vec<_> = WORKLOADS.split(' ').enumerate().collect();
    side_by_side(&workloads, |sandbox, (number, workload)| {
        // The samples of the workloads differ, so that a quick run has every kind.
        let mut kinds = ["drop", "invent", "refuse", "reorder", "forget"];
        kinds.rotate_left(number % 5);
        for kind in ["none"].into_iter().chain(sample(kinds)) {
            (1..=seeds).for_each(|seed| judge(sandbox, workload, kind, seed));
        }
    });
}

/// Single wrong answers that a history alone does not show, each planted in the honest node, get
/// their own sentence.
#[test]
fn refusals_and_offsets_are_judged() {
    let cases = [
        ("lin-kv", "if state[key] != old", "if state[key] != old or old % 2", "failed to replace"),
        ("lin-kv", r#""code": 22}"#, r#""code": 20}"#, "=nil after"),
        ("kafka", "[start:]", "[start or 1:]", "Kafka invariants"),
        ("kafka", "key), 0) for", "key), 0) + 50 for", "which no client has committed"),
        ("kafka", r#"state.update({("committed""#, r#"state.update({("other""#, "lost commit"),
        (
            "txn-rw-register",
            r#""r" else value]"#,
            r#""r" else value + 1]"#,
            "the steps of the request",
        ),
        ("lin-kv", r#""code": 22}"#, r#""text": "no code"}"#, "linearizable; "),
    ];
    side_by_side(&cases, |sandbox, (workload, right, wrong, sentence)| {
        let program =
            std::fs::read_to_string(sandbox.path("fixtures/cheating.py")).expect("the node");
        assert!(program.contains(right), "{right}");
        std::fs::write(sandbox.path("node.py"), program.replace(right, wrong)).expect("a file");
        let mut verdicts = Vec::new();
        let is_found = [1, 2, 4, 8].iter().any(|seconds| {
            let flags =
                format!("--node-count 1 --rate 200 --time-limit {seconds} --recovery-time 0.5");
            let results = sandbox
                .json(&format!("-w {workload} {flags} --bin python3 node.py {workload} none 1"));
            verdicts.push(results["verdict"].clone());
            results["valid"] == wrong.contains("no code")
                && results["verdict"].to_string().contains(sentence)
        });
        assert!(is_found, "{wrong}: {verdicts:?}");
    });
}

/// A rate that one client cannot reach is reported, with the measured one.
#[test]
fn a_missed_rate_is_reported() {
    let results = Sandbox::new()
        .json("-w unique-ids --bin bad well --nodes a --rate 10000000 --time-limit 0.2");
    assert!(results["warnings"].to_string().contains("instead of --rate 10000000"), "{results:#}");
    assert!(results["load"]["cpu_wait"].is_number(), "{results:#}");
}

/// Read committed does not forbid nodes that never replicate, but such a run has not shown it.
#[test]
fn nodes_that_never_converge_pass_only_with_a_flag() {
    let sandbox = Sandbox::new();
    for (flag, valid) in [("", None), ("--allow-divergence", Some(true))] {
        let results = sandbox.json(&format!(
            "-w txn-rw-register --consistency-models read-committed --node-count 2 --rate 50 --time-limit 1 \
             --recovery-time 0.2 --timeout 60 --seed 1 {flag} --bin python3 fixtures/cheating.py txn-rw-register none 1"
        ));
        assert_eq!(results["valid"].as_bool(), valid, "{results:#}");
        assert!(results.to_string().contains("the final reads of n"), "{results:#}");
    }
}
