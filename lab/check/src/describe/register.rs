//! Finds the wrong operation of a register that is not linearizable, and describes it.
//!
//! Not all suspects are wrong, because a stale read also contradicts the correct reads after it. So
//! these patterns, which are our own, are tried from the most to the least certain:
//!
//! 1. A value that no write explains.
//! 2. A value that a completed write had replaced: `write 1`, `write 2`, `read 1`, in sequence.
//! 3. A value that only other reads show to be old: as before, but `write 2` timed out, and a
//!    `read 2` completed before `read 1` was called. If real time does not order the two writes,
//!    either value may be the old one, and the side with fewer reads is accused.
//! 4. An impossible compare-and-set: two of them replaced the same write, or one took effect
//!    although its expected value was not there, or one was refused although that value was there.
//!
//! An *observation* is a read or a successful compare-and-set, and may have several possible
//! sources. A *rival* is another value of the register, which may have replaced the observed one.
//! An answered operation *shows* the value that it wrote or read: the register certainly held that
//! value at some moment during the operation. Most patterns scan the register's operations once for
//! each suspect.

use smallvec::SmallVec;

use super::description::Description;
use super::words;
use crate::history::{Call, History, Operation, Outcome, Reply, Value};
use crate::sort;
use crate::verdict::{Edge, Why};

/// How many other values a read is compared with, to find out whether it is stale. Each takes
/// further scans of the register's operations.
const RIVALS_MAX: usize = 8;

/// The operations of one register.
struct Register<'a> {
    history: &'a History,
    /// Their positions, ascending. A history is sorted by invocation, so they are too.
    part: &'a [u32],
}

/// A read, or a successful compare-and-set, with the writes that can explain it.
struct Observation {
    /// The operation that saw the value.
    by: u32,
    value: Value,
    /// The source that completed last. A write that follows it in real time follows all sources.
    /// `None` if there is no source, or only the initial value. A write of unknown outcome never
    /// completes, so it counts as the last.
    source: Option<u32>,
    /// How many sources there are. The initial value counts as one.
    source_count: usize,
    /// Of the other operations that saw the value, the first to complete. The source had taken
    /// effect by then, even if it timed out. `None` unless there is exactly one source.
    first_seen: Option<u32>,
}

/// Another value of the register, which may have replaced an observed value.
struct Rival {
    value: Value,
    /// The operations that wrote it, or may have.
    writers: Vec<u32>,
    /// The answered operations that wrote or read it.
    shown_by: Vec<u32>,
}

/// The two operations that prove that a rival had replaced an observed value. Often one operation
/// is both witnesses. This stale `read 1` needs two:
///
/// ```text
/// write 1   from 0 to 10
/// write 2   from 0, timed out
/// read 2    from 5 to 15    presence: it precedes `read 1`, but overlaps `write 1`
/// read 1    from 20 to 30
/// read 2    from 25 to 35   order: it follows `write 1`, but overlaps `read 1`
/// ```
struct Witnesses {
    /// Proves that the rival was there in time: it shows the rival's value, and completed before
    /// the observation was called.
    of_presence: u32,
    /// Proves that the rival is the newer value: it wrote or read the rival's value, and comes
    /// after the observation's sources.
    of_order: u32,
}

/// How doubtful it is to accuse an observation of being stale. The least doubtful one is accused.
/// The derived order compares the fields from top to bottom, so the accusation that declares the
/// fewest replies wrong wins, and then the one with a single witness, whose proof is shorter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Doubt {
    /// How many replies the accusation declares wrong; 0 if the order of the writes is certain.
    wrong_replies: usize,
    needs_two_witnesses: bool,
}

