//! Membership changes of a running cluster: adding, promoting, moving, removing and replacing
//! members, and invalid requests.

mod absences;
mod accidents;
mod distance;
mod failover;
mod forced;
mod leadership;
mod outages;
mod pressure;
mod read_replicas;
mod refusals;
mod repair;
mod replacement;
mod salvage;
mod second_cluster;
mod silence;
mod spellings;
mod volumes;
mod witness;

use std::path::Path;
use std::{fs, thread};

use serde_json::{Value, json};
use synod_front::contract::{Call, Level};
use synod_member::protocol::{Chosen, PROTOCOLS, ServedProtocol};

use crate::common::{CallError, Cluster, Member, base64, eventually, free_ports, until};

const LEADER_BASED: [&str; 3] = ["raft", "multipaxos", "primary-backup"];

/// Runs named tests at the same time; the thread's name says which one failed.
fn side_by_side<'a>(tests: impl IntoIterator<Item = (&'a str, impl FnOnce() + Send)>) {
    thread::scope(|scope| {
        for (name, test) in tests {
            thread::Builder::new()
                .name(name.to_owned())
                .spawn_scoped(scope, test)
                .expect("a thread");
        }
    });
}

/// Runs a test with the flag of each protocol, side by side.
fn for_each_protocol(protocols: &[&str], test: impl Fn(&str) + Sync) {
    let test = &test;
    side_by_side(protocols.iter().map(|name| (*name, move || test(&format!("--protocol={name}")))));
}

/// Calls a method of the Cluster service; retries while the cluster has no leader, or its members
/// were connected only recently.
fn call(cluster: &Cluster, member: usize, method: &str, request: &Value) -> Result<Value, String> {
    let path = format!("/v3/cluster/member/{method}");
    eventually("the cluster takes it", || {
        match cluster.members[member].client().call(&path, request) {
            Ok(reply) => Some(Ok(reply)),
            Err(CallError::Refused(why)) if why["code"] != 14 => {
                Some(Err(why["message"].as_str()?.to_owned()))
            }
            Err(_) => None,
        }
    })
}

/// Requests a change, with retries while there is no leader, until it is refused because it would
/// cost the quorum.
fn costs_the_quorum(cluster: &Cluster, member: usize, method: &str, request: &Value) {
    until("it is refused", || {
        match cluster.members[member]
            .client()
            .call(&format!("/v3/cluster/member/{method}"), request)
        {
            Ok(reply) => panic!("{method} {request}: {reply}"),
            Err(CallError::Refused(why)) => {
                assert_eq!(why["code"], 14, "{method} {request}: {why}");
                why["message"] == "etcdserver: unhealthy cluster"
            }
            Err(CallError::Lost(_)) => false,
        }
    });
}

fn url(cluster: &Cluster, member: usize) -> String {
    cluster.members[member].peer_url.clone()
}

/// The member list, as returned by one member.
fn list(cluster: &Cluster, member: usize) -> Vec<Value> {
    let reply = call(cluster, member, "list", &json!({ "linearizable": true })).expect("a list");
    reply["members"].as_array().cloned().unwrap_or_default()
}

fn id_of(cluster: &Cluster, asked: usize, member: usize) -> String {
    let at = url(cluster, member);
    let found = list(cluster, asked).into_iter().find(|it| it["peerURLs"][0] == at);
    found.expect("it is in the list")["ID"].as_str().expect("an id").to_owned()
}

/// Deletes what a stopped member's machine remembers of its cluster. In these tests only a member
/// with TLS has such a record, beside its key.
fn forget_machine_record(member: &Member) {
    let flags = member.flags();
    let Some(key) = flags.iter().find_map(|flag| flag.strip_prefix("--peer-key-file=")) else {
        return;
    };
    for entry in fs::read_dir(Path::new(key).parent().expect("a directory")).expect("listed") {
        let file = entry.expect("an entry").path();
        if file.extension().is_some_and(|end| end == "json") {
            fs::remove_file(file).expect("removed");
        }
    }
}

fn put(cluster: &Cluster, member: usize, key: &str) {
    until("a write goes through", || cluster.members[member].client().put(key, "x").is_ok());
}

