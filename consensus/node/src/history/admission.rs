//! The handshake, which keeps a second process of one member out of the cluster.
//!
//! A copy of a data directory has the same member ID as the original. If both took part, the member
//! could vote twice in one term. So peers refuse a new process while the known process is alive,
//! and a process that stays refused stops.

use std::time::Duration;

use synod_core::link::Credentials;
use synod_core::{NodeId, Time, mutant};

use super::{Contact, HistoryGuard, IDLE_HEARTBEATS, includes_honest_peer};
use crate::claim::{ClaimVerdict, name_digest};
use crate::effects::{Effect, Effects};
use crate::failure::Exclusion;
use crate::mutants::Mutant;
use crate::vacancy::overlap;
use crate::view::View;
use crate::{Greeting, LinkEvent, Rejection, Stop};

/// A process is alive until it has missed this many of its claims.
const CLAIMS_MISSED: u32 = 3;

/// A process stops when it has been refused as a duplicate for at least this many election
/// timeouts. A shorter refusal proves nothing: the peer may not have noticed yet that the member's
/// last run has ended.
const REFUSED_ELECTIONS: u32 = 4;

/// For how long a peer has refused this process as a duplicate, and when it has done so last.
pub(super) struct RefusalPeriod {
    duration: Duration,
    last: Time,
}

/// How long a process counts as alive after its last claim.
fn alive_for(view: &View) -> Duration {
    view.settings.heartbeat * IDLE_HEARTBEATS * CLAIMS_MISSED
}

impl HistoryGuard {
    /// What this member says when it connects to a peer.
    pub(crate) fn credentials(&self, view: &View, to: NodeId) -> Credentials {
        let attributes = view.roster.attributes(to);
        Credentials {
            process: self.runs.current().process,
            directory: self.runs.directory,
            has_history: view.replica.head().is_some(),
            is_restored: self.runs.is_restored,
            founders_digest: view.settings.founders_digest,
            expected_directory: self.records.get(to).map(|known| known.directory),
            expected_name: attributes
                .map_or(0, |peer| name_digest(&view.settings.token, &peer.name)),
            has_quorum: self.has_quorum(view),
            exchanges: Some(self.exchanges.for_peer(to)),
            is_out_of_touch: !self.can_vouch(view, to),
        }
    }

    /// Decides whether a process with this cluster's ID may connect.
    pub(crate) fn check_greeting(
        &mut self,
        view: &View,
        greeting: &Greeting,
        out: &mut Effects,
    ) -> Result<(), Rejection> {
        let Some(theirs) = &greeting.credentials else {
            return self.check_duplicate(view, greeting);
        };
        self.check_founders(view, greeting, theirs, out)?;
        if self.has_dropped(view, greeting.from) {
            return Err(Rejection::Removed(greeting.from));
        }
        self.check_exchanges(greeting.from, theirs)?;
        self.check_duplicate(view, greeting)?;
        self.check_rival(view, greeting.from, theirs, out)
    }

    /// Whether this member was forced to continue without this peer.
    pub(crate) fn has_dropped(&self, view: &View, peer: NodeId) -> bool {
        self.dropped.contains(&peer) && !view.roster.latest().contains(peer)
    }

    /// Refuses a member of a cluster that has the same IDs, but was founded at other addresses. A
    /// peer with a known directory or address belongs here, whatever founders it lists.
    fn check_founders(
        &mut self,
        view: &View,
        greeting: &Greeting,
        theirs: &Credentials,
        out: &mut Effects,
    ) -> Result<(), Rejection> {
        let from = greeting.from;
        let has_same_founders = theirs.founders_digest == view.settings.founders_digest;
        let has_known_directory =
            self.records.get(from).is_some_and(|known| known.directory == theirs.directory);
        let has_known_address = overlap(view.roster.addresses(from), &greeting.addresses);
        if has_same_founders || has_known_directory || has_known_address {
            return Ok(());
        }
        if theirs.has_history {
            self.conflicts.on_stranger(view.now, greeting, theirs.process, out);
        }
        Err(Rejection::OtherFounders(from))
    }

    /// Refuses a process while another process of the same member is alive.
    fn check_duplicate(&self, view: &View, greeting: &Greeting) -> Result<(), Rejection> {
        mutant!(AdmitsClones => return Ok(()));
        let Some(known) = self.contacts.get(&greeting.from) else { return Ok(()) };
        let is_another_process =
            greeting.credentials.is_none_or(|theirs| theirs.process != known.credentials.process);
        let is_known_alive =
            known.reached_at.is_some_and(|at| view.now.since(at) < alive_for(view));
        if is_another_process && is_known_alive {
            return Err(Rejection::Duplicate(greeting.from));
        }
        Ok(())
    }

