//! After `--force-new-cluster`, the old members stay out, and the flag does not force again.

use std::fs;

use serde_json::json;

use super::{call, holds, list, put, url};
use crate::common::{Cluster, Member, until};

const REMOVED: &str = "was removed from the cluster";
const IGNORED: &str = "--force-new-cluster is ignored";

/// A cluster whose first member has been forced to continue alone. The others are down.
fn recovered_cluster() -> Cluster {
    let cluster = Cluster::start(3, &[]);
    (0..3).for_each(|member| put(&cluster, member, "before"));
    cluster.kill_all();
    cluster.members[0].start_with("--force-new-cluster");
    put(&cluster, 0, "alone");
    cluster
}

fn stops_as_removed(member: &Member) {
    assert!(!member.await_exit().success());
    assert!(member.log_tail(3).contains(REMOVED), "{}", member.log());
}

/// A paused survivor stands for one that is far away. The old members only serve local reads.
#[test]
fn the_old_majority_waits_for_a_distant_survivor() {
    let cluster = recovered_cluster();
    let [survivor, old @ ..] = &cluster.members[..] else { unreachable!() };
    survivor.pause();
    old.iter().for_each(Member::start);
    holds(&cluster, 1, "before");
    old[0].await_log("before forming a quorum");
    survivor.resume();
    old.iter().for_each(stops_as_removed);
    // On a very busy machine the wait may have been over.
    let has_given_up = old.iter().any(|member| member.log().contains("have stayed silent"));
    let log = old[0].log();
    let (_, last_run) = log.rsplit_once("starting a member").expect("it has started");
    assert!(has_given_up || !last_run.contains("elected leader"), "{last_run}");
}

/// One old member cannot create a file, and the other cannot write at all for a while. Both still
/// know at their next start that they were stopped.
#[test]
fn an_exclusion_outlasts_an_unwritable_directory() {
    let cluster = recovered_cluster();
    let [survivor, old @ ..] = &cluster.members[..] else { unreachable!() };
    for (number, blocked) in [(1, &["runs.new"][..]), (2, &["runs.new", "runs"])] {
        let member = &cluster.members[number];
        let paths: Vec<_> =
            blocked.iter().map(|name| member.data.join("member").join(name)).collect();
        survivor.pause();
        member.start();
        holds(&cluster, number, "before");
        for path in &paths {
            _ = fs::remove_file(path);
            fs::create_dir(path).expect("a directory takes the file's name");
        }
        survivor.resume();
        let unblock = || paths.iter().rev().for_each(|path| fs::remove_dir(path).expect("removed"));
        if number == 1 {
            stops_as_removed(member);
            unblock();
        } else {
            member.await_log("cannot record why");
            assert!(member.is_running());
            unblock();
            stops_as_removed(member);
        }
    }
    survivor.kill();
    old.iter().for_each(Member::start);
    old.iter().for_each(stops_as_removed);
}

/// A flag that was left in place keeps the grown cluster after a power cut. Both ways to a second
/// recovery work.
#[test]
fn a_leftover_flag_does_not_force_again() {
    let mut cluster = recovered_cluster();
    for deletes_file in [true, false] {
        let new = cluster.prepare_member();
        call(&cluster, 0, "add", &json!({ "peerURLs": [url(&cluster, new)] })).expect("added");
        cluster.members[new].start();
        put(&cluster, new, "grown");

        let survivor = &cluster.members[0];
        let warnings = survivor.log().matches(IGNORED).count();
        cluster.kill_all();
        survivor.start();
        until("the flag is ignored", || survivor.log_so_far().matches(IGNORED).count() > warnings);
        cluster.members[new].start();
        assert_eq!(list(&cluster, new).len(), 2);

        cluster.kill_all();
        if deletes_file {
            fs::remove_file(survivor.data.join("member/forced")).expect("deleted");
        } else {
            survivor.start_with("--force-new-cluster=false");
            holds(&cluster, 0, "before");
            survivor.kill();
        }
        survivor.start_with("--force-new-cluster");
        assert_eq!(list(&cluster, 0).len(), 1);
    }
}
