//! The store as the node's state machine, behind a lock that it shares with the services.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::RwLock;
use synod_core::{Audience, Command, Index, Machine, Merging, NodeId, Order, SnapshotRef, Stamp, Tuning};
use synod_front::backend::SharedStore;
use synod_kv::Store;
use synod_kv::op::Reply;
use synod_kv::snapshot::{FrozenStore as Frozen, State};
use synod_node::Application;

/// The store as the replica's state machine; the services read it concurrently.
pub(crate) struct SharedMachine {
    pub(crate) store: SharedStore,
    /// A snapshot that a thread is decoding, because it will be restored.
    ahead: Option<(Index, JoinHandle<io::Result<State>>)>,
}

impl SharedMachine {
    /// An empty store for this member, suited to the protocol's order.
    pub(crate) fn new(order: Order, me: NodeId) -> SharedMachine {
        let mut store = match order {
            Order::Total => Store::new(),
            Order::Causal => Store::convergent(me),
        };
        store.put_off_reads();
        SharedMachine { store: Arc::new(RwLock::new(store)), ahead: None }
    }

    /// Starts to decode a snapshot that will probably be restored soon.
    pub(crate) fn read_ahead(&mut self, source: SnapshotRef) {
        let at = source.at;
        let reading = std::thread::Builder::new().name("read-ahead".to_owned());
        // If no thread can be started, it is decoded on demand.
        self.ahead = reading.spawn(move || State::read(&source)).ok().map(|thread| (at, thread));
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
        self.store.write().apply(at, command, audience)
    }

    fn is_unknown(reply: &Reply) -> bool {
        Store::is_unknown(reply)
    }

    fn freeze(&self) -> Frozen {
        self.store.read().freeze()
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        let state = match self.ahead.take().filter(|(at, _)| *at == source.at) {
            Some((_, thread)) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            None => State::read(source),
        };
        self.store.write().become_state(state?)
    }

    fn taken_back(&mut self) {
        self.store.write().taken_back();
    }
}

impl Tuning for SharedMachine {
    fn expect(&mut self, commands: &[Command]) {
        self.store.write().expect(commands);
    }

    fn is_one_write(&self, command: &Command) -> bool {
        synod_kv::op::Op::key_of(&command.payload).is_some()
    }

    fn superseded_bytes(&self) -> u64 {
        self.store.read().superseded_bytes()
    }
}

impl Merging<Reply, Frozen> for SharedMachine {
    fn stamped(&mut self, stamp: &Stamp) {
        self.store.write().stamped(stamp);
    }

    fn apply_stamped(&mut self, at: Index, stamp: &Stamp, command: &Command, audience: Audience) -> Reply {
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
}
