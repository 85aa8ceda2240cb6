//! The simulator: deterministic clusters without a clock, socket, disk or thread.
//!
//! There are two ways to run a cluster. [`script`] executes a text file step by step and compares the effects
//! with those in the file: the golden traces of every protocol. [`world`] runs a cluster for a while with
//! clients and with all faults that a [`swarm`] drew from a seed, while [`oracle`]s with a global view check
//! invariants.
//!
//! | part | contents |
//! |---|---|
//! | [`family`] | the description of a protocol for the simulator |
//! | [`swarm`], [`faults`] | the random plan of a seed |
//! | [`world`] | virtual time, machines, the two phases |
//! | [`network`], [`partition`], [`disk`], [`byzantine`] | the components with faults |
//! | [`client`], [`oracle`] | the workload, and the invariants |
//! | [`endurance`] | one cluster over a long time |
//! | [`generals`] | the Byzantine generals problem |
//! | [`hunt`], [`mutants`] | mutation testing of the simulator |
//! | [`seed`], [`sweep`] | one seed, and many |
//! | [`shrink`], [`report`] | minimal failures, the figures |
//! | [`trace`], [`diagram`] | recorded runs, as text and as pictures |
//! | [`play`] | scripts as the pictures of a playground |
//!
//! The crate is generic over protocols and imports none of them. Floor 3: sees core, node, replica, log, store and
//! checker.

mod ask;
pub mod byzantine;
pub mod client;
pub mod diagram;
pub mod disk;
pub mod endurance;
pub mod family;
pub mod faults;
pub mod generals;
pub mod hunt;
pub mod machine;
pub mod mutants;
pub mod network;
pub mod oracle;
mod packet;
pub mod partition;
pub mod play;
pub mod report;
mod schedule;
pub mod script;
pub mod seed;
pub mod shrink;
pub mod swarm;
pub mod sweep;
mod tally;
pub mod trace;
pub mod watcher;
pub mod world;

pub use tally::Tally;
