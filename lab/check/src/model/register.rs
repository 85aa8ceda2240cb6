//! The model of a register: read, write, compare-and-set, and delete, which writes nil.
//!
//! A compare-and-set that is answered with `Flag(false)` is an observation: the register held
//! another value than the expected one. An operation that failed is different: it did not happen,
//! and never reaches the model. A read without a value in its reply agrees with every state.

use super::Model;
use crate::history::{Call, Reply, Value};

/// One register. Its state is its value.
pub(crate) struct Register {
    /// The value before anything happened.
    pub(crate) initial: Value,
}

impl Model for Register {
    type Call = Call;
    type Reply = Reply;
    type State = Value;

    fn initial(&self) -> Value {
        self.initial
    }

    fn step(&self, state: &Value, call: &Call, reply: Option<&Reply>) -> Option<Value> {
        match (call, reply) {
            (Call::Read, Some(Reply::Value(read))) if read != state => None,
            (Call::Read, _) => Some(*state),
            (Call::Write(value), _) => Some(*value),
            (Call::Delete, _) => Some(Value::NIL),
            // The comparison holds, so the reply "false" is wrong.
            (Call::Cas { expected, new }, _) if expected == state => match reply {
                Some(Reply::Flag(false)) => None,
                _ => Some(*new),
            },
            // The comparison fails, so the value stays. The reply must be "false" or unknown.
            (Call::Cas { .. }, None | Some(Reply::Flag(false))) => Some(*state),
            _ => None,
        }
    }

    /// Every change replaces the whole value. So either the register has the value that was read
    /// already, or a reset must follow: a call that writes that value.
    fn can_lead_to(&self, state: &Value, _: &Call, reply: &Reply) -> bool {
        match reply {
            Reply::Value(read) => read == state,
            _ => true,
        }
    }

    /// Whether `call` is a reset for the read that got `reply`. For a kind of call or reply that is
    /// not listed, `true` is safe: it only makes the search keep more states.
    fn resets_to(&self, call: &Call, _: &Call, reply: &Reply) -> bool {
        match (call, reply) {
            (Call::Write(value) | Call::Cas { new: value, .. }, Reply::Value(read)) => {
                value == read
            }
            (Call::Delete, Reply::Value(read)) => *read == Value::NIL,
            (Call::Read, _) => false,
            _ => true,
        }
    }

    fn reads_only(&self, call: &Call, reply: Option<&Reply>) -> bool {
        matches!((call, reply), (Call::Read, _) | (Call::Cas { .. }, Some(Reply::Flag(false))))
    }
}
