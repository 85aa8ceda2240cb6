//! The API of a running node.

mod handle;
mod members;
mod metrics;
mod status;
mod threads;
mod upkeep;

pub use handle::Node;
pub use metrics::Follower;
pub use status::{Member, Status, StatusChanges};
pub use upkeep::Comparison;
