//! The store as the node's state machine, behind a lock that it shares with the services.

use std::io;
use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;
use synod_core::repair::{BatchData, LogNeed};
use synod_core::{
    Audience, Command, Index, Machine, Merging, NodeId, Order, ReadJob, SnapshotRef, Stamp, Tuning,
};
use synod_front::backend::SharedStore;
use synod_kv::Store;
use synod_kv::op::Reply;
use synod_kv::snapshot::{FrozenStore as Frozen, State};
use synod_kv::values::Files;
use synod_node::Application;

use super::decoding::Decoding;

/// The store as the replica's state machine; the services read it concurrently.
pub(crate) struct SharedMachine {
    pub(crate) store: SharedStore,
    pub(crate) decoding: Decoding,
    /// Records the applied commands for the continuous backup; set only if there is one.
    pub(crate) journal: OnceLock<Arc<synod_backup::Journal>>,
}

impl SharedMachine {
    /// An empty store for this member, suited to the protocol's order.
    pub(crate) fn new(
        order: Order,
        me: NodeId,
        files: Arc<Files>,
        decoding: Decoding,
    ) -> SharedMachine {
        let mut store = match order {
            Order::Total => Store::new(),
            Order::Causal => Store::convergent(me),
        };
        store.put_off_reads();
        store.keep_values_in(files);
        SharedMachine { store: Arc::new(RwLock::new(store)), decoding, journal: OnceLock::new() }
    }
}

impl Machine for SharedMachine {
    type Reply = Reply;
    type Frozen = Frozen;

    fn tuning(&mut self) -> Option<&mut dyn Tuning> {
        Some(self)
    }

    fn merging(&mut self) -> Option<&mut dyn Merging<Reply, Frozen>> {
        Some(self)
    }

    fn apply(&mut self, at: Index, command: &Command, audience: Audience) -> Reply {
        match self.journal.get() {
            Some(journal) => journal.apply(&mut self.store.write(), at, command, audience),
            None => self.store.write().apply(at, command, audience),
        }
    }

    fn is_unknown(reply: &Reply) -> bool {
        Store::is_unknown(reply)
    }

    fn is_unreadable(reply: &Reply) -> bool {
        Store::is_unreadable(reply)
    }

    fn freeze(&self) -> Frozen {
        self.store.read().freeze()
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        let files = self.store.read().files().cloned();
        // Decoding here blocks the event loop, so a state that another thread has decoded is
        // preferred.
        let state = match self.decoding.take(source) {
            Some(state) => state,
            None => State::read(source, files.as_ref())?,
        };
        self.store.write().become_state(state)?;
        if let Some(journal) = self.journal.get() {
            journal.restart(&self.store.read());
        }
        Ok(())
    }

    fn for_peer(&self, snapshot: &SnapshotRef) -> io::Result<SnapshotRef> {
        self.store.read().for_peer(snapshot)
    }

    fn for_peer_job(&self, snapshot: &SnapshotRef) -> ReadJob<io::Result<SnapshotRef>> {
        self.store.read().for_peer_job(snapshot)
    }

    fn taken_back(&mut self) {
        self.store.write().taken_back();
    }
}

impl Tuning for SharedMachine {
    fn expect(&mut self, commands: &[Command]) {
        self.store.write().expect(commands);
    }

    fn prefetch(&mut self, batch: &[Command]) -> Option<ReadJob> {
        self.store.write().prefetch(batch)
    }

    fn batch_data(&self) -> BatchData {
        self.store.read().batch_data()
    }

    fn wants_snapshot(&mut self) -> bool {
        self.store.write().wants_snapshot()
    }

    fn obsolete_log(&self) -> Index {
        self.store.read().obsolete_log()
    }

    fn log_need(&self) -> LogNeed {
        self.store.read().log_need()
    }

    fn refers_to_damage(&self, at: Index) -> bool {
        self.store.read().refers_to_damage(at)
    }
}

impl Merging<Reply, Frozen> for SharedMachine {
    fn stamped(&mut self, stamp: &Stamp) {
        self.store.write().stamped(stamp);
    }

    fn apply_stamped(
        &mut self,
        at: Index,
        stamp: &Stamp,
        command: &Command,
        audience: Audience,
    ) -> Reply {
        self.store.write().apply_stamped(at, stamp, command, audience)
    }

    fn merge(&self, other: &SnapshotRef, at: Index) -> io::Result<Frozen> {
        self.store.read().merge(other, at)
    }
}

impl Application for SharedMachine {
    type State = Store;

    fn with_state<R>(&mut self, work: impl FnOnce(&mut Store) -> R) -> R {
        work(&mut self.store.write())
    }

    fn frees_replicated_log(&self) -> bool {
        true
    }
}
