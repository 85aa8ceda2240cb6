//! `synod bench` against real members: every kind of load, members that die or hang, and invalid
//! flags.

use std::process::{Command, Stdio};

use serde_json::Value;

use crate::common::{Cluster, Process, SYNOD, Signal, base64, ended, eventually, quiet, until};

fn bench(words: &[&str]) -> Command {
    let mut command = Command::new(SYNOD);
    command.arg("bench").args(words);
    command
}

/// Runs a successful benchmark and returns its JSON.
fn measured(words: &[&str]) -> Value {
    let output = quiet(bench(words).arg("--json")).output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{words:?}: {said}{}",
        String::from_utf8_lossy(&output.stdout)
    );
    serde_json::from_slice(&output.stdout).expect("JSON")
}

fn started(words: &[&str]) -> Process {
    Process::piped(&mut bench(words))
}

/// A load that puts the key `0` until it is interrupted.
fn endless_puts(cluster: &Cluster) -> Process {
    let endpoints = cluster.endpoints();
    let one = ["--connections=1", "--streams=1", "--keys=1", "--key-bytes=1"];
    started(
        &[&["load", "--endpoints", &endpoints, "--seconds=3600", "--warmup=0", "--json"], &one[..]]
            .concat(),
    )
}

/// Whether the load has had an answer: only then does it put the key again. A connection that never
/// had one is given up.
fn is_answered(cluster: &Cluster) -> bool {
    let key = serde_json::json!({ "key": base64("0") });
    let found = cluster.members[0].client().call("/v3/kv/range", &key);
    let version =
        found.ok().and_then(|found| found["kvs"][0]["version"].as_str()?.parse::<u64>().ok());
    version > Some(1)
}

/// Sends SIGINT and returns the results until then.
fn interrupted(mut run: Process) -> Value {
    run.signal(Signal::INT);
    let (status, output) = run.finish();
    assert!(status.success(), "{status}");
    serde_json::from_str(&output).expect("JSON")
}

/// Every kind of request works with a real member, in the requested number, and its page has its
/// plots.
#[test]
fn all_kinds_of_load() {
    let cluster = Cluster::start(1, &[]);
    let (endpoint, id) = (cluster.endpoints(), cluster.members[0].id().to_string());
    let page = cluster.directory().join("page.html");
    let page = page.to_str().expect("text");
    for kind in ["put", "get", "get-serializable", "mixed", "range", "txn", "lease"] {
        let told = measured(&[
            "load",
            kind,
            "--endpoints",
            &endpoint,
            "--connections=2",
            "--streams=300",
            "--warmup=0",
            "--requests=3000",
            "--seconds=60",
            "--keys=100",
            "--fill",
            "--value-bytes=16..64",
            "--choice=hot:5",
            "--pids",
            &id,
            "--html",
            page,
        ]);
        assert_eq!(
            (&told["succeeded"], &told["failed"]),
            (&3000.into(), &0.into()),
            "{kind}: {}",
            told["errors"]
        );
        assert!(
            told["server_cpu_us_per_request"].is_number()
                && told["latency_us"]["p99"].as_f64() > Some(0.0)
        );
        if kind == "mixed" {
            let count = |of: &str| told[of]["succeeded"].as_u64().expect("a number");
            assert_eq!(count("reads") + count("writes"), 3000);
            assert!((150..450).contains(&count("writes")), "a tenth: {}", told["writes"]);
        }
        let text = std::fs::read_to_string(page).expect("a page");
        assert_eq!(text.matches("<svg").count(), 3);
        assert!(
            text.contains(&format!("bench load {kind}"))
                && !text.contains("http://")
                && !text.contains("NaN")
        );
    }
}

