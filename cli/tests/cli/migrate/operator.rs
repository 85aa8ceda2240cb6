//! The flags, files and printed commands of a migration.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use synod_rig::Program;

use crate::common::authority::Authority;
use crate::common::{Cluster, Process, SYNOD, base64, ended, free_ports, installed_or_skip, until};

fn migrate(source: &Cluster) -> Command {
    let mut command = Command::new(SYNOD);
    command.args(["migrate", "--from", &source.endpoints()]);
    command
}

fn succeeds(command: &mut Command) -> String {
    let (status, said) = ended(command);
    assert!(status.success(), "{said}");
    said
}

/// Flags that would leave members in separate clusters are refused while the source takes writes.
/// With the same list everywhere, the members form one cluster, also one that is migrated only
/// after the change-over.
#[test]
fn a_cluster_is_not_split() {
    let (old, new) =
        (Cluster::start(3, &["--log-level=warn"]), Cluster::prepare(3, &["--log-level=warn"]));
    let alone = format!("--initial-cluster=m0=http://127.0.0.1:{}", new.members[0].peer);
    for (flags, why) in [
        (&[alone.as_str()][..], "the source has 3 members"),
        (&["--initial-cluster="], "the source has 3 members"),
        (&["--initial-cluster-state=existing"], "remove this flag"),
        (&["--force-new-cluster"], "remove this flag"),
        (&["--initial-cluster=", "--discovery-srv=example.test"], "remove this flag"),
    ] {
        let (status, said) =
            ended(migrate(&old).args(["--now", "--"]).args(new.members[0].flags()).args(flags));
        assert!(status.code() == Some(2) && said.contains(why), "{flags:?}: {said}");
    }
    old.members[0].client().put("k", "v").expect("the source takes writes");

    let mut follower = migrate(&old);
    follower.arg("--").args(new.members[1].flags());
    std::thread::scope(|scope| {
        scope.spawn(|| succeeds(&mut follower));
        succeeds(migrate(&old).args(["--now", "--"]).args(new.members[0].flags()));
    });
    succeeds(migrate(&old).args(["--now", "--"]).args(new.members[2].flags()));
    new.start_all();
    new.await_ready();
    assert_eq!(new.members[2].client().read("k").expect("a read"), Some(base64("v")));

    let smaller = Cluster::prepare(1, &[]);
    succeeds(migrate(&old).args(["--fewer-members", "--"]).args(smaller.members[0].flags()));
    let said = succeeds(
        migrate(&old)
            .args(["--", "--name=other", "--data-dir"])
            .arg(smaller.directory().join("other")),
    );
    assert!(said.contains("warning: the source has 3 members"), "{said}");
}

/// Nothing is written next to the data directory, whose parent a service's user does not own, and a
/// missing parent is created.
#[test]
fn only_the_data_directory_is_written() {
    let (old, new) = (Cluster::start(1, &["--log-level=warn"]), Cluster::prepare(1, &[]));
    let (parent, member) = (new.directory(), &new.members[0]);
    fs::create_dir(&member.data).expect("a directory");
    // Permissions do not hold for root; the time of the last change does.
    let modified = || fs::metadata(parent).and_then(|found| found.modified()).expect("a time");
    let before = modified();
    fs::set_permissions(parent, Permissions::from_mode(0o555)).expect("a mode");
    succeeds(migrate(&old).args(["--now", "--"]).args(member.flags()));
    assert_eq!(modified(), before);
    fs::set_permissions(parent, Permissions::from_mode(0o700)).expect("a mode");
    succeeds(migrate(&old).args(["--", "--data-dir"]).arg(parent.join("not/yet/there")));
}

/// The file of `--into` is private, whatever the umask and the mode of an earlier partial file. It
/// has no alarm.
#[test]
fn the_snapshot_is_private() {
    let old = Cluster::start(1, &["--log-level=warn"]);
    let (file, part) = (old.directory().join("saved.db"), old.directory().join("saved.db.part"));
    // The second run copies a source that has the alarm.
    for _ in 0..2 {
        fs::write(&part, "left over").expect("a file");
        fs::set_permissions(&part, Permissions::from_mode(0o666)).expect("a mode");
        let mut command = Command::new("sh");
        command.args([
            "-c",
            r#"umask 0 && exec "$@""#,
            "-",
            SYNOD,
            "migrate",
            "--now",
            "--from",
            &old.endpoints(),
        ]);
        succeeds(command.arg("--into").arg(&file));
        assert_eq!(fs::metadata(&file).expect("the file").permissions().mode() & 0o777, 0o600);
        let db = synod_etcd_files::image::open(&file, synod_etcd_files::image::Hash::Checked)
            .expect("a snapshot");
        assert!(synod_etcd_files::image::read(&db).expect("its contents").1.alarms.is_empty());
    }
}

