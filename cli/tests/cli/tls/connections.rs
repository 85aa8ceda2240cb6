//! The connections that SECURITY.md lists: none is plain text or unverified once TLS is configured
//! for it. The ports of the proxy and of the witness are tested with those programs.

use std::io::Read;
use std::net::TcpListener;
use std::process::Command;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

use super::use_https;
use crate::common::authority::Authority;
use crate::common::{
    Client, Cluster, Member, PATIENCE, Process, Profile, SYNOD, eventually, free_ports, synod,
    until,
};

/// The first byte of a TLS handshake.
const HANDSHAKE: u8 = 0x16;

/// A server with a certificate for the right host, from a CA that nobody trusts.
struct Impostor {
    listener: TcpListener,
    config: Arc<ServerConfig>,
}

impl Impostor {
    fn at(port: u16) -> Impostor {
        let directory = tempfile::tempdir().expect("a directory");
        let [certificate, key] =
            Authority::new(directory.path(), "other").sign(directory.path(), "impostor");
        let chain = vec![CertificateDer::from_pem_file(certificate).expect("a certificate")];
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_file(key).expect("a key"))
            .expect("a pair");
        let listener =
            eventually("the port is free", || TcpListener::bind(("127.0.0.1", port)).ok());
        listener.set_nonblocking(true).expect("a socket");
        Impostor { listener, config: Arc::new(config) }
    }

    /// Serves connections until one has refused the certificate. None may send anything but a TLS
    /// handshake.
    #[track_caller]
    fn is_refused_by(&self, who: &str) {
        until(&format!("{who} refuses the certificate"), || {
            let Ok((socket, _)) = self.listener.accept() else { return false };
            socket.set_nonblocking(false).expect("a socket");
            socket.set_read_timeout(Some(PATIENCE)).expect("a socket");
            let mut first = [0];
            let Ok(1) = socket.peek(&mut first) else { return false };
            assert_eq!(first[0], HANDSHAKE, "{who} sends plain text");
            let session = ServerConnection::new(self.config.clone()).expect("a session");
            match StreamOwned::new(session, socket).read(&mut first) {
                Ok(count) => {
                    assert_eq!(count, 0, "{who} trusts the impostor");
                    false
                }
                Err(error) => error.to_string().contains("received fatal alert"),
            }
        });
    }
}

/// Every program that dials verifies the server before it sends anything.
#[test]
fn nobody_talks_to_an_impostor() {
    let directory = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(directory.path(), "ours");
    let [certificate, key] = authority.sign(directory.path(), "member");
    let keys = directory.path().join("keys").display().to_string();
    assert!(synod(&["keygen", "--into", &keys, "a", "b", "c", "d"]).0);
    let closed = free_ports(3).iter().map(|port| format!(",127.0.0.1:{port}")).collect::<String>();
    let serve = "serve --name=a --listen-client-urls=http://127.0.0.1:0 \
                 --advertise-client-urls=http://127.0.0.1:0";
    let plain_peers = "--listen-peer-urls=http://OWN --initial-advertise-peer-urls=http://OWN";
    let peer_files = "--peer-cert-file=CERT --peer-key-file=KEY --peer-trusted-ca-file=CA";
    let peers = format!(
        "{serve} {peer_files} --listen-peer-urls=https://OWN \
         --initial-advertise-peer-urls=https://OWN --initial-cluster=a=https://OWN,b=https://THERE"
    );
    let discovery = "--discovery-token=t --discovery-cacert=CA --discovery-endpoints=THERE";
    for line in [
        "get a --endpoints=https://THERE --user=root:secret".to_owned(),
        // The flags alone ask for TLS.
        "put a b --endpoints=THERE --cacert=CA".to_owned(),
        "top --once --endpoints=THERE --cacert=CA".to_owned(),
        "snapshot save saved.db --endpoints=THERE --cacert=CA".to_owned(),
        format!("scale a=https://THERE {peer_files}"),
        format!(
            "proxy --endpoints=THERE{closed} --cacert=CA --pbft-peers-keys={keys}/pbft.keys \
             --listen-client-urls=http://OWN"
        ),
        peers.clone(),
        format!("{peers} --initial-cluster-state=existing --auto-replace"),
        format!("{serve} {plain_peers} {discovery}"),
        format!("{serve} {plain_peers} --backup-url=https://THERE/backup"),
    ] {
        let ports = free_ports(2);
        let impostor = Impostor::at(ports[0]);
        let words = line.split(' ').map(|word| {
            word.replace("THERE", &format!("127.0.0.1:{}", ports[0]))
                .replace("OWN", &format!("127.0.0.1:{}", ports[1]))
                .replace("=CERT", &format!("={certificate}"))
                .replace("=KEY", &format!("={key}"))
                .replace("=CA", &format!("={}", authority.file.display()))
        });
        let home = tempfile::tempdir().expect("a directory");
        let _process = Process::start(Command::new(SYNOD).args(words).current_dir(&home));
        impostor.is_refused_by(&line);
    }
    // Only a pair uses its witness.
    let port = free_ports(1)[0];
    let impostor = Impostor::at(port);
    let url = format!("--witness-url=https://127.0.0.1:{port}");
    let trusted = format!("--witness-trusted-ca-file={}", authority.file.display());
    let pair = Cluster::prepare_in(Profile::Loopback, 2, &[&url, &trusted]);
    pair.start_all();
    impostor.is_refused_by("a member with a witness");
}

