//! Fuzz target: healthy files of long values whose bytes were changed.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| synod_fuzz::values::edits(bytes));
