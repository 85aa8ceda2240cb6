//! Members as processes, with a shell in place of a server.

use std::fs;
use std::os::unix::process::ExitStatusExt;

use synod_rig::{Cluster, Member, Program, Signal, wait_for};

/// A cluster of one member that runs a script.
fn cluster(script: &str) -> Cluster {
    let program = Program::synod("/bin/sh").with_env("GREETING", "hello");
    let cluster = Cluster::builder(&program, 1).prepare().expect("a cluster");
    cluster.member(0).configure(|launch| {
        launch.subcommand = Some("-c");
        launch.flags = vec![script.to_owned()];
    });
    cluster.start_all().expect("a shell");
    cluster
}

fn await_log(member: &Member) -> String {
    wait_for("a line", || Some(member.log()).filter(|log| log.ends_with('\n'))).expect("it logs")
}

/// Waits until the kernel's letter for the state of a process is one of these; `X` if there is no
/// such process.
fn await_state(pid: u32, expected: &str) {
    let state = || {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        stat.rsplit_once(") ")?.1.chars().next()
    };
    wait_for(expected, || expected.contains(state().unwrap_or('X')).then_some(()))
        .expect("a new state");
}

/// A pause reaches what a wrapper script has started, and so does the drop, even while a member is
/// still borrowed.
#[test]
fn nothing_survives_the_cluster() {
    let cluster = cluster("sleep 600 & echo $!; wait");
    let member = cluster.member(0);
    let directory = cluster.directory().to_owned();
    let descendant: u32 = await_log(&member).trim().parse().expect("a process ID");
    assert!(member.pause());
    assert!(!member.pause());
    await_state(descendant, "T");
    member.resume();
    await_state(descendant, "S");
    member.pause();
    drop(cluster);
    await_state(descendant, "ZX");
    assert!(!member.is_running() && !directory.exists());
}

/// A member that was stopped can be started again.
#[test]
fn a_member_is_terminated_and_restarted() {
    let cluster = cluster("exec sleep 600");
    let member = cluster.member(0);
    assert_eq!(member.terminate().expect("it exits").signal(), Some(Signal::TERM.as_raw()));
    assert!(!member.kill());
    member.start().expect("a shell");
    assert!(member.kill());
}

/// The wait for a member that exits ends at once, with its status and its log.
#[test]
fn an_exit_is_reported_with_the_log() {
    let error = cluster("echo $GREETING >&2; exit 3").await_ready().expect_err("it never serves");
    assert_eq!(error.to_string(), "member m0 exited (exit status: 3); its log ends:\nhello");
}

/// A member that joins lists the current members and itself, and the user's flags come last.
#[test]
fn a_later_member_knows_the_others() {
    let program = Program::synod("synod").with_flags(["--last"]);
    let cluster = Cluster::builder(&program, 2).prepare().expect("a cluster");
    let successor = cluster.replace_member(0, "new").expect("ports");
    let added = cluster.add_member().expect("ports");
    let peers = format!(
        "new={},m1={},m2={}",
        successor.peer_url,
        cluster.member(1).peer_url,
        added.peer_url
    );
    let expected =
        [&format!("--initial-cluster={peers}"), "--initial-cluster-state=existing", "--last"];
    assert!(added.flags().ends_with(&expected.map(str::to_owned)), "{:?}", added.flags());
}

/// Grandchildren that compete for one CPU count as waiting, although the process itself sleeps.
#[test]
fn the_waits_of_descendants_are_measured() {
    let script = r#"cpu=$(taskset -cp $$ | grep -o '[0-9]*$'); for _ in 1 2 3; do taskset -c $cpu sh -c 'while :; do :; done' & done; wait"#;
    let process =
        synod_rig::Process::spawn(std::process::Command::new("sh").args(["-c", script])).unwrap();
    let (start, mut wait) = (std::time::Instant::now(), synod_rig::CpuWait::default());
    let is_measured = synod_rig::wait_for("half of the time to count as waiting", || {
        wait.sample(start.elapsed(), [process.id()].into_iter());
        assert!(wait.total() < start.elapsed());
        (wait.total().as_millis() > 200 && wait.total() > start.elapsed() / 2).then_some(())
    });
    is_measured.unwrap();
}
