//! The production store as a simulated state machine, of the current release or of an older one.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_core::repair::{BatchData, LogNeed};
use synod_core::{
    Audience, Command, Index, Level, Machine, Merging, NodeId, Order, ReadJob, SnapshotRef, Stamp,
    Time, Tuning, Vector, Wire as _,
};
use synod_kv::op::{Op, RangeRequest};
use synod_kv::operands::Operands;
use synod_kv::snapshot::{FrozenStore, State};
use synod_kv::values::{Files, Options};
use synod_kv::{OpError, Store, linked};
use synod_node::Application;
use synod_sim::machine::{Auditable, Converter, mix};
use synod_sim::own_files::{FilePart, OwnFiles, RepairEffects};
use synod_sim::subject::{Disk, FileUsage, Start};

use super::ask::{LIST_END, first_pair, page_start};
use super::repair::RepairHost;
use super::{Answer, Pair, Said, key_name, quotas};

/// The store of a simulated replica.
pub struct SimulatedStore {
    pub(super) store: Store,
    /// Whether it belongs to an older release, which knows neither users nor snapshots with them.
    is_older: bool,
    /// Whether the store has applied commands and maintained its files since it started. Before
    /// that it may be in repair, and it is unknown which files its snapshot needs, so none may be
    /// deleted.
    has_applied: bool,
    /// Where new values go. This is drawn at each start, so members also read files that they wrote
    /// with other settings.
    storage: Storage,
    repair: RepairHost,
    /// Whether it starts although some of its values are damaged.
    pub(super) starts_with_damage: bool,
    /// The prefix of a quota that a write has exceeded.
    pub(super) exceeded_quota: Option<Bytes>,
}

/// The formats in which the members of a run write their files of values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ValueFormats {
    /// Only files without a dictionary. They can be tiny, so faults meet many of them.
    #[default]
    First,
    /// Each start of a member draws whether its files get dictionaries.
    Both,
}

/// Where a store keeps its values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Storage {
    Memory,
    /// In files, several to a block and to a sync.
    Batched,
    /// In files, each with its own sync: so many disk calls that faults often hit them.
    Singly,
    /// In files with a dictionary, each value in its own block.
    WithDictionary,
}

impl SimulatedStore {
    pub(super) fn new(order: Order, formats: ValueFormats, start: Start) -> SimulatedStore {
        let mut store =
            if order == Order::Causal { Store::convergent(start.node) } else { Store::default() };
        if start.seed.is_multiple_of(4) {
            // Few keys are enough for a deletion in steps. Members that differ in this must still
            // agree.
            store.limit_keys_at_once((start.seed >> 8) as usize % 3);
        }
        let storage = match start.seed % 3 {
            0 | 2 if !start.is_older && formats == ValueFormats::Both => Storage::WithDictionary,
            1 if !start.is_older => Storage::Batched,
            2 if !start.is_older => Storage::Singly,
            _ => Storage::Memory,
        };
        SimulatedStore {
            store,
            is_older: start.is_older,
            has_applied: false,
            storage,
            repair: RepairHost::default(),
            starts_with_damage: false,
            exceeded_quota: None,
        }
    }

    /// Keeps values on this disk, in blocks, runs and files so small that a run has many.
    pub(super) fn attach(&mut self, disk: Arc<dyn Disk>, are_linked: bool) -> io::Result<()> {
        let (run_bytes, segment_bytes) = match self.storage {
            Storage::Singly => (1, 128),
            Storage::WithDictionary => (512, 2 << 10),
            Storage::Memory | Storage::Batched => (256, 1 << 10),
        };
        // Zstandard builds no dictionary of less than 256 bytes.
        let (block_bytes, dictionary_bytes) =
            if self.storage == Storage::WithDictionary { (1, 256) } else { (64, 0) };
        let options = Options {
            value_bytes_min: if self.storage == Storage::Memory { usize::MAX } else { 1 },
            block_bytes,
            dictionary_bytes,
            run_bytes,
            segment_bytes,
            unsealed_bytes_max: 1 << 10,
            cache_bytes: 1 << 10,
            cache_bytes_min: 1 << 10,
            are_linked,
        };
        let files = Files::open(disk, options)?;
        if self.starts_with_damage {
            files.rely_on_peers();
        }
        self.store.keep_values_in(files);
        Ok(())
    }

    /// Now and then does what a server's threads do for the files. As there, a failure is left for
    /// the next attempt.
    fn tend_files(&mut self, at: Index) {
        if self.storage == Storage::Singly || at.0.is_multiple_of(4) {
            self.tend_now();
        }
    }

