//! Recovery: reads a data folder after a planned stop or a crash.
//!
//! # The rule
//!
//! A batch is written only when the batch before it is durable ([`crate::segment`]). So, where the
//! log cannot be read on at sequence number `s`:
//!
//! 1. **A valid batch or segment header that begins after `s` follows: damage.** The unreadable
//!    records had been durable. They are never skipped and never forgotten (Alagappan et al.,
//!    *Protocol-Aware Recovery for Consensus-Based Storage*, FAST 2018).
//! 2. **One that begins with exactly `s` follows: nothing is lost.** The unreadable part held no
//!    record: it is padding, or a batch that was torn before the log was opened the last time.
//! 3. **Nothing valid follows, and something is missing as a cut-off write leaves it** (zeros: see
//!    `could_be_torn`): **a torn tail.** The batch was never acknowledged and is dropped as a
//!    whole.
//! 4. **Nothing valid follows, and nothing is missing, or there is data that belongs elsewhere:
//!    damage.** The batch was whole once.
//!
//! Only the very last batch of the log remains undecided: if it was durable, and then whole sectors
//! of it turned back into zeros (a write that the disk confirmed and never made, a stale read),
//! rule 3 takes it for torn. [`Log::mark`](crate::Log::mark) closes this gap: a mark, written in a
//! page of its own when the log is idle, makes rule 1 hold for that batch, too.
//!
//! Zeros can also replace the end of the log together with its mark. Nothing in the log shows that,
//! so the caller passes what it knows from elsewhere
//! ([`LogOptions::synced_before`](crate::LogOptions)).
//!
//! Two more facts are checked by length: the last segment has its full capacity, and a segment with
//! a successor ends with its last batch. So a log whose last file was truncated, or whose last
//! files are missing, is damaged, too. Zeros after the last segment's batches are the end of the
//! log, however many there are: nothing was ever written there. (A file system may have grown the
//! file before a crash.) In a file shorter than its capacity, one page of them proves the same.
//!
//! (tidy: long because what is torn and what is damage is one judgement, and is read as one.)

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::repair::{Condition, Salvage};
use synod_core::{AnyRecord, Index, ProtocolType, Recovered, WireError};

use crate::disk::{Disk, DiskFile};
use crate::error::{Damage, LogError};
use crate::mutants::Mutant;
use crate::names::{self, Contents};
use crate::segment::{
    BATCH_HEADER_BYTES, BadHeader, BatchHeader, FORMAT_VERSION, HEADER_BYTES, Header, Identity,
    Kind, NUMBER_MAX, PAGE_BYTES, body, could_be_torn, data_end, find_batch, find_misplaced,
    is_whole, is_zero, split_body,
};
use crate::snapshot_file::SnapshotFile;
use crate::window::Window;

/// The contents of a data folder.
#[derive(Debug, Default)]
pub struct Recovery {
    /// Every record since the last checkpoint, in order, the checkpoint's own first. For a damaged
    /// log, see [`Salvage`].
    pub records: Vec<Bytes>,
    /// The snapshot that the last checkpoint names. The records apply on top of it.
    pub snapshot: Option<SnapshotFile>,
    /// The last position that the state machine is known to have applied
    /// ([`Log::note_applied`](crate::Log::note_applied)).
    pub applied: Index,
    /// Saved snapshots that no checkpoint names yet. They are not used, because the records still
    /// hold all their changes. The next checkpoint deletes them.
    pub unused_snapshots: Vec<Index>,
    /// The batch that was being written when the power failed, if any. No part of it was ever
    /// acknowledged.
    pub torn: Option<TornTail>,
    /// Whether the files are damaged; only with [`OnDamage::Salvage`](crate::OnDamage).
    pub condition: Condition<Bytes>,
    /// The folder held no log: the member is new, or its disk was wiped. The caller must tell
    /// which: a member that has voted must not come back without its votes.
    pub fresh: bool,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

impl Recovery {
    /// The decoded records, and their snapshot. `applied` is what the caller knows from elsewhere.
    ///
    /// # Errors
    /// The number of the first record that cannot be decoded, and why.
    pub fn decode(
        self,
        protocol: &ProtocolType,
        applied: Index,
    ) -> Result<Recovered<AnyRecord>, (usize, WireError)> {
        let decode = |records: Vec<Bytes>| -> Result<Vec<AnyRecord>, _> {
            let one =
                |(number, bytes)| (protocol.decode_record)(bytes).map_err(|error| (number, error));
            records.into_iter().enumerate().map(one).collect()
        };
        let condition = match self.condition {
            Condition::Unrepairable => Condition::Unrepairable,
            Condition::Intact => Condition::Intact,
            Condition::Damaged(Salvage { cause, outline, is_complete, others }) => {
                Condition::Damaged(Salvage { cause, outline, is_complete, others: decode(others)? })
            }
        };
        let snapshot = self.snapshot.map(|snapshot| snapshot.to_ref());
        Ok(Recovered {
            records: decode(self.records)?,
            snapshot,
            applied: self.applied.max(applied),
            condition,
        })
    }
}

/// A batch that was dropped because its write had not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The file.
    pub file: String,
    /// The offset of the batch.
    pub offset: u64,
    /// The number of bytes from there to the last one that is not zero.
    pub bytes: u64,
}

