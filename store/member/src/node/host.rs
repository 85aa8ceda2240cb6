//! The server as the node's host: peers over TCP, the log on its own thread, clients that wait on channels.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use synod_net::{Channel, Transport};
use synod_core::{Index, Lsn, NodeId, Protocol, SnapshotRef, Wire};
use synod_front::backend::Waiter;
use synod_front::outcome::Outcome;
use synod_front::values::Address;
use synod_kv::op::Reply;
use synod_kv::snapshot::FrozenStore as Frozen;
use synod_node::{Callers, Envelope, Failure, Host, KnownPeers, MemberReply, Report};
use synod_replica::{Io, Packet, Piece};

use super::inbox::Answer;
use super::machine::SharedMachine;
use super::shared::Shared;
use crate::disk::DiskThreads;
use crate::folder::Membership;

/// The environment of one node.
pub(crate) struct ServerHost<P: Protocol> {
    pub(crate) transport: Transport,
    pub(crate) disk: DiskThreads<P::Record, Frozen>,
    pub(crate) shared: Arc<Shared>,
    /// The content of the identity file.
    pub(crate) membership: Membership,
    /// When the oldest message of low priority was queued that may not have been sent yet.
    pub(crate) at_leisure: Option<Instant>,
}

/// What the identity file knows of the peers.
pub(crate) fn known_peers(membership: &Membership) -> KnownPeers {
    let texts = |(id, urls): (NodeId, Vec<Address>)| (id, urls.iter().map(Address::to_string).collect());
    KnownPeers {
        addresses: membership.addresses().into_iter().map(texts).collect(),
        levels: membership.levels.clone(),
    }
}

impl<P: Protocol> Host<P, SharedMachine> for ServerHost<P> {
    fn post(&mut self, to: NodeId, envelope: Envelope<P::Message>) {
        self.transport.send(to, Channel::Messages, |out| envelope.encode(out));
    }

    fn set_peers(&mut self, peers: &KnownPeers, barred: &BTreeSet<NodeId>) {
        let parse =
            |urls: &[String]| urls.iter().filter_map(|url| Address::parse("peer-urls", url).ok()).collect();
        let mut addresses: BTreeMap<NodeId, Vec<Address>> =
            peers.addresses.iter().map(|(id, urls)| (*id, parse(urls))).collect();
        addresses.retain(|_, urls| !urls.is_empty());
        let has_moved = addresses != self.membership.addresses();
        if has_moved {
            tracing::info!(peers = addresses.len(), "the peers' addresses have changed");
            self.membership.peers.clone_from(&addresses);
        }
        if has_moved || peers.levels != self.membership.levels {
            self.membership.levels.clone_from(&peers.levels);
            let membership = self.membership.clone();
            // After a crash without them, they are learned again from the log and from the peers.
            self.disk.in_background(move || {
                if let Err(error) = membership.save() {
                    tracing::error!(%error, "cannot save the peers' addresses");
                }
            });
        }
        addresses.retain(|id, _| !barred.contains(id));
        self.transport.set_peers(&addresses);
        *self.shared.peers.write() = self.transport.numbers();
    }

    fn report(&mut self, report: Report<'_>) {
        match report {
            Report::Members { in_force, latest } => {
                self.shared.members.write().clone_from(in_force);
                *self.shared.joining.write() = latest.all().filter(|id| !in_force.contains(*id)).collect();
            }
            Report::Expiring(..) => drop(self.shared.leases_expired.fetch_add(1, Relaxed)),
            Report::Published => drop(self.shared.published.send_replace(true)),
            Report::Proposed(_) | Report::Refused(..) | Report::Declined(_) | Report::Configured(..) => {}
        }
    }
}

/// A receiver may be gone, which needs no action.
impl<P: Protocol> Callers for ServerHost<P> {
    type Reply = Reply;
    type Writer = Waiter;
    type Waiter = Answer<()>;
    type Requester = Answer<MemberReply>;

    fn written(&mut self, writer: Waiter, payload_bytes: usize, outcome: Outcome) {
        self.shared.admission.leave(payload_bytes);
        if outcome.is_err() {
            self.shared.admission.failed.fetch_add(1, Relaxed);
        }
        writer.complete(outcome);
    }

    fn released(&mut self, waiter: Answer<()>, outcome: Result<(), Failure>) {
        let _ = waiter.send(outcome);
    }

    fn answered(&mut self, requester: Answer<MemberReply>, outcome: Result<MemberReply, Failure>) {
        let _ = requester.send(outcome);
    }

    fn is_gone(&self, writer: &Waiter) -> bool {
        writer.is_gone()
    }
}

impl<P: Protocol> Io<P, SharedMachine> for ServerHost<P> {
    fn persist(&mut self, records: &mut Vec<P::Record>, upto: Lsn) {
        self.disk.append(std::mem::take(records), upto);
    }

    fn checkpoint(&mut self, snapshot: &SnapshotRef, records: Vec<P::Record>, upto: Lsn) {
        self.disk.checkpoint(snapshot.at, records, upto);
    }

    fn begin_checkpoint(&mut self) -> bool {
        self.disk.begin_checkpoint();
        true
    }

    fn finish_checkpoint(&mut self, snapshot: &SnapshotRef, records: Vec<P::Record>) {
        self.disk.finish_checkpoint(snapshot.at, records);
    }

    fn send(&mut self, to: NodeId, packet: Packet<P::Message>) {
        // Snapshot chunks must not delay heartbeats.
        let is_bulk = matches!(packet, Packet::Chunk(_));
        let envelope = Envelope::Packet(packet);
        if is_bulk {
            self.transport.send(to, Channel::Bulk, |out| envelope.encode(out));
        } else {
            self.transport.send_with_the_turn(to, |out| envelope.encode(out));
        }
    }

    /// Messages to peers first: their disks have the longer way.
    fn dispatch(&mut self) {
        if !self.transport.dispatch() {
            self.at_leisure = None;
        }
        self.disk.begin();
    }

    fn send_at_leisure(&mut self, to: NodeId, packet: Packet<P::Message>) {
        self.at_leisure.get_or_insert_with(Instant::now);
        let envelope = Envelope::Packet(packet);
        self.transport.send_at_leisure(to, |out| envelope.encode(out));
    }

    fn send_when_durable(&mut self, to: NodeId, message: P::Message) -> Result<(), P::Message> {
        let envelope = Envelope::Packet(Packet::Protocol(message));
        if let Some(prepared) = self.transport.prepare(to, |out| envelope.encode(out)) {
            self.disk.then(move || prepared.send());
        }
        Ok(())
    }

    fn applied(&mut self, at: Index, written: Lsn) {
        self.disk.applied(at, written);
    }

    fn note(&mut self, text: String) {
        tracing::warn!("{text}");
    }

    fn save(&mut self, at: Index, frozen: Frozen) {
        self.disk.save(at, frozen);
    }

    fn stage(&mut self, piece: Piece) {
        self.disk.stage(piece);
    }
}
