//! The library as an application uses it: real nodes, and the simulator.

#![allow(clippy::disallowed_methods, reason = "tests may block")]

mod copies;
mod encoding;
mod errors;
mod existing_data;
mod fixtures;
mod founding;
mod initial_state;
mod joining;
mod ledger;
mod node_file;
mod nodes;
mod on_disk;
mod operations;
mod readiness;
mod retries;
mod rivals;
mod services;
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
mod write_all;
