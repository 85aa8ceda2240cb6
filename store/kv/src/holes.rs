//! The values that a reply or an event lacks, because it was built without waiting for the disk.
//!
//! A value that cannot be read at once leaves a *hole* of its length, so the reply is complete but
//! for those bytes, and the thread that applies commands continues. Another thread fills the holes
//! before the reply is sent.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use synod_values::{Place, Reader};

use crate::error::OpError;

/// The values that a buffer lacks.
#[derive(Clone, Debug, Default)]
pub struct Holes(Option<Arc<[Hole]>>);

/// One missing value.
#[derive(Clone, Debug)]
pub(crate) struct Hole {
    /// The offsets of the encoded pair in the buffer.
    pub(crate) pair: Range<usize>,
    /// The offsets of its value, which is all zeros so far.
    pub(crate) value: Range<usize>,
    /// The pair's checksum.
    pub(crate) crc: u32,
    /// Where the value is stored. That differs between replicas, so it does not count for equality.
    pub(crate) place: Place,
}

impl PartialEq for Holes {
    fn eq(&self, other: &Holes) -> bool {
        let identity = |hole: &Hole| (hole.pair.clone(), hole.value.clone(), hole.crc);
        self.all().iter().map(identity).eq(other.all().iter().map(identity))
    }
}

impl Eq for Holes {}

impl Holes {
    pub(crate) fn new(holes: Vec<Hole>) -> Holes {
        Holes((!holes.is_empty()).then(|| holes.into()))
    }

    fn all(&self) -> &[Hole] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Whether the buffer is complete.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Reads the values, waiting for the disk, and makes `bytes` the complete buffer.
    pub(crate) fn fill(&mut self, bytes: &mut Bytes) -> Result<(), OpError> {
        if self.is_empty() {
            return Ok(());
        }
        let mut filled = bytes.to_vec();
        let mut reader = Reader::default();
        for hole in self.all() {
            let value = reader.read(&hole.place).map_err(|_| OpError::Unreadable)?;
            if value.len() != hole.value.len() {
                return Err(OpError::Unreadable);
            }
            filled[hole.value.clone()].copy_from_slice(&value);
            if crc32c::crc32c(&filled[hole.pair.clone()]) != hole.crc {
                return Err(OpError::Unreadable);
            }
        }
        *bytes = filled.into();
        self.0 = None;
        Ok(())
    }
}
