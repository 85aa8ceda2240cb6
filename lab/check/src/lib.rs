//! `synod-check` finds the strongest consistency level of a history, and explains why the next
//! stronger level is violated.
//!
//! A *history* records what the clients of a store asked, what they were answered, and when. A
//! *level*, such as linearizability, says which histories a store may produce. The *verdict* on a
//! level is one of three: it holds; it is violated, with the few operations that show it; or it is
//! unknown, with the reason. The checker never guesses. A *model* gives the legal replies of a kind
//! of object, such as a register or a queue.
//!
//! A *finding* is the verdict on one level, and its *evidence* cites the operations that show a
//! violation. A *workload* is a kind of test, such as a bank, and may have *guarantees* of its own,
//! such as a constant total. Its *final reads* follow its last update, to see whether the store has
//! converged.
//!
//! Each term is defined once. [`history`] has those of operations, [`etcd`] those of etcd's store,
//! and each other module its own, for its submodules too.
//!
//! # How a history passes through the crate
//!
//! To learn the crate, read [`history`], [`verdict`] and [`ladder`] first, in this order.
//!
//! 1. **Input.** [`formats`] parses the files of Jepsen and other tools that test stores.
//!    [`builder`] turns their events, or yours, into a [`history`]. The requests of etcd have their
//!    types in [`etcd`]. [`reading`] says in words how the input was interpreted.
//! 2. **Choice of checks.** There are four entry points. Each takes a [`budget`] of steps, memory
//!    and time, because some checks are searches that may take exponential time.
//!    - [`ladder::check`] judges every level, from strong to weak.
//!    - [`assessment`] adds the [`guarantees`] of a workload, such as a bank's constant total.
//!    - [`ruling`] judges a single level or guarantee. Elle, Jepsen's checker of transactions, has
//!      further levels; [`bracket`] derives their verdicts from those of the levels here.
//!    - [`custom`] judges linearizability against a model that you write.
//! 3. **Checks.** Each module in the table below describes its algorithms and their sources.
//! 4. **Output.** The results are the types of [`verdict`]. [`explain`] puts them into words,
//!    [`json`] into JSON, and [`html`] on a page.
//!
//! | module | judges | relies on |
//! |---|---|---|
//! | [`linearizable`] | linearizability | [`model`]: the legal replies of each kind of object |
//! | [`sequential`] | sequential consistency | [`reads_from`]: the write that each read saw |
//! | [`causal`] | the causal levels, PRAM and the session guarantees | [`reads_from`] |
//! | [`eventual`] | convergence, and the staleness of reads | the last reads of each process |
//! | [`transactions`] | isolation levels | the dependencies between transactions |
//! | [`watch`] | etcd's guarantees for watches and leases | recorded watch streams |
//!
//! The levels below linearizability are defined for plain registers, which hold one value each. So
//! [`registers`] first converts a history of etcd, or of registers whose replies contain versions,
//! to one plain register for each key.
//!
//! The checker of a level keeps no state between histories, never panics, and names its algorithm.
//! A search consults its budget every [`STEPS_BETWEEN_LOOKS`](budget::STEPS_BETWEEN_LOOKS) steps.
//! If the budget is used up, the search stops, and its verdict is unknown.
//!
//! # How the checks are tested
//!
//! The test `definitions` compares every model and level with a brute force, on small random
//! histories in each format. For the causal levels that is [`brute`]. [`generate`] makes more
//! histories of registers, and [`workload`] large ones of a known level, with planted violations.
#![doc = include_str!("../README.md")]

pub mod assessment;
pub mod bracket;
pub mod brute;
pub mod budget;
pub mod builder;
pub mod causal;
mod containers;
mod convergence;
pub mod custom;
mod doubts;
pub mod etcd;
pub mod eventual;
mod evidence;
pub mod explain;
pub mod formats;
pub mod generate;
pub mod guarantees;
pub mod history;
pub mod html;
mod interned;
pub mod json;
pub mod ladder;
pub mod linearizable;
mod lookalikes;
pub mod model;
mod names;
pub mod reading;
pub mod reads_from;
mod recording;
pub mod registers;
pub mod ruling;
pub mod sequential;
mod sort;
pub mod transactions;
pub mod verdict;
pub mod watch;
pub mod workload;
