//! TLS as operators use it: members that encrypt their connections, clients with certificates, and certificates that
//! are replaced while clients write.

mod chains;
#[path = "../common/mod.rs"]
mod common;
mod matrix;
mod settings;

use std::fs::File;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use common::authority::Authority;
use common::{SYNOD, free_ports, quiet, until};

struct Member {
    child: Child,
    endpoint: String,
    port: u16,
    log: PathBuf,
}

impl Member {
    fn has_exited(&mut self) -> bool {
        self.child.try_wait().expect("a child").is_some()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts members with TLS on both ports.
fn start(
    folder: &Path,
    count: usize,
    authority: &Authority,
    [certificate, key]: &[String; 2],
) -> Vec<Member> {
    let ports = free_ports(2 * count);
    let peer = |i: usize| format!("https://127.0.0.1:{}", ports[2 * i + 1]);
    let list: Vec<String> = (0..count).map(|i| format!("m{i}={}", peer(i))).collect();
    let authority = authority.file.display();
    let start = |i: usize| {
        let endpoint = format!("https://127.0.0.1:{}", ports[2 * i]);
        let log = folder.join(format!("m{i}.log"));
        let child = Command::new(SYNOD)
            .args(["serve", "--client-cert-auth", "--peer-client-cert-auth", "--peer-cert-allowed-cn=server"])
            .args([format!("--name=m{i}"), format!("--data-dir={}", folder.join(format!("m{i}")).display())])
            .args([format!("--listen-client-urls={endpoint}"), format!("--advertise-client-urls={endpoint}")])
            .args([
                format!("--listen-peer-urls={}", peer(i)),
                format!("--initial-advertise-peer-urls={}", peer(i)),
            ])
            .arg(format!("--initial-cluster={}", list.join(",")))
            .args([format!("--cert-file={certificate}"), format!("--key-file={key}")])
            .args([format!("--peer-cert-file={certificate}"), format!("--peer-key-file={key}")])
            .args([format!("--trusted-ca-file={authority}"), format!("--peer-trusted-ca-file={authority}")])
            .stderr(File::create(&log).expect("a log"))
            .stdout(Stdio::null())
            .spawn();
        Member { child: child.expect("started"), endpoint, port: ports[2 * i], log }
    };
    (0..count).map(start).collect()
}

/// Runs a `synod` command; whether it went well, and what it printed.
fn synod(endpoint: &str, authority: &Path, identity: Option<&[String; 2]>, words: &[&str]) -> (bool, String) {
    let mut command = Command::new(SYNOD);
    command
        .args(words)
        .args(["--endpoints", endpoint, "--command-timeout=5s"])
        .arg("--cacert")
        .arg(authority);
    if let Some([certificate, key]) = identity {
        command.args(["--cert", certificate, "--key", key]);
    }
    let output = quiet(&mut command).output().expect("run");
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&text).into_owned())
}

/// Members agree over TLS. A client with a certificate is served, and every other one learns why it is not.
#[test]
fn who_has_a_certificate_is_served() {
    let folder = tempfile::tempdir().expect("a folder");
    let (ours, others) = (Authority::new(folder.path(), "ours"), Authority::new(folder.path(), "others"));
    let server = ours.sign(folder.path(), "server");
    let (alice, stranger) = (ours.sign(folder.path(), "alice"), others.sign(folder.path(), "stranger"));
    let members = start(folder.path(), 3, &ours, &server);
    for member in &members {
        until("a put over TLS", || synod(&member.endpoint, &ours.file, Some(&alice), &["put", "a", "b"]).0);
    }
    let (read, text) = synod(&members[2].endpoint, &ours.file, Some(&alice), &["get", "a"]);
    assert!(read && text == "a\nb\n", "{text}");

    let endpoint = &members[1].endpoint;
    let plain = endpoint.replace("https", "http");
    for (endpoint, authority, identity, why) in [
        (endpoint, &ours, None, "certificate"),
        (endpoint, &ours, Some(&stranger), "remote error: tls: unknown certificate authority"),
        (endpoint, &others, Some(&alice), "signed by an unknown CA"),
        (&plain, &ours, Some(&alice), "this port speaks TLS"),
    ] {
        let (served, text) = synod(endpoint, &authority.file, identity, &["get", "a"]);
        assert!(!served && text.to_lowercase().contains(&why.to_lowercase()), "{why}: {text}");
    }

    // Silent connections, and handshakes that stop after their first bytes, do not delay other connections.
    let silent: Vec<_> = (0..300)
        .map(|number| {
            let mut stream = TcpStream::connect(("127.0.0.1", members[1].port)).expect("accepted");
            if number % 2 == 0 {
                stream.write_all(&[0x16, 3, 1, 2, 0, 1]).expect("written");
            }
            stream
        })
        .collect();
    let begun = Instant::now();
    assert!(synod(endpoint, &ours.file, Some(&alice), &["get", "a"]).0);
    assert!(begun.elapsed() < Duration::from_secs(4), "{:?}", begun.elapsed());
    drop(silent);
}

