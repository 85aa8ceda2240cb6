//! TLS as operators use it: members that encrypt their connections, clients with certificates, and
//! certificates that are replaced while clients write.

pub(crate) mod chains;
mod connections;
mod matrix;
mod settings;

use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use crate::common::authority::Authority;
use crate::common::{Cluster, Member, SYNOD, ended, until};

/// Changes all URLs in a member's flags to `https`.
fn use_https(member: &Member) {
    member.configure(|launch| {
        launch.flags.iter_mut().for_each(|flag| *flag = flag.replace("http://", "https://"))
    });
}

/// The client URL of a member that [uses `https`](use_https).
fn url(member: &Member) -> String {
    format!("https://{}", member.endpoint())
}

/// Starts members with TLS on both ports.
fn start(count: usize, authority: &Authority, [certificate, key]: &[String; 2]) -> Cluster {
    let cluster = Cluster::prepare(count, &["--peer-cert-allowed-cn=server"]);
    for member in &cluster.members {
        use_https(member);
        for port in ["", "peer-"] {
            member.add_flags([
                format!("--{port}client-cert-auth"),
                format!("--{port}cert-file={certificate}"),
                format!("--{port}key-file={key}"),
                format!("--{port}trusted-ca-file={}", authority.file.display()),
            ]);
        }
    }
    cluster.start_all();
    cluster
}

/// Runs a `synod` command; whether it went well, and what it printed.
fn synod(
    endpoint: &str,
    authority: &Path,
    identity: Option<&[String; 2]>,
    words: &[&str],
) -> (bool, String) {
    let mut command = Command::new(SYNOD);
    command
        .args(words)
        .args(["--endpoints", endpoint, "--command-timeout=5s"])
        .arg("--cacert")
        .arg(authority);
    if let Some([certificate, key]) = identity {
        command.args(["--cert", certificate, "--key", key]);
    }
    let (status, text) = ended(&mut command);
    (status.success(), text)
}

/// A client that speaks TLS to a plain port is told to check its scheme.
#[test]
fn tls_to_a_plain_port_names_the_scheme() {
    let cluster = Cluster::start(1, &[]);
    let authority = Authority::new(cluster.directory(), "ours");
    let (served, text) = synod(&url(&cluster.members[0]), &authority.file, None, &["get", "a"]);
    assert!(!served && text.contains("check the scheme in --endpoints"), "{text}");
}

