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

    /// Writes the snapshot, and closes the view. The view's own errors have the kind `Other`, so
    /// that the node does not take them for damage to its files.
    pub(crate) fn write_to(self, out: &mut dyn Write) -> io::Result<()> {
        let StateCopy { head, mut view } = self;
        out.write_all(&head)?;
        let mut out = ViewWriter::new(out);
        let outcome = without_panic(|| {
            let size = view.size();
            view.write_to(&mut out)?;
            drop(view);
            Ok(size)
        });
        // An error of the disk comes first, because the view only passes it on.
        let written = out.finish()?;
        match outcome.map_err(io::Error::other)? {
            Some(size) if size != written => Err(io::Error::other(format!(
                "the view has written {written} bytes, but its `size` is {size}"
            ))),
            _ => Ok(()),
        }
    }
}

/// Counts the bytes of a view, and detects an incomplete view.
pub(super) struct ViewWriter<'a> {
    out: &'a mut dyn Write,
    written: u64,
    /// The first error of `out`. A view can miss it, for example when it drops a `BufWriter`.
    error: Option<io::Error>,
}

impl<'a> ViewWriter<'a> {
    pub(super) fn new(out: &'a mut dyn Write) -> Self {
        ViewWriter { out, written: 0, error: None }
    }

    /// Returns the number of bytes, if all of them were written.
    pub(super) fn finish(self) -> io::Result<u64> {
        self.error.map_or(Ok(self.written), Err)
    }
}

impl Write for ViewWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Err(error) = self.out.write_all(bytes) {
            let for_view = io::Error::new(error.kind(), error.to_string());
            self.error.get_or_insert(error);
            return Err(for_view);
        }
        self.written += bytes.len() as u64;
        Ok(bytes.len())
    }

    /// The owner of `out` flushes it at the end.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
