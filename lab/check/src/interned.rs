//! Times, and the interned numbers that stand for keys, values and processes.
//!
//! Equal data have equal numbers in a [`Table`]. So the checkers compare and hash numbers instead
//! of text, and use them as indexes into vectors.

use std::fmt;
use std::hash::BuildHasher;
use std::sync::Arc;

use hashbrown::HashTable;

/// A point in time in the history's own ticks (nanoseconds, event numbers, abstract ticks); only
/// the order matters.
pub type Time = i64;

/// "Never": the completion time of an operation whose outcome is unknown.
pub const NEVER: Time = Time::MAX;

/// An interned key (the object, variable or account an operation is about). Index into
/// [`History::keys`](crate::history::History::keys).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub u32);

/// An interned value. Index into [`History::values`](crate::history::History::values). Two values
/// are equal exactly when their numbers are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value(pub u32);

impl Value {
    /// The absent value: `nil`, `null`, a key that is not there. Its number is 0, because every
    /// history interns nil before any other value.
    pub const NIL: Value = Value(0);
}

/// An interned process: one sequential client. Index into
/// [`History::processes`](crate::history::History::processes).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Process(pub u32);

/// The content of a value, key or process name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Datum {
    /// Absent.
    Nil,
    /// True or false.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// Text; also the canonical spelling of anything else the input held (a vector, a float).
    Text(Box<str>),
}

impl Datum {
    /// A [`Datum::Text`] from a `&str` or a `String`.
    pub fn text(text: impl Into<Box<str>>) -> Datum {
        Datum::Text(text.into())
    }
}

impl fmt::Display for Datum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Datum::Nil => f.write_str("nil"),
            Datum::Bool(b) => write!(f, "{b}"),
            Datum::Int(i) => write!(f, "{i}"),
            Datum::Text(t) => f.write_str(t),
        }
    }
}

/// A table that gives each distinct datum a number, its *ID*. The IDs are 0, 1, 2 and so on, in
/// order of first appearance. Cloning is cheap, because the clones share their data.
#[derive(Clone, Default)]
pub struct Table {
    inner: Arc<Inner>,
}

#[derive(Clone, Default)]
struct Inner {
    /// Each datum, at the index of its ID.
    data: Vec<Datum>,
    /// The IDs of the data outside `small_integers`, each stored under the hash of its datum. A map from datum to ID would
    /// need a second copy of every text.
    index: HashTable<u32>,
    /// A shortcut that saves hashing for small integers, as most values of large histories are.
    /// Slot `n` holds the ID of `Datum::Int(n)` plus one, so that 0 can mark an empty slot. After
    /// an empty slot, `index` must still be searched: the integer may have been too large for the
    /// shortcut when it was interned.
    small_integers: Vec<u32>,
    hasher: foldhash::fast::FixedState,
}

impl Table {
    /// The ID of `datum`. A new datum gets the next unused ID.
    #[inline]
    pub fn intern(&mut self, datum: Datum) -> u32 {
        self.find(&datum).unwrap_or_else(|| self.add(datum))
    }

    fn add(&mut self, datum: Datum) -> u32 {
        // Clones of a table share its data. This copies the data first if a clone exists, so that
        // the clone does not change.
        let inner = Arc::make_mut(&mut self.inner);
        let id = u32::try_from(inner.data.len())
            .expect("fewer than 2^32 distinct data: inputs are bounded below that");
        // The shortcut grows only in proportion to the table, or one large integer would allocate
        // gigabytes. With 4 slots for each datum, it also covers integers with gaps between them,
        // and the 64 lets an empty table cover 0 to 255. Neither constant affects the IDs.
        let slots_allowed = 4 * (inner.data.len() + 64);
        if let Some(slot) = integer_slot(&datum)
            && slot < slots_allowed
        {
            if slot >= inner.small_integers.len() {
                inner.small_integers.resize(slot + 1, 0);
            }
            inner.small_integers[slot] = id + 1;
        } else {
            let rehash = |&id: &u32| inner.hasher.hash_one(&inner.data[id as usize]);
            inner.index.insert_unique(inner.hasher.hash_one(&datum), id, rehash);
        }
        inner.data.push(datum);
        id
    }

    /// The ID of `datum`; `None` if it was never interned.
    #[inline]
    pub fn find(&self, datum: &Datum) -> Option<u32> {
        let Inner { data, index, small_integers, hasher } = &*self.inner;
        if let Some(slot) = integer_slot(datum)
            && let Some(&id_plus_one) = small_integers.get(slot)
            && id_plus_one > 0
        {
            return Some(id_plus_one - 1);
        }
        index.find(hasher.hash_one(datum), |&id| &data[id as usize] == datum).copied()
    }

    /// The datum with this ID. Panics unless the ID is from this table.
    pub fn get(&self, id: u32) -> &Datum {
        &self.inner.data[id as usize]
    }

    /// How many distinct data there are.
    pub fn len(&self) -> usize {
        self.inner.data.len()
    }

    /// Whether nothing was interned yet.
    pub fn is_empty(&self) -> bool {
        self.inner.data.is_empty()
    }
}

/// The slot that a datum would have in `small_integers`; `None` unless it is an integer from 0 up.
fn integer_slot(datum: &Datum) -> Option<usize> {
    match datum {
        Datum::Int(int) => usize::try_from(*int).ok(),
        _ => None,
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Show only the beginning, because a table may have millions of entries.
        f.debug_list().entries(self.inner.data.iter().take(64)).finish()
    }
}