/// Describes the violation that one of `suspects` shows; `part` are all operations of the register.
pub(super) fn describe(history: &History, suspects: &[u32], part: &[u32]) -> Option<Description> {
    let register = Register { history, part };
    let observations = register.observations(suspects);
    if let Some(unexplained) = observations.iter().find(|one| one.source_count == 0) {
        return Some(register.unwritten(unexplained));
    }
    register
        .stale(&observations, suspects)
        .or_else(|| observations.iter().find_map(|one| register.replaced_twice(one, &observations)))
        .or_else(|| observations.iter().find_map(|one| register.impossible_source(one)))
        .or_else(|| suspects.iter().find_map(|&suspect| register.wrongly_refused(suspect)))
}

/// Works like [`describe`], but looks only for stale reads (patterns 2 and 3). It is for models in
/// which a value without an equal write need not be wrong.
pub(super) fn stale_read(history: &History, suspects: &[u32], part: &[u32]) -> Option<Description> {
    let register = Register { history, part };
    let mut observations = register.observations(suspects);
    // A value without a source is not stale. Its `source` is `None`, like that of the initial
    // value, so every write would seem to have replaced it.
    observations.retain(|observation| observation.source_count > 0);
    register.stale(&observations, suspects)
}

/// The sentence for an operation, if it saw a value that no write explains.
pub(super) fn unwritten(history: &History, operation: u32) -> Option<String> {
    let key = history.operations[operation as usize].key;
    let all = 0..history.operations.len() as u32;
    let part: Vec<u32> = all.filter(|&i| history.operations[i as usize].key == key).collect();
    let register = Register { history, part: &part };
    let observation = register.observation(operation)?;
    if observation.source_count > 0 {
        return None;
    }
    Some(register.unwritten(&observation).sentence)
}

/// The sentence for two compare-and-sets that replaced a value which was there only once.
pub(super) fn both_replaced(history: &History, both: [u32; 2], value: Value) -> String {
    let value = words::assignment(history, history.operations[both[0] as usize].key, value);
    format!("{}, but {value} was not written again", words::listed(history, &both))
}

/// The value that an operation certainly saw: a read's result, or what a successful compare-and-set
/// expected.
pub(super) fn value_seen(operation: &Operation) -> Option<Value> {
    match (&operation.call, &operation.outcome) {
        (Call::Cas { expected, .. }, Outcome::Ok(reply)) if *reply != Reply::Flag(false) => {
            Some(*expected)
        }
        _ => operation.value_read(),
    }
}

/// The value that the register certainly held at some moment during an operation, after its effect.
fn value_shown(operation: &Operation) -> Option<Value> {
    if !operation.is_ok() {
        return None;
    }
    operation.value_written().or(operation.value_read())
}

fn edge(before: u32, after: u32, why: Why) -> Edge {
    Edge { before, after, why }
}

/// A description that cites the operations at the ends of its steps.
fn citing_steps(sentence: String, steps: Vec<Edge>) -> Description {
    let operations: Vec<u32> = steps.iter().flat_map(|step| [step.before, step.after]).collect();
    Description::new(sentence, operations, steps)
}

