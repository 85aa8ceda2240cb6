//! The engine as the node's host: peers over TCP, the log on its own thread, clients that wait on
//! channels.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use synod_core::{AnyMessage, AnyRecord, Index, Lsn, Machine, NodeId, ReadJob, SnapshotRef};
use synod_net::{Address, Channel, Transport};
use synod_node::{
    Callers, Envelope, Failure, Host, KnownPeers, MemberReply, Report, RunWrite, WitnessRequest,
};
use synod_replica::{Io, Packet, Piece};

use super::Service;
use super::disk::{DiskThreads, guarded};
use super::inbox::{Answer, Event};
use super::shared::Shared;
use super::unrecorded::Unrecorded;
use super::witness_requests;
use crate::witness::Stores;

type Frozen<S> = <<S as Service>::Machine as Machine>::Frozen;

/// The environment of one node.
pub(super) struct EngineHost<S: Service> {
    pub(super) transport: Transport,
    pub(super) disk: DiskThreads<AnyRecord, Frozen<S>>,
    pub(super) shared: Arc<Shared<S::Writer>>,
    pub(super) service: S,
    pub(super) witness_stores: Stores,
    /// The data directory.
    pub(super) files: Arc<dyn synod_wal::Disk>,
    pub(super) unrecorded: Unrecorded,
    /// When the oldest message of low priority was queued that may not have been sent yet.
    pub(super) low_priority_since: Option<Instant>,
    /// Since when an applied index waits for the log's thread to be woken.
    pub(super) unsaved_applied_since: Option<Instant>,
}

impl<S: Service> Host<S::Machine> for EngineHost<S> {
    fn post(&mut self, to: NodeId, envelope: Envelope) {
        let channel = match envelope {
            Envelope::Beat(_) => Channel::Beats,
            Envelope::Service(_) => Channel::Bulk,
            _ => Channel::Messages,
        };
        self.transport.send(to, channel, |out| envelope.encode(out));
    }

    fn set_peers(&mut self, peers: &KnownPeers, barred: &BTreeSet<NodeId>) {
        if let Some(save) = self.service.save_peers(peers) {
            // After a crash without them, they are learned again from the log and from the peers.
            self.disk.in_background(move || {
                if let Err(error) = save() {
                    tracing::error!(%error, "cannot save the peers' addresses");
                }
            });
        }
        let parse = |urls: &[String]| {
            urls.iter().filter_map(|url| Address::parse("peer-urls", url).ok()).collect()
        };
        let mut addresses: BTreeMap<NodeId, Vec<Address>> =
            peers.addresses.iter().map(|(id, urls)| (*id, parse(urls))).collect();
        let mut cluster = self.shared.cluster.write();
        cluster.addresses.clone_from(&addresses);
        // A barred peer keeps its published address, but gets no connection.
        addresses.retain(|id, urls| !urls.is_empty() && !barred.contains(id));
        self.transport.set_peers(&addresses);
        cluster.links = self.transport.numbers();
    }

    fn ask_witness(&mut self, request: WitnessRequest) {
        witness_requests::send(self.shared.clone(), &mut self.witness_stores, request);
    }

    fn record(&mut self, write: RunWrite) {
        let files = self.files.clone();
        let unrecorded = self.unrecorded.clone();
        self.disk.in_background(move || unrecorded.write(write, &*files));
    }

    fn report(&mut self, report: Report<'_>) {
        let counters = &self.shared.counters;
        match report {
            Report::Members { in_force, latest } => {
                let mut cluster = self.shared.cluster.write();
                cluster.in_force.clone_from(in_force);
                cluster.joining = latest.all().filter(|id| !in_force.contains(*id)).collect();
            }
            Report::Published => {
                self.shared.signals.send_modify(|signals| signals.is_published = true)
            }
            Report::Expiring(..) => _ = counters.leases_expired.fetch_add(1, Relaxed),
            Report::LeaderSuspected => _ = counters.leader_suspicions.fetch_add(1, Relaxed),
            Report::FalseSuspicion => _ = counters.false_suspicions.fetch_add(1, Relaxed),
            Report::HistoryConflict => _ = counters.history_conflicts.fetch_add(1, Relaxed),
            Report::RolledBack => _ = counters.rollbacks.fetch_add(1, Relaxed),
            Report::LossAccepted => _ = counters.accepted_losses.fetch_add(1, Relaxed),
            Report::HandingOver => _ = counters.handovers.fetch_add(1, Relaxed),
            Report::Proposed(_)
            | Report::Refused(..)
            | Report::Declined(_)
            | Report::Configured(..) => {}
        }
    }
}

