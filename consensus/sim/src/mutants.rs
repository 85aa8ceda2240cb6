//! Mutants of the layers below a protocol: log, replica, node, store. The option `mutant=NAME` activates one, as with
//! a protocol's own; they exist only with the cargo feature `mutants`.

/// All mutants: layer, name and description; none in an ordinary build.
#[must_use]
pub fn all() -> Vec<(&'static str, &'static str, &'static str)> {
    let mut all = Vec::new();
    if cfg!(feature = "mutants") {
        all.extend(synod_wal::mutants::Mutant::ALL.iter().map(|it| ("log", it.name(), it.story())));
        all.extend(synod_replica::mutants::Mutant::ALL.iter().map(|it| ("replica", it.name(), it.story())));
        all.extend(synod_node::mutants::Mutant::ALL.iter().map(|it| ("node", it.name(), it.story())));
        all.extend(synod_kv::mutants::Mutant::ALL.iter().map(|it| ("store", it.name(), it.story())));
    }
    all
}

/// The mutant of this name, if there is one.
#[must_use]
pub fn named(name: &str) -> Option<&'static str> {
    all().into_iter().find(|(_, known, _)| *known == name).map(|(_, known, _)| known)
}

/// Keeps the mutant active on this thread until it is dropped.
pub(crate) struct Activated;

impl Activated {
    #[cfg_attr(not(feature = "mutants"), allow(unused_variables, reason = "there are none in this build"))]
    pub(crate) fn new(name: Option<&str>) -> Activated {
        #[cfg(feature = "mutants")]
        {
            macro_rules! activate {
                ($($place:ident)*) => { $(
                    let known = $place::mutants::Mutant::ALL.iter().copied();
                    $place::mutants::Mutant::activate(known.into_iter().find(|it| Some(it.name()) == name));
                )* };
            }
            activate!(synod_wal synod_replica synod_node synod_kv);
        }
        Activated
    }
}

impl Drop for Activated {
    fn drop(&mut self) {
        if cfg!(feature = "mutants") {
            std::mem::forget(Activated::new(None));
        }
    }
}
