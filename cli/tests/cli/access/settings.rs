//! A setting that asks for protection is enforced, or the member does not start.

use std::fs;
use std::process::Command;

use serde_json::json;
use synod_member::config::{self, Invocation, Settings};

use crate::common::{Cluster, SYNOD, ended};

/// Reads a member's settings. A word that begins with a capital letter is a variable, and `file` is
/// the configuration file, unless it is empty.
fn read(words: &str, file: &str) -> Result<Settings, String> {
    let directory = tempfile::tempdir().expect("a directory");
    let words = words.replace("DIRECTORY", &directory.path().display().to_string());
    let (variables, flags): (Vec<_>, Vec<_>) =
        words.split_whitespace().partition(|word| word.starts_with(char::is_uppercase));
    let mut flags: Vec<String> = flags.into_iter().map(str::to_owned).collect();
    if !file.is_empty() {
        let path = directory.path().join("synod.yaml");
        fs::write(&path, file.replace("DIRECTORY", &directory.path().display().to_string()))
            .expect("written");
        flags.push(format!("--config-file={}", path.display()));
    }
    let variables = variables.into_iter().filter_map(|word| word.split_once('='));
    let parsed = config::parse(&flags, variables.map(|(name, value)| (name.into(), value.into())));
    let Invocation::Run(values) = parsed.map_err(|error| error.to_string())? else {
        panic!("{words} asks for help");
    };
    Settings::from_values(&values, "synod").map_err(|error| error.to_string())
}

const CLIENT_TLS: &str = "--listen-client-urls=https://127.0.0.1:1 \
    --advertise-client-urls=https://127.0.0.1:1 --cert-file=c --key-file=k";
const PEER_URL: &str = "--listen-peer-urls=https://127.0.0.1:2";

/// Each refusal names the change that is needed.
#[test]
fn dropped_protection_stops_the_start() {
    let backup = "--backup-url=file://DIRECTORY";
    for (words, file, remedy) in [
        ("ETCD_ROOT_PASSWORD=", "", "ETCD_ROOT_PASSWORD is empty"),
        ("ETCD_ROOT_PASSWORD_FILE=", "", "ETCD_ROOT_PASSWORD_FILE is empty"),
        ("ETCD_ROOT_PASSWORD=", "name: a", "ETCD_ROOT_PASSWORD is empty"),
        ("", "root-password-file:", "root-password-file"),
        (&format!("{backup} ETCD_BACKUP_KEY_FILE="), "", "ETCD_BACKUP_KEY_FILE is empty"),
        (&format!("{backup} --backup-key-file="), "", "would not be encrypted"),
        ("", "backup-url: file://DIRECTORY\nbackup-key-file: ''", "would not be encrypted"),
        ("ETCD_ROOT_PASWORD=false", "", "rename it to ETCD_ROOT_PASSWORD"),
        ("SYNOD_ROOT_PASSWORD=x", "", "rename it to ETCD_ROOT_PASSWORD"),
        ("ETCD_BACKUP_KEY=k", "", "rename it to ETCD_BACKUP_KEY_FILE"),
        ("ETCD_CLIENT_CERTS_AUTH=true", "", "rename it to ETCD_CLIENT_CERT_AUTH"),
        ("ETCD_PEER_CA_FILE=ca", "", "rename it to ETCD_PEER_TRUSTED_CA_FILE"),
        ("", "backup-keyfile: k", "write backup-key-file"),
        ("", "backup_key_file: k", "write backup-key-file"),
        ("", "backup-encryption-key: k", "write backup-key-file"),
        ("", "backup: {key-file: k}", "write backup-key-file"),
        ("", "rootPassword: x", "write root-password"),
        ("", "client-transport-securty: {trusted-ca-file: ca}", "write trusted-ca-file"),
        ("", "peer_transport_security: {client-cert-auth: true}", "write peer-client-cert-auth"),
        ("", "root-password: x\n---\nbackup-key-file: k", "backup-key-file would not be enforced"),
        ("", "client-cert-auth: true\nclient-cert-auth: false", "would not be enforced"),
        ("--backup-key-file=k", "name: a", "move it into the file"),
        ("ETCD_TLS_MIN_VERSION=TLS1.3", "name: a", "move it into the file"),
        (&format!("{CLIENT_TLS} --client-cert-auth"), "", "set --trusted-ca-file"),
        (
            &format!("{PEER_URL} --peer-cert-file=c --peer-key-file=k --peer-client-cert-auth"),
            "",
            "set --peer-trusted-ca-file",
        ),
        (
            &format!("{PEER_URL} --peer-auto-tls --peer-client-cert-auth"),
            "",
            "remove --peer-client-cert-auth",
        ),
        ("--cert-file=c --key-file=k", "", "give --listen-client-urls an https:// URL"),
        ("--peer-auto-tls", "", "give --listen-peer-urls an https:// URL"),
    ] {
        let refusal = read(words, file).expect_err(&format!("{words} {file}"));
        assert!(refusal.contains(remedy), "{words} {file}: {refusal}");
    }
}