/// The result of recovery for [`Log`](crate::Log).
pub(crate) struct OpenedLog {
    pub(crate) recovery: Recovery,
    /// The live segments, ascending.
    pub(crate) segments: Vec<u64>,
    pub(crate) last: Option<LastSegment>,
    /// The sequence number of the next record.
    pub(crate) next: u64,
    /// Files that are no longer needed.
    pub(crate) obsolete: Vec<String>,
}

/// The last segment of the log.
pub(crate) struct LastSegment {
    pub(crate) header: Header,
    pub(crate) file: Box<dyn DiskFile>,
    /// The end of its last valid batch.
    pub(crate) end: u64,
    /// The end of its last byte that is not zero.
    pub(crate) data_end: u64,
    /// How long the file is.
    pub(crate) length: u64,
}

/// Reads the folder without changing it. Passes the snapshot to `ahead` before it reads the
/// records.
pub(crate) fn recover(
    disk: &Arc<dyn Disk>,
    identity: Identity,
    synced_before: u64,
    ahead: impl FnOnce(&SnapshotFile),
) -> Result<OpenedLog, LogError> {
    let folder = disk.path("");
    let contents = names::list(&**disk)?;
    if contents.segments.is_empty() {
        if let Some(newest) = contents.snapshots.last() {
            return Err(LogError::MissingLog { folder, snapshot: names::snapshot(*newest) });
        }
        let recovery = Recovery { fresh: true, ..Recovery::default() };
        let obsolete = contents.temporaries;
        return Ok(OpenedLog { recovery, segments: Vec::new(), last: None, next: 1, obsolete });
    }
    let mut reader = Reader::new(disk.as_ref(), identity);
    let live = reader.live_segments(&contents.segments)?;
    let base = live[0].header;
    let at = Index(base.checkpoint.map_or(0, |checkpoint| checkpoint.snapshot));
    if at > Index::ZERO {
        let snapshot = open_snapshot(disk, identity, at, &contents)?;
        ahead(&snapshot);
        reader.recovery.snapshot = Some(snapshot);
    }
    use_blocks_again();
    let mut last = None;
    let segments: Vec<u64> = live.iter().map(|segment| segment.header.number).collect();
    let mut live = live.into_iter().peekable();
    while let Some(segment) = live.next() {
        let following = live.peek().map(|segment| segment.header);
        last = Some(reader.read_segment(segment, following.as_ref())?);
    }
    let next = reader.expected;
    if let Some(last) =
        last.as_ref().filter(|_| next < synced_before && !Mutant::LogTrustsZeroedEnd.is_on())
    {
        let what = format!(
            "the log ends here, but the file `applied` shows that it was synced up to record {}; if this directory is a \
             copy of a running member's, delete that file to start with the rest",
            synced_before - 1
        );
        reader.damaged(
            &disk.path(&names::segment(last.header.number)),
            last.end as usize,
            None,
            what,
        )?;
    }
    if next > NUMBER_MAX / 2 {
        // Far below the largest possible number, so that additions elsewhere cannot overflow.
        let file = disk.path(&names::segment(*segments.last().unwrap_or(&0)));
        let what = format!("it claims to hold record {next}, which is out of range");
        let damage = Damage { file, offset: 0, from_sequence: 0, to_sequence: None, what };
        return Err(LogError::Damaged(damage));
    }
    let mut recovery = reader.recovery;
    recovery.unused_snapshots =
        contents.snapshots.iter().copied().filter(|other| *other > at).collect();
    let obsolete = contents.temporaries.into_iter();
    let obsolete = obsolete
        .chain(contents.segments.iter().filter(|n| **n < base.number).map(|n| names::segment(*n)));
    let obsolete =
        obsolete.chain(contents.snapshots.iter().filter(|i| **i < at).map(|i| names::snapshot(*i)));
    Ok(OpenedLog { recovery, segments, last, next, obsolete: obsolete.collect() })
}

