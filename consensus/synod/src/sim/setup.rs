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
    pub(super) present: Rc<Program>,
    pub(super) older: Option<Rc<Program>>,
    pub(super) contents: OfMachine<Value>,
    /// Each with the place where the test adds it.
    pub(super) invariants: Vec<(OfMachine<bool>, &'static Location<'static>)>,
    pub(super) model: Option<Rc<dyn Fn() -> Model>>,
    /// Whether this run has thousands of commands, in groups.
    pub(super) is_long: bool,
    /// The commands that the last run has applied.
    pub(super) commands: Rc<Cell<usize>>,
}

impl Setup {
    /// The setup of one run, and the faults that suit it.
    pub(super) fn for_seed(&self, seed: u64) -> (Setup, FaultSet) {
        use FaultKind::{Byzantine, Growth, Members, OlderRelease, Revert, Snapshots, Wipe};
        let setup = Setup {
            is_long: seed % 5 == 4,
            older: self.older.clone().filter(|_| seed % 2 == 1),
            ..self.clone()
        };
        // A node's files and its version belong to its ID, and not to its simulated disk.
        let keeps_disks = setup.older.is_some() || self.present.storage == Storage::Files;
        let is_left_out = |kind: &FaultKind| match kind {
            Byzantine | OlderRelease => true,
            // The simulator copies a process by repeating its run, which a user's state machine may
            // not allow.
            Revert => true,
            Snapshots => setup.is_long,
            Growth | Members => setup.older.is_some(),
            _ => keeps_disks && (kind.is_accident() || *kind == Wipe),
        };
        let faults =
            FaultSet::all().kinds().filter(is_left_out).fold(FaultSet::all(), FaultSet::without);
        (setup, faults)
    }

    /// A new state machine of the present version that has restored a snapshot of `original`.
    pub(super) fn copy_of(&self, original: &dyn Instance) -> Result<Box<dyn Instance>, BoxError> {
        let copy = |format: Format| {
            let copy = (self.present.open)(&Image::default())?;
            copy.install(original.position(), &format.scope(|| original.snapshot())?).map(|()| copy)
        };
        // A node does the same, but only for its own version.
        copy(Format::Named).or_else(|error| {
            self.older.is_none().then(|| copy(Format::Postcard).ok()).flatten().ok_or(error)
        })
    }
}

pub(super) fn call<T>(function: &OfMachine<T>, instance: &dyn Instance) -> T {
    let mut result = None;
    instance.inspect(&mut |machine| result = Some(function(machine)));
    result.expect("it was inspected")
}
