//! Groups the operations of a register into [`blocks`](super::blocks), if no value is written
//! twice.
//!
//! Each read then names the write that it saw, and no other write can come between the two. So a
//! value's write and its reads form a block. A successful compare-and-set reads one value and
//! writes the next with nothing in between, so it joins both values into a *chain* in one block.
//! For example, one block is: write 1, the reads of 1, compare-and-set from 1 to 2, the reads of 2.
//!
//! A write of unknown outcome is placed only if its value was *seen*: returned by a read, or
//! expected by a successful compare-and-set. No reply depends on a write that nobody saw, so
//! leaving it out is always safe.
//!
//! This step takes linear time. `blocks` has the rest of the algorithm, and its sources.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::blocks::{Member, Placement, Unplaced};
use crate::history::{Call, History, Outcome, Reply, Value};

/// The operations that concern one value, by their positions in the history.
#[derive(Clone, Copy, Default)]
struct ValueUse {
    /// The write or compare-and-set of the value; `None` for the initial value.
    writer: Option<u32>,
    /// If the writer is a compare-and-set, the value that it expected.
    previous: Option<Value>,
    /// The compare-and-set that certainly replaced the value.
    replaced_by: Option<u32>,
    /// An operation that certainly saw the value.
    seen_by: Option<u32>,
    /// The value's place in its chain, once it is computed.
    link: Option<Link>,
}

/// The place of a value in a chain of compare-and-sets.
#[derive(Clone, Copy)]
struct Link {
    block: u32,
    /// How many values come before it in the chain.
    depth: u32,
}

/// The values of one register.
struct Register<'a> {
    history: &'a History,
    /// The initial value, and every value that was or may have been written.
    values: HashMap<Value, ValueUse, FixedState>,
    /// The compare-and-sets that are known to have succeeded, and whose expected value is not yet
    /// marked as seen.
    succeeded: Vec<u32>,
    /// The number of blocks so far.
    blocks: u32,
}

/// Places the operations `part` of one register in blocks. The error is a contradiction among the
/// replies, or `Declined` if this algorithm does not apply. After `Declined`, the general search
/// tries the orders of the operations.
pub(super) fn place(history: &History, part: &[u32]) -> Result<Placement, Unplaced> {
    let mut register = Register::with_writers(history, part)?;
    register.mark_seen_values(part)?;
    let mut members = Vec::with_capacity(part.len());
    for &i in part {
        let operation = &history.operations[i as usize];
        let value = match (&operation.call, &operation.outcome) {
            (_, Outcome::Failed) => continue,
            (Call::Read, Outcome::Ok(Reply::Value(value))) => *value,
            (Call::Write(value) | Call::Cas { new: value, .. }, _) => *value,
            // A read without a recorded value fits anywhere. All other calls were declined above.
            _ => continue,
        };
        // An operation of unknown outcome is a writer here, so its value is in the table.
        let is_unseen_write = operation.is_unknown() && register.values[&value].seen_by.is_none();
        if is_unseen_write {
            continue;
        }
        // A value has no place if it comes from a cycle of compare-and-sets, such as from 1 to 2
        // and from 2 to 1. Neither can succeed first, so the register never held the value.
        let Some(link) = register.link_of(value) else { return Err(Unplaced::among(vec![i])) };
        // Each value of a chain has two positions: one for its write, and the next for its reads.
        let is_read = matches!(operation.call, Call::Read);
        let position = 2 * link.depth + u32::from(is_read);
        members.push(Member { operation: i, block: link.block, position });
    }
    Ok(Placement { members, blocks: register.blocks as usize })
}

impl<'a> Register<'a> {
    /// Finds the writer of each value, or the reason why this algorithm does not apply.
    fn with_writers(history: &'a History, part: &[u32]) -> Result<Self, Unplaced> {
        // The capacity is only a guess: that half of the operations write.
        let mut values = HashMap::with_capacity_and_hasher(part.len() / 2, FixedState::default());
        // Block 0 is reserved for the initial value, and comes before all other blocks.
        let link = Some(Link { block: 0, depth: 0 });
        values.insert(history.initial, ValueUse { link, ..ValueUse::default() });
        for &i in part {
            let operation = &history.operations[i as usize];
            let (value, previous) = match (&operation.call, &operation.outcome) {
                (_, Outcome::Failed) | (Call::Read, _) => continue,
                // The comparison failed. That only shows that the register did not hold the
                // expected value, so the operation could belong to many blocks.
                (Call::Cas { .. }, Outcome::Ok(Reply::Flag(false))) => {
                    return Err(Unplaced::Declined("a failed comparison was answered"));
                }
                (Call::Write(value), _) => (*value, None),
                (Call::Cas { expected, new }, _) => (*new, Some(*expected)),
                _ => return Err(Unplaced::Declined("not only reads, writes and compare-and-sets")),
            };
            let written = ValueUse { writer: Some(i), previous, ..ValueUse::default() };
            // The initial value counts as written: a read of it could have either source.
            if values.insert(value, written).is_some() {
                return Err(Unplaced::Declined("a value was written twice"));
            }
        }
        Ok(Register { history, values, succeeded: Vec::new(), blocks: 1 })
    }

