//! One key of a key-value store whose values are texts: get, put, append, delete, compare-and-set.
//!
//! An absent key is the empty text, as in the model of the checker Porcupine. A [`Value`] is only
//! an index into the history's table of values. The state is a text instead, because appends
//! produce texts that occur nowhere in the history.

use super::Model;
use crate::history::{Call, Datum, History, Reply, Value};

/// One key. Its state is its text, which starts as the history's initial value.
pub(crate) struct KeyValue<'a> {
    /// The history whose table has the text of each [`Value`].
    pub(crate) history: &'a History,
}

/// A value as a text: nil is empty, and a number or a flag is spelled out.
pub(super) fn text(history: &History, value: Value) -> String {
    match history.value(value) {
        Datum::Nil => String::new(),
        other => other.to_string(),
    }
}

// `starts_with` and `equals` do not call `text`, which allocates. They run at almost every step of
// the search for an order of the operations.
impl KeyValue<'_> {
    fn starts_with(&self, value: Value, prefix: &str) -> bool {
        match self.history.value(value) {
            Datum::Nil => prefix.is_empty(),
            Datum::Text(text) => text.starts_with(prefix),
            other => other.to_string().starts_with(prefix),
        }
    }

    fn equals(&self, value: Value, state: &str) -> bool {
        match self.history.value(value) {
            Datum::Nil => state.is_empty(),
            Datum::Text(text) => **text == *state,
            other => other.to_string() == state,
        }
    }
}

impl Model for KeyValue<'_> {
    type Call = Call;
    type Reply = Reply;
    type State = Box<str>;

    fn initial(&self) -> Box<str> {
        text(self.history, self.history.initial).into()
    }

    fn step(&self, state: &Box<str>, call: &Call, reply: Option<&Reply>) -> Option<Box<str>> {
        match (call, reply) {
            (Call::Read, Some(Reply::Value(read))) if !self.equals(*read, state) => None,
            // The read returned the current text, or its result was not recorded.
            (Call::Read, _) => Some(state.clone()),
            (Call::Write(value), _) => Some(text(self.history, *value).into()),
            (Call::Append(value), _) => {
                Some((state.to_string() + &text(self.history, *value)).into())
            }
            (Call::Delete, _) => Some("".into()),
            // The comparison holds, so the reply "false" is wrong.
            (Call::Cas { expected, new }, _) if self.equals(*expected, state) => match reply {
                Some(Reply::Flag(false)) => None,
                _ => Some(text(self.history, *new).into()),
            },
            // The comparison fails, so the text stays. The reply must be "false" or unknown.
            (Call::Cas { .. }, None | Some(Reply::Flag(false))) => Some(state.clone()),
            _ => None,
        }
    }

    /// Lets the search abandon a state from which appends alone cannot lead to the text that a read
    /// returned. Appends only lengthen the text, so the state must be a prefix of that text.
    fn can_lead_to(&self, state: &Box<str>, _: &Call, reply: &Reply) -> bool {
        match reply {
            Reply::Value(read) => self.starts_with(*read, state),
            // Without a recorded text, every state agrees with the read.
            _ => true,
        }
    }

    /// Whether `call` is a reset: it replaces the text with a prefix of the text that was read.
    fn resets_to(&self, call: &Call, _: &Call, reply: &Reply) -> bool {
        match (call, reply) {
            (Call::Write(value) | Call::Cas { new: value, .. }, Reply::Value(read)) => {
                self.starts_with(*read, &text(self.history, *value))
            }
            (Call::Read | Call::Append(_), _) => false,
            // A deletion leaves the empty text, which is a prefix of every text. For any other call
            // or reply, `true` is safe: it only makes the search keep more states.
            _ => true,
        }
    }

    fn held(state: &Self::State) -> usize {
        state.len()
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        // A compare-and-set that is answered "false" would qualify too. Leaving it out costs the
        // search time, but changes no verdict.
        matches!(call, Call::Read)
    }
}
