//! Fuzz target: the objects of a continuous backup, their names, and key files.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| synod_fuzz::backup::object(bytes));
