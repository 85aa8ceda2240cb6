//! Lease timing: a lease does not end early, and is not renewed once it was revoked.
//!
//! Clients build locks on leases, so either fault can give a lock to two holders.
//!
//! A *renewal* is a grant or a keep-alive that succeeded. A lease must last for its time to live
//! (TTL) from the invocation of its last renewal, because the store cannot have started the timer
//! before that.
//!
//! No reply reports that a lease has expired. But its keys are deleted then, and watches and reads
//! see that. So if a lease with a TTL of 5 s is renewed at second 10, and a client learns at second
//! 12 that its key is gone although no request can have deleted it, the lease ended early.
//!
//! An ID may be granted again once its lease has ended. So a renewal counts against a deletion only
//! if it cannot belong to such a later lease. A second grant also shows that the first lease ended.
//!
//! The history's times must be nanoseconds. How late a lease may end is not checked, because etcd
//! does not bound that. The check makes two passes over the operations and one over the events, and
//! compares each end of a lease with the renewals of its ID.

use std::collections::BTreeMap;

use hashbrown::HashMap;

use super::absences::{Absence, Facts};
use crate::etcd::{Change, Put, RangeEnd, ReplyBody, Request, TxnOp};
use crate::evidence::evidence;
use crate::history::{Call, Clock, History, Key, Operation, Outcome, Reply, Time};
use crate::verdict::{Evidence, Verdict};

const NANOSECONDS_PER_SECOND: i64 = 1_000_000_000;

/// The requests about one lease ID.
#[derive(Default)]
struct Lease {
    /// The positions of the grants that may have taken effect, each with its time to live in
    /// seconds. That is 0 if it was not recorded.
    grants: Vec<(u32, i64)>,
    /// The positions of the grants and keep-alives that succeeded.
    renewals: Vec<u32>,
    /// The positions of the revocations that may have taken effect.
    revocations: Vec<u32>,
    /// The positions of the requests that were refused because the lease was missing.
    refusals: Vec<u32>,
}

/// The deletion of a key that only the end of its lease can explain.
#[derive(Clone, Copy)]
struct Deletion {
    key: Key,
    revision: i64,
    /// The time at which a client received the event or the reply. The lease had ended by then.
    seen_at: Time,
    /// The time at which the first put of the key was invoked. The deletion cannot be earlier.
    first_put_at: Time,
}

/// The verdict on all leases. It names the violation with the lowest lease ID.
pub(super) fn check(history: &History) -> Verdict {
    let deletions = deletions_by_lease(history);
    let leases = leases(history);
    for (&id, lease) in &leases {
        if let Some(evidence) = renewed_after_revocation(history, id, lease) {
            return Verdict::Violated(evidence);
        }
        if let Some(evidence) = refused_early(history, id, lease) {
            return Verdict::Violated(evidence);
        }
        if let Some(evidence) = granted_twice(history, id, lease) {
            return Verdict::Violated(evidence);
        }
        for (_, &deletion) in deletions.range((id, i64::MIN)..=(id, i64::MAX)) {
            if let Some(evidence) = ended_early(history, id, lease, deletion) {
                return Verdict::Violated(evidence);
            }
        }
    }
    let facts = Facts::of(history);
    let is_early = |absence| gone_early(history, &leases, &facts, &absence);
    facts
        .absences(history)
        .into_iter()
        .find_map(is_early)
        .map_or_else(Verdict::holds, Verdict::Violated)
}

/// Evidence that a reply lacked a key before its lease can have expired.
fn gone_early(
    history: &History,
    leases: &BTreeMap<i64, Lease>,
    facts: &Facts<'_>,
    absence: &Absence,
) -> Option<Evidence> {
    let &Absence { key, lease: id, put, put_revision, shown_by, first_reply } = absence;
    let at = |position: u32| &history.operations[position as usize];
    let seen_at = at(first_reply).completed;
    // The revision of the deletion is not known. The lowest possible one excuses the store most.
    let revision = put_revision.saturating_add(1);
    let deletion = Deletion { key, revision, seen_at, first_put_at: at(put).invoked };
    let early = ended_early(history, id, leases.get(&id)?, deletion)?;
    if history.clock != Clock::Shared || facts.may_be_changed(history, key, seen_at) {
        return None;
    }
    let cited = early.operations.into_iter().chain([put, shown_by, first_reply]);
    Some(evidence(cited, early.reason))
}