/// An open loop asks as often as its rate says.
#[test]
fn an_open_loop_keeps_its_rate() {
    let cluster = Cluster::start(1, &[]);
    let flags = "load mixed --rate=200 --seconds=1 --warmup=0 --connections=3 --fill --keys=100 --choice=zipf:0.9";
    let endpoints = format!("--endpoints={}", cluster.endpoints());
    // A generator that is held up at the end of its second does not make up for it.
    until("a run makes 200 requests", || {
        let told = measured(&flags.split(' ').chain([endpoints.as_str()]).collect::<Vec<_>>());
        let succeeded = told["succeeded"].as_u64().expect("a number");
        assert!(succeeded <= 210 && told["failed"] == 0, "{told}");
        succeeded >= 190
    });
}

/// Reads of missing keys are cheaper, so they cause a warning.
#[test]
fn missing_keys_cause_a_warning() {
    let cluster = Cluster::start(1, &[]);
    let endpoint = cluster.endpoints();
    let words =
        ["load", "get", "--endpoints", &endpoint, "--requests=10", "--warmup=0", "--keys=70"];
    assert!(ended(&mut bench(&words)).1.contains("0 of 70 keys exist"));
    let filled = [&words[..], &["--fill"]].concat();
    assert!(!ended(&mut bench(&filled)).1.contains("keys exist"));
    assert!(!ended(&mut bench(&words)).1.contains("keys exist"));
}

/// A run continues after a restart of its member, and SIGINT prints the results until then.
#[test]
fn load_outlives_its_member() {
    let cluster = Cluster::start(1, &[]);
    let run = endless_puts(&cluster);
    until("a put is answered", || is_answered(&cluster));
    cluster.members[0].kill();
    cluster.revive(0);
    cluster.members[0]
        .client()
        .call("/v3/kv/deleterange", &serde_json::json!({ "key": base64("0") }))
        .expect("deleted");
    until("a put is answered again", || is_answered(&cluster));
    let told = interrupted(run);
    assert!(told["succeeded"].as_u64() > Some(0) && told["failed"].as_u64() > Some(0), "{told}");
    assert!(told["connections_lost"].as_object().is_some_and(|lost| !lost.is_empty()), "{told}");
}

/// A member that hangs does not block the benchmark.
#[test]
fn a_hanging_member() {
    let cluster = Cluster::start(1, &[]);
    let run = endless_puts(&cluster);
    until("a put is answered", || is_answered(&cluster));
    cluster.members[0].pause();
    let told = interrupted(run);
    cluster.members[0].resume();
    assert!(told["unanswered"].as_u64() > Some(0) && told["failed"] == 0, "{told}");
}

/// Each watcher gets each event, at the requested rate; the results have the same fields as those
/// of requests.
#[test]
fn watchers_get_every_event() {
    let cluster = Cluster::start(1, &[]);
    let (endpoint, id) = (cluster.endpoints(), cluster.members[0].id().to_string());
    let page = cluster.directory().join("watch.html");
    let told = measured(&[
        "watch",
        "--endpoints",
        &endpoint,
        "--watchers=30",
        "--connections=4",
        "--rate=200",
        "--seconds=1",
        "--pids",
        &id,
        "--html",
        page.to_str().expect("text"),
    ]);
    let count = |name: &str| told[name].as_u64().expect(name);
    assert_eq!(count("puts") + count("dropped"), 200, "{told}");
    assert_eq!((count("events"), count("events_lost")), (30 * count("puts"), 0));
    assert!(
        told["delivery_us"]["p99.99"].is_number() && told["server_cpu_us_per_event"].is_number()
    );
    assert_eq!(std::fs::read_to_string(page).expect("a page").matches("<svg").count(), 3);
}

/// Watchers whose member dies report that, with the results until then.
#[test]
fn watchers_of_a_dead_member() {
    let cluster = Cluster::start(1, &[]);
    let endpoint = cluster.endpoints();
    let mut run =
        started(&["watch", "--endpoints", &endpoint, "--watchers=10", "--seconds=3600", "--json"]);
    let prefix = format!("watched/{}/0", run.rig.id());
    until("something is put", || {
        cluster.members[0].client().read(&prefix).is_ok_and(|value| value.is_some())
    });
    cluster.members[0].kill();
    let (status, output) = run.finish();
    let told: Value = serde_json::from_str(&output).expect("JSON");
    assert!(!status.success() && told["ended_early"].is_string(), "{told}");
}