/// Members agree over TLS. A client with a certificate is served, and every other one learns why it
/// is not.
#[test]
fn who_has_a_certificate_is_served() {
    let folder = tempfile::tempdir().expect("a folder");
    let (ours, others) =
        (Authority::new(folder.path(), "ours"), Authority::new(folder.path(), "others"));
    let server = ours.sign(folder.path(), "server");
    let (alice, stranger) =
        (ours.sign(folder.path(), "alice"), others.sign(folder.path(), "stranger"));
    let cluster = start(3, &ours, &server);
    let members = &cluster.members;
    for member in members {
        until("a put over TLS", || {
            synod(&url(member), &ours.file, Some(&alice), &["put", "a", "b"]).0
        });
    }
    let (read, text) = synod(&url(&members[2]), &ours.file, Some(&alice), &["get", "a"]);
    assert!(read && text == "a\nb\n", "{text}");

    let endpoint = &url(&members[1]);
    until("top has the metrics, and names the certificate", || {
        let (_, text) =
            synod(endpoint, &ours.file, Some(&alice), &["top", "--once", "--every=0.1", "-w=json"]);
        text.contains(r#""keys":"1""#) && text.contains(r#""user":"alice""#)
    });
    let plain = endpoint.replace("https", "http");
    // This address also leads to the member, but its certificate does not list it.
    let unlisted = format!("https://0.0.0.0:{}", members[1].client);
    for (endpoint, authority, identity, why) in [
        (endpoint, &ours, None, "certificate"),
        (endpoint, &ours, Some(&stranger), "remote error: tls: unknown certificate authority"),
        (endpoint, &ours, Some(&stranger), "does not trust the CA of --cert"),
        (endpoint, &others, Some(&alice), "signed by an unknown CA"),
        (endpoint, &others, Some(&alice), "set --cacert"),
        (&plain, &ours, Some(&alice), "change the scheme"),
        (&plain, &ours, Some(&alice), "this port speaks TLS"),
        (&unlisted, &ours, Some(&alice), "use one of the certificate's hosts"),
    ] {
        let (served, text) = synod(endpoint, &authority.file, identity, &["get", "a"]);
        assert!(!served && text.to_lowercase().contains(&why.to_lowercase()), "{why}: {text}");
    }

    // Silent connections, and handshakes that stop after their first bytes, do not delay other
    // connections.
    let silent: Vec<_> = (0..300)
        .map(|number| {
            let mut stream =
                TcpStream::connect(("127.0.0.1", members[1].client)).expect("accepted");
            if number % 2 == 0 {
                stream.write_all(&[0x16, 3, 1, 2, 0, 1]).expect("written");
            }
            stream
        })
        .collect();
    assert!(synod(endpoint, &ours.file, Some(&alice), &["get", "a"]).0);
    for stream in &silent[..2] {
        stream.set_nonblocking(true).expect("an option");
        let state = stream.peek(&mut [0]).map_err(|error| error.kind());
        assert_eq!(
            state,
            Err(ErrorKind::WouldBlock),
            "the read has waited for this connection's timeout"
        );
    }
}

/// A certificate is replaced while 16 connections write: new connections see it, and no request
/// fails.
#[cfg(feature = "lab")]
#[test]
fn certificates_are_replaced_while_clients_write() {
    use crate::common::{Process, Signal};

    let folder = tempfile::tempdir().expect("a folder");
    let (former, next) =
        (Authority::new(folder.path(), "former"), Authority::new(folder.path(), "next"));
    let (server, alice) =
        (former.sign(folder.path(), "server"), former.sign(folder.path(), "alice"));
    let cluster = start(1, &former, &server);
    let members = &cluster.members;
    let member = &members[0];
    until("a put over TLS", || {
        synod(&url(member), &former.file, Some(&alice), &["put", "a", "b"]).0
    });
    let mut load = Process::piped(
        Command::new(SYNOD)
            .args([
                "bench",
                "load",
                "--connections=16",
                "--streams=1",
                "--warmup=0",
                "--seconds=3600",
                "--json",
            ])
            .args([
                "--endpoints",
                &url(member),
                "--cert",
                &alice[0],
                "--key",
                &alice[1],
                "--cacert",
            ])
            .arg(&former.file),
    );
    let await_writes = |trusted: &Authority| {
        let revision = || {
            let (_, text) =
                synod(&url(member), &trusted.file, Some(&alice), &["get", "a", "-w", "json"]);
            let answer: serde_json::Value = serde_json::from_str(&text).expect(&text);
            answer["header"]["revision"].as_i64().expect("a revision")
        };
        let before = revision();
        until("the load writes", || revision() > before + 100);
    };
    await_writes(&former);
    // Another authority vouches for the new one: who trusts only that one can connect from now on.
    let folder_of_next = folder.path().join("next");
    std::fs::create_dir(&folder_of_next).expect("a folder");
    let replaced = next.sign(&folder_of_next, "server");
    for (from, to) in replaced.iter().zip(&server) {
        std::fs::copy(from, to).expect("copied");
    }
    await_writes(&next);
    let (served, text) = synod(&url(member), &former.file, Some(&alice), &["get", "a"]);
    assert!(!served && text.contains("signed by an unknown CA"), "{text}");
    load.signal(Signal::INT);
    let (status, report) = load.finish();
    assert!(status.success(), "{report} {}", member.log());
    let report: serde_json::Value = serde_json::from_str(&report).expect("a report");
    let first = if report.is_array() { &report[0] } else { &report };
    assert_eq!(
        (&first["failed"], first["succeeded"] == 0),
        (&serde_json::json!(0), false),
        "{report}"
    );
}

/// Long responses are encrypted on other threads, between short ones that are not.
#[cfg(feature = "lab")]
#[test]
fn long_values_are_read() {
    let folder = tempfile::tempdir().expect("a folder");
    let ours = Authority::new(folder.path(), "ours");
    let (server, alice) = (ours.sign(folder.path(), "server"), ours.sign(folder.path(), "alice"));
    let cluster = start(1, &ours, &server);
    let members = &cluster.members;
    let run = |words: &[&str]| synod(&url(&members[0]), &ours.file, Some(&alice), words);
    until("a put over TLS", || run(&["put", "a", "b"]).0);
    let load = "bench load get --fill --keys=10 --value-bytes=16..1500000 --connections=3 --streams=2 --warmup=0 --requests=200 --seconds=3600 --json";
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
    let cluster = Cluster::prepare(1, &["--cert-file", &certificate, "--key-file", &key]);
    let [plain, secure] =
        ["http", "https"].map(|scheme| format!("{scheme}://{}", cluster.endpoints()));
    cluster.members[0].start_with(&format!("--listen-client-urls={plain},{secure}"));
    until("a put over TLS", || synod(&secure, &authority.file, None, &["put", "a", "b"]).0);
    let (read, text) = synod(&plain, &authority.file, None, &["get", "a"]);
    assert!(read && text == "a\nb\n", "{text}");
}
