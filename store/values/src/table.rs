//! The *table* in a snapshot: where in the segment files the state's long values are. It lists the
//! sealed runs, which are sequences of blocks that are durable in one segment.
//!
//! ```text
//! segments: count, (number) · runs: count, (segment's number, offset, blocks: count, (block))
//! block: rise of the last main revision · last sub revision · stored length · plain length
//! ```
//!
//! Numbers are varints, and parentheses mark a repeated element. A block stores the main revision
//! of its last value as the difference from the previous block's. The input is not trusted.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::{Bytes, BytesMut};
use synod_core::Index;
use synod_core::wire::{Reader, put_u64};

use crate::Rev;
use crate::files::{Files, NamedRuns};
use crate::run::{Block, BlockRun, RunLocation};
use crate::segment::{Segment, damaged, with_path};
use crate::values::Values;

/// The encoded list of a state's sealed runs.
#[derive(Clone, Debug)]
pub struct Table(pub Bytes);

impl Values {
    /// Lists the sealed runs for the snapshot at `at`, whose file must exist already, and keeps
    /// their segments as long as that file exists. Also returns the last revision in the runs; the
    /// snapshot itself must hold the values of later revisions. `None` if the snapshot must hold
    /// all values, because no run is sealed or the store does not link snapshots to files.
    ///
    /// A sweep forgets every snapshot that has no file. If the file were created after this call, a
    /// sweep in between would leave the snapshot's segments unprotected.
    #[must_use]
    pub fn table_for(&self, at: Index) -> Option<(Table, Rev)> {
        let files = self.files.as_ref().filter(|files| files.are_linked())?;
        let runs: Vec<&RunLocation> =
            self.sealed_runs().iter().filter_map(|run| run.sealed()).collect();
        let mut named = NamedRuns::new();
        for run in &runs {
            named.entry(run.segment.number).or_default().push(run.range());
        }
        let segments: Vec<u64> = named.keys().copied().collect();
        files.keep_for(at, named);
        self.note_reliance(files, at);

        let mut out = BytesMut::new();
        let mut last = Rev::default();
        put_u64(&mut out, segments.len() as u64);
        for number in &segments {
            put_u64(&mut out, *number);
        }
        put_u64(&mut out, runs.len() as u64);
        for run in &runs {
            for number in [run.segment.number, run.offset, run.blocks.len() as u64] {
                put_u64(&mut out, number);
            }
            let mut start = 0;
            for block in &run.blocks {
                assert!(
                    block.last > last,
                    "a table that is written can be read: its revisions ascend"
                );
                put_u64(&mut out, (block.last.main - last.main) as u64);
                for number in [block.last.sub, block.end - start, block.plain_bytes] {
                    put_u64(&mut out, number.into());
                }
                last = block.last;
                start = block.end;
            }
        }
        (!runs.is_empty()).then(|| (Table(out.freeze()), last))
    }
}

impl Table {
    /// Keeps the segments of the snapshot at `at`, which an earlier process has written, as long as
    /// it exists.
    ///
    /// # Errors
    /// If the table is malformed.
    pub fn announce(&self, at: Index, files: &Files) -> io::Result<()> {
        let mut from = Reader::new(self.0.clone());
        let mut named: NamedRuns =
            read_segments(&mut from)?.into_iter().map(|number| (number, Vec::new())).collect();
        let mut last = Rev::default();
        for _ in 0..read_u64(&mut from)? {
            let runs = named.get_mut(&read_u64(&mut from)?).ok_or_else(malformed)?;
            runs.push(read_run(&mut from, &mut last)?.0);
        }
        files.keep_for(at, named);
        Ok(())
    }

    /// Opens the runs; also returns the last revision in them.
    ///
    /// # Errors
    /// If the table is malformed, or a segment is missing or too short and the files
    /// [rely on no peers](Files::rely_on_peers).
    pub fn open(&self, files: &Arc<Files>) -> io::Result<(Values, Rev)> {
        let mut from = Reader::new(self.0.clone());
        let mut segments = BTreeMap::new();
        for number in read_segments(&mut from)? {
            segments.insert(number, files.named_segment(number)?);
        }
        let mut runs = Vec::new();
        let mut last = Rev::default();
        for _ in 0..read_u64(&mut from)? {
            let segment = segments.get(&read_u64(&mut from)?).ok_or_else(malformed)?;
            let (bytes, blocks) = read_run(&mut from, &mut last)?;
            check_length(files, segment, bytes.end)?;
            let location = RunLocation { segment: segment.clone(), offset: bytes.start, blocks };
            runs.push(Arc::new(BlockRun::on_disk(location)));
        }
        let mut values = Values::new(Some(files.clone()));
        values.set_runs(runs);
        Ok((values, last))
    }
}

fn malformed() -> io::Error {
    damaged("snapshot: its list of value files is malformed")
}

fn read_u64(from: &mut Reader) -> io::Result<u64> {
    from.u64("a number").map_err(|_| malformed())
}

fn read_u32(from: &mut Reader) -> io::Result<u32> {
    u32::try_from(read_u64(from)?).map_err(|_| malformed())
}

fn read_segments(from: &mut Reader) -> io::Result<Vec<u64>> {
    (0..read_u64(from)?).map(|_| read_u64(from)).collect()
}

/// Reads a run whose revisions follow `last`, and advances `last`. Returns the run's bytes in its
/// segment, and its blocks. It checks everything that a run asserts of them, so that a damaged table
/// causes an error and not a panic.
fn read_run(from: &mut Reader, last: &mut Rev) -> io::Result<(Range<u64>, Box<[Block]>)> {
    let offset = read_u64(from)?;
    let mut blocks = Vec::new();
    let mut end = 0u32;
    for _ in 0..read_u64(from)? {
        let main = last.main.checked_add_unsigned(read_u64(from)?).ok_or_else(malformed)?;
        let rev = Rev { main, sub: read_u32(from)? };
        if rev <= *last {
            return Err(malformed());
        }
        end = end.checked_add(read_u32(from)?).ok_or_else(malformed)?;
        blocks.push(Block { last: rev, end, plain_bytes: read_u32(from)? });
        *last = rev;
    }
    if blocks.is_empty() {
        return Err(malformed());
    }
    let needed = offset.checked_add(end.into()).ok_or_else(malformed)?;
    Ok((offset..needed, blocks.into()))
}

/// Checks that a segment has `needed` bytes. If peers can supply the rest, it is only marked.
fn check_length(files: &Files, segment: &Segment, needed: u64) -> io::Result<()> {
    let length = segment.length();
    if length >= needed {
        return Ok(());
    }
    let what = format!("it was truncated to {length} bytes; the snapshot needs at least {needed}");
    let error = with_path(&segment.path, &damaged(what));
    if !files.has_peers.load(Relaxed) {
        return Err(error);
    }
    if !segment.is_damaged() {
        tracing::error!(%error, "a file of values is damaged; repairing it from the peers");
    }
    segment.mark_as_lost();
    segment.length.store(needed, Relaxed);
    Ok(())
}
