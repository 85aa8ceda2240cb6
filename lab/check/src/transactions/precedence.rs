//! The precedence graph: the edges that every order must respect, under snapshot isolation,
//! serializability or a stronger level. `search` adds the edges that depend on a choice.
//!
//! Under serializability a transaction is one node. Under snapshot isolation it is two: its
//! *start*, at which it reads, and its *commit*. A dependency leads from a commit to a start, and
//! an anti-dependency from a start to a commit. Nothing leads from a commit back to its own start,
//! so no path has two anti-dependencies in a row. The cycles that remain are those that snapshot
//! isolation forbids (Cerone and Gotsman 2016), and one search serves both levels. For example,
//! write skew is two anti-dependencies in a row: a cycle with one node each, but not with two.
//!
//! For a weaker level, the graph is that of *prefix consistency*, which implies the level: snapshot
//! isolation in which writers of one key may overlap.
//!
//! Where many transactions precede many others, a helper between them reduces the number of edges
//! from the product to the sum. So the graph is linear in the size of the history.

use super::facts::{AppendOrder, Facts, INITIAL, ListRead, Snapshots};
use super::rows::Rows;
use crate::history::{History, NEVER, Time};
use crate::verdict::Property;

/// The nodes of transactions are numbered from 0, and the helpers follow them.
pub(super) struct PrecedenceGraph {
    /// The number of nodes, with the helpers.
    pub(super) nodes: u32,
    /// Each edge as `(earlier, later)`.
    pub(super) edges: Vec<(u32, u32)>,
    pub(super) shape: Shape,
    /// Whether two writers of a register may overlap.
    pub(super) allows_overlap: bool,
    transactions: u32,
    /// For each transaction, whether it respects real time, and whether it respects the order of
    /// its session. Either is empty if no transaction does.
    pub(super) in_time: Vec<bool>,
    in_session: Vec<bool>,
}

/// An order that the search respects although the level does not require it. Only the marked
/// transactions must respect it, among themselves.
#[derive(Clone, Copy)]
pub(super) enum Assumption<'a> {
    Nothing,
    RealTime(&'a [bool]),
    Sessions(&'a [bool]),
}

/// Whether a level needs no search if each read shows which write it saw.
pub(super) fn is_weak(level: Property) -> bool {
    matches!(level, Property::ReadCommitted | Property::ReadAtomic | Property::Causal)
}

/// Whether a level orders the transactions of each process. Linearizability has real time instead.
pub(super) fn requires_sessions(facts: &Facts, level: Property) -> bool {
    matches!(level, Property::Sequential | Property::Causal)
        || facts.snapshots == Snapshots::FollowSession
}

/// Which nodes a transaction has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// One node, which is both its start and its commit.
    Serial,
    /// A start and a commit.
    Snapshot,
}

/// A read of a register. Sorting puts the readers of one write together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RegisterRead {
    /// The writer, or [`INITIAL`].
    pub(super) from: u32,
    pub(super) reader: u32,
}

/// The sorted reads of each register, with a row for each key. The rows of lists are empty, because
/// their reads show the order of the appends, and so are handled separately.
pub(super) fn register_reads(facts: &Facts) -> Rows<RegisterRead> {
    let is_list = &facts.list_keys();
    let reads_of = |reader: u32| {
        let reads = facts.reads.row(reader).iter().filter(|read| !is_list[read.key as usize]);
        reads.map(move |read| (read.key, RegisterRead { from: read.from, reader }))
    };
    let mut reads = Rows::new(facts.keys, (0..facts.len() as u32).flat_map(reads_of));
    reads.sort_rows();
    reads
}

impl PrecedenceGraph {
    /// Builds the graph for a level. `reads` has a row for each key.
    pub(super) fn of(
        history: &History,
        facts: &Facts,
        level: Property,
        assumption: Assumption<'_>,
        reads: &Rows<RegisterRead>,
    ) -> PrecedenceGraph {
        let writers = facts.writers_by_key();
        let in_time = match assumption {
            _ if level == Property::Linearizable => vec![true; facts.len()],
            Assumption::RealTime(marks) => marks.to_vec(),
            _ => Vec::new(),
        };
        let in_session = match assumption {
            _ if requires_sessions(facts, level) => vec![true; facts.len()],
            Assumption::Sessions(marks) => marks.to_vec(),
            _ => Vec::new(),
        };
        let allows_overlap = is_weak(level);
        let has_snapshots = allows_overlap || level == Property::SnapshotIsolation;
        let shape = if has_snapshots { Shape::Snapshot } else { Shape::Serial };
        let transactions = facts.len() as u32;
        let nodes = match shape {
            Shape::Serial => transactions,
            Shape::Snapshot => 2 * transactions,
        };
        let mut graph = PrecedenceGraph {
            nodes,
            edges: Vec::new(),
            shape,
            allows_overlap,
            transactions,
            in_time: Vec::new(),
            in_session: Vec::new(),
        };
        // A transaction starts before it commits.
        if shape == Shape::Snapshot {
            for transaction in 0..transactions {
                graph.edges.push((graph.start(transaction), graph.commit(transaction)));
            }
        }
        // A reader follows the writer that it saw. The initial value has no writer, and no node.
        for reader in 0..transactions {
            for read in facts.reads.row(reader).iter().filter(|read| read.from != INITIAL) {
                graph.add_dependency(read.from, reader);
            }
        }

        // `u32::MAX` is no key: no list has shown an append of the transaction yet.
        let mut last_list_of = vec![u32::MAX; facts.len()];
        for list in &facts.lists {
            graph.add_list(facts, list, writers.row(list.key), &mut last_list_of);
        }
        for key in 0..facts.keys as u32 {
            for same_version in reads.row(key).chunk_by(|one, other| one.from == other.from) {
                graph.add_register_version(facts, key, same_version, writers.row(key));
            }
        }

        if !in_session.is_empty() {
            let mut add = |earlier, later| graph.add_dependency(earlier, later);
            facts.visit_session_order_among(history, |one| in_session[one as usize], &mut add);
        }
        if !in_time.is_empty() {
            graph.add_real_time(history, facts, &in_time);
        }
        PrecedenceGraph { in_time, in_session, ..graph }
    }