/// Makes the allocator reuse large blocks. Batches are large and are freed one by one as they are
/// applied; the store should grow into that memory instead of touching new pages. glibc maps each
/// large block separately, but only those above the largest such block that was freed before
/// (mallopt(3), `M_MMAP_THRESHOLD`); other allocators lose nothing.
fn use_blocks_again() {
    const BLOCK_BYTES: usize = 16 << 20;
    // Keeps the compiler from removing the unused allocation.
    drop(std::hint::black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
}

fn open_snapshot(
    disk: &Arc<dyn Disk>,
    identity: Identity,
    at: Index,
    contents: &Contents,
) -> Result<SnapshotFile, LogError> {
    if contents.snapshots.binary_search(&at).is_err() {
        let others: Vec<String> =
            contents.snapshots.iter().map(|at| names::snapshot(*at)).collect();
        let others = if others.is_empty() {
            String::new()
        } else {
            format!(" (found {})", others.join(", "))
        };
        return Err(LogError::MissingSnapshot { file: disk.path(&names::snapshot(at)), others });
    }
    SnapshotFile::open(disk, identity.cluster, at)
}

/// A live segment of the log.
struct Segment {
    header: Header,
    file: Box<dyn DiskFile>,
    length: u64,
}

struct Reader<'a> {
    disk: &'a dyn Disk,
    identity: Identity,
    recovery: Recovery,
    /// The sequence number of the next record.
    expected: u64,
    buffer: Vec<u8>,
}

impl<'a> Reader<'a> {
    fn new(disk: &'a dyn Disk, identity: Identity) -> Self {
        let recovery = Recovery::default();
        Reader { disk, identity, recovery, expected: 1, buffer: Vec::new() }
    }

    /// Returns the live segments: from the newest one that begins with a checkpoint, or from the
    /// first, to the last.
    fn live_segments(&mut self, numbers: &[u64]) -> Result<Vec<Segment>, LogError> {
        let mut live: Vec<Segment> = Vec::new();
        for &number in numbers.iter().rev() {
            if let Some(later) = live.last()
                && later.header.number != number + 1
            {
                return Err(self.missing(later.header.number - 1));
            }
            let segment = self.open_segment(number, live.is_empty())?;
            let is_base = segment.header.checkpoint.is_some();
            live.push(segment);
            if is_base {
                break;
            }
        }
        let base = live.last().expect("the caller saw at least one").header;
        if base.checkpoint.is_none() && base.number != 1 {
            return Err(self.missing(base.number - 1));
        }
        self.expected = base.first;
        live.reverse();
        Ok(live)
    }

    fn missing(&self, number: u64) -> LogError {
        LogError::MissingSegment { file: self.disk.path(&names::segment(number)) }
    }

