//! Views of the application's state. A view that fails or panics fails only its own copy.

use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::error::panic_message;
use crate::{BoxError, StateView};

/// Runs code that takes or writes a view, and returns its panic as an error. Otherwise one peer
/// that needs a copy would stop one leader after the other.
pub(crate) fn without_panic<T>(work: impl FnOnce() -> Result<T, BoxError>) -> Result<T, BoxError> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        Err(format!("the view has panicked: {}", panic_message(&*panic)).into())
    })
}

/// A self-contained [snapshot](super::snapshot) that is still to be written.
pub(crate) struct StateCopy {
    /// The encoded head of the snapshot.
    pub(crate) head: Vec<u8>,
    pub(crate) view: Box<dyn StateView>,
}

impl StateCopy {
    /// The length in bytes, if the view knows its own length.
    pub(crate) fn size(&self) -> Option<u64> {
        self.view.size()?.checked_add(self.head.len() as u64)
    }

    /// Writes the snapshot, and closes the view. Errors have the kind `Other`, so that the node
    /// does not take them for damage to its own files.
    pub(crate) fn write_to(self, out: &mut dyn Write) -> io::Result<()> {
        let StateCopy { head, mut view } = self;
        let written = without_panic(move || {
            out.write_all(&head)?;
            let mut out = ViewWriter::new(out, view.size());
            view.write_to(&mut out)?;
            out.finish()
        });
        written.map_err(io::Error::other)?;
        Ok(())
    }
}

/// Counts the bytes of a view, and detects an incomplete view.
pub(super) struct ViewWriter<'a> {
    out: &'a mut dyn Write,
    announced: Option<u64>,
    written: u64,
    /// The first error of `out`. A view can miss it, for example when it drops a `BufWriter`.
    error: Option<String>,
}

impl<'a> ViewWriter<'a> {
    pub(super) fn new(out: &'a mut dyn Write, announced: Option<u64>) -> Self {
        ViewWriter { out, announced, written: 0, error: None }
    }

    /// Returns the number of bytes, if the view is complete.
    pub(super) fn finish(self) -> Result<u64, BoxError> {
        let ViewWriter { announced, written, error, .. } = self;
        if let Some(error) = error {
            return Err(error.into());
        }
        match announced {
            Some(size) if size != written => {
                Err(format!("the view has written {written} bytes, but its `size` is {size}")
                    .into())
            }
            _ => Ok(written),
        }
    }
}

impl Write for ViewWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Err(error) = self.out.write_all(bytes) {
            self.error.get_or_insert_with(|| error.to_string());
            return Err(error);
        }
        self.written += bytes.len() as u64;
        Ok(bytes.len())
    }

    /// The owner of `out` flushes it at the end.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
