//! The tests of the checker: it is compared with brute force, and with histories whose verdicts are
//! known. An independent verifier checks its explanations.
//!
//! Each module has one topic, and says what it proves. `common` has the helpers that they share.

mod against_plain_patterns;
mod cases;
mod causal_oracles;
mod common;
mod definitions;
mod etcd_replies;
mod histories;
mod imports;
mod ladder;
mod notations;
mod oracles;
mod page;
mod planted;
mod readings;
mod textbook;
mod transactions;
mod watches;
mod workloads;
