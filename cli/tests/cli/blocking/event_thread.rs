//! Once a member is ready, its event thread and its signal thread touch only sockets and memory.
//! `strace` lists their system calls while the cluster does a bit of everything.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::json;
use synod_rig::{Cluster, Latency, Member, Process, Program, Signal, Tls};

use crate::common::{SYNOD, base64, eventually, installed_or_skip, number, until};

/// The file calls that the event thread may make: the call, and a text in its arguments.
///
/// The thread also writes long values itself if their own thread is 32 MiB behind, to slow the
/// clients down. This test writes less, so those calls need no place here.
const ALLOWED: [(&str, &str); 4] = [
    // It reads a value from the page cache, and fails instead of waiting for the disk.
    ("preadv2", "RWF_NOWAIT"),
    // It measures the free space during a burst of writes, which could otherwise use up the reserve
    // before another thread notices (`Store::count_logged`).
    ("fstatfs", "/member>"),
    ("statx", "/member>"),
    ("statx", "/member/wal>"),
];

/// `strace`, attached to one thread.
struct Tracer {
    process: Process,
    output: PathBuf,
    thread: String,
}

impl Tracer {
    /// Attaches to the member's thread of this name.
    fn attach(member: &Member, thread: &str) -> Tracer {
        let tasks = format!("/proc/{}/task", member.pid().expect("it runs"));
        let has_name = |task: &PathBuf| {
            fs::read_to_string(task.join("comm")).is_ok_and(|name| name.trim() == thread)
        };
        // A new thread has its creator's name for a moment.
        let task = eventually("one thread has the name", || {
            let all = fs::read_dir(&tasks).expect("threads").flatten().map(|task| task.path());
            let mut named: Vec<PathBuf> = all.filter(has_name).collect();
            if named.len() == 1 { named.pop() } else { None }
        });
        let output = member.log_file.with_extension(format!("{thread}.calls"));
        let errors = output.with_extension("errors");
        let mut strace = Command::new("strace");
        // `-y` adds the path to each descriptor, and `-s0` omits the data.
        strace.args(["-y", "-s0", "--trace=%file,%desc", "--output"]).arg(&output);
        strace.arg("--attach").arg(task.file_name().expect("the thread's ID"));
        let mut process = Process::spawn_logged(&mut strace, &errors).expect("strace starts");
        until("strace has attached", || {
            let text = fs::read_to_string(&errors).expect("its errors");
            assert!(process.exit_status().is_none(), "{text}");
            text.contains("attached")
        });
        Tracer { process, output, thread: format!("{thread} of {}", member.name) }
    }

    /// Detaches, and returns the file calls that are not [allowed](ALLOWED).
    fn forbidden_calls(mut self) -> Vec<String> {
        self.process.signal(Signal::INT).expect("strace runs");
        self.process.await_exit().expect("strace exits");
        let calls = fs::read_to_string(&self.output).expect("the trace");
        let is_allowed = |call: &str| {
            ALLOWED.iter().any(|(name, text)| call.starts_with(name) && call.contains(text))
        };
        let forbidden = calls.lines().filter(|call| is_file_call(call) && !is_allowed(call));
        forbidden.map(|call| format!("{}: {call}", self.thread)).collect()
    }
}

/// Whether a call names a path, or has the descriptor of a file or a pipe.
fn is_file_call(call: &str) -> bool {
    // Data appears as an empty string, so any other string is a path.
    call.replace("\"\"", "").contains('"') || call.contains("</") || call.contains("<pipe:")
}

/// Calls a member over a new connection, until it succeeds.
fn call(member: &Member, path: &str, request: &serde_json::Value) -> serde_json::Value {
    eventually(path, || member.http().call(path, request).ok())
}

/// Puts `count` values of this size, and returns the last revision.
fn put_values(member: &Member, prefix: &str, count: usize, bytes: usize) -> i64 {
    let value = base64("v".repeat(bytes));
    let mut revision = 0;
    for index in 0..count {
        let put = json!({ "key": base64(format!("{prefix}{index}")), "value": value });
        revision = number(&call(member, "/v3/kv/put", &put)["header"]["revision"]);
    }
    revision
}

