//! Newtypes for IDs, positions and times, so that they are not mistaken for one another.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{Add, Sub};
use std::time::Duration;

/// A replica's ID: non-zero, unique in its cluster, never reused after the member is removed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NodeId(pub u64);

/// A position in *this replica's* delivery sequence. The first delivery is 1; 0 means "nothing
/// yet".
///
/// With a total order, position `i` holds the same batch on every replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Index(pub u64);

/// A log sequence number: counts the records that a replica has written since it was opened. The
/// first is 1.
///
/// The log is written in order, so a single number tells which records are durable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Lsn(pub u64);

/// Identifies a waiting read of this replica. The caller chooses it, and does not reuse it while
/// the read waits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ReadId(pub u64);

/// A time on this replica's monotonic clock: nanoseconds since an arbitrary origin.
///
/// Only differences have a meaning, and only on one replica within one incarnation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Time(pub u64);

impl Index {
    /// Before the first delivery.
    pub const ZERO: Index = Index(0);

    /// The position after this one.
    #[must_use]
    pub fn next(self) -> Index {
        Index(self.0 + 1)
    }

    /// The position before this one; zero stays zero.
    #[must_use]
    pub fn previous(self) -> Index {
        Index(self.0.saturating_sub(1))
    }
}

impl Lsn {
    /// Before the first record.
    pub const ZERO: Lsn = Lsn(0);

    /// The record after this one.
    #[must_use]
    pub fn next(self) -> Lsn {
        Lsn(self.0 + 1)
    }
}

impl Time {
    /// The clock's origin.
    pub const ZERO: Time = Time(0);

    /// The time since `earlier`; zero if that lies ahead.
    #[must_use]
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

// Times and log sequence numbers only grow, and only their differences matter. A hasher that looks
// for equivalent replicas (`lab/search`) must recognize them among the other numbers, so each is
// hashed as an integer type that no other field of a protocol has.

impl Hash for Time {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_i64(self.0.cast_signed());
    }
}

impl Hash for Lsn {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_i128(i128::from(self.0));
    }
}

impl Add<Duration> for Time {
    type Output = Time;
    fn add(self, span: Duration) -> Time {
        Time(self.0.saturating_add(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Time {
    type Output = Time;
    fn sub(self, span: Duration) -> Time {
        Time(self.0.saturating_sub(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// Implements `Debug` with a prefix that shows the type, as in `@7`, and `Display` without it.
macro_rules! shown_as {
    ($name:ident, $prefix:literal, $format:literal) => {
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, $format), self.0)
            }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, $format, self.0)
            }
        }
    };
}

shown_as!(NodeId, "n", "{:x}");
shown_as!(Index, "@", "{}");
shown_as!(Lsn, "lsn", "{}");
shown_as!(ReadId, "r", "{}");

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", Duration::from_nanos(self.0))
    }
}
