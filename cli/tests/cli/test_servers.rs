//! `synod test --server` on real servers: their packets, their disks, their clients, and what is
//! left of them.

use std::fs;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::common::browser::Browser;
use crate::common::{SYNOD, installed_or_skip, skip, until};
use crate::test_nodes::{Sandbox, side_by_side};

pub(crate) const SET: &str = r#"workload: g-set
nodes: 1
start: python3 "$HERE/fixtures/set_server.py" "$@"
ready-port: 7400
client: python3 fixtures/set_server.py client
"#;

pub(crate) const LOAD: &str = "--server set.yaml --time-limit 2 --recovery-time 0.5";

pub(crate) fn describe(sandbox: &Sandbox, file: &str) {
    fs::write(sandbox.path("set.yaml"), file).expect("a file");
}

pub(crate) fn has_namespaces() -> bool {
    let works = Command::new("unshare")
        .args(["-Urn", "true"])
        .status()
        .is_ok_and(|status| status.success());
    if !works {
        skip("this user may not create namespaces");
    }
    works
}

/// The first of some runs that is `conclusive`. On a busy machine a fault may come before any
/// write.
pub(crate) fn first_run(
    sandbox: &Sandbox,
    arguments: &str,
    conclusive: impl Fn(&Value) -> bool,
) -> Value {
    let mut runs = (1..=10).map(|seed| (seed, sandbox.json(&format!("--seed {seed} {arguments}"))));
    runs.find(|(seed, results)| conclusive(results) || *seed == 10).expect("a run").1
}

/// A missing sync survives a kill but not a power loss, an ignored error is found, and a careful
/// server passes.
#[test]
fn disk_faults_expose_only_careless_servers() {
    let cases = [
        ("never-syncs", "kill@1+0.1", true, "erased"),
        ("never-syncs", "power@1+0.1:ack", false, "lost"),
        ("ignores-errors", "disk-error@0.5+1", false, "failed"),
        ("", "disk-error@0.5+1", true, "failed"),
        ("", "power@0.5+0.1:mid-write", true, "lost 1 unsynced write "),
        ("", "slow-disk@0.5+1", true, "delayed"),
        ("--timeout 0.3", "pause@0.2+1.5", true, "delayed"),
    ];
    side_by_side(&cases, |sandbox, (bug, fault, is_valid, effect)| {
        describe(sandbox, &format!("\u{feff}{}", SET.replace('\n', " \r\n")));
        let is_expected = |results: &Value| {
            assert!(!is_valid || results["valid"] != false, "{results:#}");
            results["valid"] == *is_valid
                && results["faults"][0]["effect"].to_string().contains(effect)
        };
        let results = first_run(sandbox, &format!("{LOAD} --schedule {fault} {bug}"), is_expected);
        assert!(
            is_expected(&results) && (*is_valid || results["failure"] == "consistency"),
            "{results:#}"
        );
    });
}

/// A partition cuts UDP in one direction only, and the page leads from the verdict to the lost
/// packet.
#[test]
fn a_one_way_partition_is_traced_on_the_page() {
    if !has_namespaces() || !installed_or_skip("chromium", "--version") {
        return;
    }
    let sandbox = Sandbox::new();
    describe(&sandbox, SET);
    let arguments =
        format!("{LOAD} --node-count 2 --convergence-time 0 --schedule partition:one-way@0+9");
    // A verdict may also cite an early read of the element, which can precede the lost packet.
    let cites_add = |results: &Value| {
        results["verdict"].as_str().is_some_and(|verdict| verdict.contains("had added"))
    };
    let results = first_run(&sandbox, &arguments, cites_add);
    let mut stored =
        ["n1", "n2"].map(|node| sandbox.read(&format!("data/{node}/elements")).lines().count());
    stored.sort_unstable();
    assert!(
        stored[0] < stored[1]
            && results["requests"]["add"]["ok"].as_u64() <= Some(stored[1] as u64),
        "{results:#}"
    );

    let mut browser = Browser::start(1200, 900);
    browser.open(&format!("file://{}", sandbox.path("store/latest/run.html").display()));
    browser.until("document.querySelector('#trail .lost') !== null");
    let element = results["verdict"]
        .as_str()
        .and_then(|it| it.split("lacks ").nth(1)?.split(',').next())
        .unwrap();
    let trail = browser.eval("$('trail').innerText + '\\n'").as_str().unwrap().to_owned();
    let packet = format!("udp/7400 (lost: partition) {}B {element}\n", element.len() + 1);
    assert!(trail.contains(&packet) && trail.contains("partition:one-way of"), "{trail}");
    assert_eq!(browser.eval("order.length < N"), json!(true));
    browser.click("#cited a", "Show all events");
    browser.until("order.length === N");
}

