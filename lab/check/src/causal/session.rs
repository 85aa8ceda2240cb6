//! Checks each of the four session guarantees (Terry et al., PDIS 1994).
//!
//! Terry et al. define them for the databases of servers, which a history does not show. So the
//! definitions here are our own: each names the reads that no server state could have returned.
//!
//! A process p *knows* the order that follows from the program order of all processes and from p's
//! own reads. The causal order also follows the reads of other processes. Let p read `x`. A write
//! of `x` is *newer* if p knows that it comes after the read's source. Every write is newer than
//! the initial value.
//!
//! - *Read your writes* fails if p's own last write of `x` is newer. Example: p writes x=1, and
//!   then reads the initial value.
//! - *Monotonic reads* fails if p has read a newer write of `x` before. Example: q writes x=1 and
//!   x=2; p reads x=2 and then x=1. It also fails if p reads a value of `x` again after another
//!   value in between, because no single order explains that.
//! - *Monotonic writes* fails if another process's write of `x` is newer, and p has not read it,
//!   but has read a later write of that process. Example: q writes x=1 and y=1; p reads y=1, and
//!   then the initial value of x.
//! - *Writes follow reads* fails if a write of `x` lies causally between the source and the read,
//!   but only through the reads of other processes. Example: q writes x=1; s reads x=1 and writes
//!   y=1; p reads y=1, and then the initial value of x. It also fails if causality is cyclic.
//!
//! The four guarantees divide among them the reads that CC forbids, so CC holds if all four do. The
//! converse has one exception: CC lets a process return to a value if the two writes are
//! concurrent. Pipelined memory (PRAM) implies the first three, and causal memory and causal
//! convergence imply all four.
//!
//! Of each group, only the newest write in the past of a read is checked. That takes `O(n k log n)`
//! for n operations of k sessions.

use crate::causal::analysis::{Analysis, SessionViolations};
use crate::causal::patterns::{StaleRead, causal_path, cyclic_causality, overwritten};
use crate::causal::violation::{BadPattern, Step};
use crate::reads_from::{Op, ReadsFrom, Source};
use crate::verdict::{Property, Why};

/// Judges all four guarantees in one pass over the reads of each session.
pub(super) fn violations(analysis: &Analysis) -> SessionViolations {
    let reads_from = analysis.reads_from;
    let mut violations = SessionViolations::default();
    // To leave a process again, a causal cycle must lead from a read to a later write of that
    // process. Only writes follow reads is about that order.
    if let Err(placed) = &analysis.causal {
        violations.insert(Property::WritesFollowReads, cyclic_causality(reads_from, placed));
    }
    let mut process = Process::new(analysis);
    for session in 0..reads_from.sessions() {
        process.start_session(session);
        for read in reads_from.session(session).filter(|&op| reads_from.reads(op)) {
            process.learn_from(read);
            keep_first(&mut violations, Property::ReadYourWrites, || {
                process.misses_own_write(read)
            });
            keep_first(&mut violations, Property::MonotonicWrites, || process.skips_write(read));
            keep_first(&mut violations, Property::MonotonicReads, || {
                process.reads_older_value(read).or_else(|| process.returns_to_value(read))
            });
            keep_first(&mut violations, Property::WritesFollowReads, || process.misses_cause(read));
            process.remember(read);
        }
    }
    violations
}

/// Runs `find` and records its pattern, unless the guarantee is known to be violated already.
fn keep_first(
    violations: &mut SessionViolations,
    guarantee: Property,
    find: impl FnOnce() -> Option<BadPattern>,
) {
    if !violations.contains_key(&guarantee)
        && let Some(pattern) = find()
    {
        violations.insert(guarantee, pattern);
    }
}

/// A read by which the process saw more of another session than before. For example, a read of that
/// session's third operation reveals the first two as well, and so has a `prefix` of 3.
#[derive(Clone, Copy)]
struct Sighting {
    read: Op,
    /// How many operations of the other session the process knows from this read on.
    prefix: u32,
}

/// An entry of a table of reads that was never set.
const NO_READ: Op = Op::MAX;

