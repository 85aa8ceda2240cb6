//! The environment of a replica, and the packets that replicas exchange.

use bytes::{Bytes, BytesMut};
use synod_core::wire::Reader;
use synod_core::{
    AnyMessage, AnyRecord, Command, CommandId, Encode, Index, Lsn, Machine, Members,
    MessageDecoder, NodeId, ReadId, ReadJob, Refusal, SnapshotRef, Wire, WireError,
};

use crate::repair::RepairMessage;

/// The environment of a replica: its clients, and its disk and network.
pub trait World<M: Machine> {
    /// The disk and the network.
    fn io(&mut self) -> &mut impl Io<M>;

    /// A command that names this replica as its origin was applied.
    fn reply(&mut self, command: &Command, reply: M::Reply);

    /// A command from a client of this replica was not decided, and never will be.
    fn refuse(&mut self, id: CommandId, reason: Refusal);

    /// This replica will not learn whether a command was decided. The client can be told; by
    /// default it keeps waiting.
    fn unknown(&mut self, _id: CommandId) {}

    /// Everything that the read must see has been applied: serve it now.
    fn readable(&mut self, read: ReadId);

    /// The read cannot get a read barrier.
    fn unreadable(&mut self, read: ReadId, reason: Refusal);

    /// The last reconfiguration or transfer of leadership was refused before it began.
    fn declined(&mut self, reason: Refusal);

    /// The configuration `members` was decided at `at`.
    fn members(&mut self, at: Index, members: &Members);
}

/// The disk and the network of a replica. Implemented by the server and the simulator.
///
/// No call blocks or fails. Slow operations report back to the replica later, and an unrecoverable
/// failure (a failed write or sync) ends the replica.
pub trait Io<M: Machine> {
    /// Appends records to the log, in order. Once all up to `upto` are
    /// durable, it calls [`Replica::durable`](crate::Replica::durable).
    fn persist(&mut self, records: Vec<AnyRecord>, upto: Lsn);

    /// Restarts the log: `records`, above `snapshot`, replace everything persisted so far. Once
    /// they are durable, so is everything up to `upto`, and older segments and snapshots may be
    /// deleted. Then it calls [`Replica::checkpointed`](crate::Replica::checkpointed), in the order
    /// in which the log got checkpoints and records.
    fn checkpoint(&mut self, snapshot: &SnapshotRef, records: Vec<AnyRecord>, upto: Lsn);

    /// Begins a checkpoint at the moment a snapshot is taken: records persisted from now on are
    /// kept when [`Io::finish_checkpoint`] replaces the older ones. Returns false if this world
    /// only replaces the log as a whole.
    fn begin_checkpoint(&mut self) -> bool {
        false
    }

    /// Finishes a checkpoint, once its snapshot is saved. `records`, above the snapshot, replace
    /// everything that was persisted before the checkpoint began; once they are durable it calls
    /// [`Replica::checkpointed`](crate::Replica::checkpointed). Only after [`Io::begin_checkpoint`]
    /// has returned true, and with no other checkpoint since.
    fn finish_checkpoint(&mut self, _snapshot: &SnapshotRef, _records: Vec<AnyRecord>) {
        unreachable!("this world has begun none");
    }

    /// Sends a packet. The transport may lose, duplicate or delay it.
    fn send(&mut self, to: NodeId, packet: Packet);

    /// As [`Io::send`], for a packet that may wait until another one goes to the same peer, or
    /// until this replica is idle.
    fn send_low_priority(&mut self, to: NodeId, packet: Packet) {
        self.send(to, packet);
    }

    /// As [`Io::send`], once everything persisted so far is durable. A world that cannot order
    /// messages behind its disk returns the message, and the replica sends it after
    /// [`Replica::durable`](crate::Replica::durable).
    ///
    /// # Errors
    /// Returns the message if this world cannot hold it back.
    fn send_when_durable(&mut self, _to: NodeId, message: AnyMessage) -> Result<(), AnyMessage> {
        Err(message)
    }