/// The examples work: etcd, a Go program, loses writes without its syncs, and Synod keeps them.
#[test]
fn the_examples_survive_a_power_loss_only_with_syncs() {
    if !has_namespaces() || !installed_or_skip("etcd", "--version") {
        return;
    }
    side_by_side(
        &[("etcd.yaml -- --unsafe-no-fsync", false), ("synod.yaml", true)],
        |sandbox, (server, is_valid)| {
            let faults =
                "--schedule partition@0+0.5,power@2+0.1:all --time-limit 2.5 --key-count 20";
            let results =
                first_run(sandbox, &format!("{faults} --server servers/{server}"), |results| {
                    results["failure"] == "consistency"
                        || (*is_valid && results["valid"].is_boolean())
                });
            assert_eq!(results["valid"], *is_valid, "{results:#}");
        },
    );
}

/// In a user namespace without a mapping no further one can be created. The test then names the
/// faults that remain.
#[test]
fn without_namespaces_some_faults_remain() {
    if !has_namespaces() {
        return;
    }
    let sandbox = Sandbox::new();
    describe(&sandbox, SET);
    for (fault, status) in [("partition@1+1", 2), ("power@1+0.1:ack", 0)] {
        let mut command = Command::new("unshare");
        command.args(["-U", SYNOD, "test", "--schedule", fault]).args(LOAD.split(' '));
        let output = command.current_dir(sandbox.path("")).output().expect("it runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(
            text.contains("forbidden")
                && text.contains("kill, pause, power, slow-disk, disk-error"),
            "{text}"
        );
        assert_eq!(output.status.code(), Some(status), "{text}");
    }
}

/// A node has no route off its network, and not even a daemon survives Ctrl-C or SIGKILL of the
/// test.
#[test]
fn nothing_leaves_or_outlives_the_test() {
    if !has_namespaces() {
        return;
    }
    side_by_side(&[Signal::INT, Signal::KILL], |sandbox, signal| {
        let daemon = r#"start: cat /proc/net/route > "$HERE/routes"; setsid -f flock "$HERE/lock" sleep 300;"#;
        describe(sandbox, &SET.replace("start:", daemon));
        let is_locked =
            || fs::File::open(sandbox.path("lock")).is_ok_and(|file| file.try_lock().is_err());
        let mut command = sandbox.command("--server set.yaml --schedule power@50+1");
        let mut test =
            command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it runs");
        until("the daemon runs", is_locked);
        kill_process(Pid::from_child(&test), *signal).unwrap();
        assert_eq!(test.wait().unwrap().code(), (*signal == Signal::INT).then_some(130));
        until("the daemon is gone", || !is_locked());
        let routes = fs::read_to_string(sandbox.path("routes")).unwrap();
        let networks: Vec<_> =
            routes.lines().skip(1).filter_map(|line| line.split('\t').nth(1)).collect();
        assert_eq!(networks, ["0000000A", "000000E0"]);
    });
}

/// Mistakes in the file or the client are explained, and are no verdict. A server that cannot
/// restart is invalid.
#[test]
fn mistakes_are_explained() {
    let cases = [
        ("ready-port", "ready", "", 2, "unknown field `ready`"),
        ("ready-port: 7400", "", "", 2, "add ready-port"),
        ("nodes: 1", "nodes: 1000", "", 2, "from 1 to 100"),
        (r#" "$@""#, "", "extra", 2, "nothing takes the arguments `extra`"),
        ("start: python3", "start: ./missing", "", 2, "./missing"),
        ("7400", "7401", "--init-timeout 0.3", 2, "TCP port 7401"),
        (
            "ready-port: 7400",
            "ready-log: hello",
            "--init-timeout 0.3",
            2,
            "has not printed \"hello\"",
        ),
        (
            "ready-port: 7400",
            "ready-command: exit 1",
            "--init-timeout 0.3",
            2,
            "ready-command has not succeeded",
        ),
        (
            "client:",
            "ready-command: test -d \"$SYNOD_DATA_DIR\"\nclient: exit 7;",
            "",
            2,
            "client of n1 exited with status 7",
        ),
        (
            "client:",
            "client: echo hello;",
            "",
            2,
            "the client of n1 printed a line that is not JSON",
        ),
        ("start:", "start: cd \"$HERE\";", "--schedule power@1+0.1", 3, "but a node wrote to"),
        ("start:", "start: \"env\"", "", 2, "below `start: |`"),
        (
            "nodes: 1",
            "",
            "--node-count 1 --schedule disk-error@0+9",
            3,
            "no write succeeded before the last fault ended",
        ),
        (
            "start:",
            "start: mkdir once &&",
            "--schedule kill@0+0.1",
            1,
            "n1 crashed: it exited with status 1",
        ),
    ];
    side_by_side(&cases, |sandbox, (right, wrong, flags, expected, cause)| {
        describe(sandbox, &SET.replace(right, wrong));
        let (status, text) = sandbox.text(&format!("{LOAD} {flags}"));
        assert!(status == Some(*expected) && text.contains(cause), "{wrong}: {text}");
    });
}
