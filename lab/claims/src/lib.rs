//! What textbooks say of consensus, as experiments that can fail.
//!
//! Each claim is a module that runs the shipped protocols, replicas, store and checker, and gives back what it measured, with a word on
//! whether the claim held. Nothing here prints: `synod cap` and its sisters do.
//!
//! | module | the claim |
//! |---|---|
//! | [`cap`] | of consistency, availability and tolerance of partitions one gives way |
//! | [`flp`] | every deterministic protocol has a schedule in which it never decides |
//! | [`nines`] | what a cluster makes of its members' nines, and what a year costs |
//! | [`reads`] | replicas that agree perfectly still show the past to who reads where he likes; and for how long |
//! | [`tickets`] | two cinemas sell no seat twice, if they agree in one of the right ways |
//!
//! [`lab`] is what they share: a cluster in the simulator whose clients are led by hand. [`real`] is the same with real members.
//!
//! Floor 5: sees the harness, the simulator and everything below; the command line describes the protocols to it.

pub mod cap;
pub mod flp;
pub mod lab;
pub mod nines;
pub mod reads;
pub mod real;
pub mod tickets;
