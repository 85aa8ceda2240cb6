//! A short test of each feature, with the built `synod` program and real processes on loopback.
//!
//! `cargo test` runs these. The thorough tests of real processes are the program `cli` beside this
//! one, which runs only when it is named. Its rules for tests hold here too.

#[expect(dead_code, unused_imports, reason = "the program `cli` uses the rest")]
#[path = "../cli/common/mod.rs"]
mod common;

mod family;
#[cfg(feature = "lab")]
mod laboratory;
mod lone_member;
#[cfg(feature = "lab")]
mod manual;
mod operations;
mod store;
