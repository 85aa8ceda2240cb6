//! The clients of watches and leases: watchers that connect and poll, and the oracle for the terms of leases.

use std::time::Duration;

use synod_core::{CommandId, NodeId, Time};

use super::{Event, World};
use crate::client::Ended;
use crate::family::Family;
use crate::machine::{Answer, Ask, Said};
use crate::watcher::{Ongoing, Watcher};

/// The term that a successful renewal promises.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaseTerm {
    /// In seconds.
    pub(super) ttl: i64,
    /// The earliest time of expiry.
    pub(super) until: Time,
}

impl<F: Family> World<F> {
    /// After a flush: the fast watchers of streams that have something read it.
    pub(super) fn wake_watchers(&mut self, id: NodeId) {
        let node = self.node(id);
        let (life, Some(running)) = (node.life, &mut node.running) else { return };
        let ready = running.member.machine_mut().store.hub().take_ready();
        for number in (0..self.watchers.len()).filter(|number| !Watcher::is_slow(*number)) {
            if let Some((node, then, stream, _)) = self.watchers[number].connection
                && (node, then) == (id, life)
                && ready.contains(&stream)
            {
                self.poll_watcher(number);
            }
        }
    }

    fn poll_watcher(&mut self, number: usize) {
        let watcher = &mut self.watchers[number];
        let Some((id, _, _, record)) = watcher.connection else { return };
        let Some(running) = &mut self.nodes[id.0 as usize - 1].running else { return };
        if watcher.poll(self.now, running.member.machine_mut(), &mut self.heard[record]) == Ongoing::Ended {
            watcher.connection = None;
            self.events.push(self.now + Duration::from_millis(5), Event::Watch { watcher: number });
        }
    }

    /// A watcher reads its stream; as in the server, the member is then told if watchers have to catch up.
    fn poll_and_nudge(&mut self, id: NodeId, number: usize) {
        self.poll_watcher(number);
        let running = self.node(id).running.as_mut();
        if running.is_some_and(|it| it.member.machine_mut().store.hub().is_lagging())
            && self.paused(id).is_none()
        {
            self.flush(id);
        }
    }

    /// A disconnected watcher connects to a replica; a connected one regularly requests progress.
    pub(super) fn watch(&mut self, number: usize) {
        let again = self.now + self.clients.think(self.plan.think * 4) + Duration::from_millis(20);
        self.events.push(again, Event::Watch { watcher: number });
        if let Some((node, life, stream, _)) = self.watchers[number].connection {
            let place = &mut self.nodes[node.0 as usize - 1];
            match &mut place.running {
                Some(running) if place.life == life => {
                    if self.clients.draw(4) == 0 {
                        running.member.machine_mut().store.hub().progress(stream);
                        self.poll_and_nudge(node, number);
                    } else if Watcher::is_slow(number) {
                        self.poll_and_nudge(node, number);
                    }
                    return;
                }
                _ => self.watchers[number].connection = None,
            }
        }
        let id = if self.operator.is_some() {
            let voters = self.voters();
            voters[self.clients.draw(voters.len() as u64) as usize]
        } else {
            NodeId(1 + self.clients.draw(self.nodes.len() as u64))
        };
        let record = self.heard.len();
        let node = &mut self.nodes[id.0 as usize - 1];
        let life = node.life;
        if let Some(running) = &mut node.running
            && !self.plan.liars.contains(&id)
        {
            let heard = self.watchers[number].connect(number, id, life, running.member.machine_mut(), record);
            self.heard.push(heard);
            self.poll_and_nudge(id, number);
        }
    }

    /// Records the promised term of a lease, from the time of the client's request.
    pub(super) fn lease_promised(&mut self, record: &crate::client::Record) {
        let (id, ttl) = match (record.ask, record.ended) {
            (_, Ended::Said(Said { answer: Answer::Error(_), .. }) | Ended::Refused | Ended::Unknown) => {
                return;
            }
            (Ask::Grant { id, ttl }, _) => (id, ttl),
            (Ask::KeepAlive { id }, _) => match self.lease_terms.get(&id) {
                Some(term) => (id, term.ttl),
                None => return,
            },
            _ => return,
        };
        // The leader's clock may run fast by the plan's drift: a lease may be shorter by that share, and no
        // more.
        let nanos = u128::from(ttl.unsigned_abs()) * 1_000_000_000 * 1_000_000;
        let span = nanos / (1_000_000 + u128::from(self.plan.drift_ppm));
        let until = record.invoked + Duration::from_nanos(u64::try_from(span).unwrap_or(u64::MAX));
        let term = self.lease_terms.entry(id).or_insert(LeaseTerm { ttl, until });
        term.until = term.until.max(until);
    }

    /// Checks that a lease had expired when a lessor's revocation is decided.
    pub(super) fn lease_ended(&mut self, id: NodeId, command: CommandId) {
        let Some(lease) = self.expiries.remove(&command) else { return };
        let running = self.nodes[id.0 as usize - 1].running.as_ref();
        if running.is_some_and(|running| running.replica().machine().holds_keys_of(lease)) {
            self.broken((
                "leases take their keys along",
                format!("{id:?} ended lease {lease}, and holds keys of it"),
            ));
        }
        let Some(term) = self.lease_terms.get(&lease).copied() else { return };
        if self.now < term.until && !self.plan.faults.has(crate::faults::FaultKind::Jump) {
            let early = term.until.since(self.now);
            self.broken((
                "leases never end early",
                format!("lease {lease} of {} s ends {early:?} early", term.ttl),
            ));
        }
    }
}
