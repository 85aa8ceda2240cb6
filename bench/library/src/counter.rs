//! The state machine of both sides.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A command of 16 bytes: an amount and a serial number.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Add(pub [u8; 16]);

impl Add {
    pub fn one(serial: u64) -> Add {
        Add((u128::from(serial) << 64 | 1).to_le_bytes())
    }
}

impl fmt::Display for Add {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Counter {
    pub count: u64,
    /// The sum of the serial numbers, so that a duplicate cannot hide a lost command.
    pub checksum: u64,
}

impl Counter {
    /// Returns the new count.
    pub fn add(&mut self, command: Add) -> u64 {
        let both = u128::from_le_bytes(command.0);
        self.count += both as u64;
        self.checksum = self.checksum.wrapping_add((both >> 64) as u64);
        self.count
    }
}
