//! The commands that a member applied last, in bounded memory.
//!
//! Followers keep a journal too, so that a new leader can upload what its predecessor did not.
//! Commands are freed once a checkpoint has announced their upload. Recording never waits for the
//! bucket: a full journal drops its oldest commands. Its bytes are also the body of an object of
//! changes: the commands of each batch (one log index), then the position after that batch.
//!
//! ```text
//! command:       tag COMMAND or WRITE · origin u64 · payload with its length
//! end of batch:  tag END or LATE_END · position
//! ```

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use synod_core::wire::{Reader, put_bytes};
use synod_core::{
    Audience, Command, CommandId, Index, Lineage, LineageHead, Machine, Managed, NodeId, Wire,
    WireError, mutant,
};
use synod_kv::Store;
use synod_kv::op::Reply;

use crate::host::Host;
use crate::ledger::BackupLedger;
use crate::mutants::Mutant;
use crate::{Position, Timestamp};

/// Memory for changes that wait for the backup's bucket; beyond it, the backup continues with a new
/// base.
pub const JOURNAL_BYTES_MAX: usize = 128 << 20;
/// On a follower, only chunks younger than this may use more than a quarter of the journal's limit.
/// That is long enough for an election, after which the follower may have to upload them.
const FAILOVER: Duration = Duration::from_secs(5);
/// Chunks whose upload was announced may use the journal's limit divided by this. With them a leader
/// can replace the last objects without a gap, if the bucket has lost those.
const ANNOUNCED_SHARE: usize = 128;
/// That share is at least this large, so that one checkpoint alone never causes the next.
const ANNOUNCED_BYTES_MIN: usize = 512;
/// Whole batches become a chunk when they reach this size, or when the journal is cut.
const CHUNK_BYTES: usize = 64 << 10;

/// The tag of the end of a batch whose time is its commit time.
const END: u8 = 0;
/// The tag of a command that made no revision.
const COMMAND: u8 = 1;
/// The tag of a command that made a revision.
const WRITE: u8 = 2;
/// The tag of the end of a batch that may have been committed long before its time.
const LATE_END: u8 = 3;

/// A position at which an object can end.
#[derive(Clone, Copy)]
pub(crate) struct Cut {
    pub(crate) at: Position,
    /// Where that state is in the store's lineage, which distinguishes copies of a cluster.
    pub(crate) head: Option<LineageHead>,
}

impl Cut {
    fn of(store: &Store, time: Timestamp) -> Cut {
        Cut { at: Position::of(store, time), head: store.lineage().and_then(Lineage::head) }
    }
}

/// The recent commands of one store.
pub struct Journal(Mutex<RecentBatches>);

struct RecentBatches {
    host: Arc<dyn Host>,
    /// The wall-clock period in which this member is known to apply batches as soon as they are
    /// committed. The leader renews it after a read barrier.
    trusted: Range<Timestamp>,
    /// Whole batches; each chunk begins where the one before it ends.
    chunks: VecDeque<Chunk>,
    /// The memory that `chunks` takes.
    chunk_bytes: usize,
    bytes_max: usize,
    /// The entries after the last chunk, which begin at `open_from`.
    open: BytesMut,
    open_from: Position,
    /// The position after the last whole batch.
    end: Cut,
    /// The length of the whole batches in `open`. The rest belongs to the batch in progress.
    whole_bytes: usize,
    /// How far this member has uploaded, while it is the leader.
    uploaded: Option<Index>,
    /// How far any leader has uploaded, according to the last checkpoint.
    announced: Index,
}

/// The batches between two positions: the unit in which the journal frees memory.
#[derive(Clone)]
struct Chunk {
    from: Position,
    to: Position,
    head: Option<LineageHead>,
    bytes: Bytes,
}

impl Journal {
    /// A journal that begins at the state of `store`.
    pub(crate) fn new(store: &Store, bytes_max: usize, host: Arc<dyn Host>) -> Journal {
        Journal(Mutex::new(RecentBatches::new(store, bytes_max, host)))
    }