    /// Whether the edges of real time or of a session put the commit of `earlier` before the start
    /// of `later`.
    pub(super) fn orders(
        &self,
        history: &History,
        facts: &Facts,
        earlier: u32,
        later: u32,
    ) -> bool {
        let has_both =
            |marks: &[bool]| !marks.is_empty() && marks[earlier as usize] && marks[later as usize];
        // Transactions are numbered in the order of invocation.
        if earlier >= later || facts.is_unknown[earlier as usize] {
            return false;
        }
        let (first, second) = (facts.operation(history, earlier), facts.operation(history, later));
        (has_both(&self.in_time) && first.completed < second.invoked)
            || (has_both(&self.in_session) && first.process == second.process)
    }

    /// The transactions of some nodes, without the helpers.
    pub(super) fn transactions_of(&self, nodes: &[u32]) -> Vec<u32> {
        nodes.iter().filter_map(|&node| self.transaction(node)).collect()
    }

    /// The node at which a transaction reads.
    pub(super) fn start(&self, transaction: u32) -> u32 {
        match self.shape {
            Shape::Serial => transaction,
            Shape::Snapshot => 2 * transaction,
        }
    }

    /// The node at which a transaction writes.
    pub(super) fn commit(&self, transaction: u32) -> u32 {
        match self.shape {
            Shape::Serial => transaction,
            Shape::Snapshot => 2 * transaction + 1,
        }
    }

    /// The transaction that a node belongs to, or `None` for a helper.
    pub(super) fn transaction(&self, node: u32) -> Option<u32> {
        let transaction = match self.shape {
            Shape::Serial => node,
            Shape::Snapshot => node / 2,
        };
        (transaction < self.transactions).then_some(transaction)
    }

    /// Puts the commit of `earlier` before the start of `later`. This also orders two writers of
    /// one key, because none of these levels lets them overlap. A transaction that follows itself,
    /// as with two appends in a row, needs no edge.
    fn add_dependency(&mut self, earlier: u32, later: u32) {
        if earlier != later {
            self.edges.push((self.commit(earlier), self.start(later)));
        }
    }

    /// Puts the start of `reader` before the commit of `writer`. A transaction may read a key and
    /// then write it, so an edge to itself is left out: with one node it would be a false cycle.
    fn add_anti_dependency(&mut self, reader: u32, writer: u32) {
        if reader != writer {
            self.edges.push((self.start(reader), self.commit(writer)));
        }
    }

    fn add_helper(&mut self) -> u32 {
        self.nodes += 1;
        self.nodes - 1
    }

    /// Orders the appends of a list, and puts each reader before the first append that it missed.
    /// `list.order` has the writer of each element in the longest read, and every other read
    /// returned the first `length` of those elements. `writers` are all that appended to the list.
    ///
    /// `last_list_of` is scratch space: for each transaction, the key of the last list that showed
    /// one of its appends. It works as a set that need not be cleared for the next list.
    fn add_list(
        &mut self,
        facts: &Facts,
        list: &AppendOrder,
        writers: &[u32],
        last_list_of: &mut [u32],
    ) {
        for pair in list.order.windows(2) {
            self.add_dependency(pair[0], pair[1]);
        }
        // The appends now form a chain, so an edge to the first missed append puts a reader before
        // all later ones too. The reader's own appends do not count as missed.
        let mut readers_of_all = Vec::new();
        for &ListRead { reader, length } in &list.reads {
            let missed = &list.order[length as usize..];
            match missed.iter().find(|&&writer| writer != reader) {
                Some(&next) => self.add_anti_dependency(reader, next),
                None => readers_of_all.push(reader),
            }
        }

        // An append that no read returned comes after the whole known list, and after its readers.
        for &writer in &list.order {
            last_list_of[writer as usize] = list.key;
        }
        let is_shown = |transaction: u32| last_list_of[transaction as usize] == list.key;
        let unread: Vec<u32> = writers.iter().copied().filter(|&one| !is_shown(one)).collect();
        if let Some(&newest) = list.order.last() {
            for &writer in &unread {
                self.add_dependency(newest, writer);
            }
        }
        // Only the readers that missed no known append need edges to the unread ones. The other
        // readers reach them through the chain.
        let is_unread_writer = |reader: u32| !is_shown(reader) && facts.wrote(reader, list.key);
        self.add_all_anti_dependencies(&readers_of_all, &unread, &is_unread_writer);
    }