/// Whether a request about a lease was answered, and not with a refusal.
fn succeeded(operation: &Operation) -> bool {
    match operation.reply() {
        Some(Reply::Etcd(reply)) => reply.body != ReplyBody::LeaseRefused,
        // Only a reply in etcd's form can say that the request was refused.
        Some(_) => true,
        None => false,
    }
}

fn leases(history: &History) -> BTreeMap<i64, Lease> {
    let mut leases: BTreeMap<i64, Lease> = BTreeMap::new();
    for (position, operation) in (0..).zip(&history.operations) {
        let Call::Etcd(request) = &operation.call else { continue };
        // Grants and revocations excuse the store, so they count whenever they may have taken
        // effect: a revocation explains an early end, and a new grant a renewal after the end.
        // Renewals bind the store, so they count only if they succeeded.
        let is_refused = operation.is_ok() && !succeeded(operation);
        match **request {
            Request::Put(Put { lease: id, .. })
            | Request::LeaseKeepAlive { id }
            | Request::LeaseRevoke { id }
                if is_refused =>
            {
                leases.entry(id).or_default().refusals.push(position);
            }
            Request::LeaseGrant { id, ttl } if succeeded(operation) => {
                let lease = leases.entry(id).or_default();
                lease.grants.push((position, ttl));
                lease.renewals.push(position);
            }
            Request::LeaseGrant { id, ttl } if operation.is_unknown() => {
                leases.entry(id).or_default().grants.push((position, ttl));
            }
            Request::LeaseKeepAlive { id } if succeeded(operation) => {
                leases.entry(id).or_default().renewals.push(position);
            }
            Request::LeaseRevoke { id } if operation.outcome != Outcome::Failed => {
                leases.entry(id).or_default().revocations.push(position);
            }
            _ => {}
        }
    }
    leases
}

/// Evidence of a renewal that began after a revocation of the lease had succeeded.
fn renewed_after_revocation(history: &History, id: i64, lease: &Lease) -> Option<Evidence> {
    let at = |position: u32| &history.operations[position as usize];
    // Only a successful revocation counts. One that did not find the lease may have overtaken a
    // grant that timed out, and the lease may then exist after it. The revocation that completed
    // first is taken, because a renewal that follows any revocation also follows that one.
    let successful = lease.revocations.iter().copied().filter(|&position| succeeded(at(position)));
    let revocation = successful.min_by_key(|&position| at(position).completed)?;
    let renewal =
        lease.renewals.iter().copied().find(|&position| at(revocation).precedes(at(position)))?;
    // An ID may be granted again after it was revoked, and may then be renewed. A grant may have
    // come after the revocation if its outcome is unknown, or if it completed after the revocation
    // began. This is conservative: only the earliest revocation is examined, so a wrong renewal of
    // a later lease with this ID is missed.
    let may_be_granted_again = lease
        .grants
        .iter()
        .any(|&(grant, _)| at(grant).is_unknown() || at(grant).completed > at(revocation).invoked);
    if may_be_granted_again {
        return None;
    }
    Some(Evidence {
        operations: vec![revocation.min(renewal), revocation.max(renewal)],
        reason: format!("lease {id} was renewed after it had been revoked"),
        sufficient: true,
        ..Evidence::default()
    })
}