/// Adds two learners to a cluster that runs with `--auto-promote`, and waits until each of them
/// serves as a voter.
fn grow_by_two(cluster: &mut Cluster) {
    for _ in 0..2 {
        let new = cluster.prepare_member();
        call(cluster, 0, "add", &json!({ "peerURLs": [url(cluster, new)], "isLearner": true }))
            .expect("added");
        cluster.members[new].start();
        put(cluster, new, "before");
        until("it is promoted", || list(cluster, 0).iter().all(|it| it["isLearner"] != true));
    }
}

fn holds(cluster: &Cluster, member: usize, key: &str) {
    until("a member has caught up", || {
        let mut client =
            cluster.members[member].client().with_header("synod-consistency", "eventual");
        client.read(key).is_ok_and(|value| value == Some(base64("x")))
    });
}

/// A learner joins, is promoted and votes. An initial member is removed, ends with that reason, and
/// is refused when it returns. The cluster serves throughout, and all members agree afterwards,
/// also after a restart of all.
#[test]
fn a_member_is_replaced_while_the_cluster_serves() {
    let mut cluster = Cluster::start(3, &[]);
    put(&cluster, 0, "before");
    let new = cluster.prepare_member();
    let (status, output) = cluster.members[new].run_to_the_end("--log-level=error");
    assert!(
        !status.success() && output.contains("add it first (etcdctl member add m3"),
        "{output}"
    );

    let add = json!({ "peerURLs": [url(&cluster, new)], "isLearner": true });
    let added = call(&cluster, 1, "add", &add).expect("added");
    assert_eq!(added["members"].as_array().map(Vec::len), Some(4), "{added}");
    let learner = added["member"]["ID"].as_str().expect("an id").to_owned();
    cluster.members[new].start();
    holds(&cluster, new, "before");
    let mut refused = String::new();
    until("it is promoted", || match call(&cluster, 2, "promote", &json!({ "ID": learner })) {
        Ok(reply) => reply["members"].as_array().is_some_and(|all| all.len() == 4),
        Err(why) => {
            refused = why;
            assert!(refused.contains("in sync with leader"), "{refused}");
            false
        }
    });
    until("it serves as a voter", || cluster.members[new].is_healthy());
    put(&cluster, new, "as a voter");

    // The leader is removed: the hardest case.
    let gone = cluster.await_leader();
    let others: Vec<usize> = (0..4).filter(|member| *member != gone).collect();
    let id = id_of(&cluster, others[0], gone);
    // The response may be lost with the leader; a repeated request then does not find the member.
    match call(&cluster, others[0], "remove", &json!({ "ID": id })) {
        Ok(removed) => {
            assert_eq!(removed["members"].as_array().map(Vec::len), Some(3), "{removed}")
        }
        Err(why) => assert!(why.contains("member not found"), "{why}"),
    }
    assert!(!cluster.members[gone].await_exit().success());
    assert!(
        cluster.members[gone].log().contains("was removed from the cluster"),
        "{}",
        cluster.members[gone].log()
    );
    put(&cluster, others[1], "after");
    let (status, output) = cluster.members[gone].run_to_the_end("--log-level=error");
    assert!(!status.success() && output.contains("was removed from the cluster"), "{output}");

    for member in &others {
        cluster.members[*member].kill();
    }
    for member in &others {
        cluster.members[*member].start();
    }
    for member in &others {
        until("it serves again", || cluster.members[*member].is_healthy());
        for key in ["before", "as a voter", "after"] {
            holds(&cluster, *member, key);
        }
        assert_eq!(list(&cluster, *member).len(), 3);
    }
}

/// Runs a test for each protocol with membership changes; the contracts of the others refuse them.
fn in_every_family(story: fn(&str)) {
    let changing = |served: &&ServedProtocol| {
        let contract = synod_member::contract::of(served, &Chosen::defaults(&served.row));
        contract.check(Call::Reconfigure, Level::Linearizable).is_ok()
    };
    let names: Vec<&str> =
        PROTOCOLS.iter().filter(changing).map(|served| served.row.name).collect();
    assert_eq!(names.len(), 5, "{names:?}");
    for_each_protocol(&names, story);
}

/// In any protocol, a change that would leave no quorum of connected members is refused without
/// effect. Then the dead member is removed, and a new one replaces it, has all data and accepts
/// writes (for proof of work see `pow.rs`).
#[test]
fn a_dead_member_is_replaced_in_every_family() {
    in_every_family(replace_the_dead);
}

