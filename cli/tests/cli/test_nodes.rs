//! `synod test --bin` on the example nodes, the tutorial and nodes that misbehave. It needs
//! `python3`.
//!
//! Runs mostly wait, so each test makes its runs side by side.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::common::{SYNOD, until};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// `PATH` with the real `python3` in front. A version manager's wrapper would double the time of
/// each start.
static PATH: LazyLock<String> = LazyLock::new(|| {
    let script = "import os, sys; print(os.path.dirname(sys.executable), os.environ['PATH'], sep=':', end='')";
    let output =
        Command::new("python3").args(["-c", script]).output().expect("python3 is installed");
    String::from_utf8(output.stdout).expect("a path")
});

/// A directory for runs, with links to the `examples`, the `servers`, the `fixtures` and the node
/// `bad`.
pub(crate) struct Sandbox(TempDir);

impl Sandbox {
    pub(crate) fn new() -> Sandbox {
        let directory = tempfile::tempdir().expect("a directory");
        for (target, name) in [
            ("examples/nodes", "examples"),
            ("examples/servers", "servers"),
            ("cli/tests/fixtures", "fixtures"),
            ("cli/tests/fixtures/misbehaving.py", "bad"),
        ] {
            symlink(root().join(target), directory.path().join(name)).expect("a link");
        }
        Sandbox(directory)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(SYNOD);
        command.args(["test", "--init-timeout", "60"]).args(arguments.split_whitespace());
        command.current_dir(self.0.path()).env("PATH", &*PATH).env("PYTHONDONTWRITEBYTECODE", "1");
        command
    }

    /// The exit status, and standard output followed by standard error.
    pub(crate) fn text(&self, arguments: &str) -> (Option<i32>, String) {
        let output = self.command(arguments).output().expect("it runs");
        (
            output.status.code(),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        )
    }

    /// The results of the last run, which agree with the exit status.
    pub(crate) fn json(&self, arguments: &str) -> Value {
        let (status, text) = self.text(&format!("--json {arguments}"));
        let last = text
            .lines()
            .rfind(|line| line.starts_with('{'))
            .unwrap_or_else(|| panic!("{arguments}: {text}"));
        let results: Value = serde_json::from_str(last).expect("JSON");
        let expected = results["valid"].as_bool().map_or(3, |valid| i32::from(!valid));
        assert_eq!(status, Some(expected), "{arguments}: {text}");
        results
    }

    pub(crate) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join("store/latest").join(file)).expect(file)
    }
}

pub(crate) fn side_by_side<T: Sync>(cases: &[T], test: impl Fn(&Sandbox, &T) + Sync) {
    std::thread::scope(|scope| {
        for case in cases {
            scope.spawn(|| test(&Sandbox::new(), case));
        }
    });
}

const LOAD: &str = "--node-count 2 --concurrency 2n --rate 60 --time-limit 2";

/// Correct nodes pass their workloads under faults of all kinds.
#[test]
fn correct_nodes_are_valid() {
    let cases = [
        ("g-set", "broadcast"),
        ("pn-counter", "counter"),
        ("kafka", "kafka"),
        ("lin-kv", "paxos"),
        ("txn-rw-register", "transactions"),
        ("echo", "unique_ids"),
    ];
    side_by_side(&cases, |sandbox, (workload, node)| {
        let faults = "partition@0+0.2,loss@0.2+0.4:all,duplicate@0.2+1:all,reorder@0.2+0.4:all,pause@0.6+0.2,kill@1.5+0.1:ack";
        let arguments = format!(
            "-w {workload} --bin examples/{node}.py {LOAD} --latency 2 --recovery-time 5 --schedule {faults}"
        );
        // On a slow machine some type of request may never succeed. That says nothing, so the run
        // is repeated.
        let mut runs = (0..10).map(|_| sandbox.json(&arguments));
        let results =
            runs.find(|results| !results["valid"].is_null() && results["failure"] != "no success");
        let results = results.expect("a conclusive run");
        assert_eq!(results["valid"], true, "{results:#}");
        assert!(sandbox.read("node-logs/n1.log").contains("n1 starts as process"));
    });
}

