//! The simulator: deterministic clusters without a clock, socket, disk or thread.
//!
//! There are two ways to run a cluster. [`script`] executes a text file step by step and compares
//! the effects with those in the file: the golden traces of every protocol. [`world`] runs a
//! cluster for a while with clients and with all faults that a [`swarm`] drew from a seed, while
//! [`oracle`]s with a global view check invariants.
//!
//! | part | contents |
//! |---|---|
//! | [`family`], [`families`] | the description of a protocol for the simulator, and those of our protocols |
//! | [`subject`], [`machine`] | the state machine under test, and its audit trail |
//! | [`swarm`], [`faults`] | the random plan of a seed |
//! | [`world`] | virtual time, machines, the two phases |
//! | [`network`], [`partition`], [`disk`], [`byzantine`] | the components with faults |
//! | [`client`], [`oracle`] | the workload, and the invariants |
//! | [`endurance`] | one cluster over a long time |
//! | [`mutants`] | code with one rule left out, which tests the simulator |
//! | [`seed`], [`sweep`] | one seed, and many |
//! | [`shrink`], [`report`] | minimal failures, the figures |
//! | [`trace`], [`diagram`] | recorded runs, as text and as pictures |
//!
//! The simulator is generic over the state machine, and does not depend on the key-value store. It
//! reaches the protocol through the trait object of [`any_family`], so all protocols share one
//! compiled copy.
//!
//! To follow one run, start at [`seed::run`]. It draws a plan with [`swarm::draw`], and executes
//! the plan in a [`world::World`]. Then read [`oracle::ledger`], which checks agreement.

pub mod any_family;
pub mod byzantine;
pub mod client;
pub mod diagram;
pub mod endurance;
pub mod families;
pub mod family;
pub mod faults;
pub mod machine;
pub mod mutants;
pub mod network;
pub mod oracle;
pub mod own_files;
pub mod packet;
pub mod partition;
pub mod phrasebook;
mod plan;
mod record;
pub mod report;
mod schedule;
pub mod script;
pub mod seed;
pub mod shrink;
pub mod subject;
pub mod swarm;
pub mod sweep;
mod tally;
pub mod trace;
pub mod world;

pub use synod_wal::sim_disk as disk;
pub use tally::Tally;
