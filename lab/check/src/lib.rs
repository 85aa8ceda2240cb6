//! `synod-check` finds the strongest consistency level of a history, and explains why the next
//! stronger level is violated.
//!
//! A *history* records what the clients of a store asked, what they were answered, and when. A
//! *level*, such as linearizability, says which histories a store may produce. The *verdict* on a
//! level is one of three: it holds; it is violated, with the few operations that show it; or it is
//! unknown, with the reason. The checker never guesses. A *model* gives the legal replies of a kind
//! of object, such as a register or a queue.
//!
//! A *workload* is a kind of test, such as a bank, and may have *guarantees* of its own, such as a
//! constant total. Levels and guarantees are the *properties* of a history. A *finding* is the
//! verdict on one property, and its *evidence* cites the operations that show a violation. A
//! workload's *final reads* follow its last update, to see whether the store has converged.
//!
//! Each term is defined once. [`history`] has those of operations, [`etcd`] those of etcd's store,
//! and each other module its own, for its submodules too.
//!
//! # The interface
//!
//! 1. **Input.** [`formats`] parses the files of Jepsen and other tools that test stores.
//!    [`builder`] turns their events, or yours, into a [`history`].
//! 2. **Check.** [`check`](check()) judges the properties that are [`Wanted`], within a [`budget`]
//!    of steps, memory and time. Elle, Jepsen's checker of transactions, has further levels, which
//!    [`bracket`] derives from those here. [`custom`] judges linearizability against a [`model`]
//!    that you write.
//! 3. **Output.** The results are the types of [`verdict`]. [`explain`] puts them into words,
//!    [`json`] into JSON, and [`html`] on a page.
//!
//! # The algorithms
//!
//! They are private. Each module describes its algorithms and their sources.
//!
//! | module | judges | relies on |
//! |---|---|---|
//! | `linearizable` | linearizability | `model`: the legal replies of each kind of object |
//! | `sequential` | sequential consistency | `reads_from`: the write that each read saw |
//! | `causal` | the causal levels, PRAM and the session guarantees | `reads_from` |
//! | `eventual` | convergence, and the staleness of reads | the last reads of each process |
//! | `transactions`, `bank` | isolation levels | the dependencies between transactions |
//! | `guarantees` | the invariants of banks, logs, IDs and echoes | the replies alone |
//! | `watch` | etcd's guarantees for watches and leases | recorded watch streams |
//!
//! The levels below linearizability are defined for plain registers, which hold one value each. So
//! `registers` first converts a history of etcd, or of registers whose replies contain versions,
//! to one plain register for each key.
//!
//! The checker of a level keeps no state between histories, never panics, and names its algorithm.
//! A search consults its budget every [`STEPS_BETWEEN_LOOKS`](budget::STEPS_BETWEEN_LOOKS) steps.
//! If the budget is used up, the search stops, and its verdict is unknown.
//!
//! # How the checks are tested
//!
//! The test `definitions` compares every model and level with a brute force, on small random
//! histories in each format. `tests/check/referees` has the brute force for the causal levels, and
//! generators of small histories and of large ones with planted violations.
#![doc = include_str!("../README.md")]

// No module imports from one in a later group, and imports form no cycle. The test `layers` has
// their order.

// The data.
pub mod budget;
pub mod builder;
pub mod etcd;
pub mod history;
mod interned;
mod lookalikes;
mod model_kind;
mod names;
mod property;
mod sort;
pub mod verdict;
mod workload;

// Words and tools for evidence.
mod describe;
mod evidence;
mod reduce;

// The algorithms.
mod bank;
mod causal;
mod containers;
mod convergence;
mod doubts;
mod eventual;
mod guarantees;
mod linearizable;
pub mod model;
mod reads_from;
mod registers;
mod sequential;
mod transactions;
mod vector_clock;
mod watch;

// Explanations, and the entry points.
pub mod bracket;
mod check;
pub mod custom;
pub mod explain;
pub mod formats;
pub mod html;
pub mod json;

pub use check::{Wanted, check};

// The referees belong to the tests, and use only the public interface, under the crate's name.
#[cfg(test)]
extern crate self as synod_check;
#[cfg(test)]
#[path = "../tests/check/referees/mod.rs"]
mod referees;
#[cfg(test)]
mod tests;
