//! A log that nobody reads.

use std::io::{BufRead, BufReader, PipeReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::{Value, json};

use crate::common::{Cluster, Member, Process, Signal, until};

const DROPPED: &str = "synod_log_lines_dropped_total";
/// The line that each call of [`cause_a_line`] logs.
const CAUSED: &str = "a client connection failed";

/// Starts a member that logs into a pipe, and waits until it serves.
fn start_unread(member: &Member) -> (Process, PipeReader) {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    let process = Process::start(member.command().env("SYNOD_LOG", "debug").stderr(writer));
    until("the member serves", || member.is_healthy());
    (process, reader)
}

fn cause_a_line(member: &Member) {
    let mut stream = TcpStream::connect(member.endpoint()).expect("accepted");
    stream.write_all(b"GET / HTTP/1.1\r\nno header\r\n\r\n").expect("written");
    // The member may reset the connection.
    let _ = stream.read_to_end(&mut Vec::new());
}

/// Causes more lines than a pipe holds. Returns their number.
fn fill_the_pipe(member: &Member) -> u64 {
    const LINES: u64 = 600;
    (0..LINES).for_each(|_| cause_a_line(member));
    LINES
}

/// The member serves while its log is not read. Each line is written or counted as dropped, and the
/// log reports that count once it is read again. Another output gets every line meanwhile.
#[test]
fn dropped_lines_are_counted_and_reported() {
    let cluster = Cluster::prepare(1, &[]);
    let member = &cluster.members[0];
    let file = cluster.directory().join("second.log");
    member.add_flags([format!("--log-outputs=stderr,{}", file.display())]);
    let (mut process, reader) = start_unread(member);
    assert_eq!(member.metric(DROPPED), Some(0));
    let mut caused = 0;
    until("lines are dropped", || {
        caused += fill_the_pipe(member);
        member.metric(DROPPED) > Some(0)
    });
    member.client().put("a", "b").expect("the member serves");
    let lines_in_file = || std::fs::read_to_string(&file).expect("a log").matches(CAUSED).count();
    until("the file has all lines", || lines_in_file() as u64 == caused);

    let mut written = 0;
    let mut lines = BufReader::new(reader).lines().map(|line| line.expect("text"));
    let report = loop {
        let line: Value = serde_json::from_str(&lines.next().expect("a line")).expect("JSON");
        if line["dropped"].is_u64() {
            break line;
        }
        written += u64::from(line["msg"] == CAUSED);
    };
    assert_eq!(report["output"], "stderr");
    let dropped = report["dropped"].as_u64().expect("a number");
    assert_eq!(member.metric(DROPPED), Some(dropped));
    // Other lines may have been dropped too.
    assert!(written < caused && written + dropped >= caused, "{written} + {dropped} of {caused}");
    process.signal(Signal::TERM);
    assert!(lines.last().expect("more lines").contains("the member has stopped cleanly"));
    assert!(process.wait().success());
}

/// SIGTERM stops a member cleanly although its log is never read.
#[test]
fn an_unread_log_does_not_prevent_the_stop() {
    let cluster = Cluster::prepare(1, &[]);
    let (mut process, _unread) = start_unread(&cluster.members[0]);
    fill_the_pipe(&cluster.members[0]);
    process.signal(Signal::TERM);
    assert!(process.wait().success());
}

/// Lines that are still queued when the process stops or aborts are written before it exits.
#[test]
fn queued_lines_are_flushed_before_the_exit() {
    for signal in [Signal::TERM, Signal::ABORT] {
        let cluster = Cluster::prepare(1, &[]);
        let member = &cluster.members[0];
        let (mut process, mut reader) = start_unread(member);
        let no_core_dump = Rlimit { current: Some(0), maximum: Some(0) };
        prlimit(Some(Pid::from_child(&process.rig.child)), Resource::Core, no_core_dump)
            .expect("a limit");
        let caused = fill_the_pipe(member);
        // After this response, the member has logged the last connection too.
        assert_eq!(member.metric(DROPPED), Some(0));
        process.signal(signal);
        // A process that does not flush would exit during this pause.
        std::thread::sleep(std::time::Duration::from_millis(200));
        let mut log = String::new();
        reader.read_to_string(&mut log).expect("text");
        assert_eq!(log.matches(CAUSED).count() as u64, caused, "{signal:?}");
        let expected = (signal == Signal::ABORT).then_some(signal.as_raw());
        assert_eq!(process.wait().signal(), expected);
    }
}

/// Starts the second member of a pair as `start` says, and removes it, which is a fatal error.
fn remove_second<T>(cluster: &Cluster, start: impl FnOnce(&Member) -> T) -> T {
    cluster.members[0].start();
    let started = start(&cluster.members[1]);
    let status = cluster.members[1].status().expect("a status");
    let request = json!({ "ID": status.header.expect("a header").member_id.to_string() });
    until("the member is removed", || {
        match cluster.members[0].client().call("/v3/cluster/member/remove", &request) {
            Ok(_) => true,
            Err(error) => format!("{error:?}").contains("member not found"),
        }
    });
    started
}

/// The reason for an exit is in the pipe, although the queue was full and nobody read it until then.
#[test]
fn the_last_error_passes_a_full_queue() {
    let cluster = Cluster::prepare(2, &[]);
    let (mut process, mut reader) = remove_second(&cluster, |member| {
        let started = start_unread(member);
        until("lines are dropped", || {
            fill_the_pipe(member);
            member.metric(DROPPED) > Some(0)
        });
        started
    });
    assert!(!process.wait().success());
    let mut log = String::new();
    reader.read_to_string(&mut log).expect("text");
    let last = log.lines().last().expect("a line");
    assert!(last.contains("the member has stopped") && last.contains("removed"), "{last}");
}

/// Standard error gets the reason for an exit, although the log goes to a full disk and is filtered.
#[test]
fn the_last_error_passes_a_full_disk() {
    let cluster = Cluster::prepare(2, &["--log-outputs=/dev/full"]);
    let (mut reader, writer) = std::io::pipe().expect("a pipe");
    let mut process = remove_second(&cluster, |member| {
        let filter = "synod_net=info";
        let process = Process::start(member.command().env("SYNOD_LOG", filter).stderr(writer));
        until("the member serves", || member.is_healthy());
        until("lost lines are counted", || member.metric(DROPPED) > Some(0));
        process
    });
    assert!(!process.wait().success());
    let mut log = String::new();
    reader.read_to_string(&mut log).expect("text");
    assert!(log.lines().count() == 1 && log.contains("removed"), "{log}");
}
