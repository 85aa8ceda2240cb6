//! etcd's own command-line client with three members: Debian's `etcd-client`; skipped if it is not
//! installed.

use std::path::PathBuf;
use std::process::Command;

use crate::common::{Cluster, Process, SYNOD, ended, installed_or_skip, quiet, until};

/// etcdctl with the endpoints of a cluster.
struct Ctl {
    program: PathBuf,
    endpoints: String,
}

impl Ctl {
    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        quiet(&mut command).env("ETCDCTL_API", "3");
        command.arg(format!("--endpoints={}", self.endpoints));
        command.args(["--dial-timeout=45s", "--command-timeout=45s"]).args(words);
        command
    }

    /// Runs a command that must succeed; returns its output.
    fn ok(&self, words: &[&str]) -> String {
        let out = self.command(words).output().expect("etcdctl runs");
        let (said, wrong) =
            (String::from_utf8_lossy(&out.stdout), String::from_utf8_lossy(&out.stderr));
        assert!(out.status.success(), "{words:?}: {said}{wrong}");
        said.trim_end().to_owned()
    }

    /// Runs a command that must fail; returns its error message.
    fn fails(&self, words: &[&str]) -> String {
        let out = self.command(words).output().expect("etcdctl runs");
        assert!(!out.status.success(), "{words:?} should fail");
        String::from_utf8_lossy(&out.stderr).into_owned()
    }

    /// Runs a transaction from standard input.
    fn txn(&self, script: &str) -> String {
        let mut txn = Process::piped(&mut self.command(&["txn"]));
        txn.write(script);
        let (status, output) = txn.finish();
        assert!(status.success(), "{script}");
        output
    }

    fn watch(&self, words: &[&str]) -> Process {
        Process::piped(self.command(&["watch"]).args(words))
    }
}

/// etcdctl works for puts, gets with every flag, deletions, transactions, compaction, leases,
/// watches, endpoint status, snapshots and leadership transfer.
#[test]
fn etcdctl_works() {
    if !installed_or_skip("etcdctl", "--help") {
        return;
    }
    let cluster = Cluster::start(3, &["--log-level=warn"]);
    let ctl = Ctl { program: "etcdctl".into(), endpoints: cluster.endpoints() };
    commands(&cluster, &ctl);
    interactive_watches(&ctl);
}

/// Under the name `etcdctl`, the program prints what etcdctl does.
#[test]
fn the_program_is_etcdctl() {
    let cluster = Cluster::start(3, &["--log-level=warn"]);
    let program = cluster.directory().join("etcdctl");
    std::os::unix::fs::symlink(SYNOD, &program).expect("a link");
    let ctl = Ctl { program, endpoints: cluster.endpoints() };
    commands(&cluster, &ctl);
    // Go's tools take switches with a value.
    ctl.ok(&["put", "go", "1"]);
    assert_eq!(ctl.ok(&["get", "g", "--prefix=true", "--keys-only=false"]), "go\n1");
    assert_eq!(ctl.ok(&["get", "go", "--hex"]), "\\x67\\x6f\n\\x31");
    let grant = ctl.ok(&["lease", "grant", "100", "-w=json"]);
    assert!(grant.contains("\"cluster_id\"") && !grant.contains("\"header\""), "{grant}");
}

fn commands(cluster: &Cluster, ctl: &Ctl) {
    keys(ctl);
    transactions(ctl);
    watches(ctl);
    compaction(ctl);
    leases(ctl);
    maintenance(cluster, ctl);
}