    /// Returns the size of the values, if they are in files that snapshots refer to.
    pub(super) fn file_usage(&self) -> Option<FileUsage> {
        let files = self.store.files()?;
        if !files.are_linked() || self.storage == Storage::Memory {
            return None;
        }
        let numbers = files.numbers();
        Some(FileUsage { stored: numbers.file_bytes, waiting: numbers.unsealed_bytes })
    }

    /// Writes the waiting values, reclaims the space of dead ones, and deletes unused files.
    fn tend_now(&mut self) {
        let Some(files) = self.store.files().cloned() else { return };
        self.has_applied = true;
        let _ = files.seal();
        if let Some(reclaim) = self.store.take_reclaim() {
            self.store.reclaimed(&reclaim.run());
        }
        if self.store.may_sweep() {
            let _ = files.sweep();
        }
    }

    fn knows_of_damage(&self) -> bool {
        self.store.values().has_damage() || self.store.values().awaits_snapshot()
    }

    /// Whether the values on which the command's effect depends can be read.
    fn has_operands(&self, command: &Command) -> bool {
        let operands =
            Op::decode_all(command.payload.clone()).ok().and_then(|op| Operands::of(&op));
        operands.is_none_or(|operands| operands.warm(self.store.view()).is_ok())
    }

    /// Whether any key is attached to this lease.
    pub(super) fn holds_keys_of(&self, lease: i64) -> bool {
        self.pairs().iter().any(|(_, pair)| pair.lease == lease)
    }

    /// All keys with their values.
    fn pairs(&self) -> Vec<(u64, Pair)> {
        let all = RangeRequest {
            key: Bytes::from_static(&[0]),
            range_end: Bytes::from_static(&[0]),
            ..RangeRequest::default()
        };
        let Ok(range) = self.store.range(&all) else { return Vec::new() };
        range.kvs.encoded().filter_map(Pair::parse).collect()
    }

    /// Reads one key of the list at `revision`.
    pub(super) fn page(&self, after: Option<u64>, revision: i64) -> Said {
        let key = page_start(after).into();
        let range_end = LIST_END.into();
        let request =
            RangeRequest { key, range_end, revision, limit: 1, ..RangeRequest::default() };
        let answer = match self.store.range(&request) {
            Ok(range) => {
                let first = range.kvs.encoded().next().and_then(Pair::parse);
                Answer::Page { first, count: range.count }
            }
            Err(error) => Answer::Error(error),
        };
        Said { revision: self.store.revision(), answer }
    }

    /// Reads a key's current value.
    pub(super) fn get(&self, key: u64) -> Said {
        let request = RangeRequest { key: key_name(key), ..RangeRequest::default() };
        let answer = match self.store.range(&request) {
            Ok(range) => Answer::Read(first_pair(&range)),
            Err(error) => Answer::Error(error),
        };
        Said { revision: self.store.revision(), answer }
    }
}

impl Machine for SimulatedStore {
    type Reply = Said;
    type Frozen = FrozenStore;

    fn tuning(&mut self) -> Option<&mut dyn Tuning> {
        Some(self)
    }

    fn merging(&mut self) -> Option<&mut dyn Merging<Said, FrozenStore>> {
        Some(self)
    }

    fn apply(&mut self, at: Index, command: &Command, audience: Audience) -> Said {
        // An older release is simulated by refusing the commands that it would not know.
        if self.is_older && synod_kv::level::of_command(&command.payload) >= Level::QUOTAS {
            return Said {
                revision: self.store.revision(),
                answer: Answer::Error(OpError::UnknownCommand),
            };
        }
        self.tend_files(at);
        let revision = self.store.revision();
        let keys_before: Vec<u64> = self.store.prefix_quotas().map(|quota| quota.keys).collect();
        let reply = self.store.apply_command(at, command, audience);
        if reply.revision > revision && self.exceeded_quota.is_none() {
            self.exceeded_quota = quotas::exceeded(&self.store, &keys_before);
        }
        // A server reads such a reply on another thread, so only the client notices the damage.
        if Store::is_unreadable(&reply) && (reply.revision > revision || self.has_operands(command))
        {
            return Said { revision: reply.revision, answer: Answer::Unreported };
        }
        reply.into()
    }

    fn is_unknown(reply: &Said) -> bool {
        reply.answer == Answer::Error(OpError::UnknownCommand)
    }

    fn is_unreadable(reply: &Said) -> bool {
        reply.answer == Answer::Error(OpError::Unreadable)
    }

    fn for_peer(&self, snapshot: &SnapshotRef) -> io::Result<SnapshotRef> {
        self.store.for_peer(snapshot)
    }

