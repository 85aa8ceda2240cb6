//! The expiry of leases, which only the leader's clock decides (etcd's lessor).
//!
//! Nothing here is replicated. But every replica learns of grants and renewals, so it knows by its
//! own clock when a lease ends at the latest. A new leader continues from there, and adds the time
//! of the election: a lease never expires early, and outlives its TTL only a little. That latest
//! end is the lease's *bound*. The lessor has no clock of its own: a lease that was granted starts
//! to run at the next call of `advance`.
//!
//! An expired lease can no longer be renewed, even if its revocation has not been decided yet:
//! otherwise a client could be told that its lease is alive, and still lose its keys.

use std::collections::BTreeSet;
use std::time::Duration;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use synod_core::{Renewal, Time, mutant};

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

/// The minimum time to live, as in etcd: one and a half election timeouts, rounded up to seconds.
#[must_use]
pub fn ttl_min(election_timeout: Duration) -> i64 {
    let millis = election_timeout.as_millis().saturating_mul(3).div_ceil(2);
    i64::try_from(millis.div_ceil(1000)).unwrap_or(i64::MAX).max(1)
}

/// A placeholder for the bound of a lease that was just granted or renewed, until
/// [`Lessor::advance`] sets the real bound.
const NOT_STARTED: Time = Time(u64::MAX);

/// The leader's deadlines for one lease.
#[derive(Clone, Copy, Debug)]
struct LeaseTimer {
    /// The granted time to live, in seconds.
    ttl: i64,
    /// When the lease expires; `None` until it starts to run.
    end: Option<Time>,
    /// When to propose the revocation: at `end`, and later for each retry.
    due: Time,
    /// When to propose the next checkpoint.
    checkpoint: Time,
    /// Whether a checkpoint is in the log or in flight. A renewal must then go through the log too,
    /// or the next leader would expire the lease by the outdated checkpoint.
    has_checkpoint: bool,
}

impl LeaseTimer {
    /// A timer that does not run yet.
    fn new(lease: &Lease) -> LeaseTimer {
        LeaseTimer {
            ttl: lease.ttl,
            end: None,
            due: Time::ZERO,
            checkpoint: Time::ZERO,
            has_checkpoint: lease.remaining > 0,
        }
    }

    /// Whether an applied grant or renewal may set the lease's end to `new_end`.
    fn can_extend_to(&self, new_end: Time) -> bool {
        let Some(end) = self.end else { return true };
        // A renewal may be inherited from the previous leader. It cannot save a lease whose
        // revocation was proposed already.
        let is_being_revoked = self.due != end;
        end < new_end && !is_being_revoked
    }
}

/// Upper bounds for the ends of leases, from the times at which this replica applied their grants
/// and renewals.
#[derive(Debug, Default)]
struct Bounds {
    ends: HashMap<i64, Time, FixedState>,
    /// The IDs and TTLs of the leases that were granted or renewed since the last
    /// [`Lessor::advance`].
    fresh: Vec<(i64, i64)>,
    /// Leases that are not in `ends` may have been renewed until this time. It is `None` before the
    /// first [`Lessor::advance`].
    unknown_until: Option<Time>,
}

impl Bounds {
    /// The latest time until which a lease can have been promised to its client, and at least
    /// `now`.
    fn end(&self, id: i64, lease: &Lease, now: Time) -> Time {
        let bound = match self.ends.get(&id) {
            Some(end) => *end,
            None => self.unknown_until.unwrap_or(now) + seconds(lease.ttl),
        };
        // A checkpoint limits the time left even if this replica has just started.
        let seconds_left_max = if lease.remaining > 0 { lease.remaining } else { lease.ttl };
        bound.clamp(now, now + seconds(seconds_left_max))
    }

    /// Gives a lease its full TTL from the next [`Lessor::advance`] on.
    fn restart(&mut self, id: i64, lease: &Lease) {
        self.ends.insert(id, NOT_STARTED);
        self.fresh.push((id, lease.ttl));
    }
}