    fn open_segment(&mut self, number: u64, is_last: bool) -> Result<Segment, LogError> {
        let name = names::segment(number);
        let path = self.disk.path(&name);
        let failed = |action| {
            let path = path.clone();
            move |error| LogError::io(action, path, error)
        };
        let file = self.disk.open(&name).map_err(failed("opening"))?;
        let length = file.length().map_err(failed("reading the length"))?;
        // A file is renamed only when its header is durable, so a header cannot be torn.
        let rotten = |what: String| {
            let (file, from_sequence) = (path.clone(), 0);
            LogError::Damaged(Damage { file, offset: 0, from_sequence, to_sequence: None, what })
        };
        if length < HEADER_BYTES as u64 {
            return Err(rotten(format!(
                "the file has {length} bytes, its header alone has {HEADER_BYTES}"
            )));
        }
        let mut bytes = [0; HEADER_BYTES];
        file.read_at(0, &mut bytes).map_err(failed("reading"))?;
        let header = match Header::decode(&bytes) {
            Ok(header) => header,
            Err(BadHeader::Rotten(what)) => return Err(rotten(what.to_owned())),
            Err(BadHeader::Newer(found)) => {
                return Err(LogError::NewerFormat { file: path, found, known: FORMAT_VERSION });
            }
        };
        let (found, expected) = (header.identity, self.identity);
        if found.cluster != expected.cluster {
            let (found, expected) = (found.cluster, expected.cluster);
            return Err(LogError::WrongCluster { file: path, found, expected });
        }
        if found.node != expected.node {
            let (found, expected) = (found.node.0, expected.node.0);
            return Err(LogError::WrongNode { file: path, found, expected });
        }
        if header.number != number {
            return Err(LogError::Misnamed { file: path, found: header.number });
        }
        if header.number > NUMBER_MAX || header.first > NUMBER_MAX {
            return Err(rotten("its number is out of range".to_owned()));
        }
        if length > header.capacity {
            let (made, whole) = (
                header.capacity.max(HEADER_BYTES as u64),
                usize::try_from(length).unwrap_or(usize::MAX),
            );
            let mut window = Window::new(&*file, whole, std::mem::take(&mut self.buffer));
            let is_end =
                is_last && window.is_zero_from(made as usize).map_err(failed("reading"))?;
            self.buffer = window.into_buffer();
            if !is_end {
                let what =
                    format!("it has {length} bytes, but was created with {}", header.capacity);
                let damage =
                    Damage { file: path, offset: made, from_sequence: 0, to_sequence: None, what };
                return Err(LogError::Damaged(damage));
            }
        }
        Ok(Segment { header, file, length })
    }

    /// Reads the records of one segment. `following` is the header of the next segment.
    fn read_segment(
        &mut self,
        segment: Segment,
        following: Option<&Header>,
    ) -> Result<LastSegment, LogError> {
        let Segment { header, file, length: whole } = segment;
        let path = self.disk.path(&names::segment(header.number));
        let failed = |error| LogError::io("reading", path.clone(), error);
        // The rest is zero.
        let length = usize::try_from(whole.min(header.capacity)).unwrap_or(usize::MAX);
        if following.is_none() {
            // After a process was killed, its last writes may be readable from the page cache
            // without being durable, even after a failed sync. Only the last batch can be: none is
            // written before the previous one is synced.
            let last = self.last_batch(&header, &*file, length).map_err(failed)?;
            file.settle(last).map_err(|error| LogError::io("syncing", path.clone(), error))?;
        }
        let (mut at, is_all) = self.read_sound(&header, &*file, length).map_err(failed)?;
        let (mut bytes, mut end) = (Vec::new(), at);
        if !is_all {
            bytes.try_reserve_exact(length).map_err(|error| failed(error.into()))?;
            bytes.resize(length, 0);
            file.read_at(0, &mut bytes).map_err(failed)?;
            end = data_end(&bytes);
            at = self.read_on(&header, &path, &bytes[..], at, end)?;
        }
        let ending =
            Ending { path: &path, bytes: &bytes, length, at, data_end: end, header: &header };
        self.end_segment(&ending, following)?;
        Ok(LastSegment { header, file, end: at as u64, data_end: end as u64, length: whole })
    }

