//! The log's lines for changes of access, and text from clients in the log.

use std::time::Duration;

use serde_json::{Value, json};

use crate::common::{Cluster, Member, eventually, free_ports};

/// The audit lines in a member's log.
fn audit_lines(member: &Member) -> Vec<Value> {
    let log = member.log();
    let lines = log.lines().filter(|line| line.contains(r#""msg":"audit: "#));
    lines.filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Each change leaves one line with its user, address and subject. A refused change leaves none, and
/// no line has a password or a hash.
#[test]
fn each_change_of_access_is_logged_once() {
    let cluster = Cluster::start(1, &["--root-password=sesame", "--bcrypt-cost=4"]);
    let member = &cluster.members[0];
    member.await_log("audit: authentication enabled");
    assert!(audit_lines(member).iter().all(|line| line["flag"] == "--root-password"));
    let run = |command: &str| {
        let words: Vec<&str> = command.split(' ').chain(["--user=root:sesame"]).collect();
        cluster.try_client(0, &words)
    };
    let check = |command: &str, event: &str, fields: Value| {
        let before = audit_lines(member).len();
        let (has_succeeded, output) = run(command);
        assert!(has_succeeded, "{command}: {output}");
        let line = eventually(command, || audit_lines(member).into_iter().nth(before));
        assert_eq!(line["msg"], format!("audit: {event}"));
        assert_eq!(line["user"], "root", "{line}");
        assert!(line["remote"].as_str().is_some_and(|remote| remote.contains(':')), "{line}");
        for (name, value) in fields.as_object().expect("fields") {
            assert_eq!(line[name], *value, "{line}");
        }
        line
    };
    let anna = json!({ "target-user": "anna" });
    let cook = json!({ "role": "cook" });
    let both = json!({ "target-user": "anna", "role": "cook" });
    check("user add anna:quince", "user added", anna.clone());
    assert!(!run("user add anna:quince").0);
    check("role add cook", "role added", cook.clone());
    let soup = json!({ "role": "cook", "permission": "write", "key": "s", "range-end": "t" });
    check("role grant-permission --prefix cook write s", "permission granted", soup);
    check("role revoke-permission --prefix cook s", "permission revoked", json!({ "key": "s" }));
    check("user grant-role anna cook", "role granted", both.clone());
    check("user revoke-role anna cook", "role revoked", both);
    check("role delete cook", "role deleted", cook);
    let file = cluster.directory().join("saved.db");
    check(&format!("snapshot save {}", file.display()), "snapshot download started", json!({}));

    let urls = free_ports(2).into_iter().map(|port| format!("http://127.0.0.1:{port}"));
    let [first, second] = &urls.collect::<Vec<_>>()[..] else { unreachable!("two ports") };
    let add = format!("member add new --learner --peer-urls={first}");
    let added = check(&add, "member added as a learner", json!({ "peer-urls": first }));
    let id = added["member"].as_str().expect("an ID");
    let update = format!("member update {id} --peer-urls={second}");
    check(&update, "member updated", json!({ "member": id, "peer-urls": second }));
    check(&format!("member remove {id}"), "member removed", json!({ "member": id }));

    // The JSON gateway knows its client too.
    let login = json!({ "name": "root", "password": "sesame" });
    let reply = member.client().call("/v3/auth/authenticate", &login).expect("a login");
    let mut root = member.client().with_header("Authorization", reply["token"].as_str().unwrap());
    let change = json!({ "name": "anna", "password": "medlar" });
    let before = audit_lines(member).len();
    root.call("/v3/auth/user/changepw", &change).expect("a change");
    let line = eventually("the change is logged", || audit_lines(member).into_iter().nth(before));
    assert!(line["msg"] == "audit: password changed" && line["user"] == "root", "{line}");
    check("user delete anna", "user deleted", anna);
    for secret in ["sesame", "quince", "medlar", "$2"] {
        assert!(!member.log().contains(secret), "{secret}");
    }
}

/// A client cannot hide a change by leaving before it is committed.
#[test]
fn an_abandoned_change_is_logged() {
    // Without the flag, the leader would soon know that it has no quorum, and refuse the call.
    let cluster = Cluster::start(2, &["--election-timeout=5000"]);
    let leader = cluster.await_leader();
    cluster.members[1 - leader].pause();
    let member = &cluster.members[leader];
    let mut hasty = member.http().with_timeout(Duration::from_secs(1));
    assert!(hasty.call("/v3/auth/role/add", &json!({ "name": "hidden" })).is_err());
    drop(hasty);
    member.await_log("audit: unconfirmed: role added");
    assert_eq!(audit_lines(member)[0]["role"], "hidden");
}

/// A member with a root password warns when another member lets root disable authentication.
#[test]
fn a_member_with_a_root_password_warns_of_an_open_cluster() {
    let cluster = Cluster::prepare(2, &["--bcrypt-cost=4"]);
    cluster.members[0].add_flags(["--root-password=sesame"]);
    cluster.start_all();
    cluster.members[0].await_log("authentication is enabled; root has");
    eventually("root disables it", || {
        cluster.try_client(1, &["auth", "disable", "--user=root:sesame"]).0.then_some(())
    });
    cluster.members[1].await_log("audit: authentication disabled");
    cluster.members[0].await_log("this member serves everybody");
}

/// In both formats, a long name adds little to the log, however it must be escaped.
#[test]
fn text_from_clients_is_cut() {
    for format in ["--log-format=json", "--log-format=console"] {
        let cluster = Cluster::start(1, &[format, "--root-password=sesame", "--bcrypt-cost=4"]);
        let member = &cluster.members[0];
        for letter in ["\u{1}", "a", "é", "\u{200b}"] {
            let login = json!({ "name": letter.repeat(100_000), "password": "wrong" });
            member.client().call("/v3/auth/authenticate", &login).expect_err("no such user");
        }
        let lines = eventually("all logins are logged", || {
            let log = member.log();
            let lines: Vec<usize> =
                log.lines().filter(|line| line.contains("... (cut)")).map(str::len).collect();
            (lines.len() == 4).then_some(lines)
        });
        assert!(lines.iter().all(|bytes| *bytes < 1500), "{format}: {lines:?}");
    }
}

/// Changes of the members through the peer port are logged with their address.
#[test]
fn replacing_and_scaling_are_logged() {
    let token = "--initial-cluster-token=ours";
    let cluster = Cluster::start(3, &["--auto-replace", "--auto-scale", token]);
    let await_line = |event: &str| {
        let line = eventually(event, || {
            cluster.members.iter().flat_map(audit_lines).find(|line| line["msg"] == event)
        });
        assert!(line["remote"].is_string() && line["peer-urls"].is_string(), "{line}");
    };
    cluster.members[2].kill();
    std::fs::remove_dir_all(&cluster.members[2].data).expect("removed");
    cluster.revive(2);
    await_line("audit: member admitted");

    let flags = cluster.members[0].flags();
    let all = flags.iter().find_map(|flag| flag.strip_prefix("--initial-cluster="));
    let (first_two, _) = all.and_then(|all| all.rsplit_once(',')).expect("three members");
    cluster.members[0].run(&["scale", first_two, token]);
    await_line("audit: members scaled");
}
