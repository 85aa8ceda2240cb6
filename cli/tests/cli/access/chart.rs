//! What the chart renders for the objects that a cluster has. `tests/kubelet` runs the result.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use serde_json::{Value, json};

use crate::common::{ended, installed_or_skip};

const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packages/helm/synod");

/// The kinds that the stand-in for the API server has, each with its API version and resource.
const KINDS: [(&str, &str, &str); 7] = [
    ("Service", "v1", "services"),
    ("Secret", "v1", "secrets"),
    ("PersistentVolumeClaim", "v1", "persistentvolumeclaims"),
    ("StatefulSet", "apps/v1", "statefulsets"),
    ("Job", "batch/v1", "jobs"),
    ("PodDisruptionBudget", "policy/v1", "poddisruptionbudgets"),
    ("NetworkPolicy", "networking.k8s.io/v1", "networkpolicies"),
];

/// The API server's answer to a GET; `None` if there is no such object.
fn page(path: &str, objects: &[Value]) -> Option<Value> {
    let group = |version: &str| {
        let only = json!({ "groupVersion": version, "version": "v1" });
        let name = version.strip_suffix("/v1")?;
        Some(json!({ "name": name, "versions": [only], "preferredVersion": only }))
    };
    match path {
        "/version" => return Some(json!({ "major": "1", "minor": "34", "gitVersion": "v1.34.0" })),
        "/api" => return Some(json!({ "kind": "APIVersions", "versions": ["v1"] })),
        "/apis" => {
            let groups = Vec::from_iter(KINDS.iter().filter_map(|(_, version, _)| group(version)));
            return Some(json!({ "kind": "APIGroupList", "groups": groups }));
        }
        _ => {}
    }
    let path = path.strip_prefix("/apis/").or(path.strip_prefix("/api/"))?;
    let Some((version, rest)) = path.split_once("/namespaces/default/") else {
        let mut resources = Vec::new();
        for (kind, _, name) in KINDS.iter().filter(|(_, version, _)| *version == path) {
            resources.push(
                json!({ "name": name, "kind": kind, "namespaced": true, "verbs": ["get", "list"] }),
            );
        }
        return Some(
            json!({ "kind": "APIResourceList", "groupVersion": path, "resources": resources }),
        );
    };
    let (resource, name) = rest.split_once('/').unwrap_or((rest, ""));
    let (kind, ..) = KINDS.iter().find(|(_, _, known)| *known == resource)?;
    let mut items = objects.iter().filter(|object| object["kind"] == *kind);
    if name.is_empty() {
        let items = Vec::from_iter(items);
        return Some(
            json!({ "apiVersion": version, "kind": format!("{kind}List"), "items": items }),
        );
    }
    items.find(|object| object["metadata"]["name"] == name).cloned()
}

fn answer(stream: &TcpStream, objects: &[Value]) {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    let Some(path) = head.first().and_then(|line| line.split([' ', '?']).nth(1)) else { return };
    let (status, body) = match page(path, objects) {
        Some(body) => ("200 OK", body.to_string()),
        None => ("404 Not Found", String::new()),
    };
    let headers = "Content-Type: application/json\r\nConnection: close";
    // Helm may have given up the request.
    let _ = write!(&mut &*stream, "HTTP/1.1 {status}\r\n{headers}\r\n\r\n{body}");
}

/// Renders the release `db` for a cluster with these objects; returns its objects, or Helm's error.
fn render(objects: &[Value], flags: &[&str]) -> Result<Vec<Value>, String> {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    let home = tempfile::tempdir().expect("a directory");
    let (status, text) = std::thread::scope(|scope| {
        let (stop, stopped) = std::sync::mpsc::channel::<()>();
        scope.spawn(move || {
            for stream in listener.incoming().take_while(|_| stopped.try_recv().is_err()) {
                answer(&stream.expect("a connection"), objects);
            }
        });
        let mut helm = Command::new("helm");
        helm.args(["template", "db", CHART, "--namespace=default", "--dry-run=server"]);
        helm.args(["--disable-openapi-validation", "--take-ownership"]).args(flags);
        helm.arg(format!("--kube-apiserver=http://{address}"));
        let outcome = ended(helm.env("HOME", home.path()).env("KUBECONFIG", "/dev/null"));
        stop.send(()).expect("the server runs");
        drop(TcpStream::connect(address));
        outcome
    });
    if !status.success() {
        return Err(text);
    }
    let documents = text.split("\n---").filter(|document| document.contains("\nkind: "));
    let mut objects: Vec<Value> =
        documents.map(|document| serde_saphyr::from_str(document).expect(document)).collect();
    for object in &mut objects {
        object["metadata"]["namespace"] = json!("default");
        object["metadata"]["annotations"]["meta.helm.sh/release-name"] = json!("db");
    }
    Ok(objects)
}

