//! Every key of etcd's configuration file, in the forms that `tests/data/etcd/record-config-keys`
//! tried with a real etcd: Synod starts with the same files, knows every key, and reads the same
//! values.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;
use synod_front::flag_values::duration;
use synod_member::config::{self, Invocation, Support, all_flags};
use synod_rig::Port;

use crate::common::authority::Authority;
use crate::common::{Process, SYNOD, eventually, sample};

/// Keys that restrict access and that Synod cannot enforce, so that it refuses a value. `TLSInfo`
/// is that of clients and peers. The last three are refused only without TLS, as in the recorded
/// files.
const REFUSED: &str = "TLSInfo.TrustedCAFile TLSInfo.ClientCertAuth TLSInfo.ServerName TLSInfo.CipherSuites TLSInfo.MinVersion \
    TLSInfo.MaxVersion TLSInfo.AllowedCNs TLSInfo.AllowedHostnames ClientTLSInfo.EmptyCN discovery-config.client.secure.server-name \
    discovery-config.client.auth.token TLSInfo.CRLFile TLSInfo.AllowedCN TLSInfo.AllowedHostname";
/// By form, the keys with which Synod starts and etcd does not.
const TOLERATED: [(&str, &str); 5] = [
    (
        "word",
        "snapshot-catchup-entries max-wals backend-batch-interval backend-batch-limit self-signed-cert-validity \
         discovery-config.client.request-timeout discovery-config.client.dial-timeout discovery-config.client.keepalive-time \
         discovery-config.client.keepalive-timeout discovery-config.client.max-request-bytes discovery-config.client.max-recv-bytes \
         grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout compact-hash-check-time compaction-batch-limit \
         compaction-sleep-interval bootstrap-defrag-threshold-megabytes distributed-tracing-sampling-rate downgrade-check-time",
    ),
    ("zero", "max-request-bytes compact-hash-check-time"),
    ("empty", "initial-cluster auto-compaction-mode logger"),
    (
        "null",
        "discovery-config.client.secure discovery-config.client.auth peer-transport-security ServerFeatureGate FlagsExplicitlySet",
    ),
    (
        "usual",
        "cors client-transport-security.client-cert-file client-transport-security.client-key-file",
    ),
];

/// Whether Synod is meant to treat this form of this key in
/// another way.
fn is_listed(key: &str, form: &str) -> bool {
    let is_refused = REFUSED.split(' ').any(|refused| key.ends_with(refused));
    // These rows name a CA file, and then repeat its key without a value.
    let drops_authorities = key.ends_with(".trusted-ca-file") && matches!(form, "null" | "empty");
    (is_refused && matches!(form, "usual" | "float"))
        || drops_authorities
        || TOLERATED
            .iter()
            .any(|(its, keys)| *its == form && keys.split(' ').any(|listed| listed == key))
}

/// Starts a member; returns whether it serves, and its log until then.
fn start(file: &Path, dir: &Path) -> (bool, String) {
    let mut command = Command::new(SYNOD);
    command.args(["serve", "--config-file"]).arg(file).current_dir(dir);
    let path = dir.join("stderr");
    let mut member = Process::start(
        command.stdout(Stdio::null()).stderr(fs::File::create(&path).expect("a log")),
    );
    eventually("the member serves or exits", || {
        let has_exited = member.has_exited();
        let log = fs::read_to_string(&path).expect("a log");
        let serves = log.contains("ready to serve client requests");
        (serves || has_exited).then_some((serves, log))
    })
}

/// Synod's value of a key, if it differs from the one that etcd has logged.
fn other_value(file: &Path, key: &str, logged: &Value) -> Option<String> {
    all_flags().find(|flag| flag.name == key && matches!(flag.support, Support::Honoured))?;
    let parsed = config::parse(&[format!("--config-file={}", file.display())], std::iter::empty());
    let Ok(Invocation::Run(values)) = parsed else { panic!("{key}: {parsed:?}") };
    let (ours, theirs) =
        (values.get(key), logged.as_str().map_or_else(|| logged.to_string(), str::to_owned));
    let ours = match (key, ours) {
        ("heartbeat-interval" | "election-timeout", _) => format!("{ours}ms"),
        ("auto-compaction-retention", _) => format!("{ours}h"),
        ("quota-backend-bytes", "0") => (2_u64 << 30).to_string(),
        ("data-dir", "") => "m.etcd".to_owned(),
        _ => ours.to_owned(),
    };
    let is_same =
        ours == theirs || duration(key, &ours).is_ok_and(|ours| duration(key, &theirs) == Ok(ours));
    (!is_same).then(|| format!("the value is {ours}, and etcd's {theirs}"))
}

/// How Synod differs from etcd with the file of this row.
fn difference(bases: &Value, row: &Value) -> Option<String> {
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let dir = tempfile::tempdir().expect("a directory");
    Authority::new(dir.path(), "ca").sign(dir.path(), "m");
    let mut content = text(&bases[text(&row["base"])]) + &text(&row["add"]);
    let ports = [(); 4].map(|()| Port::reserve().expect("a port"));
    for (number, port) in ports.iter().enumerate() {
        content = content.replace(&format!("PORT{number}"), &port.number().to_string());
    }
    let file = dir.path().join("etcd.yml");
    fs::write(&file, content.replace("DIR", dir.path().to_str().expect("text"))).expect("written");
    let (starts, log) = start(&file, dir.path());
    assert!(!log.contains("panicked") && !log.contains("is unknown"), "{row}: {log}");
    match (starts, row["starts"] == true) {
        (true, false) => Some("it starts, and etcd does not".to_owned()),
        (false, true) => Some(format!("it does not start: {log}")),
        // etcd logs a zero or an empty text before it replaces it by the default.
        (true, true)
            if !row["value"].is_null() && row["form"] != "zero" && row["form"] != "empty" =>
        {
            other_value(&file, &text(&row["key"]), &row["value"])
        }
        _ => None,
    }
}

/// Synod differs from etcd in the listed forms, and in no others.
#[test]
fn every_key_is_treated_as_etcd_treats_it() {
    let record = include_str!("../../../../tests/data/etcd/config-keys.jsonl");
    let rows: Vec<Value> =
        record.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let (head, rows) = rows.split_first().expect("a head");
    assert!(rows.len() > 500, "{} rows", rows.len());
    let rows: Vec<Value> = sample(rows).cloned().collect();
    let problem = |row: &Value| {
        let (key, form) =
            (row["key"].as_str().expect("a key"), row["form"].as_str().expect("a form"));
        match (difference(&head["bases"], row), is_listed(key, form)) {
            (Some(difference), false) => Some(format!("{key} ({form}): {difference}")),
            (None, true) => Some(format!("{key} ({form}): listed, but there is no difference")),
            _ => None,
        }
    };
    let problems: Vec<String> = std::thread::scope(|scope| {
        let chunks = rows.chunks(rows.len().div_ceil(4));
        let threads: Vec<_> = chunks
            .map(|rows| scope.spawn(|| rows.iter().filter_map(problem).collect::<Vec<_>>()))
            .collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("no panic")).collect()
    });
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}
