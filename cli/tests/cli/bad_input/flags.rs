//! Invalid flags, variables and folders; `serve` has the more common ones.
//!
//! An invalid flag ends the program with status 2 and one sentence, an unusable folder or port with
//! status 1 and a log line. The messages are compared word by word, because operators depend on
//! them.

use std::fs;
use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::common::{Cluster, Member, Process, SYNOD, Signal, base64, ended, quiet, skip, until};

const WHOLE: &str = "expected a whole number from";
const URL: &str = "expected http://HOST:PORT with a port from 1 to 65535";
const SPAN: &str = "expected a duration such as 500ms, 10s, 5m or 1h30m";

/// Every message, word by word.
#[test]
fn wrong_flags() {
    let table: Vec<(&[&str], String)> = vec![
        // Sizes and numbers.
        (&["--max-request-bytes=-1"], format!("--max-request-bytes=-1: {WHOLE} 1 to 67108864")),
        (&["--max-request-bytes=0"], format!("--max-request-bytes=0: {WHOLE} 1 to 67108864")),
        (&["--max-txn-ops=-1"], format!("--max-txn-ops=-1: {WHOLE} 1 to 1048576")),
        (&["--snapshot-count=-1"], format!("--snapshot-count=-1: {WHOLE} 1 to 9223372036854775807")),
        (&["--snapshot-bytes=0"], format!("--snapshot-bytes=0: {WHOLE} 1 to 9223372036854775807")),
        (&["--max-snapshots=-1"], format!("--max-snapshots=-1: {WHOLE} 0 to 9223372036854775807")),
        (
            &["--max-snapshots=1"],
            "--max-snapshots=1: expected 0 (unlimited) or at least 2, because one may be in progress".into(),
        ),
        (&["--max-concurrent-streams=-1"], format!("--max-concurrent-streams=-1: {WHOLE} 1 to 4294967295")),
        (
            &["--quota-backend-bytes=9223372036854775808"],
            format!("--quota-backend-bytes=9223372036854775808: {WHOLE} -9223372036854775808 to 4611686018427387904"),
        ),
        (
            &["--max-learners=-1"],
            format!("--max-learners=-1: {WHOLE} 0 to 31"),
        ),
        (&["--heartbeat-interval=0"], format!("--heartbeat-interval=0: {WHOLE} 1 to 50000")),
        (&["--election-timeout=-1"], format!("--election-timeout=-1: {WHOLE} 1 to 50000")),
        (&["--election-timeout=50001"], format!("--election-timeout=50001: {WHOLE} 1 to 50000")),
        (
            &["--election-timeout=499"],
            "--election-timeout[499ms] should be at least as 5 times as --heartbeat-interval[100ms]".into(),
        ),
        // Durations.
        (
            &["--auto-compaction-retention=-1"],
            "--auto-compaction-retention=-1: expected a non-negative number of hours, or a duration such as 5m".into(),
        ),
        (
            &["--auto-compaction-retention=-1h"],
            format!("--auto-compaction-retention=-1h: a duration cannot be negative; {SPAN}"),
        ),
        (
            &["--auto-compaction-mode=revision", "--auto-compaction-retention=-1"],
            format!("--auto-compaction-retention=-1: {WHOLE} 0 to 9223372036854775807"),
        ),
        (&["--auto-compaction-mode=never"], "--auto-compaction-mode=never: expected periodic or revision".into()),
        (&["--warning-apply-duration=-1s"], format!("--warning-apply-duration=-1s: a duration cannot be negative; {SPAN}")),
        (&["--watch-progress-notify-interval=1ms"], "--watch-progress-notify-interval: expected at least 100ms".into()),
        // Addresses.
        (
            &["--listen-peer-urls=http://a.example:2380"],
            "--listen-peer-urls: 'http://a.example:2380': expected an IP address or localhost to listen on, not a name".into(),
        ),
        (&["--listen-peer-urls="], "--listen-peer-urls: no address is listed; expected http://HOST:PORT,...".into()),
        // The same port twice, also with overlapping addresses.
        (&["--listen-peer-urls=http://127.0.0.1:2379"], taken("listen-peer-urls", "http://127.0.0.1:2379", 2379, "listen-client-urls")),
        (&["--listen-peer-urls=http://0.0.0.0:2379"], taken("listen-peer-urls", "http://0.0.0.0:2379", 2379, "listen-client-urls")),
        (&["--listen-peer-urls=http://[::]:2379"], taken("listen-peer-urls", "http://[::]:2379", 2379, "listen-client-urls")),
        (&["--listen-metrics-urls=http://127.0.0.1:2380"], taken("listen-metrics-urls", "http://127.0.0.1:2380", 2380, "listen-peer-urls")),
        (
            &["--listen-client-urls=http://127.0.0.1:2379"],
            "--advertise-client-urls is required when --listen-client-urls is set: it gives clients the address of this member".into(),
        ),
        // Lists of members that contradict themselves or other flags.
        (&["--initial-cluster=default"], "--initial-cluster: 'default': expected NAME=http://HOST:PORT,...".into()),
        (&["--initial-cluster=,"], "--initial-cluster: no member is listed; expected NAME=http://HOST:PORT,...".into()),
        (
            &["--initial-cluster=default=http://localhost:2380,default=http://localhost:2380"],
            "--initial-cluster: 'default=http://localhost:2380' is listed twice".into(),
        ),
        (
            &["--initial-cluster=default=http://localhost:2380,b=http://localhost:2380"],
            "--initial-cluster: both 'default' and 'b' claim http://localhost:2380: each URL belongs to one member".into(),
        ),
        (
            &["--initial-cluster=b=http://localhost:2380"],
            "couldn't find local name \"default\" in the initial cluster configuration: --initial-cluster names b".into(),
        ),
        (
            &["--initial-cluster=default=http://localhost:9999"],
            "--initial-cluster says [http://localhost:9999] for \"default\" but --initial-advertise-peer-urls says \
             [http://localhost:2380]: the two must be the same".into(),
        ),
        (&["--initial-cluster-state=old"], "--initial-cluster-state=old: expected new or existing".into()),
        // Unknown flags.
        (&["--frobnicate"], "flag provided but not defined: -frobnicate (--help lists all flags)".into()),
        (&["--nmae=x"], "flag provided but not defined: -nmae; did you mean --name? (--help lists all flags)".into()),
        (&["-"], "'-' is not a valid flag (--help lists all flags)".into()),
        (&["x"], "'x' is not a valid flag (--help lists all flags)".into()),
        (&["--name"], "flag needs an argument: --name".into()),
        (&["--pre-vote=maybe"], "--pre-vote=maybe: not a boolean; expected true or false".into()),
        (
            &["--name=a,b"],
            "--name='a,b': expected a non-empty name without commas, equals signs and control characters".into(),
        ),
        (&["--log-level=loud"], "--log-level=loud: expected debug, info, warn, error, panic or fatal".into()),
    ];
    for (flags, sentence) in table {
        expect(flags, &[], &sentence);
    }
}

