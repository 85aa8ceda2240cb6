//! What is decided at one position: commands or a configuration.

use std::fmt;
use std::sync::Arc;

use crate::{Batch, Delivery, Index, Members, batch_bytes, wire_enum};

/// The rough size of a configuration in bytes, for budgets.
const MEMBERS_BYTES: usize = 256;

/// The content of a log entry or a slot.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Value {
    /// Commands; empty for an entry that changes nothing.
    Batch(Batch),
    /// The members of the cluster from this position on.
    Members(Arc<Members>),
}

wire_enum!(Value { 0 Batch(batch), 1 Members(members) });

impl Value {
    /// The value's rough size in bytes, for budgets.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Value::Batch(batch) => batch_bytes(batch),
            Value::Members(_) => MEMBERS_BYTES,
        }
    }

    /// Whether a correct replica could have proposed this value. Check it for values from peers.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        match self {
            Value::Batch(_) => true,
            Value::Members(members) => members.is_sound() && !members.voters.is_empty(),
        }
    }

    /// The delivery of this value, decided at `at`.
    #[must_use]
    pub fn decided(&self, at: Index) -> Delivery {
        match self {
            Value::Batch(batch) => Delivery::Batch { at, batch: batch.clone() },
            Value::Members(members) => Delivery::Members { at, members: (**members).clone() },
        }
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Batch(batch) => write!(f, "{batch:?}"),
            Value::Members(members) => write!(f, "{members:?}"),
        }
    }
}