    /// Everything that this flush persists and sends has been passed on. The rest of the flush,
    /// which applies commands, may take longer.
    fn dispatch(&mut self) {}

    /// The machine has applied everything up to `at`, which depends on no record after `written`.
    /// Once that record is durable, the position should be stored:
    /// [`Recovered::applied`](synod_core::Recovered::applied) returns it after a restart.
    fn applied(&mut self, _at: Index, _written: Lsn) {}

    /// A message from the protocol for the operator's log.
    fn note(&mut self, _text: String) {}

    /// Runs a job that may wait for the disk, and then calls
    /// [`Replica::flush`](crate::Replica::flush). By default it runs at once, as suits a disk in
    /// memory.
    fn fetch(&mut self, job: ReadJob) {
        job();
    }

    /// Writes a snapshot in the background, then calls [`Replica::saved`](crate::Replica::saved) or
    /// [`Replica::save_failed`](crate::Replica::save_failed).
    fn save(&mut self, at: Index, frozen: M::Frozen);

    /// Deletes a peer's snapshot that was not needed after all, before any later save or piece. By
    /// default it stays until the next checkpoint.
    fn discard(&mut self, _at: Index) {}

    /// Writes a piece of a peer's snapshot, then calls [`Replica::staged`](crate::Replica::staged);
    /// after the last piece, once the whole is verified,
    /// [`Replica::installed`](crate::Replica::installed); on failure
    /// [`Replica::stage_failed`](crate::Replica::stage_failed). A piece at offset 0 starts a new
    /// transfer.
    fn stage(&mut self, piece: Piece);
}

/// Identifies a snapshot transfer at its sender.
pub type TransferId = u64;

/// A packet between replicas: a message of the protocol, of a snapshot transfer, or of a repair.
#[derive(Clone, Debug)]
pub enum Packet {
    /// A message of the protocol.
    Protocol(AnyMessage),
    /// A part of a snapshot.
    Chunk(Chunk),
    /// The receiver has everything of this transfer before `upto`; the sender continues from there.
    Held {
        /// Which transfer.
        transfer: TransferId,
        /// The first byte that is missing.
        upto: u64,
    },
    /// The whole snapshot has arrived and was handed to the receiver's protocol.
    Arrived {
        /// Which transfer.
        transfer: TransferId,
    },
    /// The receiver cannot take this snapshot: the write has failed, the checksum does not match,
    /// or the file would replace a snapshot that the receiver needs.
    Rejected {
        /// Which transfer.
        transfer: TransferId,
    },
    /// A message of a repair.
    Repair(RepairMessage),
}

/// A part of a snapshot on its way to a peer.
#[derive(Clone, Debug)]
pub struct Chunk {
    /// The sender's ID of the transfer.
    pub transfer: TransferId,
    /// The last delivery that the snapshot contains.
    pub at: Index,
    /// The length of the whole snapshot, in bytes.
    pub total: u64,
    /// The offset of `data` in the snapshot.
    pub offset: u64,
    /// The bytes.
    pub data: Bytes,
    /// The compressed form of `data`, which is sent instead if the peer supports compression.
    pub compressed: Option<Bytes>,
    /// In the last chunk: the CRC-32C of the whole snapshot, and the message that the sender's
    /// protocol attached to it.
    pub end: Option<(u32, AnyMessage)>,
}

/// A piece of an incoming snapshot, for the disk.
#[derive(Clone, Debug)]
pub struct Piece {
    /// The sender.
    pub from: NodeId,
    /// The sender's ID of the transfer.
    pub transfer: TransferId,
    /// The last delivery that the snapshot contains.
    pub at: Index,
    /// The length of the whole snapshot, in bytes.
    pub total: u64,
    /// The offset of `data` in the snapshot; pieces come in order, without gaps.
    pub offset: u64,
    /// The bytes.
    pub data: Bytes,
    /// In the last piece: the expected CRC-32C of the whole snapshot.
    pub sum: Option<u32>,
}

