//! The check of durability: all members lose power, and some of them continue.
//!
//! A commit promises that no failure can undo it. The check tries the worst failure that the
//! protocols tolerate. Every member restarts from its disk, and a candidate tries to win with some
//! voters. If it wins, it replays its log and commits a new write. That write, or the leader's
//! empty entry, lands on the position of any value that was lost.

use std::hash::{Hash as _, Hasher as _};

use synod_core::{Lsn, Time};

use crate::cluster::{Cluster, EXCHANGES_MAX};
use crate::election::Election;
use crate::fingerprint::Fingerprint;
use crate::oracle::Property;
use crate::protocol::Searchable;

/// Returns the fingerprint of all that a blackout leaves: the disks, and the values that must have
/// survived.
pub(crate) fn fingerprint<P: Searchable>(cluster: &Cluster<P>) -> u64 {
    let mut hasher = Fingerprint::new(Time::ZERO, Lsn::ZERO);
    for id in cluster.ids() {
        cluster.member(id).disk_fingerprint().hash(&mut hasher);
    }
    cluster.oracle.committed().hash(&mut hasher);
    hasher.finish()
}

/// Cuts the power, and lets the candidate and voters of `election` continue.
pub(crate) fn run<P: Searchable>(cluster: &mut Cluster<P>, election: &Election) {
    cluster.lose_all();
    for id in cluster.ids() {
        cluster.restart(id);
    }
    election.run_after_timeout(cluster);
    if cluster.member(election.candidate).is_leader() {
        catch_up(cluster, election);
        cluster.write(election.candidate);
        catch_up(cluster, election);
    }
    if let Some(violation) = &mut cluster.oracle.violation
        && violation.property == Property::Agreement
    {
        violation.property = Property::Durability;
    }
}

fn catch_up<P: Searchable>(cluster: &mut Cluster<P>, election: &Election) {
    for _ in 0..EXCHANGES_MAX {
        if cluster.oracle.violation.is_some() || !election.exchange(cluster) {
            return;
        }
    }
    panic!("the new leader never stops sending messages");
}
