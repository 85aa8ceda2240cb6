//! The sending side of a snapshot transfer: chunks in order, with a window of them in flight,
//! resumed after loss.
//!
//! The receiver reports the first byte that it is missing. After a timeout the sender resumes from
//! there; after too many timeouts in a row it gives up and tells the protocol. A transfer that
//! makes progress is never given up.
//!
//! Another thread opens the snapshot and reads its chunks, one at a time. No timeout runs while a
//! transfer waits for that.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{AnyMessage, Index, Machine, NodeId, ReadJob, SnapshotRef, Time};

use crate::compression::compress;
use crate::fetch::Fetch;
use crate::world::{Chunk, Io, Packet, TransferId};

/// The number of chunks in flight to one peer.
pub(crate) const WINDOW_CHUNKS: u64 = 4;
/// How often a piece of a snapshot is sent to a peer again, without any progress, before the
/// transfer is given up.
const RETRIES_MAX: u32 = 10;
/// How many retries of a snapshot transfer are not counted because the peer still answers. It may
/// be indexing its files, or saving the state.
const ANSWERED_RETRIES_MAX: u32 = 600;
/// No timeout or pause grows beyond this many times [`TransferLimits::patience`].
const LONGEST_PATIENCES: u32 = 8;
/// The most by which a slow, failed copy of the state lengthens the pause before the next copy.
const EXTRA_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The size that is assumed, for retaining the log, while a snapshot is prepared for a peer. The
/// replica's own form may be far smaller, because it may only name other files.
const UNOPENED_BYTES: u64 = 512 << 20;

/// How snapshots are sent.
#[derive(Clone, Copy, Debug)]
pub struct TransferLimits {
    /// How much of a snapshot one chunk carries.
    pub chunk_bytes: usize,
    /// The shortest time after which a transfer without progress sends again.
    pub patience: Duration,
    /// The bytes of entries that may stay in memory for a peer that is receiving a snapshot. If more
    /// than half of that is written meanwhile, the peer gets a second snapshot, and writes slow down
    /// until it has caught up.
    pub retained_bytes_max: usize,
}

/// How far a transfer to a peer has come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    pub(crate) to: NodeId,
    /// The position of the snapshot.
    pub(crate) at: Index,
    /// The size of the snapshot.
    pub(crate) bytes: u64,
    /// The bytes that the peer has confirmed.
    pub(crate) held: u64,
}

impl Default for TransferLimits {
    fn default() -> Self {
        TransferLimits {
            chunk_bytes: 256 << 10,
            patience: Duration::from_secs(1),
            retained_bytes_max: usize::MAX,
        }
    }
}

/// What a transfer needs of its replica's world.
pub(crate) enum Effect {
    Send(NodeId, Packet),
    Fetch(ReadJob),
    /// The snapshot cannot be read; the transfer has failed.
    Unreadable(io::Error),
}

impl Effect {
    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, Effect::Unreadable(error) if synod_core::repair::is_damage(error))
    }

    pub(crate) fn pass_to<S: Machine>(self, io: &mut impl Io<S>) {
        match self {
            Effect::Send(to, packet) => io.send(to, packet),
            Effect::Fetch(job) => io.fetch(job),
            Effect::Unreadable(error) => io.note(format!("cannot send a snapshot: {error}")),
        }
    }
}

/// Outgoing transfers, at most one for each peer.
pub(crate) struct Transfers {
    limits: TransferLimits,
    outgoing: BTreeMap<NodeId, Outgoing>,
    pauses: BTreeMap<NodeId, Pause>,
    next_id: TransferId,
    /// The jobs that open the snapshots of new transfers.
    jobs: Vec<ReadJob>,
    /// The transfers that have ended since the last flush, for the state machine's reports.
    pub(crate) outcomes: Vec<(NodeId, Result<(), String>)>,
}

/// The bytes of a chunk, and their compressed form if that is sent.
type ChunkData = (Bytes, Option<Bytes>);

/// A time in which a peer gets no other snapshot.
#[derive(Debug, Default)]
struct Pause {
    until: Time,
    /// The number of snapshots in a row that were rejected, or could not be created.
    failures: u32,
    /// Whether a failed transfer is reported to the protocol when the pause ends.
    has_failed: bool,
}

impl Pause {
    /// Begins a pause after a failure. It is twice as long as the last pause, up to a limit.
    fn back_off(&mut self, from: Time, patience: Duration) {
        let patiences = 2u32.saturating_pow(self.failures).min(LONGEST_PATIENCES);
        self.until = from + patience * patiences;
        self.failures = self.failures.saturating_add(1);
        self.has_failed = true;
    }
}

