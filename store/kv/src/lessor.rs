//! The expiry of leases, which only the leader's clock decides (etcd's lessor).
//!
//! Nothing here is replicated. But every replica learns of grants and renewals, so it knows by its
//! own clock when a lease ends at the latest. A new leader continues from there, and adds the time
//! of the election: a lease never expires early, and outlives its TTL only a little. The time is an
//! argument; a lease that was granted since the last call starts to run at the next one.
//!
//! An expired lease can no longer be renewed, even if its revocation has not been decided yet:
//! otherwise a client could be told that its lease is alive, and still lose its keys.

use std::collections::BTreeSet;
use std::time::Duration;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use synod_core::{Renewal, Time};

use crate::lease::{Lease, Leases};
use crate::mutants::Mutant;
use crate::op::Op;

/// Leases that may expire within one second after a new leader took over; the others live a little
/// longer.
pub const EXPIRIES_PER_SECOND_MAX: usize = 750;

/// The delay after which a revocation that has not been applied is proposed again.
pub const REVOKE_RETRY: Duration = Duration::from_secs(3);

/// The interval of checkpoints of a long lease's remaining time, and how long a lease must be to
/// have them.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);

/// The minimum time to live: one and a half election timeouts, in whole seconds.
#[must_use]
pub fn ttl_min(election_timeout: Duration) -> i64 {
    let millis = election_timeout.as_millis().saturating_mul(3).div_ceil(2);
    i64::try_from(millis.div_ceil(1000)).unwrap_or(i64::MAX).max(1)
}

#[derive(Clone, Copy, Debug)]
struct LeaseTimer {
    ttl: i64,
    /// When it expires; `None` until it starts to run.
    end: Option<Time>,
    /// When to propose its revocation (again).
    due: Time,
    /// When to propose a checkpoint.
    checkpoint: Time,
    /// Whether the log holds a checkpoint of it.
    noted: bool,
}

/// Upper bounds for the ends of leases, from the times at which this replica applied their grants
/// and renewals.
#[derive(Debug, Default)]
struct Bounds {
    ends: HashMap<i64, Time, FixedState>,
    /// Leases that were granted or renewed since the last call with the time, with their TTLs.
    fresh: Vec<(i64, i64)>,
    /// Leases that are not in `ends` may have been renewed until this time; `None`: until the next
    /// call with the time.
    unknown_until: Option<Time>,
}

impl Bounds {
    fn end(&self, id: i64, lease: &Lease, now: Time) -> Time {
        let otherwise = || self.unknown_until.unwrap_or(now) + seconds(lease.ttl);
        self.ends.get(&id).copied().unwrap_or_else(otherwise).clamp(now, now + seconds(left(lease)))
    }
}

/// The expiry times of all leases while this replica leads, and their bounds at all times.
#[derive(Debug, Default)]
pub struct Lessor {
    leading: bool,
    leases: HashMap<i64, LeaseTimer, FixedState>,
    /// By the time at which to propose their revocation.
    by_due: BTreeSet<(Time, i64)>,
    /// By the time of the next checkpoint; only long leases.
    by_checkpoint: BTreeSet<(Time, i64)>,
    bounds: Bounds,
}

fn seconds(count: i64) -> Duration {
    Duration::from_secs(u64::try_from(count).unwrap_or(0))
}

