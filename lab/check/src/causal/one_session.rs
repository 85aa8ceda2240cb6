//! Decides causal or pipelined memory for one session, at a cost that depends on that session alone.
//!
//! A [saturation](super::saturate) passes over the whole history for each session, and a history
//! with timeouts has thousands of short sessions. This check derives the same edges from the clocks
//! of the session's reads. It is our own, and gives no evidence: if it finds a violation, or takes
//! too long, the saturation follows.
//!
//! A *rival* of a read is a write of its key in its past, other than its source. Each rival must
//! precede the source, and so enters the past of whatever knows the source. That matters only to
//! earlier reads, because the later ones know the rival already. So one pass from the last read to
//! the first derives all edges. A cycle shows at the last of its edges to be derived, whose source
//! is then in the past of one of its own rivals.

use crate::causal::analysis::Analysis;
use crate::causal::clocks::Clocks;
use crate::causal::indexes::Group;
use crate::reads_from::Op;
use crate::vector_clock::{ClockStore, VectorClock};

/// The work that even the shortest history allows for each session.
const WORK_MIN: usize = 1_000;

/// The edges that one read derives: `rivals` is the past of all its rivals, themselves included.
#[derive(Clone, Copy)]
struct Rivalry {
    source: Op,
    rivals: VectorClock,
}

pub(super) struct SessionCheck<'a> {
    analysis: &'a Analysis<'a>,
    /// The causal order for causal memory; `None` for pipelined memory.
    causal: Option<&'a Clocks>,
    /// It begins as a copy of the causal order's store.
    store: ClockStore,
    memory_max: usize,
    session: usize,
    /// For pipelined memory, the clock of each operation of the session.
    own_clocks: Vec<VectorClock>,
    /// The rivalries of the later reads whose sources are in the past of the current read.
    rivalries: Vec<Rivalry>,
    work: usize,
}

impl<'a> SessionCheck<'a> {
    pub(super) fn new(
        analysis: &'a Analysis<'a>,
        causal: Option<&'a Clocks>,
        memory_max: usize,
    ) -> SessionCheck<'a> {
        let empty = || ClockStore::new(analysis.reads_from.sessions());
        SessionCheck {
            analysis,
            causal,
            store: causal.map_or_else(empty, |clocks| clocks.store.clone()),
            memory_max,
            session: 0,
            own_clocks: Vec::new(),
            rivalries: Vec::new(),
            work: 0,
        }
    }

    /// Whether one order certainly explains all reads of a session.
    pub(super) fn confirms(&mut self, session: usize) -> bool {
        self.session = session;
        self.rivalries.clear();
        self.work = 0;
        let blocks = self.store.len();
        let reads_from = self.analysis.reads_from;
        let mut reads = reads_from.session(session).filter(|&op| reads_from.reads(op)).rev();
        let is_confirmed = (self.causal.is_some() || self.follow_own_reads())
            && reads.all(|read| self.is_affordable() && self.explains(read));
        self.store.truncate(blocks);
        is_confirmed
    }

    /// Whether the check is still cheaper than a saturation, and fits into the memory.
    fn is_affordable(&self) -> bool {
        self.work <= WORK_MIN + 4 * self.analysis.reads_from.len()
            && self.store.bytes() <= self.memory_max
    }

    /// Fills `own_clocks`. Fails if the session reads its own later write.
    fn follow_own_reads(&mut self) -> bool {
        let reads_from = self.analysis.reads_from;
        self.own_clocks.clear();
        let mut clock = VectorClock::ZERO;
        for op in reads_from.session(self.session) {
            if let Some(source) = reads_from.source_write(op) {
                if reads_from.session_of(source) == self.session && source >= op {
                    return false;
                }
                clock = self.store.join([clock], Some(self.entry(source)));
            }
            self.own_clocks.push(clock);
        }
        true
    }

    /// The session of an operation, and the count that includes the operation.
    fn entry(&self, op: Op) -> (usize, u32) {
        let reads_from = self.analysis.reads_from;
        (reads_from.session_of(op), reads_from.position(op) + 1)
    }

    fn contains(&self, clock: VectorClock, op: Op) -> bool {
        let (session, count) = self.entry(op);
        self.store.count(clock, session) >= count
    }

    /// Adds an operation to a clock, with its past before any edge was derived.
    fn with(&mut self, clock: VectorClock, op: Op) -> VectorClock {
        let (session, count) = self.entry(op);
        let past = match self.causal {
            Some(clocks) => clocks.stored[op as usize],
            None if session == self.session => self.own_clocks[count as usize - 1],
            None => VectorClock::ZERO,
        };
        self.work += 1;
        self.store.join([clock, past], Some((session, count)))
    }

    /// Extends a past by the derived edges, and returns the rivalries that it took in.
    fn close(&mut self, clock: &mut VectorClock) -> Vec<Rivalry> {
        let mut outside = self.rivalries.clone();
        let mut inside = Vec::new();
        loop {
            self.work += outside.len();
            let known = inside.len();
            inside.extend(outside.extract_if(.., |rivalry| self.contains(*clock, rivalry.source)));
            if inside.len() == known {
                return inside;
            }
            let rivals = inside[known..].iter().map(|rivalry| rivalry.rivals);
            *clock = self.store.join(rivals.chain([*clock]), None);
        }
    }

    /// Derives the edges of a read. Returns false if they close a cycle, or if a write precedes a
    /// read of the initial value.
    fn explains(&mut self, read: Op) -> bool {
        let Analysis { reads_from, key_writes, .. } = self.analysis;
        let mut past = self.with(VectorClock::ZERO, read);
        // Earlier reads have a smaller past, so the other rivalries never apply again.
        self.rivalries = self.close(&mut past);

        let source = reads_from.source_write(read);
        let of_source = source.map_or(VectorClock::ZERO, |op| self.with(VectorClock::ZERO, op));
        let mut newest = Vec::new();
        let mut add_newest = |group: &Group, [count, known_to_source]: [u32; 2]| {
            // A compare-and-set does not precede its own read.
            let is_own = group.session as usize == self.session;
            let prefix = if is_own { reads_from.position(read) } else { count };
            let write = key_writes.last_within(reads_from, group, prefix);
            newest.extend(write.filter(|&write| reads_from.position(write) >= known_to_source));
        };
        let groups = key_writes.groups(reads_from.key(read));
        let session_of = |group: &Group| group.session as usize;
        self.store.visit_greater([past, of_source], groups, session_of, &mut add_newest);
        if newest.is_empty() {
            return true;
        }

        let Some(source) = source else { return false };
        let mut rivals = newest.into_iter().fold(VectorClock::ZERO, |all, op| self.with(all, op));
        self.close(&mut rivals);
        self.rivalries.push(Rivalry { source, rivals });
        !self.contains(rivals, source)
    }
}
