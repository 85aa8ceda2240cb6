//! Admission of reads: a fair limit on the number of reads in flight. Reads share read barriers, so
//! unlike writes they are not queued here, only admitted or refused.
//!
//! A read's *flow* has several levels: its user, its connection, and the prefixes of its key.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::flow::{CONNECTION_LEVEL, Flow};
use crate::outcome::Failure;

/// The size of each of two pools, in reads. The first pool admits reads without computing their
/// flow. When it is full, the second pool is shared among flows.
const POOL: usize = 16_384;

/// Reads in flight, even within their fair shares; further ones are refused.
const READS_MAX: usize = 200_000;

/// The ID of the level above all users.
const ROOT: u64 = 0;

/// The reads in flight.
#[derive(Default)]
pub(crate) struct ReadAdmission {
    /// The number of reads in the first pool.
    unclassified: AtomicUsize,
    /// The other reads, counted under the ID of each level of their flow. No entry has 0 reads.
    shares: Mutex<HashMap<u64, ReadCount, FixedState>>,
}

/// The reads in flight of one user, connection or key prefix.
#[derive(Clone, Copy, Default)]
struct ReadCount {
    reads: usize,
    /// The number of entries on the next lower level among which these reads are divided.
    children: usize,
}

/// An admitted read. It counts until it is dropped.
pub(crate) struct AdmittedRead<'a> {
    admission: &'a ReadAdmission,
    /// `None` for a read in the first pool.
    flow: Option<Box<Flow>>,
}

/// The IDs of a flow's levels, from its last prefix up to the root.
fn upwards(flow: &Flow) -> impl Iterator<Item = u64> {
    // In the member's own flow, the user and the connection have the ID 0. Without the filter, the
    // root would count such a read three times.
    flow.0.into_iter().rev().filter(|id| *id != ROOT).chain([ROOT])
}

impl ReadAdmission {
    /// Admits a read, unless `READS_MAX` is reached, or both pools are full and the flow has its
    /// share at every level.
    pub(crate) fn admit(&self, flow: impl FnOnce() -> Flow) -> Result<AdmittedRead<'_>, Failure> {
        if self.unclassified.load(Relaxed) < POOL {
            self.unclassified.fetch_add(1, Relaxed);
            return Ok(AdmittedRead { admission: self, flow: None });
        }
        let flow = flow();
        let mut shares = self.shares.lock();
        if !is_within_share(&flow, |id| shares.get(&id).copied().unwrap_or_default()) {
            return Err(Failure::Busy);
        }
        let mut is_child_new = false;
        for id in upwards(&flow) {
            let count = shares.entry(id).or_default();
            count.children += usize::from(is_child_new);
            is_child_new = count.reads == 0;
            count.reads += 1;
        }
        Ok(AdmittedRead { admission: self, flow: Some(Box::new(flow)) })
    }
}

/// Whether a flow may have one more read. The pool is divided equally among users, a user's share
/// among its connections, and so on. It is enough to be below the share at any one level.
fn is_within_share(flow: &Flow, count: impl Fn(u64) -> ReadCount) -> bool {
    let mut parent = count(ROOT);
    if parent.reads < POOL {
        return true;
    }
    // The first pool counts towards the hard limit, too.
    if parent.reads >= READS_MAX - POOL {
        return false;
    }
    let mut share = POOL;
    for (level, id) in flow.0.into_iter().enumerate() {
        let own = count(id);
        let is_idle = own.reads == 0;
        let contenders = parent.children + usize::from(is_idle);
        share /= contenders.max(1);
        // A connection gets one read even if its share rounds down to 0. A prefix does not, because
        // a client can invent any number of them.
        let is_first_of_connection = is_idle && level <= CONNECTION_LEVEL;
        if own.reads < share || is_first_of_connection {
            return true;
        }
        parent = own;
    }
    false
}

impl Drop for AdmittedRead<'_> {
    fn drop(&mut self) {
        let Some(flow) = &self.flow else {
            self.admission.unclassified.fetch_sub(1, Relaxed);
            return;
        };
        let mut shares = self.admission.shares.lock();
        let mut is_gone = false;
        for id in upwards(flow) {
            let count = shares.get_mut(&id).expect("an admitted read is counted");
            count.children -= usize::from(is_gone);
            count.reads -= 1;
            is_gone = count.reads == 0;
            if is_gone {
                shares.remove(&id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::flow::ClientId;
    use super::*;

    /// A flood over many prefixes is refused, while another user, connection or prefix is admitted.
    #[test]
    fn only_the_flood_is_refused() {
        let reads = ReadAdmission::default();
        let admit = |user, connection, key: &str| {
            reads.admit(|| ClientId::new(user, connection).flow(key.as_bytes()))
        };
        let flood: Vec<_> =
            (0..).map_while(|n| admit("a", 1, &format!("/events/{n}/x")).ok()).collect();
        assert_eq!(flood.len(), 2 * POOL);
        for (user, connection, key) in
            [("b", 1, "/events/1/x"), ("a", 2, "/events/1/x"), ("a", 1, "/pods/x")]
        {
            let quiet: Vec<_> = (0..100).map(|_| admit(user, connection, key)).collect();
            assert!(quiet.iter().all(Result::is_ok));
        }
        drop(flood);
        assert!(reads.shares.lock().is_empty());
    }
}
