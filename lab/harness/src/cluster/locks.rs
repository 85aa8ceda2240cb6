//! The lock workload: clients take one lock through etcd's Lock service, write while they hold it,
//! and release it. The lock must never have two holders.
//!
//! The service creates a key for each *contender*, attached to the contender's lease, and the
//! oldest key holds the lock. The clients' clocks cannot show two holders, because a lease may
//! expire without its holder noticing. So the holder's write reads all these keys in the same
//! transaction: if an older key is still there, the lock was granted too early.
//!
//! The checker's model of the store has no locks. So Lock is recorded as the put of the contender's
//! key, and Unlock as its deletion. Each is recorded with its revision.
//!
//! Each round is one attempt to take the lock, with a new lease.

use std::time::Duration;

use serde_json::json;
use synod_api::etcdserverpb::request_op::Request::{RequestPut, RequestRange};
use synod_api::{Method, etcdserverpb as pb, mvccpb, v3lockpb};

use super::history::Completion;
use super::leases::{Lease, SHORT_TTL};
use super::requests::{Request, delete, exists, list, pairs_read, put, revision, text, txn};
use super::session::{Call, Session};

/// The name of the lock, which is the directory of the contenders' keys.
pub(super) const DIRECTORY: &str = "lock";
/// The time to live of a contender's lease, in seconds. A holder that never unlocks has a lease of
/// `SHORT_TTL`, and the leases of those who wait for it must last longer.
const TTL: i64 = 2 * SHORT_TTL;
/// The chance that a holder never unlocks, as if it had crashed. It is low, because the others then
/// wait until its lease expires.
const CRASH_CHANCE: f64 = 0.02;

/// Runs one client until it has no more rounds.
pub(super) fn run(session: &mut Session<'_>) {
    while session.next_round() {
        let acts_as_crashed = session.rng.chance(CRASH_CHANCE);
        // The others must wait for the expiry of a crashed holder's lease, so that one is shorter.
        let ttl = if acts_as_crashed { SHORT_TTL } else { TTL };
        // A grant can fail during a fault. The next round asks for another lease.
        let Some(lease) = Lease::grant(session, ttl) else { continue };
        // This is the key that the Lock service creates for the lease.
        let key = format!("{DIRECTORY}/{:x}", lease.id);

        let has_held = lock_and_write(session, &lease, &key);
        // A client that acts as crashed does not unlock, and leaves its key to expire.
        let has_ended_as_planned = has_held && (acts_as_crashed || unlock(session, &lease, &key));
        if has_ended_as_planned {
            // Only a recorded Unlock or the expiry can delete the key. So the checker can verify
            // that the lease does not expire early.
            lease.record_grant(session);
        } else {
            // The key may still exist and block the others, and a revocation deletes it sooner than
            // the expiry would. Neither the revocation nor an Unlock of uncertain effect is in the
            // history, so the checker would take their deletion for an early expiry. Without a time
            // to live, it accepts an expiry at any time.
            let _ = session.send(&pb::LeaseRevokeRequest { id: lease.id });
            lease.record_grant_without_ttl(session);
        }
    }
}

/// Takes the lock and writes under it. Returns whether both succeeded.
fn lock_and_write(session: &mut Session<'_>, lease: &Lease, key: &str) -> bool {
    let request = v3lockpb::LockRequest { name: DIRECTORY.into(), lease: lease.id };
    // The lease is not renewed, so waiting for longer than it lives is useless. The longer of the
    // two times to live serves for every client.
    let timeout = Duration::from_secs(TTL.unsigned_abs()) * session.load.cluster.timeout_factor;
    let lock: Call<v3lockpb::LockResponse> = session.call(Method::Lock, &request, timeout);
    // Lock is recorded as the put of the contender's key, and a successful put needs the revision
    // that created the key. Lock does not return that revision, but the holder's write reads it. If
    // that write fails, the revision stays unknown, and so the put gets an unknown outcome.
    let completion = match &lock.result {
        Ok(_) => match write_as_holder(session, lease, key) {
            Some(created) => Completion::Ok(json!({ "revision": created })),
            None => Completion::Unknown,
        },
        Err(failure) => Completion::of_write(failure),
    };
    let has_succeeded = matches!(completion, Completion::Ok(_));
    let put_of_key =
        pb::PutRequest { key: key.to_owned().into(), lease: lease.id, ..Default::default() };
    session.record_as(put_of_key.describe(), &lock, completion);
    has_succeeded
}

