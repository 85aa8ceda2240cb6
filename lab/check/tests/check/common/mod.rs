//! Helpers that several test modules share. They load the test files.

pub(crate) mod jepsen;

use std::path::PathBuf;

use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::verdict::{Finding, Property};
use synod_check::{Wanted, check};

use synod_check::formats::ImportError;
use synod_check::history::History;

/// The directory of public test files, laid out as `tests/data/README.md` describes.
pub(crate) fn oracles() -> PathBuf {
    std::env::var_os("SYNOD_ORACLES")
        .expect("SYNOD_ORACLES names the directory of public test files")
        .into()
}

/// The first history of a text.
pub(crate) fn read(text: &str) -> Result<History, ImportError> {
    Ok(Reader::default().read_all(text.as_bytes(), "test")?.remove(0))
}

/// Like [`read`], for a text that must be accepted.
pub(crate) fn history(text: &str) -> History {
    read(text).unwrap_or_else(|error| panic!("{error}:\n{text}"))
}

/// The finding on linearizability, without the weaker levels.
pub(crate) fn linearizability(history: &History, budget: &Budget<'_>) -> Finding {
    check(history, Wanted::Only(&[Property::Linearizable]), budget).findings.remove(0)
}