/// A transfer to one peer. All offsets are bytes of the snapshot, before compression.
#[derive(Debug)]
struct Outgoing {
    id: TransferId,
    /// The snapshot: in the replica's own form, until `opening` has returned the form for peers.
    snapshot: SnapshotRef,
    opening: Option<Fetch<io::Result<SnapshotRef>>>,
    /// The chunk that is being read, with its offset.
    reading: Option<(u64, Fetch<io::Result<ChunkData>>)>,
    /// The protocol's message, which travels with the last chunk.
    message: AnyMessage,
    /// The receiver has everything before this offset.
    held: u64,
    /// Everything before this offset was sent at least once since the last retry.
    sent: u64,
    /// Whether a chunk was sent since the last retry. `sent` cannot show that for an empty
    /// snapshot.
    has_sent_chunk: bool,
    /// The CRC-32C of everything before `summed`.
    sum: u32,
    summed: u64,
    begun_at: Time,
    progress_at: Time,
    /// The timeout, which grows on a link where one chunk takes long.
    patience: Duration,
    retry_at: Time,
    /// The timeouts since the last progress that count towards `RETRIES_MAX`.
    retries: u32,
    /// The timeouts that were not counted, because the peer still answered.
    answered_retries: u32,
}

impl Transfers {
    /// Creates a sender without transfers. `first_id` must differ between starts, so that a late
    /// answer matches no new transfer.
    pub(crate) fn new(limits: TransferLimits, first_id: TransferId) -> Self {
        Transfers {
            limits,
            outgoing: BTreeMap::new(),
            pauses: BTreeMap::new(),
            next_id: first_id,
            jobs: Vec::new(),
            outcomes: Vec::new(),
        }
    }

    /// Starts a transfer, unless one to this peer is in progress or has just ended. `for_peer`
    /// creates the job that turns the replica's `own` snapshot into a self-contained form.
    pub(crate) fn start(
        &mut self,
        now: Time,
        to: NodeId,
        own: &SnapshotRef,
        for_peer: impl FnOnce() -> ReadJob<io::Result<SnapshotRef>>,
        message: AnyMessage,
    ) {
        if self.outgoing.contains_key(&to) {
            return;
        }
        if let Some(pause) = self.pauses.get_mut(&to).filter(|pause| now < pause.until) {
            // The protocol learns at the end of the pause that nothing was sent, and can ask again.
            pause.has_failed = true;
            return;
        }
        let (opening, job) = Fetch::of(for_peer());
        self.jobs.push(job);
        let id = self.next_id;
        let patience = self.limits.patience;
        self.next_id = self.next_id.wrapping_add(1);
        let outgoing = Outgoing {
            id,
            snapshot: own.clone(),
            opening: Some(opening),
            reading: None,
            message,
            held: 0,
            sent: 0,
            has_sent_chunk: false,
            sum: 0,
            summed: 0,
            begun_at: now,
            progress_at: now,
            patience,
            retry_at: now + patience,
            retries: 0,
            answered_retries: 0,
        };
        self.outgoing.insert(to, outgoing);
    }

    /// The transfers to peers.
    pub(crate) fn in_progress(&self) -> impl Iterator<Item = Progress> {
        self.outgoing.iter().map(|(to, Outgoing { snapshot, opening, held, .. })| {
            let bytes_min = if opening.is_some() { UNOPENED_BYTES } else { 0 };
            Progress { to: *to, at: snapshot.at, bytes: snapshot.bytes.max(bytes_min), held: *held }
        })
    }

    /// The peer has everything before `upto`.
    pub(crate) fn on_held(&mut self, now: Time, from: NodeId, transfer: TransferId, upto: u64) {
        let Some(outgoing) = self.outgoing.get_mut(&from) else { return };
        if outgoing.id != transfer || upto > outgoing.snapshot.bytes {
            return;
        }
        if upto > outgoing.held {
            // The timeout follows the speed of the link, so that a slow link causes no retries.
            let shortest = self.limits.patience;
            let took = now.since(outgoing.progress_at);
            outgoing.patience = (took * 2).clamp(shortest, shortest * LONGEST_PATIENCES);
            outgoing.retries = 0;
            outgoing.progress_at = now;
            outgoing.retry_at = now + outgoing.patience;
        } else if upto == outgoing.held
            && outgoing.retries > 1
            && outgoing.answered_retries < ANSWERED_RETRIES_MAX
        {
            // The peer is alive but busy, so this retry does not count.
            outgoing.retries -= 1;
            outgoing.answered_retries += 1;
        }
        // A restarted receiver has less than it reported before: go back to its offset.
        outgoing.held = upto;
        outgoing.sent = outgoing.sent.max(upto);
        if upto < outgoing.sent.saturating_sub(WINDOW_CHUNKS * self.limits.chunk_bytes as u64) {
            outgoing.sent = upto;
        }
    }