/// What asks for nothing, or has its protection, starts as before.
#[test]
fn harmless_settings_still_start() {
    for (words, file) in [
        ("ETCD_ROOT_PASSWORD= ALLOW_NONE_AUTHENTICATION=yes", ""),
        ("ETCD_ROOT_PASSWORD_FILE= ETCD_ROOT_PASSWORD=x", ""),
        ("ETCD_BACKUP_KEY_FILE= ETCD_TRUSTED_CA_FILE= ETCD_CLIENT_CERTS_AUTH=false", ""),
        // Kubernetes sets such variables for a Service, and start scripts the others.
        ("ETCD_PORT=tcp://10.0.0.1:2379 ETCD_CLIENT_PORT=1 ETCD_PEER_SERVICE_HOST=h", ""),
        ("ETCD_VERSION=3 ETCD_CERT=c ETCD_KEY=k ETCD_CONF_FILE=f ETCD_LOG_FILE=f", ""),
        (&format!("{CLIENT_TLS} --trusted-ca-file=ca ETCD_TRUSTED_CA=ca"), ""),
        ("", "backup-keyfile: ''\nheartbeat-intervall: 5\nname: a\nname: b"),
    ] {
        read(words, file).unwrap_or_else(|refusal| panic!("{words} {file}: {refusal}"));
    }
}

/// Nobody logs in with an empty password, and root cannot be locked out by one.
#[test]
fn empty_passwords_admit_nobody() {
    let cluster = Cluster::start(1, &["--bcrypt-cost=4"]);
    for words in [&["user", "add", "root:"][..], &["user", "add", "a", "--new-user-password="]] {
        let (is_added, output) = cluster.try_client(0, words);
        assert!(!is_added && output.contains("the password is empty"), "{output}");
    }
    let mut client = cluster.members[0].client();
    let user = |name| json!({ "name": name, "password": "" });
    client.call("/v3/auth/user/add", &user("root")).expect_err("root needs a password");
    client.call("/v3/auth/user/add", &user("anna")).expect("as in etcd");
    cluster.run_client(0, &["user", "add", "root:secret"]);
    cluster.run_client(0, &["auth", "enable"]);
    let refusal = client.call("/v3/auth/authenticate", &user("anna")).expect_err("no login");
    assert!(format!("{refusal:?}").contains("authentication failed"), "{refusal:?}");
}

/// The proxy does not ignore its certificate.
#[test]
fn a_proxy_uses_its_certificate() {
    let words = "proxy --pbft-peers-keys=keys --cert-file=c --key-file=k";
    let (status, output) = ended(Command::new(SYNOD).args(words.split(' ')));
    assert!(!status.success() && output.contains("--cert-file needs https://"), "{output}");
}
