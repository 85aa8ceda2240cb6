//! The files of `packages/` fit the program that they are shipped with.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::common::authority::Authority;
use crate::common::{
    Client, Cluster, Member, Process, SYNOD, base64, ended, free_ports, installed_or_skip, until,
};

fn packages() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../packages")
}

/// The dashboard and the alert rules read metrics that a member serves.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs Linux's /proc")]
fn dashboards_and_alerts_read_metrics_that_exist() {
    let cluster = Cluster::start(1, &[]);
    let page = cluster.members[0].client().page("/metrics").expect("metrics");
    let served: BTreeSet<&str> =
        page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
    for file in ["alerts.yaml", "dashboard.json"] {
        let text = fs::read_to_string(packages().join("monitoring").join(file))
            .expect("a file of the package");
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let prefixes = ["etcd_", "synod_", "process_", "grpc_server_"];
        let read: BTreeSet<&str> =
            words.filter(|word| prefixes.iter().any(|prefix| word.starts_with(prefix))).collect();
        assert!(read.len() > 5, "{file} reads {read:?}");
        for name in read {
            let metric = name.strip_suffix("_bucket").unwrap_or(name);
            assert!(served.contains(metric), "{file} reads {name}, which no member serves");
        }
    }
}

/// The Debian package's configuration starts a member; only its ports and folder differ here.
#[test]
fn the_packaged_configuration_starts_a_member() {
    let folder = tempfile::tempdir().expect("a folder");
    let ports = free_ports(2);
    let text = fs::read_to_string(packages().join("debian/synod.yaml")).expect("the configuration");
    let text = text
        .replace("/var/lib/synod", folder.path().to_str().expect("a plain name"))
        .replace(":2379\n", &format!(":{}\n", ports[0]))
        .replace(":2380\n", &format!(":{}\n", ports[1]));
    let file = folder.path().join("synod.yaml");
    fs::write(&file, text).expect("it can be written");
    let mut command = Command::new(SYNOD);
    let mut member =
        Process::start(command.args(["serve", "--config-file"]).arg(&file).stderr(Stdio::null()));
    until("the member serves", || {
        assert!(!member.has_exited(), "the member has exited");
        Client::at(ports[0]).put("key", "value").is_ok()
    });
    assert!(folder.path().join("data").is_dir(), "the data lies where the service may write");
}

/// With `autoReplace=false`, pods that a larger `replicas` adds never create a second cluster: they
/// wait for the first pod, are refused until they are added, and then join. A learner among them
/// passes the startup probe.
#[test]
fn more_replicas_do_not_create_a_second_cluster() {
    let chart = fs::read_to_string(packages().join("helm/synod/templates/members.yaml"))
        .expect("the chart");
    assert!(chart.contains("- --initial-cluster-founder={{ include \"synod.fullname\" . }}-0\n"));
    let probe = chart
        .split("startupProbe:")
        .nth(1)
        .and_then(|rest| rest.split("path: ").nth(1)?.split(',').next());

    let founder = "--initial-cluster-founder=m0";
    let cluster = Cluster::prepare(3, &[founder]);
    let urls: Vec<_> =
        cluster.members.iter().map(|member| format!("http://127.0.0.1:{}", member.peer)).collect();
    cluster.members[0].add_flags([format!("--initial-cluster=m0={}", urls[0])]);
    cluster.revive(0);
    cluster.members[0].client().put("key", "value").expect("put");
    cluster.members[0].kill();

    for member in &cluster.members[1..] {
        member.start();
        member.await_log("waiting for the founder");
    }
    assert!(cluster.members[2].terminate().success());
    cluster.members[0].start();
    assert!(!cluster.members[1].await_exit().success());
    assert!(cluster.members[1].log().contains("add it first"), "{}", cluster.members[1].log());

    let add = json!({ "peerURLs": [urls[1]], "isLearner": true });
    until("a learner is added", || {
        cluster.members[0].client().call("/v3/cluster/member/add", &add).is_ok()
    });
    cluster.members[1].start();
    let read = json!({ "key": base64("key"), "serializable": true });
    let mut learner = cluster.members[1].client();
    until("it has the data", || {
        learner.call("/v3/kv/range", &read).is_ok_and(|reply| reply["count"] == "1")
    });
    assert_eq!(learner.page(probe.expect("a startup probe")).expect("a page"), "ok\n");
}

/// With `autoReplace=false`, pods that start together create one cluster.
#[test]
fn the_first_pods_create_one_cluster() {
    let cluster = Cluster::start(3, &["--initial-cluster-founder=m2"]);
    cluster.members[0].client().put("key", "value").expect("put");
    assert_eq!(cluster.members[2].client().read("key").expect("read"), Some(base64("value")));
}