    /// Ends a transfer that the peer has received completely. While the peer loads the snapshot,
    /// the protocol may ask to send it again. So a pause follows, which lasts as long as the
    /// transfer did, up to a limit.
    pub(crate) fn on_arrived(&mut self, now: Time, from: NodeId, transfer: TransferId) {
        let Some(ended) = self.end(from, transfer) else { return };
        let loading = now.since(ended.begun_at).min(self.limits.patience * (LONGEST_PATIENCES / 2));
        self.pauses.insert(from, Pause { until: now + loading, ..Pause::default() });
        self.outcomes.push((from, Ok(())));
    }

    /// The peer cannot take the snapshot, probably for lack of disk space. The protocol, which
    /// would send it again at once, is told after a pause that doubles each time.
    pub(crate) fn on_rejected(&mut self, now: Time, from: NodeId, transfer: TransferId) {
        let Some(_rejected) = self.end(from, transfer) else { return };
        self.pauses.entry(from).or_default().back_off(now, self.limits.patience);
        let why = "the peer cannot store the snapshot; check that its disk has room";
        self.outcomes.push((from, Err(why.to_owned())));
    }

    /// Removes the transfer to a peer. A late answer to an earlier transfer removes nothing.
    fn end(&mut self, from: NodeId, transfer: TransferId) -> Option<Outgoing> {
        if self.outgoing.get(&from)?.id != transfer {
            return None;
        }
        self.outgoing.remove(&from)
    }

    /// Sends what the windows allow, and returns the peers whose transfers failed.
    pub(crate) fn pump(&mut self, now: Time, mut emit: impl FnMut(Effect)) -> Vec<NodeId> {
        for job in self.jobs.drain(..) {
            emit(Effect::Fetch(job));
        }
        let mut failed = Vec::new();
        let chunk_bytes = self.limits.chunk_bytes;
        self.outgoing.retain(|to, outgoing| {
            let Err(failure) = outgoing.pump(now, *to, chunk_bytes, &mut emit) else { return true };
            let TransferFailure::Unreadable(error) = failure else {
                self.outcomes.push((*to, Err("the peer does not answer".to_owned())));
                failed.push(*to);
                return false;
            };
            self.outcomes.push((*to, Err(error.to_string())));
            // The next attempt may fail too, because a repair takes time or finds no copy. The
            // attempt's duration is added to the pause, so that futile copies take less than half
            // of the disk's time.
            let took = now.since(outgoing.begun_at).min(EXTRA_PAUSE_MAX);
            self.pauses.entry(*to).or_default().back_off(now + took, self.limits.patience);
            emit(Effect::Unreadable(error));
            false
        });
        self.pauses.retain(|to, pause| {
            if now < pause.until {
                return true;
            }
            if pause.has_failed && !self.outgoing.contains_key(to) {
                failed.push(*to);
            }
            pause.has_failed = false;
            // The count of failures outlives the pause, so that the next pause is longer.
            pause.failures > 0
        });
        failed
    }

    /// When the next retry, or the next report of a failure, is due.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let reports =
            self.pauses.values().filter(|pause| pause.has_failed).map(|pause| pause.until);
        let sending = self.outgoing.values().filter(|outgoing| !outgoing.awaits_disk());
        sending.map(|outgoing| outgoing.retry_at).chain(reports).min()
    }
}

/// Why a transfer failed.
enum TransferFailure {
    Unreadable(io::Error),
    NoAnswer,
}

impl Outgoing {
    fn awaits_disk(&self) -> bool {
        self.opening.is_some() || self.reading.is_some()
    }

    /// The chunk at `sent`; `None` while it is being read.
    fn next_chunk(
        &mut self,
        bytes: usize,
        emit: &mut impl FnMut(Effect),
    ) -> Option<io::Result<ChunkData>> {
        let (_, read) = self.reading.get_or_insert_with(|| {
            let snapshot = self.snapshot.clone();
            let offset = self.sent;
            let (read, job) = Fetch::of(move || {
                let data = snapshot.read(offset, bytes)?;
                let compressed = compress(&data);
                Ok((data, compressed))
            });
            emit(Effect::Fetch(job));
            (offset, read)
        });
        let result = read.take()?;
        self.reading = None;
        Some(result)
    }

