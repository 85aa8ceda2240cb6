//! What a test supplies, and what each seed does with it.

use std::any::Any;
use std::cell::Cell;
use std::panic::Location;
use std::rc::Rc;

use synod_sim::faults::{FaultKind, FaultSet};

use super::files::Image;
use super::program::{Instance, Program, Value};
use crate::BoxError;
use crate::disk_machine::Storage;
use crate::encoding::Format;

/// Takes an encoded command, and returns its reply.
pub(super) type Model = Box<dyn FnMut(&[u8]) -> Value>;

/// A function of the present version's state machine.
pub(super) type OfMachine<T> = Rc<dyn Fn(&dyn Any) -> T>;

#[derive(Clone)]
pub(super) struct Setup {
    /// The version of the application that is tested.
    pub(super) present: Rc<Program>,
    /// The version from which nodes are upgraded, if any.
    pub(super) older: Option<Rc<Program>>,
    /// Returns the whole state as a value to compare.
    pub(super) contents: OfMachine<Value>,
    /// The invariants, each with the place in the source where the test adds it.
    pub(super) invariants: Vec<(OfMachine<bool>, &'static Location<'static>)>,
    pub(super) model: Option<Rc<dyn Fn() -> Model>>,
    pub(super) seed: u64,
    /// Whether this run has thousands of commands, in groups.
    pub(super) is_long: bool,
    /// The number of commands that the current or last run has applied.
    pub(super) commands: Rc<Cell<usize>>,
    pub(super) counts: Rc<RunCounts>,
}

/// What one seed adds to the fields of `Summary` with the same names.
#[derive(Default)]
pub(super) struct RunCounts {
    pub(super) backups: Cell<u64>,
    pub(super) imports: Cell<u64>,
    pub(super) holds: Cell<u64>,
    pub(super) slow_installs: Cell<u64>,
    pub(super) failed_installs: Cell<u64>,
}

impl Setup {
    /// The setup of one run, and the faults that suit it. Every fifth seed gives a long run, and
    /// only odd seeds include the older version.
    pub(super) fn for_seed(&self, seed: u64) -> (Setup, FaultSet) {
        use FaultKind::{Byzantine, Growth, Members, OlderRelease, Revert, Snapshots, Wipe};
        let setup = Setup {
            seed,
            is_long: seed % 5 == 4,
            older: if seed % 2 == 1 { self.older.clone() } else { None },
            counts: Rc::default(),
            ..self.clone()
        };
        // A node's files and its version belong to its ID, and not to its simulated disk. A fault
        // that wipes or replaces the disk would not affect them, so such faults are left out.
        // They could also found a second history, with another initial state than the model has.
        let keeps_disks = setup.older.is_some()
            || self.present.storage == Storage::Files
            || setup.varies_initial_state();
        let is_left_out = |kind: &FaultKind| match kind {
            Byzantine | OlderRelease | FaultKind::CombinedDamage => true,
            // The simulator copies a process by repeating its run, which a user's state machine may
            // not allow.
            Revert => true,
            // An early snapshot would give imported data to new members by chance.
            Snapshots => setup.is_long || setup.imports_without_snapshots(),
            Growth | Members => setup.older.is_some(),
            Wipe => keeps_disks,
            _ => keeps_disks && kind.is_accident(),
        };
        let faults =
            FaultSet::all().kinds().filter(is_left_out).fold(FaultSet::all(), FaultSet::without);
        (setup, faults)
    }

    /// Whether this is one of the runs with an import, every second one, that keep their whole log.
    fn imports_without_snapshots(&self) -> bool {
        self.seed % 10 == 2 && self.can_import()
    }

    /// Whether the run's first node starts on existing data, if it is the only founder.
    pub(super) fn can_import(&self) -> bool {
        self.present.storage == Storage::Files && self.older.is_none()
    }

    /// Whether the processes of this run may start with different states in memory.
    pub(super) fn varies_initial_state(&self) -> bool {
        self.seed % 5 == 2 && self.present.storage == Storage::Memory && self.older.is_none()
    }

    /// A new state machine of the present version that has restored a snapshot of `original`.
    pub(super) fn copy_of(&self, original: &dyn Instance) -> Result<Box<dyn Instance>, BoxError> {
        let copy = (self.present.open)(&Image::default())?;
        copy.install(original.position(), &Format::Named.scope(|| original.snapshot())?)?;
        Ok(copy)
    }
}

/// Calls one of the test's functions on the state machine in `instance`.
pub(super) fn call<T>(function: &OfMachine<T>, instance: &dyn Instance) -> T {
    let mut result = None;
    instance.inspect(&mut |machine| result = Some(function(machine)));
    result.expect("it was inspected")
}
