//! The API of a running node.

/// The hidden beginning of the examples on `Node`'s methods: a state machine, and a function with a
/// `node` of it.
macro_rules! example_setup {
    () => {
        " # use synod::*;
 # #[derive(Default, serde::Serialize, serde::Deserialize)]
 # struct List { items: Vec<u64> }
 # #[derive(serde::Serialize, serde::Deserialize)]
 # struct Push(u64);
 # impl StateMachine for List {
 #     type Command = Push;
 #     type Reply = usize;
 #     fn apply(&mut self, push: Push) -> usize { self.items.push(push.0); self.items.len() }
 # }
 # async fn example(node: Node<List>) -> Result<(), BoxError> {"
    };
}

mod handle;
mod members;
mod metrics;
mod proposals;
mod reads;
mod status;
mod threads;
mod upkeep;

pub use handle::Node;
pub use metrics::Follower;
pub use status::{Member, Status, StatusChanges, WitnessStatus};
pub use upkeep::Comparison;
