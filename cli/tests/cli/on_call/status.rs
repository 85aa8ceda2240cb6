//! The faults that `synod status --cluster` names, and that members log.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::{run, says};
use crate::common::authority::Authority;
use crate::common::{Cluster, Profile, ended, eventually, until};

/// Waits until the cluster has a fault of this kind at this member, and returns its message.
fn await_fault(cluster: &Cluster, kind: &str, member: &str) -> String {
    eventually(&format!("the fault {kind} at {member}"), || {
        let output = run(&cluster.endpoints(), &["status", "--cluster", "-w=json"]);
        let entries: Value = serde_json::from_slice(&output.stdout).ok()?;
        let faults = entries[0]["Cluster"]["faults"].as_array()?;
        let fault =
            faults.iter().find(|fault| fault["kind"] == kind && fault["member"] == member)?;
        assert_eq!(output.status.code(), Some(1), "{entries}");
        Some(fault["message"].as_str()?.to_owned())
    })
}

fn await_first_line(cluster: &Cluster, start: &str, status: i32) {
    until(start, || {
        let output = run(&cluster.endpoints(), &["status", "--cluster", "-w=table"]);
        output.stdout.starts_with(start.as_bytes()) && output.status.code() == Some(status)
    });
}

/// The first line says how many members serve, and names a silent one. An alarm comes before that.
#[test]
fn the_worst_fault_comes_first() {
    let cluster = Cluster::start(3, &[]);
    await_first_line(&cluster, "All 3 members serve\n", 0);
    cluster.members[1].kill();
    await_first_line(&cluster, "2 of 3 members serve: m1 does not answer\n", 1);
    await_fault(&cluster, "silent", "m1");
    until("the metrics name the member", || {
        let page = cluster.members[0].client().page("/metrics").expect("metrics");
        page.contains("synod_peer_connected{member=\"m1\"} 0")
            && page.contains("synod_member_info{member=\"m0\"} 1")
    });
    until("the leader knows the risk", || {
        [0, 2].iter().any(|at| cluster.members[*at].metric("synod_majority_at_risk") == Some(1))
    });

    let id = cluster.members[2].status().expect("a status").header.expect("a header").member_id;
    let alarm = json!({ "action": "ACTIVATE", "memberID": id.to_string(), "alarm": "NOSPACE" });
    until("an alarm", || cluster.members[0].client().call("/v3/maintenance/alarm", &alarm).is_ok());
    await_first_line(
        &cluster,
        "2 of 3 members answer, and writes are refused: alarm NOSPACE at m2",
        1,
    );
    cluster.members[2].kill();
    await_first_line(&cluster, "0 of 3 members serve: no quorum", 1);
}

