//! What the protocol's thread needs to know of the application's types.

use std::any::{TypeId, type_name};
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};

use crate::disk_machine::Storage;
use crate::encoding::{Format, MAGIC};
use crate::engine::entropy;
use crate::state::version::Version;
use crate::{BoxError, DiskStateMachine};

/// The beginning of a program has the linker's digest of all of it.
const PROGRAM_HEAD_BYTES: u64 = 64 << 10;

type OfCommand<T> = fn(&[u8]) -> Result<T, BoxError>;

pub(crate) struct Application {
    pub(crate) name: &'static str,
    pub(crate) version: Version,
    pub(crate) storage: Storage,
    /// Decodes a command as this version does, and encodes it again.
    pub(super) reread: OfCommand<Vec<u8>>,
    /// Converts a command for nodes of 0.2.
    pub(super) to_postcard: OfCommand<Vec<u8>>,
}

impl Application {
    pub(crate) fn of<S: DiskStateMachine>() -> Application {
        let build = build(TypeId::of::<S>()).unwrap_or_else(|_| entropy()).max(1);
        Application {
            name: type_name::<S>(),
            version: Version { level: S::FEATURE_LEVEL, build },
            storage: Storage::of::<S>(),
            reread: |bytes| {
                Format::Sorted.append(&Format::Named.command::<S::Command>(bytes)?, Vec::new())
            },
            to_postcard: to_postcard::<S>,
        }
    }
}

fn build(machine: TypeId) -> io::Result<u64> {
    // An upgrade may have replaced the file under the program's name.
    let program = File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))?;
    let (mut head, mut hasher) = (Vec::new(), DefaultHasher::new());
    (&program).take(PROGRAM_HEAD_BYTES).read_to_end(&mut head)?;
    (machine, program.metadata()?.len(), head).hash(&mut hasher);
    Ok(hasher.finish())
}

fn to_postcard<S: DiskStateMachine>(named: &[u8]) -> Result<Vec<u8>, BoxError> {
    let command: S::Command = Format::Named.command(named)?;
    let bytes = Format::Postcard.encode(&command)?;
    Format::Postcard.command::<S::Command>(&bytes)?;
    match () {
        () if S::feature_level(&command) > 0 => Err("it needs a feature level".into()),
        () if bytes.windows(MAGIC.len()).any(|part| part == MAGIC) => {
            Err("it has bytes from `synod::encode`".into())
        }
        () => Ok(bytes),
    }
}
