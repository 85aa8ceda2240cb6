//! The library as an application uses it: real nodes, and the simulator.

#![allow(clippy::disallowed_methods, reason = "tests may block")]

mod copies;
mod encoding;
mod errors;
mod existing_data;
mod fixtures;
mod initial_state;
mod joining;
mod ledger;
mod node_file;
mod nodes;
mod on_disk;
mod operations;
mod readiness;
mod rivals;
mod sim_bugs;
mod sim_machine;
mod sim_protocol;
mod site;
mod slow;
mod table;
mod transport;
mod type_changes;
mod upgrades;
mod versions;
mod witness;