/// A failing backup is in the JSON, also without `--cluster`.
#[test]
fn a_failing_backup() {
    let directory = tempfile::tempdir().expect("a directory");
    let mount = directory.path().join("mount");
    fs::create_dir(&mount).expect("a directory");
    let cluster = Cluster::start(1, &[&format!("--backup-url=file://{}/backup", mount.display())]);
    let status = || says(&cluster.endpoints(), &["status", "-w=json"]);
    until("the backup works", || status().contains(r#""Backup":"ok"#));
    fs::rename(&mount, directory.path().join("gone")).expect("moved");
    until("the backup fails", || {
        cluster.members[0].client().put("k", "v").is_ok()
            && status().contains(r#""Backup":"FAILING"#)
    });
    assert!(await_fault(&cluster, "backup", "m0").contains("is failing"));
}

/// A certificate that was forgotten in the rotation of a CA is named while the cluster still works.
#[test]
fn a_forgotten_certificate() {
    let cluster = Cluster::prepare(3, &[]);
    let directory = cluster.directory();
    let [old, new] = ["old", "new"].map(|name| Authority::new(directory, name));
    let trusted = directory.join("trusted.pem");
    fs::copy(&old.file, &trusted).expect("copied");
    for member in &cluster.members {
        let [certificate, key] = old.sign(directory, &member.name);
        member.configure(|launch| {
            let is_of_peers =
                |flag: &&mut String| flag.contains("peer") || flag.contains("initial-cluster");
            for flag in launch.flags.iter_mut().filter(is_of_peers) {
                *flag = flag.replace("http://", "https://");
            }
        });
        member.add_flags([
            format!("--peer-cert-file={certificate}"),
            format!("--peer-key-file={key}"),
            format!("--peer-trusted-ca-file={}", trusted.display()),
        ]);
    }
    cluster.start_all();
    await_first_line(&cluster, "All 3 members serve\n", 0);

    new.sign(directory, "m0");
    new.sign(directory, "m1");
    fs::rename(&new.file, &trusted).expect("replaced");
    await_first_line(
        &cluster,
        "All 3 members serve, but the peer certificate of m2 is refused by m0, m1\n",
        1,
    );
    // m2 may report the refusals first, but only those who refuse know the cause.
    until("the cause", || {
        await_fault(&cluster, "certificate-refused", "m2").contains("unknown CA")
    });
    cluster.members[0].await_log("the peer certificate of m2 is refused by m0");
    let (status, said) = cluster.members[2].run_to_the_end("--check");
    assert!(!status.success() && said.contains("would refuse this member"), "{said}");

    new.sign(directory, "m2");
    await_first_line(&cluster, "All 3 members serve\n", 0);
}

/// Only the member with the wrong clock is named, and it logs that.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it preloads a library")]
fn a_wrong_clock() {
    let cluster = Cluster::prepare(3, &[]);
    let library = cluster.directory().join("wrong_clock.so");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/wrong_clock.c");
    let (status, said) = ended(
        Command::new("cc").args(["-std=gnu23", "-shared", "-fPIC", "-o"]).arg(&library).arg(source),
    );
    assert!(status.success(), "{said}");
    cluster.members[2].configure(|launch| {
        launch.env.insert("LD_PRELOAD".into(), Some(library.into()));
        launch.env.insert("WRONG_CLOCK".into(), Some("1700000000".into()));
    });
    cluster.start_all();
    assert!(await_fault(&cluster, "clock", "m2").contains("days behind"));
    cluster.members[2].await_log("the clock of m2 is");
    until("no other member is blamed", || {
        let output = run(&cluster.endpoints(), &["status", "--cluster"]);
        let text = String::from_utf8_lossy(&output.stdout);
        text.starts_with("All 3 members serve, but the clock of m2") && !text.contains("more fault")
    });
}

/// A member that is cut off cannot check a new login, but it is not silent. And a command without a
/// login learns nothing, so it reports no outage.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "the relays need Linux")]
fn users_do_not_hide_the_cause() {
    let cluster = Cluster::start_in(Profile::Relayed, 3, &["--bcrypt-cost=4"]);
    let status = |flags: &[&str]| {
        let words = [&["status", "--cluster", "-w=table", "--command-timeout=3"], flags].concat();
        String::from_utf8_lossy(&run(&cluster.endpoints(), &words).stdout).into_owned()
    };
    until("authentication is enabled", || {
        run(&cluster.endpoints(), &["user", "add", "root:secret"]);
        run(&cluster.endpoints(), &["auth", "enable"]);
        !run(&cluster.endpoints(), &["get", "key"]).status.success() && status(&[]).is_empty()
    });
    cluster.rig().isolate(2);
    until("the member is named", || {
        status(&["--user=root:secret"]).starts_with("2 of 3 members serve: m2 has no leader\n")
    });
    cluster.members[1].kill();
    until("the outage is explained, although no login is possible", || {
        let said = status(&["--user=root:secret"]);
        said.starts_with("0 of 3 members serve: no quorum") && said.contains("m1 does not answer")
    });
}

/// The system accepts connections for a frozen member, which must not hide the others.
#[test]
fn a_frozen_first_endpoint_is_named() {
    let cluster = Cluster::start(3, &[]);
    cluster.members[0].pause();
    until("the member is named", || {
        let words = ["status", "--cluster", "--command-timeout=3"];
        run(&cluster.endpoints(), &words).stdout.starts_with(b"2 of 3 members serve: m0 does not")
    });
}

/// Only what counts against the quota is a fault, and not the memory of compacted revisions.
#[test]
fn a_compaction_ends_the_fault_of_the_quota() {
    let cluster = Cluster::start(1, &["--quota-backend-bytes=1MiB"]);
    let mut client = cluster.members[0].client();
    for _ in 0..10 {
        client.put("key", &"x".repeat(100_000)).expect("a put");
    }
    await_fault(&cluster, "quota", "m0");
    let revision = client.put("key", "small").expect("a put");
    cluster.run_client(0, &["compact", &revision.to_string()]);
    await_first_line(&cluster, "The member serves\n", 0);
}