    /// Applies a command to the store, and records it.
    pub fn apply(
        &self,
        store: &mut Store,
        at: Index,
        command: &Command,
        audience: Audience,
    ) -> Reply {
        let mut recent = self.0.lock();
        // The commands of a batch share an index, so a new index ends the previous batch.
        if at != store.applied() {
            recent.end_batch(store);
        }
        let revision = store.revision();
        let reply = store.apply(at, command, audience);
        let is_write = store.revision() != revision;
        recent.open.put_u8(if is_write { WRITE } else { COMMAND });
        recent.open.put_u64_le(command.id.origin.0);
        put_bytes(&mut recent.open, &command.payload);
        // A checkpoint makes no revision.
        if !is_write && let Some(checkpoint) = BackupLedger::of(store).checkpoint() {
            recent.set_announced(checkpoint.uploaded);
        }
        reply
    }

    /// Releases the recorded commands for upload. The store must be between two batches.
    pub fn end_batch(&self, store: &Store) {
        self.0.lock().end_batch(store);
    }

    /// Empties the journal. Call it after the store's state was replaced by a snapshot.
    pub fn restart(&self, store: &Store) {
        let mut recent = self.0.lock();
        *recent = RecentBatches::new(store, recent.bytes_max, recent.host.clone());
    }

    /// From now on for `duration`, the time at which a batch is applied counts as its commit time.
    pub(crate) fn trust_clock(&self, duration: Duration) {
        let mut recent = self.0.lock();
        let now = recent.host.now();
        recent.trusted = now..Timestamp(now.0 + duration.as_millis() as u64);
    }

    /// Whether so much waits for its upload that followers will soon drop it. A follower keeps a
    /// quarter of the limit, and the threshold is half of that.
    pub(crate) fn is_filling(&self) -> bool {
        let recent = self.0.lock();
        let waiting =
            recent.chunks.iter().rev().take_while(|chunk| Some(chunk.to.index) > recent.uploaded);
        waiting.map(|chunk| chunk.bytes.len()).sum::<usize>() > recent.bytes_max / 8
    }

    /// Whether a checkpoint should announce [`Journal::uploaded`], because that frees much memory.
    pub(crate) fn needs_announcement(&self) -> bool {
        let recent = self.0.lock();
        let is_freed = |chunk: &&Chunk| {
            chunk.to.index > recent.announced && Some(chunk.to.index) <= recent.uploaded
        };
        let bytes: usize =
            recent.chunks.iter().filter(is_freed).map(|chunk| chunk.bytes.len()).sum();
        bytes > recent.announced_bytes_max()
    }

    /// The index up to which the bucket has the changes; zero unless this member is the leader.
    pub(crate) fn uploaded(&self) -> Index {
        self.0.lock().uploaded.unwrap_or(Index::ZERO)
    }

    /// Whether the store has been in this state; `None` if the journal does not cover its index.
    pub(crate) fn has_passed(&self, position: &Position) -> Option<bool> {
        let chunk = {
            let mut recent = self.0.lock();
            recent.cut();
            let place = recent.chunks.partition_point(|chunk| chunk.to.index < position.index);
            recent.chunks.get(place)?.clone()
        };
        if position.index < chunk.from.index {
            return None;
        }
        let mut states =
            Batch::all(chunk.bytes).flatten().map(|batch| batch.end).chain([chunk.from]);
        Some(states.any(|state| state.matches(position)))
    }

    /// The oldest position from which the journal has all commands.
    pub(crate) fn start(&self) -> Position {
        let recent = self.0.lock();
        recent.chunks.front().map_or(recent.open_from, |chunk| chunk.from)
    }

    /// Ends a chunk after the last whole batch, so that [`Journal::read`] can end there. Returns
    /// that position.
    pub(crate) fn cut(&self) -> Cut {
        let mut recent = self.0.lock();
        recent.cut();
        recent.end
    }

    /// Sets the index up to which the bucket has the changes; `None` if this member is no leader.
    pub(crate) fn set_uploaded(&self, uploaded: Option<Index>) {
        self.0.lock().uploaded = uploaded;
    }

