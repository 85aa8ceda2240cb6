//! Causality among transactions, by vector clocks over sessions, and the order of writes that
//! follows from it.
//!
//! A clock contains the number of known transactions of each session. It is kept only while a
//! direct successor still needs it, so memory is the number of sessions times the number of open
//! transactions. Of a session's writes known to a reader, only the newest matters.

use std::collections::VecDeque;

use super::facts::{Facts, INITIAL};
use super::pairs::{NONE, Pairs};
use super::rows::Rows;
use super::search::SearchOutcome;
use super::short_cycle;
use crate::budget::Budget;
use crate::history::History;

/// How many transactions pass between two looks at the budget.
const LOOK_EVERY: usize = 1024;

/// The causal order of transactions. Numbers from the number of transactions on are helper nodes.
pub(super) struct Causes<'a> {
    facts: &'a Facts,
    /// What comes directly before and after each moment.
    before: Rows<u32>,
    after: Rows<u32>,
    order: Vec<u32>,
}

/// The writers of each key by session: `(place in the session, writer)`, and the range of each
/// session.
struct Writers {
    all: Rows<(u32, u32, u32)>,
    sessions: Rows<(u32, u32, u32)>,
}

impl<'a> Causes<'a> {
    /// From the pairs that make causality; a cycle of them is a contradiction.
    pub(super) fn new(
        facts: &'a Facts,
        moments: u32,
        pairs: &[(u32, u32)],
    ) -> Result<Causes<'a>, SearchOutcome> {
        let after = Rows::new(moments as usize, pairs.iter().copied());
        let before = earlier_of(moments, pairs);
        let mut waiting: Vec<u32> =
            (0..moments).map(|moment| before.row(moment).len() as u32).collect();
        let mut order: Vec<u32> =
            (0..moments).filter(|&moment| waiting[moment as usize] == 0).collect();
        let mut at = 0;
        while let Some(&moment) = order.get(at) {
            at += 1;
            for &later in after.row(moment) {
                waiting[later as usize] -= 1;
                if waiting[later as usize] == 0 {
                    order.push(later);
                }
            }
        }
        if order.len() < moments as usize {
            let left: Vec<u32> =
                (0..moments).filter(|&moment| waiting[moment as usize] > 0).collect();
            let count = facts.len() as u32;
            let mut cycle =
                short_cycle::shortest(moments, pairs, &left, |moment| u32::from(moment < count));
            cycle.retain(|moment| *moment < count);
            return Err(SearchOutcome::Contradiction(cycle));
        }
        Ok(Causes { facts, before, after, order })
    }

    /// Adds for each read what its reader knew and did not read: that is older. `shown`: the
    /// helpers of the lists that each transaction read.
    pub(super) fn check(
        &self,
        history: &History,
        shown: &Rows<(u32, u32)>,
        budget: &Budget<'_>,
        pairs: &mut Pairs,
    ) -> Result<(), SearchOutcome> {
        let facts = self.facts;
        let count = facts.len();
        let (chain, chains) = chains(history, facts);
        let writers = Writers::of(facts, &chain);
        let moments = self.order.len();
        let mut clocks: Vec<Vec<u32>> = vec![Vec::new(); moments];
        let mut needed: Vec<u32> =
            (0..moments as u32).map(|at| self.after.row(at).len() as u32).collect();
        let mut spare: Vec<Vec<u32>> = Vec::new();
        let mut made = 0;
        for (done, &moment) in self.order.iter().enumerate() {
            if done % LOOK_EVERY == 0
                && let Some(limit) = budget.over((done * chains / 16) as u64, 4 * chains * made)
            {
                return Err(SearchOutcome::Exhausted(limit, done));
            }
            let mut clock = spare.pop().unwrap_or_else(|| {
                made += 1;
                Vec::new()
            });
            clock.clear();
            clock.resize(chains, 0);
            for &earlier in self.before.row(moment) {
                let known = &clocks[earlier as usize];
                clock.iter_mut().zip(known).for_each(|(mine, theirs)| *mine = (*mine).max(*theirs));
            }
            if (moment as usize) < count {
                for read in facts.reads.row(moment) {
                    let helper = shown.row(moment).iter().find(|(key, _)| *key == read.key);
                    let seen = match (helper, read.from) {
                        (Some((_, helper)), _) => &clocks[*helper as usize][..],
                        (None, INITIAL) => &[],
                        (None, from) => &clocks[from as usize],
                    };
                    for writer in writers.known(read.key, &clock, seen) {
                        match read.from {
                            INITIAL => {
                                return Err(SearchOutcome::Contradiction(self.way(writer, moment)));
                            }
                            from => pairs.add(writer, from, moment),
                        }
                    }
                }
                let (mine, at) = chain[moment as usize];
                clock[mine as usize] = at + 1;
            }
            clocks[moment as usize] = clock;
            for &earlier in self.before.row(moment).iter().chain([&moment]) {
                let left = &mut needed[earlier as usize];
                if earlier != moment {
                    *left -= 1;
                }
                if *left == 0 {
                    spare.push(std::mem::take(&mut clocks[earlier as usize]));
                }
            }
        }
        Ok(())
    }

    fn way(&self, writer: u32, reader: u32) -> Vec<u32> {
        let mut way = way(&self.before, writer, reader);
        way.retain(|moment| (*moment as usize) < self.facts.len());
        way
    }
}