/// Does what `helm upgrade` and the kubelet would: runs the hook, stops the surplus pods at once,
/// and starts the missing ones. Returns when all are ready, have the first write, and are the only
/// members.
fn upgrade(cluster: &Cluster, replicas: usize) {
    let mut helm = Command::new("helm");
    helm.args(["template", "db", "--namespace=default", &format!("--set=replicas={replicas}")])
        .arg(packages().join("helm/synod"));
    let (status, mut chart) = ended(&mut helm);
    assert!(status.success(), "{chart}");
    for (number, member) in cluster.members.iter().enumerate() {
        let host = format!("db-{number}.db-members.default.svc.cluster.local:2380");
        chart = chart.replace(&host, &format!("127.0.0.1:{}", member.peer));
    }
    let lines = || chart.lines().map(str::trim);
    let is_installed = cluster.members.iter().any(|member| member.is_running());
    if is_installed {
        let hook = lines().find_map(|line| line.strip_prefix("args: ")).expect("a hook");
        assert!(!hook.contains(".svc"), "{hook}");
        let (status, said) = ended(
            Command::new(SYNOD).args(serde_json::from_str::<Vec<String>>(hook).expect("a list")),
        );
        assert!(status.success() && said.contains("Scaled to"), "{said}");
    }
    cluster.members[replicas..].iter().for_each(Member::kill);
    for (number, pod) in
        cluster.members[..replicas].iter().enumerate().filter(|(_, it)| !it.is_running())
    {
        let flags = lines()
            .filter_map(|line| line.strip_prefix("- "))
            .filter(|flag| flag.starts_with("--"));
        let flags =
            flags.filter(|flag| !flag.contains("-urls=") && !flag.starts_with("--data-dir"));
        pod.add_flags(flags.map(|flag| flag.replace("$(POD)", &format!("db-{number}"))));
        pod.start();
    }
    let key = if is_installed { "later" } else { "first" };
    for pod in &cluster.members[..replicas] {
        until("a pod is ready", || pod.client().page("/readyz").is_ok_and(|page| page == "ok\n"));
        until("it takes a write", || pod.client().put(key, "x").is_ok());
        until("it has the data", || pod.client().read("first").is_ok_and(|value| value.is_some()));
    }
    let list =
        cluster.members[0].client().call("/v3/cluster/member/list", &json!({})).expect("a list");
    assert_eq!(list["members"].as_array().map(Vec::len), Some(replicas), "{list}");
}

/// The chart grows, survives a deleted volume, shrinks to one member, and grows again onto old
/// volumes.
#[test]
fn the_chart_scales_by_replicas_alone() {
    if !installed_or_skip("helm", "version") {
        return;
    }
    let cluster = Cluster::prepare(6, &[]);
    upgrade(&cluster, 2);
    upgrade(&cluster, 5);
    cluster.members[0].kill();
    fs::remove_dir_all(&cluster.members[0].data).expect("removed");
    upgrade(&cluster, 5);
    upgrade(&cluster, 1);

    // The kubelet may restart a removed member before its pod is deleted.
    cluster.members[4].start();
    cluster.members[4].await_log("does not want a member");
    upgrade(&cluster, 3);
}

/// The hook fails if pods with the new values could not work with the running members. It passes
/// once the cluster is stopped.
#[test]
fn the_hook_refuses_what_the_members_have_stored() {
    let cluster = Cluster::start(2, &[]);
    let ca = Authority::new(cluster.directory(), "ca").file;
    let [first, second] =
        [0, 1].map(|number| format!("127.0.0.1:{}", cluster.members[number].peer));
    let hook = |members: String, flag: &str| {
        let mut command = Command::new(SYNOD);
        command.args(["scale", &members, flag, "--if-running", "--check-only", "--wait=3"]);
        let (status, said) = ended(command.arg("--peer-trusted-ca-file").arg(&ca));
        if status.success() { Ok(()) } else { Err(said) }
    };
    let both = |scheme| format!("m0={scheme}://{first},m1={scheme}://{second}");
    let refusal = |members, flag: &str| hook(members, flag).expect_err("a refusal");
    assert_eq!(hook(both("http"), "--protocol=raft"), Ok(()));
    assert!(refusal(both("https"), "--protocol=raft").contains("a peer port is open"));
    assert!(refusal(both("http"), "--protocol=paxos").contains("the cluster runs raft"));
    let surplus = format!("--also-ask=http://{second}");
    until("both members have started", || hook(format!("m0=http://{first}"), &surplus).is_err());
    cluster.kill_all();
    assert_eq!(hook(both("https"), "--protocol=paxos"), Ok(()));
}

/// A member does not warn of the mode that Kubernetes gives a volume, but of any wider one.
#[test]
fn the_mode_of_a_volume_is_accepted() {
    let cluster = Cluster::start(1, &[]);
    let member = &cluster.members[0];
    for (mode, warns) in [(0o2770, false), (0o770, true)] {
        member.kill();
        for directory in [member.data.clone(), member.data.join("member")] {
            fs::set_permissions(directory, PermissionsExt::from_mode(mode)).expect("a mode");
        }
        cluster.revive(0);
        assert_eq!(member.log().contains("other users can"), warns, "{}", member.log());
    }
}

/// An override renames every object and address, so that nothing collides with a parent chart.
/// Without an override, a release keeps its names.
#[test]
fn the_chart_takes_other_names() {
    if !installed_or_skip("helm", "version") {
        return;
    }
    for (value, name) in
        [("replicas=3", "shop"), ("nameOverride=etcd", "shop-etcd"), ("fullnameOverride=kv", "kv")]
    {
        let mut helm = Command::new("helm");
        helm.args(["template", "shop", "--namespace=default", "--set", value]);
        let (status, text) = ended(helm.arg(packages().join("helm/synod")));
        assert!(status.success(), "{text}");
        let names: BTreeSet<String> = text
            .lines()
            .filter_map(|line| line.strip_prefix("  name: "))
            .map(|name| name.replace('"', ""))
            .collect();
        assert_eq!(names, ["", "-members", "-scale"].map(|end| format!("{name}{end}")).into());
        let domain = format!(".{name}-members.default.svc");
        assert_eq!(text.matches(&domain).count(), text.matches(".svc").count(), "{text}");
        assert!(text.contains(&format!("--also-ask=http://{name}-3{domain}")), "{text}");
    }
}
