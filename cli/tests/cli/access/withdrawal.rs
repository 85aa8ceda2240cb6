//! A changed password ends its tokens, and a revoked certificate its connections.

use std::fs;
use std::io::{BufRead, ErrorKind};
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, IsCa,
    KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;

use crate::common::{Client, Cluster, Member, Profile, base64, eventually, until};

fn token(member: &Member, password: &str) -> String {
    let login = json!({ "name": "root", "password": password });
    let reply =
        eventually("root logs in", || member.client().call("/v3/auth/authenticate", &login).ok());
    reply["token"].as_str().expect("a token").to_owned()
}

/// Asserts that a token can do nothing, whatever the method demands.
#[track_caller]
fn assert_ended(member: &Member, token: &str) {
    let request = json!({ "name": "root", "password": "third", "key": base64("k"), "TTL": 60 });
    for path in [
        "kv/range",
        "maintenance/snapshot",
        "maintenance/status",
        "auth/user/changepw",
        "auth/user/list",
        "auth/disable",
        "cluster/member/list",
        "lease/grant",
        "lease/leases",
        "lease/keepalive",
    ] {
        let mut client = member.client().with_header("Authorization", token);
        let reply =
            client.post(&format!("/v3/{path}"), request.to_string()).expect("a reply").text();
        let is_refused = ["invalid auth token", "revision of auth store is old"]
            .iter()
            .any(|refusal| reply.contains(refusal));
        assert!(is_refused, "{path}: {reply}");
    }
}

/// Both kinds of token end with their password, and so do their watches. Other changes of users end
/// neither a watch nor root's administration.
#[test]
fn tokens_end_with_their_password() {
    let key = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&key, "shared").expect("written");
    let signed = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.path().display());
    for kind in ["--auth-token=simple", &signed] {
        let flags = [kind, "--bcrypt-cost=4", "--root-password=first", "--snapshot-count=2"];
        let cluster = Cluster::prepare(1, &[&flags[..], &["--snapshot-bytes=1"]].concat());
        let member = &cluster.members[0];
        member.start();
        let with = |token: &str| member.client().with_header("Authorization", token);
        let old = token(member, "first");
        let mut watch = with(&old).watch(&json!({ "key": base64("k") }));
        watch.next_with("created");

        let anna = json!({ "name": "anna", "password": "hers" });
        with(&old).call("/v3/auth/user/add", &anna).expect("a user");
        with(&old).call("/v3/auth/user/changepw", &anna).expect("another user's password");
        with(&token(member, "first")).put("k", "before").expect("a put");
        watch.next_with(&base64("before"));

        let change = json!({ "name": "root", "password": "second" });
        with(&old).call("/v3/auth/user/changepw", &change).expect("a change");
        let new = token(member, "second");
        for _ in 0..5 {
            with(&new).put("k", "after").expect("a put");
        }
        let next = watch.next_with("result");
        assert!(next.contains("canceled") && next.contains("invalid auth token"), "{next}");
        assert_ended(member, &old);

        // The change is in a snapshot by now, so the member does not apply it again.
        member.kill();
        member.start();
        with(&token(member, "second")).put("k", "restarted").expect("a put");
        assert_ended(member, &old);
    }
}

