//! `synod test-client` on real programs: the examples use the JSON gateway, and Synod's own client
//! commands use gRPC.

use std::net::TcpListener;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::{Process, SYNOD, Signal, ended, eventually};

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/clients");

/// The flag for a program that will not recover.
const IMPATIENT: &str = "--timeout=3";

/// A finished test.
struct Finished {
    status: Option<i32>,
    output: String,
    directory: TempDir,
}

impl Finished {
    fn scenario(&self, name: &str) -> Value {
        let mut objects = self.output.lines().flat_map(serde_json::from_str::<Value>);
        objects.find(|object| object["scenario"] == name).expect(&self.output)
    }

    fn file(&self, path: &str) -> String {
        std::fs::read_to_string(self.directory.path().join(path)).expect(path)
    }

    #[track_caller]
    fn assert(&self, status: i32, verdicts: &[(&str, &str)]) {
        assert_eq!(self.status, Some(status), "{}", self.output);
        for (scenario, verdict) in verdicts {
            assert_eq!(self.scenario(scenario)["verdict"], *verdict, "{}", self.output);
        }
    }
}

fn command(directory: &TempDir, flags: &[&str], program: &[&str]) -> Command {
    let mut command = Command::new(SYNOD);
    command.current_dir(directory).env("PYTHONDONTWRITEBYTECODE", "1").env("SYNOD", SYNOD);
    command.args(["test-client", "--port=0", "--json", "--junit=junit.xml"]);
    command.args(flags).arg("--").args(program);
    command
}

fn test(flags: &[&str], program: &[&str]) -> Finished {
    let directory = tempfile::tempdir().expect("a directory");
    let (status, output) = ended(&mut command(&directory, flags, program));
    Finished { status: status.code(), output, directory }
}

/// Runs an example with the bug of one rule, and checks the first finding.
fn find_bug(example: &str, rule: &str, scenario: &str, key: &str, revisions: &[i64]) -> Finished {
    let flags = [IMPATIENT, "--only", scenario];
    let finished = test(&flags, &["python3", &format!("{EXAMPLES}/{example}"), "--bug", rule]);
    let finding = &finished.scenario(scenario)["findings"][0];
    let found = json!([finding["rule"], finding["key"], finding["revisions"]]);
    assert_eq!(found, json!([rule, key, revisions]), "{}", finished.output);
    finished
}

