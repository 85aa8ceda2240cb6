//! How the operations on a Kafka-style log are stored in a history.  `log` has the guarantees.
//!
//! A history has no offsets. So a message together with its offset is stored as one value, a
//! *record*, such as `[3 "a"]` for the message "a" at offset 3.
//!
//! - A send is a transaction with one access, an append. Its call appends the bare message, because
//!   the offset is not yet known. Its reply appends the record.
//! - A poll is a transaction whose reply has one access for each key, which reads a list of
//!   records.

use crate::builder::Builder;
use crate::describe::words::quoted;
use crate::history::{Access, AccessKind, Datum, Key, Value};
use crate::workload::Records;

/// A message at an offset, as the reply to one send or poll reports it.
#[derive(Clone, Copy)]
pub(super) struct Observation {
    /// The position of that operation in the history.
    pub(super) operation: u32,
    pub(super) key: Key,
    pub(super) offset: i64,
    pub(super) message: Value,
    /// Whether a send reported it. Otherwise a poll did.
    pub(super) is_send: bool,
}

impl Records {
    /// The record for a message at an offset. It is displayed as `[offset message]`.
    pub(super) fn intern(&mut self, builder: &mut Builder, offset: i64, message: Value) -> Value {
        *self.by_content.entry((offset, message)).or_insert_with(|| {
            let text = format!("[{offset} {}]", quoted(builder.history_mut().value(message)));
            let record = builder.value(Datum::text(text));
            self.contents.insert(record, (offset, message));
            record
        })
    }

    /// The messages that one access of an operation reports, in its order. `operation` is the
    /// position of that operation in the history. A value that is no record, such as the bare
    /// message of a call, has no known offset and is skipped.
    pub(super) fn observations<'a>(
        &'a self,
        operation: u32,
        access: &'a Access,
    ) -> impl Iterator<Item = Observation> + 'a {
        let key = access.key;
        let is_send = matches!(access.kind, AccessKind::Append(_));
        let values: &[Value] = match &access.kind {
            AccessKind::Append(value) => std::slice::from_ref(value),
            AccessKind::ReadList(Some(values)) => values,
            // A read without a result reports nothing, and a log has no accesses to registers.
            _ => &[],
        };
        values.iter().filter_map(move |value| {
            let &(offset, message) = self.contents.get(value)?;
            Some(Observation { operation, key, offset, message, is_send })
        })
    }
}
