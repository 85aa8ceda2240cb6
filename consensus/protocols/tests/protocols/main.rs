//! The protocols as state machines. The scripts of the golden traces are in `tests/golden/`.

mod benor;
mod encodings;
mod golden;
mod hostile;
#[cfg(feature = "mutants")]
mod mutants;
mod pow_bitcoin;
mod raft_disk;
mod slow_snapshots;
