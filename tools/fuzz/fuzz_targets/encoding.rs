//! Fuzz target: the library's encoding of commands and snapshots.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| synod_fuzz::library::encoding(bytes));
