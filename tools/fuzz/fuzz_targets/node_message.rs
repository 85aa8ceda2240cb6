//! Fuzz target: a line that a node of `synod test` prints.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| synod_fuzz::nodes::line(bytes));
