//! The precedence graph of transactions at a level, as far as it follows without choices.
//!
//! Serializability gives each transaction one moment. Snapshot isolation gives it two, the snapshot
//! that it reads and its commit: a dependency (what was read or overwritten) leads from a commit to
//! a snapshot, an anti-dependency (what was read before it was overwritten) from a snapshot to a
//! commit. A cycle of these moments is a cycle of dependencies in which no two anti-dependencies
//! are adjacent, which is what snapshot isolation forbids (Cerone and Gotsman 2016). So one search
//! serves both.
//!
//! Where many precede many, or for real time, a helper node in between reduces the number of edges
//! from the product to the sum.

use super::facts::{Facts, INITIAL, Snapshots};
use super::rows::Rows;
use crate::history::{History, NEVER};
use crate::verdict::Level;

/// The nodes `0..` of transactions, then helpers; and the edges between them.
pub(super) struct PrecedenceGraph {
    /// How many moments there are.
    pub(super) moments: u32,
    /// `(earlier, later)`.
    pub(super) edges: Vec<(u32, u32)>,
    /// Whether a transaction has two moments.
    pub(super) shape: Shape,
    transactions: u32,
}

/// The number of moments of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// One.
    Serial,
    /// A snapshot and a commit.
    Snapshot,
}

/// The reads of registers by key: `(writer, reader)`, those of one writer together.
pub(super) type ReadsOfKey = Rows<(u32, u32)>;

impl PrecedenceGraph {
    /// Everything that the facts force at a level; and real time among the transactions that are
    /// marked `timely`, if any are.
    pub(super) fn of(
        history: &History,
        facts: &Facts,
        level: Level,
        timely: Option<&[bool]>,
        reads: &ReadsOfKey,
        writers: &Rows<u32>,
    ) -> PrecedenceGraph {
        let shape = if level == Level::SnapshotIsolation { Shape::Snapshot } else { Shape::Serial };
        let transactions = facts.len() as u32;
        let mut graph = PrecedenceGraph { moments: 0, edges: Vec::new(), shape, transactions };
        graph.moments = match shape {
            Shape::Serial => transactions,
            Shape::Snapshot => 2 * transactions,
        };
        if shape == Shape::Snapshot {
            (0..transactions).for_each(|t| graph.edges.push((graph.start(t), graph.commit(t))));
        }
        for reader in 0..transactions {
            for read in facts.reads.row(reader).iter().filter(|read| read.from != INITIAL) {
                graph.depends(read.from, reader);
            }
        }
        graph.lists(facts, writers);
        graph.registers(facts, reads, writers);
        if level == Level::Sequential || facts.snapshots == Snapshots::FollowSession {
            sessions(history, facts, &mut |earlier, later| graph.depends(earlier, later));
        }
        if let Some(timely) = timely {
            graph.real_time(history, facts, timely);
        }
        graph
    }

    /// The moment at which a transaction reads.
    pub(super) fn start(&self, transaction: u32) -> u32 {
        match self.shape {
            Shape::Serial => transaction,
            Shape::Snapshot => 2 * transaction,
        }
    }

    /// The moment at which a transaction writes.
    pub(super) fn commit(&self, transaction: u32) -> u32 {
        match self.shape {
            Shape::Serial => transaction,
            Shape::Snapshot => 2 * transaction + 1,
        }
    }

    /// Whose moment it is; `None` for a helper.
    pub(super) fn transaction(&self, moment: u32) -> Option<u32> {
        let transaction = match self.shape {
            Shape::Serial => moment,
            Shape::Snapshot => moment / 2,
        };
        (transaction < self.transactions).then_some(transaction)
    }

    fn depends(&mut self, earlier: u32, later: u32) {
        if earlier != later {
            self.edges.push((self.commit(earlier), self.start(later)));
        }
    }

    fn unseen(&mut self, reader: u32, writer: u32) {
        if reader != writer {
            self.edges.push((self.start(reader), self.commit(writer)));
        }
    }

    fn helper(&mut self) -> u32 {
        self.moments += 1;
        self.moments - 1
    }

    /// Appends in the order that was read, those that were never seen after them, and each read
    /// between what it saw and what it did not.
    fn lists(&mut self, facts: &Facts, writers: &Rows<u32>) {
        let mut shown = vec![u32::MAX; facts.len()];
        for list in &facts.lists {
            for pair in list.order.windows(2) {
                self.depends(pair[0], pair[1]);
            }
            list.order.iter().for_each(|writer| shown[*writer as usize] = list.key);
            let unseen: Vec<u32> = writers
                .row(list.key)
                .iter()
                .copied()
                .filter(|writer| shown[*writer as usize] != list.key)
                .collect();
            let mut last = Vec::new();
            for &(reader, length) in &list.reads {
                match list.order[length as usize..].iter().find(|writer| **writer != reader) {
                    Some(next) => self.unseen(reader, *next),
                    None => last.push(reader),
                }
            }
            if let Some(&newest) = list.order.last() {
                unseen.iter().for_each(|writer| self.depends(newest, *writer));
            }
            let hidden =
                |reader: u32| shown[reader as usize] != list.key && facts.wrote(reader, list.key);
            self.all_unseen(&last, &unseen, &hidden);
        }
    }