fn of_kind<'a>(objects: &'a [Value], kind: &str) -> Vec<&'a Value> {
    objects.iter().filter(|object| object["kind"] == kind).collect()
}

/// Whether the members have a root password, and whether they demand certificates of each other.
fn protection(objects: &[Value]) -> (bool, bool) {
    let set = of_kind(objects, "StatefulSet")[0].to_string();
    let has_peer_tls = set.contains("-peer-urls=https") && set.contains("--peer-trusted-ca-file");
    (set.contains("--root-password-file"), has_peer_tls)
}

fn volume(phase: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": { "name": "data-db-1" }, "status": { "phase": phase } })
}

const OPEN: &str = "--set=auth.enabled=false,tls.peerEnabled=false";

/// A new release is closed, and keeps its Secrets. An open one stays open, and gets the policy.
#[test]
fn new_releases_are_closed_and_others_keep_what_they_have() {
    if !installed_or_skip("helm", "version") {
        return;
    }
    let new = render(&[], &[]).expect("a release");
    assert_eq!((protection(&new), of_kind(&new, "Secret").len()), ((true, true), 2));
    let upgraded = render(&new, &["--is-upgrade"]).expect("an upgrade");
    assert_eq!(of_kind(&upgraded, "Secret"), of_kind(&new, "Secret"));
    assert_eq!(protection(&upgraded), (true, true));
    let without_secrets = [of_kind(&new, "StatefulSet")[0].clone()];
    assert!(render(&without_secrets, &["--is-upgrade"]).unwrap_err().contains("was deleted"));

    let open = render(&[], &[OPEN, "--set=networkPolicy.enabled=false"]).expect("a release");
    let upgraded = render(&open, &["--is-upgrade"]).expect("an upgrade");
    assert_eq!((protection(&upgraded), of_kind(&upgraded, "Secret").len()), ((false, false), 0));
    assert_eq!(of_kind(&upgraded, "NetworkPolicy").len(), 1);
    assert!(render(&[volume("Bound")], &[]).unwrap_err().contains("volumes of this release exist"));
    assert!(render(&[], &["--set=protocol=causal"]).unwrap_err().contains("auth.enabled=false"));
}

/// The chart's policy does not open the client ports beside a policy that restricts them.
#[test]
fn the_policy_does_not_undo_another() {
    if !installed_or_skip("helm", "version") {
        return;
    }
    let key = "app.kubernetes.io/instance";
    for (selector, rules) in [
        (json!({}), 1),
        (json!({ "matchExpressions": [{ "key": key, "operator": "In", "values": ["db"] }] }), 1),
        (json!({ "matchLabels": { key: "other" } }), 2),
    ] {
        let other = json!({ "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
            "metadata": { "name": "other" }, "spec": { "podSelector": selector } });
        let objects = render(&[other], &[OPEN]).expect("a release");
        let ingress = &of_kind(&objects, "NetworkPolicy")[0]["spec"]["ingress"];
        assert_eq!(ingress.as_array().map(Vec::len), Some(rules), "{selector}");
    }
}

/// Without a cluster, nothing is generated, and the StatefulSet says which values are needed.
#[test]
fn rendering_without_a_cluster_generates_nothing() {
    if !installed_or_skip("helm", "version") {
        return;
    }
    let template = |flag| ended(Command::new("helm").args(["template", "db", CHART, flag])).1;
    let text = template("--set=auth.rootPasswordSecret=own");
    assert!(text.contains("synod/error: ") && text.contains("Name a Secret in tls.peerSecret"));
    assert!(!text.contains("kind: Secret"), "{text}");
    for flag in [OPEN, "--set=auth.rootPasswordSecret=own,tls.peerSecret=own"] {
        let text = template(flag);
        assert!(text.contains("kind: StatefulSet") && !text.contains("synod/error"), "{text}");
    }
}

/// A bound volume counts as data, although no pod is ready.
#[test]
fn a_release_without_ready_pods_keeps_its_name() {
    if !installed_or_skip("helm", "version") {
        return;
    }
    let installed = render(&[], &[OPEN]).expect("a release");
    for change in ["--set=fullnameOverride=other", "--set=protocol=multipaxos"] {
        let upgrade = |phase| {
            render(&[&installed[..], &[volume(phase)]].concat(), &["--is-upgrade", OPEN, change])
        };
        assert!(upgrade("Bound").unwrap_err().contains("delete the StatefulSet db"), "{change}");
        upgrade("Pending").expect("an installation without volumes can be corrected");
    }
}
