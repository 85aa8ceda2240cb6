//! Mutants of the layers other than the protocol: log, replica, node and state machine.
//!
//! A *mutant* is a deliberate bug that the simulator must find. The option `mutant=NAME` activates
//! one. Mutants exist only with the cargo feature `mutants`.

use std::marker::PhantomData;

use crate::any_family::AnyFamily;
pub use crate::subject::Mutant;
use crate::subject::Subject;

/// Returns the mutants of all layers other than the protocol; none in an ordinary build.
#[must_use]
pub fn all<S: Subject>() -> Vec<Mutant> {
    let mut all = Vec::new();
    if cfg!(feature = "mutants") {
        macro_rules! add {
            ($($part:literal $layer:ident)*) => { $(
                let known = $layer::mutants::Mutant::ALL.iter();
                all.extend(known.map(|mutant| Mutant {
                    part: $part,
                    name: mutant.name(),
                    story: mutant.story(),
                }));
            )* };
        }
        add!("log" synod_wal "replica" synod_replica "node" synod_node);
        all.extend(S::mutants());
    }
    all
}

/// The mutants of a protocol; for Raft also those of the other layers.
#[must_use]
pub fn of<S: Subject>(family: &'static dyn AnyFamily) -> Vec<Mutant> {
    let own = family.protocol().mutants().into_iter().map(|(name, story)| Mutant {
        part: family.name(),
        name,
        story,
    });
    let mut mutants: Vec<Mutant> = own.collect();
    if family.name() == "raft" {
        mutants.extend(all::<S>());
    }
    mutants
}

/// Returns `name` as a static string, if a layer other than the protocol has such a mutant.
#[must_use]
pub fn named<S: Subject>(name: &str) -> Option<&'static str> {
    all::<S>().into_iter().map(|mutant| mutant.name).find(|known| *known == name)
}

/// Keeps a mutant active on this thread until it is dropped.
pub struct ActiveMutant<S: Subject>(PhantomData<S>);

impl<S: Subject> ActiveMutant<S> {
    /// Activates the mutant of this name, or none. A protocol's mutants are set in its options
    /// instead.
    #[must_use]
    pub fn new(name: Option<&str>) -> Self {
        activate::<S>(name);
        ActiveMutant(PhantomData)
    }
}

impl<S: Subject> Drop for ActiveMutant<S> {
    fn drop(&mut self) {
        activate::<S>(None);
    }
}

/// Activates the named mutant in the layer that has it, and deactivates those of all other layers.
fn activate<S: Subject>(name: Option<&str>) {
    #[cfg(feature = "mutants")]
    {
        macro_rules! activate {
            ($($layer:ident)*) => { $(
                let mut known = $layer::mutants::Mutant::ALL.iter().copied();
                $layer::mutants::Mutant::activate(known.find(|mutant| Some(mutant.name()) == name));
            )* };
        }
        activate!(synod_wal synod_replica synod_node);
    }
    S::activate_mutant(name);
}