// Facts about the register.
impl Register<'_> {
    fn at(&self, i: u32) -> &Operation {
        &self.history.operations[i as usize]
    }

    fn all(&self) -> impl Iterator<Item = u32> + '_ {
        self.part.iter().copied()
    }

    /// Whether `one` had completed before `other` was called.
    fn precedes(&self, one: u32, other: u32) -> bool {
        self.at(one).precedes(self.at(other))
    }

    /// The operations that wrote a value, or may have.
    fn writers(&self, value: Value) -> impl Iterator<Item = u32> + '_ {
        self.all().filter(move |&i| self.at(i).value_written() == Some(value))
    }

    /// The operations that certainly saw a value.
    fn observers(&self, value: Value) -> impl Iterator<Item = u32> + '_ {
        self.all().filter(move |&i| value_seen(self.at(i)) == Some(value))
    }

    /// Whether an operation wrote something other than `value`, or may have.
    fn writes_other_than(&self, i: u32, value: Value) -> bool {
        self.at(i).value_written().is_some_and(|written| written != value)
    }

    /// "x=1", with the key of `operation`.
    fn assignment(&self, operation: u32, value: Value) -> String {
        words::assignment(self.history, self.at(operation).key, value)
    }

    /// What the suspects saw, in order of completion, so that the earliest wrong one is accused.
    fn observations(&self, suspects: &[u32]) -> Vec<Observation> {
        let mut observations: Vec<Observation> =
            suspects.iter().filter_map(|&suspect| self.observation(suspect)).collect();
        sort::by_key(&mut observations, |observation| self.at(observation.by).completed);
        observations
    }

    fn observation(&self, by: u32) -> Option<Observation> {
        let value = value_seen(self.at(by))?;
        let mut source_count = usize::from(value == self.history.initial);
        let mut last_to_complete = None;
        for writer in self.writers(value) {
            // An operation sees neither its own write, nor one that is called after its reply.
            if writer != by && !self.precedes(by, writer) {
                source_count += 1;
                last_to_complete = last_to_complete.max(Some((self.at(writer).completed, writer)));
            }
        }
        let source = last_to_complete.map(|(_, writer)| writer);

        // With several sources, another observer of the value may have seen a different write.
        let first_seen = if source_count == 1 {
            self.observers(value).filter(|&i| i != by).min_by_key(|&i| self.at(i).completed)
        } else {
            None
        };
        Some(Observation { by, value, source, source_count, first_seen })
    }

    /// The first few distinct values that the suspects wrote or read.
    fn rivals(&self, suspects: &[u32]) -> Vec<Rival> {
        let mut rivals: Vec<Rival> = Vec::new();
        for &suspect in suspects {
            let suspect = self.at(suspect);
            // A failed operation, or a read without a result, names no value of the register.
            let Some(value) = suspect.value_written().or(suspect.value_read()) else { continue };
            if rivals.len() >= RIVALS_MAX || rivals.iter().any(|rival| rival.value == value) {
                continue;
            }
            let shown_by = self.all().filter(|&i| value_shown(self.at(i)) == Some(value)).collect();
            rivals.push(Rival { value, writers: self.writers(value).collect(), shown_by });
        }
        rivals
    }

    /// The steps that prove that `newer` comes after every source of `old`, if that is certain.
    fn proof_of_newer(&self, old: &Observation, newer: u32) -> Option<SmallVec<Edge, 2>> {
        // The callers pass only observations that have a source. Without a write, that source is
        // the initial value, and everything comes after it.
        let Some(source) = old.source else { return Some(SmallVec::new()) };
        if self.precedes(source, newer) {
            return Some(SmallVec::from([edge(source, newer, Why::RealTime)]));
        }
        // Real time does not order the two. But a compare-and-set that took effect comes after the
        // only write of the value that it expected. If `old` is itself that compare-and-set, this
        // proves nothing: its own write cannot have made its read stale.
        let expects_old_value =
            matches!(self.at(newer).call, Call::Cas { expected, .. } if expected == old.value);
        if expects_old_value && old.source_count == 1 && newer != old.by {
            return Some(SmallVec::from([edge(source, newer, Why::ReadsFrom)]));
        }
        // The last possibility: the source had not completed when `newer` was called, but another
        // operation had seen it by then.
        let observer = old.first_seen?;
        if !self.precedes(observer, newer) {
            return None;
        }
        let seen = edge(source, observer, Why::ReadsFrom);
        Some(SmallVec::from([seen, edge(observer, newer, Why::RealTime)]))
    }

    fn is_newer(&self, old: &Observation, operation: u32) -> bool {
        self.proof_of_newer(old, operation).is_some()
    }
}

