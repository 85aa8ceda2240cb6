//! `synod test --server` between the faults, and faults that coincide.

use crate::test_nodes::{Sandbox, side_by_side};
use crate::test_servers::{LOAD, SET, describe, has_namespaces};
use crate::test_verdicts::expect;

/// An outage that only the next kill ends makes the run unknown. One that ends by itself is a warning.
#[test]
fn an_outage_between_faults_is_reported() {
    let cases = [
        ("stuck-after-pause", None, "stuck without a fault"),
        ("slow-after-pause", Some(true), "without a fault; if your nodes may need that long"),
        ("", Some(true), "2 of 2 faults hit"),
    ];
    side_by_side(&cases, |sandbox, (bug, validity, phrase)| {
        describe(sandbox, SET);
        let flags = "--time-limit 9 --recovery-time 1 --rate 10 --schedule pause@1+0.5,kill@8+0.1";
        expect(sandbox, &format!("--server set.yaml {flags} {bug}"), *validity, phrase);
    });
}

/// A replica that needs a later write to catch up is found, because the load pauses.
#[test]
fn later_writes_do_not_hide_a_stuck_replica() {
    if !has_namespaces() {
        return;
    }
    let sandbox = Sandbox::new();
    describe(&sandbox, SET);
    let flags = "--node-count 2 --time-limit 5 --recovery-time 1 --convergence-time 1 --rate 20";
    let arguments = format!("--server set.yaml {flags} --schedule partition@0.5+1 resends");
    expect(&sandbox, &arguments, None, "replication seems stuck");
}

/// A node that answers no read is named, and its replication is not blamed.
#[test]
fn a_silent_replica_is_named() {
    if !has_namespaces() {
        return;
    }
    let sandbox = Sandbox::new();
    describe(&sandbox, SET);
    let flags = "--node-count 2 --time-limit 3 --recovery-time 1 --convergence-time 0 --rate 10";
    let arguments =
        format!("--server set.yaml {flags} --schedule pause@0.5+0.5:n2 deaf-after-pause");
    expect(&sandbox, &arguments, None, "n2 still answered no read");
}

/// A fault with the target `same` follows the node and the moment of the previous one.
#[test]
fn a_second_fault_hits_the_same_node() {
    let sandbox = Sandbox::new();
    describe(&sandbox, &SET.replace("python3 \"$HERE", "NODES=$NODE python3 \"$HERE"));
    let faults = "pause@0.5+0.5:ack,kill@0.55+0.1:same";
    let results =
        sandbox.json(&format!("{LOAD} --node-count 3 --convergence-time 0 --schedule {faults}"));
    let [first, second] = [0, 1].map(|index| &results["faults"][index]);
    let node = second["target"].as_str().expect("a node");
    assert!(first["target"].as_str().is_some_and(|target| target.starts_with(node)), "{results:#}");
    let delay = second["from"].as_f64().unwrap() - first["from"].as_f64().unwrap();
    assert!(delay >= 0.049, "{results:#}");
}