/// Evidence of a request that missed the lease after its grant, and before it can have expired.
fn refused_early(history: &History, id: i64, lease: &Lease) -> Option<Evidence> {
    // With several grants of the ID, it is not certain whose time to live applies.
    let [(grant, ttl @ 1..)] = lease.grants[..] else { return None };
    let at = |position: u32| &history.operations[position as usize];
    for &refusal in lease.refusals.iter().filter(|&&refusal| at(grant).precedes(at(refusal))) {
        let may_be_revoked =
            lease.revocations.iter().any(|&other| !at(refusal).precedes(at(other)));
        let renewal = *lease.renewals.iter().rfind(|&&other| at(other).precedes(at(refusal)))?;
        let end = at(renewal).invoked.saturating_add(ttl.saturating_mul(NANOSECONDS_PER_SECOND));
        if !may_be_revoked && at(refusal).completed < end {
            let early = end.saturating_sub(at(refusal).completed);
            let reason =
                format!("lease {id} was reported as missing {early} ns before it can have expired");
            return Some(Evidence {
                operations: vec![renewal, refusal],
                reason,
                ..Evidence::default()
            });
        }
    }
    None
}

/// Evidence of two successful grants of an ID, between which the lease cannot have ended.
fn granted_twice(history: &History, id: i64, lease: &Lease) -> Option<Evidence> {
    // The ID 0 leaves the choice to the server.
    if id == 0 || history.clock != Clock::Shared {
        return None;
    }
    let at = |position: u32| &history.operations[position as usize];
    let granted = lease.grants.iter().filter(|&&(grant, _)| succeeded(at(grant)));
    for (&(first, first_ttl), &(second, second_ttl)) in granted.clone().zip(granted.skip(1)) {
        // Either grant may have taken effect first, so only the shorter TTL is certain.
        let ttl = first_ttl.min(second_ttl);
        let end = at(first).invoked.saturating_add(ttl.saturating_mul(NANOSECONDS_PER_SECOND));
        let completed = at(first).completed.max(at(second).completed);
        let may_be_between =
            |&other: &u32| !at(other).precedes(at(first)) && at(other).invoked <= completed;
        if completed < end && !lease.revocations.iter().any(may_be_between) {
            let reason = format!("lease {id} was granted again before it can have expired");
            return Some(Evidence {
                operations: vec![first, second],
                reason,
                ..Evidence::default()
            });
        }
    }
    None
}

/// Evidence that `deletion` was seen before the lease can have expired.
fn ended_early(history: &History, id: i64, lease: &Lease, deletion: Deletion) -> Option<Evidence> {
    let at = |position: u32| &history.operations[position as usize];
    let Deletion { key, seen_at, .. } = deletion;
    // A revocation may end a lease at any time after its invocation.
    if lease.revocations.iter().any(|&revocation| at(revocation).invoked <= seen_at) {
        return None;
    }

    // Find the last grant that certainly took effect before the deletion. Without one, it is not
    // known when the lease began.
    let &(last_grant, _) =
        lease.grants.iter().rfind(|&&(grant, _)| is_before(at(grant), deletion))?;
    let ttl = certain_ttl(history, lease, at(last_grant), seen_at)?;
    let last_renewal = last_certain_renewal(history, lease, last_grant, deletion);

    let renewed_at = at(last_renewal).invoked;
    // The TTL comes from the input, and may be too large for nanoseconds.
    let earliest_end = renewed_at.saturating_add(ttl.saturating_mul(NANOSECONDS_PER_SECOND));
    if seen_at >= earliest_end {
        return None;
    }
    let reason = format!(
        "lease {id} was renewed at {renewed_at} for {ttl} s, but its key {} was gone at {seen_at}, {} ns too early",
        history.key(key),
        earliest_end - seen_at
    );
    // Unlike a renewal after a revocation, this evidence is not `sufficient`: the violation also
    // needs the watch event, which is not an operation.
    Some(Evidence { operations: vec![last_renewal], reason, ..Evidence::default() })
}

/// The TTL in seconds that a lease had at least, if its end was seen at `seen_at`. `last_grant` is
/// the last grant that certainly took effect before that end.
///
/// The lease came from `last_grant`, or from another grant that may have taken effect after it and
/// before the end. Only the shortest of their TTLs is certain. The result is `None` if one of those
/// TTLs was not recorded, because that one may be the shortest.
fn certain_ttl(
    history: &History,
    lease: &Lease,
    last_grant: &Operation,
    seen_at: Time,
) -> Option<i64> {
    let may_have_started_lease = |position: u32| {
        let grant = &history.operations[position as usize];
        !grant.precedes(last_grant) && grant.invoked <= seen_at
    };
    let possible = lease.grants.iter().filter(|&&(position, _)| may_have_started_lease(position));
    let shortest = possible.map(|&(_, ttl)| ttl).min()?;
    if shortest > 0 { Some(shortest) } else { None }
}