fn keys(ctl: &Ctl) {
    assert_eq!(ctl.ok(&["put", "k1", "b"]), "OK");
    assert_eq!(ctl.ok(&["put", "k1", "c", "--prev-kv"]), "OK\nk1\nb");
    for (key, value) in [("k2", "a"), ("k3", "d"), ("other", "x")] {
        ctl.ok(&["put", key, value]);
    }
    assert_eq!(ctl.ok(&["get", "k1"]), "k1\nc");
    assert_eq!(ctl.ok(&["get", "k1", "--print-value-only"]), "c");
    assert_eq!(ctl.ok(&["get", "k", "--prefix", "--keys-only"]).replace("\n\n", " "), "k1 k2 k3");
    assert_eq!(ctl.ok(&["get", "k1", "k3"]), "k1\nc\nk2\na");
    assert_eq!(ctl.ok(&["get", "k3", "--from-key"]), "k3\nd\nother\nx");
    assert_eq!(ctl.ok(&["get", "k", "--prefix", "--limit=1"]), "k1\nc");
    assert_eq!(
        ctl.ok(&["get", "k", "--prefix", "--sort-by=value", "--order=DESCEND", "--limit=1"]),
        "k3\nd"
    );
    assert_eq!(
        ctl.ok(&["get", "k", "--prefix", "--sort-by=modify", "--order=ASCEND", "--limit=1"]),
        "k1\nc"
    );
    assert_eq!(ctl.ok(&["get", "k1", "--rev=2"]), "k1\nb");
    assert_eq!(ctl.ok(&["get", "k1", "--consistency=s"]), "k1\nc");
    assert!(ctl.ok(&["get", "k", "--prefix", "-w=json"]).contains("\"count\":3"));
    assert!(ctl.ok(&["get", "k", "--prefix", "-w=fields"]).contains("\"Count\" : 3"));
    assert!(
        ctl.fails(&["get", "k1", "--rev=1000000"])
            .contains("required revision is a future revision")
    );
    assert_eq!(ctl.ok(&["put", "k1", "--ignore-value", "--lease=0"]), "OK");
    assert!(ctl.fails(&["put", "absent", "--ignore-value"]).contains("key not found"));
    assert_eq!(ctl.ok(&["del", "k2", "--prev-kv"]), "1\nk2\na");
    assert_eq!(ctl.ok(&["del", "k2"]), "0");
    assert_eq!(ctl.ok(&["del", "k", "--prefix"]), "2");
}

fn transactions(ctl: &Ctl) {
    let said = ctl.txn("create(\"t\") = \"0\"\n\nput t one\n\nget t\n\n");
    assert!(said.contains("SUCCESS"), "{said}");
    let said = ctl.txn("value(\"t\") = \"two\"\nver(\"t\") > \"0\"\n\nput t three\n\nget t\n\n");
    assert!(said.contains("FAILURE") && said.contains("one"), "{said}");
}

fn watches(ctl: &Ctl) {
    let mut prefix = ctl.watch(&["w", "--prefix", "--prev-kv", "--rev=1"]);
    ctl.ok(&["put", "w1", "a"]);
    ctl.ok(&["put", "w1", "b"]);
    ctl.ok(&["del", "w1"]);
    assert_eq!(prefix.lines(3), "PUT w1 a");
    assert_eq!(prefix.lines(5), "PUT w1 a w1 b");
    assert_eq!(prefix.lines(4), "DELETE w1 b w1");
    // From an old revision, without previous values.
    let mut past = ctl.watch(&["w1", "--rev=1"]);
    assert_eq!(past.lines(6), "PUT w1 a PUT w1 b");
}

fn interactive_watches(ctl: &Ctl) {
    let revision = put(ctl, "w2", "a");
    let mut interactive = ctl.watch(&["-i"]);
    interactive.write(&format!("watch w2 --rev={revision}\n"));
    assert_eq!(interactive.lines(3), "PUT w2 a");
    ctl.ok(&["put", "w2", "b"]);
    assert_eq!(interactive.lines(3), "PUT w2 b");
    // A progress request is answered on an idle stream.
    interactive.write("progress\n");
    assert!(interactive.line().starts_with("progress notify:"));
}

/// Puts a key; returns its revision.
fn put(ctl: &Ctl, key: &str, value: &str) -> String {
    let reply: serde_json::Value =
        serde_json::from_str(&ctl.ok(&["put", key, value, "-w=json"])).expect("JSON");
    reply["header"]["revision"].to_string()
}