/// A correct watcher passes both breaks and the partition. Scenarios without a trigger do not pass.
#[test]
fn a_correct_watcher() {
    let setup = r#""$SYNOD" put /config/color blue"#;
    let finished = test(&["--setup", setup], &["python3", &format!("{EXAMPLES}/watcher.py")]);
    finished
        .assert(0, &[("reconnect", "passed"), ("compaction", "passed"), ("partition", "passed")]);
    finished.assert(0, &[("lease-expiry", "not exercised"), ("write-timeout", "not exercised")]);
    let log = finished.file("store/latest/compaction/program.log");
    assert_eq!(log.matches("keys: ['/config/color']").count(), 2, "{log}");
    assert!(finished.file("junit.xml").contains(r#"tests="4" failures="0" errors="0""#));
}

/// A program that takes its endpoint from the member list is still observed, and its member is cut off.
#[test]
fn a_discovered_member() {
    let script = r#"url=$("$SYNOD" member list | grep m2 | grep -o 'http://[0-9.:]*' | tail -n 1)
        ETCD_ENDPOINTS=${url#http://}
        ETCD_ENDPOINTS=${ETCD_ENDPOINTS:-$1} python3 "$0"/watcher.py --bug=silent-watch"#;
    let flags = [IMPATIENT, "--only=partition"];
    let finished = test(&flags, &["sh", "-c", script, EXAMPLES, "{endpoint}"]);
    finished.assert(0, &[("partition", "warning")]);
    assert!(finished.output.contains("m2 is cut off"), "{}", finished.output);
}

/// The fault waits until a temporary watch has closed, and a late watch has opened.
#[test]
fn temporary_and_late_watches() {
    let program = "import sys, time
sys.path.append(sys.argv[1])
from gateway import encode, stream
for key, seconds in [('temporary', 1.5), ('late', 600)]:
    watch = stream('watch', {'create_request': {'key': encode(key)}})
    next(watch)
    time.sleep(seconds)
    watch.close()";
    let finished = test(&[IMPATIENT, "--only=compaction"], &["python3", "-c", program, EXAMPLES]);
    let findings = &finished.scenario("compaction")["findings"];
    assert!(findings[0]["key"] == "late" && findings[1].is_null(), "{}", finished.output);
}

/// A service that registers again passes, although it repeats a put.
#[test]
fn a_correct_service() {
    let program = ["python3", &format!("{EXAMPLES}/service.py")];
    let finished = test(&["--only=lease-expiry,write-timeout"], &program);
    finished.assert(0, &[("lease-expiry", "passed"), ("write-timeout", "passed")]);
}

/// A counter that checks its receipt passes.
#[test]
fn a_correct_counter() {
    let program = ["python3", &format!("{EXAMPLES}/increments.py")];
    test(&["--only=write-timeout"], &program).assert(0, &[("write-timeout", "passed")]);
}

/// A watch that ignores a compaction fails, also in JUnit.
#[test]
fn dead_watch() {
    let finished = find_bug("watcher.py", "dead-watch", "compaction", "/config/", &[1]);
    finished.assert(1, &[("no-fault", "passed"), ("compaction", "failed")]);
    assert!(finished.file("junit.xml").contains(r#"<failure type="dead-watch""#));
}

/// A watch that resumes from the revision of "created" fails, unless gaps are allowed.
#[test]
fn watch_gap() {
    let finished = find_bug("watcher.py", "watch-gap", "reconnect", "/config/", &[2, 4]);
    finished.assert(1, &[("reconnect", "failed")]);
    let program = ["python3", &format!("{EXAMPLES}/watcher.py"), "--bug=watch-gap"];
    test(&["--only=reconnect", "--allow-gaps"], &program).assert(0, &[("reconnect", "passed")]);
}

/// A watch that does not require a leader gets a warning.
#[test]
fn silent_watch() {
    let finished = find_bug("watcher.py", "silent-watch", "partition", "/config/", &[1]);
    finished.assert(0, &[("partition", "warning")]);
}

/// A service that ignores the end of its lease fails.
#[test]
fn dead_lease() {
    let finished = find_bug("service.py", "dead-lease", "lease-expiry", "/services/web", &[3]);
    finished.assert(1, &[("lease-expiry", "failed")]);
}

/// A service that gets a new lease, but no new key, gets a warning.
#[test]
fn lost_key() {
    let finished = find_bug("service.py", "lost-key", "lease-expiry", "/services/web", &[3]);
    finished.assert(0, &[("lease-expiry", "warning")]);
}

/// A blind retry makes the result unknown. The timeout spares the writes of the program's start.
#[test]
fn double_write() {
    let script = format!(r#""$SYNOD" put /version 1 && python3 {EXAMPLES}/increments.py "$@""#);
    let program = ["sh", "-c", &script, "-", "--bug=double-write"];
    let finished = test(&["--only=write-timeout"], &program);
    finished.assert(3, &[("write-timeout", "warning")]);
    assert!(finished.output.contains("--allow double-write"), "{}", finished.output);
    let finding = &finished.scenario("write-timeout")["findings"][0];
    assert!(finding["rule"] == "double-write" && finding["key"] == "/counter", "{finding}");
    // The first compare-and-swap has the revision 4.
    assert!(finding["revisions"][0].as_i64() > Some(4), "{finding}");
}

/// `--deny` fails a warning, `--allow` accepts a failure, and they cannot name the same rule.
#[test]
fn denied_and_allowed_rules() {
    let service = format!("{EXAMPLES}/service.py");
    let run =
        |flag, bug| test(&[IMPATIENT, "--only=lease-expiry", flag], &["python3", &service, bug]);
    let denied = run("--deny=lost-key", "--bug=lost-key");
    denied.assert(1, &[("lease-expiry", "failed")]);
    assert!(denied.file("junit.xml").contains(r#"<failure type="lost-key""#));
    let untested = run("--deny=silent-watch", "--bug=lost-key");
    untested.assert(3, &[("lease-expiry", "warning")]);
    assert!(untested.output.contains("silent-watch was not tested"), "{}", untested.output);
    run("--allow=dead-lease,lost-key", "--bug=dead-lease").assert(0, &[("lease-expiry", "passed")]);
    test(&["--deny=watch-gap", "--allow-gaps"], &["true"]).assert(2, &[]);
}

/// A program must log in again when its token has expired. If it cannot log in at all, the refusal is
/// quoted.
#[test]
fn tokens() {
    let setup = r#"--setup="$SYNOD" user add root:secret && "$SYNOD" auth enable"#;
    let login = format!("{EXAMPLES}/login.py");
    let finished = test(&[setup, "--only=partition,token-expiry"], &["python3", &login]);
    finished.assert(0, &[("partition", "passed"), ("token-expiry", "passed")]);

    let flags = [setup, IMPATIENT, "--only=token-expiry", "--allow=dead-watch"];
    let finished = test(&flags, &["python3", &login, "--bug=dead-token"]);
    finished.assert(1, &[("token-expiry", "failed")]);
    assert_eq!(finished.scenario("token-expiry")["failure"], "dead-token");

    let finished = test(&["--observe=1"], &["python3", &login]);
    finished.assert(3, &[("no-fault", "not exercised")]);
    let reason = finished.scenario("no-fault")["reason"].to_string();
    assert!(reason.contains("authentication is not enabled"), "{reason}");
}

/// A program that always crashes does not pass, even if it outlives the first run without a fault.
#[test]
fn a_crash_without_a_fault() {
    let program = "import sys, time
sys.path.append(sys.argv[1])
from gateway import encode, stream
watch = stream('watch', {'create_request': {'key': encode('key')}})
next(watch)
time.sleep(4)
sys.exit('out of memory')";
    for observe in ["--observe=1", "--observe=30"] {
        let finished = test(&[observe, "--only=compaction"], &["python3", "-c", program, EXAMPLES]);
        finished.assert(3, &[]);
        assert!(finished.output.contains("fails even without a fault"), "{}", finished.output);
        assert!(finished.file("junit.xml").contains(r#"<error type="exited""#));
    }
}

/// Over gRPC, a resumed watch gets each event once. A program that exits is not wrong.
#[test]
fn a_grpc_watch() {
    let program = [SYNOD, "watch", "--endpoints={endpoint}", "--prefix", "~"];
    let finished = test(&["--only=reconnect,compaction"], &program);
    finished.assert(0, &[("reconnect", "passed"), ("compaction", "exited")]);
    let log = finished.file("store/latest/reconnect/program.log");
    assert_eq!(log.matches("~synod-test-client").count(), 6, "{log}");
}

/// Over gRPC, the write that times out is applied.
#[test]
fn a_grpc_timeout() {
    let script = r#""$SYNOD" put color blue; "$SYNOD" get color"#;
    let finished = test(&["--only=write-timeout"], &["sh", "-c", script]);
    finished.assert(0, &[]);
    let log = finished.file("store/latest/write-timeout/program.log");
    assert!(log.contains("request timed out") && log.contains("color\nblue"), "{log}");
}

/// A long lease is revoked, so the test does not wait for its TTL.
#[test]
fn a_long_lease() {
    let flags = [IMPATIENT, "--only=lease-expiry"];
    let script = r#""$SYNOD" lease keep-alive $("$SYNOD" lease grant 3600 | cut -d' ' -f2)"#;
    let finished = test(&flags, &["sh", "-c", script]);
    finished.assert(0, &[]);
    let faults = finished.scenario("lease-expiry")["faults"].to_string();
    assert!(faults.contains("is revoked"), "{}", finished.output);
}

/// A program that never calls the store has an unknown result, and its output is shown.
#[test]
fn nothing_is_exercised() {
    let finished = test(&[], &["sh", "-c", "echo 'no <config>'; exit 7"]);
    finished.assert(3, &[("no-fault", "not exercised"), ("partition", "not exercised")]);
    let junit = finished.file("junit.xml");
    assert!(junit.contains(r#"errors="7""#) && junit.contains("no &lt;config&gt;"), "{junit}");
}

/// A test that cannot run names the cause. If its port is taken, it runs no command.
#[test]
fn the_test_cannot_run() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = format!("--port={}", taken.local_addr().expect("its address").port());
    let tls = "import urllib.request; urllib.request.urlopen('https://{endpoint}/version')";
    let cases: [(&[&str], &[&str], &str); 4] = [
        (&[&port, "--setup=touch ran"], &["touch", "ran"], "choose another port"),
        (&["--setup=echo broken; false"], &["touch", "ran"], "(exit status: 1)\nbroken"),
        (&[], &["./missing"], "cannot run ./missing"),
        (&[], &["env", "no_proxy=*", "python3", "-c", tls], "the program uses TLS"),
    ];
    for (flags, program, message) in cases {
        let finished = test(flags, program);
        finished.assert(2, &[]);
        assert!(finished.output.contains(message), "{}", finished.output);
        assert!(finished.file("junit.xml").contains(r#"errors="1""#));
        assert!(!finished.directory.path().join("ran").exists());
    }
}

/// Ctrl-C also stops a daemon that the program has started.
#[test]
fn an_interrupt_leaves_no_process() {
    let directory = tempfile::tempdir().expect("a directory");
    let script = "setsid sleep 600 & echo $! >new; mv new pid; wait";
    let mut command = command(&directory, &[], &["sh", "-c", script]);
    let mut process = Process::start(command.stderr(Stdio::null()));
    let pid =
        eventually("the daemon", || std::fs::read_to_string(directory.path().join("pid")).ok());
    process.signal(Signal::INT);
    assert_eq!(process.wait().code(), Some(130));
    assert!(!std::path::Path::new("/proc").join(pid.trim()).exists());
}