/// The position of the last renewal that cannot belong to a later lease than the one that ended
/// with `deletion`. `last_grant` is the position of the last grant that certainly took effect
/// before the deletion.
///
/// For example, an ID is granted at second 0, its key is deleted at 6, and the ID is granted again
/// at 10. A keep-alive at 11 then does not count. Without the second grant it would count: it
/// succeeded, so the lease should still have existed at 11.
fn last_certain_renewal(
    history: &History,
    lease: &Lease,
    last_grant: u32,
    deletion: Deletion,
) -> u32 {
    let at = |position: u32| &history.operations[position as usize];
    // A grant may have started a later lease unless it certainly came before the deletion: by its
    // own reply, or because it completed before `last_grant` began.
    let may_start_later_lease =
        |grant: &Operation| !is_before(grant, deletion) && !grant.precedes(at(last_grant));
    let mut grants = lease.grants.iter().map(|&(position, _)| at(position));
    let next_grant = grants.find(|&grant| may_start_later_lease(grant));

    // A renewal that has not completed before that grant began may have renewed the later lease.
    let is_own = |renewal: &Operation| next_grant.is_none_or(|next| renewal.precedes(next));
    let last_own = lease.renewals.iter().copied().rfind(|&position| is_own(at(position)));
    // `last_grant` always counts as a renewal, even if it overlaps `next_grant`. The larger
    // position is the later invocation.
    last_own.map_or(last_grant, |renewal| renewal.max(last_grant))
}

/// Whether a grant has certainly taken effect before a deletion.
fn is_before(grant: &Operation, deletion: Deletion) -> bool {
    match grant.reply() {
        // The reply has the store's revision at the time of the grant, or 0 if that was not
        // recorded. A grant creates no revision, so with an equal one it came after the deletion.
        Some(Reply::Etcd(reply)) if reply.revision > 0 => reply.revision < deletion.revision,
        // Without a revision, only time can show the order. A grant that completed before the key
        // was first put has also completed before the key was deleted.
        Some(_) => grant.completed <= deletion.first_put_at,
        // A grant without a reply may take effect at any later time, or never.
        None => false,
    }
}

/// For each lease ID and revision, the deletion that a watch received first. It considers only the
/// keys that nothing but the end of that lease can remove. An ID has several revisions if it was
/// granted again. All leases are handled in one pass, because a long history has many.
fn deletions_by_lease(history: &History) -> BTreeMap<(i64, i64), Deletion> {
    let mut deletions: BTreeMap<(i64, i64), Deletion> = BTreeMap::new();
    let Some(owners) = Owners::of(history) else { return deletions };
    for response in history.watches.iter().flat_map(|stream| &stream.responses) {
        // The time was not recorded, so nothing shows that the deletion came early.
        if response.time == 0 {
            continue;
        }
        for event in response.events.iter().filter(|event| event.change == Change::Delete) {
            let Some(lease) = owners.sole_lease(event.key) else { continue };
            let deletion = Deletion {
                key: event.key,
                revision: event.revision,
                seen_at: response.time,
                // A key has a sole lease only if it was put, so this entry exists.
                first_put_at: owners.first_put_at[&event.key],
            };
            // Several watches, and several keys of the lease, may report one end. The earliest
            // report is the tightest bound on its time.
            let earliest = deletions.entry((lease, event.revision)).or_insert(deletion);
            if deletion.seen_at < earliest.seen_at {
                *earliest = deletion;
            }
        }
    }
    deletions
}

/// What can have removed a key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    /// Every put attached the key to this lease, and no request deleted it. Only the end of the
    /// lease removes it.
    Lease(i64),
    /// Its removal says nothing about a particular lease.
    Unclear,
}