fn compaction(ctl: &Ctl) {
    ctl.ok(&["put", "c", "1"]);
    let revision = put(ctl, "c", "2");
    assert_eq!(
        ctl.ok(&["compaction", &revision, "--physical"]),
        format!("compacted revision {revision}")
    );
    assert!(ctl.fails(&["compaction", &revision]).contains("required revision has been compacted"));
    assert!(ctl.fails(&["get", "c", "--rev=2"]).contains("required revision has been compacted"));
    assert_eq!(ctl.ok(&["get", "c"]), "c\n2");
}

fn leases(ctl: &Ctl) {
    let granted = ctl.ok(&["lease", "grant", "100"]);
    let id = granted.split(' ').nth(1).expect("an id").to_owned();
    assert!(granted.ends_with("granted with TTL(100s)"), "{granted}");
    ctl.ok(&["put", "leased", "x", &format!("--lease={id}")]);
    assert!(ctl.ok(&["lease", "timetolive", &id, "--keys"]).contains("attached keys([leased])"));
    assert!(ctl.ok(&["lease", "list"]).contains(&id));
    assert!(ctl.ok(&["lease", "keep-alive", "--once", &id]).contains("keepalived with TTL(100)"));
    assert_eq!(ctl.ok(&["lease", "revoke", &id]), format!("lease {id} revoked"));
    assert_eq!(ctl.ok(&["get", "leased"]), "");
    assert!(ctl.fails(&["lease", "revoke", &id]).contains("requested lease not found"));
    assert!(ctl.ok(&["lease", "timetolive", &id]).contains("already expired"));
    // A short lease expires, and its key is deleted.
    until("a key is put before its lease expires", || {
        let granted = ctl.ok(&["lease", "grant", "1"]);
        let lease = format!("--lease={}", granted.split(' ').nth(1).expect("an id"));
        ended(&mut ctl.command(&["put", "short", "x", &lease])).0.success()
    });
    until("the lease ends", || ctl.ok(&["get", "short"]).is_empty());
}

fn maintenance(cluster: &Cluster, ctl: &Ctl) {
    let status = ctl.ok(&["endpoint", "status", "-w=json"]);
    let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
    assert_eq!(status.as_array().map(Vec::len), Some(3));
    // It prints its results to standard error.
    ctl.ok(&["endpoint", "health"]);
    cluster.hash(put(ctl, "last", "x").parse().expect("a revision"));
    let hashes = ctl.ok(&["endpoint", "hashkv"]);
    let hashes: Vec<&str> = hashes.lines().filter_map(|line| line.split(", ").nth(1)).collect();
    assert!(hashes.len() == 3 && hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    assert_eq!(ctl.ok(&["member", "list"]).lines().count(), 3);

    // Old clients use a URL as the authority.
    let one = Ctl {
        program: ctl.program.clone(),
        endpoints: format!("http://127.0.0.1:{}", cluster.members[0].client),
    };
    one.ok(&["endpoint", "hashkv"]);
    one.ok(&["endpoint", "status"]);
    let file = cluster.directory().join("image.db");
    one.ok(&["snapshot", "save", &file.to_string_lossy()]);
    let length = std::fs::metadata(&file).expect("saved").len();
    assert_eq!(length % 512, 32, "etcdctl's own rule of size");
    assert!(ctl.ok(&["alarm", "list"]).is_empty());
    one.ok(&["defrag"]);

    let leader = status[0]["Status"]["leader"].as_u64().expect("a leader");
    let header = |at: usize| status[at]["Status"]["header"]["member_id"].as_u64().expect("an id");
    let target = (0..3).map(header).find(|id| *id != leader).expect("another member");
    let said = ctl.ok(&["move-leader", &format!("{target:x}")]);
    assert!(said.contains("Leadership transferred"), "{said}");
    until("the first member knows the new leader", || {
        let after: serde_json::Value =
            serde_json::from_str(&ctl.ok(&["endpoint", "status", "-w=json"])).expect("JSON");
        after[0]["Status"]["leader"] == target
    });
}