/// The expiry times of all leases while this replica is the leader, and their bounds at all times.
///
/// Invariants: only a leader has timers. Each running timer is in `by_due` once, and also in
/// `by_checkpoint` if its TTL exceeds [`CHECKPOINT_INTERVAL`].
#[derive(Debug, Default)]
pub struct Lessor {
    leading: bool,
    timers: HashMap<i64, LeaseTimer, FixedState>,
    /// Lease IDs by the time at which to propose their revocation.
    by_due: BTreeSet<(Time, i64)>,
    /// Lease IDs by the time of their next checkpoint.
    by_checkpoint: BTreeSet<(Time, i64)>,
    bounds: Bounds,
}

/// Converts a TTL or a remaining time. A negative number counts as zero.
fn seconds(count: i64) -> Duration {
    Duration::from_secs(u64::try_from(count).unwrap_or(0))
}

/// The first entries of a schedule that are due at `now`.
fn due_entries(schedule: &BTreeSet<(Time, i64)>, now: Time, count_max: usize) -> Vec<(Time, i64)> {
    schedule.iter().take_while(|(due, _)| *due <= now).take(count_max).copied().collect()
}

impl Lessor {
    /// Whether this replica decides when leases expire.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        self.leading
    }

    /// Starts the timers on a new leader. Every lease ends `extension` after its bound, because
    /// clients could not renew during the election.
    pub fn promote(&mut self, leases: &Leases, now: Time, extension: Duration) {
        self.demote();
        self.advance(now);
        self.leading = true;
        let mut ends: Vec<(Time, i64)> = Vec::with_capacity(leases.len());
        for (id, lease) in leases.iter() {
            let left = self.bounds.end(id, lease, now).since(now);
            mutant!(LeaseHalfOver => let left = left / 2);
            ends.push((now + left + extension, id));
        }
        ends.sort_unstable();

        // Many leases may now end together, and their revocations would crowd out clients' writes.
        // As in etcd they are spread out: those beyond the maximum for one second are delayed by
        // whole seconds.
        let mut window_start = Time::ZERO;
        let mut in_window = 0;
        for (end, id) in ends {
            if end.since(window_start) >= Duration::from_secs(1) {
                window_start = end;
                in_window = 0;
            }
            let end = end + Duration::from_secs((in_window / EXPIRIES_PER_SECOND_MAX) as u64);
            in_window += 1;
            let lease = leases.get(id).expect("the names come from the leases");
            self.timers.insert(id, LeaseTimer::new(lease));
            self.start(id, end, now);
        }
    }

    /// Stops all timers, because this replica is no longer the leader. The bounds stay for a later
    /// promotion.
    pub fn demote(&mut self) {
        *self = Lessor { bounds: std::mem::take(&mut self.bounds), ..Lessor::default() };
    }

    /// Forgets all bounds, because any lease may have been renewed until `now` without this
    /// replica's knowledge.
    pub fn assume_renewed(&mut self, now: Time) {
        self.bounds.ends.clear();
        self.bounds.unknown_until = Some(now);
    }

    /// Takes the bound of a lease from the leader.
    pub(crate) fn note_end(&mut self, id: i64, end: Time) {
        self.bounds.ends.insert(id, end);
    }

    /// Registers an applied grant. The lease starts to run at the next [`Lessor::advance`].
    pub(crate) fn granted(&mut self, id: i64, lease: &Lease) {
        if self.leading {
            self.timers.insert(id, LeaseTimer::new(lease));
        }
        self.bounds.restart(id, lease);
    }

    /// Forgets a lease whose revocation was applied.
    pub(crate) fn revoked(&mut self, id: i64) {
        self.bounds.ends.remove(&id);
        if let Some(timer) = self.timers.remove(&id) {
            self.by_due.remove(&(timer.due, id));
            self.by_checkpoint.remove(&(timer.checkpoint, id));
        }
    }

    /// Registers an applied checkpoint. A checkpoint without a remaining time is a renewal.
    pub(crate) fn checkpointed(&mut self, id: i64, lease: &Lease) {
        if let Some(timer) = self.timers.get_mut(&id) {
            timer.has_checkpoint = lease.remaining > 0;
        }
        if lease.remaining == 0 {
            self.bounds.restart(id, lease);
        }
    }

    /// Starts the leases that were granted or renewed since the last call. Applying a command
    /// cannot do that, because it has no clock.
    pub fn advance(&mut self, now: Time) {
        self.bounds.unknown_until.get_or_insert(now);
        for (id, ttl) in std::mem::take(&mut self.bounds.fresh) {
            let end = now + seconds(ttl);
            // The lease may have been revoked since.
            if let Some(bound) = self.bounds.ends.get_mut(&id) {
                *bound = end;
            }
            if self.timers.get(&id).is_some_and(|timer| timer.can_extend_to(end)) {
                self.start(id, end, now);
            }
        }
    }

    /// Starts or restarts a lease's timer, so that the lease expires at `end`.
    fn start(&mut self, id: i64, end: Time, now: Time) {
        let Some(timer) = self.timers.get_mut(&id) else { return };
        if timer.end.is_some() {
            self.by_due.remove(&(timer.due, id));
            self.by_checkpoint.remove(&(timer.checkpoint, id));
        }
        timer.end = Some(end);
        timer.due = end;
        self.by_due.insert((end, id));
        if seconds(timer.ttl) > CHECKPOINT_INTERVAL {
            timer.checkpoint = now + CHECKPOINT_INTERVAL;
            self.by_checkpoint.insert((timer.checkpoint, id));
        }
    }

    /// Renews a lease to its full time; `None` if it does not exist, has expired, or this replica
    /// is not the leader.
    pub fn renew(&mut self, id: i64, now: Time) -> Option<Renewal> {
        self.advance(now);
        let timer = *self.timers.get(&id)?;
        // The revocation of an expired lease may be in flight. A successful renewal would promise
        // the client keys that are about to be deleted.
        let has_expired = timer.end.is_none_or(|end| end <= now);
        mutant!(LeaseRenewsWhenOver => let has_expired = false);
        if has_expired {
            return None;
        }
        self.start(id, now + seconds(timer.ttl), now);
        Some(Renewal { ttl: timer.ttl, has_checkpoint: timer.has_checkpoint })
    }

    /// The remaining time of a lease, zero if it has expired. `None` if the lease does not exist,
    /// or this replica is not the leader.
    #[must_use]
    pub fn remaining(&self, id: i64, now: Time) -> Option<Duration> {
        let timer = self.timers.get(&id)?;
        Some(match timer.end {
            Some(end) => end.since(now),
            None => seconds(timer.ttl),
        })
    }

    /// Expired leases, at most `count_max`, earliest first, whose revocation is to be proposed.
    /// Each is returned again after [`REVOKE_RETRY`] if it still exists.
    pub fn expired(&mut self, now: Time, count_max: usize) -> Vec<i64> {
        self.advance(now);
        let due = due_entries(&self.by_due, now, count_max);
        for &(time, id) in &due {
            self.by_due.remove(&(time, id));
            let timer = self.timers.get_mut(&id).expect("what is due exists");
            timer.due = now + REVOKE_RETRY;
            self.by_due.insert((timer.due, id));
        }
        due.into_iter().map(|(_, id)| id).collect()
    }

    /// Builds the checkpoint that is due for at most `count_max` long leases. Without checkpoints,
    /// a leader that has just started would give each lease its full TTL again.
    pub fn checkpoint(&mut self, now: Time, count_max: usize) -> Option<Op> {
        self.advance(now);
        let mut remaining = Vec::new();
        for (time, id) in due_entries(&self.by_checkpoint, now, count_max) {
            self.by_checkpoint.remove(&(time, id));
            let timer = self.timers.get_mut(&id).expect("what is due exists");
            timer.checkpoint = now + CHECKPOINT_INTERVAL;
            self.by_checkpoint.insert((timer.checkpoint, id));
            // Rounded up, so that a lease never ends early by a checkpoint.
            let left =
                timer.end.map_or(timer.ttl, |end| end.since(now).as_millis().div_ceil(1000) as i64);
            // A checkpoint of 0 seconds would be a renewal.
            if left > 0 {
                // Set before the checkpoint is applied, because a renewal may come while it is in
                // flight.
                timer.has_checkpoint = true;
                remaining.push((id, left));
            }
        }
        (!remaining.is_empty()).then_some(Op::LeaseCheckpoint { remaining })
    }

    /// When [`Lessor::expired`] or [`Lessor::checkpoint`] next has something to propose.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let due = self.by_due.first().map(|(due, _)| *due);
        let checkpoint = self.by_checkpoint.first().map(|(due, _)| *due);
        due.into_iter().chain(checkpoint).min()
    }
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
                .timers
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
        lessor.checkpointed(2, leases.get(2).unwrap());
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