/// A cluster that the benchmark has not started keeps its history, unless compaction is requested.
#[test]
fn compaction_of_a_running_cluster_is_opt_in() {
    let cluster = Cluster::start(1, &[]);
    let (endpoint, mut client) = (cluster.endpoints(), cluster.members[0].client());
    for value in ["old", "new"] {
        let put = serde_json::json!({ "key": base64("mine"), "value": base64(value) });
        client.call("/v3/kv/put", &put).expect("written");
    }
    let old = serde_json::json!({ "key": base64("mine"), "revision": 2 });
    let load = ["load", "--endpoints", &endpoint, "--rate=100", "--connections=1", "--warmup=0"];
    let told = measured(&[&load[..], &["--seconds=0.2"]].concat());
    assert!(told["compactions"] == 0 && told["deadline_seconds"] == 60.0, "{told}");
    let kube = [
        "kube",
        "--endpoints",
        &endpoint,
        "--pods=20",
        "--nodes=20",
        "--seconds=0.5",
        "--period=0.1",
    ];
    let told = measured(&[&kube[..], &["--random"]].concat());
    assert!(told["compactions"] == 0 && told["restart_us"].is_null(), "{told}");
    assert!(client.call("/v3/kv/range", &old).is_ok());
    let objects = serde_json::json!({ "key": base64("/"), "range_end": base64("0") });
    assert!(
        client.call("/v3/kv/range", &objects).expect("read")["kvs"].is_null(),
        "its objects are deleted"
    );
    until("a run is long enough for a compaction", || {
        let told = measured(&[&load[..], &["--seconds=0.5", "--compact-every=0.05"]].concat());
        told["compactions"].as_u64() > Some(0)
    });
    assert!(client.call("/v3/kv/range", &old).is_err());
}

/// The Kubernetes load on three members of its own: every write is accounted for, and every watcher
/// gets it.
#[test]
fn the_load_of_kubernetes() {
    let folder = tempfile::tempdir().expect("a place for files");
    let data = folder.path().to_str().expect("UTF-8");
    let flags = "kube --members=3 --nodes=500 --pods=600 --pod-bytes=1000 --pod-rate=50 --scattered \
                 --seconds=2 --period=0.5 --finish-list=60 --data-dir";
    let told = eventually("a run is long enough for a list and a compaction", || {
        let told = measured(&flags.split_whitespace().chain([data]).collect::<Vec<_>>());
        ["lists", "compactions"].iter().all(|name| told[name].as_u64() > Some(0)).then_some(told)
    });
    let count = |name: &str| told[name].as_u64().expect(name);
    assert!(count("succeeded") + count("dropped") >= 200 && count("failed") == 0, "{told}");
    assert_eq!((count("events"), count("events_lost")), (3 * count("succeeded"), 0), "{told}");
    for figure in
        ["/latency_us/p99", "/list_us", "/anonymous_bytes/2", "/disk_bytes/2", "/restart_us"]
    {
        assert!(told.pointer(figure).and_then(Value::as_f64) > Some(0.0), "{figure}: {told}");
    }
    assert_eq!(std::fs::read_dir(data).expect("the directory").count(), 0);
}

/// A member that cannot keep up does not prolong the run: requests are dropped, and the rate that
/// was reached is reported.
#[test]
fn too_large_a_kubernetes() {
    let cluster = Cluster::start(1, &[]);
    let flags =
        "kube --nodes=0 --pods=1 --pod-bytes=100 --pod-rate=1000000 --seconds=0.3 --endpoints";
    let endpoint = cluster.endpoints();
    let told = measured(&flags.split(' ').chain([endpoint.as_str()]).collect::<Vec<_>>());
    assert!(told["kept_up"] == false && told["dropped"].as_u64() > Some(100_000), "{told}");
    assert!(told["rate"].as_f64() > Some(0.0), "{told}");
}

