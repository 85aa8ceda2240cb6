//! What release 0.4 (commit 8dbb66bb) added to the public API, and all of `synod::engine` and
//! `synod::protocol`.
//!
//! Some signatures mention a type that `synod` does not export, such as `synod_wal::Log`. Those
//! types are named as a program must name them, but their own fields and methods are not pinned.

mod engine;
mod engine_machine;
mod engine_node;
mod protocol;
mod protocols;
mod sim;
mod top_level;
mod wire;
mod witness;

use super::AutoTraits;