    /// The offset of a segment's last batch.
    fn last_batch(
        &mut self,
        header: &Header,
        file: &dyn DiskFile,
        length: usize,
    ) -> io::Result<u64> {
        let mut window = Window::new(file, length, std::mem::take(&mut self.buffer));
        let (mut last, mut at) = (HEADER_BYTES, HEADER_BYTES);
        while let Some((found, batch)) = window.batch(at, header.salt())? {
            last = found;
            at = found.saturating_add(batch.bytes());
        }
        self.buffer = window.into_buffer();
        Ok(last as u64)
    }

    /// Reads batches while each is valid and follows the previous one. Returns where that ends, and
    /// whether nothing follows.
    fn read_sound(
        &mut self,
        header: &Header,
        file: &dyn DiskFile,
        length: usize,
    ) -> io::Result<(usize, bool)> {
        let mut window = Window::new(file, length, std::mem::take(&mut self.buffer));
        let mut at = HEADER_BYTES;
        while let Some((found, batch)) = window.batch(at, header.salt())?
            && self.is_next(header, found, &batch)
            && let Some(body) =
                window.copy(found + BATCH_HEADER_BYTES, batch.body.bytes as usize)?
            && self.take(&body, &batch).is_some()
        {
            at = found + batch.bytes();
        }
        let is_all = window.is_zero_from(at)?;
        self.buffer = window.into_buffer();
        Ok((at, is_all))
    }

    /// Continues after an invalid place, and skips what cannot be read. Returns the end of the last
    /// valid batch.
    fn read_on(
        &mut self,
        header: &Header,
        path: &str,
        bytes: &[u8],
        mut at: usize,
        data_end: usize,
    ) -> Result<usize, LogError> {
        let salt = header.salt();
        // Each iteration reads a batch, or skips unreadable bytes, or finds the end.
        loop {
            let batch = BatchHeader::decode(bytes, at, salt)
                .filter(|batch| self.is_next(header, at, batch));
            if let Some(batch) = batch
                && let Some(body) = body(bytes, at, &batch)
                && self.take(&Bytes::copy_from_slice(body), &batch).is_some()
            {
                at += batch.bytes();
                continue;
            }
            // A valid header alone proves that all earlier records were durable; to continue
            // *without* a loss the batch must be whole.
            let expected = self.expected;
            let found = find_batch(&bytes[..data_end], at + 1, salt, |found_at, found| {
                let is_whole =
                    || body(bytes, found_at, found).is_some_and(|body| is_whole(body, found));
                found.records.first > expected || found.records.first == expected && is_whole()
            });
            let Some((found_at, found)) = found else { return Ok(at) };
            if found.records.first > self.expected || (at as u64) < header.batches_at() {
                let what = format!(
                    "it does not match its checksum, and a later write at offset {found_at} proves that \
                     it was once complete"
                );
                self.damaged(path, at, Some(found.records.first), what)?;
                self.expected = found.records.first;
            } else if !is_zero(&bytes[at..found_at]) {
                let bytes = found_at - at;
                let what =
                    format!("{path}: {bytes} unreadable bytes at offset {at} held no record");
                self.recovery.warnings.push(what);
            }
            at = found_at;
        }
    }

    /// Whether this batch, at `at`, is the expected one.
    fn is_next(&self, header: &Header, at: usize, batch: &BatchHeader) -> bool {
        let in_checkpoint = (at as u64) < header.batches_at();
        batch.records.first == self.expected && in_checkpoint == (batch.kind == Kind::Checkpoint)
    }

    /// Reads the records of a batch, if it is whole. They get memory of their own, so that a record
    /// does not keep a whole segment in memory.
    fn take(&mut self, body: &Bytes, batch: &BatchHeader) -> Option<()> {
        if !is_whole(body, batch) {
            return None;
        }
        if Mutant::LogDamageIsTorn.is_on() && self.recovery.torn.is_some() {
            self.expected = batch.records.next();
            return Some(());
        }
        let records = &mut self.recovery.records;
        let before = records.len();
        let Some(applied) = split_body(body, batch.records.count, records) else {
            records.truncate(before);
            return None;
        };
        self.recovery.applied = self.recovery.applied.max(applied);
        self.expected = batch.records.next();
        Some(())
    }

