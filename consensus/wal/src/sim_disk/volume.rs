//! The capacity of a simulated disk: of one volume, or of a data volume beside one for the log.

use super::{SimDisk, State};
use crate::Space;

fn is_log(name: &str) -> bool {
    name.starts_with("log-") || name == crate::names::RESERVE
}

impl SimDisk {
    /// Limits the capacity; `u64::MAX` for no limit.
    pub fn set_capacity(&self, bytes: u64) {
        let mut state = self.state();
        state.capacity = bytes;
        state.is_log_apart = false;
    }

    /// Leaves `free` bytes for all files but the log, which gets no limit.
    pub fn limit_data_volume(&self, free: u64) {
        let mut state = self.state();
        state.capacity = state.data_bytes() + free;
        state.is_log_apart = true;
    }
}

impl State {
    fn data_bytes(&self) -> u64 {
        let data = self.names.iter().filter(|(name, _)| !is_log(name));
        data.map(|(_, inode)| self.files[inode].now.len() as u64).sum()
    }

    /// The used bytes and the capacity of a file's volume; `(0, u64::MAX)` if the volume has no
    /// limit.
    pub(super) fn room(&self, name: &str) -> (u64, u64) {
        let is_on_log_volume = self.is_log_apart && is_log(name);
        if self.capacity == u64::MAX || is_on_log_volume {
            return (0, u64::MAX);
        }
        let used = if self.is_log_apart { self.data_bytes() } else { self.used() };
        (used, self.capacity)
    }

    pub(super) fn space(&self, name: &str) -> Option<Space> {
        let (used, total) = self.room(name);
        (total < u64::MAX).then(|| Space {
            free: total.saturating_sub(used),
            total,
            holds_log: !self.is_log_apart,
        })
    }
}