/// A caller may have stopped waiting, so a failure to send its outcome is ignored.
impl<S: Service> Callers for EngineHost<S> {
    type Reply = <S::Machine as Machine>::Reply;
    type Writer = S::Writer;
    type Waiter = Answer<()>;
    type Requester = Answer<MemberReply>;

    fn written(
        &mut self,
        writer: S::Writer,
        payload_bytes: usize,
        outcome: Result<Self::Reply, Failure>,
    ) {
        self.service.written(writer, payload_bytes, outcome);
    }

    fn released(&mut self, waiter: Answer<()>, outcome: Result<(), Failure>) {
        let _ = waiter.send(outcome);
    }

    fn answered(&mut self, requester: Answer<MemberReply>, outcome: Result<MemberReply, Failure>) {
        let _ = requester.send(outcome);
    }

    fn is_gone(&self, writer: &S::Writer) -> bool {
        self.service.is_gone(writer)
    }
}

impl<S: Service> Io<S::Machine> for EngineHost<S> {
    fn persist(&mut self, records: Vec<AnyRecord>, upto: Lsn) {
        self.disk.append(records, upto);
    }

    fn checkpoint(&mut self, snapshot: &SnapshotRef, records: Vec<AnyRecord>, upto: Lsn) {
        self.disk.checkpoint(snapshot.at, records, upto);
    }

    fn begin_checkpoint(&mut self) -> bool {
        self.disk.begin_checkpoint();
        true
    }

    fn finish_checkpoint(&mut self, snapshot: &SnapshotRef, records: Vec<AnyRecord>) {
        self.disk.finish_checkpoint(snapshot.at, records);
    }

    fn send(&mut self, to: NodeId, packet: Packet) {
        // Snapshot chunks must not delay heartbeats.
        let is_bulk = matches!(packet, Packet::Chunk(_));
        let envelope = Envelope::Packet(packet);
        if is_bulk {
            self.transport.send(to, Channel::Bulk, |out| envelope.encode(out));
        } else {
            self.transport.send_with_the_turn(to, |out| envelope.encode(out));
        }
    }

    /// Sends the messages before it starts the local write, because a peer needs a round trip in
    /// addition to its own sync.
    fn dispatch(&mut self) {
        if !self.transport.dispatch() {
            self.low_priority_since = None;
        }
        // The log's thread saves the applied index along with any other job.
        if self.disk.begin() {
            self.unsaved_applied_since = None;
        }
    }

    fn send_low_priority(&mut self, to: NodeId, packet: Packet) {
        self.low_priority_since.get_or_insert_with(Instant::now);
        let envelope = Envelope::Packet(packet);
        self.transport.send_low_priority(to, |out| envelope.encode(out));
    }

    /// Lets the log's thread send the message right after its sync, without waiting for the event
    /// loop.
    fn send_when_durable(&mut self, to: NodeId, message: AnyMessage) -> Result<(), AnyMessage> {
        let envelope = Envelope::Packet(Packet::Protocol(message));
        if let Some(prepared) = self.transport.prepare(to, |out| envelope.encode(out)) {
            self.disk.then(move || prepared.send());
        }
        Ok(())
    }

    fn applied(&mut self, at: Index, written: Lsn) {
        if self.disk.applied(at, written) {
            self.unsaved_applied_since.get_or_insert_with(Instant::now);
        }
    }

    fn note(&mut self, text: String) {
        tracing::warn!("{text}");
    }

    /// Runs a read from the disk on another thread, and then wakes the event loop.
    fn fetch(&mut self, job: ReadJob) {
        let inbox = self.shared.inbox.clone();
        tokio::task::spawn_blocking(guarded(inbox.clone(), move || {
            job();
            // The node may have ended.
            let _ = inbox.push(Event::Wake);
        }));
    }

    fn save(&mut self, at: Index, frozen: Frozen<S>) {
        self.disk.save(at, frozen);
    }

    fn discard(&mut self, at: Index) {
        self.disk.discard(at);
    }

    fn stage(&mut self, piece: Piece) {
        // The service chooses the receiver of a snapshot once, at its first chunk.
        let intake =
            if piece.offset == 0 { self.service.intake(piece.at, piece.total) } else { None };
        match intake {
            Some(intake) => self.disk.convert(piece, intake),
            None => self.disk.stage(piece),
        }
    }
}
