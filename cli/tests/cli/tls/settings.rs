//! What the flags for TLS do to a running member: users from certificates, reloaded revocation
//! lists, generated certificates, and the host whitelist.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use synod_rig::Program;

use super::chains::{Case, file};
use super::{synod, url};
use crate::common::authority::Authority;
use crate::common::{Client, Cluster, SYNOD, free_ports, until};

/// Starts one member that also listens for clients at an `https` URL, which is returned.
fn with_tls_port(directory: &Path, ca: &Authority, flags: &[&str]) -> (Cluster, String) {
    let [certificate, key] = ca.sign(directory, "server");
    let cluster = Cluster::prepare(1, flags);
    let secure = format!("https://127.0.0.1:{}", free_ports(1)[0]);
    let member = &cluster.members[0];
    let listen = format!("--listen-client-urls=http://127.0.0.1:{},{secure}", member.client);
    member.add_flags([listen, format!("--cert-file={certificate}"), format!("--key-file={key}")]);
    member.start();
    until("TLS is served", || {
        synod(&secure, &ca.file, Some(&[certificate.clone(), key.clone()]), &["get", "a"]).0
    });
    (cluster, secure)
}

/// The common name of a certificate is a user only with --client-cert-auth.
#[test]
fn common_names_need_client_cert_auth() {
    for is_user in [false, true] {
        let directory = tempfile::tempdir().expect("a directory");
        let ca = Authority::new(directory.path(), "ours");
        let flags = [
            format!("--trusted-ca-file={}", ca.file.display()),
            format!("--client-cert-auth={is_user}"),
        ];
        let (_cluster, endpoint) =
            with_tls_port(directory.path(), &ca, &[&flags[0], &flags[1], "--bcrypt-cost=4"]);
        let root = ca.sign(directory.path(), "root");
        let run = |words: &[&str]| synod(&endpoint, &ca.file, Some(&root), words);
        assert!(run(&["user", "add", "root:secret"]).0 && run(&["auth", "enable"]).0);
        let (is_served, text) = run(&["get", "a"]);
        assert!(is_served == is_user && text.contains("user name is empty") != is_user, "{text}");
        assert!(run(&["get", "a", "--user=root:secret"]).0);
    }
}

/// --host-whitelist applies to plain text only.
#[test]
fn the_host_whitelist_is_for_plain_text() {
    let directory = tempfile::tempdir().expect("a directory");
    let ca = Authority::new(directory.path(), "ours");
    let (cluster, endpoint) =
        with_tls_port(directory.path(), &ca, &["--host-whitelist=listed.example"]);
    let status = |client: Client| {
        client.with_header("Host", "other.example").get("/version").expect("an answer").status
    };
    assert_eq!(status(cluster.members[0].client()), 421);
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::from_pem_file(&ca.file));
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions();
    let config = builder.expect("versions").with_root_certificates(roots).with_no_client_auth();
    let port = endpoint.rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port");
    assert_eq!(status(Client::at(port).with_tls(config)), 200);
}

/// While the revocation list cannot be read, nobody is admitted. A new one counts although the key
/// file is broken.
#[test]
fn an_unreadable_revocation_list_admits_nobody() {
    let (empty, revoked) = (Case::named("CRL: empty"), Case::named("CRL: lists the leaf"));
    let cluster = empty.serve(&Program::synod(SYNOD)).expect("it starts");
    let member = &cluster.members[0];
    let admitted = |case: Case| [member.client, member.peer].map(|port| case.is_admitted(port));
    assert_eq!(admitted(revoked), [true; 2]);
    let list = cluster.directory().join("list.crl");
    let whole = fs::read(&list).expect("read");
    // A second list in DER, or under a label that PEM readers skip.
    let mixed = [empty.pem("crl").as_bytes(), b"\x30\x03\x02\x01\x01"].concat();
    let mislabeled = empty.pem("crl") + &revoked.pem("crl").replace("X509 CRL", "CRL");
    for damaged in [&b""[..], b"no list", &whole[..whole.len() - 1], &mixed, mislabeled.as_bytes()]
    {
        fs::write(&list, damaged).expect("written");
        assert_eq!(admitted(empty), [false; 2]);
    }
    fs::remove_file(&list).expect("removed");
    assert_eq!(admitted(empty), [false; 2]);
    member.await_log("until the revocation list is repaired");
    fs::write(cluster.directory().join("member.key"), "").expect("written");
    fs::write(&list, revoked.pem("crl")).expect("written");
    assert_eq!((admitted(empty), admitted(revoked)), ([true; 2], [false; 2]));
}

