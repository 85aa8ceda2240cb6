//! Replicates your state machine with Raft, or with another consensus protocol.
//!
//! You implement [`StateMachine`], or [`DiskStateMachine`] for a state in files. A [`Node`] adds a
//! crash-safe log, connections to its peers with optional TLS, snapshots, membership changes,
//! linearizable reads and exactly-once proposals. The [`guide`] leads through them.
//!
//! ```
//! use serde::{Deserialize, Serialize};
//! use synod::{BoxError, Config, Node, StateMachine};
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Counter {
//!     value: u64,
//! }
//!
//! #[derive(Serialize, Deserialize)]
//! struct Add(u64);
//!
//! impl StateMachine for Counter {
//!     type Command = Add;
//!     type Reply = u64;
//!
//!     fn apply(&mut self, Add(amount): Add) -> u64 {
//!         self.value = self.value.saturating_add(amount);
//!         self.value
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), BoxError> {
//! # let directory = tempfile::tempdir()?;
//! # let address = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
//! let config = Config::new(1, directory.path(), [(1, address)]).create_new(true);
//! let node = Node::start(config, Counter::default()).await?;
//! node.propose(Add(1)).await?;
//! assert_eq!(node.read(|counter| counter.value).await?, 1);
//! node.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! With the cargo feature `sim`, the module `sim` tests a state machine under simulated faults.
//!
//! A program that follows this documentation keeps working with later releases, or the changelog
//! names the step to take. Stored data opens in every later release. [`protocol`] is a lower
//! layer, which may change with any minor version.

#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

mod backup;
mod config;
mod directory;
mod disk_machine;
mod encoding;
mod error;
// Its code blocks are excerpts, which the tests of `examples/own-port` compile.
#[cfg(all(doc, not(doctest)))]
pub mod guide;
mod identity;
mod machine;
mod node;
mod peer_port;
pub mod protocol;
mod refusals;
mod request_id;
mod running;
#[cfg(feature = "sim")]
pub mod sim;
mod start;
mod state;
mod transport;
mod view;
pub mod witness;

pub use config::Config;
pub use disk_machine::{Batch, DiskStateMachine, Key};
pub use encoding::{decode, encode};
pub use error::{BoxError, Cause, Error, Refusal, StartError, Stop};
pub use machine::StateMachine;
pub use node::{Comparison, Follower, Member, Node, Status, StatusChanges, WitnessStatus};
pub use request_id::{ParseRequestIdError, RequestId};
pub use transport::Transport;
pub use view::{StateView, rows, view, write_row};
