//! The client commands (`synod put`, `get` and so on), with real members.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::process::{Command, Output, Stdio};

use rustix::pty::{grantpt, ptsname, unlockpt};
use serde_json::{Value, json};

use crate::common::{
    CallError, Cluster, Process, SYNOD, Signal, base64, eventually, free_ports, until,
};

struct Shell {
    endpoints: String,
}

impl Shell {
    fn of(cluster: &Cluster) -> Shell {
        Shell { endpoints: cluster.endpoints() }
    }

    /// A shell whose first endpoint, the one in use, is a follower.
    fn with_a_follower_first(cluster: &Cluster) -> (Shell, usize) {
        let leader = cluster.await_leader();
        let first = usize::from(leader == 0);
        let port = |i: usize| format!("127.0.0.1:{}", cluster.members[i].client);
        let others = (0..cluster.members.len()).filter(|i| *i != first);
        let all: Vec<String> = std::iter::once(first).chain(others).map(port).collect();
        (Shell { endpoints: all.join(",") }, first)
    }

    /// Starts a long-running command with pipes for input and output.
    fn start(&self, words: &[&str]) -> Process {
        Process::piped(&mut self.command(words))
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(SYNOD);
        // Global options come first: arguments after the command's own belong to the program that
        // it runs.
        command.arg("--endpoints").arg(&self.endpoints).args(words).env_remove("ETCDCTL_ENDPOINTS");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn run(&self, words: &[&str]) -> Output {
        self.command(words).output().expect("synod runs")
    }

    /// The output of a command that must succeed.
    fn says(&self, words: &[&str]) -> String {
        let output = self.run(words);
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// The error message of a command that must fail.
    fn fails(&self, words: &[&str]) -> String {
        let output = self.run(words);
        assert!(!output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stdout));
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    fn says_to(&self, words: &[&str], input: &str) -> String {
        let mut child = self.command(words).stdin(Stdio::piped()).spawn().expect("synod runs");
        child.stdin.take().expect("piped").write_all(input.as_bytes()).expect("it listens");
        let output = child.wait_with_output().expect("it ends");
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

/// Every command works with three members, in every output format, and reports a clear error if it
/// cannot.
#[test]
fn commands_on_three_members() {
    let cluster = Cluster::start(3, &[]);
    let shell = Shell::of(&cluster);
    assert_eq!(shell.says(&["put", "a", "1"]), "OK\n");
    assert_eq!(shell.says(&["put", "a", "2", "--prev-kv"]), "OK\na\n1\n");
    assert_eq!(shell.says_to(&["put", "b"], "from stdin"), "OK\n");
    assert_eq!(shell.says(&["get", "a"]), "a\n2\n");
    assert_eq!(shell.says(&["get", "", "--prefix", "--keys-only"]), "a\nb\n");
    assert_eq!(
        shell.says(&[
            "get",
            "a",
            "z",
            "--print-value-only",
            "--sort-by",
            "key",
            "--order",
            "descend"
        ]),
        "from stdin\n2\n"
    );
    assert_eq!(shell.says(&["get", "a", "--from-key", "--count-only"]), "2\n");
    assert_eq!(shell.says(&["get", "a", "--consistency", "eventual"]), "a\n2\n");
    assert_eq!(shell.says(&["get", "a", "--rev", "2", "--print-value-only"]), "1\n");
    let json: serde_json::Value =
        serde_json::from_str(&shell.says(&["get", "a", "-w", "json"])).expect("JSON");
    assert_eq!(json["kvs"][0]["value"], "Mg==");
    assert!(shell.says(&["get", "a", "-w", "table"]).contains("| a"));
    let txn = "value(\"a\") = \"2\"\n\nput a 3\nget b\n\nget a\n";
    assert_eq!(shell.says_to(&["txn"], txn), "SUCCESS\n\nOK\n\nb\nfrom stdin\n");
    assert_eq!(shell.says_to(&["txn"], txn), "FAILURE\n\na\n3\n");
    assert_eq!(
        shell.says(&["watch", "a", "--rev", "2", "--events", "3"]),
        "PUT\na\n1\nPUT\na\n2\nPUT\na\n3\n"
    );
    assert_eq!(shell.says(&["del", "b", "--prev-kv"]), "1\nb\nfrom stdin\n");

    let granted = shell.says(&["lease", "grant", "60"]);
    let lease = granted.split(' ').nth(1).expect("an id");
    shell.says(&["put", "leased", "x", "--lease", lease]);
    assert!(
        shell.says(&["lease", "timetolive", lease, "--keys"]).contains("attached keys([leased])")
    );
    assert!(shell.says(&["lease", "list"]).contains(lease));
    assert!(
        shell.says(&["lease", "keep-alive", lease, "--once"]).contains("keepalived with TTL(60)")
    );
    shell.says(&["lease", "revoke", lease]);
    assert_eq!(shell.says(&["get", "leased"]), "");
    assert!(shell.fails(&["lease", "timetolive", lease]).contains("there is no lease"));

    let held = shell.says(&["lock", "door", "sh", "-c", "echo $SYNOD_LOCK_KEY $SYNOD_LOCK_REV"]);
    assert!(held.starts_with("door/") && held.trim().split(' ').count() == 2, "{held}");
    assert_eq!(shell.says(&["get", "door/", "--prefix"]), "", "the lock is given up");
    assert_eq!(shell.run(&["lock", "door", "sh", "-c", "exit 7"]).status.code(), Some(7));

    assert!(shell.says(&["compact", "3"]).contains("compacted revision 3"));
    assert!(shell.fails(&["get", "a", "--rev", "2"]).contains("request a later revision"));
    assert!(shell.fails(&["watch", "a", "--rev", "1", "--events", "1"]).contains("was compacted"));
    until("all members have the same history", || {
        let hashes = shell.says(&["hashkv"]);
        let hashes: Vec<&str> = hashes.lines().filter_map(|line| line.split(", ").nth(1)).collect();
        hashes == [hashes[0]; 3]
    });
    let status = shell.says(&["status", "-w", "table"]);
    assert_eq!(status.matches("true").count(), 1, "{status}");
    assert_eq!(shell.says(&["member", "list"]).lines().count(), 3);
    assert!(shell.says(&["top", "--once", "--every", "0.2"]).contains("leads"));
    let file = cluster.directory().join("saved");
    assert!(shell.says(&["snapshot", "save", &file.to_string_lossy()]).contains("saved"));
    assert!(file.metadata().expect("it is there").len() > 0);

    assert!(shell.fails(&["get", ""]).contains("--prefix"));
    assert!(shell.fails(&["lease", "revoke", "xyz"]).contains("hexadecimal"));
    assert!(shell.fails(&["snapshot", "save", "/nowhere/at/all"]).contains("/nowhere/at/all"));
    assert!(shell.fails(&["get", "a", "--limit", "-1"]).contains("-1 is not in 0.."));
    assert!(shell.fails(&["get", "a", "--rev", "999999"]).contains("another cluster?"));
    assert!(shell.fails(&["member", "remove", "1"]).contains("synod member list"));
    let at = |endpoints: &str| Shell { endpoints: endpoints.to_owned() };
    assert!(at("127.0.0.1").fails(&["get", "a"]).contains("the port is missing"));
    assert!(at("ftp://a:1").fails(&["get", "a"]).contains("another scheme"));
    let peer = format!("127.0.0.1:{}", cluster.members[0].peer);
    assert!(at(&peer).fails(&["get", "a"]).contains("is that its client port?"));
    let silent = format!("127.0.0.1:{}", free_ports(1)[0]);
    let dead_first = format!("{silent},no..where:1,{}", shell.endpoints);
    assert_eq!(at(&dead_first).says(&["get", "a"]), "a\n3\n");
    let hashes = at(&dead_first).run(&["hashkv"]);
    assert!(
        !hashes.status.success() && String::from_utf8_lossy(&hashes.stdout).lines().count() == 3
    );
    assert!(
        at(&silent).fails(&["get", "a"]).contains(&format!("is a member running at {silent}?"))
    );
}

/// The options and the JSON of etcdctl work as well.
#[test]
fn options_of_etcdctl() {
    let cluster = Cluster::start(3, &[]);
    let shell = Shell::of(&cluster);
    let json = |words: &[&str]| -> serde_json::Value {
        serde_json::from_str(&shell.says(&[words, &["-w", "json"]].concat())).expect("JSON")
    };
    assert_eq!(shell.says(&["put", "n", "-5"]), "OK\n");
    assert_eq!(
        shell.says(&[
            "get",
            "n",
            "--order=ASCEND",
            "--sort-by=KEY",
            "--consistency=s",
            "--command-timeout=5s"
        ]),
        "n\n-5\n"
    );
    assert_eq!(json(&["get", "n"])["kvs"][0]["mod_revision"], 2);
    assert_eq!(
        json(&["status"])[2]["Endpoint"],
        format!("127.0.0.1:{}", cluster.members[2].client)
    );
    let hash = cluster.hash(2);
    assert_eq!(json(&["hashkv"])[1]["HashKV"]["hash"], hash);
    let txn = "\nput n 1 --prev-kv\nput m 2\n\n";
    assert_eq!(shell.says_to(&["txn"], txn), "SUCCESS\n\nOK\nn\n-5\n\nOK\n");
    assert_eq!(
        shell.says_to(&["txn"], "\nget m --from-key --keys-only\n"),
        "SUCCESS\n\nm\n\nn\n\n"
    );
    assert_eq!(
        shell.says(&[
            "watch",
            "n",
            "--rev=3",
            "--events=1",
            "--",
            "sh",
            "-c",
            "cat; echo $ETCD_WATCH_KEY"
        ]),
        "PUT\nn\n1\n1\"n\"\n"
    );
    assert_eq!(shell.says(&["alarm", "list"]), "");

    let one = Shell { endpoints: format!("localhost:{}", cluster.members[0].client) };
    until("three rows, and no fault", || {
        let output = one.run(&["status", "--cluster"]);
        output.status.success() && String::from_utf8_lossy(&output.stdout).lines().count() == 3
    });
    let late = format!("http://127.0.0.1:{}", free_ports(1)[0]);
    let added = eventually("the members have been connected for a while", || {
        let output =
            one.run(&["member", "add", "late", &format!("--peer-urls={late}"), "--learner"]);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() || said.contains("unhealthy cluster"), "{said}");
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    });
    assert!(added.contains("--initial-cluster-state=existing"), "{added}");
    assert!(added.contains(&format!("late={late}")), "{added}");
    assert_eq!(
        added.matches(&format!("m0=http://127.0.0.1:{}", cluster.members[0].peer)).count(),
        1,
        "{added}"
    );
}

/// Keys and values are bytes. A write error is reported, a closed pipe is not.
#[test]
fn bytes_in_and_out() {
    let cluster = Cluster::start(1, &[]);
    let shell = Shell::of(&cluster);
    let key = OsStr::from_bytes(b"k\xfe");
    assert!(
        shell
            .command(&["put"])
            .arg(key)
            .arg("v\x1b[2J")
            .output()
            .expect("synod runs")
            .status
            .success()
    );
    assert_eq!(shell.run(&["get", "k", "--prefix"]).stdout, b"k\xfe\nv\x1b[2J\n");
    let full = File::options().write(true).open("/dev/full").expect("there is one");
    let unwritten =
        shell.command(&["get", "k", "--prefix"]).stdout(full).output().expect("synod runs");
    assert!(!unwritten.status.success());
    assert!(String::from_utf8_lossy(&unwritten.stderr).contains("cannot write the output"));
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let closed =
        shell.command(&["completions", "bash"]).stdout(writer).output().expect("synod runs");
    assert!(closed.status.success() && closed.stderr.is_empty(), "{closed:?}");
}

/// On a terminal, each part of a transaction has a prompt, and control characters in values are
/// escaped.
#[test]
fn transactions_on_a_terminal() {
    let cluster = Cluster::start(1, &[]);
    let shell = Shell::of(&cluster);
    shell.says(&["put", "k", "v\x1b[2J"]);
    let master = crate::common::open_terminal();
    grantpt(&master).and_then(|()| unlockpt(&master)).expect("a terminal");
    let name = ptsname(&master, Vec::new()).expect("a name").into_string().expect("a path");
    let other = || File::options().read(true).write(true).open(&name).expect("the other end");
    let mut command = shell.command(&["txn"]);
    command
        .stdin(other())
        .stdout(other())
        .stderr(other())
        .env("TERM", "xterm")
        .env("NO_COLOR", "1");
    let mut child = command.spawn().expect("synod runs");
    // It holds the other end open as long as it exists.
    drop(command);
    let mut master = File::from(master);
    master.write_all(b"\nget k\n\n\n").expect("typed");
    let (mut seen, mut buffer) = (String::new(), [0; 4096]);
    while let Ok(read @ 1..) = master.read(&mut buffer) {
        seen.push_str(&String::from_utf8_lossy(&buffer[..read]));
    }
    assert!(child.wait().expect("it ends").success(), "{seen}");
    assert!(seen.contains("an empty line ends them") && seen.contains("SUCCESS"), "{seen}");
    assert!(seen.contains("v\\u{1b}[2J") && !seen.contains('\x1b'), "{seen:?}");
}

/// When a member dies, long-running commands continue at another one: a watch misses no event, a
/// lock is kept, and a waiting client still gets it.
#[test]
fn a_member_dies_meanwhile() {
    let cluster = Cluster::start(3, &[]);
    let (shell, first) = Shell::with_a_follower_first(&cluster);
    shell.says(&["put", "k", "1"]);
    let mut watch = shell.start(&["watch", "k", "--rev=2", "--events=2"]);
    assert_eq!(watch.lines(3), "PUT k 1");
    let script = "echo $SYNOD_LOCK_KEY; read line; echo out";
    let mut holder = shell.start(&["lock", "gate", "--ttl=6", "sh", "-c", script]);
    let key = holder.line();
    assert!(key.starts_with("gate/"), "{key}");
    let mut waiter = shell.start(&["lock", "gate", "--ttl=6", "echo", "in"]);
    until("two stand in the queue", || {
        shell.says(&["get", "gate/", "--prefix", "--count-only"]) == "2\n"
    });
    let granted = shell.says(&["lease", "grant", "6"]);
    let lease = granted.split(' ').nth(1).expect("an id");
    let mut renewer = shell.start(&["lease", "keep-alive", lease]);
    assert!(renewer.line().contains("keepalived"));

    cluster.members[first].kill();
    assert_eq!(shell.says(&["put", "k", "2"]), "OK\n");
    assert_eq!(watch.lines(3), "PUT k 2");
    assert!(watch.wait().success());
    // After this many thirds of its TTL, the holder's lease would have expired without renewals at
    // another member.
    for _ in 0..4 {
        assert!(renewer.line().contains("keepalived"));
    }
    assert_eq!(shell.says(&["get", "gate/", "--prefix", "--count-only"]), "2\n");
    holder.write("\n");
    assert_eq!(holder.line(), "out");
    assert!(holder.wait().success());
    assert_eq!(waiter.line(), "in");
    assert!(waiter.wait().success());

    // One endpoint is enough to list all members, including dead ones.
    let living = &cluster.members[(first + 1) % 3];
    let one = Shell { endpoints: format!("127.0.0.1:{}", living.client) };
    let seen =
        String::from_utf8_lossy(&one.run(&["top", "--once", "--every=0.1"]).stdout).into_owned();
    let dead = seen.lines().find(|line| line.contains("silent")).unwrap_or_default();
    assert!(dead.contains(&cluster.members[first].name) && seen.contains("leads"), "{seen}");
}

/// A request that a member refuses for lack of a quorum goes to the next endpoint, or is retried
/// until the timeout.
#[test]
fn a_member_without_a_quorum_is_skipped() {
    let cluster = Cluster::start(3, &[]);
    cluster.await_leader();
    cluster.members[1..].iter().for_each(|member| member.kill());
    let isolated = Shell { endpoints: format!("127.0.0.1:{}", cluster.members[0].client) };
    let error = |words: &[&str]| isolated.fails(&[&["--command-timeout=1"], words].concat());
    until("writes are refused", || {
        error(&["put", "k", "1"]).contains("the request was not carried out")
    });
    for words in [&["put", "k", "1"][..], &["get", "k"], &["get", "k", "--stream"]] {
        // On a busy machine the timeout may cut off the first attempt, with another message.
        let started = eventually("the reason is given", || {
            let started = std::time::Instant::now();
            error(words)
                .contains("has no quorum; the request was not carried out")
                .then_some(started)
        });
        assert!(started.elapsed().as_millis() >= 700, "{words:?} was not retried");
    }

    // Another cluster stands in for a member on the majority's side of a partition.
    let other = Cluster::start(1, &[]);
    let both =
        Shell { endpoints: format!("{},{}", isolated.endpoints, Shell::of(&other).endpoints) };
    assert_eq!(both.says(&["put", "k", "2"]), "OK\n");
    assert_eq!(both.says(&["get", "k"]), "k\n2\n");
}

/// A lock command that gets a signal forwards it, and releases the lock after its program has
/// ended.
#[test]
fn a_lock_outlives_its_command() {
    let cluster = Cluster::start(1, &[]);
    let shell = Shell::of(&cluster);
    let script = "trap 'echo ended; exit 5' TERM; echo in; while :; do sleep 0.01; done";
    let mut holder = shell.start(&["lock", "gate", "sh", "-c", script]);
    assert_eq!(holder.line(), "in");
    holder.signal(Signal::TERM);
    assert_eq!(holder.line(), "ended");
    assert_eq!(holder.wait().code(), Some(5));
    assert_eq!(shell.says(&["get", "gate/", "--prefix", "--count-only"]), "0\n");
    assert_eq!(shell.run(&["lock", "gate", "sh", "-c", "kill -9 $$"]).status.code(), Some(137));
}

/// `usage` prints a tree in which any key is one line of text, and counts only what a user may
/// read.
#[test]
fn usage_by_prefix() {
    let cluster = Cluster::start(1, &["--bcrypt-cost=4"]);
    let shell = Shell::of(&cluster);
    let mut client = cluster.members[0].client();
    assert!(shell.says(&["usage"]).contains("No recent writes"));
    let puts =
        [(&b"app/big/1"[..], 5000), (b"app/hot", 900), (b"app/hot", 900), (b"\x1b[2J\n\xff", 0)];
    for (key, length) in puts {
        let put = json!({ "key": base64(key), "value": base64(vec![0; length]) });
        client.call("/v3/kv/put", &put).expect("a put");
    }
    let lines = |words: &[&str]| -> Vec<String> {
        let words_of = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        shell.says(words).lines().map(words_of).collect()
    };
    let expected = [
        "Largest prefixes at revision 5:",
        "PREFIX SIZE SHARE LIVE HISTORY KEYS OLD VERSIONS",
        "app/ 7.0 kB 99.3% 6.0 kB 950 B 2 1",
        "app/big/ 5.1 kB 72.2% 5.1 kB 0 B 1 0",
        "app/hot 1.9 kB 27.2% 950 B 950 B 1 1",
        r#""\x1b[2J\n\xff" 46 B 0.7% 46 B 0 B 1 0"#,
        "(total) 7.0 kB 100.0% 6.0 kB 950 B 3 1",
        "",
        "Busiest prefixes in the last 3 revisions:",
        "PREFIX WRITES SHARE WRITTEN",
        "app/ 2 66.7% 1.9 kB",
        "app/hot 2 66.7% 1.9 kB",
        r#""\x1b[2J\n\xff" 1 33.3% 46 B"#,
        "(total) 3 100.0% 1.9 kB",
    ];
    assert_eq!(lines(&["usage", "--recent=3"]), expected);
    assert!(shell.says(&["usage", "-w", "table"]).contains("|   app/big/ "));
    let report = |words: &[&str]| -> Value {
        serde_json::from_str(&shell.says(&[&["usage", "-w", "json"], words].concat()))
            .expect("JSON")
    };
    let history = report(&["app/", "--sort-by=history", "--top=1"]);
    assert_eq!(history["largest"][0]["prefix"], base64("app/hot"));
    assert_eq!((&history["largest"][1], &history["total"]["keys"]), (&Value::Null, &json!(2)));
    assert_eq!(report(&["--separator=p", "--depth=1"])["largest"][0]["prefix"], base64("ap"));
    for wrong in ["--depth=0", "--depth=17", "--top=1001", "--separator=ab", "--recent=0"] {
        assert_eq!(shell.run(&["usage", wrong]).status.code(), Some(2), "{wrong}");
    }
    for wrong in
        [json!({ "depth": 17 }), json!({ "top": 1001 }), json!({ "separator": base64("ab") })]
    {
        let refused = client.call("/v3/synod/usage", &wrong);
        assert!(matches!(refused, Err(CallError::Refused(why)) if why["code"] == 3), "{wrong}");
    }

    for line in [
        "user add root:secret",
        "user add anna:secret",
        "role add r",
        "role grant-permission r read app/hot",
        "role grant-permission --prefix r write app/",
        "user grant-role anna r",
        "auth enable",
    ] {
        shell.says(&line.split(' ').collect::<Vec<_>>());
    }
    assert!(shell.fails(&["usage"]).contains("user name is empty"));
    assert!(
        shell.fails(&["--user=anna:secret", "usage", "app/big/"]).contains("permission denied")
    );
    let seen = lines(&["--user=anna:secret", "usage"]);
    let sums = "1.9 kB 100.0% 950 B 950 B 1 1";
    assert_eq!(seen[2..5], ["app/", "app/hot", "(total)"].map(|name| format!("{name} {sums}")));
    assert_eq!(seen.last().expect("a line"), "Only the keys that this user may read are counted.");
    assert_eq!(lines(&["--user=root:secret", "usage", "--recent=3"]), expected);
}

/// Commands that inspect a cluster succeed, but warn of what their result leaves out: a member that
/// was not asked, endpoints of different clusters, and the alarm of a migration.
#[test]
fn a_good_result_does_not_hide_a_problem() {
    let warnings = |shell: &Shell, words: &[&str]| {
        let output = shell.run(words);
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{words:?}: {said}");
        said
    };
    let cluster = Cluster::start(1, &[]);
    let shell = Shell::of(&cluster);
    assert_eq!(warnings(&shell, &["hashkv", "--cluster"]), "");

    let other = Cluster::start(1, &[]);
    let both = Shell { endpoints: format!("{},{}", cluster.endpoints(), other.endpoints()) };
    assert!(warnings(&both, &["hashkv"]).contains("different clusters"));

    let absent = format!("--peer-urls=http://127.0.0.1:{}", free_ports(1)[0]);
    shell.says(&["member", "add", "absent", "--learner", &absent]);
    let status = shell.run(&["status", "--cluster"]);
    let said = String::from_utf8_lossy(&status.stdout);
    assert!(!status.status.success() && said.contains("has not published a client URL"), "{said}");
    for words in [&["hashkv", "--cluster"][..], &["endpoint", "health", "--cluster"]] {
        assert!(warnings(&shell, words).contains("is not asked"), "{words:?}");
    }

    let alarm = json!({ "action": "ACTIVATE", "memberID": "495958519652", "alarm": "CORRUPT" });
    other.members[0].client().call("/v3/maintenance/alarm", &alarm).expect("raised");
    assert!(
        warnings(&Shell::of(&other), &["alarm", "list"]).contains("`synod migrate` has raised")
    );
}
