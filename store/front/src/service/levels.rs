//! Consistency levels: what a read waits for before it accesses the store.
//!
//! Every call first waits until this replica has applied up to the client's session tokens, if it
//! has sent any. Sequential, causal and eventual reads need no more than that. A linearizable read
//! also waits for a read barrier.
//!
//! With `synod-max-staleness`, a read that is not linearizable needs a read barrier that was
//! requested within that bound. One barrier serves all such reads until it is too old.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use http::HeaderValue;
use synod_api::Method;

use super::Service;
use crate::call::metadata::Metadata;
use crate::call::session::{Place, Token};
use crate::contract::{Call, Level};
use crate::outcome::Failure;
use crate::status::{Code, Status};

/// Response header of writes in a protocol without final commits: the number of confirmations.
pub const CONFIRMATIONS: &str = "synod-confirmations";

/// Whether responses of this method carry the number of confirmations.
#[must_use]
pub fn says_confirmations(method: Method) -> bool {
    matches!(method, Method::Put | Method::DeleteRange | Method::Txn | Method::Compact)
}

/// The last time at which this replica was known to be up to date.
pub(super) struct Freshness {
    begun: Instant,
    /// The time at which the last successful barrier was requested, in nanoseconds after `begun`.
    /// It is 0 before the first one.
    known_at: AtomicU64,
}

impl Freshness {
    pub(super) fn new() -> Freshness {
        Freshness { begun: Instant::now(), known_at: AtomicU64::new(0) }
    }

    /// Returns the nanoseconds since `begun`.
    fn now(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

impl Service {
    /// Checks that the protocol supports the call at this level.
    pub(super) fn allow(&self, call: Call, level: Level) -> Result<(), Status> {
        self.backend.contract().check(call, level)
    }

    /// Checks that the protocol and this member serve a read at this level.
    pub(super) fn allow_read(&self, call: Call, level: Level) -> Result<(), Status> {
        self.allow(call, level)?;
        // As in etcd, a learner serves only reads that may be stale.
        if level == Level::Linearizable { self.refuse_learner() } else { Ok(()) }
    }

    /// Checks that a read is allowed, and waits for a read barrier if it needs one. The caller must
    /// have waited for the session tokens. `serializable` is the request's field.
    pub(super) async fn ready_to_read(
        &self,
        metadata: &Metadata,
        serializable: bool,
        call: Call,
    ) -> Result<(), Status> {
        let level = metadata.level(serializable);
        self.allow_read(call, level)?;
        if level == Level::Linearizable {
            return self.read_barrier().await;
        }
        match metadata.extensions.staleness_max {
            None => Ok(()),
            Some(bound) => Box::pin(self.bound_staleness(bound)).await,
        }
    }

    /// Waits for a read barrier, if the protocol has them; otherwise the local state is used.
    pub(super) async fn read_barrier_if_any(&self) -> Result<(), Status> {
        if self.backend.contract().has_read_barriers() { self.read_barrier().await } else { Ok(()) }
    }

    /// As [`Service::read_barrier_if_any`], unless the client has asked for a weaker level. It is
    /// for calls whose request has no field `serializable`.
    pub(super) async fn read_barrier_unless_stale(
        &self,
        metadata: &Metadata,
    ) -> Result<(), Status> {
        if metadata.level(false) == Level::Linearizable {
            return self.read_barrier_if_any().await;
        }
        match metadata.extensions.staleness_max {
            None => Ok(()),
            Some(bound) => self.bound_staleness(bound).await,
        }
    }

    /// Waits until this replica is known to lag by at most `bound`.
    async fn bound_staleness(&self, bound: Duration) -> Result<(), Status> {
        self.allow(Call::ReadBounded, Level::Eventual)?;
        let started = self.freshness.now();
        let known_at = self.freshness.known_at.load(Relaxed);
        let age = Duration::from_nanos(started.saturating_sub(known_at));
        if known_at > 0 && age <= bound {
            return Ok(());
        }
        // A barrier covers what was acknowledged before it was requested. So it proves freshness as
        // of `started`, however late it completes.
        let timeout = bound + self.options.election_timeout;
        match tokio::time::timeout(timeout, self.backend.read_barrier()).await {
            Ok(Ok(())) => {
                self.freshness.known_at.fetch_max(started, Relaxed);
                Ok(())
            }
            Ok(Err(failure @ (Failure::Stopped | Failure::Unsupported(_)))) => Err(failure.into()),
            Ok(Err(_)) | Err(_) => Err(Status::new(
                Code::Unavailable,
                format!(
                    "synod: this replica may lag more than {bound:?} behind: the other members do not respond"
                ),
            )),
        }
    }

    /// Waits until this replica has applied up to the client's session tokens.
    pub(super) async fn await_session(&self, tokens: &[Token]) -> Result<(), Status> {
        let applied = self.backend.status().applied;
        let has_total_order = matches!(self.backend.place(), Place::Index(_));
        let mut places = Vec::new();
        for token in tokens {
            self.check_issuer(token)?;
            match &token.place {
                // This position is reached already, so the node need not be asked.
                Place::Index(index) if has_total_order && *index <= applied => {}
                place => places.push(place.clone()),
            }
        }
        if places.is_empty() {
            return Ok(());
        }
        self.backend.reach(places).await.map_err(Status::from)
    }

    /// Refuses a session token of another protocol or cluster, whose positions mean nothing here.
    fn check_issuer(&self, token: &Token) -> Result<(), Status> {
        let foreign = |what: &str, theirs: &str, ours: &str| {
            let sentence = format!(
                "synod: synod-session is a token of {what} {theirs}, and this is {what} {ours}"
            );
            Status::new(Code::InvalidArgument, sentence)
        };
        let protocol = self.backend.contract().protocol;
        if token.protocol != protocol.as_bytes() {
            return Err(foreign("protocol", &String::from_utf8_lossy(&token.protocol), protocol));
        }
        let cluster = self.backend.identity().cluster;
        if token.cluster != cluster {
            let theirs = format!("{:x}", token.cluster);
            return Err(foreign("cluster", &theirs, &format!("{cluster:x}")));
        }
        Ok(())
    }

    /// Returns the value of the header [`CONFIRMATIONS`], if a response of this method has one.
    pub fn confirmations(&self, method: Method) -> Option<HeaderValue> {
        if !says_confirmations(method) {
            return None;
        }
        self.backend.contract().offer.confirmations.map(HeaderValue::from)
    }

    /// Whether this protocol has confirmations.
    pub fn says_confirmations(&self) -> bool {
        self.backend.contract().offer.confirmations.is_some()
    }

    /// Returns the session token for a response. Call it after computing the response, so that the
    /// token covers everything that the client sees.
    pub fn token(&self) -> HeaderValue {
        let place = self.backend.place();
        let token = Token {
            protocol: self.backend.contract().protocol.as_bytes().into(),
            cluster: self.backend.identity().cluster,
            place,
            revision: self.backend.store().read().revision(),
        };
        token.header()
    }
}
