//! The writer of each value, and whether it was the transaction's last write of that key.

use hashbrown::HashMap;

use super::anomaly::FactsError;
use crate::history::{AccessKind, Call, History, Outcome, Value};

/// No such number.
pub(super) const NONE: u32 = u32::MAX;

/// The status of a written value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteStatus {
    /// The last one that its transaction wrote to the key.
    Final,
    /// The same transaction wrote the key again.
    Overwritten,
    /// The transaction failed.
    Failed,
}

/// One value written by one transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    /// Position in the history.
    pub(super) by: u32,
    pub(super) fate: WriteStatus,
    /// Another one of the same key and value.
    next: u32,
}

/// All written values.
pub(super) struct Written {
    writes: Vec<Write>,
    first: HashMap<(u32, Value), u32, foldhash::fast::FixedState>,
    /// For each key whether it is a list.
    list: Vec<bool>,
    /// Whether any is.
    pub(super) lists: bool,
}

impl Written {
    /// Collects them. A key is a list where something is appended to it, or where only lists were
    /// read and nothing was written.
    pub(super) fn of(history: &History) -> Result<Written, FactsError> {
        let keys = history.keys.len();
        let count = history.operations.len();
        if !history.operations.iter().all(|operation| matches!(operation.call, Call::Txn(_))) {
            return Err(FactsError::Unclear("some operations are no transactions"));
        }
        let mut written = Written {
            writes: Vec::with_capacity(count),
            first: HashMap::with_capacity_and_hasher(count, foldhash::fast::FixedState::default()),
            list: vec![false; keys],
            lists: false,
        };
        let mut register = vec![false; keys];
        let mut last_by = vec![NONE; keys];
        for i in 0..count as u32 {
            let failed = history.operations[i as usize].outcome == Outcome::Failed;
            for access in history.accesses(i).iter().rev() {
                let key = access.key.0;
                let value = match access.kind {
                    AccessKind::Append(value) => {
                        written.list[key as usize] = true;
                        value
                    }
                    AccessKind::Write(value) => {
                        register[key as usize] = true;
                        value
                    }
                    AccessKind::Read(_) | AccessKind::ReadList(_) => continue,
                };
                let fate = match last_by[key as usize] == i {
                    _ if failed => WriteStatus::Failed,
                    true => WriteStatus::Overwritten,
                    false => WriteStatus::Final,
                };
                last_by[key as usize] = i;
                written.insert(key, value, i, fate);
            }
        }
        if register.iter().zip(&written.list).any(|(register, list)| *register && *list) {
            return Err(FactsError::Unclear(
                "one key is written as a register and appended to as a list",
            ));
        }
        for operation in 0..count as u32 {
            for access in history.accesses(operation) {
                let only_read = !register[access.key.0 as usize];
                if only_read && matches!(access.kind, AccessKind::ReadList(Some(_))) {
                    written.list[access.key.0 as usize] = true;
                }
            }
        }
        written.lists = written.list.contains(&true);
        Ok(written)
    }

    fn insert(&mut self, key: u32, value: Value, by: u32, fate: WriteStatus) {
        let list = self.list[key as usize];
        let next = self.writes.len() as u32;
        match self.first.entry((key, value)) {
            hashbrown::hash_map::Entry::Vacant(entry) => {
                entry.insert(next);
                self.writes.push(Write { by, fate, next: NONE });
            }
            hashbrown::hash_map::Entry::Occupied(mut entry) => {
                // Later writes of a transaction come first here: a register written twice with one
                // value holds it in the end.
                let known = self.writes[*entry.get() as usize];
                if !list && known.by == by {
                    return;
                }
                let first = entry.insert(next);
                self.writes.push(Write { by, fate, next: first });
            }
        }
    }

    pub(super) fn is_list(&self, key: u32) -> bool {
        self.list[key as usize]
    }

    /// Every write of a value to a key.
    pub(super) fn of_value(&self, key: u32, value: Value) -> impl Iterator<Item = Write> + '_ {
        let mut at = self.first.get(&(key, value)).copied().unwrap_or(NONE);
        std::iter::from_fn(move || {
            let write = *self.writes.get(at as usize)?;
            at = write.next;
            Some(write)
        })
    }

    /// Whether a transaction appends to a key at all.
    pub(super) fn appends_later(&self, history: &History, i: u32, key: u32) -> bool {
        history
            .accesses(i)
            .iter()
            .any(|access| access.key.0 == key && matches!(access.kind, AccessKind::Append(_)))
    }
}
