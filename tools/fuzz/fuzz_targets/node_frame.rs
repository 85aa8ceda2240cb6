//! The Ethernet frames that a server under `synod test` sends.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| synod_fuzz::nodes::frame(bytes));
