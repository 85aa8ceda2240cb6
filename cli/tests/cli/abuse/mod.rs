//! Attacks on the built program by hostile clients and by large numbers of clients: its memory
//! stays bounded, it responds as HTTP/2 requires, and a regular client is served throughout.
//!
//! `frames` has the attacks of a single HTTP/2 client (resets, floods, bombs, windows, invalid
//! streams), `crowds` those of many (connections, watchers that never read, large ranges). Memory
//! is the kernel's peak value of the process, so that no short peak is missed. `resources` has the
//! limits of file descriptors and of incomplete requests. `secrets` checks what a client learns
//! without a login. `unread` has clients that send and never read, and `single` requests that cost
//! far more than their size. `budget` has many kinds of load at once, under a memory limit.

mod budget;
mod crowds;
mod frames;
mod good;
mod resources;
mod secrets;
mod single;
mod unread;
mod wire;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Lets the tests that keep all cores busy run one at a time. A member builds large responses on
/// threads of low priority. Beside several such tests, these threads get so little CPU time that
/// the clients time out.
fn take_turn() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}