/// No port of a member with TLS serves plain text, or a client without a certificate.
#[test]
fn no_port_serves_a_stranger() {
    let cluster = Cluster::prepare_in(Profile::Loopback, 1, &[]);
    let member = &cluster.members[0];
    let authority = Authority::new(cluster.directory(), "ours");
    let [certificate, key] = authority.sign(cluster.directory(), "member");
    let further = free_ports(2);
    use_https(member);
    member.add_flags([
        format!("--listen-client-http-urls=https://127.0.0.1:{}", further[0]),
        format!("--listen-metrics-urls=https://127.0.0.1:{}", further[1]),
    ]);
    for port in ["", "peer-"] {
        member.add_flags([
            format!("--{port}cert-file={certificate}"),
            format!("--{port}key-file={key}"),
            format!("--{port}trusted-ca-file={}", authority.file.display()),
        ]);
    }
    member.start();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&authority.file).expect("a CA")).expect("a CA");
    let anonymous = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    for port in [member.client, member.peer, further[0], further[1]] {
        let plain = eventually("the port answers", || Client::at(port).get("/version").ok());
        assert!(plain.status == 400 && plain.text().contains("speaks TLS"), "port {port}");
        until("the port demands a certificate", || {
            let outcome = Client::at(port).with_tls(anonymous.clone()).get("/version");
            let Err(error) = outcome else { panic!("port {port} serves without a certificate") };
            error.to_string().contains("CertificateRequired")
        });
    }
}

/// Starts members that speak plain text, and have their certificates already.
fn ready_for_tls(count: usize) -> Cluster {
    let cluster = Cluster::prepare_in(Profile::Loopback, count, &[]);
    let authority = Authority::new(cluster.directory(), "ours");
    let [certificate, key] = authority.sign(cluster.directory(), "member");
    for member in &cluster.members {
        member.add_flags([
            format!("--peer-cert-file={certificate}"),
            format!("--peer-key-file={key}"),
            format!("--peer-trusted-ca-file={}", authority.file.display()),
        ]);
    }
    cluster.start_all();
    cluster.await_ready();
    cluster
}

fn tls_url(member: &Member) -> String {
    format!("https://127.0.0.1:{}", member.peer)
}

/// Gives a member its `https` URL in the member list. The cluster must keep serving.
fn update(member: &Member) {
    let id = member.status().expect("a status").header.expect("a header").member_id;
    let request = json!({ "ID": id.to_string(), "peerURLs": [tls_url(member)] });
    until("the member is updated", || {
        member.client().call("/v3/cluster/member/update", &request).is_ok()
    });
    until("it takes a write", || member.client().put("key", "updated").is_ok());
}

/// Restarts a member with TLS on its peer port. Its `--initial-...` flags keep their `http` URLs.
fn restart_with_tls(member: &Member) {
    member.terminate();
    member.start_with(&format!("--listen-peer-urls={}", tls_url(member)));
    until("it takes a write", || member.client().put("key", "restarted").is_ok());
}

/// After a move to TLS, a stopped member is never dialled in plain text: neither at the URL in its
/// flags, nor at the one in the others' flags, nor at the one in a log that is replayed.
#[test]
fn no_plain_url_survives_the_move_to_tls() {
    let cluster = ready_for_tls(3);
    for member in &cluster.members {
        update(member);
        restart_with_tls(member);
    }
    cluster.members[2].terminate();
    let impostor = Impostor::at(cluster.members[2].peer);
    // The pauses between these attempts span the first rounds of a member's other requests.
    (0..10).for_each(|_| impostor.is_refused_by("a running member"));
    cluster.members[0].kill();
    cluster.revive(0);
    (0..16).for_each(|_| impostor.is_refused_by("a restarted member"));
}

/// As with etcd, all members can be updated before the first is restarted. A pair needs both.
#[test]
fn all_members_are_updated_and_then_restarted() {
    let cluster = ready_for_tls(2);
    cluster.members.iter().for_each(update);
    cluster.members.iter().for_each(restart_with_tls);
}
