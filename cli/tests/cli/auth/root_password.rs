//! `--root-password` and `--root-password-file`: a cluster that is never open.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use serde_json::json;
use synod_rig::Program;
use tempfile::NamedTempFile;

use crate::common::{Cluster, Member, SYNOD, ended, until};

/// Returns a file with these bytes, and the flag that names it.
fn password_file(bytes: &[u8]) -> (NamedTempFile, String) {
    let file = NamedTempFile::new().expect("a file");
    std::fs::write(&file, bytes).expect("written");
    let flag = format!("--root-password-file={}", file.path().display());
    (file, flag)
}

fn logs_in(member: &Member, password: &str) -> bool {
    let login = json!({ "name": "root", "password": password });
    member.client().call("/v3/auth/authenticate", &login).is_ok()
}

/// Repeats an anonymous put until the member refuses it for lack of a user. None may succeed.
fn await_refusal(member: &Member) {
    until("the member asks for a user", || {
        let error = member.client().put("key", "value").expect_err("the store is open");
        format!("{error:?}").contains("user name is empty")
    });
}

/// Clients that call from the first moment are refused by every member.
#[test]
fn a_new_cluster_is_never_open() {
    let (_file, flag) = password_file("\u{feff} pä$$ word\r\n".as_bytes());
    let cluster = Cluster::prepare(3, &[&flag]);
    std::thread::scope(|scope| {
        for member in &cluster.members {
            scope.spawn(|| await_refusal(member));
        }
        cluster.start_all();
    });
    for member in &cluster.members {
        until("root logs in", || logs_in(member, " pä$$ word"));
    }
}

/// Bitnami's variable closes the store. Root cannot open it, and keeps a changed password.
#[test]
fn the_variable_sets_only_the_first_password() {
    let cluster = Cluster::of(Program::synod(SYNOD).with_env("ETCD_ROOT_PASSWORD", "first"), 1);
    let member = &cluster.members[0];
    member.start();
    await_refusal(member);
    let (is_disabled, output) = cluster.try_client(0, &["auth", "disable", "--user=root:first"]);
    assert!(!is_disabled && output.contains("--root-password"), "{output}");

    let login = json!({ "name": "root", "password": "first" });
    let reply = member.client().call("/v3/auth/authenticate", &login).expect("a login");
    let token = reply["token"].as_str().expect("a token");
    let change = json!({ "name": "root", "password": "second" });
    let mut root = member.client().with_header("Authorization", token);
    root.call("/v3/auth/user/changepw", &change).expect("a change");
    member.kill();
    cluster.revive(0);
    assert!(logs_in(member, "second") && !logs_in(member, "first"));
}

/// The flag closes an open cluster, whichever user `root` it had. No page or log shows the password.
#[test]
fn an_open_cluster_is_closed() {
    for user in [&["user", "add", "root:planted"][..], &["user", "add", "root", "--no-password"]] {
        let cluster = Cluster::start(1, &[]);
        let member = &cluster.members[0];
        cluster.run_client(0, user);
        member.kill();
        member.start_with("--root-password=sesame");
        await_refusal(member);
        assert!(logs_in(member, "sesame") && !logs_in(member, "planted"));
        let shown = member.client().page("/debug/vars").expect("a page") + &member.log();
        assert!(shown.contains("--root-password") && !shown.contains("sesame"), "{shown}");
    }
}

/// A password that cannot close the store stops the start, with its cause.
#[test]
fn unusable_passwords_are_refused() {
    let cluster = Cluster::prepare(1, &[]);
    let check = |flags: &[&str], variable: &[u8], cause: &str| {
        let mut command = cluster.members[0].command();
        command.args(flags);
        if !variable.is_empty() {
            command.env("ETCD_ROOT_PASSWORD", OsStr::from_bytes(variable));
        }
        let (status, output) = ended(&mut command);
        assert!(status.code() == Some(2) && output.contains(cause), "{flags:?}: {output}");
    };
    for (bytes, cause) in [
        (&b"\r\n"[..], "the password is empty"),
        (b"one\ntwo\n", "expected one line"),
        (&[b'x'; 73], "the limit is 72"),
        (b"caf\xe9", "save it as UTF-8"),
    ] {
        let (_file, flag) = password_file(bytes);
        check(&[&flag], b"", cause);
    }
    check(&["--root-password="], b"", "the password is empty");
    check(&["--root-password-file=missing"], b"", "No such file");
    check(&["--root-password-file=missing"], b"x", "is set too");
    check(&[], b"caf\xe9", "ETCD_ROOT_PASSWORD is not UTF-8");
    check(&["--protocol=causal"], b"x", "cannot guarantee");
    check(&["--protocol=primary-backup", "--replication=async"], b"x", "cannot guarantee");

    let (configuration, _) = password_file(b"name: filed");
    let flag = format!("--config-file={}", configuration.path().display());
    check(&[&flag], b"false", "would not be enforced");
    std::fs::write(&configuration, "root-password: 0x10").expect("written");
    check(&[&flag], b"", "in quotes");
}