/// Each kind of fault exposes the bug that needs it, and is reported with its effect.
#[test]
fn planted_bugs_are_found() {
    let cases = [
        ("broadcast", "broadcast.py forward-once", "loss@0+9:all", "dropped", "lacks"),
        (
            "pn-counter",
            "counter.py apply-twice",
            "duplicate@0+9:all",
            "duplicated",
            "the final read",
        ),
        ("g-counter", "counter.py skip-gaps", "reorder@0+9:all", "reordered", "the final read"),
        (
            "unique-ids",
            "unique_ids.py forget-restarts",
            "kill@0+0.1:ack",
            "erased",
            "generated the ID",
        ),
        // A stale read must start late in the pause, so some client must still be free by then.
        (
            "lin-kv",
            "lease.py trust-renewal --concurrency 50n --timeout 5",
            "pause@0.2+1.4:ack",
            "delayed",
            "not linearizable",
        ),
        (
            "lin-kv",
            "raft.py commit-minority --node-count 3",
            "leader@0.8+9:mid-write",
            "",
            "not linearizable",
        ),
        ("kafka", "kafka.py blind-append --latency 20", "none", "", "Kafka"),
        ("txn-list-append", "transactions.py cached-read", "none", "", "strict serializable"),
    ];
    side_by_side(&cases, |sandbox, (workload, node, faults, effect, sentence)| {
        let arguments = format!(
            "-w {workload} {LOAD} --bin examples/{node} --recovery-time 1 --schedule {faults}"
        );
        // Real processes have their own timing, so a run may miss the bug.
        let results =
            (0..30).map(|_| sandbox.json(&arguments)).find(|it| it["failure"] == "consistency");
        let results = results.unwrap_or_else(|| panic!("{node} was not found"));
        assert!(results["verdict"].as_str().unwrap().contains(sentence), "{results:#}");
        if node.contains("cached-read") {
            assert_eq!(results["writes"]["lost"], 0, "stale final reads are no loss: {results:#}");
        }
        assert!(
            results["faults"][0]["effect"].as_str().unwrap_or_default().starts_with(effect),
            "{results:#}"
        );
    });
}

/// The tutorial's first program loses messages in a partition, and its second one does not.
#[test]
fn the_tutorial_is_true() {
    let tutorial =
        fs::read_to_string(root().join("docs/reference/test-tutorial.md")).expect("the tutorial");
    let programs =
        tutorial.split("```python\n").skip(1).filter_map(|rest| rest.split("```").next());
    let cases: Vec<(&str, bool)> = programs.zip([false, true]).collect();
    assert_eq!(cases.len(), 2);
    side_by_side(&cases, |sandbox, (program, is_valid)| {
        fs::write(sandbox.0.path().join("node.py"), program).expect("a file");
        let flags = "--schedule partition:one-alone@0+9:n1 --recovery-time 5 --topology line";
        let results = sandbox.json(&format!("-w broadcast --bin python3 node.py {LOAD} {flags}"));
        assert_eq!(results["valid"], *is_valid, "{results:#}");
        assert!(!is_valid || results["stable_latency"]["max"].is_number(), "{results:#}");
        assert!(sandbox.read("run.html").contains("(lost: partition)"));
    });
}

/// Each step of the tutorial's Raft ends with the verdict that the comment of its command names.
#[test]
fn the_tutorial_leads_to_raft() {
    let tutorial =
        fs::read_to_string(root().join("docs/reference/test-tutorial.md")).expect("the tutorial");
    let (_, steps) = tutorial.split_once("\n## 7. ").expect("the steps of Raft");
    let (_, shared) = steps.split_once("check() { synod test ").expect("the shared flags");
    let (shared, _) = shared.split_once(" \"$@\"").expect("their end");
    let mut program = String::new();
    let mut runs = Vec::new();
    for block in steps.split("```").skip(1).step_by(2) {
        if let Some(code) = block.strip_prefix("python\n") {
            program += code.strip_suffix("run()\n").unwrap_or(code);
        }
        for command in block.lines().filter_map(|line| line.strip_prefix("check ")) {
            let (flags, verdict) = command.split_once(" # ").expect("a verdict");
            runs.push((format!("{program}run()\n"), flags, verdict == "valid"));
        }
    }
    assert_eq!(runs.len(), 8);
    // Eight clusters at once would starve each other.
    for some in runs.chunks(4) {
        side_by_side(some, |sandbox, (program, flags, is_valid)| {
            fs::write(sandbox.path("raft.py"), program).expect("a file");
            let arguments = format!("{} {flags}", shared.replace("./raft.py", "python3 raft.py"));
            let expected =
                if *is_valid { "Valid: linearizable" } else { "Invalid: not linearizable" };
            // On a busy machine a run may prove nothing, so it is repeated. But a correct program
            // must never be caught with a violation.
            let mut report = String::new();
            for _ in 0..4 {
                (_, report) = sandbox.text(&arguments);
                if report.contains(expected) || report.contains("Invalid: not linearizable") {
                    break;
                }
            }
            assert!(report.contains(expected), "{flags}: {report}");
        });
    }
}