/// Invalid flags are refused before any request, with the allowed values.
#[test]
fn invalid_flags() {
    for (words, said) in [
        ("load --connections=0", "expected 1 to 50000"),
        ("load --streams=0", "expected 1 to 100000"),
        ("load --seconds=0", "greater than 0"),
        ("load --seconds -1", "expected 0 to 604800"),
        ("load --seconds=nan", "expected 0 to 604800"),
        ("load --warmup=inf", "expected 0 to 604800"),
        ("load --requests=0", "greater than 0"),
        ("load --rate -5", "not between 0.1 and 10,000,000"),
        ("load --rate=0", "not between 0.1 and 10,000,000"),
        ("load --keys=0", "at least one key"),
        ("load --key-bytes=2", "at least 5 bytes"),
        ("load --key-bytes=9999", "the limit is 1024"),
        ("load --value-bytes=99999999", "the limit is 16777216"),
        ("load --value-bytes=9..3", "the minimum must come first"),
        ("load --value-bytes=some", "a range such as 16..4096"),
        ("load --choice=nearest", "expected uniform, sequential, zipf"),
        ("load --choice=zipf:9", "not between 0.01 and 5"),
        ("load --choice=hot:0", "expected 1 to 10000"),
        ("load mixed --reads=101", "expected 0 to 100"),
        ("load range --limit=0", "expected 1 to 1000000"),
        ("load --pids=4294967295", "--pids: cannot read /proc/4294967295"),
        ("load --html=/nowhere/page.html", "cannot write /nowhere/page.html"),
        ("load --deadline=0.00001", "expected 0.001 to 86400"),
        ("load --compact-every=0.001", "at least 0.01"),
        ("kube --members=1 --pods=0", "expected 1 to 100000000"),
        ("kube --members=1 --pod-rate=nan", "updates of pods a second: expected 0.1"),
        ("kube --members=1 --period=0", "at least 0.1"),
        ("kube --etcd=etcd", "--members"),
        ("compare", "--etcd"),
        ("compare --synod synod --turns 0", "--turns 1 to 1000"),
        ("compare --etcd /bin/true", "is not etcd"),
        ("watch --watchers=0", "expected 1 to 1000000"),
        ("watch --connections=0", "expected 1 to 50000"),
        ("watch --rate=0", "not between 0.1 and 1,000,000"),
        ("watch --seconds=0", "greater than 0"),
        ("watch --value-bytes=3", "expected 20"),
    ] {
        let (status, told) = ended(&mut bench(&words.split(' ').collect::<Vec<_>>()));
        assert!(!status.success() && told.contains(said), "{words}: {told}");
    }
}

/// A recorded history is linearizable, also if the leader dies during the run; loads without a
/// history are refused.
#[test]
fn a_load_leaves_a_history() {
    let cluster = Cluster::start(3, &[]);
    let (endpoints, file) = (cluster.endpoints(), cluster.directory().join("history"));
    let file = file.to_str().expect("text");
    let record = ["--endpoints", &endpoints, "--history", file];
    let few = [
        "load",
        "mixed",
        "--reads=50",
        "--keys=5",
        "--connections=3",
        "--streams=2",
        "--seconds=3600",
        // A load that is interrupted during its warm-up has no result, and fails.
        "--warmup=0",
        "--json",
    ];
    let load = started(&[&few[..], &record[..]].concat());
    let await_writes = || {
        let length = || std::fs::metadata(file).map_or(0, |file| file.len());
        let before = length();
        until("the history grows", || length() > before + 100_000);
    };
    await_writes();
    cluster.members[cluster.await_leader()].kill();
    cluster.await_leader();
    await_writes();
    interrupted(load);
    let (status, said) =
        ended(Command::new(SYNOD).args(["check", "--require", "linearizable", file]));
    assert!(status.success(), "{said}");
    let (status, said) = ended(&mut bench(&[&["load", "txn"][..], &record[..]].concat()));
    assert!(!status.success() && said.contains("a history of txn"), "{said}");
}

