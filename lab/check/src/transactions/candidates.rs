//! Narrows down the writers that an ambiguous read may have seen, by real time.
//!
//! A value may have a writer in every tenth transaction, but only those that are concurrent with a
//! fault can repair it. Without this index, each fault would take a pass over them all.

use super::facts::{Facts, INITIAL};
use super::rows::Rows;
use crate::history::{History, Time};

/// A transaction is *bounded* if it must respect real time, and its outcome is known.
pub(super) struct Candidates<'a> {
    history: &'a History,
    facts: &'a Facts,
    /// For each transaction, whether it must respect real time. It is empty if none must.
    in_time: &'a [bool],
    /// For each transaction, the latest completion of a bounded one up to it.
    latest_completion: Vec<Time>,
    /// The rows of [`Facts::open_writers`], without the bounded transactions.
    unbounded: Rows<u32>,
}

impl<'a> Candidates<'a> {
    pub(super) fn new(history: &'a History, facts: &'a Facts, in_time: &'a [bool]) -> Self {
        // `INITIAL` is beyond the end of `in_time`, and so is not bounded.
        let is_bounded =
            |one: u32| in_time.get(one as usize) == Some(&true) && !facts.is_unknown[one as usize];
        let mut latest = Time::MIN;
        let mut latest_completion = Vec::with_capacity(facts.len());
        for transaction in 0..facts.len() as u32 {
            if is_bounded(transaction) {
                latest = latest.max(facts.operation(history, transaction).completed);
            }
            latest_completion.push(latest);
        }
        let rows = facts.open_writers.len();
        let unbounded = (0..rows as u32).flat_map(|row| {
            let writers = facts.open_writers.row(row).iter();
            writers.filter(|&&writer| !is_bounded(writer)).map(move |&writer| (row, writer))
        });
        let unbounded = Rows::new(rows, unbounded);
        Candidates { history, facts, in_time, latest_completion, unbounded }
    }

    /// The writers in a row of [`Facts::open_writers`], without most of those that real time puts
    /// before `seen` or after `reader`.
    pub(super) fn between(&self, row: u32, seen: u32, reader: u32) -> Vec<u32> {
        let timed = |one: u32| {
            let is_in_time = self.in_time.get(one as usize) == Some(&true);
            is_in_time.then(|| self.facts.operation(self.history, one))
        };
        let writers = self.facts.open_writers.row(row);
        let writers = writers.strip_suffix(&[INITIAL]).unwrap_or(writers);
        let begin = timed(seen).map_or(0, |seen| {
            writers.partition_point(|&one| self.latest_completion[one as usize] < seen.invoked)
        });
        let end = timed(reader).map_or(writers.len(), |reader| {
            let invoked = |one: u32| self.facts.operation(self.history, one).invoked;
            writers.partition_point(|&one| invoked(one) <= reader.completed)
        });
        let near = &writers[begin.min(end)..end];
        let is_far =
            |one: &&u32| near.first().is_none_or(|first| *one < first) || Some(*one) > near.last();
        near.iter().chain(self.unbounded.row(row).iter().filter(is_far)).copied().collect()
    }
}