/// A node that misbehaves is reported by name, with the line that shows it.
#[test]
fn misbehaving_nodes_are_named() {
    let cases = [
        ("crashes", ["n1 crashed: it exited with status 1", "out of cheese"]),
        ("chats", ["n1 printed a line that is not JSON", "got a request"]),
        ("hangs --timeout 2", ["n1 hangs", r#""type":"echo""#]),
        ("misaddresses", ["n1 printed a message whose \"dest\" is not a node", "n99"]),
        ("forgets-in-reply-to --timeout 2", ["got no reply", "@n1"]),
        ("forgets-echo", ["n1 answered echo without \"echo\"", "echo_ok"]),
        ("garbles", ["@n1 asked for an echo", "something else"]),
        ("refuses -w unique-ids --availability 0.9", ["not available enough", "@n1 got error 11"]),
        ("refuses -w unique-ids --node-count 1", ["none of", "@n0 got error 11"]),
        ("never-ends-its-line", ["n1 floods its output", "xxxx"]),
        ("floods --timeout 100", ["n1 floods the network", "\"padding\""]),
    ];
    side_by_side(&cases, |sandbox, (mode, phrases)| {
        let (status, text) =
            sandbox.text(&format!("-w echo --bin bad {LOAD} --recovery-time 0 {mode}"));
        let verdict = text.split_once("Invalid: ").map_or("", |(_, verdict)| verdict);
        assert!(
            status == Some(1) && phrases.iter().all(|phrase| verdict.contains(phrase)),
            "{mode}: {text}"
        );
    });
    let (status, text) = Sandbox::new().text("-w echo --nodes a --init-timeout 0.1 --bin sleep 60");
    assert!(
        status == Some(1) && text.contains("a hangs: it did not answer within 0.1 s"),
        "{text}"
    );
}

/// IDs of more than 64 bits stay distinct, the logging flags print, and `synod check` reads the
/// history.
#[test]
fn a_valid_run_has_logs_and_a_history() {
    let sandbox = Sandbox::new();
    let (status, text) = sandbox.text("-w unique-ids --bin bad well --nodes a --rate 50 --time-limit 1 --log-net-send --log-net-recv --topology line");
    for phrase in ["Valid: ", "send c0 → a", "recv a → c0", "--topology does not apply"] {
        assert!(status == Some(0) && text.contains(phrase), "{phrase}: {text}");
    }
    let mut check = Command::new(SYNOD);
    check
        .args(["check", "--require", "unique-ids"])
        .arg(sandbox.0.path().join("store/latest/history.jsonl"));
    assert!(check.output().expect("it runs").status.success());
}

/// A failing schedule shrinks to the fault that it needs, and the printed command replays it.
#[test]
fn failures_shrink_and_replay() {
    let sandbox = Sandbox::new();
    let faults = "loss@0+0.1:all,kill@0+0.1:n0,partition@0.1+0.1";
    let (status, text) = sandbox.text(&format!(
        "-w echo --bin bad fails-to-restart --node-count 1 --time-limit 0.3 --schedule {faults} --shrink"
    ));
    for phrase in ["Shrunk from 3 faults to 1 fault: kill@0+0.1:n0", "recurred in 5 of 5 runs"] {
        assert!(status == Some(1) && text.contains(phrase), "{phrase}: {text}");
    }
    assert_eq!(fs::read_dir(sandbox.0.path().join("store/echo")).unwrap().count(), 2);
    let replay =
        text.lines().rev().find_map(|line| line.strip_prefix("Replay: ")).expect("a command");
    let output = Command::new("sh")
        .args(["-c", replay])
        .env("PATH", &*PATH)
        .current_dir(sandbox.0.path())
        .output()
        .expect("it runs");
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("failed in 5 of 5 runs"),
        "{output:?}"
    );
}

/// After Ctrl-C no descendant is left. After SIGKILL none is left that stayed in its node's process
/// group.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs Linux's /proc")]
fn no_process_outlives_the_run() {
    let is_running = |pid: &i32| {
        fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z"))
    };
    side_by_side(&[Signal::INT, Signal::KILL], |sandbox, signal| {
        let mut command = sandbox.command("-w echo --bin bad forks --node-count 1 --log-stderr");
        let mut child =
            command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("it runs");
        let mut log = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
        let pids =
            log.find_map(|line| Some(line.split_once("n0: pids ")?.1.to_owned())).expect("the IDs");
        let mut pids: Vec<i32> = pids.split(' ').map(|pid| pid.parse().unwrap()).collect();
        assert!(pids.len() == 3 && pids.iter().all(is_running));
        kill_process(Pid::from_child(&child), *signal).unwrap();
        let status = child.wait().unwrap();
        if *signal == Signal::INT {
            assert_eq!(status.code(), Some(130));
        } else {
            kill_process(Pid::from_raw(pids.pop().unwrap()).unwrap(), Signal::KILL).unwrap();
            until("the node and its child have exited", || !pids.iter().any(is_running));
        }
        assert!(!pids.iter().any(is_running), "{pids:?}");
    });
}

/// A test that cannot run ends with status 2 and names the cause.
#[test]
fn wrong_flags_are_explained() {
    let sandbox = Sandbox::new();
    for (arguments, cause) in [
        ("-w echo", "name the program"),
        ("--bin ./missing", "does not exist"),
        ("--bin examples", "is a directory"),
        ("--bin examples/node.py", "chmod +x"),
        ("--bin bad -w gossip", "use one of echo, unique-ids"),
        ("--bin bad --nemesis members", "not available"),
        ("--bin bad --nodes a,c1", "belongs to a client"),
        ("--bin bad --concurrency 2x", "such as 2n"),
        ("--bin bad --schedule kill@1+1:n9", "unknown target"),
        ("--bin bad -w txn-list-append --consistency-models pram", "not defined for transactions"),
        ("--cluster etcd --latency 5", "cannot be used with"),
    ] {
        let (status, text) = sandbox.text(arguments);
        assert!(status == Some(2) && text.contains(cause), "{arguments}: {text}");
    }
}
