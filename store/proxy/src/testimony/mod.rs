//! Signed answers of PBFT members to `synod proxy`, which trusts no single member.
//!
//! Each proxy opens one stream of `synod.Witness/Testify` to each member, with a random client id,
//! and numbers its requests. A command is sent to one member, which has it ordered; *every* member
//! executes it once (`synod_kv::once`) and sends the signed result. `messages` has the messages,
//! `signer` a member's stored results and signature, and `testify` the member's end of the stream.

pub mod messages;
pub mod signer;
mod testify;

pub use self::testify::{refused_without_keys, testify};
