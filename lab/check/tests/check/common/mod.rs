//! Helpers that several test modules share. They load the test files.

pub(crate) mod jepsen;

use std::path::PathBuf;

use synod_check::formats::{ImportError, Options, read_all};
use synod_check::history::History;

/// The repository's histories with known verdicts.
pub(crate) fn testdata() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/data")
}

/// The directory of public test files, laid out as `tests/data/README.md` describes.
pub(crate) fn oracles() -> PathBuf {
    std::env::var_os("SYNOD_ORACLES")
        .expect("SYNOD_ORACLES names the directory of public test files")
        .into()
}

/// The first history of a text.
pub(crate) fn read(text: &str) -> Result<History, ImportError> {
    Ok(read_all(text.as_bytes(), "test", &Options::default())?.remove(0))
}

/// Like [`read`], for a text that must be accepted.
pub(crate) fn history(text: &str) -> History {
    read(text).unwrap_or_else(|error| panic!("{error}:\n{text}"))
}