    /// Who read the initial value comes before all writers; who read a value comes before the one
    /// who read it too and replaced it.
    fn registers(&mut self, facts: &Facts, reads: &ReadsOfKey, writers: &Rows<u32>) {
        for key in 0..facts.keys as u32 {
            for group in reads.row(key).chunk_by(|one, other| one.0 == other.0) {
                if group[0].0 == INITIAL {
                    let readers: Vec<u32> = group.iter().map(|(_, reader)| *reader).collect();
                    self.all_unseen(&readers, writers.row(key), &|reader| facts.wrote(reader, key));
                    continue;
                }
                let mut replaced = group
                    .iter()
                    .map(|(_, reader)| *reader)
                    .filter(|reader| facts.wrote(*reader, key));
                let (first, second) = (replaced.next(), replaced.next());
                if let Some(first) = first {
                    group.iter().for_each(|(_, reader)| self.unseen(*reader, first));
                }
                if let (Some(first), Some(second)) = (first, second) {
                    self.unseen(first, second);
                }
            }
        }
    }

    /// None of the readers saw any of the writers; `both` tells which readers are among these.
    fn all_unseen(&mut self, readers: &[u32], writers: &[u32], both: &dyn Fn(u32) -> bool) {
        if readers.is_empty() || writers.is_empty() {
            return;
        }
        let helper = self.helper();
        let mut direct = 0;
        for &reader in readers {
            if self.shape == Shape::Serial && both(reader) {
                // Through the helper it would precede itself. Two such readers precede one another,
                // and that is enough.
                direct += 1;
                if direct <= 2 {
                    writers.iter().for_each(|writer| self.unseen(reader, *writer));
                }
            } else {
                self.edges.push((self.start(reader), helper));
            }
        }
        for &writer in writers {
            self.edges.push((helper, self.commit(writer)));
        }
    }

    /// Moments in a chain: a completion leads to its moment, the last moment before a call leads to
    /// it.
    fn real_time(&mut self, history: &History, facts: &Facts, timely: &[bool]) {
        let at =
            |transaction: u32| &history.operations[facts.position[transaction as usize] as usize];
        let mut completed: Vec<(i64, u32)> = (0..self.transactions)
            .filter(|transaction| timely[*transaction as usize])
            .map(|transaction| (at(transaction).completed, transaction))
            .filter(|(completed, _)| *completed != NEVER)
            .collect();
        completed.sort_unstable();
        // Transactions come in the order of their calls, so one pass meets them and the completions
        // in the order of time.
        let mut next = 0;
        let mut moment = None;
        for transaction in
            (0..self.transactions).filter(|transaction| timely[*transaction as usize])
        {
            let invoked = at(transaction).invoked;
            let before = next;
            while next < completed.len() && completed[next].0 < invoked {
                next += 1;
            }
            if next > before {
                let now = self.helper();
                self.edges.extend(moment.map(|earlier| (earlier, now)));
                let over = completed[before..next]
                    .iter()
                    .map(|(_, transaction)| (self.commit(*transaction), now));
                self.edges.extend(over.collect::<Vec<(u32, u32)>>());
                moment = Some(now);
            }
            let start = self.start(transaction);
            self.edges.extend(moment.map(|moment| (moment, start)));
        }
    }
}

/// Each pair of neighbours in a session. A transaction of unknown outcome may take effect after
/// later ones of its session, so only what was before it binds it.
pub(super) fn sessions(history: &History, facts: &Facts, next: &mut dyn FnMut(u32, u32)) {
    let mut last = vec![u32::MAX; history.processes.len()];
    for (transaction, &i) in facts.position.iter().enumerate() {
        let transaction = transaction as u32;
        let slot = &mut last[history.operations[i as usize].process.0 as usize];
        if *slot != u32::MAX {
            next(*slot, transaction);
        }
        if !facts.adrift[transaction as usize] {
            *slot = transaction;
        }
    }
}

/// The reads of registers, by key and writer; lists are told by their order.
pub(super) fn register_reads(facts: &Facts) -> ReadsOfKey {
    let mut list = vec![false; facts.keys];
    facts.lists.iter().for_each(|known| list[known.key as usize] = true);
    let list = &list;
    let all = (0..facts.len() as u32).flat_map(|reader| {
        let reads = facts.reads.row(reader).iter().filter(|read| !list[read.key as usize]);
        reads.map(move |read| (read.key, (read.from, reader)))
    });
    let mut reads = Rows::new(facts.keys, all);
    reads.sort_rows();
    reads
}

/// The writers of each key.
pub(super) fn writers(facts: &Facts) -> Rows<u32> {
    let all = (0..facts.len() as u32)
        .flat_map(|writer| facts.writes.row(writer).iter().map(move |key| (*key, writer)));
    Rows::new(facts.keys, all)
}