impl Lessor {
    /// Whether this replica decides when leases expire.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        self.leading
    }

    /// Starts to lead: every lease ends `extension` after its bound.
    pub fn promote(&mut self, leases: &Leases, now: Time, extension: Duration) {
        self.demote();
        self.advance(now);
        self.leading = true;
        let share = if Mutant::LeaseHalfOver.is_on() { 2 } else { 1 };
        let end = |(id, lease)| {
            (now + self.bounds.end(id, lease, now).since(now) / share + extension, id)
        };
        let mut ends: Vec<(Time, i64)> = leases.iter().map(end).collect();
        ends.sort_unstable();
        // Leases that expire in the same second, beyond the maximum for a second, are delayed by
        // whole seconds.
        let mut window = Time::ZERO;
        let mut inside = 0;
        for (end, id) in ends {
            if end.since(window) >= Duration::from_secs(1) && end > window {
                window = end;
                inside = 0;
            }
            let end = end + Duration::from_secs((inside / EXPIRIES_PER_SECOND_MAX) as u64);
            inside += 1;
            let lease = leases.get(id).expect("the names come from the leases");
            self.leases.insert(id, soft(lease));
            self.start(id, end, now);
        }
    }

    /// Stops leading: no lease expires here any more.
    pub fn demote(&mut self) {
        *self = Lessor { bounds: std::mem::take(&mut self.bounds), ..Lessor::default() };
    }

    /// Any lease may have been renewed until now, without a command in the log.
    pub fn assume_renewed(&mut self, now: Time) {
        self.bounds.ends.clear();
        self.bounds.unknown_until = Some(now);
    }

    /// Takes the bound of a lease from the leader.
    pub(crate) fn note_end(&mut self, id: i64, end: Time) {
        self.bounds.ends.insert(id, end);
    }

    /// A lease was granted; it starts to run at the next call with the time.
    pub(crate) fn granted(&mut self, id: i64, lease: &Lease) {
        if self.leading {
            self.leases.insert(id, soft(lease));
        }
        // Marks the lease as existing, until `advance` sets its bound.
        self.bounds.ends.insert(id, Time(u64::MAX));
        self.bounds.fresh.push((id, lease.ttl));
    }

    /// A lease was revoked.
    pub(crate) fn revoked(&mut self, id: i64) {
        self.bounds.ends.remove(&id);
        if let Some(soft) = self.leases.remove(&id) {
            self.by_due.remove(&(soft.due, id));
            self.by_checkpoint.remove(&(soft.checkpoint, id));
        }
    }

    /// A checkpoint of a lease was applied. One without a remaining time is a renewal.
    pub(crate) fn noted(&mut self, id: i64, lease: &Lease) {
        if let Some(soft) = self.leases.get_mut(&id) {
            soft.noted = lease.remaining > 0;
        }
        if lease.remaining == 0 {
            self.bounds.ends.insert(id, Time(u64::MAX));
            self.bounds.fresh.push((id, lease.ttl));
        }
    }

    /// Passes the time: leases granted or renewed since the last call start to run now.
    pub fn advance(&mut self, now: Time) {
        self.bounds.unknown_until.get_or_insert(now);
        for (id, ttl) in std::mem::take(&mut self.bounds.fresh) {
            let end = now + seconds(ttl);
            self.bounds.ends.entry(id).and_modify(|bound| *bound = end);
            // A renewal may be inherited from the previous leader. It cannot save a lease that is
            // being revoked.
            let is_extended = |soft: &LeaseTimer| {
                soft.end.is_none_or(|before| before < end && soft.due == before)
            };
            if self.leases.get(&id).is_some_and(is_extended) {
                self.start(id, end, now);
            }
        }
    }

    fn start(&mut self, id: i64, end: Time, now: Time) {
        let Some(soft) = self.leases.get_mut(&id) else { return };
        if soft.end.is_some() {
            self.by_due.remove(&(soft.due, id));
            self.by_checkpoint.remove(&(soft.checkpoint, id));
        }
        soft.end = Some(end);
        soft.due = end;
        self.by_due.insert((end, id));
        if seconds(soft.ttl) > CHECKPOINT_INTERVAL {
            soft.checkpoint = now + CHECKPOINT_INTERVAL;
            self.by_checkpoint.insert((soft.checkpoint, id));
        }
    }

    /// Renews a lease to its full time; `None` if it does not exist, has expired, or this replica
    /// does not lead.
    pub fn renew(&mut self, id: i64, now: Time) -> Option<Renewal> {
        self.advance(now);
        let soft = *self.leases.get(&id)?;
        if soft.end.is_none_or(|end| end <= now) && !Mutant::LeaseRenewsWhenOver.is_on() {
            return None;
        }
        self.start(id, now + seconds(soft.ttl), now);
        Some(Renewal { ttl: soft.ttl, has_checkpoint: soft.noted })
    }

    /// The remaining time of a lease, zero if it has expired; `None` if this replica does not know.
    #[must_use]
    pub fn remaining(&self, id: i64, now: Time) -> Option<Duration> {
        let soft = self.leases.get(&id)?;
        Some(match soft.end {
            Some(end) => end.since(now),
            None => seconds(soft.ttl),
        })
    }

    /// Expired leases, at most `count_max`, earliest first, whose revocation is to be proposed.
    /// Each is returned again after [`REVOKE_RETRY`] if it still exists.
    pub fn expired(&mut self, now: Time, count_max: usize) -> Vec<i64> {
        self.advance(now);
        let due: Vec<(Time, i64)> = self
            .by_due
            .iter()
            .take_while(|(due, _)| *due <= now)
            .take(count_max)
            .copied()
            .collect();
        for entry in &due {
            self.by_due.remove(entry);
            let soft = self.leases.get_mut(&entry.1).expect("what is due exists");
            soft.due = now + REVOKE_RETRY;
            self.by_due.insert((soft.due, entry.1));
        }
        due.into_iter().map(|(_, id)| id).collect()
    }

    /// The remaining times of at most `count_max` long leases, to be proposed as a checkpoint.
    pub fn checkpoint(&mut self, now: Time, count_max: usize) -> Option<Op> {
        self.advance(now);
        let due: Vec<(Time, i64)> = self
            .by_checkpoint
            .iter()
            .take_while(|(due, _)| *due <= now)
            .take(count_max)
            .copied()
            .collect();
        let mut remaining = Vec::new();
        for entry in &due {
            self.by_checkpoint.remove(entry);
            let soft = self.leases.get_mut(&entry.1).expect("what is due exists");
            soft.checkpoint = now + CHECKPOINT_INTERVAL;
            self.by_checkpoint.insert((soft.checkpoint, entry.1));
            // Rounded up, so that a lease never ends early by a checkpoint.
            let left =
                soft.end.map_or(soft.ttl, |end| end.since(now).as_millis().div_ceil(1000) as i64);
            if left > 0 {
                // A renewal must follow it in the log, also while it is in flight.
                soft.noted = true;
                remaining.push((entry.1, left));
            }
        }
        (!remaining.is_empty()).then_some(Op::LeaseCheckpoint { remaining })
    }

    /// When the next call is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let due = self.by_due.first().map(|(due, _)| *due);
        let checkpoint = self.by_checkpoint.first().map(|(due, _)| *due);
        due.into_iter().chain(checkpoint).min()
    }
}

