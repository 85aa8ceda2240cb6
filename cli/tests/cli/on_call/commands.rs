//! Finding a leak, and the spellings that commands accept.

use std::net::TcpListener;

use serde_json::{Value, json};

use super::{run, says};
use crate::common::{Client, Cluster, SLOW_HEARTBEAT, base64, until};

/// `top` names the client that holds watches, until they are closed.
#[test]
fn top_shows_who_holds_watches() {
    let cluster = Cluster::start(1, &["--bcrypt-cost=4"]);
    let endpoints = cluster.endpoints();
    for user in ["root", "leaker"] {
        says(&endpoints, &["user", "add", &format!("{user}:secret")]);
        says(&endpoints, &["user", "grant-role", user, "root"]);
    }
    says(&endpoints, &["auth", "enable"]);
    let login = json!({ "name": "leaker", "password": "secret" });
    let login = cluster.members[0].client().call("/v3/auth/authenticate", &login).expect("a login");
    let client = || {
        Client::at(cluster.members[0].client)
            .with_header("Authorization", login["token"].as_str().expect("a token"))
    };
    let watches: Vec<_> = (0..3).map(|_| client().watch(&json!({ "key": base64("k") }))).collect();
    let holders = || {
        let output =
            run(&endpoints, &["--user=root:secret", "top", "--once", "--every=100ms", "-w=json"]);
        serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default()["watch_holders"].take()
    };
    let expected = json!([{ "user": "leaker", "address": "127.0.0.1", "member": "m0", "watches": "3", "streams": "3" }]);
    until("the holder is listed", || holders() == expected);
    drop(watches);
    until("the holder is gone", || holders() == json!([]));
}

/// The table of leases has their TTLs and keys. A lease that is gone does not stop the revocation
/// of the others.
#[test]
fn leases_are_listed_and_revoked_together() {
    let cluster = Cluster::start(1, &[]);
    let endpoints = cluster.endpoints();
    let [first, second] = ["1d", "3600"].map(|ttl| {
        let granted = says(&endpoints, &["lease", "grant", ttl, "-w=json", "--hex"]);
        serde_json::from_str::<Value>(&granted).expect("JSON")["ID"]
            .as_str()
            .expect("text")
            .to_owned()
    });
    for key in ["a", "b", "c", "d"] {
        says(&endpoints, &["put", key, "v", "--lease", &first]);
    }
    let table = says(&endpoints, &["lease", "list", "-w=table"]);
    let row = table.lines().find(|line| line.contains(&first)).expect("a row");
    let cells: Vec<&str> = row.split('|').map(str::trim).collect();
    assert_eq!([cells[2], cells[4], cells[5]], ["86400s", "4", "a b c ..."], "{table}");

    let output =
        run(&endpoints, &["--command-timeout=45s", "lease", "revoke", &first, "abc", &second]);
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("there is no lease abc"));
    assert_eq!(says(&endpoints, &["lease", "list"]), "found 0 leases\n");
}

/// Members are named by their names, and sizes and times of flags have units.
#[test]
fn names_and_units() {
    let cluster = Cluster::start(
        3,
        &[
            SLOW_HEARTBEAT,
            "--quota-backend-bytes=8GiB",
            "--auto-compaction-retention=1d",
            "--auth-token-ttl=5m",
        ],
    );
    let endpoints = cluster.endpoints();
    until("the quota is set", || {
        cluster.members[0].metric("etcd_server_quota_backend_bytes") == Some(8 << 30)
    });
    until("m2 is the leader", || {
        run(&endpoints, &["move-leader", "m2"]).status.success() && cluster.leader() == Some(2)
    });
    let output = run(&endpoints, &["--command-timeout=45s", "member", "remove", "nobody"]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("the names are m0, m1, m2"));
    until("m1 is removed", || {
        run(&endpoints, &["member", "remove", "m1"]);
        !says(&cluster.members[2].endpoint(), &["member", "list"]).contains(", m1,")
    });
}

/// A command does not wait for a first endpoint that never answers. The limit of its login there
/// is far beyond the time that a test may take.
#[test]
fn a_silent_first_endpoint_is_overtaken() {
    let cluster = Cluster::start(1, &[]);
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoints = format!("{},{}", silent.local_addr().expect("an address"), cluster.endpoints());
    let mut command = std::process::Command::new(crate::common::SYNOD);
    command.args([
        "--dial-timeout=1h",
        "--command-timeout=45s",
        "--user=a:b",
        "--endpoints",
        &endpoints,
        "put",
        "k",
        "v",
    ]);
    let (status, said) = crate::common::Process::piped(&mut command).finish();
    assert!(status.success(), "{said}");
}

/// `serve --check` accepts the ports of the running member, and no port of another program. It
/// finds wrong files, and creates nothing.
#[test]
fn serve_checks_without_starting() {
    let cluster = Cluster::prepare(1, &[]);
    let member = &cluster.members[0];
    let (status, said) = member.run_to_the_end("--check");
    assert!(status.success() && said.contains("m0 can start\n") && !member.data.exists(), "{said}");
    cluster.revive(0);
    until("the ports are those of a member", || {
        let (status, said) = member.run_to_the_end("--check");
        status.success() && said.contains("once the running member has freed")
    });

    let other = TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = format!("--listen-metrics-urls=http://{}", other.local_addr().expect("an address"));
    for (flag, why) in [
        (&taken[..], "neither etcd nor Synod"),
        ("--protocol=multipaxos", "cannot change its protocol"),
        ("--log-outputs=/nonexistent/log", "cannot write there"),
        ("--backup-url=nonsense", "--backup-url"),
    ] {
        let (status, said) = crate::common::ended(member.command().args(["--check", flag]));
        assert!(!status.success() && said.contains(why), "{flag}: {said}");
    }
}