/// The owner of each key that a request may have changed.
#[derive(Default)]
struct Owners {
    by_key: HashMap<Key, Owner>,
    /// For each key that a request may have written, when the first such request was invoked.
    first_put_at: HashMap<Key, Time>,
}

impl Owners {
    /// It is `None` if a request may have deleted a range of keys. Ranges are not resolved here, so
    /// that request may explain any deletion.
    fn of(history: &History) -> Option<Owners> {
        let mut owners = Owners::default();
        for operation in &history.operations {
            let Call::Etcd(request) = &operation.call else { continue };
            // Only a failed request is sure to have changed nothing. One that timed out counts.
            if operation.outcome == Outcome::Failed {
                continue;
            }
            match &**request {
                Request::Put(put) => owners.note_put(put.key, put.lease, operation.invoked),
                Request::Delete(range) if range.end != RangeEnd::Single => return None,
                Request::Delete(range) => owners.note_delete(range.key),
                // Either branch may have run.
                Request::Txn(txn) => {
                    for step in txn.then.iter().chain(&txn.otherwise) {
                        match step {
                            TxnOp::Put(put) => {
                                owners.note_put(put.key, put.lease, operation.invoked)
                            }
                            TxnOp::Delete(range) if range.end != RangeEnd::Single => return None,
                            TxnOp::Delete(range) => owners.note_delete(range.key),
                            TxnOp::Range(_) => {}
                        }
                    }
                }
                _ => {}
            }
        }
        Some(owners)
    }

    /// Notes a put that attaches `key` to `lease`, or to no lease if that is 0.
    fn note_put(&mut self, key: Key, lease: i64, invoked: Time) {
        // Operations are sorted by invocation, so the first put that is noted is the earliest.
        self.first_put_at.entry(key).or_insert(invoked);
        let owner = if lease == 0 { Owner::Unclear } else { Owner::Lease(lease) };
        let known = self.by_key.entry(key).or_insert(owner);
        // The puts of a key are not ordered here. If they name different leases, it is unknown
        // which lease held the key when it was deleted.
        if *known != owner {
            *known = Owner::Unclear;
        }
    }

    fn note_delete(&mut self, key: Key) {
        self.by_key.insert(key, Owner::Unclear);
    }

