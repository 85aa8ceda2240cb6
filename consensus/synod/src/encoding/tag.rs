//! The first byte of each value in the named format, and the format's error.
//!
//! A struct is a map from field names to values. A unit variant is its name, and any other variant
//! a map from its name to its content. Lengths and large numbers are LEB128; everything else is
//! little-endian.

use std::cell::RefCell;

/// The tag `SHORT_TEXT + n` is followed by a text of `n` bytes, up to 31. A byte below `SHORT_TEXT`
/// is not a tag, but a number from 0 to 127.
pub(super) const SHORT_TEXT: u8 = 0x80;
pub(super) const UNIT: u8 = 0xa0;
pub(super) const NONE: u8 = 0xa1;
pub(super) const SOME: u8 = 0xa2;
pub(super) const FALSE: u8 = 0xa3;
pub(super) const TRUE: u8 = 0xa4;
pub(super) const BYTE: u8 = 0xa5;
pub(super) const POSITIVE: u8 = 0xa6;
/// Followed by the bitwise complement of the negative number, so -1 is stored as 0.
pub(super) const NEGATIVE: u8 = 0xa7;
pub(super) const F32: u8 = 0xa8;
pub(super) const F64: u8 = 0xa9;
pub(super) const TEXT: u8 = 0xaa;
pub(super) const BYTES: u8 = 0xab;
/// A list of `u8`, stored like [`BYTES`].
pub(super) const BYTE_LIST: u8 = 0xac;
/// Lists and maps continue up to [`END`].
pub(super) const LIST: u8 = 0xad;
pub(super) const MAP: u8 = 0xae;
pub(super) const END: u8 = 0xaf;

/// An error in encoding or decoding. The `String` is boxed, so that a result fits into registers.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
#[allow(clippy::box_collection)]
pub(super) struct Error(Box<String>);

impl Error {
    #[cold]
    pub(super) fn new(text: impl std::fmt::Display) -> Error {
        Error(Box::new(text.to_string()))
    }

    pub(super) fn unknown_field(name: &str) -> Error {
        Error::new(format_args!(
            "it has a value for the field `{name}`, which this type does not have"
        ))
    }
}

impl serde::ser::Error for Error {
    fn custom<T: std::fmt::Display>(text: T) -> Error {
        Error::new(text)
    }
}

impl serde::de::Error for Error {
    fn custom<T: std::fmt::Display>(text: T) -> Error {
        ErrorLog::update(|log| log.count += 1);
        Error::new(text)
    }

    fn duplicate_field(name: &'static str) -> Error {
        ErrorLog::update(|log| log.duplicates.push(name));
        Self::custom(format_args!("duplicate field `{name}`"))
    }
}

/// The errors that a type has raised while it was decoded, including those that it has suppressed.
#[derive(Default)]
pub(super) struct ErrorLog {
    pub(super) count: usize,
    /// The fields that have occurred twice.
    pub(super) duplicates: Vec<&'static str>,
}

thread_local! {
    /// Serde creates errors without access to the reader, so the log belongs to the thread.
    static ERROR_LOG: RefCell<Option<ErrorLog>> = const { RefCell::new(None) };
}

impl ErrorLog {
    pub(super) fn record<R>(decode: impl FnOnce() -> R) -> (R, ErrorLog) {
        ERROR_LOG.set(Some(ErrorLog::default()));
        let result = decode();
        (result, ERROR_LOG.take().unwrap_or_default())
    }

    fn update(change: impl FnOnce(&mut ErrorLog)) {
        ERROR_LOG.with_borrow_mut(|log| {
            if let Some(log) = log {
                change(log);
            }
        });
    }
}
