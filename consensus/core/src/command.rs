//! Client commands and batches of them: what a protocol orders.

use std::fmt;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use crate::types::NodeId;
use crate::wire::{Reader, Wire, WireError, put_bytes, put_u64};

/// Identifies a command: the replica that received it from its client, and a number that this
/// replica never reuses.
///
/// Only `origin` sends a reply to the client; the other replicas apply the command and discard the
/// reply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandId {
    /// The replica whose client waits for the reply.
    pub origin: NodeId,
    /// Unique at `origin`, also across its restarts.
    pub number: u64,
}

/// One request to the replicated state machine. Protocols treat the payload as opaque bytes.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Command {
    /// Identifies the command, and the client that waits for the reply.
    pub id: CommandId,
    /// The operation, in the state machine's own encoding.
    pub payload: Bytes,
}

impl Command {
    /// The command's size for budgets: the payload's bytes plus a fixed overhead.
    #[inline]
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.payload.len() + COMMAND_OVERHEAD
    }
}

/// The unit of agreement: a Paxos value, a Raft entry, a PBFT request, a block's body, a causal
/// message.
///
/// Allocated once by the proposer, then shared by log, record, message and delivery. An empty batch
/// is a no-op: a read barrier, or the filling of a gap.
pub type Batch = Arc<[Command]>;

/// An empty batch, that is, a no-op.
#[must_use]
pub fn empty_batch() -> Batch {
    Arc::from([])
}

/// The size of a batch in bytes, for budgets: the sizes of its commands plus a fixed overhead.
#[must_use]
pub fn batch_bytes(batch: &Batch) -> usize {
    batch.iter().map(Command::bytes).sum::<usize>() + COMMAND_OVERHEAD
}

/// The bytes that budgets count for a command or a batch in addition to the payloads.
const COMMAND_OVERHEAD: usize = 48;

/// Commands in one batch from a peer; more are malformed input.
const BATCH_COMMANDS_MAX: u64 = 1 << 20;

impl Wire for Command {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, self.id.origin.0);
        put_u64(out, self.id.number);
        put_bytes(out, &self.payload);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let origin = NodeId(from.u64("command origin")?);
        let number = from.u64("command number")?;
        Ok(Command { id: CommandId { origin, number }, payload: from.bytes("command payload")? })
    }
}

impl Wire for Batch {
    fn encode(&self, out: &mut BytesMut) {
        // Reserve once: a buffer that grows in steps is copied at each step.
        out.reserve(batch_bytes(self));
        put_u64(out, self.len() as u64);
        for command in self.iter() {
            command.encode(out);
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let count = from.count("batch", BATCH_COMMANDS_MAX)?;
        let mut commands = Vec::with_capacity(count.min(from.remaining()));
        for _ in 0..count {
            commands.push(Command::decode(from)?);
        }
        Ok(Arc::from(commands))
    }
}

impl fmt::Debug for CommandId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.origin, self.number)
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.id)?;
        // Scripts use short printable payloads: show them as text.
        match std::str::from_utf8(&self.payload) {
            Ok(text) if text.len() <= 24 && !text.chars().any(char::is_control) => {
                write!(f, "={text}")
            }
            _ => write!(f, "={}B", self.payload.len()),
        }
    }
}