/// The session of each transaction and its place in it, and how many there are. One of unknown
/// outcome has a session of its own.
fn chains(history: &History, facts: &Facts) -> (Vec<(u32, u32)>, usize) {
    let mut length = vec![0u32; history.processes.len()];
    let of = |transaction: usize| {
        if facts.adrift[transaction] {
            length.push(1);
            return (length.len() as u32 - 1, 0);
        }
        let process = history.operations[facts.position[transaction] as usize].process.0;
        length[process as usize] += 1;
        (process, length[process as usize] - 1)
    };
    let chain = (0..facts.len()).map(of).collect();
    (chain, length.len())
}

impl Writers {
    fn of(facts: &Facts, chain: &[(u32, u32)]) -> Writers {
        let writes = (0..facts.len() as u32).flat_map(|writer| {
            let (session, at) = chain[writer as usize];
            facts.writes.row(writer).iter().map(move |key| (*key, (session, at, writer)))
        });
        let mut all = Rows::new(facts.keys, writes);
        all.sort_rows();
        let mut sessions = Vec::new();
        for key in 0..facts.keys as u32 {
            let mut begin = 0;
            for group in all.row(key).chunk_by(|one, other| one.0 == other.0) {
                let end = begin + group.len() as u32;
                sessions.push((key, (group[0].0, begin, end)));
                begin = end;
            }
        }
        let sessions = Rows::new(facts.keys, sessions.iter().copied());
        Writers { all, sessions }
    }

    /// The newest writer of a key in each session that a clock knows, where `seen` does not know
    /// it.
    fn known<'a>(
        &'a self,
        key: u32,
        clock: &'a [u32],
        seen: &'a [u32],
    ) -> impl Iterator<Item = u32> + 'a {
        let all = self.all.row(key);
        self.sessions.row(key).iter().filter_map(move |&(session, begin, end)| {
            let writes = &all[begin as usize..end as usize];
            let known = writes.partition_point(|(_, at, _)| *at < clock[session as usize]);
            let &(_, at, writer) = writes.get(known.checked_sub(1)?)?;
            (at >= seen.get(session as usize).copied().unwrap_or(0)).then_some(writer)
        })
    }
}

/// What comes directly before each moment.
pub(super) fn earlier_of(moments: u32, pairs: &[(u32, u32)]) -> Rows<u32> {
    Rows::new(moments as usize, pairs.iter().map(|&(earlier, later)| (later, earlier)))
}

/// The moments by way of which `reader` knows `writer`.
pub(super) fn way(before: &Rows<u32>, writer: u32, reader: u32) -> Vec<u32> {
    let mut next = vec![NONE; before.len()];
    let mut queue = VecDeque::from([reader]);
    while let Some(moment) = queue.pop_front() {
        if moment == writer {
            break;
        }
        for &earlier in before.row(moment) {
            if next[earlier as usize] == NONE && earlier != reader {
                next[earlier as usize] = moment;
                queue.push_back(earlier);
            }
        }
    }
    let mut way = vec![writer];
    while let Some(&at) = way.last().filter(|at| **at != reader && next[**at as usize] != NONE) {
        way.push(next[at as usize]);
    }
    way
}
