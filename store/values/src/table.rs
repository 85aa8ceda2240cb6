//! The list of sealed runs, as a snapshot holds it.
//!
//! ```text
//! segments: count, (number) · runs: count, (segment's number, offset, blocks: count, (block))
//! block: rise of the last main revision · last sub revision · stored length · plain length
//! ```
//!
//! Numbers are varints. The input is not trusted.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use synod_core::Index;
use synod_core::wire::{Reader, put_u64};

use crate::Rev;
use crate::files::Files;
use crate::run::{Block, Run, Sealed};
use crate::segment::{Segment, damaged, within};
use crate::values::Values;

/// The encoded list of a state's sealed runs.
#[derive(Clone, Debug)]
pub struct Table(pub Bytes);

impl Values {
    /// Lists the sealed runs for the snapshot at `at`, whose file must exist already, and keeps
    /// their segments as long as it does. Also returns the last revision in them; the snapshot
    /// itself must hold the values of later ones.
    #[must_use]
    pub fn table_for(&self, at: Index) -> Option<(Table, Rev)> {
        let files = self.files.as_ref().filter(|files| files.are_linked())?;
        let runs: Vec<&Sealed> = self.sealed_runs().iter().filter_map(|run| run.sealed()).collect();
        let segments: BTreeSet<u64> = runs.iter().map(|run| run.segment.number).collect();
        files.keep_for(at, segments.iter().copied());
        self.note_reliance(files, at);
        let (mut out, mut last) = (BytesMut::new(), Rev::default());
        put_u64(&mut out, segments.len() as u64);
        segments.iter().for_each(|number| put_u64(&mut out, *number));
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
                (last, start) = (block.last, block.end);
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
        files.keep_for(at, segments(&mut Reader::new(self.0.clone()))?);
        Ok(())
    }

    /// Opens the runs; also returns the last revision in them.
    ///
    /// # Errors
    /// If the table is malformed, or a segment is missing or too short.
    pub fn open(&self, files: &Arc<Files>) -> io::Result<(Values, Rev)> {
        let mut from = Reader::new(self.0.clone());
        let open = |number| files.segment(number).map(|segment| (number, segment));
        let segments: BTreeMap<_, _> =
            segments(&mut from)?.into_iter().map(open).collect::<io::Result<_>>()?;
        let (mut runs, mut last) = (Vec::new(), Rev::default());
        for _ in 0..number(&mut from)? {
            let segment = segments.get(&number(&mut from)?).ok_or_else(malformed)?;
            runs.push(Arc::new(Run::found(run(&mut from, segment, &mut last)?)));
        }
        let mut values = Values::new(Some(files.clone()));
        values.set_runs(runs);
        Ok((values, last))
    }
}

fn malformed() -> io::Error {
    damaged("snapshot: its list of value files is malformed")
}

fn number(from: &mut Reader) -> io::Result<u64> {
    from.u64("a number").map_err(|_| malformed())
}

fn short(from: &mut Reader) -> io::Result<u32> {
    u32::try_from(number(from)?).map_err(|_| malformed())
}

fn segments(from: &mut Reader) -> io::Result<Vec<u64>> {
    (0..number(from)?).map(|_| number(from)).collect()
}

/// Reads a run whose revisions follow `last`.
fn run(from: &mut Reader, segment: &Arc<Segment>, last: &mut Rev) -> io::Result<Sealed> {
    let (offset, mut blocks, mut end) = (number(from)?, Vec::new(), 0u32);
    for _ in 0..number(from)? {
        let main = last.main.checked_add_unsigned(number(from)?).ok_or_else(malformed)?;
        let rev = Rev { main, sub: short(from)? };
        end = end.checked_add(short(from)?).filter(|_| rev > *last).ok_or_else(malformed)?;
        blocks.push(Block { last: rev, end, plain_bytes: short(from)? });
        *last = rev;
    }
    let needed =
        offset.checked_add(end.into()).filter(|_| !blocks.is_empty()).ok_or_else(malformed)?;
    if segment.length() < needed {
        let what = format!(
            "it was truncated to {} bytes; the snapshot needs at least {needed}",
            segment.length()
        );
        return Err(within(&segment.path, &damaged(what)));
    }
    Ok(Sealed { segment: segment.clone(), offset, blocks: blocks.into() })
}
