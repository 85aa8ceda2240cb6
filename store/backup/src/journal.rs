//! The commands that a member applied last, in bounded memory.
//!
//! Followers keep a journal too, so that a new leader can upload what its predecessor did not.
//! Recording never waits for the bucket: a full journal drops its oldest commands. Its bytes are
//! also the body of an object of changes: the commands of each batch, then the position after it.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use synod_core::wire::{Reader, put_bytes};
use synod_core::{
    Audience, Command, CommandId, Head, Index, Lineage, Machine, Managed, NodeId, Wire, WireError,
};
use synod_kv::Store;
use synod_kv::op::Reply;

use crate::host::Host;
use crate::mutants::Mutant;
use crate::{Position, Timestamp};

/// Memory for changes that wait for the backup's bucket; beyond it, the backup continues with a new
/// base.
pub const JOURNAL_BYTES_MAX: usize = 128 << 20;
/// A follower keeps more than a quarter of the limit only for so long: enough for an election.
const FAILOVER: Duration = Duration::from_secs(5);
const CHUNK_BYTES: usize = 64 << 10;

/// The tags of entries: the end of a batch, a command that made no revision, and one that made one.
const END: u8 = 0;
const COMMAND: u8 = 1;
const WRITE: u8 = 2;
/// The end of a batch that may have been committed long before its time.
const LATE_END: u8 = 3;

/// A position at which an object can end.
#[derive(Clone, Copy)]
pub(crate) struct Cut {
    pub(crate) at: Position,
    pub(crate) head: Option<Head>,
}

impl Cut {
    fn of(store: &Store, time: Timestamp) -> Cut {
        Cut { at: Position::of(store, time), head: store.lineage().and_then(Lineage::head) }
    }
}

/// The recent commands of one store.
pub struct Journal(Mutex<Recent>);

struct Recent {
    host: Arc<dyn Host>,
    /// The times at which this member applies batches as they are committed.
    trusted: Range<Timestamp>,
    /// Whole batches; each chunk begins where the one before it ends.
    chunks: VecDeque<Chunk>,
    chunk_bytes: usize,
    bytes_max: usize,
    /// The entries after the last chunk, which begin at `open_from`.
    open: BytesMut,
    open_from: Position,
    /// The end of the last whole batch, as a position and in `open`.
    end: Cut,
    whole_bytes: usize,
    /// How far this member has uploaded, while it is the leader.
    uploaded: Option<Index>,
}

#[derive(Clone)]
struct Chunk {
    from: Position,
    to: Position,
    head: Option<Head>,
    bytes: Bytes,
}

impl Journal {
    /// A journal that begins at the state of `store`.
    pub(crate) fn new(store: &Store, bytes_max: usize, host: Arc<dyn Host>) -> Journal {
        Journal(Mutex::new(Recent::new(store, bytes_max, host)))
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
        if at != store.applied() {
            recent.end_batch(store);
        }
        let revision = store.revision();
        let reply = store.apply(at, command, audience);
        recent.open.put_u8(if store.revision() == revision { COMMAND } else { WRITE });
        recent.open.put_u64_le(command.id.origin.0);
        put_bytes(&mut recent.open, &command.payload);
        reply
    }

    /// Releases the recorded commands for upload. The store must be between two batches.
    pub fn end_batch(&self, store: &Store) {
        self.0.lock().end_batch(store);
    }

    /// Begins again, after the store's state was replaced by a snapshot.
    pub fn restart(&self, store: &Store) {
        let mut recent = self.0.lock();
        *recent = Recent::new(store, recent.bytes_max, recent.host.clone());
    }

    /// For so long, the time at which a batch is applied counts as its commit time.
    pub(crate) fn trust_clock(&self, duration: Duration) {
        let mut recent = self.0.lock();
        let now = recent.host.now();
        recent.trusted = now..Timestamp(now.0 + duration.as_millis() as u64);
    }

    /// Whether so much waits for its upload that followers will soon drop it.
    pub(crate) fn is_filling(&self) -> bool {
        let recent = self.0.lock();
        let waiting =
            recent.chunks.iter().rev().take_while(|chunk| Some(chunk.to.index) > recent.uploaded);
        waiting.map(|chunk| chunk.bytes.len()).sum::<usize>() > recent.bytes_max / 8
    }

