//! The library as an application uses it: real nodes, and the simulator.

mod nodes;
mod sim_machine;
mod sim_protocol;
