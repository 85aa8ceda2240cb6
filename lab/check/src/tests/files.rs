//! Where the test files are.

use std::path::PathBuf;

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