/// Writes under the lock, and checks that this client is its only holder. Returns the revision that
/// created the holder's key; `None` if the write has failed or the key was gone.
fn write_as_holder(session: &mut Session<'_>, lease: &Lease, key: &str) -> Option<i64> {
    // The key `holder` stands for the data that the lock protects. The read lists all contenders.
    let steps = [RequestPut(put("holder", lease.id)), RequestRange(list(DIRECTORY))];
    // The condition keeps a client whose lease has expired from writing. If it fails, the
    // transaction reads nothing, so the client's own key is not found below.
    let response = session.execute(&txn(Some(exists(key)), steps, None)).ok()?;
    let Some(own) = pairs_read(&response).find(|pair| pair.key == key) else {
        // A slow client rightly loses the lock when its lease expires, but not earlier.
        if lease.cannot_have_expired_at(session.load.history.now()) {
            session.report(&format!(
                "was granted the lock, but its key {key} was gone before its lease could expire"
            ));
        }
        return None;
    };
    if let Some(violation) = earlier_holder(own, pairs_read(&response)) {
        session.report(&violation);
    }
    session.complete_round();
    Some(own.create_revision)
}

/// Describes the violation of mutual exclusion, if the lock was granted to `own` while an older key
/// still existed. The contenders include `own`, and younger keys are only waiting.
fn earlier_holder<'a>(
    own: &mvccpb::KeyValue,
    contenders: impl Iterator<Item = &'a mvccpb::KeyValue>,
) -> Option<String> {
    let oldest = contenders.min_by_key(|pair| pair.create_revision)?;
    if oldest.create_revision >= own.create_revision {
        return None;
    }
    Some(format!(
        "was granted the lock with {} (revision {}) while {} (revision {}) still held it",
        text(&own.key),
        own.create_revision,
        text(&oldest.key),
        oldest.create_revision
    ))
}

/// Releases the lock. If this call is known to have deleted the key, it is recorded, and the result
/// is true.
fn unlock(session: &mut Session<'_>, lease: &Lease, key: &str) -> bool {
    let request = v3lockpb::UnlockRequest { key: key.to_owned().into() };
    let call: Call<v3lockpb::UnlockResponse> =
        session.call(Method::Unlock, &request, session.timeout());
    // A failed Unlock may still delete the key. The caller accounts for that without recording it.
    let Ok(response) = &call.result else { return false };
    // Unlock also succeeds if the key has expired. Recording that as a deletion would be false. Its
    // response does not say which happened, so only the time can rule out an expiry.
    if !lease.cannot_have_expired_at(call.end) {
        return false;
    }
    let reply = json!({ "revision": revision(&response.header), "deleted": 1 });
    session.record_as(delete(key).describe(), &call, Completion::Ok(reply));
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Younger keys are waiting for the lock; an older one means that it has two holders.
    #[test]
    fn an_older_key_is_a_second_holder() {
        let keys = [("lock/b", 7), ("lock/a", 9)].map(|(key, create_revision)| mvccpb::KeyValue {
            key: key.into(),
            create_revision,
            ..Default::default()
        });
        assert_eq!(earlier_holder(&keys[0], keys.iter()), None);
        assert_eq!(
            earlier_holder(&keys[1], keys.iter()).as_deref(),
            Some(
                "was granted the lock with lock/a (revision 9) while lock/b (revision 7) still held it"
            )
        );
    }
}
