//! Signals end a member whatever hangs.

use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::time::Duration;

use synod_rig::{Program, Tls};

use super::{await_reader, replace_by_fifo};
use crate::common::{Cluster, Process, SYNOD, Signal, base64, installed_or_skip, until};

const OVERDUE: &str = "the stop has exceeded its deadline";

/// SIGTERM ends a process that hangs in reading its configuration.
#[test]
fn a_hung_configuration_file_does_not_prevent_the_stop() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("synod.yaml");
    replace_by_fifo(&file);
    let mut process =
        Process::start(Command::new(SYNOD).args(["serve", "--config-file"]).arg(&file));
    let _hanging = await_reader(&file);
    process.signal(Signal::TERM);
    assert!(process.wait().success());
}

/// A member that hangs in its start exits at the deadline, or at a second signal.
#[test]
fn a_hung_start_ends_at_the_deadline_or_a_second_signal() {
    let builder = synod_rig::Cluster::builder(&Program::synod(SYNOD), 1);
    let cluster = builder.tls(Tls::Mutual).prepare().expect("a cluster");
    let member = cluster.member(0);
    let key = &cluster.certificate().expect("TLS").key;
    replace_by_fifo(key);

    member.start().expect("it starts");
    let hanging = await_reader(key);
    member.signal(Signal::TERM).expect("it runs");
    until("the first signal has arrived", || member.log().contains("shutting down"));
    assert_eq!(member.terminate().expect("it exits").code(), Some(130), "{}", member.log());
    drop(hanging);

    member.start().expect("it starts");
    let _hanging = await_reader(key);
    assert_eq!(member.terminate().expect("it exits").code(), Some(1), "{}", member.log());
    assert!(member.log().contains(OVERDUE), "{}", member.log());
}

/// A member whose disk hangs exits at the deadline, and keeps its acknowledged writes.
#[test]
fn a_hung_disk_does_not_prevent_the_stop() {
    if !installed_or_skip("strace", "--version") {
        return;
    }
    let cluster = Cluster::start(1, &[]);
    let member = &cluster.members[0];
    member.client().put("a", "1").expect("put");
    let hung = member.slow_disk(Duration::from_secs(600)).expect("strace attaches");
    member.signal(Signal::TERM).expect("it runs");
    member.await_log(OVERDUE);
    assert!(hung.has_delayed_a_sync());
    // The tracer would hold back the exit of the thread that it delays.
    until("the main thread has exited", || {
        let state = std::fs::read_to_string(format!("/proc/{}/stat", member.id()));
        state.expect("it is not reaped yet").contains(") Z ")
    });
    drop(hung);
    assert_eq!(member.await_exit().code(), Some(1));
    cluster.revive(0);
    assert_eq!(member.client().read("a").expect("read"), Some(base64("1")));
}

/// A member serves and stops cleanly although systemd's socket is full.
#[test]
fn an_unread_notify_socket_does_not_prevent_the_stop() {
    let cluster = Cluster::prepare(1, &[]);
    let member = &cluster.members[0];
    let path = cluster.directory().join("notify");
    let _unread = UnixDatagram::bind(&path).expect("a socket");
    // A sender's own buffer may fill first, so continue until a new sender is refused.
    let mut senders = Vec::new();
    loop {
        let sender = UnixDatagram::unbound().expect("a socket");
        sender.set_nonblocking(true).expect("an option");
        if sender.send_to(b"x", &path).is_err() {
            break;
        }
        while sender.send_to(b"x", &path).is_ok() {}
        senders.push(sender);
    }
    member.configure(|launch| _ = launch.env.insert("NOTIFY_SOCKET".into(), Some(path.into())));
    cluster.revive(0);
    assert!(member.terminate().success(), "{}", member.log());
    assert!(member.log().contains("it does not read its socket"), "{}", member.log());
}

/// etcdctl 3.4 takes a linearizable read for health, so a lone member refuses it while no write
/// can succeed. Serializable reads continue.
#[test]
fn a_hung_disk_fails_linearizable_reads() {
    if !installed_or_skip("strace", "--version") {
        return;
    }
    let cluster = Cluster::start(1, &[]);
    let member = &cluster.members[0];
    let hung = member.slow_disk(Duration::from_secs(600)).expect("strace attaches");
    assert!(member.client().put("a", "1").is_err());
    until("the read fails", || member.client().read("health").is_err());
    let local = serde_json::json!({ "key": base64("health"), "serializable": true });
    member.client().call("/v3/kv/range", &local).expect("a local read");
    drop(hung);
    until("the read works again", || member.client().read("health").is_ok());
}