    /// Marks each value that a read or a successful compare-and-set saw.
    fn mark_seen_values(&mut self, part: &[u32]) -> Result<(), Unplaced> {
        for &i in part {
            let operation = &self.history.operations[i as usize];
            match (&operation.call, &operation.outcome) {
                (Call::Read, Outcome::Ok(Reply::Value(value))) => self.mark_seen(*value, i)?,
                // `with_writers` has declined any failed comparison, so this one succeeded.
                (Call::Cas { .. }, Outcome::Ok(_)) => self.succeeded.push(i),
                // A compare-and-set of unknown outcome proves nothing until its own value is seen.
                _ => {}
            }
            // One read can prove a whole chain of compare-and-sets of unknown outcome.
            while let Some(cas) = self.succeeded.pop() {
                self.mark_replaced(cas)?;
            }
        }
        Ok(())
    }

    /// Records that the compare-and-set `cas` saw its expected value, and replaced it.
    fn mark_replaced(&mut self, cas: u32) -> Result<(), Unplaced> {
        // Only compare-and-sets are queued in `succeeded`, so this always matches.
        let Call::Cas { expected, .. } = self.history.operations[cas as usize].call else {
            return Ok(());
        };
        match self.values.get(&expected).and_then(|value| value.replaced_by) {
            // Only a safeguard: each compare-and-set is queued once, and cannot contradict itself.
            Some(other) if other == cas => return Ok(()),
            // The value is written only once, so it cannot be replaced twice.
            Some(other) => return Err(Unplaced::among(vec![other, cas])),
            None => {}
        }
        self.mark_seen(expected, cas)?;
        // `mark_seen` has just found the value, so this lookup succeeds.
        if let Some(value) = self.values.get_mut(&expected) {
            value.replaced_by = Some(cas);
        }
        Ok(())
    }

    /// Records that `observer` certainly saw `value`, which proves that its writer took effect.
    fn mark_seen(&mut self, value: Value, observer: u32) -> Result<(), Unplaced> {
        let Some(seen) = self.values.get_mut(&value) else {
            return Err(self.never_written(observer));
        };
        // One observer is proof enough. Returning here also queues the writer at most once.
        if seen.seen_by.is_some() {
            return Ok(());
        }
        seen.seen_by = Some(observer);
        // If the writer is a compare-and-set of unknown outcome, it is now known to have succeeded,
        // so it saw its expected value too. Answered ones are queued in any case.
        let is_written_by_cas = seen.previous.is_some();
        if let Some(writer) = seen.writer
            && is_written_by_cas
            && self.history.operations[writer as usize].is_unknown()
        {
            self.succeeded.push(writer);
        }
        Ok(())
    }

    /// The contradiction if `observer` saw a value that nobody wrote.
    fn never_written(&self, observer: u32) -> Unplaced {
        let mut operations = Vec::new();
        // A compare-and-set of unknown outcome counts only because its own value was seen, so the
        // evidence needs the operation that saw that value.
        if let Some(written) = self.history.operations[observer as usize].value_written()
            && let Some(written) = self.values.get(&written)
        {
            operations.extend(written.seen_by);
        }
        operations.push(observer);
        Unplaced::among(operations)
    }

    /// The place of a value in its chain. Returns `None` if the chain is a cycle, in which each
    /// compare-and-set needs another to come first.
    fn link_of(&mut self, value: Value) -> Option<Link> {
        // Walk back to a value whose place is known, or to a plain write, which starts a new block.
        let mut unlinked = Vec::new();
        let mut current = value;
        let mut link = loop {
            let known = self.values.get_mut(&current).expect("every seen value has a writer");
            if let Some(link) = known.link {
                break link;
            }
            // Only a cycle can make the walk longer than the history.
            if unlinked.len() > self.history.operations.len() {
                return None;
            }
            let Some(previous) = known.previous else {
                let link = Link { block: self.blocks, depth: 0 };
                self.blocks += 1;
                known.link = Some(link);
                break link;
            };
            unlinked.push(current);
            current = previous;
        };
        // Remember the places on the way, so that no chain is walked twice. The walk has found each
        // of these values in the table, so the `?` never returns.
        for value in unlinked.into_iter().rev() {
            link.depth += 1;
            self.values.get_mut(&value)?.link = Some(link);
        }
        Some(link)
    }
}
