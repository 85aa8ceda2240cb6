//! `synod-check` finds the strongest consistency level of a history, and explains why the next one
//! fails.
//!
//! Give it a history in any of the formats of [`formats`], or build one with [`builder`], and
//! [`ladder::check`] answers with a verdict on each [`Level`](verdict::Level): it holds, it is
//! violated (with the few operations that show it), or it is unknown (with the budget that ran
//! out).
//!
//! The modules:
//! - [`history`] operations, with interned keys and values; [`etcd`] the operations of etcd's store
//! - [`builder`] builds a history from events, with warnings for anomalies
//! - [`assessment`] the levels together with the [`guarantees`] of a workload, such as a log or a
//!   bank; [`ruling`] just one of them
//! - [`custom`] checks a history against your own model
//! - [`verdict`] levels, verdicts, evidence and the report; [`budget`] the limits of a check
//!
//! The contract of each level's checker, so that [`ladder`] can call it: it holds no state, never
//! panics, asks the budget every [`STEPS_BETWEEN_LOOKS`](budget::STEPS_BETWEEN_LOOKS) steps, and
//! names its algorithm:
//! - `linearizable::check(&History, &Budget) -> (Verdict, String)`
//! - `sequential::check(&History, &Budget) -> (Verdict, String)`
//! - `causal::check(&History, &Budget) -> Vec<(Level, Verdict, String)>`: ccv, cm, cc, pram and the
//!   session guarantees
//! - `eventual::check(&History, &Budget) -> (Verdict, String, Option<Staleness>)`
//! - `transactions::Judge::new(&History, &Budget).level(Level) -> Verdict`: the ladder of
//!   transactions
//! - `explain::explain(&History, &Finding) -> String` and `html::page(&History, &Report) -> String`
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
