//! The rules `dead-lease` and `lost-key`.
//!
//! A write after the end of a lease is no finding: no program can learn of the end in time.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::excerpt::Excerpt;
use super::finding::{Assessment, Finding, Rule};
use crate::event::{Event, Fault, LeaseEnd, LeaseId, Record};
use crate::keys::{KeyRange, quote};

/// How long a program may still renew a lease after it was notified of the lease's end.
const RENEWAL_GRACE: Duration = Duration::from_secs(2);

/// The program's leases, and the keys that it has put with them.
#[derive(Default)]
pub(crate) struct Leases {
    leases: BTreeMap<LeaseId, Lease>,
    /// Every key that has ever had a lease.
    keys: BTreeMap<Bytes, LeasedKey>,
    were_keep_alives_held: bool,
    /// Whether a lease was granted after keep-alives were held.
    has_new_lease: bool,
    lost_keys: BTreeMap<Bytes, LostKey>,
}

#[derive(Default)]
struct Lease {
    ttl: Duration,
    is_renewed: bool,
    end: Option<LeaseEnd>,
    /// The time of the first keep-alive response with a TTL of 0, and the number of such responses.
    first_notice_at: Option<Duration>,
    notices: usize,
    /// The time of the lease's end, or of the last notice.
    quiet_since: Option<Duration>,
    /// The time from the first notice to the last renewal, if that renewal broke the rule.
    late_renewal: Option<Duration>,
    excerpt: Excerpt,
}

struct LeasedKey {
    /// The lease of the key's last put.
    lease: LeaseId,
    /// Whether the key was first put after keep-alives were held.
    is_new: bool,
}

/// A key that was deleted with its lease, and has not been put since.
struct LostKey {
    lease: LeaseId,
    revision: i64,
    at: Duration,
}

impl Leases {
    /// The leases that the program has renewed, and was not notified to have lost.
    pub(crate) fn renewed(&self) -> Vec<LeaseId> {
        let renewed =
            self.leases.iter().filter(|(_, lease)| lease.is_renewed && lease.notices == 0);
        renewed.map(|(id, _)| *id).collect()
    }

    pub(super) fn observe(&mut self, record: &Record) {
        match &record.event {
            Event::LeaseGranted { lease, ttl } => {
                // A program may choose its lease's ID, and use the same ID again.
                self.leases.remove(lease);
                self.note(*lease, record).ttl = *ttl;
                self.has_new_lease = self.were_keep_alives_held;
            }
            Event::KeepAlive { lease } => self.note(*lease, record).on_keep_alive(record.at),
            Event::KeepAliveResponse { lease, ttl } => {
                self.note(*lease, record).on_response(*ttl, record.at);
            }
            Event::Write(write) | Event::Fault(Fault::WriteTimedOut(write)) => {
                for (key, lease) in &write.puts {
                    self.on_put(key, *lease, record);
                }
            }
            Event::Fault(Fault::KeepAlivesHeld) => {
                self.were_keep_alives_held = true;
                for lease in self.leases.values_mut() {
                    lease.excerpt.push(record);
                }
            }
            Event::Fault(Fault::LeaseEnded(end)) => self.on_end(end, record),
            _ => {}
        }
    }

    /// Adds a message to the excerpt of a lease, and returns the lease.
    fn note(&mut self, id: LeaseId, record: &Record) -> &mut Lease {
        let lease = self.leases.entry(id).or_default();
        lease.excerpt.push(record);
        lease
    }

    fn on_put(&mut self, key: &Bytes, lease: LeaseId, record: &Record) {
        self.lost_keys.remove(key);
        if let Some(known) = self.keys.get_mut(key) {
            known.lease = lease;
        } else if lease != LeaseId::NONE {
            self.note(lease, record);
            self.keys.insert(key.clone(), LeasedKey { lease, is_new: self.were_keep_alives_held });
        }
    }

    fn on_end(&mut self, end: &LeaseEnd, record: &Record) {
        let lease = self.note(end.lease, record);
        lease.end = Some(end.clone());
        lease.quiet_since = Some(record.at);
        for key in &end.keys {
            // The program may notice the end before the test does.
            let is_put_again = self.keys.get(key).is_some_and(|known| known.lease != end.lease);
            if !is_put_again {
                let lost = LostKey { lease: end.lease, revision: end.revision, at: record.at };
                self.lost_keys.insert(key.clone(), lost);
            }
        }
    }

