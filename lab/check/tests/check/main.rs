//! The tests of the checker: it is compared with brute force, and with histories whose verdicts are
//! known. An independent verifier checks its explanations.
//!
//! Each module has one topic, and says what it proves. `common` has the helpers that they share.

mod cases;
mod common;
mod definitions;
mod doubts;
mod etcd_replies;
mod faulty_stores;
mod histories;
mod imports;
mod ladder;
mod layers;
mod notations;
mod oracles;
mod page;
mod planted;
mod readings;
mod referees;
mod textbook;
mod transactions;
mod watches;
mod workloads;
