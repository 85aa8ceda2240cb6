//! Invalid input for the built program: each gets the documented error, without a panic or a lost
//! write.
//!
//! The cases are known to have broken similar systems: keys, ranges, puts, transactions and leases
//! (`requests`, `txns`, `leases`), files (`files`, `disk_full`), and flags (`flags`, `generals`).
//! The tables have requests and expected responses word by word; [`documents`] checks that
//! `docs/reference/errors.md` explains the messages. After each table the member must still run,
//! accept a write, return it, and have logged no panic.
//!
//! Not covered here are watches, members, authentication, HTTP/2 and JSON syntax (see the tests of
//! `synod-front`), and hostile peers.

mod bench;
mod config_keys;
mod disk_full;
mod documents;
mod files;
mod flags;
#[cfg(feature = "lab")]
mod generals;
mod leases;
mod requests;
mod specimen;
mod txns;
