//! Direct access to the files of a simulated disk, for tests that need a particular damage and not
//! a random one. Nothing here passes the gate or draws a random number.

use std::ops::Range;

use super::content::Content;
use super::{File, Loss, SimDisk, State, Write};

impl SimDisk {
    /// The names in the directory, in order.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.state().names.keys().cloned().collect()
    }

    /// The content of a file, as a reader sees it.
    #[must_use]
    pub fn contents(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.state();
        let file = state.files.get(state.names.get(name)?)?;
        Some(file.now.to_vec())
    }

    /// Changes the content of a file, durably. Creates the file if there is none.
    pub fn edit(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let State { files, names, names_durable, next_inode, .. } = &mut *self.state();
        let inode = *names.entry(name.to_owned()).or_insert_with(|| {
            let inode = *next_inode;
            *next_inode += 1;
            names_durable.insert(name.to_owned(), inode);
            inode
        });
        let file: &mut File = files.entry(inode).or_default();
        let mut bytes = file.now.to_vec();
        change(&mut bytes);
        file.durable = Content::from(bytes);
        file.now.clone_from(&file.durable);
        file.writes.clear();
    }

    /// The power fails, and `parts` says what survives of each unsynced write. It gets the write's
    /// offset and bytes, and returns ranges within those bytes. All names and lengths survive.
    pub fn power_cut_keeping(&self, mut parts: impl FnMut(usize, &[u8]) -> Vec<Range<usize>>) {
        for file in self.state().files.values_mut() {
            for write in std::mem::take(&mut file.writes) {
                let Write::Bytes { offset, bytes } = &write else {
                    write.apply(&mut file.durable);
                    continue;
                };
                for part in parts(*offset, bytes) {
                    file.durable.put(offset + part.start, &bytes[part]);
                }
            }
        }
        self.power_cut(Loss::Nothing);
    }
}