/// A CA whose certificates have known serial numbers.
struct Issuer(CertifiedIssuer<'static, KeyPair>);

impl Issuer {
    fn new() -> Issuer {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CommonName, "ca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        Issuer(CertifiedIssuer::self_signed(params, key).expect("signed"))
    }

    fn sign(&self, serial: u64) -> (rcgen::Certificate, KeyPair) {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a host");
        params.serial_number = Some(serial.into());
        let key = KeyPair::generate().expect("a key");
        (params.signed_by(&key, &self.0).expect("signed"), key)
    }

    fn revoke(&self, cluster: &Cluster, serials: &[u64]) {
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2100, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let [new, path] = ["new.crl", "list.crl"].map(|name| cluster.directory().join(name));
        fs::write(&new, list.signed_by(&self.0).expect("signed").der()).expect("written");
        fs::rename(new, path).expect("renamed");
    }

    /// Starts members whose serial numbers count from 1, with TLS and the list on both ports.
    fn start(&self, count: usize) -> Cluster {
        let cluster = Cluster::prepare_in(Profile::Loopback, count, &[]);
        self.revoke(&cluster, &[]);
        let write = |name: String, text: String| {
            let path = cluster.directory().join(name);
            fs::write(&path, text).expect("written");
            path.display().to_string()
        };
        let ca = write("ca.pem".to_owned(), self.0.pem());
        let list = cluster.directory().join("list.crl").display().to_string();
        for (member, serial) in cluster.members.iter().zip(1..) {
            let (certificate, key) = self.sign(serial);
            let certificate = write(format!("{serial}.pem"), certificate.pem());
            let key = write(format!("{serial}.key"), key.serialize_pem());
            member.configure(|launch| {
                launch.flags.iter_mut().for_each(|flag| *flag = flag.replace("http://", "https://"))
            });
            for (port, list_flag) in [("", "client-crl-file"), ("peer-", "peer-crl-file")] {
                member.add_flags([
                    format!("--{port}cert-file={certificate}"),
                    format!("--{port}key-file={key}"),
                    format!("--{port}trusted-ca-file={ca}"),
                    format!("--{list_flag}={list}"),
                ]);
            }
            member.start();
        }
        until("the cluster writes", || self.client(&cluster.members[0], 100).put("k", "v").is_ok());
        cluster
    }

    fn client(&self, member: &Member, serial: u64) -> Client {
        let (certificate, key) = self.sign(serial);
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).expect("a CA");
        let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![certificate.der().clone()], key);
        Client::at(member.client).with_tls(config.expect("a pair"))
    }
}

/// An idle watch ends, although no handshake makes the member read the list. A list that cannot be
/// read ends nothing, and other clients' watches continue.
#[test]
fn a_revoked_client_loses_its_watch() {
    let issuer = Issuer::new();
    let cluster = issuer.start(1);
    let member = &cluster.members[0];
    let create = json!({ "key": base64("k") });
    let mut kept = issuer.client(member, 101).watch(&create);
    kept.next_with("created");
    let mut lost =
        issuer.client(member, 102).open("/v3/watch", &json!({ "create_request": create }));
    lost.read_line(&mut String::new()).expect("the watch is created");

    fs::write(cluster.directory().join("list.crl"), "damaged").expect("written");
    member.await_log("the changed revocation list cannot be used");
    issuer.revoke(&cluster, &[102]);
    let end = lost.read_line(&mut String::new()).map_err(|error| error.kind());
    let is_open = matches!(end, Ok(1..) | Err(ErrorKind::WouldBlock | ErrorKind::TimedOut));
    assert!(!is_open, "{end:?}");
    issuer.client(member, 100).put("k", "later").expect("a put");
    kept.next_with(&base64("later"));
}

/// A member whose certificate is revoked gets no later write.
#[test]
fn a_revoked_member_loses_its_links() {
    let issuer = Issuer::new();
    let cluster = issuer.start(3);
    let client = |number: usize| issuer.client(&cluster.members[number], 100);
    until("the third member has joined", || client(2).put("k", "v").is_ok());
    issuer.revoke(&cluster, &[3]);
    for member in &cluster.members[..2] {
        member.await_log("its certificate was revoked");
    }
    until("the others write", || client(0).put("later", "v").is_ok());
    until("both have the write", || client(1).read("later").is_ok_and(|value| value.is_some()));
    let read = json!({ "key": base64("later"), "serializable": true });
    let reply = client(2).call("/v3/kv/range", &read).expect("a local read");
    assert!(reply["kvs"].is_null(), "{reply}");
}
