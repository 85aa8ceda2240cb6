//! The values that a reply or an event lacks, because it was built without waiting for the disk.
//!
//! A value that is not at hand leaves a *hole* of its length, so the reply is complete but for
//! those bytes, and the thread that applies commands continues. Another thread fills the holes
//! before the reply is sent.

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
    /// Where the pair begins, where its value begins and ends, and where the pair ends.
    pub(crate) bounds: [usize; 4],
    /// The pair's checksum.
    pub(crate) crc: u32,
    pub(crate) place: Place,
}

impl PartialEq for Holes {
    fn eq(&self, other: &Holes) -> bool {
        let identity = |hole: &Hole| (hole.bounds, hole.crc);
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
        let (mut filled, mut reader) = (bytes.to_vec(), Reader::default());
        for Hole { bounds: [start, from, to, end], crc, place } in self.all() {
            let value = reader.read(place).ok().filter(|value| value.len() == to - from);
            filled[*from..*to].copy_from_slice(&value.ok_or(OpError::Unreadable)?);
            if crc32c::crc32c(&filled[*start..*end]) != *crc {
                return Err(OpError::Unreadable);
            }
        }
        (*bytes, self.0) = (filled.into(), None);
        Ok(())
    }
}
