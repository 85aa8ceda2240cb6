//! A start that would lose data is refused with the same message on loopback and in the slow
//! profile, where a check that gives up on a slow peer would let it pass.
//!
//! This is the short form. `just prove slow-refusals` runs all tests of accidents in that profile.

use std::fs;

use serde_json::json;

use super::{call, id_of, list, put, side_by_side, url};
use crate::common::{Cluster, Member, Profile, eventually, has_slow_profile, until};

/// An operator's mistake.
struct Scenario {
    name: &'static str,
    /// Makes the mistake, and returns the error of the member that refuses.
    play: fn(Profile) -> String,
    /// A part of that error.
    reason: &'static str,
}

const HAS_RUN: &str = "has run before";

const SCENARIOS: [Scenario; 7] = [
    Scenario { name: "two wiped members", play: two_wiped_members, reason: HAS_RUN },
    Scenario { name: "a wiped member joins", play: wiped_member_joins, reason: HAS_RUN },
    Scenario { name: "a wiped founder", play: wiped_founder, reason: HAS_RUN },
    Scenario { name: "a removed member", play: removed_member, reason: "was removed" },
    Scenario { name: "a forced start", play: forced_start, reason: "of this cluster is running" },
    Scenario {
        name: "a founder beside a restore",
        play: founder_beside_a_restore,
        reason: "restored without this member",
    },
    Scenario { name: "a clone", play: clone, reason: "another process runs as this member" },
];

/// Distance, TLS and slow lookups change no refusal.
#[test]
fn the_slow_profile_refuses_as_loopback_does() {
    if !has_slow_profile() {
        return;
    }
    side_by_side(SCENARIOS.iter().map(|scenario| (scenario.name, move || compare(scenario))));
}

fn compare(scenario: &Scenario) {
    let on_loopback = (scenario.play)(Profile::Loopback);
    assert!(on_loopback.contains(scenario.reason), "{on_loopback}");
    let when_slow = (scenario.play)(Profile::Slow);
    assert_eq!(wording(&when_slow), wording(&on_loopback));
}

/// A message without its times, IDs, paths and addresses.
fn wording(message: &str) -> String {
    let is_variable = |word: &str| word.contains(|it: char| it.is_ascii_digit() || it == '/');
    message.split_whitespace().filter(|word| !is_variable(word)).collect::<Vec<_>>().join(" ")
}

/// A cluster with data, whose members all know that the others have run.
fn start(profile: Profile, count: usize) -> Cluster {
    let cluster = Cluster::start_in(profile, count, &["--log-format=console"]);
    put(&cluster, 0, "before");
    for member in 0..count {
        until("all have published", || {
            list(&cluster, member).iter().all(|listed| listed["clientURLs"].is_array())
        });
    }
    cluster
}

fn wipe(member: &Member) {
    member.kill();
    fs::remove_dir_all(&member.data).expect("the data directory is removed");
}

/// Waits until a started member exits or serves. Returns its error if it has exited.
#[track_caller]
fn error_unless_it_serves(member: &Member) -> Option<String> {
    eventually("the member refuses or serves", || {
        if let Some(status) = member.take_exit() {
            assert!(!status.success(), "{}", member.log());
            return Some(Some(member.log_tail(1)));
        }
        member.is_healthy().then_some(None)
    })
}

/// The error of a started member that must exit without serving.
#[track_caller]
fn refusal(member: &Member) -> String {
    let error = error_unless_it_serves(member);
    error.unwrap_or_else(|| panic!("{} serves instead of refusing", member.name))
}

/// Two of three members lose their disks, and could form a quorum without the third.
fn two_wiped_members(profile: Profile) -> String {
    let cluster = start(profile, 3);
    let (intact, wiped) = cluster.members.split_first().expect("three members");
    wiped.iter().for_each(wipe);
    wiped.iter().for_each(Member::start);
    let errors: Vec<String> = wiped.iter().map(refusal).collect();
    assert_eq!(intact.take_exit(), None, "{}", intact.log());
    errors.join("\n")
}

/// A member loses its disk, and tries to join under its old ID.
fn wiped_member_joins(profile: Profile) -> String {
    let cluster = start(profile, 2);
    wipe(&cluster.members[1]);
    cluster.members[1].start_with("--initial-cluster-state=existing");
    refusal(&cluster.members[1])
}

/// The founder of a cluster that has grown loses its disk. Its flags list no peer to ask.
fn wiped_founder(profile: Profile) -> String {
    let mut cluster = start(profile, 1);
    let new = cluster.prepare_member();
    call(&cluster, 0, "add", &json!({ "peerURLs": [url(&cluster, new)] })).expect("added");
    cluster.members[new].start();
    put(&cluster, new, "grown");
    let founder = &cluster.members[0];
    eventually("the founder refuses", || {
        // In the slow profile the founder starts before its exit has reached the peer.
        wipe(founder);
        founder.start();
        match profile {
            // The founder listens only for a moment, and on a busy machine no peer may dial in time.
            Profile::Loopback | Profile::Relayed => error_unless_it_serves(founder),
            Profile::Slow => {
                refusal(founder);
                // A supervisor starts it again at once, before its exit has reached the peer.
                founder.start();
                Some(refusal(founder))
            }
        }
    })
}

/// A member that was removed starts again with an empty directory.
fn removed_member(profile: Profile) -> String {
    let cluster = start(profile, 3);
    let id = id_of(&cluster, 0, 2);
    wipe(&cluster.members[2]);
    until("it is removed", || {
        // The response may be lost, so only the list shows the result.
        _ = call(&cluster, 0, "remove", &json!({ "ID": id }));
        (0..2).all(|member| list(&cluster, member).len() == 2)
    });
    cluster.members[2].start();
    refusal(&cluster.members[2])
}

/// `--force-new-cluster` is given to a member whose peers are healthy.
fn forced_start(profile: Profile) -> String {
    let cluster = start(profile, 3);
    cluster.members[0].kill();
    cluster.members[0].start_with("--force-new-cluster");
    let error = refusal(&cluster.members[0]);
    put(&cluster, 1, "after");
    // A last sentence names a peer with newer data, if the kill has left this member behind.
    error.split(". The member at").next().expect("a first part").to_owned()
}

/// One member is restored alone, and another starts empty with its first flags.
fn founder_beside_a_restore(profile: Profile) -> String {
    let cluster = start(profile, 2);
    let file = cluster.save_snapshot();
    cluster.members.iter().for_each(wipe);
    let restored = &cluster.members[0];
    restored.run(&[
        "snapshot",
        "restore",
        &file,
        &format!("--data-dir={}", restored.data.display()),
    ]);
    cluster.revive(0);
    cluster.members[1].start();
    refusal(&cluster.members[1])
}

/// A copy of a member's directory is started on another machine.
fn clone(profile: Profile) -> String {
    let mut cluster = start(profile, 3);
    let clone = cluster.prepare_member();
    super::accidents::copy(&cluster, 2, &cluster.members[clone].data);
    put(&cluster, 2, "after");
    cluster.members[clone].start();
    let error = refusal(&cluster.members[clone]);
    put(&cluster, 2, "still");
    error
}