    /// Handles a timeout if one is due, and sends the chunks that fit into the window.
    fn pump(
        &mut self,
        now: Time,
        to: NodeId,
        chunk_bytes: usize,
        emit: &mut impl FnMut(Effect),
    ) -> Result<(), TransferFailure> {
        let chunk = chunk_bytes as u64;
        if self.awaits_disk() {
            self.retry_at = now + self.patience;
        }
        if let Some(opening) = &self.opening {
            let Some(opened) = opening.take() else { return Ok(()) };
            self.snapshot = opened.map_err(TransferFailure::Unreadable)?;
            self.opening = None;
        }
        if now >= self.retry_at {
            self.retries += 1;
            if self.retries > RETRIES_MAX {
                return Err(TransferFailure::NoAnswer);
            }
            self.retry_at = now + self.patience;
            self.sent = self.held;
            self.has_sent_chunk = false;
            if self.sent == self.snapshot.bytes && self.sent > 0 {
                // The receiver has reported every byte, but no `Arrived` has come. The last chunk
                // is sent again to get an answer. A receiver that has already ended the transfer
                // treats it as a new transfer.
                self.sent = (self.snapshot.bytes - 1) / chunk * chunk;
            }
        }
        // The link may only be slow, so a retry adds as little as possible to its queue.
        let window = if self.retries > 0 { chunk } else { WINDOW_CHUNKS * chunk };
        // A read is of no use if a timeout or the receiver has moved the window meanwhile.
        self.reading.take_if(|(offset, _)| *offset != self.sent || self.sent >= self.held + window);
        // An empty snapshot still needs one chunk, for the checksum and the message.
        let needs_empty_chunk = self.snapshot.bytes == 0 && !self.has_sent_chunk;
        let window_end = self.snapshot.bytes.min(self.held + window);
        while self.sent < window_end || needs_empty_chunk {
            let Some(data) = self.next_chunk(chunk_bytes, emit) else { break };
            let data = data.map_err(TransferFailure::Unreadable)?;
            self.send_chunk(to, data, emit);
            if needs_empty_chunk {
                break;
            }
        }
        Ok(())
    }