fn wrong_url(url: &str, why: &str) -> String {
    format!("--listen-peer-urls: '{url}': {why}; {URL}")
}

/// What is wrong with a URL is said behind it.
#[test]
fn wrong_urls() {
    for (url, why) in [
        ("http://127.0.0.1:65536", "the port is out of range"),
        ("http://127.0.0.1:-1", "the port is out of range"),
        ("http://127.0.0.1", "the port is missing"),
        ("127.0.0.1:2380", "the scheme is missing"),
        ("http://::1:2380", "an IPv6 address needs brackets"),
        ("http://[::1]", "the port is missing"),
        ("http://[::1]2380", "the port is missing"),
        ("http://[::1:2380", "the ']' is missing"),
        ("http://[::g]:2380", "this is not an IPv6 address"),
        ("http://[fe80::1%25lo]:2380", "this is not an IPv6 address"),
        ("http://[]:2380", "this is not an IPv6 address"),
    ] {
        expect(&[&format!("--listen-peer-urls={url}")], &[], &wrong_url(url, why));
    }
}

fn taken(flag: &str, url: &str, port: u16, other: &str) -> String {
    format!("--{flag}: '{url}': port {port} is already used by --{other}; each needs its own")
}

/// Starts the program with these flags and variables; requires status 2 and exactly this message.
fn expect(flags: &[&str], variables: &[(&str, &str)], sentence: &str) {
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = Command::new(SYNOD);
    command.arg("serve").args(flags).current_dir(folder.path()).stdin(Stdio::null());
    quiet(&mut command).envs(variables.iter().copied());
    let output = command.output().expect("it ends");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(said, format!("synod serve: {sentence}\n"), "{flags:?} {variables:?}");
    assert_eq!(output.status.code(), Some(2), "{flags:?} {variables:?}");
    assert_eq!(
        fs::read_dir(folder.path()).expect("a folder").count(),
        0,
        "{flags:?}: something was made"
    );
}