    /// Fills `body` with the batches after `from`, at most up to the cut `until`, and returns their
    /// end, which is earlier than `until` if they do not fit into one object. `None` if the journal
    /// has already dropped `from`, has never been in that state, or has nothing after it.
    pub(crate) fn read(
        &self,
        from: &Position,
        until: &Position,
        body: &mut Vec<u8>,
    ) -> Option<Cut> {
        // The bytes are copied without the lock, which every applied command needs.
        let chunks = self.0.lock().chunks_for_object(from.index, until.index);
        let (first, others) = chunks.split_first()?;
        // The previous leader has cut its journal elsewhere, so `from` may lie within the chunk.
        let mut reader = Reader::new(first.bytes.clone());
        let mut at = first.from;
        while !at.matches(from) {
            at = Batch::read(&mut reader).ok()?.end;
        }
        body.clear();
        body.extend_from_slice(&first.bytes[first.bytes.len() - reader.remaining()..]);
        for chunk in others {
            body.extend_from_slice(&chunk.bytes);
        }
        chunks.last().map(|chunk| Cut { at: chunk.to, head: chunk.head })
    }
}

impl RecentBatches {
    fn new(store: &Store, bytes_max: usize, host: Arc<dyn Host>) -> RecentBatches {
        let end = Cut::of(store, host.now());
        RecentBatches {
            host,
            trusted: Range::default(),
            chunks: VecDeque::new(),
            chunk_bytes: 0,
            bytes_max,
            open: BytesMut::new(),
            open_from: end.at,
            end,
            whole_bytes: 0,
            uploaded: None,
            announced: Index::ZERO,
        }
    }

    /// Frees the chunks up to `announced`, and the room that a large batch has left in `open`.
    fn set_announced(&mut self, announced: Index) {
        if announced != self.announced {
            self.announced = announced;
            self.make_room(0);
            self.open = BytesMut::from(&self.open[..]);
        }
    }

    fn announced_bytes_max(&self) -> usize {
        (self.bytes_max / ANNOUNCED_SHARE).max(ANNOUNCED_BYTES_MIN)
    }

    /// The chunks that end after `from`, up to `until`. An object ends early with the chunk that
    /// takes it past a quarter of the journal's limit.
    fn chunks_for_object(&self, from: Index, until: Index) -> Vec<Chunk> {
        let first = self.chunks.partition_point(|chunk| chunk.to.index <= from);
        let mut chunks = Vec::new();
        let mut bytes = 0;
        for chunk in self.chunks.range(first..) {
            if bytes >= self.bytes_max / 4 || chunk.to.index > until {
                break;
            }
            bytes += chunk.bytes.len();
            chunks.push(chunk.clone());
        }
        chunks
    }

    /// Records the end of the batch in progress, if there is one.
    fn end_batch(&mut self, store: &Store) {
        if self.open.len() == self.whole_bytes {
            return;
        }
        self.end = Cut::of(store, self.host.now());
        // A member that replays its log at noon may apply a batch that was committed at nine. If
        // noon counted as its commit time, a restore to ten o'clock would leave the batch out.
        let is_exact = self.trusted.contains(&self.end.at.time);
        mutant!(ReplayTimes => let is_exact = true);
        self.open.put_u8(if is_exact { END } else { LATE_END });
        self.end.at.encode(&mut self.open);
        self.whole_bytes = self.open.len();
        if self.whole_bytes >= CHUNK_BYTES {
            self.cut();
        }
    }

    /// Moves the whole batches into a chunk of their exact size, and drops old chunks.
    fn cut(&mut self) {
        let length = std::mem::take(&mut self.whole_bytes);
        if length == 0 {
            return;
        }
        self.make_room(length);
        let from = std::mem::replace(&mut self.open_from, self.end.at);
        self.chunks.push_back(Chunk {
            from,
            to: self.end.at,
            head: self.end.head,
            bytes: Bytes::copy_from_slice(&self.open[..length]),
        });
        self.chunk_bytes += length + size_of::<Chunk>();
        self.open.copy_within(length.., 0);
        self.open.truncate(self.open.len() - length);
    }

