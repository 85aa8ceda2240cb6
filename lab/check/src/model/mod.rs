//! Models: the sequential specifications against which histories are checked.
//!
//! A model says how an object behaves when operations run one at a time. It has an initial state,
//! and a *transition*, [`Model::step`], that leads from a state, by a call and its reply, to the
//! next state. If the object could not have given that reply, there is no next state. As in the
//! checker Porcupine, that is all a model must define. The search looks for an order of the
//! operations in which every transition is possible, and the other methods of [`Model`] help it to
//! save time and memory.
//!
//! An order that the search or a shortcut finds for a built-in model is replayed through
//! `specification.rs`, which computes every reply, before the verdict is that a level holds.
//!
//! The built-in models use the history's [`Call`](crate::history::Call) and
//! [`Reply`](crate::history::Reply). Your own can have any types. Give it to a
//! [`Checker`](crate::custom::Checker).

mod bag;
mod bank;
mod counter;
mod kv;
mod lists;
mod mutex;
mod priority;
mod queue;
mod register;
mod set;
pub(crate) mod specification;
mod stack;
pub(crate) mod store;
mod store_log;
mod store_names;
mod store_slot;
mod store_state;
mod versioned;

use std::hash::Hash;

pub(crate) use bag::Bag;
pub(crate) use bank::{Bank, bank_of};
pub(crate) use counter::Counter;
pub(crate) use kv::KeyValue;
pub(crate) use lists::Transactions;
pub(crate) use mutex::Mutex;
pub(crate) use priority::PriorityQueue;
pub(crate) use priority::priority_of;
pub(crate) use queue::Queue;
pub(crate) use register::Register;
pub(crate) use set::Set;
pub(crate) use stack::Stack;
pub(crate) use versioned::Versioned;

/// A sequential specification. Several threads may search it at once.
pub trait Model: Sync {
    /// A request of a client, with its arguments.
    type Call: Eq + Hash + Sync;
    /// The answer that a client receives.
    type Reply: Eq + Hash + Sync;
    /// The object's state. The search explores equal states only once, so give each state a single
    /// representation: keep a set sorted, for example.
    type State: Clone + Eq + Hash + Send;

    /// The state before anything happened.
    fn initial(&self) -> Self::State;

    /// The state after `call` took effect in `state` and was answered `reply`; `None` if it cannot
    /// be answered so.
    ///
    /// A `reply` of `None` means that the outcome is unknown, as after a timeout. Return the state
    /// after the call took effect, whatever its reply was. The call may also have had no effect,
    /// but the search covers that case by trying to leave the operation out.
    fn step(
        &self,
        state: &Self::State,
        call: &Self::Call,
        reply: Option<&Self::Reply>,
    ) -> Option<Self::State>;

    /// Lets the search look ahead to a later `read`: whether it can still get `reply` after
    /// `state`, without a *reset*. A reset is a call that discards the state, such as a write
    /// ([`Model::resets_to`]). For example, appends can turn "a" into "ab", but not into "b". If
    /// this returns false and no reset is left, the search abandons the state.
    ///
    /// A needless `true` only costs time. A wrong `false` reports a violation that does not exist.
    fn can_lead_to(&self, state: &Self::State, read: &Self::Call, reply: &Self::Reply) -> bool {
        let _ = (state, read, reply);
        true
    }

    /// Whether `call` is a reset for `read`: it can make `reply` reachable from a state for which
    /// [`Model::can_lead_to`] is false. For example, a write of "b" is a reset for a read of "bc".
    ///
    /// Here too, `true` is always safe.
    fn resets_to(&self, call: &Self::Call, read: &Self::Call, reply: &Self::Reply) -> bool {
        let _ = (call, read, reply);
        true
    }

    /// The bytes that a state owns on the heap, such as in boxes. The search adds them up to stay
    /// within its memory limit.
    fn held(state: &Self::State) -> usize {
        let _ = state;
        0
    }

    /// Whether a call with this reply never changes the state. The search places such an operation
    /// as soon as the state allows its reply, and tries no other position: no other operation can
    /// notice where it stands. `false` is always safe, and only costs time.
    fn reads_only(&self, call: &Self::Call, reply: Option<&Self::Reply>) -> bool {
        let _ = (call, reply);
        false
    }
}