/// In any protocol, a cluster of one grows to two: the second voter is first added and then
/// started.
#[test]
fn a_single_member_gets_a_second_voter_in_every_family() {
    in_every_family(|protocol| {
        let mut cluster = Cluster::start(1, &[protocol]);
        put(&cluster, 0, "before");
        let new = cluster.prepare_member();
        let added = call(&cluster, 0, "add", &json!({ "peerURLs": [url(&cluster, new)] }));
        let added = added.unwrap_or_else(|why| panic!("{protocol}: {why}"));
        assert_eq!(added["members"].as_array().map(Vec::len), Some(2), "{protocol}: {added}");
        cluster.members[new].start();
        holds(&cluster, new, "before");
        put(&cluster, new, "from the second");
        holds(&cluster, 0, "from the second");
        put(&cluster, 0, "from the first");
        holds(&cluster, new, "from the first");
    });
}

fn replace_the_dead(protocol: &str) {
    let everybody = |cluster: &Cluster| {
        let reply = call(cluster, 0, "list", &json!({ "linearizable": false })).expect("a list");
        reply["members"].as_array().cloned().unwrap_or_default()
    };
    let mut cluster = Cluster::start(3, &[protocol]);
    put(&cluster, 0, "before");
    let (dead, at) = (2, url(&cluster, 2));
    cluster.members[dead].kill();
    let lost = everybody(&cluster).into_iter().find(|member| member["peerURLs"][0] == at);
    let id = lost.expect("it is in the list")["ID"].as_str().expect("an id").to_owned();
    let before = everybody(&cluster);
    let healthy = before
        .iter()
        .find(|member| member["peerURLs"][0] == url(&cluster, 1))
        .expect("it is there");
    costs_the_quorum(&cluster, 0, "remove", &json!({ "ID": healthy["ID"] }));
    costs_the_quorum(&cluster, 0, "add", &json!({ "peerURLs": ["http://127.0.0.1:9"] }));
    // A member may publish its client URLs meanwhile, so only the IDs must stay the same.
    let ids = |members: &[Value]| Vec::from_iter(members.iter().map(|member| member["ID"].clone()));
    assert_eq!(ids(&everybody(&cluster)), ids(&before), "{protocol}");
    put(&cluster, 1, "untouched");
    until("it is removed", || match call(&cluster, 0, "remove", &json!({ "ID": id })) {
        Ok(_) => true,
        // Without an election to wait for, the other members may not be connected yet.
        Err(why) if why.contains("not enough started members") => false,
        // The response was lost with the leader.
        Err(why) => {
            assert!(why.contains("member not found"), "{protocol}: {why}");
            true
        }
    });
    put(&cluster, 1, "between");
    let new = cluster.prepare_member();
    let add = json!({ "peerURLs": [url(&cluster, new)] });
    call(&cluster, 0, "add", &add).unwrap_or_else(|why| panic!("{protocol}: {why}"));
    cluster.members[new].start();
    for key in ["before", "between"] {
        holds(&cluster, new, key);
    }
    put(&cluster, new, "after");
    for member in [0, 1] {
        holds(&cluster, member, "after");
    }
    assert_eq!(everybody(&cluster).len(), 3, "{protocol}");
}

/// A member with an empty folder must not vote under its old id; removed and added again, it may
/// join.
#[test]
fn a_wiped_member_does_not_vote() {
    let mut cluster = Cluster::start(3, &[]);
    put(&cluster, 0, "before");
    let lost = 2;
    cluster.members[lost].kill();
    fs::remove_dir_all(&cluster.members[lost].data).expect("wiped");
    let (status, output) = cluster.members[lost].run_to_the_end("--log-level=error");
    assert!(
        !status.success() && output.contains("must not vote again under its old ID"),
        "{output}"
    );
    let id = id_of(&cluster, 0, lost);
    call(&cluster, 0, "remove", &json!({ "ID": id })).expect("removed");
    let (status, output) = cluster.members[lost].run_to_the_end("--log-level=error");
    assert!(!status.success() && output.contains("was removed from the cluster"), "{output}");
    let new = cluster.prepare_member();
    call(&cluster, 1, "add", &json!({ "peerURLs": [url(&cluster, new)] })).expect("added");
    cluster.members[new].start();
    until("it serves", || cluster.members[new].is_healthy());
    holds(&cluster, new, "before");
    // It votes: without it there would be no majority now.
    cluster.members[1].kill();
    put(&cluster, 0, "with it");
}