/// Commands present a certificate of version 1, and say why one is refused, without a library's
/// names for it.
#[test]
fn commands_present_and_explain_certificates() {
    let case = Case::named("leaf: version 1");
    let cluster = case.serve(&Program::synod(SYNOD)).expect("it starts");
    let member = &cluster.members[0];
    let get = |chain: &str, key: &str| {
        let identity = [("own.pem", chain), ("own.key", key)].map(|(name, text)| {
            fs::write(cluster.directory().join(name), text).expect("written");
            cluster.directory().join(name).display().to_string()
        });
        synod(
            &url(member),
            &cluster.directory().join("trusted.pem"),
            Some(&identity),
            &["get", "a"],
        )
    };
    until("a read with version 1", || get(&case.pem("chain"), &case.pem("key")).0);
    for (chain, key, why) in [
        (
            file("weak.pem"),
            file("weak.key"),
            "has an RSA key of 1024 bits: issue it again with a new key",
        ),
        (
            file("member.pem"),
            file("weak.key"),
            "the key is damaged or not supported: use RSA with 2048",
        ),
        (file("member.pem"), &case.pem("key"), "do not match"),
        (
            &Case::named("leaf: expired").pem("chain"),
            &case.pem("key"),
            "remote error: tls: expired certificate",
        ),
    ] {
        let (is_served, text) = get(chain, key);
        assert!(!is_served && text.contains(why), "{why}: {text}");
    }
}

/// Members with generated certificates form a cluster.
#[test]
fn generated_certificates_form_a_cluster() {
    let cluster = Cluster::prepare(2, &["--peer-auto-tls"]);
    for member in &cluster.members {
        let is_peer =
            |flag: &String| flag.contains("peer-urls") || flag.starts_with("--initial-cluster=");
        let flags = member
            .flags()
            .into_iter()
            .filter(is_peer)
            .map(|flag| flag.replace("http://", "https://"));
        member.add_flags(flags);
        member.start();
    }
    cluster.await_ready();
    cluster.members[0].client().put("key", "value").expect("a put");
}

/// Members get their certificates before they listen with TLS: they serve, warn, and report when
/// those expire.
#[test]
fn plain_peers_may_have_their_certificates() {
    let directory = tempfile::tempdir().expect("a directory");
    let ca = Authority::new(directory.path(), "ours");
    let [certificate, key] = ca.sign(directory.path(), "peer");
    let trusted = ca.file.display().to_string();
    let cluster = Cluster::start(
        2,
        &[
            "--peer-client-cert-auth",
            "--peer-cert-file",
            &certificate,
            "--peer-key-file",
            &key,
            "--peer-trusted-ca-file",
            &trusted,
        ],
    );
    let member = &cluster.members[0];
    member.await_log("whoever reaches it needs no certificate");
    let expiry = |file: &str| {
        member
            .metric(&format!("synod_certificate_expiry_timestamp_seconds{{file=\"{file}\"}}"))
            .expect(file)
    };
    let now = std::time::UNIX_EPOCH.elapsed().expect("a clock").as_secs();
    assert!(expiry(&trusted) > now);
    let expired = Case::named("leaf: expired");
    fs::write(&certificate, expired.pem("chain")).expect("written");
    assert!(expiry(&certificate) > now, "without its key, the new certificate is not in use");
    fs::write(&key, expired.pem("key")).expect("written");
    assert!(expiry(&certificate) < now);
}
