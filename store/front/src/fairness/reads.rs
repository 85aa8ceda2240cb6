//! Admission of reads. They share read barriers, so they need no window, only a fair limit on their
//! number.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::flow::{CONNECTION_LEVEL, Flow};
use crate::outcome::Failure;

/// So many reads in flight are admitted without a look at their flow, and as many again are shared
/// among flows.
const POOL: usize = 16_384;

/// Reads in flight, even within their fair shares; further ones are refused.
const READS_MAX: usize = 200_000;

/// The ID of the level above all users.
const ROOT: u64 = 0;

/// The reads in flight.
#[derive(Default)]
pub(crate) struct ReadAdmission {
    unclassified: AtomicUsize,
    /// By each level of each flow.
    shares: Mutex<HashMap<u64, Holding, FixedState>>,
}

#[derive(Clone, Copy, Default)]
struct Holding {
    reads: usize,
    children: usize,
}

/// An admitted read; it counts until it is dropped.
pub(crate) struct AdmittedRead<'a>(&'a ReadAdmission, Option<Box<Flow>>);

/// The IDs of a flow's levels, from its last prefix up to the root.
fn upwards(flow: &Flow) -> impl Iterator<Item = u64> {
    // The member's own flow has the root's ID.
    flow.0.into_iter().rev().filter(|id| *id != ROOT).chain([ROOT])
}

impl ReadAdmission {
    /// Admits a read, unless the member is full and the flow has its share at every level.
    pub(crate) fn admit(&self, flow: impl FnOnce() -> Flow) -> Result<AdmittedRead<'_>, Failure> {
        if self.unclassified.load(Relaxed) < POOL {
            self.unclassified.fetch_add(1, Relaxed);
            return Ok(AdmittedRead(self, None));
        }
        let flow = flow();
        let mut shares = self.shares.lock();
        if !is_within_share(&flow, |id| shares.get(&id).copied().unwrap_or_default()) {
            return Err(Failure::Busy);
        }
        let mut is_new = false;
        for id in upwards(&flow) {
            let holding = shares.entry(id).or_default();
            holding.children += usize::from(is_new);
            is_new = holding.reads == 0;
            holding.reads += 1;
        }
        Ok(AdmittedRead(self, Some(Box::new(flow))))
    }
}

fn is_within_share(flow: &Flow, holding: impl Fn(u64) -> Holding) -> bool {
    let mut parent = holding(ROOT);
    if !(POOL..READS_MAX - POOL).contains(&parent.reads) {
        return parent.reads < POOL;
    }
    let mut share = POOL;
    for (level, id) in flow.0.into_iter().enumerate() {
        let own = holding(id);
        share /= (parent.children + usize::from(own.reads == 0)).max(1);
        if own.reads < share || (own.reads == 0 && level <= CONNECTION_LEVEL) {
            return true;
        }
        parent = own;
    }
    false
}

impl Drop for AdmittedRead<'_> {
    fn drop(&mut self) {
        let Some(flow) = &self.1 else {
            self.0.unclassified.fetch_sub(1, Relaxed);
            return;
        };
        let mut shares = self.0.shares.lock();
        let mut is_gone = false;
        for id in upwards(flow) {
            let holding = shares.get_mut(&id).expect("an admitted read is counted");
            holding.children -= usize::from(is_gone);
            holding.reads -= 1;
            is_gone = holding.reads == 0;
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
