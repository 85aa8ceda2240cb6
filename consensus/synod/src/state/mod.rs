//! The replicated state of a library node. It is deterministic: a real node and the simulator run
//! the same code.
//!
//! ```text
//! protocol's thread   replicated: members, history, feature levels
//!                          │ jobs, in the order of the log
//! applier's thread    applier: sessions, the application's state machine ──► replies
//! ```
//!
//! So the protocol never waits for the application.

pub(crate) mod applier;
pub(crate) mod batch;
pub(crate) mod congestion;
pub(crate) mod founding;
pub(crate) mod guards;
pub(crate) mod initial;
mod install;
pub(crate) mod jobs;
pub(crate) mod machine_lock;
#[allow(unreachable_pub, dead_code, reason = "the macro makes public items")]
pub(crate) mod mutants;
pub(crate) mod origin;
pub(crate) mod payload;
pub(crate) mod pending;
pub(crate) mod position;
pub(crate) mod replicated;
pub(crate) mod replies;
pub(crate) mod sessions;
pub(crate) mod shared;
pub(crate) mod snapshot;
pub(crate) mod version;
pub(crate) mod views;