    /// Classifies the data after the last valid batch of a segment.
    fn end_segment(
        &mut self,
        end: &Ending<'_>,
        following: Option<&Header>,
    ) -> Result<(), LogError> {
        let Ending { path, bytes, length, at, data_end, header } = *end;
        let nothing_left = at >= data_end;
        if (at as u64) < header.batches_at() {
            let what = "the checkpoint that the segment begins with cannot be read".to_owned();
            self.damaged(path, at, following.map(|following| following.first), what)?;
        }
        if let Some(following) = following {
            if following.first != self.expected {
                let (next, first) = (names::segment(following.number), following.first);
                let what = if nothing_left {
                    format!(
                        "records are missing: it ends before sequence {}, and {next} begins with {first}",
                        self.expected
                    )
                } else {
                    format!(
                        "it does not match its checksum, and the later segment {next} proves that it was once complete"
                    )
                };
                self.damaged(path, at, Some(first), what)?;
                self.expected = first;
            }
            return Ok(());
        }
        if (length as u64) < header.capacity && length - at.max(data_end) < PAGE_BYTES {
            let what = format!(
                "it has {length} bytes, but the last segment of a log has {}: it was truncated, or later \
                 segments are missing",
                header.capacity
            );
            return self.damaged(path, at, None, what);
        }
        if nothing_left {
            return Ok(());
        }
        if let Some((found, belongs)) = find_misplaced(bytes, at..data_end, header.salt())
            && !Mutant::LogMisplacedIsTorn.is_on()
        {
            let what = format!(
                "data written to offset {belongs} is at offset {found}: the disk wrote it to the wrong place"
            );
            return self.damaged(path, at, None, what);
        }
        if could_be_torn(bytes, at, header.salt()) && !Mutant::LogTornIsDamage.is_on() {
            let bytes = (data_end - at) as u64;
            self.recovery.torn = Some(TornTail { file: path.to_owned(), offset: at as u64, bytes });
            self.recovery.warnings.push(format!(
                "{path}: the last write, {bytes} bytes at offset {at}, had not finished when the member \
                 stopped; none of it was acknowledged, and it is dropped"
            ));
            return Ok(());
        }
        let what = "it does not match its checksum, and the damage does not look like a torn write";
        self.damaged(path, at, None, what.to_owned())
    }

    /// Refuses the damage.
    fn damaged(
        &mut self,
        path: &str,
        offset: usize,
        to_sequence: Option<u64>,
        what: String,
    ) -> Result<(), LogError> {
        if Mutant::LogDamageIsTorn.is_on() {
            let file = path.to_owned();
            self.recovery.torn = Some(TornTail { file, offset: offset as u64, bytes: 0 });
            return Ok(());
        }
        let (file, from_sequence) = (path.to_owned(), self.expected);
        Err(LogError::Damaged(Damage {
            file,
            offset: offset as u64,
            from_sequence,
            to_sequence,
            what,
        }))
    }
}