    /// Puts the readers of one version of a register before the writers that certainly replaced it.
    /// `reads` are all reads of that version, and there is at least one.
    fn add_register_version(
        &mut self,
        facts: &Facts,
        key: u32,
        reads: &[RegisterRead],
        writers: &[u32],
    ) {
        let readers = reads.iter().map(|read| read.reader);
        let is_writer = |reader: u32| facts.wrote(reader, key);
        // Every write is newer than the initial value.
        if reads[0].from == INITIAL {
            let readers: Vec<u32> = readers.collect();
            self.add_all_anti_dependencies(&readers, writers, &is_writer);
            return;
        }
        if self.allows_overlap {
            return;
        }
        // A transaction that read this version and wrote the key has replaced it directly, because
        // these levels allow no other write of the key in between.
        let mut replacers = readers.clone().filter(|&reader| is_writer(reader));
        // Without such a transaction, the next version is a choice, which `search` makes.
        let Some(first) = replacers.next() else { return };
        for reader in readers {
            self.add_anti_dependency(reader, first);
        }
        // Two such transactions are a lost update. The loop above has added that `second` missed
        // `first`, and this edge adds the reverse. With one node each, the two edges are a cycle.
        // With two nodes each, they make the writers overlap, which `search` refutes. One pair
        // proves the violation, so a third such transaction needs no edge that leads to it.
        if let Some(second) = replacers.next() {
            self.add_anti_dependency(first, second);
        }
    }

    /// Adds that each of the readers missed each of the writers, except itself. `is_writer` says
    /// whether a reader is among the writers.
    fn add_all_anti_dependencies(
        &mut self,
        readers: &[u32],
        writers: &[u32],
        is_writer: &dyn Fn(u32) -> bool,
    ) {
        if readers.is_empty() || writers.is_empty() {
            return;
        }
        let helper = self.add_helper();
        let mut direct_readers = 0;
        for &reader in readers {
            // If a reader is also a writer and has only one node, the helper would lead it back to
            // that node: a false cycle. With two nodes, the helper only leads from its start to its
            // commit.
            let needs_direct_edges = self.shape == Shape::Serial && is_writer(reader);
            if !needs_direct_edges {
                self.edges.push((self.start(reader), helper));
                continue;
            }
            // Two such readers each missed the other's write, which is a true cycle. Edges for more
            // of them would only make the graph quadratic.
            direct_readers += 1;
            if direct_readers <= 2 {
                for &writer in writers {
                    self.add_anti_dependency(reader, writer);
                }
            }
        }
        for &writer in writers {
            self.edges.push((helper, self.commit(writer)));
        }
    }

    /// Puts each timely transaction after those that completed before it was invoked.
    ///
    /// A chain of helpers stands for points in time. A completion leads to the next helper, and the
    /// last helper before an invocation leads to that transaction.
    fn add_real_time(&mut self, history: &History, facts: &Facts, timely: &[bool]) {
        let transactions = (0..self.transactions).filter(|&one| timely[one as usize]);
        let mut completions: Vec<(Time, u32)> = Vec::new();
        for transaction in transactions.clone() {
            let completed = facts.operation(history, transaction).completed;
            // A transaction of unknown outcome never completes, so it precedes nothing.
            if completed != NEVER {
                completions.push((completed, transaction));
            }
        }
        completions.sort_unstable();

        // Transactions are numbered in the order of invocation, so one pass merges the two lists.
        let mut pending = &completions[..];
        let mut last_helper = None;
        for transaction in transactions {
            let invoked = facts.operation(history, transaction).invoked;
            // Operations with equal times are concurrent, so the comparison is strict.
            let count = pending.iter().take_while(|(completed, _)| *completed < invoked).count();
            // If nothing has completed since the last helper, that helper serves this start too.
            if count > 0 {
                let helper = self.add_helper();
                if let Some(previous) = last_helper {
                    self.edges.push((previous, helper));
                }
                for &(_, earlier) in &pending[..count] {
                    self.edges.push((self.commit(earlier), helper));
                }
                pending = &pending[count..];
                last_helper = Some(helper);
            }
            if let Some(helper) = last_helper {
                self.edges.push((helper, self.start(transaction)));
            }
        }
    }
}
