//! The certificate chains of `tests/data/etcd/certificates/`, and what a running member does with one
//! of them.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig, ServerConnection, StreamOwned, version};
use serde_json::{Value, json};
use synod_rig::Program;

use super::use_https;
use crate::common::{Client, Cluster, PATIENCE, until};

pub(crate) fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/etcd/certificates")
}

static CHAINS: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_slice(&fs::read(directory().join("chains.json")).expect("chains.json"))
        .expect("JSON")
});

/// A file in PEM.
pub(crate) fn file(name: &str) -> &'static str {
    CHAINS["files"][name].as_str().unwrap_or_else(|| panic!("chains.json lacks {name}"))
}

/// A chain with its key, and the settings of the member that it is presented to.
#[derive(Clone, Copy)]
pub(crate) struct Case(&'static Value);

impl Case {
    pub(crate) fn all() -> Vec<Case> {
        CHAINS["cases"].as_array().expect("cases").iter().map(Case).collect()
    }

    pub(crate) fn named(name: &str) -> Case {
        Case::all().into_iter().find(|case| case.name() == name).expect(name)
    }

    /// The member's own certificate, which every case admits.
    fn control() -> Case {
        static CONTROL: LazyLock<Value> =
            LazyLock::new(|| json!({ "chain": ["member.pem"], "key": "member.key" }));
        Case(&CONTROL)
    }

    pub(crate) fn name(self) -> &'static str {
        self.0["name"].as_str().expect("a name")
    }

    /// The files of a field, one after the other.
    pub(crate) fn pem(self, field: &str) -> String {
        let names =
            self.0[field].as_array().map_or(std::slice::from_ref(&self.0[field]), Vec::as_slice);
        names.iter().filter_map(Value::as_str).map(file).collect()
    }

    fn identity(self) -> Arc<SingleCertAndKey> {
        let chain =
            CertificateDer::pem_slice_iter(self.pem("chain").as_bytes()).flatten().collect();
        let key = PrivateKeyDer::from_pem_slice(self.pem("key").as_bytes()).expect("a key");
        Arc::new(
            CertifiedKey::new(chain, any_supported_type(&key).expect("a supported key")).into(),
        )
    }

    fn versions(self) -> [&'static rustls::SupportedProtocolVersion; 1] {
        [if self.0["tls"] == "1.2" { &version::TLS12 } else { &version::TLS13 }]
    }

    /// Whether a port answers `GET /version` to this chain.
    pub(crate) fn is_admitted(self, port: u16) -> bool {
        // Some refusals only close the connection, as a timeout on a busy machine does.
        (0..3).find_map(|_| self.ask(port)).unwrap_or(false)
    }

    fn ask(self, port: u16) -> Option<bool> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(CertificateDer::from_pem_slice(
            file("members.pem").as_bytes(),
        ));
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_protocol_versions(&self.versions())
            .expect("a version")
            .with_root_certificates(roots)
            .with_client_cert_resolver(self.identity());
        let response = Client::at(port).with_tls(config).get("/version");
        verdict(response.map(|response| assert_eq!(response.status, 200)))
    }

    /// Writes the member's files, and returns the flags that name them.
    fn flags(self, directory: &Path) -> Vec<String> {
        let write = |name: &str, bytes: &[u8]| {
            fs::write(directory.join(name), bytes).expect("written");
            directory.join(name).display().to_string()
        };
        let certificate = write("member.pem", file("member.pem").as_bytes());
        let key = write("member.key", file("member.key").as_bytes());
        let trusted = write("trusted.pem", (self.pem("trusted") + file("members.pem")).as_bytes());
        let mut flags = Vec::new();
        for port in ["", "peer-"] {
            flags.extend([
                format!("--{port}cert-file={certificate}"),
                format!("--{port}key-file={key}"),
            ]);
            flags.extend([
                format!("--{port}trusted-ca-file={trusted}"),
                format!("--{port}client-cert-auth"),
            ]);
        }
        for port in ["client", "peer"] {
            if let Ok(list) =
                CertificateRevocationListDer::from_pem_slice(self.pem("crl").as_bytes())
            {
                flags.push(format!("--{port}-crl-file={}", write("list.crl", &list)));
            }
            if let Some(host) = self.0["allowed_hostname"].as_str() {
                flags.push(format!("--{port}-cert-allowed-hostname={host},member"));
            }
        }
        flags.extend(
            self.0["allowed_cn"]
                .as_str()
                .map(|name| format!("--peer-cert-allowed-cn={name},member")),
        );
        flags
    }

    /// Prepares a member of `program`, Synod or etcd. Its certificates are in the cluster's
    /// directory.
    fn prepare(self, program: &Program) -> Cluster {
        let cluster = Cluster::of(program.clone(), 1);
        use_https(&cluster.members[0]);
        cluster.members[0].add_flags(self.flags(cluster.directory()));
        cluster
    }

    /// Starts a member alone, and waits until both of its ports admit somebody; `None` if it
    /// refuses to start.
    pub(crate) fn serve(self, program: &Program) -> Option<Cluster> {
        let cluster = self.prepare(program);
        let member = &cluster.members[0];
        member.start();
        until(self.name(), || {
            member.take_exit().is_some()
                || [member.client, member.peer]
                    .iter()
                    .all(|port| Case::control().is_admitted(*port))
        });
        member.is_running().then_some(cluster)
    }

    /// Whether a member that dials a peer with this chain sends its request.
    pub(crate) fn is_dialled(self, program: &Program) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        listener.set_nonblocking(true).expect("a socket");
        let cluster = self.prepare(program);
        let member = &cluster.members[0];
        let other = listener.local_addr().expect("bound");
        member.add_flags([format!(
            "--initial-cluster=m0=https://127.0.0.1:{},other=https://{other}",
            member.peer
        )]);
        member.start_with("--initial-cluster-state=existing");
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_protocol_versions(&self.versions())
            .expect("a version")
            .with_no_client_auth()
            .with_cert_resolver(self.identity());
        let (config, mut outcome) = (Arc::new(config), None);
        // A member that has run into its timeout dials again.
        until(self.name(), || {
            let has_exited = member.take_exit().is_some();
            if let Ok((socket, _)) = listener.accept() {
                let session = ServerConnection::new(config.clone()).expect("a session");
                outcome =
                    verdict(receives(StreamOwned::new(session, with_timeout(socket)), b"GET /"));
            }
            outcome.is_some() || has_exited
        });
        outcome.unwrap_or(false)
    }
}

fn with_timeout(socket: TcpStream) -> TcpStream {
    socket.set_nonblocking(false).and(socket.set_nodelay(true)).expect("a socket");
    socket.set_read_timeout(Some(PATIENCE)).expect("a socket");
    socket
}

fn receives(mut stream: impl Read, expected: &[u8]) -> io::Result<()> {
    let mut received = vec![0; expected.len()];
    stream.read_exact(&mut received)?;
    assert_eq!(String::from_utf8_lossy(&received), String::from_utf8_lossy(expected));
    Ok(())
}

/// Whether an exchange was admitted, or refused by an alert; `None` if the connection just ended.
fn verdict(exchange: io::Result<()>) -> Option<bool> {
    let Err(error) = exchange else { return Some(true) };
    assert!(
        ![ErrorKind::WouldBlock, ErrorKind::TimedOut].contains(&error.kind()),
        "no answer in time"
    );
    matches!(error.get_ref()?.downcast_ref(), Some(rustls::Error::AlertReceived(_)))
        .then_some(false)
}