/// The process that is being checked, with what it has read so far.
///
/// The three tables of reads are as large as the history, so they are not cleared between sessions.
/// Instead, [`Process::if_own`] ignores the entries of earlier sessions.
struct Process<'a> {
    analysis: &'a Analysis<'a>,
    reads_from: &'a ReadsFrom,
    session: usize,
    /// For each other session, its sightings, ascending in both fields.
    sightings: Vec<Vec<Sighting>>,
    /// The process's own session and those that it has sighted, ascending.
    known_sessions: Vec<usize>,
    /// For each write, its last read.
    last_read_of_write: Vec<Op>,
    /// For each key, its last read.
    last_read_of_key: Vec<Op>,
    /// For each group, the read that returned the newest of those writes that the process has read.
    newest_read_of_group: Vec<Op>,
}

// What the process knows.
impl<'a> Process<'a> {
    fn new(analysis: &'a Analysis<'a>) -> Process<'a> {
        let reads_from = analysis.reads_from;
        Process {
            analysis,
            reads_from,
            session: 0,
            sightings: vec![Vec::new(); reads_from.sessions()],
            known_sessions: Vec::new(),
            last_read_of_write: vec![NO_READ; reads_from.len()],
            last_read_of_key: vec![NO_READ; reads_from.keys()],
            newest_read_of_group: vec![NO_READ; analysis.key_writes.group_count()],
        }
    }

    fn start_session(&mut self, session: usize) {
        self.session = session;
        for known in self.known_sessions.drain(..) {
            self.sightings[known].clear();
        }
        self.known_sessions.push(session);
    }

    /// The ascending indexes of some of a key's groups, which include those of all known sessions.
    /// A short session knows few of the sessions that ever wrote the key.
    fn known_groups(&self, key: u32) -> impl Iterator<Item = usize> {
        let groups = self.analysis.key_writes.groups(key);
        let takes_all = groups.len() <= 4 * self.known_sessions.len();
        let (all, sessions) =
            if takes_all { (groups.len(), &[][..]) } else { (0, &self.known_sessions[..]) };
        let index_of =
            |session: &usize| groups.binary_search_by_key(session, |it| it.session as usize).ok();
        (0..all).chain(sessions.iter().filter_map(index_of))
    }

    /// Learns of the read's source, and of all earlier operations in the source's session.
    fn learn_from(&mut self, read: Op) {
        let Some(source) = self.reads_from.source_write(read) else { return };
        let writer = self.reads_from.session_of(source);
        // The process knows its own operations by their positions: see `known_prefix`.
        if writer == self.session {
            return;
        }
        let prefix = self.reads_from.position(source) + 1;
        let sightings = &mut self.sightings[writer];
        if sightings.is_empty() {
            let at = self.known_sessions.partition_point(|&known| known < writer);
            self.known_sessions.insert(at, writer);
        }
        if sightings.last().is_none_or(|last| last.prefix < prefix) {
            sightings.push(Sighting { read, prefix });
        }
    }

    /// Enters a read into the tables. This comes after the checks, which compare it with earlier
    /// reads.
    fn remember(&mut self, read: Op) {
        let reads_from = self.reads_from;
        self.last_read_of_key[reads_from.key(read) as usize] = read;
        let Some(source) = reads_from.source_write(read) else { return };
        self.last_read_of_write[source as usize] = read;

        let group = self.analysis.key_writes.group_of(reads_from, source);
        let earlier_read = self.if_own(self.newest_read_of_group[group]);
        let newest_so_far = earlier_read.and_then(|earlier| reads_from.source_write(earlier));
        if newest_so_far.is_none_or(|newest| newest < source) {
            self.newest_read_of_group[group] = read;
        }
    }

    /// An entry of a table of reads, if it belongs to this session.
    fn if_own(&self, entry: Op) -> Option<Op> {
        let is_own = entry != NO_READ && self.reads_from.session_of(entry) == self.session;
        is_own.then_some(entry)
    }

    /// How many operations of `session` the process knows to come before its current `read`.
    fn known_prefix(&self, session: usize, read: Op) -> u32 {
        if session == self.session {
            self.reads_from.position(read)
        } else {
            self.sightings[session].last().map_or(0, |sighting| sighting.prefix)
        }
    }

    /// The process's first read that returned this write of another session, or a later write of
    /// that session.
    fn first_sighting(&self, write: Op) -> Option<Op> {
        let sightings = &self.sightings[self.reads_from.session_of(write)];
        let position = self.reads_from.position(write);
        let too_early = sightings.partition_point(|sighting| sighting.prefix <= position);
        Some(sightings.get(too_early)?.read)
    }

    /// The steps by which the process knows that `write` comes after the source of `read`. Returns
    /// `None` if it does not know that.
    fn proof_of_newer(&self, read: Op, write: Op) -> Option<Vec<Step>> {
        let reads_from = self.reads_from;
        let source = match reads_from.source(read) {
            Source::Initial => return Some(Vec::new()),
            Source::Write(source) => source,
            Source::Nothing | Source::ThinAir => return None,
        };
        let writer = reads_from.session_of(write);
        if writer == reads_from.session_of(source) {
            if source >= write {
                return None;
            }
            return Some(vec![Step { before: source, after: write, why: Why::Session }]);
        }

        // The source and `write` are in different sessions. In what the process knows, only its own
        // reads lead from one session into another, and they all lead into its own session. So the
        // process must have made `write` itself, after it had learned of the source.
        if writer != self.session {
            return None;
        }
        // `learn_from` has recorded the source, and a sighting always reads a write. So neither `?`
        // below returns.
        let sighting = self.first_sighting(source)?;
        // If the process learned of the source only after its own write, the source may be the
        // newer of the two.
        if sighting > write {
            return None;
        }
        let sighted = reads_from.source_write(sighting)?;
        // The proof is the chain source -> sighted -> sighting -> write. The first step is needed
        // only if the process learned of the source by reading a later write of the same session.
        let mut steps = Vec::new();
        if sighted != source {
            steps.push(Step { before: source, after: sighted, why: Why::Session });
        }
        steps.push(Step { before: sighted, after: sighting, why: Why::ReadsFrom });
        // A compare-and-set can be both the read that saw the source and the write.
        if sighting != write {
            steps.push(Step { before: sighting, after: write, why: Why::Session });
        }
        Some(steps)
    }
}