    /// Sends the chunk at `sent`, and moves `sent` to its end.
    fn send_chunk(
        &mut self,
        to: NodeId,
        (data, compressed): ChunkData,
        emit: &mut impl FnMut(Effect),
    ) {
        let after = self.sent + data.len() as u64;
        // A chunk that is sent again must not enter the checksum twice.
        if self.summed == self.sent {
            self.sum = crc32c::crc32c_append(self.sum, &data);
            self.summed = after;
        }
        let is_last = after == self.snapshot.bytes;
        let chunk = Chunk {
            transfer: self.id,
            at: self.snapshot.at,
            total: self.snapshot.bytes,
            offset: self.sent,
            data,
            compressed,
            end: is_last.then(|| (self.sum, self.message.clone())),
        };
        emit(Effect::Send(to, Packet::Chunk(chunk)));
        self.sent = after;
        self.has_sent_chunk = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    fn start(transfers: &mut Transfers, now: Time) {
        let own = SnapshotRef::in_memory(Index(9), vec![0; 100].into());
        transfers.start(now, PEER, &own.clone(), || Box::new(|| Ok(own)), AnyMessage::new(0u64));
    }

    /// The IDs and offsets of the chunks that are sent, and whether a failure is reported.
    fn pump(transfers: &mut Transfers, now: Time) -> (Vec<(TransferId, u64)>, bool) {
        let mut sent = Vec::new();
        let failed = transfers.pump(now, |effect| match effect {
            Effect::Send(_, Packet::Chunk(chunk)) => sent.push((chunk.transfer, chunk.offset)),
            Effect::Fetch(job) => job(),
            _ => panic!("an unexpected effect"),
        });
        (sent, failed == [PEER])
    }

    fn transfers() -> Transfers {
        Transfers::new(TransferLimits { chunk_bytes: 1, ..TransferLimits::default() }, 0)
    }

    /// A peer without disk space gets the next snapshot after 1, 2, 4, 8 and 8 seconds, however
    /// often it is asked for.
    #[test]
    fn rejections_cause_growing_pauses() {
        let (mut transfers, mut starts) = (transfers(), Vec::new());
        for second in 0..24 {
            pump(&mut transfers, at(second));
            start(&mut transfers, at(second));
            if let Some((transfer, _)) = pump(&mut transfers, at(second)).0.first() {
                starts.push(second);
                transfers.on_rejected(at(second), PEER, *transfer);
            }
        }
        assert_eq!(starts, [0, 1, 3, 7, 15, 23]);
        assert_eq!((pump(&mut transfers, at(30)).1, pump(&mut transfers, at(31)).1), (false, true));
    }

    /// A copy that the sender cannot create causes the same pauses, and each failure is reported.
    #[test]
    fn failed_copies_cause_growing_pauses() {
        let mut transfers = transfers();
        let own = SnapshotRef::in_memory(Index(9), Bytes::new());
        let mut starts = Vec::new();
        for second in 0..24 {
            let copy = || -> ReadJob<io::Result<SnapshotRef>> {
                starts.push(second);
                Box::new(|| Err(io::Error::other("no room")))
            };
            transfers.start(at(second), PEER, &own, copy, AnyMessage::new(0u64));
            transfers.pump(at(second), |effect| {
                if let Effect::Fetch(job) = effect {
                    job();
                }
            });
        }
        assert_eq!(starts, [0, 1, 3, 7, 15, 23]);
        assert_eq!(transfers.outcomes, vec![(PEER, Err("no room".to_owned())); 6]);
    }

    /// While reads take a minute each, nothing times out; a chunk that the receiver has meanwhile
    /// is not sent.
    #[test]
    fn a_slow_disk_is_waited_for() {
        let (mut transfers, mut jobs, mut sent) = (transfers(), Vec::new(), Vec::new());
        start(&mut transfers, at(0));
        for second in 0..250 {
            if second == 150 {
                transfers.on_held(at(second), PEER, 0, 50);
            }
            let failed = transfers.pump(at(second), |effect| match effect {
                Effect::Send(_, Packet::Chunk(chunk)) => sent.push(chunk.offset),
                Effect::Fetch(job) => jobs.push(job),
                _ => panic!("an unexpected effect"),
            });
            assert_eq!((failed, transfers.deadline()), (Vec::new(), None));
            if second % 60 == 59 {
                jobs.drain(..).for_each(|job| job());
            }
        }
        assert_eq!(sent, [0, 50, 51]);
    }

    /// A chunk travels compressed, and decodes to the same bytes.
    #[test]
    fn chunks_are_compressed() {
        use synod_core::Wire;
        let (mut transfers, mut lengths) =
            (Transfers::new(TransferLimits::default(), 0), Vec::new());
        let own = SnapshotRef::in_memory(Index(9), vec![5; 9000].into());
        transfers.start(at(0), PEER, &own.clone(), || Box::new(|| Ok(own)), AnyMessage::new(0u64));
        transfers.pump(at(0), |effect| match effect {
            Effect::Send(_, packet) => {
                lengths.push(packet.to_bytes().len());
                let decoded = Packet::decode_all(packet.to_bytes(), |from| {
                    u64::decode(from).map(AnyMessage::new)
                });
                assert!(matches!(decoded, Ok(Packet::Chunk(chunk)) if chunk.data == [5; 9000][..]));
            }
            Effect::Fetch(job) => job(),
            Effect::Unreadable(error) => panic!("{error}"),
        });
        assert!(matches!(lengths[..], [(..100)]), "{lengths:?}");
    }

    /// The only chunk of an empty snapshot is sent again only after a timeout.
    #[test]
    fn an_empty_snapshot_is_sent_once_per_timeout() {
        let mut transfers = transfers();
        let own = SnapshotRef::in_memory(Index(9), Bytes::new());
        transfers.start(at(0), PEER, &own.clone(), || Box::new(|| Ok(own)), AnyMessage::new(0u64));
        let sent = [0, 0, 1, 1].map(|second| pump(&mut transfers, at(second)).0.len());
        assert_eq!(sent, [1, 0, 1, 0]);
    }

    /// A peer that answers without progress is waited for, but not for ever.
    #[test]
    fn a_busy_receiver_is_waited_for() {
        let mut transfers = transfers();
        start(&mut transfers, at(0));
        let failed_at = (0..1000).find(|second| {
            transfers.on_held(at(*second), PEER, 0, 0);
            pump(&mut transfers, at(*second)).1
        });
        std::assert_matches!(failed_at, Some(600..620));
    }

    /// On a link where a chunk takes three seconds, the transfer completes, and few chunks are sent
    /// twice.
    #[test]
    fn a_slow_transfer_is_not_given_up() {
        let (mut transfers, mut sent) = (transfers(), 0);
        start(&mut transfers, at(0));
        for second in 0..300 {
            if second % 3 == 0 {
                transfers.on_held(at(second), PEER, 0, second / 3);
            }
            let (chunks, failed) = pump(&mut transfers, at(second));
            assert!(!failed, "after {second} s");
            sent += chunks.len();
        }
        assert!((100..110).contains(&sent), "{sent}");
    }
}