fn has_logged(member: &Member, text: &str) -> bool {
    member.log().contains(text)
}

/// Neither thread makes a file call during handshakes, scrapes, logging, writes and reads of long
/// values, snapshots and their transfer, a compaction, new certificates, and a peer's stop.
#[test]
fn the_event_thread_makes_no_file_call() {
    if !installed_or_skip("strace", "--version") {
        return;
    }
    let flags = ["--snapshot-count=1", "--snapshot-bytes=1000000", "--value-cache-bytes=0"];
    let program = Program::synod(SYNOD).with_flags(flags).without_env("SYNOD_LOG");
    let builder = Cluster::builder(&program, 3).tls(Tls::Mutual).relayed(Latency::default());
    let cluster = builder.prepare().expect("a cluster");
    let members = cluster.members();
    for member in &members {
        let file = member.log_file.with_extension("json");
        member.add_flags([format!("--log-outputs=stderr,{}", file.display())]);
    }
    cluster.start_all().expect("the members start");
    cluster.await_ready().expect("the members serve");
    let mut tracers = Vec::new();
    for member in &members {
        tracers.push(Tracer::attach(member, &format!("member-{}", member.name)));
        tracers.push(Tracer::attach(member, "synod"));
    }
    let control = Tracer::attach(&members[0], &format!("log-{}", members[0].name));

    // The third member falls behind by more than the 32 MiB that Raft keeps, and needs a snapshot.
    put_values(&members[0], "k", 40, 10_000);
    let failures = |member: &Member| member.log().matches("no connection to a peer").count();
    let before = [failures(&members[0]), failures(&members[1])];
    cluster.isolate(2);
    // A connection that outlives the cut would deliver the entries that wait in it.
    for (member, before) in members.iter().zip(before) {
        until("the connections have failed", || failures(member) > before);
    }
    let revision = put_values(&members[1], "large", 22, 1_000_000);
    call(&members[0], "/v3/kv/compaction", &json!({ "revision": revision, "physical": true }));
    put_values(&members[0], "large", 22, 1_000_000);
    cluster.heal();
    until("a snapshot is sent", || has_logged(&members[2], "received a peer's snapshot"));

    // Replacing a file makes the members reload it.
    let certificate = &cluster.certificate().expect("TLS").file;
    let next = certificate.with_extension("next");
    fs::copy(certificate, &next).and_then(|_| fs::rename(&next, certificate)).expect("replaced");
    for member in &members {
        until("it has saved a snapshot", || has_logged(member, "saved snapshot"));
        call(member, "/v3/kv/put", &json!({ "key": base64("k0"), "prev_kv": true }));
        call(member, "/v3/kv/range", &json!({ "key": base64("k1") }));
        call(member, "/v3/kv/range", &json!({ "key": base64("k"), "range_end": base64("l") }));
        call(member, "/v3/lease/grant", &json!({ "TTL": 1 }));
        call(member, "/v3/maintenance/status", &json!({}));
        call(member, "/v3/maintenance/hashkv", &json!({}));
        call(member, "/v3/maintenance/defragment", &json!({}));
        member.http().post("/v3/maintenance/snapshot", "{}").expect("a snapshot for a client");
        for page in ["/metrics", "/debug/vars", "/health", "/readyz", "/version", "/dashboard"] {
            member.http().get(page).expect(page);
        }
    }

    // A stopping member closes its files, so its trace ends first.
    let mut calls: Vec<String> = tracers.drain(4..).flat_map(Tracer::forbidden_calls).collect();
    assert!(members[2].terminate().expect("it stops").success());
    call(&members[0], "/v3/kv/put", &json!({ "key": base64("last") }));
    calls.extend(tracers.into_iter().flat_map(Tracer::forbidden_calls));
    assert!(
        calls.is_empty(),
        "{} file calls:\n{}",
        calls.len(),
        calls[..calls.len().min(40)].join("\n")
    );

    let synced = control.forbidden_calls();
    assert!(synced.iter().any(|call| call.contains("fdatasync")), "the tracer sees no file calls");
}
