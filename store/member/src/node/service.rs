//! The store as the engine's service: completes calls, saves the peers' addresses, and wakes
//! watchers.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::{Index, NodeId, Time};
use synod_engine::{Intake, Job, KnownPeers, Service};
use synod_front::background;
use synod_front::outcome::Outcome;
use synod_net::Address;
use tokio::sync::mpsc;

use super::decoding::{Decoding, PeerSnapshot};
use super::machine::SharedMachine;
use super::proposals::Proposal;
use super::shared::Shared;
use crate::identity_file::Membership;
use crate::pacing;
use crate::second_cluster::record::RecordKeeper;

/// The store's part of the event loop.
pub(crate) struct StoreService {
    shared: Arc<Shared>,
    /// The content of the identity file.
    membership: Membership,
    record: RecordKeeper,
    /// The earliest time for the next wake-up of watch streams.
    wake_at: Time,
    /// Set if peers' snapshots are restored as they are.
    decoding: Option<Decoding>,
    /// Takes peers' messages about damaged values.
    repairs: mpsc::Sender<(NodeId, Bytes)>,
}

/// What the identity file knows of the peers.
pub(crate) fn known_peers(membership: &Membership) -> KnownPeers {
    let texts =
        |(id, urls): (NodeId, Vec<Address>)| (id, urls.iter().map(Address::to_string).collect());
    KnownPeers {
        addresses: membership.addresses().into_iter().map(texts).collect(),
        levels: membership.levels.clone(),
    }
}

impl StoreService {
    pub(crate) fn new(
        shared: Arc<Shared>,
        membership: Membership,
        record: RecordKeeper,
        decoding: Option<Decoding>,
        repairs: mpsc::Sender<(NodeId, Bytes)>,
    ) -> StoreService {
        StoreService { shared, membership, record, wake_at: Time::ZERO, decoding, repairs }
    }
}

impl Service for StoreService {
    type Machine = SharedMachine;
    type Writer = Proposal;

    fn written(&mut self, writer: Proposal, _payload_bytes: usize, outcome: Outcome) {
        self.shared.proposals.complete(&self.shared.engine, writer, outcome);
    }

    fn is_gone(&self, writer: &Proposal) -> bool {
        writer.waiter.is_gone()
    }

    fn save_peers(&mut self, peers: &KnownPeers) -> Option<Job> {
        let parse = |urls: &[String]| {
            urls.iter()
                .filter_map(|url| Address::parse_with_any_port("peer-urls", url).ok())
                .collect()
        };
        let mut addresses: BTreeMap<NodeId, Vec<Address>> =
            peers.addresses.iter().map(|(id, urls)| (*id, parse(urls))).collect();
        addresses.retain(|_, urls| !urls.is_empty());
        let mut record = None;
        if addresses != self.membership.addresses() {
            record = Some(self.record.clone());
            tracing::info!(peers = addresses.len(), "the peers' addresses have changed");
            self.membership.peers = addresses;
        } else if peers.levels == self.membership.levels {
            return None;
        }
        self.membership.levels.clone_from(&peers.levels);
        let membership = self.membership.clone();
        Some(Box::new(move || {
            membership.save().map_err(std::io::Error::other)?;
            if let Some(record) = record {
                record.update(&membership);
            }
            Ok(())
        }))
    }

    fn received(&mut self, from: NodeId, message: Bytes) {
        // A full queue drops the message. That is safe, because the repair repeats its requests.
        let _ = self.repairs.try_send((from, message));
    }

    fn intake(&mut self, at: Index, bytes: u64) -> Option<Box<dyn Intake>> {
        let files = self.shared.store.read().files().filter(|files| files.are_linked())?.clone();
        Some(Box::new(PeerSnapshot::new(at, bytes, files, self.decoding.clone())))
    }

    /// Passes on the results of a turn of the event loop: to the backup's journal, the signer,
    /// waiting tasks, and watch streams with events. After a wake-up of many streams the next one
    /// is delayed (see `pacing.rs`). Returns the time of that wake-up, if streams wait for it.
    fn after_turn(&mut self, now: Time) -> Option<Time> {
        let mut store = self.shared.store.write();
        if let Some(backup) = self.shared.backup.get() {
            backup.journal.end_batch(&store);
        }
        if store.needless_alarm(self.shared.identity.member).is_some() {
            self.shared.needless_alarm.notify_one();
        }
        let hub = store.hub();
        let ready = if now >= self.wake_at { hub.take_ready() } else { Vec::new() };
        let is_wake_due = hub.is_ready();
        let scrubbed = (!store.is_scrubbing()).then(|| store.compacted());
        let answers = store.take_answers();
        // The woken tasks will read the store.
        drop(store);
        if let Some(signer) = self.shared.signer.get()
            && !answers.is_empty()
        {
            signer.keep(answers);
        }
        if let Some(compacted) = scrubbed {
            self.shared
                .scrubbed
                .send_if_modified(|done| std::mem::replace(done, compacted) != compacted);
        }
        if !ready.is_empty() {
            let streams = ready.len();
            let connections = self.shared.wakers.wake(ready);
            self.wake_at = now + pacing::pause_after(streams, connections);
        }
        is_wake_due.then_some(self.wake_at)
    }

    fn needs_the_core(&self) -> bool {
        background::has_short_work()
    }
}