/// Two programs get the same loads in turn, with TLS, and a row for each figure.
#[test]
fn an_older_program_is_compared_row_by_row() {
    let folder = tempfile::tempdir().expect("a place for files");
    let (data, file) = (folder.path().join("data"), folder.path().join("outcome.json"));
    let mut compare = bench(&["compare", "--synod", SYNOD, "--rounds=1", "--seconds=2"]);
    compare.args(["--only=tls: new connections", "--only=tls: put, one client"]);
    compare.arg("--data-dir").arg(&data).arg("--json").arg(&file);
    let (status, said) = ended(&mut compare);
    assert!(status.success(), "{said}");
    let outcome: serde_json::Value =
        serde_json::from_str(&std::fs::read_to_string(&file).expect("it was written"))
            .expect("JSON");
    assert_eq!(outcome["failures"], serde_json::json!([]));
    let turns = said.lines().filter(|line| line.starts_with("round 1: "));
    let turns: Vec<bool> = turns.map(|line| line.contains("other: ")).collect();
    assert_eq!(turns, [true, false, true, false], "{said}");
    let rows = outcome["rows"].as_array().expect("rows");
    assert_eq!(rows.len(), 2 * 5, "{outcome}");
    for row in rows {
        assert!(row["ratio"].as_f64().is_some_and(|ratio| ratio > 0.0), "{row}");
    }
}

/// The table of operations has a CPU time and a latency for each, and every call gets the right
/// number of results.
#[test]
fn every_operation_is_compared() {
    let directory = tempfile::tempdir().expect("a place for files");
    let file = directory.path().join("outcome.json");
    let mut compare = bench(&["compare", "--synod", SYNOD, "--rounds=1", "--seconds=0.1"]);
    compare.args(["--only=operations: 1000 keys", "--json"]).arg(&file);
    let output = quiet(compare.arg("--data-dir").arg(directory.path())).output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let outcome: Value =
        serde_json::from_slice(&std::fs::read(&file).expect("it was written")).expect("JSON");
    assert_eq!(outcome["failures"], serde_json::json!([]));
    assert_eq!(outcome["rows"].as_array().expect("rows").len(), 15 * 2, "{outcome}");
}

/// Ctrl-C ends the members, the paused ones too, and removes their data.
#[test]
fn an_interrupted_comparison_leaves_nothing() {
    let folder = tempfile::tempdir().expect("a place for files");
    let data = folder.path().to_str().expect("UTF-8");
    let words = [
        "compare",
        "--synod",
        SYNOD,
        "--only=scale: put, 1 members",
        "--seconds=0.1",
        "--data-dir",
        data,
    ];
    let mut run = Process::start(bench(&words).stderr(Stdio::null()));
    let of_members = || {
        let processes = std::fs::read_dir("/proc").expect("processes").flatten();
        let lines = processes
            .filter_map(|process| std::fs::read_to_string(process.path().join("cmdline")).ok());
        lines.filter(|line| line.contains(&format!("--data-dir={data}"))).count()
    };
    until("the second cluster, while the first is paused", || of_members() == 2);
    run.signal(Signal::INT);
    assert_eq!(run.wait().code(), Some(1));
    assert_eq!((of_members(), std::fs::read_dir(data).expect("the folder").count()), (0, 0));
}

/// A member that refuses its flags ends the benchmark with its own message.
#[test]
fn a_member_that_exits_is_reported() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut command = std::process::Command::new(crate::common::SYNOD);
    command
        .args(["bench", "kube", "--members=1", "--member-flag=--bogus", "--data-dir"])
        .arg(directory.path());
    let output = command.output().expect("it runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && errors.contains("member 0 exited") && errors.contains("bogus"),
        "{errors}"
    );
}