    /// Whether the store has been in this state; `None` if the journal does not cover its index.
    pub(crate) fn has_passed(&self, position: &Position) -> Option<bool> {
        let chunk = {
            let mut recent = self.0.lock();
            recent.cut();
            recent
                .chunks
                .get(recent.chunks.partition_point(|chunk| chunk.to.index < position.index))?
                .clone()
        };
        let mut states =
            Batch::all(chunk.bytes).flatten().map(|batch| batch.end).chain([chunk.from]);
        (chunk.from.index <= position.index).then(|| states.any(|it| it.matches(position)))
    }

    /// The oldest position that it has.
    pub(crate) fn start(&self) -> Position {
        let recent = self.0.lock();
        recent.chunks.front().map_or(recent.open_from, |chunk| chunk.from)
    }

    /// The newest position, which [`Journal::read`] can then end at.
    pub(crate) fn cut(&self) -> Cut {
        let mut recent = self.0.lock();
        recent.cut();
        recent.end
    }

    pub(crate) fn set_uploaded(&self, uploaded: Option<Index>) {
        self.0.lock().uploaded = uploaded;
    }

    /// Fills `body` with the batches after `from`, at most up to the cut `until`, and returns their
    /// end. `None` if the journal has not passed through `from`.
    pub(crate) fn read(
        &self,
        from: &Position,
        until: &Position,
        body: &mut Vec<u8>,
    ) -> Option<Cut> {
        // An object ends with the chunk that passes a quarter of the journal.
        let (mut bytes, bytes_max) = (0, self.0.lock().bytes_max / 4);
        let fits = |chunk: &&Chunk| {
            let has_room = bytes < bytes_max;
            bytes += chunk.bytes.len();
            has_room && chunk.to.index <= until.index
        };
        let chunks: Vec<Chunk> = {
            let recent = self.0.lock();
            let first = recent.chunks.partition_point(|chunk| chunk.to.index <= from.index);
            recent.chunks.range(first..).take_while(fits).cloned().collect()
        };
        let (first, others) = chunks.split_first()?;
        let (mut reader, mut at) = (Reader::new(first.bytes.clone()), first.from);
        while !at.matches(from) {
            at = Batch::read(&mut reader).ok()?.end;
        }
        body.clear();
        body.extend_from_slice(&first.bytes[first.bytes.len() - reader.remaining()..]);
        others.iter().for_each(|chunk| body.extend_from_slice(&chunk.bytes));
        chunks.last().map(|chunk| Cut { at: chunk.to, head: chunk.head })
    }
}

impl Recent {
    fn new(store: &Store, bytes_max: usize, host: Arc<dyn Host>) -> Recent {
        let (end, chunks, open) = (Cut::of(store, host.now()), VecDeque::new(), BytesMut::new());
        Recent {
            host,
            trusted: Range::default(),
            chunks,
            chunk_bytes: 0,
            bytes_max,
            open,
            open_from: end.at,
            end,
            whole_bytes: 0,
            uploaded: None,
        }
    }

    fn end_batch(&mut self, store: &Store) {
        if self.open.len() == self.whole_bytes {
            return;
        }
        self.end = Cut::of(store, self.host.now());
        let is_exact = self.trusted.contains(&self.end.at.time) || Mutant::ReplayTimes.is_on();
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
        while let Some(oldest) = self.chunks.front() {
            let is_spare = match self.uploaded {
                Some(uploaded) => oldest.to.index <= uploaded,
                None => oldest.to.time < self.end.at.time.minus(FAILOVER),
            };
            if self.chunk_bytes + length <= self.bytes_max / if is_spare { 4 } else { 1 } {
                break;
            }
            self.chunk_bytes -= oldest.bytes.len() + size_of::<Chunk>();
            self.chunks.pop_front();
        }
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
}

/// A recorded batch.
pub(crate) struct Batch {
    /// Each with whether it made a revision.
    pub(crate) commands: Vec<(Command, bool)>,
    pub(crate) end: Position,
    /// Otherwise it was committed at or before the time of `end`.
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
                    // The number only routes the reply.
                    let id = CommandId {
                        origin: NodeId(u64::from_le_bytes(from.array("origin")?)),
                        number: 0,
                    };
                    commands.push((Command { id, payload: from.bytes("command")? }, tag == WRITE));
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
