//! Times, and the numbers that stand for keys, values and processes, with the tables that turn them
//! back into text.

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

/// An interned value. Index into [`History::values`](crate::history::History::values);
/// [`Value::NIL`] is always there. Two values are equal exactly when their numbers are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value(pub u32);

impl Value {
    /// The absent value: `nil`, `null`, a key that is not there.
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
    /// Text from anything that reads as text.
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

/// A table that gives equal data equal numbers, densely from zero in order of first appearance.
/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Table {
    inner: Arc<Inner>,
}

#[derive(Clone, Default)]
struct Inner {
    data: Vec<Datum>,
    index: HashTable<u32>,
    /// Whole numbers that are small for the table's length, as most values of large histories are:
    /// number + 1, or 0. What is not here may still be in the index.
    whole: Vec<u32>,
    hasher: foldhash::fast::FixedState,
}

impl Table {
    /// The number of `datum`, given out now if it is new.
    pub fn intern(&mut self, datum: Datum) -> u32 {
        if let Some(found) = self.find(&datum) {
            return found;
        }
        let inner = Arc::make_mut(&mut self.inner);
        let id = u32::try_from(inner.data.len())
            .expect("fewer than 2^32 distinct data: inputs are bounded below that");
        let hash = inner.hasher.hash_one(&datum);
        if let Some(at) = small(&datum).filter(|at| *at < 4 * (inner.data.len() + 64)) {
            if at >= inner.whole.len() {
                inner.whole.resize(at + 1, 0);
            }
            inner.whole[at] = id + 1;
        }
        inner.data.push(datum);
        let (data, hasher) = (&inner.data, &inner.hasher);
        inner.index.insert_unique(hash, id, |&i| hasher.hash_one(&data[i as usize]));
        id
    }

    /// The number of `datum` if it has one.
    pub fn find(&self, datum: &Datum) -> Option<u32> {
        let Inner { data, index, whole, hasher } = &*self.inner;
        if let Some(known) = small(datum).and_then(|at| whole.get(at)).filter(|known| **known > 0) {
            return Some(known - 1);
        }
        index.find(hasher.hash_one(datum), |&i| &data[i as usize] == datum).copied()
    }

    /// The datum of a number that this table gave out.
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

/// A whole number as an index.
fn small(datum: &Datum) -> Option<usize> {
    match datum {
        Datum::Int(int) => usize::try_from(*int).ok(),
        _ => None,
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.inner.data.iter().take(64)).finish()
    }
}
