//! `synod history` and `synod undo`, and the audit lines that say who changed the data.
//!
//! `commands` has the two commands on one member, `backup` their use of a continuous backup,
//! `faults` lost replies, failovers and interruptions, and `etcd` a real etcd.

mod audit;
mod backup;
mod commands;
mod etcd;
mod faults;

use std::collections::BTreeMap;
use std::process::Command;

use serde_json::{Value, json};

use crate::common::{Client, Cluster, SYNOD, base64, ended, number};

/// The exit status of an undo that has skipped keys.
const SKIPPED: i32 = 3;

/// A command for a cluster. No word of `line` has a space.
fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = Command::new(SYNOD);
    command.args(["--endpoints", &cluster.endpoints()]).args(line.split(' '));
    command
}

/// Runs a command that must exit with `status`. Returns its output, followed by its errors.
#[track_caller]
fn exits(cluster: &Cluster, status: i32, line: &str) -> String {
    let (exit, output) = ended(&mut command(cluster, line));
    assert_eq!(exit.code(), Some(status), "{line}: {output}");
    // A slow machine also prints the progress.
    let lines = output.lines().filter(|line| !line.ends_with('%'));
    lines.map(|line| format!("{line}\n")).collect()
}

#[track_caller]
fn run(cluster: &Cluster, line: &str) -> String {
    exits(cluster, 0, line)
}

/// Runs a command that must fail with this text.
#[track_caller]
fn fails(cluster: &Cluster, line: &str, expected: &str) {
    let output = exits(cluster, 1, line);
    assert!(output.contains(expected), "{line}: {output}");
}

fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Value {
    json!({ "request_put": { "key": base64(key), "value": base64(value) } })
}

fn delete(key: impl AsRef<[u8]>) -> Value {
    json!({ "request_delete_range": { "key": base64(key) } })
}

/// The range of a prefix that ends with a slash.
fn range_of(prefix: &str) -> Value {
    let end = format!("{}0", prefix.strip_suffix('/').expect("a slash"));
    json!({ "key": base64(prefix), "range_end": base64(end) })
}

fn delete_prefix(prefix: &str) -> Value {
    json!({ "request_delete_range": range_of(prefix) })
}

/// Runs operations as one transaction, and returns its revision.
#[track_caller]
fn write(client: &mut Client, operations: &[Value]) -> i64 {
    let reply = client.call("/v3/kv/txn", &json!({ "success": operations })).expect("a write");
    number(&reply["header"]["revision"])
}

/// Puts `count` keys with a prefix, `per_txn` at a time.
fn fill(client: &mut Client, prefix: &str, count: usize, per_txn: usize) {
    let puts: Vec<_> = (0..count).map(|n| put(format!("{prefix}{n}"), format!("v{n}"))).collect();
    for operations in puts.chunks(per_txn) {
        write(client, operations);
    }
}

/// The keys with a prefix, and their values, both in base64.
#[track_caller]
fn contents(client: &mut Client, prefix: &str) -> BTreeMap<String, String> {
    let reply = client.call("/v3/kv/range", &range_of(prefix)).expect("a read");
    let text = |field: &Value| field.as_str().unwrap_or_default().to_owned();
    let pairs = reply["kvs"].as_array().into_iter().flatten();
    pairs.map(|pair| (text(&pair["key"]), text(&pair["value"]))).collect()
}

/// Enables authentication. `anna` may read `/a/` and `/b/`, and write `/a/`. Returns a client that
/// is logged in as root.
fn enable_users(cluster: &Cluster) -> Client {
    for line in [
        "user add root:secret",
        "user grant-role root root",
        "user add anna:secret",
        "role add team",
        "role grant-permission team readwrite /a/ --prefix",
        "role grant-permission team read /a/ /c",
        "user grant-role anna team",
        "auth enable",
    ] {
        run(cluster, line);
    }
    log_in(cluster, "root")
}

fn log_in(cluster: &Cluster, user: &str) -> Client {
    let mut client = cluster.members[0].client();
    let login = json!({ "name": user, "password": "secret" });
    let reply = client.call("/v3/auth/authenticate", &login).expect("a login");
    client.with_header("Authorization", reply["token"].as_str().expect("a token"))
}

/// A user sees and undoes only what the permissions allow. It works alike on Synod and on etcd.
fn check_permissions(cluster: &Cluster) {
    let root = &mut enable_users(cluster);
    write(root, &[put("/a/1", "x"), put("/a/2", "x"), put("/b/1", "x"), put("/z/1", "x")]);
    let mistake = write(root, &["/a/", "/b/", "/z/"].map(delete_prefix));
    write(root, &[put("/z/2", "x")]);

    let listed = run(cluster, &format!("--user=anna:secret history /b/ --prefix --rev={mistake}"));
    assert!(listed.starts_with(&format!("{mistake}  deleted /b/1\n")), "{listed}");
    fails(cluster, "--user=anna:secret history /z/ --prefix", "permission denied");
    let undo = format!("--user=anna:secret undo {mistake}");
    fails(cluster, &undo, "narrow them with --prefix");
    let output = exits(cluster, SKIPPED, &format!("{undo} --prefix /b/"));
    assert!(output.starts_with("skip /b/1: permission denied\n"), "{output}");
    run(cluster, &format!("{undo} --prefix /a/"));
    assert_eq!(["/a/", "/b/", "/z/"].map(|prefix| contents(root, prefix).len()), [2, 0, 1]);
}
