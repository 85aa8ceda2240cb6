//! Deployments that work with etcd: wildcard and respelled addresses, compose files, and an empty
//! `--auth-token`.

use std::net::{Ipv6Addr, TcpListener};
use std::process::{Command, Stdio};

use serde_json::json;

use crate::common::{
    Client, Cluster, Process, SYNOD, ended, free_ports, installed_or_skip, quiet, skip, synod,
    until,
};

/// Either wildcard serves both families, and one address counts once however it is spelled.
#[test]
fn addresses_count_by_value() {
    if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_err() {
        return skip("there is no IPv6");
    }
    for (any, listed, advertised) in
        [("0.0.0.0", "[0::0:1]", "[::1]"), ("[::]", "LOCALHOST", "127.0.0.1")]
    {
        let cluster = Cluster::prepare(1, &[]);
        let member = &cluster.members[0];
        member.add_flags([
            format!("--listen-client-urls=http://{any}:{}", member.client),
            format!("--initial-cluster={}=http://{listed}:{}", member.name, member.peer),
            format!("--initial-advertise-peer-urls=http://{advertised}:{}", member.peer),
        ]);
        cluster.revive(0);
        assert!(synod(&["put", "a", "1", &format!("--endpoints=[::1]:{}", member.client)]).0);
        let again =
            format!("http://{}:{}", listed.to_lowercase().replace("0::", "::"), member.peer);
        let added = member
            .client()
            .call("/v3/cluster/member/add", &json!({ "peerURLs": [again], "isLearner": true }));
        assert!(added.expect_err("it is taken").to_string().contains("already exists"));
    }
}

/// The image's entry point takes etcd's variables with its own command, and with one that names
/// etcd's programs.
#[test]
fn the_image_takes_commands_and_variables_for_etcd() {
    let file = include_str!("../../../packages/container/Containerfile").replace("\\\n", "");
    let default = file.lines().rev().find_map(|line| line.strip_prefix("CMD ")).expect("a command");
    for words in
        [serde_json::from_str::<Vec<&str>>(default).expect("a list"), vec!["/usr/local/bin/etcd"]]
    {
        let directory = tempfile::tempdir().expect("a directory");
        let ports = free_ports(2);
        let [client, peer] = [ports[0], ports[1]].map(|port| format!("http://127.0.0.1:{port}"));
        let mut command = Command::new(SYNOD);
        quiet(&mut command)
            .args(words)
            .env("ETCD_DATA_DIR", directory.path())
            .stderr(Stdio::null());
        command.envs([
            ("ETCD_LISTEN_CLIENT_URLS", &client),
            ("ETCD_ADVERTISE_CLIENT_URLS", &client),
            ("ETCD_LISTEN_PEER_URLS", &peer),
        ]);
        let _member = Process::start(&mut command);
        until("the member serves", || Client::at(ports[0]).put("a", "1").is_ok());
        assert!(directory.path().join("member").is_dir());
        assert_eq!(
            synod(&["etcdctl", "--endpoints", &client, "get", "a"]),
            (true, "a\n1\n".to_owned())
        );
    }
}

/// With an empty `--auth-token`, the right password gets no token.
#[test]
fn an_empty_auth_token_turns_logins_off() {
    let cluster = Cluster::start(1, &["--auth-token=", "--bcrypt-cost=4"]);
    let run = |words: &[&str]| synod(&[words, &["--endpoints", &cluster.endpoints()]].concat());
    assert!(run(&["user", "add", "root:secret"]).0 && run(&["auth", "enable"]).0);
    assert!(run(&["get", "a", "--user=root:secret"]).1.contains("authentication failed"));
}

/// The chart passes settings to the members and to the hook, and refuses misspelled values.
#[test]
fn the_chart_checks_and_uses_its_values() {
    if !installed_or_skip("helm", "version") {
        return;
    }
    let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/../packages/helm/synod");
    let render =
        |values: &str| ended(Command::new("helm").args(["template", "db", chart, "--set", values]));
    let (_, text) = render(
        r"imagePullSecrets[0].name=pull,priorityClassName=urgent,podAnnotations.prometheus\.io/scrape=false",
    );
    let counts = ["name: pull", "\"urgent\"", "io/scrape", "io/scrape\": \"false\""]
        .map(|word| text.matches(word).count());
    assert_eq!(counts, [2, 2, 1, 1], "{text}");
    for wrong in ["replicaCount=5", "tls.peersecret=a", "clusterState=old", "replicas=three"] {
        let (status, text) = render(wrong);
        assert!(!status.success() && text.contains("schema"), "{wrong}: {text}");
    }
}
