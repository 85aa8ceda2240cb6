//! A replica with a protocol and a state machine.

mod bases;