/// The place where reading a segment stopped.
struct Ending<'a> {
    path: &'a str,
    /// The whole segment; empty if only zeros follow what was read.
    bytes: &'a [u8],
    length: usize,
    /// The end of the last valid batch.
    at: usize,
    /// The end of the last byte that is not zero.
    data_end: usize,
    header: &'a Header,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use synod_core::NodeId;

    use super::*;
    use crate::log::{Log, LogOptions, OnDamage};
    use crate::segment::{BATCH_HEADER_BYTES, Checkpoint, Run, seal_batch};
    use crate::sim_disk::SimDisk;

    const IDENTITY: Identity = Identity { cluster: 2, node: NodeId(1) };

    /// The claims of a batch in a forged segment, and its distance from the previous one.
    type Claim = (u8, u64, u32, Vec<u8>, usize);

    fn number() -> impl Strategy<Value = u64> {
        prop_oneof![0..20u64, any::<u64>(), Just(NUMBER_MAX), Just(u64::MAX)]
    }

    fn claim() -> impl Strategy<Value = Claim> {
        let body = prop::collection::vec(prop_oneof![0..6u8, any::<u8>()], 0..40);
        (
            1..4u8,
            number(),
            prop_oneof![0..4u32, any::<u32>()],
            body,
            prop_oneof![Just(0usize), 0..90usize],
        )
    }

    /// A segment whose header and batches have valid checksums, but arbitrary contents.
    fn made_up(header: &Header, length: usize, claims: &[Claim]) -> Vec<u8> {
        let mut bytes = vec![0; length];
        let head = header.encode();
        let fits = head.len().min(length);
        bytes[..fits].copy_from_slice(&head[..fits]);
        let mut at = HEADER_BYTES;
        for (kind, first, records, body, gap) in claims {
            at += gap;
            let kind = [Kind::Records, Kind::Checkpoint, Kind::Mark][usize::from(*kind) - 1];
            let mut batch = bytes::BytesMut::zeroed(BATCH_HEADER_BYTES);
            batch.extend_from_slice(body);
            seal_batch(
                &mut batch,
                kind,
                Run { first: *first, count: *records },
                Index::ZERO,
                header.salt(),
                at as u64,
            );
            let Some(place) = bytes.get_mut(at..at + batch.len()) else { break };
            place.copy_from_slice(&batch);
            at += batch.len();
        }
        bytes
    }

    /// A batch that is valid in its place but begins at too high a sequence number does not
    /// continue the log: records are missing before it.
    #[test]
    fn a_gap_between_two_valid_batches_is_damage() {
        let header =
            Header { identity: IDENTITY, number: 1, first: 1, capacity: 400, checkpoint: None };
        let record = [1, 0, 0, 0, 9].to_vec();
        let batch = |first| (1, first, 1, record.clone(), 0);
        for (second, whole) in [(2, true), (3, false), (1, false)] {
            let disk = SimDisk::new(0);
            disk.edit(&names::segment(1), |file| {
                *file = made_up(&header, 400, &[batch(1), batch(second)])
            });
            let opened = Log::open(Arc::new(disk), IDENTITY, LogOptions::default());
            assert_eq!(opened.is_ok(), whole, "sequence {second} behind 1");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 3000, failure_persistence: None, ..ProptestConfig::default() })]

        /// Files with valid checksums and absurd contents (from an attacker, or a bug) give an
        /// error or a log, never a panic or an absurd allocation. A log that opens can be
        /// checkpointed and opened again.
        #[test]
        fn absurd_claims_are_survived(
            segments in prop::collection::vec(
                (1..4u64, number(), number(), prop::option::of((number(), number(), number())),
                 0..700usize, prop::collection::vec(claim(), 0..5)),
                1..3,
            )
        ) {
            let disk = SimDisk::new(0);
            for (number, first, capacity, checkpoint, length, claims) in segments {
                let checkpoint =
                    checkpoint.map(|(snapshot, bytes, records)| Checkpoint { snapshot, bytes, records });
                // Mostly the length is right, so that recovery gets past that check.
                let capacity = if capacity < 10 { capacity } else { length as u64 };
                let header = Header { identity: IDENTITY, number, first, capacity, checkpoint };
                let bytes = made_up(&header, length, &claims);
                disk.edit(&names::segment(number), |file| *file = bytes);
            }
            for on_damage in [OnDamage::Refuse, OnDamage::Salvage] {
                let options = LogOptions { segment_bytes_first: 4096, on_damage, ..LogOptions::default() };
                let Ok((mut log, _)) = Log::open(Arc::new(disk.clone()), IDENTITY, options) else { continue };
                log.checkpoint(Index::ZERO, &[1u64]).expect("nothing is wrong with the disk");
                log.append(&2u64).and_then(|()| log.sync()).expect("nothing is wrong with the disk");
                let (_, found) = Log::open(Arc::new(disk.clone()), IDENTITY, options).expect("it was made anew");
                prop_assert_eq!(found.records, [&[1u8][..], &[2]]);
            }
        }
    }
}
