//! After failures, members serve no older state than before, and a single survivor is enough to
//! continue.

use std::process::Command;

use serde_json::{Value, json};

use crate::common::{
    CallError, Client, Cluster, SYNOD, base64, ended, eventually, number, synod, until,
};

/// The number of keys in a member's local state.
fn shown(client: &mut Client) -> Result<i64, CallError> {
    let all = json!({ "key": base64("k"), "range_end": base64("l"), "count_only": true, "serializable": true });
    client.call("/v3/kv/range", &all).map(|reply| number(&reply["count"]))
}

/// The first response of a restarted member.
fn first_answer(cluster: &Cluster, member: usize) -> i64 {
    eventually("the member answers", || shown(&mut cluster.members[member].client()).ok())
}

/// Writes this many keys, and waits until every member has them.
fn filled(cluster: &Cluster, keys: i64) {
    let mut client = cluster.members[0].client();
    for key in 0..keys {
        client.put(&format!("k{key}"), "v").expect("put");
    }
    for member in &cluster.members {
        until("all members show all", || {
            shown(&mut member.client()).is_ok_and(|count| count == keys)
        });
    }
}

/// All members are killed right after the last write; in every protocol, the first response of each
/// includes everything that it had returned before.
#[test]
fn no_member_shows_less_than_before() {
    for protocol in ["raft", "multipaxos", "paxos", "primary-backup", "causal"] {
        let cluster = Cluster::start(3, &[&format!("--protocol={protocol}")]);
        filled(&cluster, 40);
        cluster.kill_all();
        cluster.start_all();
        for member in 0..3 {
            assert_eq!(first_answer(&cluster, member), 40, "{protocol}, member {member}");
        }
    }
}

/// One of three members is left: it has all data, its snapshot is complete, and it continues as a
/// cluster of one on request, but not while another member runs.
#[test]
fn one_survivor_is_enough() {
    let cluster = Cluster::start(3, &[]);
    filled(&cluster, 50);
    cluster.kill_all();

    let data = cluster.members[1].data.display().to_string();
    let (well, output) = synod(&["recover", &data, "--json"]);
    let report: Value = serde_json::from_str(&output).expect("JSON");
    assert!(well && report["decided"]["keys"] == 50 && report["voters"] == 3, "{output}");
    assert_eq!(report["everything"]["keys"], 50);

    cluster.members[1].start();
    assert_eq!(first_answer(&cluster, 1), 50);
    let (saved, endpoint) =
        (cluster.directory().join("saved"), format!("127.0.0.1:{}", cluster.members[1].client));
    let saved = saved.to_str().expect("text");
    assert!(synod(&["snapshot", "save", saved, "--consistency=s", "--endpoints", &endpoint]).0);
    assert!(synod(&["snapshot", "status", saved, "-w", "json"]).1.contains("\"totalKey\":50"));
    let (busy, output) = synod(&["recover", &data]);
    assert!(!busy && output.contains("in use"), "{output}");

    let (status, output) = cluster.members[0].run_to_the_end("--force-new-cluster");
    assert!(
        !status.success() && output.contains("another member of this cluster is running at"),
        "{output}"
    );
    cluster.members[1].kill();
    cluster.members[1].start_with("--force-new-cluster");
    until("it takes writes alone", || cluster.members[1].client().put("k50", "v").is_ok());
    let members =
        cluster.members[1].client().call("/v3/cluster/member/list", &json!({})).expect("members");
    assert_eq!(members["members"].as_array().map(Vec::len), Some(1));
    assert_eq!(first_answer(&cluster, 1), 51);
}

/// A new cluster can be created from the content of a folder, without the old members.
#[test]
fn a_folder_founds_a_new_cluster() {
    let cluster = Cluster::start(3, &["--protocol=paxos"]);
    filled(&cluster, 20);
    cluster.kill_all();
    let (data, saved) =
        (cluster.members[2].data.display().to_string(), cluster.directory().join("last"));
    let saved = saved.to_str().expect("text");
    let (well, output) = synod(&["recover", &data, "--save", saved]);
    assert!(well && output.contains("committed           up to revision 21, 20 keys"), "{output}");

    let new = Cluster::prepare(1, &[]);
    let (status, output) = ended(
        Command::new(SYNOD).args(["snapshot", "restore", saved]).args(new.members[0].flags()),
    );
    assert!(status.success(), "{output}");
    new.revive(0);
    assert_eq!(first_answer(&new, 0), 20);
    let (well, output) = synod(&["recover", cluster.directory().to_str().expect("text")]);
    assert!(!well && output.contains("not a member's data directory"), "{output}");
}

/// Without a total order, no cluster can be created from a state: this is reported before a file is
/// written.
#[test]
fn a_causal_state_is_not_saved() {
    let cluster = Cluster::start(1, &["--protocol=causal"]);
    filled(&cluster, 3);
    cluster.members[0].kill();
    let (data, saved) =
        (cluster.members[0].data.display().to_string(), cluster.directory().join("last"));
    let (well, output) = synod(&["recover", &data, "--save", saved.to_str().expect("text")]);
    assert!(
        !well
            && output.contains("a new cluster cannot be created from the state of a causal member"),
        "{output}"
    );
    assert!(!saved.exists() && synod(&["recover", &data]).1.contains("3 keys"));
}
