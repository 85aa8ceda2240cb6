//! The script language: what its commands do to packets, links and time.

use synod_core::{Order, ProtocolType};
use synod_protocols::raft::Raft;
use synod_sim::script::{plain, replay, replay_with_hash};

fn play(script: &str) -> Result<String, String> {
    replay(script, ProtocolType::of::<Raft>(), Order::Total).map_err(|error| error.to_string())
}

/// The effects of the last block.
fn last(script: &str) -> String {
    let text = play(script).expect("a sound script");
    text.rsplit("---\n").next().unwrap_or_default().to_owned()
}

const CANDIDATE: &str = "cluster 3 pre_vote=off\nsync all\ntimeout n1\nsync n1\n\n";

/// One packet can be named by its number, and be delivered, lost, doubled or delayed alone.
#[test]
fn one_packet_can_be_named() {
    let of = |commands: &str| last(&format!("{CANDIDATE}{commands}"));
    assert!(of("deliver #2").starts_with("n1 => n3 RequestVote"));
    assert!(of("drop #1").starts_with("n1 -> n2 lost RequestVote"));
    let doubled = of("double #1\nflights");
    assert_eq!(doubled.matches("n1 -> n2 RequestVote").count(), 2, "{doubled}");
    assert_eq!(doubled.matches("n1 -> n3 RequestVote").count(), 1, "{doubled}");
    let problem = play(&format!("{CANDIDATE}deliver #7")).expect_err("there are two packets");
    assert_eq!(problem, "6:9: packet #7 is not in flight");
}

/// A delayed packet waits for its time, unless it is delivered by its number.
#[test]
fn a_delayed_packet_waits() {
    let delayed = format!("{CANDIDATE}delay #1 20ms\n");
    let settled = last(&format!("{delayed}settle\nstatus n2"));
    assert!(!settled.contains("n1 => n2 RequestVote"), "{settled}");
    let later = last(&format!("{delayed}settle\nrun 30ms"));
    assert!(later.contains("n1 => n2 RequestVote"), "{later}");
    assert!(last(&format!("{delayed}deliver #1")).contains("n1 => n2 RequestVote"));
}

#[test]
fn conflicting_options_are_refused() {
    let runner = synod_sim::script::Runner::of::<synod_sim::families::Simulated<Raft>>();
    let error = replay_with_hash("cluster 3 heartbeat=100s", runner).expect_err("refused");
    assert_eq!(error.to_string(), "1:1: election_timeout must be at least two heartbeats");
}

/// Steps are rounds: N of them at once are the same run as one after another.
#[test]
fn steps_can_be_counted() {
    let hash = |script: &str| {
        let runner = synod_sim::script::Runner::new(ProtocolType::of::<Raft>(), Order::Total);
        replay_with_hash(script, runner).expect("a sound script").1
    };
    let one_by_one = format!("cluster 3\n{}", "step\n".repeat(30));
    assert_eq!(hash("cluster 3\nstep 30"), hash(&one_by_one));
    assert_ne!(hash("cluster 3\nstep 29"), hash(&one_by_one));
    assert!(last("cluster 3\nstep 30\nstatus").contains("Leader"));
}

/// A link can be healed alone.
#[test]
fn one_link_can_be_healed() {
    let healed = last(&format!("{CANDIDATE}partition n1 / n2 n3\nheal n1 n3\ndeliver RequestVote"));
    assert!(
        healed.contains("n1 -> n2 lost RequestVote") && healed.contains("n1 => n3 RequestVote"),
        "{healed}"
    );
}

/// What is left of a golden trace without its effects replays to the same trace.
#[test]
fn a_plain_script_replays_alike() {
    let golden = play("# A start.\ncluster 3\nstatus\n\ntimeout n1\n").expect("a sound script");
    assert!(golden.contains("---"));
    assert_eq!(play(&plain(&golden)).expect("the same script"), golden);
    assert!(!plain(&golden).contains("records"));
}