    fn freeze(&self) -> FrozenStore {
        self.repair.note_snapshot(&self.store);
        self.store.freeze()
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        if let Some(files) = self.store.files() {
            linked::announce(source, files)?;
        }
        self.store.restore(source)?;
        self.repair.note_snapshot(&self.store);
        // A server finds damage when a client reads the value, and answers with an error; the
        // clients here expect none.
        if !self.starts_with_damage {
            self.store.verify_values()?;
        }
        if self.is_older && self.store.level() >= Level::QUOTAS {
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(())
    }
}

impl Tuning for SimulatedStore {
    fn expect(&mut self, commands: &[Command]) {
        self.store.expect(commands);
    }

    fn prefetch(&mut self, batch: &[Command]) -> Option<ReadJob> {
        self.store.prefetch(batch)
    }

    fn batch_data(&self) -> BatchData {
        self.store.batch_data()
    }

    fn wants_snapshot(&mut self) -> bool {
        self.store.wants_snapshot()
    }

    fn log_need(&self) -> LogNeed {
        self.store.log_need()
    }

    fn refers_to_damage(&self, at: Index) -> bool {
        self.store.refers_to_damage(at)
    }
}

impl Merging<Said, FrozenStore> for SimulatedStore {
    fn stamped(&mut self, stamp: &Stamp) {
        self.store.stamped(stamp);
    }

    fn apply_stamped(
        &mut self,
        at: Index,
        stamp: &Stamp,
        command: &Command,
        audience: Audience,
    ) -> Said {
        self.tend_files(at);
        self.store.apply_stamped(at, stamp, command, audience).into()
    }

    fn merge(&self, other: &SnapshotRef, at: Index) -> io::Result<FrozenStore> {
        self.store.merge(other, at)
    }
}

impl Application for SimulatedStore {
    type State = Store;

    fn with_state<R>(&mut self, work: impl FnOnce(&mut Store) -> R) -> R {
        work(&mut self.store)
    }

    fn frees_replicated_log(&self) -> bool {
        true
    }
}

impl OwnFiles for SimulatedStore {
    fn parts(&mut self, after: Option<Index>) -> Vec<FilePart> {
        self.repair.parts(&self.store, after)
    }

    fn scrub(&mut self) -> bool {
        let mut last = 0;
        while let Some((number, _)) = self.store.values().scrub(last, &mut |_| true) {
            last = number;
        }
        self.knows_of_damage()
    }

    fn is_repairing(&self) -> bool {
        self.repair.is_busy() || self.knows_of_damage()
    }

    fn step(&mut self, now: Time, interval: Duration, peers: &[NodeId]) -> RepairEffects {
        // A server relies on its peers from its start. Here that would hide unplanned damage there.
        if let Some(files) = self.store.values().files().filter(|_| !peers.is_empty()) {
            files.rely_on_peers();
        }
        // A repair waits for the deletion of the files that it has replaced.
        if self.has_applied && self.knows_of_damage() {
            self.tend_now();
        }
        self.repair.step(&mut self.store, now, interval, peers)
    }

    fn receive(&mut self, from: NodeId, message: Bytes) {
        self.repair.inbox.push((from, message));
    }
}

impl Auditable for SimulatedStore {
    fn own_files(&mut self) -> Option<&mut dyn OwnFiles> {
        Some(self)
    }

    fn running_digest(&self) -> u64 {
        self.store.digest()
    }

    fn state_digest(&self) -> u64 {
        self.store.digest_audited()
    }

    fn contents_digest(&self) -> u64 {
        if self.store.vector().is_some() {
            return self.store.contents_digest();
        }
        self.pairs().iter().fold(0, |digest, (key, pair)| mix(mix(digest, *key), pair.value))
    }

    fn tend_volume(&mut self) {
        let Some(files) = self.store.files() else { return };
        if !files.is_limited() {
            return;
        }
        if self.has_applied {
            self.tend_now();
        } else {
            let _ = files.seal();
        }
    }

    fn converter(&self) -> Option<Converter> {
        let files = self.store.files()?;
        if !files.are_linked() || self.is_older {
            return None;
        }
        let files = files.clone();
        Some(Box::new(move |snapshot, out| {
            State::receive(snapshot, &files)?.save(snapshot.at, out)?;
            Ok(files.guard(snapshot.at))
        }))
    }

    fn as_merging(&self) -> Option<&dyn Merging<Said, FrozenStore>> {
        Some(self)
    }

    fn vector(&self) -> Option<&Vector> {
        self.store.vector()
    }

    fn floor(&self) -> u64 {
        self.store.floor()
    }
}