/// Invalid changes are refused with etcd's error, and have no effect.
#[test]
fn invalid_changes_are_refused() {
    let cluster = Cluster::start(3, &[]);
    let (own, free) = (url(&cluster, 0), format!("http://127.0.0.1:{}", free_ports(1)[0]));
    let ids: Vec<String> = (0..3).map(|member| id_of(&cluster, 0, member)).collect();
    let before = list(&cluster, 0);
    let invalid = "etcdserver: given member URLs are invalid";
    let cases = [
        ("add", json!({ "peerURLs": [own] }), "Peer URLs already exists"),
        ("add", json!({ "peerURLs": [] }), invalid),
        ("add", json!({ "peerURLs": ["nonsense"] }), invalid),
        ("add", json!({ "peerURLs": ["unix:///tmp/x"] }), "members reach each other over TCP only"),
        ("add", json!({ "peerURLs": ["http://127.0.0.1:0"] }), invalid),
        ("add", json!({ "peerURLs": vec!["http://127.0.0.1:9"; 65] }), invalid),
        ("remove", json!({ "ID": "12345" }), "member not found"),
        ("remove", json!({ "ID": "0" }), "member not found"),
        ("promote", json!({ "ID": ids[1] }), "can only promote a learner member"),
        ("promote", json!({ "ID": "12345" }), "member not found"),
        ("update", json!({ "ID": ids[1], "peerURLs": [own] }), "Peer URLs already exists"),
        ("update", json!({ "ID": "12345", "peerURLs": [free] }), "member not found"),
        ("update", json!({ "ID": ids[1], "peerURLs": ["http://"] }), invalid),
    ];
    for (method, request, why) in cases {
        for member in 0..3 {
            let output = call(&cluster, member, method, &request).expect_err(method);
            assert!(output.contains(why), "{method} {request}: {output}");
        }
    }
    assert_eq!(list(&cluster, 1), before);
    // At most one learner at a time; and no member may be removed if too few running voters would
    // remain.
    let learner =
        call(&cluster, 0, "add", &json!({ "peerURLs": [free], "isLearner": true })).expect("one");
    let second = json!({ "peerURLs": ["http://127.0.0.1:9"], "isLearner": true });
    assert!(
        call(&cluster, 1, "add", &second).expect_err("two").contains("too many learner members")
    );
    let id = learner["member"]["ID"].clone();
    assert!(
        call(&cluster, 2, "promote", &json!({ "ID": id }))
            .expect_err("never ran")
            .contains("in sync")
    );
    call(&cluster, 1, "remove", &json!({ "ID": id })).expect("a learner goes");
    assert_eq!(list(&cluster, 2), before);
}

/// A cluster of one grows to two and shrinks to one; the last member cannot be removed; a member
/// that moves is found at its new address.
#[test]
fn from_one_to_two_and_back() {
    let mut cluster = Cluster::start(1, &[]);
    let only = id_of(&cluster, 0, 0);
    let last = call(&cluster, 0, "remove", &json!({ "ID": only })).expect_err("the last one");
    assert!(last.contains("not enough started members"), "{last}");
    put(&cluster, 0, "before");
    let new = cluster.prepare_member();
    put(&cluster, 0, "untouched");
    let learner = json!({ "peerURLs": [url(&cluster, new)], "isLearner": true });
    let added = call(&cluster, 0, "add", &learner).expect("added");
    cluster.members[new].start();
    holds(&cluster, new, "untouched");
    let promote = json!({ "ID": added["member"]["ID"] });
    until("it is promoted", || call(&cluster, 0, "promote", &promote).is_ok());
    until("both serve", || (0..2).all(|member| cluster.members[member].is_healthy()));
    holds(&cluster, new, "before");
    let id = id_of(&cluster, 0, new);
    let second = format!("http://127.0.0.1:{}", free_ports(1)[0]);
    let moved = json!({ "ID": id, "peerURLs": [url(&cluster, new), second] });
    let reply = call(&cluster, 0, "update", &moved).expect("it is told");
    assert!(reply.to_string().contains(&second), "{reply}");
    put(&cluster, new, "moved");
    // Sent to the remaining member, because the removed one may end before it responds.
    call(&cluster, 0, "remove", &json!({ "ID": id })).expect("removed");
    assert!(!cluster.members[new].await_exit().success());
    put(&cluster, 0, "alone again");
}

