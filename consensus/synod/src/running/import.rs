//! The file `initial-state`: the data with which a founder has created its cluster, until the log
//! has it.
//!
//! The log takes that data only once a quorum runs. The founder may restart before that, without
//! `create_new` and with an empty value. The file holds a snapshot, and then its CRC-32C.

#![expect(clippy::disallowed_methods, reason = "it runs at the start, or on a blocking thread")]

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use super::long_file::create_private;

pub(crate) const NAME: &str = "initial-state";

/// Replaces the file of an interrupted start. Saving `node.json` afterwards syncs the directory.
pub(crate) fn save(directory: &Path, snapshot: Option<&[u8]>) -> io::Result<()> {
    remove(directory)?;
    let Some(snapshot) = snapshot else { return Ok(()) };
    let mut file = create_private(&directory.join(NAME))?;
    file.write_all(snapshot)?;
    file.write_all(&crc32c::crc32c(snapshot).to_le_bytes())?;
    file.sync_all()
}

pub(crate) fn load(directory: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = match fs::read(directory.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    let sum = bytes.split_off(bytes.len().saturating_sub(size_of::<u32>()));
    if sum != crc32c::crc32c(&bytes).to_le_bytes() {
        let why = format!("the file `{NAME}` is damaged; create the cluster again");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    Ok(Some(bytes))
}

pub(crate) fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_file(directory.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