    /// Drops the oldest chunks until `length` more bytes fit. Only chunks that may still need an
    /// upload can use the whole limit; the others are kept within a quarter of it, and within far
    /// less once their upload is announced.
    fn make_room(&mut self, length: usize) {
        while let Some(oldest) = self.chunks.front() {
            let is_spare = match self.uploaded {
                Some(uploaded) => oldest.to.index <= uploaded,
                // Without an announcement, a follower uses the chunk's age instead.
                None => oldest.to.time < self.end.at.time.minus(FAILOVER),
            };
            let limit = if oldest.to.index <= self.announced {
                self.announced_bytes_max()
            } else if is_spare {
                self.bytes_max / 4
            } else {
                self.bytes_max
            };
            if self.chunk_bytes + length <= limit {
                break;
            }
            self.chunk_bytes -= oldest.bytes.len() + size_of::<Chunk>();
            self.chunks.pop_front();
        }
    }
}

/// A command of a recorded batch.
pub(crate) struct RecordedCommand {
    pub(crate) command: Command,
    /// Whether the command made a revision. A restore must know that before it applies it.
    pub(crate) is_write: bool,
}

/// A recorded batch.
pub(crate) struct Batch {
    pub(crate) commands: Vec<RecordedCommand>,
    pub(crate) end: Position,
    /// Whether the time of `end` is the commit time. Otherwise it is only an upper bound.
    pub(crate) is_time_exact: bool,
}

impl Batch {
    /// The batches of a chunk, or of an object's body.
    pub(crate) fn all(bytes: Bytes) -> impl Iterator<Item = Result<Batch, WireError>> {
        let mut reader = Reader::new(bytes);
        std::iter::from_fn(move || (reader.remaining() > 0).then(|| Batch::read(&mut reader)))
    }

    pub(crate) fn read(from: &mut Reader) -> Result<Batch, WireError> {
        let mut commands = Vec::new();
        loop {
            match from.u8("entry")? {
                tag @ (END | LATE_END) => {
                    return Ok(Batch {
                        commands,
                        end: Position::decode(from)?,
                        is_time_exact: tag == END,
                    });
                }
                tag @ (COMMAND | WRITE) => {
                    let origin = NodeId(u64::from_le_bytes(from.array("origin")?));
                    // The number is not recorded, because it only routes the reply.
                    let id = CommandId { origin, number: 0 };
                    let command = Command { id, payload: from.bytes("command")? };
                    commands.push(RecordedCommand { command, is_write: tag == WRITE });
                }
                tag => {
                    return Err(WireError::Invalid {
                        what: "entry",
                        value: tag.into(),
                        allowed: "0 to 3",
                    });
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_kv::op::{Op, Put};

    use super::*;
    use crate::System;
    use crate::ledger::Checkpoint;

    fn apply(journal: &Journal, store: &mut Store, op: &Op) {
        let id = CommandId { origin: NodeId(1), number: 0 };
        let at = store.applied().next();
        drop(journal.apply(store, at, &Command { id, payload: op.to_bytes() }, Audience::None));
        journal.end_batch(store);
    }

    /// Leader and follower free what a checkpoint has announced as uploaded, and nothing else.
    #[test]
    fn an_announcement_frees_uploaded_changes() {
        for uploaded in [Some(Index(40)), None] {
            let mut store = Store::new();
            let journal = Journal::new(&store, JOURNAL_BYTES_MAX, Arc::new(System));
            let value = vec![7; 100_000].into();
            let put = Op::Put(Put { key: "k".into(), value, ..Put::default() });
            for _ in 0..60 {
                apply(&journal, &mut store, &put);
            }
            journal.set_uploaded(uploaded);
            assert_eq!(journal.needs_announcement(), uploaded.is_some());
            assert_eq!(journal.start().index, Index::ZERO);

            let mut start_after_announcing = |uploaded| {
                let checkpoint = Checkpoint { uploaded, ..Checkpoint::default() };
                apply(&journal, &mut store, &BackupLedger::set_checkpoint_op(checkpoint));
                journal.start().index
            };
            assert_eq!(start_after_announcing(Index(40)), Index(40));
            assert!(!journal.needs_announcement());
            // Ten values fit into the 1 MiB that stays.
            assert_eq!(start_after_announcing(Index(60)), Index(50));
        }
    }
}
