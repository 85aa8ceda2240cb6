//! An index from each key and value to the transactions that wrote it.
//!
//! The module `extract` looks up every read here, to find the write that it saw. An append counts
//! as a write of the appended element.
//!
//! Writes that no other transaction may see are indexed too, so that a read of one gets the right
//! name. It is an *aborted read* if the writer failed, and an *intermediate read* if the writer
//! wrote the key again. Without these entries, both would look like a value that nobody wrote.

use hashbrown::HashMap;
use hashbrown::hash_map::Entry;

use super::anomaly::FactsError;
use crate::history::{AccessKind, Call, History, Outcome, Value};

/// No index, or no position in the history.
const NONE: u32 = u32::MAX;

/// Whether other transactions may see a write as the latest one of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteStatus {
    /// They may: it is its transaction's last write of the key.
    Final,
    /// They may not: the same transaction wrote the key again.
    Overwritten,
    /// They may not: the transaction failed.
    Failed,
}

/// One value written by one transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    /// The transaction's position in the history.
    pub(super) writer: u32,
    pub(super) status: WriteStatus,
    /// For an append, the element that the same transaction appended to the list just before it.
    pub(super) previous: Option<Value>,
    /// The index of another write of the same key and value, or [`NONE`].
    next: u32,
}

/// All writes of a history.
pub(super) struct WriteIndex {
    /// The writes of one key and value form a linked list. Most values are written once, so a
    /// vector for each would waste an allocation.
    writes: Vec<Write>,
    /// For each key and value, the index at which its linked list begins.
    heads: HashMap<(u32, Value), u32, foldhash::fast::FixedState>,
    /// For each key, whether it is a list and not a register.
    is_list: Vec<bool>,
}

impl WriteIndex {
    /// Indexes the writes, and decides which keys are lists. Fails if an operation is not a
    /// transaction, or if a key is both written and appended to. The checks know only these two
    /// kinds of key, so the verdict is then unknown.
    pub(super) fn of(history: &History) -> Result<WriteIndex, FactsError> {
        if !history.operations.iter().all(|operation| matches!(operation.call, Call::Txn(_))) {
            return Err(FactsError::Unclear("some operations are no transactions"));
        }
        let keys = history.keys.len();
        let count = history.operations.len();
        // About half of the accesses are writes. Growing the table would cost as much as filling it.
        let writes = (0..count as u32).map(|at| history.accesses(at).len()).sum::<usize>() / 2;
        let mut index = WriteIndex {
            writes: Vec::with_capacity(writes),
            heads: HashMap::with_capacity_and_hasher(writes, foldhash::fast::FixedState::default()),
            is_list: vec![false; keys],
        };
        let mut is_register = vec![false; keys];
        // For each key, the last transaction met that writes it. It shows whether the current
        // transaction has written the key too, without a set that is cleared for each transaction.
        let mut last_writer = vec![NONE; keys];
        // For each list, the index of the last append met.
        let mut last_append = vec![0; keys];
        for writer in 0..count as u32 {
            let has_failed = history.operations[writer as usize].outcome == Outcome::Failed;
            // Backwards, so that the first write met of each key is the final one.
            for access in history.accesses(writer).iter().rev() {
                let key = access.key.0;
                let value = match access.kind {
                    AccessKind::Append(value) => {
                        index.is_list[key as usize] = true;
                        value
                    }
                    AccessKind::Write(value) => {
                        is_register[key as usize] = true;
                        value
                    }
                    AccessKind::Read(_) | AccessKind::ReadList(_) => continue,
                };
                // A transaction of unknown outcome may have committed, so it counts like a
                // successful one. An earlier append stays in its list, but is `Overwritten` too: a
                // read that ends with it has seen only a part of the transaction.
                let status = if has_failed {
                    WriteStatus::Failed
                } else if last_writer[key as usize] == writer {
                    WriteStatus::Overwritten
                } else {
                    WriteStatus::Final
                };
                if index.is_list[key as usize] {
                    if status == WriteStatus::Overwritten {
                        index.writes[last_append[key as usize]].previous = Some(value);
                    }
                    last_append[key as usize] = index.writes.len();
                }
                last_writer[key as usize] = writer;
                index.insert(key, value, writer, status);
            }
        }
        if (0..keys).any(|key| is_register[key] && index.is_list[key]) {
            return Err(FactsError::Unclear(
                "one key is written as a register and appended to as a list",
            ));
        }
        index.mark_keys_read_as_lists(history, &is_register);
        Ok(index)
    }

    /// Marks a key that nobody wrote as a list if it was read as one. Suppose that a read returns
    /// x=`[1]`, and nobody appended to x. That is a violation. But if x counted as a register,
    /// `extract` would reject the form of the read, and the verdict would be unknown.
    fn mark_keys_read_as_lists(&mut self, history: &History, is_register: &[bool]) {
        for reader in 0..history.operations.len() as u32 {
            for access in history.accesses(reader) {
                let key = access.key.0 as usize;
                if !is_register[key] && matches!(access.kind, AccessKind::ReadList(Some(_))) {
                    self.is_list[key] = true;
                }
            }
        }
    }

    fn insert(&mut self, key: u32, value: Value, writer: u32, status: WriteStatus) {
        let index = self.writes.len() as u32;
        match self.heads.entry((key, value)) {
            Entry::Vacant(head) => {
                head.insert(index);
                self.writes.push(Write { writer, status, previous: None, next: NONE });
            }
            Entry::Occupied(mut head) => {
                // Transactions are indexed one after the other, and a new write becomes the head.
                // So if this transaction has a write in the linked list, the head is one.
                let is_repeated = self.writes[*head.get() as usize].writer == writer;
                // If a transaction writes one value to a register twice, only its later write
                // matters. That write is indexed already, because accesses are visited backwards.
                // Two appends of one value both stay in their list, so both are indexed.
                if is_repeated && !self.is_list[key as usize] {
                    return;
                }
                let next = head.insert(index);
                self.writes.push(Write { writer, status, previous: None, next });
            }
        }
    }

    pub(super) fn is_list(&self, key: u32) -> bool {
        self.is_list[key as usize]
    }

    pub(super) fn has_lists(&self) -> bool {
        self.is_list.contains(&true)
    }

    /// Every write of a value to a key, beginning with the transaction that was invoked last.
    pub(super) fn writes_of(&self, key: u32, value: Value) -> impl Iterator<Item = Write> + '_ {
        let mut index = self.heads.get(&(key, value)).copied().unwrap_or(NONE);
        std::iter::from_fn(move || {
            // `NONE` is beyond the end of the vector, which ends the iteration.
            let write = *self.writes.get(index as usize)?;
            index = write.next;
            Some(write)
        })
    }
}