/// A certificate is replaced while 16 connections write: new connections see it, and no request fails.
#[cfg(feature = "lab")]
#[test]
fn certificates_are_replaced_while_clients_write() {
    let folder = tempfile::tempdir().expect("a folder");
    let (former, next) = (Authority::new(folder.path(), "former"), Authority::new(folder.path(), "next"));
    let (server, alice) = (former.sign(folder.path(), "server"), former.sign(folder.path(), "alice"));
    let members = start(folder.path(), 1, &former, &server);
    let member = &members[0];
    until("a put over TLS", || synod(&member.endpoint, &former.file, Some(&alice), &["put", "a", "b"]).0);
    let load = Command::new(SYNOD)
        .args(["bench", "load", "--connections=16", "--streams=1", "--seconds=3", "--json"])
        .args(["--endpoints", &member.endpoint, "--cert", &alice[0], "--key", &alice[1], "--cacert"])
        .arg(&former.file)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("started");
    until("the load writes", || {
        let (_, text) = synod(&member.endpoint, &former.file, Some(&alice), &["get", "a", "-w", "json"]);
        let answer: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        answer["header"]["revision"].as_i64() > Some(20)
    });
    // Another authority vouches for the new one: who trusts only that one can connect from now on.
    let folder_of_next = folder.path().join("next");
    std::fs::create_dir(&folder_of_next).expect("a folder");
    let replaced = next.sign(&folder_of_next, "server");
    for (from, to) in replaced.iter().zip(&server) {
        std::fs::copy(from, to).expect("copied");
    }
    let (served, text) = synod(&member.endpoint, &next.file, Some(&alice), &["get", "a"]);
    assert!(served, "{text}");
    let (served, text) = synod(&member.endpoint, &former.file, Some(&alice), &["get", "a"]);
    assert!(!served && text.contains("signed by an unknown CA"), "{text}");
    let output = load.wait_with_output().expect("it ends");
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("a report");
    let log = std::fs::read_to_string(&member.log).unwrap_or_default();
    assert!(output.status.success(), "{report} {log}");
    let first = if report.is_array() { &report[0] } else { &report };
    assert_eq!((&first["failed"], first["succeeded"] == 0), (&serde_json::json!(0), false), "{report}");
}

/// Long responses are encrypted on other threads, between short ones that are not.
#[cfg(feature = "lab")]
#[test]
fn long_values_are_read() {
    let folder = tempfile::tempdir().expect("a folder");
    let ours = Authority::new(folder.path(), "ours");
    let (server, alice) = (ours.sign(folder.path(), "server"), ours.sign(folder.path(), "alice"));
    let members = start(folder.path(), 1, &ours, &server);
    let run = |words: &[&str]| synod(&members[0].endpoint, &ours.file, Some(&alice), words);
    until("a put over TLS", || run(&["put", "a", "b"]).0);
    let load = "bench load get --fill --keys=10 --value-bytes=16..1500000 --connections=3 --streams=2 --seconds=1 --json";
    let (went_well, text) = run(&load.split(' ').collect::<Vec<_>>());
    let report = serde_json::Deserializer::from_str(&text).into_iter::<serde_json::Value>().next();
    let report = report.and_then(Result::ok).unwrap_or_default();
    assert!(went_well && report["failed"] == 0 && report["succeeded"].as_u64() > Some(0), "{text}");
}

/// One port with an address of each scheme serves plain text and TLS.
#[test]
fn both_schemes_share_a_port() {
    let folder = tempfile::tempdir().expect("a folder");
    let authority = Authority::new(folder.path(), "ours");
    let [certificate, key] = authority.sign(folder.path(), "server");
    let ports = free_ports(2);
    let [plain, secure] = ["http", "https"].map(|scheme| format!("{scheme}://127.0.0.1:{}", ports[0]));
    let peer = format!("http://127.0.0.1:{}", ports[1]);
    let log = folder.path().join("log");
    let child = Command::new(SYNOD)
        .args(["serve", "--cert-file", &certificate, "--key-file", &key])
        .args([format!("--data-dir={}", folder.path().join("data").display())])
        .args([format!("--listen-client-urls={plain},{secure}"), format!("--advertise-client-urls={plain}")])
        .args([format!("--listen-peer-urls={peer}"), format!("--initial-advertise-peer-urls={peer}")])
        .arg(format!("--initial-cluster=default={peer}"))
        .stderr(File::create(&log).expect("a log"))
        .stdout(Stdio::null())
        .spawn();
    let _member = Member { child: child.expect("started"), endpoint: plain.clone(), port: ports[0], log };
    until("a put over TLS", || synod(&secure, &authority.file, None, &["put", "a", "b"]).0);
    let (read, text) = synod(&plain, &authority.file, None, &["get", "a"]);
    assert!(read && text == "a\nb\n", "{text}");
}