/// The first byte of a packet with a compressed chunk.
const COMPRESSED_CHUNK: u8 = 16;

impl Chunk {
    fn encode(&self, out: &mut BytesMut) {
        self.transfer.encode(out);
        self.at.encode(out);
        self.total.encode(out);
        self.offset.encode(out);
        self.compressed.as_ref().unwrap_or(&self.data).encode(out);
        out.extend_from_slice(&[u8::from(self.end.is_some())]);
        if let Some((sum, message)) = &self.end {
            u64::from(*sum).encode(out);
            message.encode_to(out);
        }
    }

    fn decode(from: &mut Reader, decode_message: MessageDecoder) -> Result<Self, WireError> {
        let transfer = from.u64("transfer")?;
        let at = Index::decode(from)?;
        let total = from.u64("snapshot length")?;
        let offset = from.u64("chunk offset")?;
        let data = from.bytes("chunk")?;
        let end = if from.flag("last chunk")? {
            let sum = from.u64("snapshot sum")?;
            let allowed = "a sum of 32 bits";
            let sum = u32::try_from(sum).map_err(|_| WireError::Invalid {
                what: "snapshot sum",
                value: sum,
                allowed,
            })?;
            Some((sum, decode_message(from)?))
        } else {
            None
        };
        Ok(Chunk { transfer, at, total, offset, data, compressed: None, end })
    }
}

impl Packet {
    /// Encodes the packet into a new buffer.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }

    /// Reads a packet that fills all of `bytes`.
    ///
    /// # Errors
    /// As [`Packet::decode`], and if bytes are left over.
    pub fn decode_all(bytes: Bytes, decode_message: MessageDecoder) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let packet = Packet::decode(&mut reader, decode_message)?;
        reader.finish()?;
        Ok(packet)
    }

    /// Appends the packet's encoding.
    pub fn encode(&self, out: &mut BytesMut) {
        let (tag, transfer) = match self {
            Packet::Protocol(message) => {
                out.extend_from_slice(&[0]);
                return message.encode_to(out);
            }
            Packet::Chunk(chunk) => {
                out.extend_from_slice(&[if chunk.compressed.is_some() {
                    COMPRESSED_CHUNK
                } else {
                    1
                }]);
                return chunk.encode(out);
            }
            Packet::Repair(message) => {
                out.extend_from_slice(&[5]);
                return message.encode(out);
            }
            Packet::Held { transfer, .. } => (2, transfer),
            Packet::Arrived { transfer } => (3, transfer),
            Packet::Rejected { transfer } => (4, transfer),
        };
        out.extend_from_slice(&[tag]);
        transfer.encode(out);
        if let Packet::Held { upto, .. } = self {
            upto.encode(out);
        }
    }

    /// Reads one packet, and the message in it with `decode_message`.
    ///
    /// # Errors
    /// If the bytes are not a packet of that protocol.
    pub fn decode(from: &mut Reader, decode_message: MessageDecoder) -> Result<Self, WireError> {
        Ok(match from.u8("packet kind")? {
            0 => Packet::Protocol(decode_message(from)?),
            1 => Packet::Chunk(Chunk::decode(from, decode_message)?),
            COMPRESSED_CHUNK => {
                let chunk = Chunk::decode(from, decode_message)?;
                Packet::Chunk(Chunk { data: crate::compression::decompress(&chunk.data)?, ..chunk })
            }
            2 => Packet::Held { transfer: from.u64("transfer")?, upto: from.u64("held bytes")? },
            3 => Packet::Arrived { transfer: from.u64("transfer")? },
            4 => Packet::Rejected { transfer: from.u64("transfer")? },
            5 => Packet::Repair(RepairMessage::decode(from)?),
            other => {
                return Err(WireError::Invalid {
                    what: "packet kind",
                    value: other.into(),
                    allowed: "0 to 5, or 16",
                });
            }
        })
    }
}