    /// The lease whose end is the only possible cause of this key's deletion, if there is one.
    fn sole_lease(&self, key: Key) -> Option<i64> {
        match self.by_key.get(&key)? {
            Owner::Lease(lease) => Some(*lease),
            Owner::Unclear => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{NANOSECONDS_PER_SECOND as SECOND, check};
    use crate::etcd::*;
    use crate::history::{
        self, Call, Datum, History, Key, ModelKind, Operation, Outcome, Process, Value,
    };

    fn answered(request: Request, invoked: i64) -> Operation {
        let reply = Reply { revision: 0, body: ReplyBody::Nothing };
        Operation {
            process: Process(0),
            key: Key(0),
            call: Call::Etcd(Box::new(request)),
            outcome: Outcome::Ok(history::Reply::Etcd(Box::new(reply))),
            invoked,
            completed: invoked + 1,
            id: 0,
            line: 0,
        }
    }

    fn watch_of_deletion(key: Key, time: i64) -> WatchStream {
        let event =
            WatchEvent { key, change: Change::Delete, revision: 3, created: None, previous: None };
        let response = WatchResponse {
            events: vec![event],
            revision: 3,
            kind: ResponseKind::Events,
            time,
            error: "".into(),
        };
        WatchStream {
            client: 0,
            key,
            end: RangeEnd::Single,
            revision: 0,
            progress: Progress::NotWanted,
            previous: Previous::NotWanted,
            responses: vec![response],
            line: 0,
        }
    }

    /// A transaction that deletes a range explains why a leased key inside that range is gone.
    #[test]
    fn a_range_deleted_in_a_transaction_is_no_early_expiry() {
        let mut history = History::empty("leases", "test", ModelKind::Etcd);
        let first = Key(history.keys.intern(Datum::text("a")));
        let leased = Key(history.keys.intern(Datum::text("b")));
        history.operations = vec![
            answered(Request::LeaseGrant { id: 7, ttl: 60 }, 0),
            answered(Request::Put(Put { key: leased, value: Value::NIL, lease: 7 }), 10),
        ];
        history.watches = vec![watch_of_deletion(leased, 30)];
        assert_eq!(check(&history).decided(), Some(false));

        let delete = TxnOp::Delete(DeleteRange { key: first, end: RangeEnd::Open });
        let txn = Txn { compares: [].into(), then: [delete].into(), otherwise: [].into() };
        history.operations.push(answered(Request::Txn(txn), 20));
        assert_eq!(check(&history).decided(), Some(true));
    }

    #[test]
    fn a_deletion_without_a_time_is_no_early_expiry() {
        let mut history = History::empty("leases", "test", ModelKind::Etcd);
        let key = Key(history.keys.intern(Datum::text("a")));
        history.operations = vec![
            answered(Request::LeaseGrant { id: 7, ttl: 60 }, 0),
            answered(Request::Put(Put { key, value: Value::NIL, lease: 7 }), 10),
        ];
        history.watches = vec![watch_of_deletion(key, 0)];
        assert_ne!(check(&history).decided(), Some(false));
    }

    fn at_revision(revision: i64, mut operation: Operation) -> Operation {
        let reply = Reply { revision, body: ReplyBody::Nothing };
        operation.outcome = Outcome::Ok(history::Reply::Etcd(Box::new(reply)));
        operation
    }

    fn timed_out(operation: Operation) -> Operation {
        Operation { outcome: Outcome::Unknown, completed: history::NEVER, ..operation }
    }

    /// A deletion is compared with the lease that has ended, not with a later one of the same ID.
    #[test]
    fn an_id_may_be_granted_again() {
        let mut history = History::empty("leases", "test", ModelKind::Etcd);
        let key = Key(history.keys.intern(Datum::text("a")));
        let grant = |second| answered(Request::LeaseGrant { id: 7, ttl: 5 }, second * SECOND);
        let put = |second| {
            answered(Request::Put(Put { key, value: Value::NIL, lease: 7 }), second * SECOND)
        };
        let keep_alive = answered(Request::LeaseKeepAlive { id: 7 }, 11 * SECOND);
        for again in [grant(10), at_revision(3, grant(10)), timed_out(grant(10))] {
            history.operations = vec![grant(0), put(1), again, keep_alive.clone()];
            for (seen_at, holds) in [(6, true), (12, true), (4, false)] {
                history.watches = vec![watch_of_deletion(key, seen_at * SECOND)];
                assert_eq!(check(&history).decided(), Some(holds), "seen at {seen_at} s");
            }
        }

        // The second lease must last for its time to live too.
        history.operations = vec![grant(0), put(1), at_revision(3, grant(10)), put(11)];
        for (seen_at, holds) in [(16, true), (12, false)] {
            let mut second_end = watch_of_deletion(key, seen_at * SECOND);
            second_end.responses[0].events[0].revision = 5;
            history.watches = vec![watch_of_deletion(key, 6 * SECOND), second_end];
            assert_eq!(check(&history).decided(), Some(holds), "seen at {seen_at} s");
        }
    }

    /// After a revocation, a grant that timed out explains a keep-alive.
    #[test]
    fn a_grant_of_unknown_outcome_may_be_renewed() {
        let mut history = History::empty("leases", "test", ModelKind::Etcd);
        let grant = |time| answered(Request::LeaseGrant { id: 7, ttl: 5 }, time);
        history.operations = vec![
            grant(0),
            answered(Request::LeaseRevoke { id: 7 }, 10),
            answered(Request::LeaseKeepAlive { id: 7 }, 30),
        ];
        assert_eq!(check(&history).decided(), Some(false));
        history.operations.insert(2, timed_out(grant(20)));
        assert_eq!(check(&history).decided(), Some(true));
    }
}