// The ways in which a read can violate a guarantee.
impl Process<'_> {
    /// Read your writes: the process's own last write of the key is newer than what it read.
    fn misses_own_write(&self, read: Op) -> Option<BadPattern> {
        let reads_from = self.reads_from;
        let key_writes = &self.analysis.key_writes;
        let groups = key_writes.groups(reads_from.key(read));
        // Nothing can be missed if the process never writes the key, or only after this read.
        let own =
            groups.binary_search_by_key(&(self.session as u32), |group| group.session).ok()?;
        let own_write =
            key_writes.last_within(reads_from, &groups[own], reads_from.position(read))?;
        let mut steps = self.proof_of_newer(read, own_write)?;
        steps.push(Step { before: own_write, after: read, why: Why::Session });
        let name = "the process does not see its own write";
        Some(close_cycle(name, steps, read, own_write))
    }

    /// Monotonic writes: the process has seen a write of another process, but misses an earlier
    /// write of that process.
    fn skips_write(&self, read: Op) -> Option<BadPattern> {
        let reads_from = self.reads_from;
        let key_writes = &self.analysis.key_writes;
        let key = reads_from.key(read);
        for group in self.known_groups(key).map(|index| &key_writes.groups(key)[index]) {
            let writer = group.session as usize;
            // A missed write of the process itself violates read your writes instead.
            if writer == self.session {
                continue;
            }
            // The candidate is the writer's last write of the key that the process knows of.
            let prefix = self.known_prefix(writer, read);
            let Some(skipped) = key_writes.last_within(reads_from, group, prefix) else { continue };
            // If the process has read this write before, missing it violates monotonic reads
            // instead. If this very read returns the write, nothing is missed.
            let was_read = self.if_own(self.last_read_of_write[skipped as usize]).is_some();
            if was_read || reads_from.source_write(read) == Some(skipped) {
                continue;
            }
            // The read may ignore a write that is not known to be newer than its source.
            let Some(mut steps) = self.proof_of_newer(read, skipped) else { continue };
            // `skipped` lies in the known prefix of its session, so it has a sighting.
            let Some(sighting) = self.first_sighting(skipped) else { continue };
            let sighted = reads_from.source_write(sighting).expect("a sight is a read of a write");
            steps.push(Step { before: skipped, after: sighted, why: Why::Session });
            steps.push(Step { before: sighted, after: sighting, why: Why::ReadsFrom });
            steps.push(Step { before: sighting, after: read, why: Why::Session });
            let name = "the process sees a later write of another process, but not the earlier one";
            return Some(close_cycle(name, steps, read, skipped));
        }
        None
    }

    /// Monotonic reads, first case: the process has read a newer write of the key before.
    fn reads_older_value(&self, read: Op) -> Option<BadPattern> {
        let reads_from = self.reads_from;
        let source = reads_from.source_write(read);
        let first = self.analysis.key_writes.group_numbers(reads_from.key(read)).start;
        for group in self.known_groups(reads_from.key(read)).map(|index| first + index) {
            let Some(earlier) = self.if_own(self.newest_read_of_group[group]) else { continue };
            let newest = reads_from.source_write(earlier).expect("kept for reads of writes");
            if source == Some(newest) {
                continue;
            }
            let Some(mut steps) = self.proof_of_newer(read, newest) else { continue };
            steps.push(Step { before: newest, after: earlier, why: Why::ReadsFrom });
            steps.push(Step { before: earlier, after: read, why: Why::Session });
            let name = "the process sees an older value after a newer one";
            return Some(close_cycle(name, steps, read, newest));
        }
        None
    }

    /// Monotonic reads, second case: the process reads a, then b, then a again. Whichever write is
    /// the newer one, some read went backwards.
    fn returns_to_value(&self, read: Op) -> Option<BadPattern> {
        let reads_from = self.reads_from;
        // A return to the initial value is found by `reads_older_value`.
        let source = reads_from.source_write(read)?;
        // A value that the process reads for the first time is no return.
        let earlier = self.if_own(self.last_read_of_write[source as usize])?;
        let between = self.if_own(self.last_read_of_key[reads_from.key(read) as usize])?;
        // If the previous read of the key returned the same value, this read only repeats it. A
        // return to that value would have been found at an earlier read.
        if reads_from.source_write(between) == Some(source) {
            return None;
        }
        let steps = vec![
            Step { before: earlier, after: between, why: Why::Session },
            Step { before: between, after: read, why: Why::Session },
        ];
        let name = "the process reads a value again after it had read another in between";
        let mut pattern = BadPattern::of(name, steps);
        // The steps name only the three reads, so add the write to which the process returned.
        pattern.add(&[source]);
        Some(pattern)
    }

    /// Writes follow reads: the read is stale in the causal order, but not by what the process
    /// knows.
    fn misses_cause(&self, read: Op) -> Option<BadPattern> {
        let reads_from = self.reads_from;
        // A cyclic causal order has no clocks. `violations` has reported the cycle already.
        let Ok((clocks, _)) = &self.analysis.causal else { return None };
        let key_writes = &self.analysis.key_writes;
        for StaleRead { newer, .. } in overwritten(reads_from, key_writes, clocks, read) {
            // If the process itself knows that this write lies between the source and the read, one
            // of the other three guarantees is violated instead.
            let known_prefix = self.known_prefix(reads_from.session_of(newer), read);
            let knows_write = reads_from.position(newer) < known_prefix;
            if knows_write && self.proof_of_newer(read, newer).is_some() {
                continue;
            }
            // Every write comes after the initial value, which needs no steps.
            let mut steps = match reads_from.source_write(read) {
                Some(source) => causal_path(reads_from, clocks, source, newer),
                None => Vec::new(),
            };
            steps.extend(causal_path(reads_from, clocks, newer, read));
            let name = "a write is seen, but not the one that its writer had read before";
            return Some(close_cycle(name, steps, read, newer));
        }
        None
    }
}

/// Completes a pattern whose `steps` lead from the source through `newer` to `read`. The read must
/// also come before `newer`, because it did not see that write.
fn close_cycle(name: &'static str, mut steps: Vec<Step>, read: Op, newer: Op) -> BadPattern {
    steps.push(Step { before: read, after: newer, why: Why::Overwrites });
    BadPattern::of(name, steps)
}
