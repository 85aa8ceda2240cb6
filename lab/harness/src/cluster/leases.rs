//! The lease workload: each lease gets a key, is renewed a few times, and is then revoked or left
//! to expire.
//!
//! A lease and its key must last for the lease's *time to live* (TTL) after the last renewal was
//! sent, even across a change of the leader. A watcher records when the key is deleted. After the
//! run, the checker compares that time with the renewals.
//!
//! This module uses a session's `send` and `call` where the result decides what to record. The lock
//! workload uses [`Lease`] too.

use std::time::Duration;

use serde_json::json;
use synod_api::{Method, etcdserverpb as pb};

use super::client::Failure;
use super::history::Completion;
use super::requests::{get, put, revision};
use super::session::{Call, Session};

/// The key of lease 7 is `lease/7`.
pub(super) const DIRECTORY: &str = "lease";

/// The shortest time to live that etcd grants with its default election timeout, in seconds.
pub(super) const SHORT_TTL: i64 = 2;

/// The most renewals of one lease. The number is arbitrary; a low one lets many leases end in a
/// run.
const MOST_RENEWALS: u64 = 3;
/// The longest pause before a renewal. It is less than half of [`SHORT_TTL`], so a lease usually
/// survives one failed renewal.
const LONGEST_PAUSE: Duration = Duration::from_millis(900);

/// A granted lease whose grant is not in the history yet.
///
/// The grant is recorded when the client is done with the lease. Only then is it known whether the
/// checker can judge the time of the lease's end.
pub(super) struct Lease {
    pub(super) id: i64,
    /// In seconds.
    ttl: i64,
    grant: Call<pb::LeaseGrantResponse>,
}

impl Lease {
    /// Asks for a new lease; `None` if that fails. `ttl` is the time to live on loopback, in
    /// seconds. With `--slow`, which imitates a distant network, it is lengthened like the
    /// timeouts.
    pub(super) fn grant(session: &mut Session<'_>, ttl: i64) -> Option<Lease> {
        let ttl = ttl * i64::from(session.load.cluster.timeout_factor);
        // The client chooses the ID, so that the history has it even if the response is lost.
        let request = pb::LeaseGrantRequest { id: session.load.unique_number(), ttl };
        let grant = session.send(&request);
        if grant.result.is_err() {
            // The client will not use this lease, so the grant can be recorded at once.
            session.record(&request, &grant);
            return None;
        }
        Some(Lease { id: request.id, ttl, grant })
    }

    /// Whether it is too early for a correct cluster to have expired the lease. The TTL is counted
    /// from when the request for the grant was sent, because the cluster cannot have started its
    /// timer before that.
    pub(super) fn cannot_have_expired_at(&self, time: Duration) -> bool {
        time < self.grant.start + Duration::from_secs(self.ttl.unsigned_abs())
    }

    /// Records the grant of a lease whose key can have been deleted only by a recorded request, or
    /// by expiry. The checker then verifies that the lease has not expired early.
    pub(super) fn record_grant(self, session: &mut Session<'_>) {
        session.record(&pb::LeaseGrantRequest { id: self.id, ttl: self.ttl }, &self.grant);
    }

    /// Records the grant of a lease whose key may have been deleted by a request of unknown
    /// outcome. The caller leaves that request out of the history.
    ///
    /// A TTL of 0 tells the checker that the lease may expire at any time, which explains the
    /// deletion as well as the request would. If the request were recorded too, each such deletion
    /// would have two explanations, and would double the checker's search.
    pub(super) fn record_grant_without_ttl(self, session: &mut Session<'_>) {
        Lease { ttl: 0, ..self }.record_grant(session);
    }
}

/// Runs one client until it has no more rounds.
pub(super) fn run(session: &mut Session<'_>) {
    while session.next_round() {
        if let Some(lease) = Lease::grant(session, SHORT_TTL) {
            use_lease(session, lease);
        }
    }
}

fn use_lease(session: &mut Session<'_>, lease: Lease) {
    let key = format!("{DIRECTORY}/{}", lease.id);
    let attach = pb::PutRequest { lease: lease.id, ..put(&key, lease.id) };
    if let Err(failure) = session.execute(&attach) {
        report_if_lost(session, &lease, &failure);
        // The put may have created the key despite its error. But the put is in the history, and
        // the client now abandons the lease, so only the expiry can delete that key. The time to
        // live can therefore be checked.
        lease.record_grant(session);
        return;
    }
    // The round counts as successful once the key is attached, whatever happens to the renewals.
    session.complete_round();

    let renewals = session.rng.between(0, MOST_RENEWALS);
    for _ in 0..renewals {
        let pause = session.rng.span(Duration::ZERO, LONGEST_PAUSE);
        session.load.sleep(pause);
        renew(session, lease.id, &key);
    }

    // Both ways in which a lease ends are tested equally often.
    let is_left_to_expire = session.rng.chance(0.5);
    if is_left_to_expire {
        lease.record_grant(session);
    } else {
        revoke(session, lease, &key);
    }
}

/// Renews the lease, and reads its key to get a revision for the renewal.
///
/// The checker needs an up-to-date revision in each reply. A renewal reports the revision of the
/// member that answers, which may be stale, but a read is linearizable. So the recorded renewal
/// spans both calls, and has the read's revision.
fn renew(session: &mut Session<'_>, id: i64, key: &str) {
    let renewal: Call<pb::LeaseKeepAliveResponse> =
        session.call(Method::LeaseKeepAlive, &pb::LeaseKeepAliveRequest { id }, session.timeout());
    let read = session.send(&get(key));
    // The renewal of a lease that has expired is answered with a TTL of 0. A renewal without
    // success promises nothing, so it is not recorded.
    let is_renewed = renewal.result.as_ref().is_ok_and(|response| response.ttl > 0);
    if is_renewed && let Ok(response) = &read.result {
        let request = json!({ "keep_alive": { "id": id } });
        let reply = Completion::Ok(json!({ "revision": revision(&response.header) }));
        // The recorded renewal overlaps the read, but in the history a client has only one
        // operation at a time. `None` records the renewal as that of a separate client.
        session.load.history.record(None, renewal.member, renewal.start..read.end, request, reply);
    }
    // The read is an operation of its own, whatever became of the renewal. If the read failed, the
    // renewal has no revision and is left out. The checker then demands a shorter life of the
    // lease, which cannot cause a false violation.
    session.record(&get(key), &read);
}

fn revoke(session: &mut Session<'_>, lease: Lease, key: &str) {
    let request = pb::LeaseRevokeRequest { id: lease.id };
    let call = session.send(&request);
    if let Err(failure) = &call.result {
        report_if_lost(session, &lease, failure);
        // The revocation may still take effect and delete the key. It is not recorded, so the
        // checker must be allowed to explain that deletion as an expiry at any time.
        lease.record_grant_without_ttl(session);
        return;
    }
    session.record(&request, &call);
    // The checker will require that this read finds no key.
    let _ = session.execute(&get(key));
    lease.record_grant(session);
}

/// Reports a lease that the cluster has forgotten too early. The checker cannot find that, because
/// it ignores failed requests. Only the time since the grant counts here, and renewals are ignored,
/// which errs on the side of no report.
fn report_if_lost(session: &Session<'_>, lease: &Lease, failure: &Failure) {
    if failure.is_missing_lease() && lease.cannot_have_expired_at(session.load.history.now()) {
        session.report(&format!(
            "got \"lease not found\" for lease {}, less than {} s after it was granted",
            lease.id, lease.ttl
        ));
    }
}