    /// Whether a new key has taken the place of a lost key.
    fn has_successor(&self, key: &[u8], ended_lease: LeaseId) -> bool {
        let parent = parent(key, ended_lease);
        let following = self.keys.range(parent.clone()..);
        let mut siblings = following.take_while(|(other, _)| other.starts_with(&parent));
        siblings.any(|(_, sibling)| sibling.is_new && sibling.lease != ended_lease)
    }

    /// Whether `old` has a leased key of the program, and `new` its successor with another lease.
    pub(super) fn is_replaced_by(&self, old: &KeyRange, new: &KeyRange) -> bool {
        let lease_in = |range: &KeyRange| {
            let (key, leased) = self.keys.range(range.start().clone()..).next()?;
            range.covers(&KeyRange::single(key)).then_some(leased.lease)
        };
        let (Some(old_lease), Some(new_lease)) = (lease_in(old), lease_in(new)) else {
            return false;
        };
        old_lease != new_lease && new.start().starts_with(&parent(old.start(), old_lease))
    }

    pub(super) fn assess(&self, assessment: &mut Assessment) {
        for (id, lease) in &self.leases {
            if let Some(delay) = lease.late_renewal {
                assessment.report(lease.dead_lease(*id, delay));
            } else if let Some(since) = lease.quiet_since {
                // A program that has not noticed the end renews again within one TTL.
                let next_renewal = if self.has_new_lease { Duration::ZERO } else { lease.ttl };
                assessment.wait(since, RENEWAL_GRACE + next_renewal);
            }
        }
        let seconds = assessment.policy.timeout.as_secs_f64();
        for (key, &LostKey { lease, revision, at }) in &self.lost_keys {
            if self.has_successor(key, lease) {
                continue;
            }
            assessment.suspect(Rule::LostKey, at, || {
                let summary = format!(
                    "The key {} was deleted with {lease} by revision {revision}, and was not put again in {seconds} s.",
                    quote(key)
                );
                Finding {
                    key: Some(key.clone()),
                    revisions: vec![revision],
                    ..Finding::new(Rule::LostKey, summary, &self.leases[&lease].excerpt)
                }
            });
        }
    }
}

/// What a leased key has in common with its successors. Locks, elections and many registries have the
/// lease's ID in their keys, or a random name after the last slash.
fn parent(key: &[u8], lease: LeaseId) -> Bytes {
    let spellings = [format!("{:x}", lease.0), lease.0.to_string()];
    let find = |id: &String| key.windows(id.len()).position(|part| part == id.as_bytes());
    let before_id = &key[..spellings.iter().find_map(find).unwrap_or(key.len())];
    let length = before_id.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
    Bytes::copy_from_slice(&key[..length])
}

impl Lease {
    fn on_keep_alive(&mut self, at: Duration) {
        let Some(first_notice_at) = self.first_notice_at else { return };
        let delay = at - first_notice_at;
        // The first notice answers a held keep-alive, and may arrive just as the program stops
        // waiting for it. Only a second notice proves that the program ignores them.
        if delay >= RENEWAL_GRACE && self.notices >= 2 {
            self.late_renewal = Some(delay);
        }
    }

    fn on_response(&mut self, ttl: Duration, at: Duration) {
        if ttl.is_zero() {
            self.first_notice_at.get_or_insert(at);
            self.notices += 1;
            self.quiet_since = Some(at);
        } else {
            self.is_renewed = true;
            self.ttl = ttl;
        }
    }

    fn dead_lease(&self, id: LeaseId, delay: Duration) -> Finding {
        let summary = format!(
            "The program still renewed {id} {:.1} s after it was notified that the lease has ended.",
            delay.as_secs_f64()
        );
        let mut finding = Finding::new(Rule::DeadLease, summary, &self.excerpt);
        if let Some(LeaseEnd { keys, revision, .. }) = &self.end
            && let Some(key) = keys.first()
        {
            finding.summary +=
                &format!(" The key {} was deleted by revision {revision}.", quote(key));
            finding.key = Some(key.clone());
            finding.revisions.push(*revision);
        }
        finding
    }
}