/// A learner that has caught up is promoted only while it is connected: the cluster could not
/// commit without it afterwards.
#[test]
fn a_disconnected_learner_is_not_promoted() {
    let mut cluster = Cluster::start(1, &[]);
    put(&cluster, 0, "before");
    let new = cluster.prepare_member();
    let learner = json!({ "peerURLs": [url(&cluster, new)], "isLearner": true });
    let added = call(&cluster, 0, "add", &learner).expect("added");
    cluster.members[new].start();
    holds(&cluster, new, "before");
    let promote = json!({ "ID": added["member"]["ID"] });
    cluster.members[new].kill();
    // By the end of a write the leader has seen the closed connection.
    put(&cluster, 0, "without it");
    let why = cluster.members[0]
        .client()
        .call("/v3/cluster/member/promote", &promote)
        .expect_err("it is gone");
    let CallError::Refused(why) = why else { panic!("{why:?}") };
    // The message depends on how much the learner had confirmed.
    let whys = [
        "etcdserver: unhealthy cluster",
        "etcdserver: can only promote a learner member which is in sync with leader",
    ];
    assert!(whys.iter().any(|known| why["message"] == *known), "{why}");
    put(&cluster, 0, "alone");
    cluster.members[new].start();
    until("it is promoted", || call(&cluster, 0, "promote", &promote).is_ok());
    put(&cluster, new, "together");
}

/// Wrong `--initial-...` flags have no effect on a member with data: one log line names the
/// differences. The member list has the current names and client URLs.
#[test]
fn data_beats_flags() {
    let cluster = Cluster::start(3, &[]);
    put(&cluster, 0, "before");
    let others = [
        ("--initial-cluster=new0=http://127.0.0.1:9", "must be the same"),
        ("--initial-cluster=what is this", "expected NAME="),
        ("--initial-cluster-token=other", "created with a different token"),
    ];
    for (member, (flag, differs)) in others.into_iter().enumerate() {
        assert!(cluster.members[member].terminate().success());
        let (state, port) =
            (if member == 0 { "existing" } else { "new" }, cluster.members[member].client);
        cluster.members[member].add_flags([
            format!("--name=new{member}"),
            format!("--initial-cluster-state={state}"),
            format!("--advertise-client-urls=http://localhost:{port}"),
        ]);
        cluster.members[member].start_with(flag);
        until("it serves", || cluster.members[member].is_healthy());
        let log = cluster.members[member].log();
        assert!(
            log.contains("using the cluster configuration in the data directory")
                && log.contains(differs),
            "{log}"
        );
    }
    until("all are listed under their new names", || {
        list(&cluster, 0).iter().all(|member| {
            let reached = member["clientURLs"][0].as_str().unwrap_or_default();
            member["name"].as_str().unwrap_or_default().starts_with("new")
                && reached.contains("localhost")
        })
    });
    holds(&cluster, 2, "before");
}

/// A member that moves is found by the others although the cluster was not told, also by those that
/// were down or moved meanwhile.
#[test]
fn a_moved_member_announces_its_address() {
    let cluster = Cluster::start(3, &[]);
    put(&cluster, 0, "before");
    let (stays, gone) = (0, 2);
    assert!(cluster.members[gone].terminate().success());
    let id = id_of(&cluster, stays, 1);
    let ports = free_ports(2);
    let at = |port: u16| format!("http://127.0.0.1:{port}");
    call(&cluster, stays, "update", &json!({ "ID": id, "peerURLs": [at(ports[0])] }))
        .expect("updated");
    for (member, port) in [(1, ports[0]), (stays, ports[1])] {
        cluster.members[member].kill();
        cluster.members[member].add_flags([
            format!("--listen-peer-urls={}", at(port)),
            format!("--initial-advertise-peer-urls={}", at(port)),
        ]);
        cluster.members[member].start();
        put(&cluster, member, "two of them");
    }
    // It knows neither new address, and is needed for a quorum: the member whose address the
    // cluster knows is stopped.
    cluster.members[gone].start();
    holds(&cluster, gone, "two of them");
    cluster.members[1].kill();
    put(&cluster, gone, "with the third");
    holds(&cluster, stays, "with the third");
}