fn soft(lease: &Lease) -> LeaseTimer {
    LeaseTimer {
        ttl: lease.ttl,
        end: None,
        due: Time::ZERO,
        checkpoint: Time::ZERO,
        noted: lease.remaining > 0,
    }
}

/// The most seconds that a lease has left.
fn left(lease: &Lease) -> i64 {
    if lease.remaining > 0 { lease.remaining } else { lease.ttl }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn leases(lengths: &[(i64, i64)]) -> Leases {
        let mut leases = Leases::default();
        for (id, ttl) in lengths {
            leases.grant(*id, *ttl).unwrap();
        }
        leases
    }

    /// A lease expires when its time is over, and not before; a renewal restarts it; an expired
    /// lease cannot be renewed.
    #[test]
    fn leases_end_in_time_and_never_early() {
        let mut lessor = Lessor::default();
        let leases = leases(&[(1, 10), (2, 20)]);
        let start = Time::ZERO + SECOND * 100;
        lessor.promote(&leases, start, SECOND);
        assert_eq!(lessor.deadline(), Some(start + SECOND * 11));
        assert_eq!(lessor.expired(start + SECOND * 10, 9), []);
        assert_eq!(lessor.renew(1, start + SECOND * 10).map(|renewed| renewed.ttl), Some(10));
        assert_eq!(lessor.expired(start + SECOND * 19, 9), []);
        assert_eq!(lessor.remaining(1, start + SECOND * 19), Some(SECOND));
        assert_eq!(lessor.expired(start + SECOND * 20, 9), [1]);
        assert_eq!(lessor.renew(1, start + SECOND * 20), None, "its revocation is under way");
        assert_eq!(
            lessor.expired(start + SECOND * 22, 9),
            [2],
            "lease 1 is not named again at once"
        );
        assert_eq!(
            lessor.expired(start + SECOND * 23, 9),
            [1],
            "but it is when the revocation got lost"
        );
        lessor.revoked(1);
        lessor.demote();
        assert_eq!(lessor.renew(2, start), None, "who does not lead renews nothing");
    }

    /// A lease granted between two readings of the clock runs from the later one.
    #[test]
    fn a_fresh_lease_runs_from_the_next_look_at_the_clock() {
        let mut lessor = Lessor::default();
        lessor.promote(&Leases::default(), Time::ZERO, SECOND);
        lessor.granted(7, &Lease { ttl: 5, ..Lease::default() });
        assert_eq!(lessor.remaining(7, Time::ZERO), Some(SECOND * 5));
        lessor.advance(Time::ZERO + SECOND * 3);
        assert_eq!(lessor.expired(Time::ZERO + SECOND * 7, 9), []);
        assert_eq!(lessor.expired(Time::ZERO + SECOND * 8, 9), [7]);
    }

    /// Thousands of leases that would expire together after a change of leader are spread over
    /// seconds, and none expires early.
    #[test]
    fn piled_up_ends_are_spread() {
        let lengths: Vec<(i64, i64)> = (1..=3000).map(|id| (id, 5)).collect();
        let mut lessor = Lessor::default();
        lessor.promote(&leases(&lengths), Time::ZERO, Duration::ZERO);
        assert_eq!(lessor.expired(Time::ZERO + SECOND * 4, usize::MAX).len(), 0);
        for second in 5..9 {
            assert_eq!(
                lessor.expired(Time::ZERO + SECOND * second, usize::MAX).len(),
                EXPIRIES_PER_SECOND_MAX
            );
            let named: Vec<i64> = lessor
                .leases
                .iter()
                .filter(|(_, it)| it.due > it.end.unwrap())
                .map(|(id, _)| *id)
                .collect();
            named.into_iter().for_each(|id| lessor.revoked(id));
        }
    }

    /// A new leader takes a lease's remaining time from its checkpoint; a renewal cancels that.
    #[test]
    fn checkpoints_outlive_a_leader() {
        let mut leases = leases(&[(1, 3600), (2, 100)]);
        let mut lessor = Lessor::default();
        lessor.promote(&leases, Time::ZERO, Duration::ZERO);
        assert_eq!(lessor.checkpoint(Time::ZERO + SECOND * 299, 9), None);
        let op = lessor.checkpoint(Time::ZERO + SECOND * 300, 9);
        assert_eq!(op, Some(Op::LeaseCheckpoint { remaining: vec![(1, 3300)] }));
        assert!(leases.checkpoint(1, 3300) && !leases.checkpoint(3, 1));
        let mut next = Lessor::default();
        next.promote(&leases, Time::ZERO, SECOND);
        assert_eq!(next.remaining(1, Time::ZERO), Some(SECOND * 3301));
        let renewed = next.renew(1, Time::ZERO).unwrap();
        assert_eq!(renewed.ttl, 3600);
        assert!(renewed.has_checkpoint);
    }

    /// The shortest lease is one and a half election timeouts, rounded up to seconds.
    #[test]
    fn the_shortest_lease() {
        assert_eq!(ttl_min(Duration::from_millis(1000)), 2);
        assert_eq!(ttl_min(Duration::from_millis(100)), 1);
        assert_eq!(ttl_min(Duration::from_millis(5000)), 8);
    }

    /// A new leader continues from the last grant or renewal that it applied, unless renewals may
    /// be missing.
    #[test]
    fn a_new_leader_keeps_the_remaining_time() {
        let leases = leases(&[(1, 10), (2, 10)]);
        let (mut lessor, at) = (Lessor::default(), |seconds| Time::ZERO + SECOND * seconds);
        leases.iter().for_each(|(id, lease)| lessor.granted(id, lease));
        lessor.advance(at(0));
        lessor.noted(2, leases.get(2).unwrap());
        lessor.advance(at(5));
        lessor.promote(&leases, at(8), SECOND);
        assert_eq!(
            [1, 2].map(|id| lessor.remaining(id, at(8))),
            [Some(SECOND * 3), Some(SECOND * 8)]
        );

        lessor.assume_renewed(at(7));
        lessor.promote(&leases, at(8), SECOND);
        assert_eq!(lessor.remaining(1, at(8)), Some(SECOND * 10));
    }
}
