//! The file `witness` of a data directory, which names the registered object.
//!
//! A forced start must ask the witness before it has replayed the log that has the registration.
//! The file has the frame of the [run files](crate::run_files).

use bytes::Bytes;
use synod_core::{NodeId, wire_struct};
use synod_wal::Disk;

use super::carrier::{WitnessOperation, WitnessPurpose, WitnessRequest};
use super::registration::Registration;
use crate::run_files;

/// Where the registered object is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WitnessRecord {
    id: u64,
    location: Bytes,
}

wire_struct!(WitnessRecord { id, location });

impl WitnessRecord {
    pub(super) fn of(registration: &Registration, me: NodeId) -> WitnessRecord {
        WitnessRecord {
            id: registration.id,
            location: registration.location_for(me).to_owned().into(),
        }
    }

    /// Reads the file. Returns `None` without a registration, or if the file is damaged.
    #[must_use]
    pub fn read(disk: &dyn Disk) -> Option<WitnessRecord> {
        run_files::read(disk, run_files::WITNESS, 0)?
    }

    /// The request that reads the object.
    #[must_use]
    pub fn request(&self) -> WitnessRequest {
        WitnessRequest {
            number: 0,
            location: String::from_utf8_lossy(&self.location).into_owned(),
            id: self.id,
            operation: WitnessOperation::Read,
            purpose: WitnessPurpose::Use,
        }
    }
}
