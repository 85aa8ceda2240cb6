//! Tenants on real members: quotas, and which clients are named.

use serde_json::Value;

use crate::common::browser::Browser;
use crate::common::{
    CallError, Cluster, base64, eventually, free_ports, installed_or_skip, synod, until,
};

/// Runs a command at the first member; returns whether it succeeded, and its output.
fn run(cluster: &Cluster, line: &str) -> (bool, String) {
    let endpoint = format!("--endpoints={}", cluster.members[0].endpoint());
    synod(&line.split(' ').chain([&*endpoint]).collect::<Vec<_>>())
}

#[track_caller]
fn says(cluster: &Cluster, line: &str) -> String {
    let (is_success, said) = run(cluster, line);
    assert!(is_success, "{line}: {said}");
    said
}

#[track_caller]
fn is_refused(cluster: &Cluster, key: &str) -> bool {
    match cluster.members.last().expect("a member").client().put(key, &"v".repeat(1000)) {
        Ok(_) => false,
        Err(CallError::Refused(why))
            if why["message"] == "etcdserver: mvcc: database space exceeded" =>
        {
            true
        }
        Err(other) => panic!("{other}"),
    }
}

fn add_users(cluster: &Cluster) {
    let lines = "user add root:hunter2,user add anna:hunter2,role add r,role grant-permission --prefix r readwrite a/,user grant-role anna r,auth enable";
    lines.split(',').for_each(|line| _ = says(cluster, line));
}

/// Rewriting one key fills only its prefix, on every member and across a restart, and raises no
/// alarm.
#[test]
fn a_quota_refuses_only_its_prefix() {
    let cluster = Cluster::start(3, &[]);
    until("all members know quotas", || run(&cluster, "quota set a/ --bytes=4KiB").0);
    assert_eq!((0..9).position(|_| is_refused(&cluster, "a/hot")), Some(3));
    assert_eq!(cluster.members[2].metric("synod_quota_refusals_total{prefix=\"a/\"}"), Some(1));
    cluster.kill_all();
    cluster.start_all();
    cluster.await_ready();
    assert!(is_refused(&cluster, "a/other") && !is_refused(&cluster, "a0"));
    assert!(!says(&cluster, "alarm list").contains("NOSPACE"));
    says(&cluster, "del a/hot");
    assert!(is_refused(&cluster, "a/hot"), "the history still counts");
    says(&cluster, "compact 6");
    assert!(!is_refused(&cluster, "a/hot"));

    assert!(says(&cluster, "quota set a/ --keys=1").contains("full"));
    assert!(is_refused(&cluster, "a/other") && !is_refused(&cluster, "a/hot"));
    says(&cluster, "quota remove a/");
    assert!(!is_refused(&cluster, "a/other"));
    for wrong in
        ["remove a/", "set a/", "set a/ --bytes=0", "set a/ --bytes=1,5GB", "set a/ --keys=-1"]
    {
        assert!(!run(&cluster, &format!("quota {wrong}")).0, "{wrong}");
    }
}

/// A saved snapshot and a continuous backup both bring quotas back, with their usage.
#[test]
fn quotas_are_restored() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().display();
    let old = Cluster::start(1, &[&format!("--backup-url=file://{path}/bucket")]);
    says(&old, "quota set a/ --keys=1");
    assert_eq!(["a/1", "a/2", "b"].map(|key| is_refused(&old, key)), [false, true, false]);
    until("all is in the backup", || old.members[0].metric("synod_backup_revision") == Some(3));
    says(&old, &format!("snapshot save {path}/saved"));
    says(&old, &format!("backup restore file://{path}/bucket --output={path}/replayed"));
    for file in ["saved", "replayed"] {
        let new = Cluster::prepare(1, &[]);
        let member = &new.members[0];
        let url = format!("http://127.0.0.1:{}", member.peer);
        let flags = format!(
            "--name={0} --initial-cluster={0}={url} --initial-advertise-peer-urls={url}",
            member.name
        );
        says(
            &new,
            &format!("snapshot restore {path}/{file} --data-dir={} {flags}", member.data.display()),
        );
        new.revive(0);
        assert_eq!(["a/1", "a/2"].map(|key| is_refused(&new, key)), [false, true], "{file}");
    }
}

/// `top` and the log name user, address and key, and never a value or a password; a user sees only
/// their own quotas.
#[test]
fn clients_are_named() {
    let cluster = Cluster::start(
        1,
        &["--bcrypt-cost=4", "--log-level=debug", "--warning-unary-request-duration=1ns"],
    );
    let member = &cluster.members[0];
    says(&cluster, "put b/first confidential");
    says(&cluster, "quota set a/ --bytes=1");
    says(&cluster, "quota set b/ --keys=5");
    add_users(&cluster);
    let anna = eventually("anna is listed", || {
        assert!(!run(&cluster, "put a/key confidential --user=anna:hunter2").0);
        let top: Value = serde_json::from_str(
            &run(&cluster, "top --once --every=0.1 -w json --user=root:hunter2").1,
        )
        .ok()?;
        top["clients"].as_array()?.iter().find(|client| client["user"] == "anna").cloned()
    });
    assert!(
        anna["address"].to_string().contains("127.0.0.1") && anna["refused/s"] != "0",
        "{anna}"
    );
    let usage = says(&cluster, "usage --user=anna:hunter2");
    assert!(usage.contains("full") && !usage.contains("b/"), "{usage}");
    member.await_log("a quota has refused writes");
    let log = member.log();
    for words in [
        ["took too long", "request-bytes"],
        ["refused a request", "a/key"],
        ["anna", "a/key"],
        ["debug", "b/first"],
    ] {
        assert!(
            log.lines()
                .any(|line| words.iter().chain(&["127.0.0.1:"]).all(|word| line.contains(word))),
            "{words:?}: {log}"
        );
    }
    assert!(
        ["confidential", "hunter2"]
            .iter()
            .all(|secret| !log.contains(secret) && !log.contains(&base64(secret)))
    );
}

/// The page shows quotas and clients as text, and counts members that only the browser cannot
/// reach.
#[test]
fn the_dashboard_shows_tenants_and_unreachable_members() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let cluster = Cluster::prepare(3, &[]);
    // One address is closed, and at the other a different member answers.
    for (member, port) in
        cluster.members[1..].iter().zip([free_ports(1)[0], cluster.members[0].client])
    {
        member.add_flags([format!("--advertise-client-urls=http://127.0.0.1:{port}")]);
    }
    cluster.start_all();
    until("a quota is set", || run(&cluster, "quota set <img>/ --keys=1").0);
    let mut browser = Browser::start(1200, 900);
    browser.open(&format!("http://127.0.0.1:{}/dashboard", cluster.members[0].client));
    browser.await_text("#verdict", "All 3 members serve");
    browser.until("byId('facts').textContent.includes('cannot reach 2')");
    until("the page lists the quota and a client", || {
        cluster.members[0].client().read("key").expect("a read");
        let tenants = browser.text("#tenants");
        tenants.contains("<img>/") && tenants.contains("127.0.0.1")
    });
    cluster.members[2].kill();
    browser.await_text("#verdict", "2 of 3 members serve");
}