    /// Begins the comparison with a peer that was admitted. A new process starts without a verdict,
    /// because anything may have happened to its directory since its last run.
    pub(crate) fn on_admitted(
        &mut self,
        view: &View,
        from: NodeId,
        credentials: Option<Credentials>,
        out: &mut Effects,
    ) {
        let Some(credentials) = credentials else {
            // Its history cannot be compared, so its messages do not count.
            self.contacts.remove(&from);
            return;
        };
        let known_process = self.contacts.get(&from).map(|known| known.credentials.process);
        if known_process == Some(credentials.process) {
            if let Some(theirs) = &credentials.exchanges {
                self.on_reconnection(view, from, theirs, out);
            }
            return;
        }
        // The peer may stop before it has sent a claim, so the alert cannot wait for that. A
        // directory ID of zero means that the directory has none.
        let has_another_directory = credentials.directory != 0
            && self.records.get(from).is_some_and(|known| known.directory != credentials.directory);
        if has_another_directory {
            let reason = "it has another data directory than before";
            self.conflicts.report(from, credentials.process, reason, out);
        }
        let contact = Contact {
            credentials,
            claim: None,
            own_verdict: ClaimVerdict::Pending,
            their_verdict: ClaimVerdict::Pending,
            reached_at: None,
            is_branch: false,
            admitted_after: self.sequence,
        };
        self.contacts.insert(from, contact);
        self.send_claim(view, from, out);
        self.compare_soon(view);
    }

    /// Processes a change of this member's connection to a peer.
    pub(crate) fn on_link(
        &mut self,
        view: &View,
        peer: NodeId,
        event: LinkEvent,
        out: &mut Effects,
    ) {
        match event {
            LinkEvent::Up(_) => {
                self.note_heard(peer);
                self.forget_connection(peer);
                self.send_claim(view, peer, out);
            }
            LinkEvent::Down => {
                self.slow_peers.entry(peer).and_modify(|since| *since = view.now);
                self.forget_connection(peer);
                // The peer may come back as an older copy, and the records are the evidence.
                out.extend(self.sync_records().map(Effect::Record));
            }
            LinkEvent::Duplicate => self.on_refused_as_duplicate(view, peer),
            // Neither a liar nor a mistaken restore may stop a member of a cluster that serves.
            LinkEvent::Superseded if view.protocol.peers_are_honest && !self.has_quorum(view) => {
                self.exclude(Exclusion::Superseded(peer), out);
            }
            LinkEvent::Answered | LinkEvent::Gone | LinkEvent::Removed | LinkEvent::Superseded => {}
        }
    }

    /// Forgets what the last connection has shown, so that a restarted peer is admitted at once.
    fn forget_connection(&mut self, peer: NodeId) {
        self.refusals.remove(&peer);
        if let Some(contact) = self.contacts.get_mut(&peer) {
            contact.reached_at = None;
        }
    }

    /// Stops this process if it has been refused for long, and no peer exchanges claims with it.
    fn on_refused_as_duplicate(&mut self, view: &View, peer: NodeId) {
        // With a short election timeout, a peer may take this member's last run for alive during
        // all these elections. A restarted member must outlast that.
        let elections = view.settings.election_timeout * REFUSED_ELECTIONS;
        let limit = elections.max(alive_for(view) * 2);
        mutant!(StopsAsOwnDuplicate => let limit = elections);

        let now = view.now;
        let period = self
            .refusals
            .entry(peer)
            .or_insert(RefusalPeriod { duration: Duration::ZERO, last: now });
        // If this member's clock leaps ahead, no time passes for the peer. So a single interval
        // must not be enough to stop the member.
        period.duration += now.since(period.last).min(limit / 2);
        period.last = now;

        let lasting = self.refusals.values().filter(|period| period.duration >= limit);
        let is_admitted_elsewhere =
            self.contacts.values().any(|contact| contact.reached_at.is_some());
        if includes_honest_peer(view, lasting.count()) && !is_admitted_elsewhere {
            self.stop = Some(Stop::Duplicate(peer));
        }
    }

    /// Whether a peer has recently refused this process as a duplicate.
    pub(super) fn is_refused_as_duplicate(&self, view: &View) -> bool {
        let recently = view.settings.election_timeout * 2;
        self.refusals.values().any(|period| view.now.since(period.last) < recently)
    }
}
