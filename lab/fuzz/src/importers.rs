//! Histories: every importer on any bytes, then every verdict on what it read.
//!
//! An importer gives histories or an error with a place inside the input. What it gave is judged
//! with a budget small enough for thousands of inputs a second, and printed, so that nothing behind
//! the importer can be broken by what came through it.

use synod_check::budget::Budget;
use synod_check::formats::{self, Format, Reader};
use synod_check::{Wanted, check, json};

use crate::Entry;

/// Judging grows with the length of a history; the importers are what is tried here.
const OPERATIONS_JUDGED_MAX: usize = 200;

/// Search steps for each level and key.
const STEPS_MAX: u64 = 2_000;

/// Bytes for remembered search states.
const MEMORY_MAX: usize = 4 << 20;

/// Every corpus directory with its entry point.
pub const TARGETS: [(&str, Entry); 8] = [
    ("detect", detect),
    ("import_edn", edn),
    ("import_events", events),
    ("import_jepsen_log", jepsen_log),
    ("import_synod", synod),
    ("import_cases", cases),
    ("import_robustness", robustness),
    ("import_dbcop", dbcop),
];

/// Reads the input as what it looks like.
pub fn detect(bytes: &[u8]) {
    if let Ok(format) = formats::detect(bytes) {
        assert_eq!(Format::by_name(format.name()), Some(format));
    }
    read(bytes, None);
}

/// An entry point for each format.
macro_rules! importers {
    ($($name:ident: $($format:ident)|+,)+) => {$(
        #[doc = concat!("Reads the input as", $(" [`Format::", stringify!($format), "`]",)+ ".")]
        pub fn $name(bytes: &[u8]) {
            $(read(bytes, Some(Format::$format));)+
        }
    )+};
}

importers! {
    edn: Edn, events: Events, jepsen_log: JepsenLog, synod: Synod, cases: Cases | Textbook,
    robustness: Robustness, dbcop: Dbcop | Plume,
}

fn read(bytes: &[u8], format: Option<Format>) {
    let mut reader = Reader::default();
    reader.options.format = format;
    match reader.read_all(bytes, "fuzz") {
        Ok(histories) => {
            for history in
                histories.iter().filter(|one| one.operations.len() <= OPERATIONS_JUDGED_MAX)
            {
                let budget =
                    Budget { steps_max: STEPS_MAX, memory_max: MEMORY_MAX, ..Budget::default() };
                assert!(!json::line(history, &check(history, Wanted::All, &budget)).is_empty());
            }
        }
        Err(error) => {
            // What is missing at the end of an input may be reported on the next line.
            let lines = bytes.iter().filter(|byte| **byte == b'\n').count() as u32 + 2;
            let is_gzip = bytes.starts_with(&[0x1f, 0x8b]);
            assert!(
                is_gzip || (1..=lines).contains(&error.place.line),
                "{error}: the input ends before line {lines}"
            );
            assert!(error.place.column >= 1 && !error.expected.is_empty(), "{error}");
        }
    }
}
