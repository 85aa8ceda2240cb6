//! Views of a state on disk, and a format for their rows.

use std::io::{self, BufRead, BufReader, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{BoxError, decode, encode};

/// A state at one moment. Another thread uses it while commands are applied.
pub trait StateView: Send + 'static {
    /// Writes the state, for
    /// [`DiskStateMachine::install_snapshot`](crate::DiskStateMachine::install_snapshot).
    fn write_to(&mut self, out: &mut dyn Write) -> Result<(), BoxError>;

    /// The exact number of bytes that [`write_to`](Self::write_to) will write, if it is known.
    ///
    /// A view with a size is streamed to a peer: it needs no disk space on the sender, and stays
    /// open until the transfer ends. Any other view is first written to the data directory.
    fn size(&self) -> Option<u64> {
        None
    }

    /// Writes bytes that are equal for equal states, for
    /// [`Node::compare_states`](crate::Node::compare_states). Override it if those of
    /// [`write_to`](Self::write_to) are not.
    fn write_comparable(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
        self.write_to(out)
    }
}

impl StateView for Vec<u8> {
    fn write_to(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
        Ok(out.write_all(self)?)
    }

    fn size(&self) -> Option<u64> {
        Some(self.len() as u64)
    }
}

/// A view whose [`write_to`](StateView::write_to) is this closure. Move an open read transaction
/// into it.
pub fn view(
    write: impl FnMut(&mut dyn Write) -> Result<(), BoxError> + Send + 'static,
) -> Box<dyn StateView> {
    struct Closure<F>(F);

    impl<F: FnMut(&mut dyn Write) -> Result<(), BoxError> + Send + 'static> StateView for Closure<F> {
        fn write_to(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
            (self.0)(out)
        }
    }

    Box::new(Closure(write))
}

/// Writes one row of a view, for [`rows`]: its length as eight little-endian bytes, and then what
/// [`encode`] returns.
///
/// # Errors
/// If `out` fails.
pub fn write_row(out: &mut dyn Write, row: &impl Serialize) -> Result<(), BoxError> {
    let row = encode(row);
    out.write_all(&(row.len() as u64).to_le_bytes())?;
    Ok(out.write_all(&row)?)
}

/// Reads the rows that [`write_row`] has written, one at a time, up to the end of `view`.
///
/// ```
/// let mut view = Vec::new();
/// synod::write_row(&mut view, &("colour", "blue"))?;
/// for row in synod::rows(&view[..]) {
///     let (key, value): (String, String) = row?;
///     assert_eq!((&*key, &*value), ("colour", "blue"));
/// }
/// # Ok::<(), synod::BoxError>(())
/// ```
pub fn rows<T: DeserializeOwned>(view: impl Read) -> impl Iterator<Item = Result<T, BoxError>> {
    let mut view = BufReader::new(view);
    std::iter::from_fn(move || read_row(&mut view).transpose())
}

fn read_row<T: DeserializeOwned>(view: &mut impl BufRead) -> Result<Option<T>, BoxError> {
    if view.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut length = [0; 8];
    view.read_exact(&mut length)?;
    let length = u64::from_le_bytes(length);
    // The buffer grows with the bytes that exist, because a view in another format has any length.
    let mut row = Vec::new();
    if (view.take(length).read_to_end(&mut row)? as u64) < length {
        let why = "the view ends within a row, or was not written with `write_row`";
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why).into());
    }
    decode(&row).map(Some)
}