/// The printed way back runs as it is, against a source that requires TLS and a client certificate.
#[test]
fn the_way_back_works_over_tls() {
    let old = Cluster::prepare(1, &["--log-level=warn", "--client-cert-auth"]);
    let directory = old.directory().join("it's here");
    fs::create_dir(&directory).expect("a directory");
    let authority = Authority::new(&directory, "ca");
    let ([certificate, key], ca) = (authority.sign(&directory, "server"), authority.file.display());
    let (plain, secure) = (old.members[0].client, free_ports(1)[0]);
    old.members[0].add_flags([
        format!("--listen-client-urls=http://127.0.0.1:{plain},https://127.0.0.1:{secure}"),
        format!("--cert-file={certificate}"),
        format!("--key-file={key}"),
        format!("--trusted-ca-file={ca}"),
    ]);
    old.revive(0);
    let mut command = Command::new(SYNOD);
    command.args([
        "migrate",
        "--now",
        &format!("--from=127.0.0.1:{secure}"),
        &format!("--cacert={ca}"),
    ]);
    let said = succeeds(
        command
            .args(["--cert", &certificate, "--key", &key, "--into"])
            .arg(directory.join("saved.db")),
    );
    assert!(old.members[0].client().put("k", "v").is_err());

    let way_back =
        said.lines().find_map(|line| line.strip_prefix("to roll back: `")?.split('`').next());
    let programs = Path::new(SYNOD).parent().expect("a directory");
    succeeds(
        Command::new("/bin/sh").args(["-c", way_back.expect("a command")]).env("PATH", programs),
    );
    old.members[0].client().put("k", "v").expect("the source takes writes again");
}

/// A member that could not start is found while the source takes writes.
#[test]
fn the_new_member_is_checked_first() {
    let (old, new) = (Cluster::start(1, &[]), Cluster::prepare(1, &[]));
    let [certificate, _] = Authority::new(new.directory(), "ca").sign(new.directory(), "a");
    let other = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = format!("--listen-metrics-urls=http://{}", other.local_addr().expect("an address"));
    let no_key = [format!("--cert-file={certificate}"), format!("--key-file={certificate}")];
    for flags in [&no_key[..], &[taken]] {
        let (status, said) =
            ended(migrate(&old).args(["--now", "--"]).args(new.members[0].flags()).args(flags));
        assert!(!status.success() && said.contains("the new member could not start"), "{said}");
    }
    old.members[0].client().put("k", "v").expect("the source takes writes");
}

/// The new member waits for the ports of the source, and `--wait` then reports the whole pause. At
/// later starts, a port in use is an error again.
#[test]
fn the_new_member_takes_over_the_ports() {
    let (old, new) = (Cluster::start(1, &[]), Cluster::prepare(1, &[]));
    let member = &new.members[0];
    old.members[0].client().put("k", "v").expect("a write");
    member.add_flags([format!("--listen-client-urls=http://{}", old.endpoints())]);
    succeeds(migrate(&old).args(["--now", "--"]).args(member.flags()));
    member.start();
    until("the member waits", || member.log_so_far().contains("waiting for a port that is in use"));
    old.members[0].kill();
    let mut wait = Command::new(SYNOD);
    let (status, said) =
        Process::piped(wait.args(["migrate", "--wait", "--"]).args(member.flags())).finish();
    assert!(status.success(), "{said}");
    assert!(succeeds(&mut wait).contains("writes were paused for"));
    assert_eq!(old.members[0].client().read("k").expect("a read"), Some(base64("v")));
    let (status, said) = member.run_to_the_end("--log-level=warn");
    assert!(!status.success() && said.contains("cannot listen"), "{said}");
}

/// A member that waits for etcd's ports does not take over after the migration was cancelled, and
/// etcd has taken a write.
#[test]
fn an_outdated_copy_never_serves() {
    if !installed_or_skip("etcd", "--version") {
        return;
    }
    let etcd = Cluster::of(Program::etcd(Path::new("etcd")).expect("etcd"), 1);
    etcd.start_all();
    etcd.await_ready();
    let new = Cluster::prepare(1, &[]);
    let (member, url) = (&new.members[0], &etcd.members[0].peer_url);
    member.add_flags([
        format!("--listen-peer-urls={url}"),
        format!("--initial-advertise-peer-urls={url}"),
        format!("--initial-cluster={}={url}", member.name),
    ]);
    succeeds(migrate(&etcd).args(["--now", "--"]).args(member.flags()));
    member.start();
    until("the member waits", || member.log_so_far().contains("waiting for a port that is in use"));
    etcd.run_client(0, &["alarm", "disarm"]);
    etcd.members[0].client().put("after", "the copy").expect("etcd takes writes again");
    assert!(!member.await_exit().success());

    etcd.members[0].kill();
    let wait = ended(Command::new(SYNOD).args(["migrate", "--wait", "--"]).args(member.flags()));
    for (status, said) in [member.run_to_the_end("--log-level=warn"), wait] {
        assert!(!status.success() && said.contains("the migration was cancelled"), "{said}");
    }
}

/// etcd refuses a token of Synod at once, and does not wait for the index in it.
#[test]
fn etcd_refuses_the_tokens_of_synod() {
    if !installed_or_skip("etcd", "--version") {
        return;
    }
    let etcd = Cluster::of(Program::etcd(Path::new("etcd")).expect("etcd"), 1);
    etcd.start_all();
    let synod = Cluster::start(1, &["--bcrypt-cost=4"]);
    let root = json!({ "name": "root", "password": "p" });
    for cluster in [&etcd, &synod] {
        let mut client = cluster.members[0].client();
        until("it serves", || client.put("k", "v").is_ok());
        client.call("/v3/auth/user/add", &root).expect("a user");
        client
            .call("/v3/auth/user/grant", &json!({ "user": "root", "role": "root" }))
            .expect("a role");
        client.call("/v3/auth/enable", &json!({})).expect("enabled");
    }
    // Each login raises the index, until it is far above etcd's.
    let logins =
        std::iter::repeat_with(|| synod.members[0].client().call("/v3/auth/authenticate", &root));
    let login = logins.take(30).last().expect("a login").expect("accepted");
    let token = login["token"].as_str().expect("a token");
    let refusal = etcd.members[0].client().with_header("Authorization", token).put("k", "v");
    assert!(format!("{refusal:?}").contains("invalid auth token"), "{refusal:?}");
}