/// A variable that conflicts with a flag, or with its older name, is an error; an unknown one is
/// reported.
#[test]
fn variables_that_conflict() {
    let shadowed = |variable: &str, flag: &str| {
        format!(
            "conflicting environment variable {variable} is shadowed by the command-line flag --{flag} (unset one of the two)"
        )
    };
    const OLD: &str = "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL";
    const NEW: &str = "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL";
    const FLAG: &str = "watch-progress-notify-interval";
    expect(&["--name=a"], &[("ETCD_NAME", "b")], &shadowed("ETCD_NAME", "name"));
    expect(&["--name=a"], &[("ETCD_NAME", "a")], &shadowed("ETCD_NAME", "name"));
    expect(&["--watch-progress-notify-interval=1m"], &[(OLD, "1m")], &shadowed(OLD, FLAG));
    expect(
        &["--experimental-watch-progress-notify-interval=1m"],
        &[(NEW, "1m")],
        &shadowed(NEW, FLAG),
    );
    expect(
        &[],
        &[("ETCD_PRE_VOTE", "maybe")],
        "ETCD_PRE_VOTE in the environment: --pre-vote=maybe: not a boolean; expected true or false",
    );
    expect(
        &[],
        &[("ETCD_CERT_FILE", "x.pem")],
        "--cert-file is set, but --key-file is not: both are needed",
    );
    expect(
        &[],
        &[("ETCD_ELECTION_TIMEOUT", "x")],
        &format!("--election-timeout=x: {WHOLE} 1 to 50000"),
    );
    expect(
        &[],
        &[("ETCD_LISTEN_PEER_URLS", "http://h:65536")],
        &wrong_url("http://h:65536", "the port is out of range"),
    );
    // The order of variables depends on the system.
    let mut command = Command::new(SYNOD);
    quiet(command.arg("serve")).envs([(OLD, "1m"), (NEW, "2m")]);
    let said = String::from_utf8_lossy(&command.output().expect("it ends").stderr).into_owned();
    assert!(
        said.ends_with(
            "sets --watch-progress-notify-interval a second time (unset one of the two)\n"
        ),
        "{said}"
    );
    // An unknown variable may belong to another program: it only causes a warning.
    let cluster = Cluster::prepare(1, &[]);
    cluster.members[0]
        .configure(|launch| _ = launch.env.insert("ETCD_NMAE".into(), Some("b".into())));
    cluster.revive(0);
    cluster.members[0].await_log("unrecognized environment variable ETCD_NMAE\"");
}

/// An unusable folder or port ends the start with status 1 and its name; a folder in use is not
/// changed.
#[test]
fn folders_and_ports() {
    let cluster = Cluster::start(1, &[]);
    cluster.members[0].client().put("a", "1").expect("put");
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("file"), "x").expect("written");
    let data = cluster.members[0].data.display().to_string();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let in_use = format!("{data}/member is in use by another process (process ");
    let (_, said) = ended(Command::new(SYNOD).arg("recover").arg(&data));
    assert_eq!(said.matches("is in use").count(), 1, "{said}");
    let rows = [
        (data.clone(), in_use),
        (path("file"), format!("--data-dir={}: not a directory", path("file"))),
        (
            path("file/below"),
            format!(
                "{}: inspecting the data directory failed: Not a directory (os error 20)",
                path("file/below")
            ),
        ),
        #[cfg(target_os = "linux")]
        (
            "/proc/synod".into(),
            "/proc/synod: creating the data directory failed: No such file or directory (os error 2)".into(),
        ),
    ];
    let other = Cluster::prepare(1, &["--log-format=console"]);
    for (data, sentence) in rows {
        let (status, said) = other.members[0].run_to_the_end(&format!("--data-dir={data}"));
        assert!(
            status.code() == Some(1) && said.contains(&sentence),
            "{data}: expected '{sentence}' in {said}"
        );
    }
    let in_use =
        format!("--listen-client-urls=http://[::ffff:127.0.0.1]:{}", cluster.members[0].client);
    let (status, said) = other.members[0].run_to_the_end(&in_use);
    assert!(status.code() == Some(1) && said.contains("(--listen-client-urls): "), "{said}");
    assert_eq!(cluster.members[0].client().read("a").expect("it serves on"), Some(base64("1")));
}

