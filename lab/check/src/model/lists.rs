//! Transactions over many keys: registers and lists that elements are appended to, as in the
//! workloads rw-register and list-append of Elle, Jepsen's checker of transactions.
//!
//! All accesses of one transaction take effect at once and in order, so linearizable here means
//! strictly serializable.

use super::Model;
use crate::history::{Access, AccessKind, Call, Key, Reply, Value};

/// A store of registers and lists. A transaction can span keys, so the state holds all of them.
pub(crate) struct Transactions {
    /// The value of a register that was never written. Such a register may also be read as nil,
    /// which is how a store reports a key that does not exist.
    pub(crate) initial: Value,
}

/// What one key holds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Content {
    /// The value that was written last.
    Register(Value),
    /// The elements that were appended, oldest first.
    List(Box<[Value]>),
}

/// An estimate of what the allocator needs for each list, in addition to its elements.
const ALLOCATION_OVERHEAD_BYTES: usize = 16;

impl Transactions {
    /// Applies one access to the state, and returns whether it is possible there. A key is either a
    /// register or a list, so reading it as the other kind, or appending to a register, is not.
    fn apply(&self, state: &mut Vec<(Key, Content)>, access: &Access) -> bool {
        // `place` is the key's index, or else the index at which to insert it. `content` is `None`
        // for a key that was never written.
        let place = state.binary_search_by_key(&access.key, |(key, _)| *key);
        let content = place.ok().map(|index| &state[index].1);
        let written = match &access.kind {
            // The result of the read was not recorded.
            AccessKind::Read(None) | AccessKind::ReadList(None) => return true,
            AccessKind::Read(Some(read)) => return self.is_register_with(content, *read),
            AccessKind::ReadList(Some(read)) => return as_list(content) == Some(&read[..]),
            // A write does not depend on the old content, so it is possible even on a list.
            AccessKind::Write(value) => Content::Register(*value),
            AccessKind::Append(value) => {
                let Some(list) = as_list(content) else { return false };
                Content::List([list, &[*value]].concat().into())
            }
        };
        match place {
            Ok(index) => state[index].1 = written,
            Err(index) => state.insert(index, (access.key, written)),
        }
        true
    }

    /// Whether a read of a register can return `read` from a key with this content.
    fn is_register_with(&self, content: Option<&Content>, read: Value) -> bool {
        match content {
            Some(Content::Register(value)) => read == *value,
            Some(Content::List(_)) => false,
            None => read == self.initial || read == Value::NIL,
        }
    }
}

/// The elements of a key, unless it is a register. A key that was never written is an empty list.
fn as_list(content: Option<&Content>) -> Option<&[Value]> {
    match content {
        Some(Content::List(list)) => Some(list),
        Some(Content::Register(_)) => None,
        None => Some(&[]),
    }
}

impl Model for Transactions {
    type Call = Call;
    type Reply = Reply;
    /// The keys that were written, ascending, so that equal contents are equal states.
    type State = Vec<(Key, Content)>;

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn step(&self, state: &Self::State, call: &Call, reply: Option<&Reply>) -> Option<Self::State> {
        // The reply repeats the accesses of the call, with the results of the reads. Without a
        // reply, the call still says what the transaction wrote.
        let accesses = match (call, reply) {
            (_, Some(Reply::Txn(accesses))) => accesses,
            (Call::Txn(accesses), _) => accesses,
            _ => return None,
        };
        let mut after = state.clone();
        for access in accesses {
            if !self.apply(&mut after, access) {
                return None;
            }
        }
        Some(after)
    }

    fn held(state: &Self::State) -> usize {
        let mut bytes = state.capacity() * size_of::<(Key, Content)>();
        for (_, content) in state {
            if let Content::List(list) = content {
                bytes += size_of_val(&**list) + ALLOCATION_OVERHEAD_BYTES;
            }
        }
        bytes
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        let Call::Txn(accesses) = call else { return false };
        accesses
            .iter()
            .all(|access| matches!(access.kind, AccessKind::Read(_) | AccessKind::ReadList(_)))
    }
}
