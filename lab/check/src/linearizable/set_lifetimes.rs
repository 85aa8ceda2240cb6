//! Pairs the add and the remove of each element of a set: the first step of `sets`.
//!
//! An element's *lifetime* runs from its add to its remove. The later steps need one lifetime for
//! each element, so they decline if an element is added or removed twice.
//!
//! Some sets answer an add or a remove with a `Reply::Flag`, which says whether the operation
//! changed the set. Other sets only acknowledge the operation.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::containers::{Checked, Impossible};
use crate::history::{Call, History, Operation, Outcome, Reply, Value};

/// The operations of one element, and the reads that show it.
#[derive(Clone, Copy)]
pub(super) struct Lifetime {
    pub(super) add: u32,
    pub(super) remove: Option<u32>,
    /// Whether the remove reported that the element was there, which proves that it was added.
    pub(super) is_remove_confirmed: bool,
    /// Whether the remove may have come before the add, and so have had no effect.
    pub(super) may_outlive_remove: bool,
    /// `None` if no read shows the element, and until the reads are ordered.
    pub(super) shown: Option<ShownBy>,
}

/// The reads that show an element, by their indexes in the order of the reads.
#[derive(Clone, Copy)]
pub(super) struct ShownBy {
    pub(super) first: u32,
    pub(super) last: u32,
    pub(super) count: u32,
}

impl Lifetime {
    /// The add, and the remove if there is one.
    pub(super) fn operations(&self) -> impl Iterator<Item = u32> {
        std::iter::once(self.add).chain(self.remove)
    }
}

/// The adds and removes of one set.
#[derive(Default)]
pub(super) struct Elements {
    pub(super) lifetimes: HashMap<Value, Lifetime, FixedState>,
    /// The answered operations that neither change nor show anything, wherever they are placed.
    pub(super) no_ops: Vec<u32>,
}

impl Elements {
    /// Collects the operations `part`. The error is the result of the whole check: a violation, or
    /// the reason why `sets` does not apply.
    pub(super) fn of(history: &History, part: &[u32]) -> Result<Elements, Checked> {
        let mut elements = Elements::default();
        for &i in part {
            let operation = &history.operations[i as usize];
            match (&operation.call, &operation.outcome) {
                // The result of this read was not recorded.
                (Call::Read, Outcome::Ok(Reply::Done)) => elements.no_ops.push(i),
                // A failed operation had no effect. Removes are paired below, and `set_reads`
                // collects the other reads.
                (_, Outcome::Failed) | (Call::Read | Call::Remove(_), _) => {}
                // This add found its element in the set, so it is really a read of one element. The
                // later steps handle only reads of all members.
                (Call::Add(_), Outcome::Ok(Reply::Flag(false))) => {
                    return Err(Checked::Declined("an add reported that the element was there"));
                }
                (Call::Add(value), _) => elements.record_add(*value, i)?,
                _ => return Err(Checked::Declined("not only adds, removes and reads")),
            }
        }
        // A remove may be invoked before the add that it undoes, so all adds come first.
        for &i in part {
            let operation = &history.operations[i as usize];
            if let Call::Remove(value) = operation.call
                && operation.outcome != Outcome::Failed
            {
                elements.record_remove(history, value, i)?;
            }
        }
        Ok(elements)
    }

    fn record_add(&mut self, value: Value, add: u32) -> Result<(), Checked> {
        let lifetime = Lifetime {
            add,
            remove: None,
            is_remove_confirmed: false,
            may_outlive_remove: false,
            shown: None,
        };
        match self.lifetimes.insert(value, lifetime) {
            Some(_) => Err(Checked::Declined("an element was added twice")),
            None => Ok(()),
        }
    }

    fn record_remove(&mut self, history: &History, value: Value, i: u32) -> Result<(), Checked> {
        let remove = &history.operations[i as usize];
        // A remove that did not find its element is really a read of one element. It could belong
        // before the element's lifetime or after it, and the later steps do not try both.
        if matches!(remove.outcome, Outcome::Ok(Reply::Flag(false))) {
            return Err(Checked::Declined("a remove reported that the element was not there"));
        }
        let is_confirmed = matches!(remove.outcome, Outcome::Ok(Reply::Flag(true)));
        let removable = self
            .lifetimes
            .get_mut(&value)
            .filter(|lifetime| !remove.precedes(&history.operations[lifetime.add as usize]));
        let Some(lifetime) = removable else {
            // The element was never added, or only after the remove had completed. So the remove
            // cannot have found it.
            if is_confirmed {
                return Err(Checked::Impossible(Impossible::among(vec![i])));
            }
            // The remove had no effect. The final order must have every answered operation, but can
            // leave out one of unknown outcome.
            if remove.is_ok() {
                self.no_ops.push(i);
            }
            return Ok(());
        };
        if lifetime.remove.is_some() {
            return Err(Checked::Declined("an element was removed twice"));
        }
        let add = &history.operations[lifetime.add as usize];
        lifetime.remove = Some(i);
        lifetime.is_remove_confirmed = is_confirmed;
        // The remove certainly followed the add if it found the element, or if real time says so.
        lifetime.may_outlive_remove = !is_confirmed && !add.precedes(remove);
        Ok(())
    }
}

/// The members that an operation shows; none unless it is an answered read.
pub(super) fn members(operation: &Operation) -> &[Value] {
    match (&operation.call, operation.reply()) {
        (Call::Read, Some(Reply::Values(members))) => members,
        _ => &[],
    }
}