/// IPv6 works if the system supports it.
#[test]
fn ipv6() {
    if TcpListener::bind("[::1]:0").is_err() {
        return skip("this system has no IPv6");
    }
    let cluster = Cluster::prepare(1, &[]);
    let member = &cluster.members[0];
    let Member { client, peer, .. } = *member;
    member.add_flags([
        format!("--listen-client-urls=http://[::1]:{client},http://127.0.0.1:{client}"),
        format!("--advertise-client-urls=http://[::1]:{client}"),
        format!("--listen-peer-urls=http://[::1]:{peer}"),
        format!("--initial-advertise-peer-urls=http://[::1]:{peer}"),
        format!("--initial-cluster=m0=http://[::1]:{peer}"),
    ]);
    cluster.revive(0);
    member.client().put("a", "1").expect("it serves over IPv4");
    assert!(std::net::TcpStream::connect(("::1", client)).is_ok(), "and over IPv6");
}

/// A member refuses to start with a clock before 1970 or after 9999. A clock that goes back between
/// two runs breaks no guarantee.
#[test]
#[cfg_attr(not(target_env = "gnu"), ignore = "the clock moves only with glibc")]
fn wrong_clocks() {
    const YEAR: i64 = 365 * 86_400;
    let cluster = Cluster::prepare(1, &[]);
    let member = &cluster.members[0];
    let library = cluster.directory().join("wrong_clock.so");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/wrong_clock.c");
    let (status, said) = ended(
        Command::new("cc").args(["-std=gnu23", "-shared", "-fPIC", "-o"]).arg(&library).arg(source),
    );
    assert!(status.success(), "{said}");

    let set_clock = |seconds: i64| {
        member.configure(|launch| {
            launch.env.insert("LD_PRELOAD".into(), Some(library.clone().into()));
            launch.env.insert("WRONG_CLOCK".into(), Some(seconds.to_string().into()));
        });
    };
    for seconds in [-1, 9000 * YEAR] {
        set_clock(seconds);
        let (status, said) = ended(&mut member.command());
        assert_eq!(status.code(), Some(1), "{said}");
        assert!(said.contains("the system clock is before 1970 or after 9999"), "{said}");
    }

    let clocks = [(60 * YEAR, "2029"), (0, "1970"), (56 * YEAR, "2025")];
    for (round, (seconds, year)) in clocks.into_iter().enumerate() {
        set_clock(seconds);
        cluster.revive(0);
        member.await_log(&format!("{year}-"));
        let key = format!("round-{round}");
        let mut watch = member.client().watch(&json!({ "key": base64(&key) }));
        watch.next_with("\"created\":true");
        let mut client = member.client();
        // The request's body takes several reads.
        let value = "v".repeat(100_000);
        client.put(&key, &value).expect("a put");
        watch.next_with(&base64(&value));
        for before in 0..=round {
            let read = client.read(&format!("round-{before}")).expect("a read");
            assert!(read == Some(base64(&value)), "round {before} in {year}");
        }
        assert!(member.terminate().success());
        assert!(!member.log().contains("panicked"), "{}", member.log());
    }
}

/// A member whose log output is no longer read continues to serve, and stops when asked to.
#[test]
fn closed_log_output() {
    let cluster = Cluster::prepare(1, &[]);
    let (reader, writer) = io::pipe().expect("a pipe");
    drop(reader);
    let mut member = Process::start(cluster.members[0].command().stderr(writer));
    until("it serves", || cluster.members[0].client().put("a", "1").is_ok());
    member.signal(Signal::TERM);
    assert!(member.wait().success());
}