// The patterns.
impl Register<'_> {
    /// A value that was never written, or only by an operation that failed or was called too late.
    fn unwritten(&self, observation: &Observation) -> Description {
        let Observation { by, value, .. } = *observation;
        let did = words::clause(self.history, by);
        let who = |i: u32| words::who(self.history, self.at(i));
        // The observation has no source, so any other writer was called too late.
        if let Some(late) = self.writers(value).find(|&writer| writer != by) {
            let sentence = format!("{did} before it was written by {}", who(late));
            let cycle = vec![edge(by, late, Why::RealTime), edge(late, by, Why::ReadsFrom)];
            return Description::new(sentence, [by, late], cycle);
        }

        // No other operation wrote the value, so any that tried has failed.
        let failed = self.all().filter(|&i| i != by).find_map(|i| match self.at(i).call {
            Call::Write(new) if new == value => Some((i, "write")),
            Call::Cas { new, .. } if new == value => Some((i, "compare-and-set")),
            Call::Delete if value == Value::NIL => Some((i, "deletion")),
            _ => None,
        });
        let sentence = match (&self.at(by).call, failed) {
            (Call::Read, Some((attempt, kind))) => {
                format!("{did}, which only a failed {kind} of {} wrote", who(attempt))
            }
            (Call::Read, None) => format!("{did}, which was never written"),
            // The clause of a compare-and-set ends with its new value, so "which" would point at
            // the wrong value. The expected value is named again instead.
            _ => format!("{did}, but no other operation wrote {}", self.assignment(by, value)),
        };
        match failed {
            Some((attempt, _)) => Description::new(sentence, [attempt, by], Vec::new()),
            None => Description::new(sentence, [by], Vec::new()),
        }
    }

    /// An observation of a value that had been replaced, as a write or else other reads show.
    fn stale(&self, observations: &[Observation], suspects: &[u32]) -> Option<Description> {
        // Pattern 2 comes first, because a completed write leaves no doubt about which value is
        // old. In pattern 3 two reads may accuse each other, so all accusations are compared.
        if let Some(description) = observations.iter().find_map(|old| self.overwritten(old)) {
            return Some(description);
        }
        let rivals = self.rivals(suspects);
        let mut best: Option<(Doubt, Description)> = None;
        for old in observations {
            for rival in &rivals {
                let Some((doubt, description)) = self.outdated(old, rival) else { continue };
                if best.as_ref().is_none_or(|(least, _)| doubt < *least) {
                    best = Some((doubt, description));
                }
            }
        }
        best.map(|(_, description)| description)
    }

    /// A value that a completed write had replaced before it was seen. The earliest such write is
    /// cited.
    fn overwritten(&self, old: &Observation) -> Option<Description> {
        let newer = self
            .all()
            // A write of unknown outcome precedes nothing, so these writes did take effect.
            .filter(|&i| self.precedes(i, old.by))
            .filter(|&i| self.writes_other_than(i, old.value) && self.is_newer(old, i))
            .min_by_key(|&i| self.at(i).completed)?;
        let sentence = self.replaced_by(old, self.at(newer).value_written()?);
        // The steps: the newer write comes after the source, and had completed before `old` was
        // called. But the reply of `old` puts it before that write.
        let mut cycle = self.proof_of_newer(old, newer)?;
        cycle.extend([edge(newer, old.by, Why::RealTime), edge(old.by, newer, Why::Overwrites)]);
        Some(citing_steps(sentence, cycle.into_vec()))
    }

    /// "process 1 read 1 after 2 had replaced it".
    fn replaced_by(&self, old: &Observation, newer: Value) -> String {
        let did = words::clause(self.history, old.by);
        format!("{did} after {} had replaced it", self.assignment(old.by, newer))
    }

    /// A value that a rival had replaced, as the operations that saw the rival show (pattern 3).
    /// Returns the description, and how doubtful it is.
    ///
    /// The comments below use this example, in which each operation is called after the one above
    /// it has completed or timed out:
    ///
    /// ```text
    /// write 1               the source of `old`
    /// write 2 (timed out)   `writer`, which wrote the rival
    /// read 2                `first_shown`, and both witnesses
    /// read 1                `old`, the stale observation
    /// ```
    fn outdated(&self, old: &Observation, rival: &Rival) -> Option<(Doubt, Description)> {
        if rival.value == old.value {
            return None;
        }
        // Unless the rival was shown before `old` was called, it may have been written after `old`.
        let first_shown = self.shown_before(old, rival).min_by_key(|&i| self.at(i).completed)?;
        let Witnesses { of_presence, of_order } = self.witnesses(old, rival, first_shown)?;

        // The proof names a write of the rival. A write that was called after `read 2` had
        // completed cannot be the one that it saw. Of the other writes, the last to complete is
        // cited, because an earlier one may have completed before `write 1`, and not replaced it.
        let writers = rival.writers.iter().copied();
        let in_time = writers.filter(|&writer| !self.precedes(of_presence, writer));
        let writer = in_time.max_by_key(|&writer| self.at(writer).completed)?;

        // If every write of the rival certainly comes after the old value, as in the example, the
        // observation is certainly stale. Otherwise the rival may be the older value, and the reads
        // of the rival the wrong ones. The doubt is then the number of observations that this
        // accusation declares stale: all that saw the old value after the rival was first shown.
        //
        // Suppose that the two writes overlap and complete, and that reads then return 2, 1, 2, 2.
        // If 1 is the old value, one reply is wrong. If 2 is the old value, three replies are
        // wrong. So the read of 1 is the less doubtful one to accuse.
        let is_order_certain = rival.writers.iter().all(|&writer| self.is_newer(old, writer));
        let wrong_replies = if is_order_certain {
            0
        } else {
            self.observers(old.value).filter(|&i| self.precedes(first_shown, i)).count()
        };
        let doubt = Doubt { wrong_replies, needs_two_witnesses: of_presence != of_order };

        // The sentence ends with "after 2 had replaced it, as ... shows", which names one witness.
        // That is the witness of order, unless it is `write 2` itself: "as the write of 2 shows"
        // would only repeat the claim.
        let witness = if of_order == writer { of_presence } else { of_order };
        let proof = words::the(self.history, self.at(witness));
        let sentence = format!("{}, as {proof} shows", self.replaced_by(old, rival.value));

        // The steps of the proof, in the order in which they are added:
        // 1. `write 1` comes before `read 2`, so 2 is the newer value.
        // 2. `read 2` saw `write 2`, so that write took effect. A witness that is the write itself
        //    needs no such step.
        // 3. `read 2` had completed before `read 1` was called.
        // 4. But `read 1` returned the old value, as if it came before `write 2`.
        let mut cycle = self.proof_of_newer(old, of_order)?;
        if witness != writer {
            cycle.push(edge(writer, witness, Why::ReadsFrom));
        }
        // A second witness saw that write too, which closes the cycle.
        if of_presence != witness && !rival.writers.contains(&of_presence) {
            cycle.push(edge(writer, of_presence, Why::ReadsFrom));
        }
        cycle.push(edge(of_presence, old.by, Why::RealTime));
        cycle.push(edge(old.by, writer, Why::Overwrites));
        Some((doubt, citing_steps(sentence, cycle.into_vec())))
    }

    /// The operations that showed a rival, and had completed before `old` was called.
    fn shown_before(&self, old: &Observation, rival: &Rival) -> impl Iterator<Item = u32> {
        rival.shown_by.iter().copied().filter(move |&i| self.precedes(i, old.by))
    }

    /// Finds the proof that a rival lies between the sources of `old` and `old` itself.
    /// `first_shown` is the first to complete of [`Self::shown_before`]. One operation may prove
    /// both halves: that the rival came after the sources, and that it was there before `old` was
    /// called. Otherwise each half needs its own witness.
    fn witnesses(&self, old: &Observation, rival: &Rival, first_shown: u32) -> Option<Witnesses> {
        if let Some(both) = self.shown_before(old, rival).find(|&i| self.is_newer(old, i)) {
            return Some(Witnesses { of_presence: both, of_order: both });
        }
        // Two witnesses prove something only if they saw the same write. Otherwise one may have
        // seen a write before the source, and the other a write after `old`. So the rival must have
        // one writer, and must not be the initial value.
        let [only_writer] = rival.writers[..] else { return None };
        if rival.value == self.history.initial {
            return None;
        }
        // The write is a candidate even if it timed out, and so is not in `shown_by`: `first_shown`
        // proves that it took effect.
        let mut candidates = std::iter::once(only_writer).chain(rival.shown_by.iter().copied());
        let of_order = candidates.find(|&i| self.is_newer(old, i))?;
        Some(Witnesses { of_presence: first_shown, of_order })
    }

    /// Two compare-and-sets that both replaced a value which was there only once.
    fn replaced_twice(
        &self,
        one: &Observation,
        observations: &[Observation],
    ) -> Option<Description> {
        let value = one.value;
        // An observation that also writes is a compare-and-set. If it writes the value that it
        // expected, that value stays for the next one.
        if !self.writes_other_than(one.by, value) {
            return None;
        }
        let other = observations.iter().find(|other| {
            other.by != one.by && other.value == value && self.writes_other_than(other.by, value)
        })?;
        // If the value was there twice, each compare-and-set may have replaced one of the two.
        let times_there = self.writers(value).count() + usize::from(value == self.history.initial);
        if times_there > 1 {
            return None;
        }
        let both = [one.by, other.by];
        let sentence = both_replaced(self.history, both, value);
        Some(Description::new(sentence, one.source.into_iter().chain(both), Vec::new()))
    }

    /// A value whose only source is a compare-and-set that cannot have succeeded in time, because
    /// the value that it expected had not been written. For example, a compare-and-set from 1 to 2
    /// times out, and a read returns 2 before any write of 1 is called.
    fn impossible_source(&self, observation: &Observation) -> Option<Description> {
        // With another source, the value would be explained even if this one is impossible.
        if observation.source_count != 1 {
            return None;
        }
        let by = observation.by;
        // Without a write, the one source is the initial value, which needs no explanation.
        let source = observation.source?;
        let Call::Cas { expected, .. } = self.at(source).call else { return None };
        // The source may have timed out, so its own completion is no deadline for the write of the
        // expected value. But the source had taken effect when `by` completed.
        let may_have_existed = expected == self.history.initial
            || self.writers(expected).any(|writer| !self.precedes(by, writer));
        if may_have_existed {
            return None;
        }
        let sentence = format!(
            "{}, which needs {}, but {} had not been written",
            words::clause(self.history, by),
            words::the(self.history, self.at(source)),
            self.assignment(by, expected)
        );
        Some(Description::new(sentence, [source, by], vec![edge(source, by, Why::ReadsFrom)]))
    }

    /// A compare-and-set whose comparison failed, although the expected value had been written and
    /// no write can have replaced it.
    fn wrongly_refused(&self, cas: u32) -> Option<Description> {
        let Call::Cas { expected, .. } = self.at(cas).call else { return None };
        let Some(Reply::Flag(false)) = self.at(cas).reply() else { return None };
        // The write that was called last leaves the least room for another write in between. This
        // pattern cites a write, so it does not cover a refusal of the initial value.
        let write = self.writers(expected).filter(|&write| self.precedes(write, cas)).last()?;
        // Another write can lie between the two, unless it completed before `write` was called, or
        // was called after `cas` had completed.
        let may_be_replaced = self
            .all()
            .filter(|&other| self.writes_other_than(other, expected))
            .any(|other| !self.precedes(other, write) && !self.precedes(cas, other));
        if may_be_replaced {
            return None;
        }
        let refusal = words::clause(self.history, cas);
        let cause = words::clause(self.history, write);
        let sentence = format!("{refusal} after {cause}, with no other write in between");
        Some(Description::new(sentence, [write, cas], Vec::new()))
    }
}
