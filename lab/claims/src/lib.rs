//! Textbook claims about consensus, as experiments that can fail.
//!
//! Each experiment is a module that runs the shipped protocols, replicas, store and checker, and
//! returns its measurements with a verdict. [`Command`] and [`run`] add the flags and the output.
//!
//! | module | claim |
//! |---|---|
//! | [`cap`] | during a partition, a store gives up consistency or availability |
//! | [`flp`] | every deterministic protocol has a schedule in which it never decides |
//! | [`nines`] | a cluster's availability depends on its size and on its members' common failures |
//! | [`reads`] | replicas that agree can still serve stale reads |
//! | [`slots`] | Multi-Paxos commits faster than Raft when messages are reordered |
//! | [`spam`] | proof of work for each request limits a spammer, and lets ordinary users through |
//! | [`tickets`] | two cinemas sell no seat twice if each sale is a compare-and-swap |
//!
//! They share [`lab`], a simulated cluster with scripted clients, and [`real`], the same with real
//! members. [`tour`] goes through the whole subject with a short run for each topic.

pub mod cap;
mod command;
mod crossings;
pub mod flp;
pub mod lab;
pub mod nines;
pub mod reads;
pub mod real;
pub mod slots;
pub mod spam;
pub mod tickets;
pub mod tour;

pub use command::{Command, run};
