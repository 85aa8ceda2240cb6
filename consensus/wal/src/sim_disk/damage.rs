//! Corruption: how a disk damages durable data.

use super::{File, SECTOR, State};

/// A kind of corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// One bit flips, in any file.
    Rot,
    /// A sector is written to the wrong place, and missing from its own.
    Misdirected,
    /// A sector reverts to its earlier content (zeros): an acknowledged write was lost.
    Stale,
    /// The last pages of the log read as zeros.
    ZeroedEnd,
    /// Everything is lost.
    Wiped,
}

impl super::SimDisk {
    /// Shortens a file, durably.
    pub fn truncate(&self, name: &str, length: usize) {
        let State { files, names, .. } = &mut *self.state();
        if let Some(file) = names.get(name).and_then(|inode| files.get_mut(inode)) {
            file.durable.set_len(length);
            file.now.set_len(length);
        }
    }

    /// From now on, every read of this byte of a file fails with `EIO`.
    pub fn make_unreadable(&self, name: &str, offset: usize) {
        let State { files, names, .. } = &mut *self.state();
        if let Some(file) = names.get(name).and_then(|inode| files.get_mut(inode)) {
            file.unreadable.push(offset);
        }
    }

    /// Deletes a file, durably.
    pub fn delete(&self, name: &str) {
        let mut state = self.state();
        state.names.remove(name);
        state.names_durable.remove(name);
    }
}

impl File {
    pub(super) fn check_readable(&self, offset: usize, length: usize) -> std::io::Result<()> {
        let is_hit = self.unreadable.iter().any(|bad| (offset..offset + length).contains(bad));
        if is_hit { Err(std::io::Error::from_raw_os_error(crate::error::EIO)) } else { Ok(()) }
    }
}

impl State {
    /// Corrupts durable data at a random place, and describes what was hit. Returns `None` if no
    /// suitable file has data.
    pub(super) fn harm(&mut self, damage: Damage) -> Option<String> {
        if damage == Damage::Wiped {
            self.files.clear();
            self.names.clear();
            self.names_durable.clear();
            self.name_changes.clear();
            return Some("the disk is replaced by an empty one".to_owned());
        }
        let State { files, names, rng, .. } = self;
        let holding: Vec<(&String, u64)> = names
            .iter()
            .map(|(name, inode)| (name, *inode))
            .filter(|(_, inode)| files[inode].durable.used() > 0)
            .collect();
        if holding.is_empty() {
            return None;
        }
        let (name, inode) = match damage {
            Damage::ZeroedEnd => *holding.iter().rfind(|(name, _)| name.starts_with("log-"))?,
            _ => holding[rng.below(holding.len() as u64) as usize],
        };
        let name = name.clone();
        let file = files.get_mut(&inode)?;
        // Preallocated room is all zeros, where damage is rarely noticed.
        let used = file.durable.used();
        let place = rng.below(used as u64) as usize;
        let sector = place / SECTOR * SECTOR;
        let mut content = vec![0; SECTOR.min(file.durable.len() - sector)];
        file.durable.read(sector, &mut content);
        let zeros = vec![0; content.len()];
        let what = match damage {
            Damage::Rot => {
                let bit = rng.below(8);
                file.durable.flip(place * 8 + bit as usize);
                format!("bit {bit} of byte {place} of {name} flips")
            }
            Damage::Misdirected => {
                let other = rng.below(used as u64) as usize / SECTOR * SECTOR;
                file.durable.put(sector, &zeros);
                let room = content.len().min(file.durable.len() - other);
                file.durable.put(other, &content[..room]);
                format!("the sector at {sector} of {name} was written at {other}")
            }
            Damage::ZeroedEnd => {
                // The first sector is spared, so the segment keeps its header.
                let from = sector.max(SECTOR).min(used);
                file.durable.put(from, &vec![0; used - from]);
                format!("{name} reads as zeros from {from} on")
            }
            Damage::Stale | Damage::Wiped => {
                file.durable.put(sector, &zeros);
                format!("the sector at {sector} of {name} lost its content")
            }
        };
        file.now.clone_from(&file.durable);
        file.writes.clear();
        Some(what)
    }
}
