//! The key-value store in the simulator.
//!
//! | part | contents |
//! |---|---|
//! | [`store`] | the store as the subject of `synod-sim`: its workload, watchers and oracles |
//! | [`protocols`] | its simulator for each protocol |
//!
//! This crate holds the largest generic code of the laboratory. It has no unit tests, because their
//! program would compile all of that again; its tests are those of `synod-simulate`.

pub mod protocols;
pub mod store;
