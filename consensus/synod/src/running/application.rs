//! What the protocol's thread needs to know of the application's types.

#![expect(clippy::disallowed_methods, reason = "it runs before the node is ready")]

use std::any::{TypeId, type_name};
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};

use crate::disk_machine::Storage;
use crate::encoding::{defaults, preview};
use crate::state::version::Version;
use crate::{BoxError, DiskStateMachine};
use synod_engine::entropy;

/// The bytes of the executable that are hashed. Its beginning contains the linker's build ID, a
/// digest of the whole program.
const PROGRAM_HEAD_BYTES: u64 = 64 << 10;

/// How a program reads one command in the named format.
type Reading = Result<Option<Vec<u8>>, BoxError>;

/// A description of the application's state machine, for code that is not generic over it.
pub(crate) struct Application {
    pub(crate) name: &'static str,
    pub(crate) version: Version,
    pub(crate) storage: Storage,
    /// Returns how this version reads a peer's command, unless it reads exactly what was sent.
    pub(super) reading: fn(&[u8]) -> Reading,
    /// Whether a command, the first argument, differs from a peer's reading of it.
    pub(super) is_misread: fn(&[u8], &[u8]) -> bool,
    /// Fails if an older version might drop a field of a command without an error.
    pub(super) check_defaults: fn(&[u8]) -> Result<(), BoxError>,
}

impl Application {
    pub(crate) fn of<S: DiskStateMachine>() -> Application {
        // With a random ID the peers treat this as another program, which is the safe side. Zero is
        // reserved for a member that has published no build.
        let build = build(TypeId::of::<S>()).unwrap_or_else(|_| entropy()).max(1);
        Application {
            name: type_name::<S>(),
            version: Version { level: S::FEATURE_LEVEL, build },
            storage: Storage::of::<S>(),
            reading: preview::reading::<S::Command>,
            is_misread: preview::is_misread::<S::Command>,
            check_defaults: defaults::check::<S::Command>,
        }
    }
}

/// Computes an ID that is equal on nodes which run the same executable and state machine.
fn build(machine: TypeId) -> io::Result<u64> {
    // An upgrade may have replaced the file under the program's name.
    let program = File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))?;
    let mut head = Vec::new();
    let mut hasher = DefaultHasher::new();
    (&program).take(PROGRAM_HEAD_BYTES).read_to_end(&mut head)?;
    (machine, program.metadata()?.len(), head).hash(&mut hasher);
    Ok(hasher.finish())
}
