//! What the handshake shows: a second process of one member.

use synod_core::{Described, NodeId, Time};

use super::{Contact, IDLE_HEARTBEATS};
use crate::claim::{Credentials, Verdict, name_digest};
use crate::failure::Exclusion;
use crate::mutants::Mutant;
use crate::vacancy::overlap;
use crate::{Application, Greeting, Host, LinkEvent, Node, Rejection, Stop};

/// A process is alive until it has missed this many of its claims.
const CLAIMS_MISSED: u32 = 3;

/// A process stops when it has been refused as a second one for this many election timeouts. For a
/// shorter time a peer may not have noticed the end of the member's last run.
const REFUSED_ELECTIONS: u32 = 4;

impl<M: Application, H: Host<M>> Node<M, H> {
    /// What this member says when it connects to a peer.
    pub fn credentials(&mut self, now: Time, to: NodeId) -> Option<Credentials> {
        let has_history = self.head().is_some();
        self.history.as_ref().map(|guard| Credentials {
            process: guard.runs.current().process,
            directory: guard.runs.directory,
            has_history,
            is_restored: guard.runs.is_restored,
            founders_digest: self.settings.founders_digest,
            expected_directory: guard.witnessed.get(&to).map(|known| known.directory),
            expected_name: self
                .roster
                .attributes(to)
                .map_or(0, |it| name_digest(&self.settings.token, &it.name)),
            has_quorum: self.has_quorum(guard, now),
            exchanges: Some(guard.exchanges.for_peer(to)),
        })
    }

    pub(crate) fn check_credentials(
        &self,
        now: Time,
        greeting: &Greeting,
    ) -> Result<(), Rejection> {
        let (Some(guard), from) = (&self.history, greeting.from) else { return Ok(()) };
        if let Some(theirs) = greeting.credentials
            && theirs.founders_digest != self.settings.founders_digest
            && guard.witnessed.get(&from).is_none_or(|known| known.directory != theirs.directory)
            && !overlap(self.roster.addresses(from), &greeting.addresses)
        {
            return Err(Rejection::OtherFounders(from));
        }
        if let Some(theirs) = &greeting.credentials {
            guard.check_exchanges(from, theirs)?;
        }
        let is_second = guard.contacts.get(&from).is_some_and(|known| {
            greeting.credentials.is_none_or(|theirs| theirs.process != known.credentials.process)
                && known.reached_at.is_some_and(|at| now.since(at) < self.alive_for())
        });
        if is_second && !Mutant::AdmitsClones.is_on() {
            Err(Rejection::Duplicate(from))
        } else {
            Ok(())
        }
    }

    /// How long a process counts as alive after its last claim.
    fn alive_for(&self) -> std::time::Duration {
        self.settings.heartbeat * IDLE_HEARTBEATS * CLAIMS_MISSED
    }

    /// A new process of a peer starts without a verdict.
    pub(crate) fn on_admitted(
        &mut self,
        now: Time,
        from: NodeId,
        credentials: Option<Credentials>,
    ) {
        self.with_guard(|node, guard| {
            let Some(credentials) = credentials else {
                guard.contacts.remove(&from);
                guard.unchecked.insert(from);
                return;
            };
            guard.unchecked.remove(&from);
            if guard
                .contacts
                .get(&from)
                .is_some_and(|known| known.credentials.process == credentials.process)
            {
                if let Some(theirs) = &credentials.exchanges {
                    node.on_reconnection(guard, from, theirs);
                }
                return;
            }
            let contact = Contact {
                credentials,
                claim: None,
                own: Verdict::Pending,
                theirs: Verdict::Pending,
                reached_at: None,
                is_branch: false,
                admitted_after: guard.sequence,
            };
            // It may stop before it has sent a claim.
            let known = guard.witnessed.get(&from).filter(|_| credentials.directory != 0);
            if known.is_some_and(|known| known.directory != credentials.directory) {
                node.report_conflict(
                    guard,
                    from,
                    credentials.process,
                    "it has another data directory than before",
                );
            }
            guard.contacts.insert(from, contact);
            node.send_claim(guard, from);
            guard.check_at = guard.check_at.min(now + node.settings.heartbeat);
        });
    }

    pub(crate) fn on_history_link(&mut self, now: Time, peer: NodeId, event: LinkEvent) {
        self.with_guard(|node, guard| match event {
            LinkEvent::Up(_) | LinkEvent::Down => {
                guard.refusals.remove(&peer);
                guard.contacts.entry(peer).and_modify(|contact| contact.reached_at = None);
                if event != LinkEvent::Down {
                    node.send_claim(guard, peer);
                }
            }
            LinkEvent::Duplicate => {
                guard.refusals.entry(peer).or_insert((now, now)).1 = now;
                // With a short election timeout, a peer may remember the last run for longer than
                // that.
                let mut limit = node.settings.election_timeout * REFUSED_ELECTIONS;
                if !Mutant::StopsAsOwnDuplicate.is_on() {
                    limit = limit.max(node.alive_for() * 2);
                }
                let lasting =
                    guard.refusals.values().filter(|(first, last)| last.since(*first) >= limit);
                let is_accepted = guard.contacts.values().any(|it| it.reached_at.is_some());
                if lasting.count() > node.liars_max() && !is_accepted {
                    guard.stop = Some(Stop::Duplicate(peer));
                }
            }
            // Where peers may lie, one of them must not stop a member.
            LinkEvent::Superseded
                if node.replica.properties().peers_are_honest && !node.has_quorum(guard, now) =>
            {
                node.exclude(guard, Exclusion::Superseded(peer));
            }
            LinkEvent::Answered | LinkEvent::Gone | LinkEvent::Removed | LinkEvent::Superseded => {}
        });
        // The peer may come back with less.
        if event == LinkEvent::Down {
            self.sync_witnessed();
        }
    }
}
