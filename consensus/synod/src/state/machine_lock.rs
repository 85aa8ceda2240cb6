//! The lock around the application's state machine. Readers share it if the machine is `Sync`, and
//! take turns if not.

use std::cell::Cell;
use std::iter::FusedIterator;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::{Mutex, RwLock};

pub(crate) struct MachineLock<S> {
    machine: RwLock<S>,
    /// Held by each reader of a machine that is not `Sync`.
    readers: Option<Mutex<()>>,
    /// Whether a change is in progress, or has ended halfway. `machine`'s lock orders its accesses.
    is_torn: AtomicBool,
}

// SAFETY: two threads have a reference to the machine at once only without `readers`, and then it
// is `Sync`.
unsafe impl<S: Send> Sync for MachineLock<S> {}

impl<S: 'static> MachineLock<S> {
    pub(crate) fn new(machine: S) -> Self {
        MachineLock {
            machine: RwLock::new(machine),
            readers: (!is_sync::<S>()).then(Mutex::default),
            is_torn: AtomicBool::new(false),
        }
    }

    pub(crate) fn read<R>(&self, query: impl FnOnce(&S) -> R) -> R {
        let _turn = self.readers.as_ref().map(Mutex::lock);
        query(&self.machine.read())
    }

    /// Changes the state. After an error or a panic, no query sees it any more.
    pub(crate) fn change<R, E>(&self, work: impl FnOnce(&mut S) -> Result<R, E>) -> Result<R, E> {
        let mut machine = self.machine.write();
        self.is_torn.store(true, Relaxed);
        let result = work(&mut machine)?;
        self.is_torn.store(false, Relaxed);
        Ok(result)
    }

    /// Calls a method that needs exclusive access, but leaves the state as it is.
    pub(crate) fn write<R>(&self, change: impl FnOnce(&mut S) -> R) -> R {
        change(&mut self.machine.write())
    }

    /// As [`MachineLock::read`], but returns `None` instead of blocking, and after a failed change.
    pub(crate) fn try_read<R>(&self, query: impl FnOnce(&S) -> R) -> Option<R> {
        let machine = self.machine.try_read().filter(|_| !self.is_torn.load(Relaxed))?;
        let _turn = match &self.readers {
            Some(readers) => Some(readers.try_lock()?),
            None => None,
        };
        Some(query(&machine))
    }
}

/// Whether `S` is `Sync`, which the traits do not require.
///
/// Stable Rust has no specialization, but the standard library uses it: `Fuse` calls an iterator
/// again after its end only if that iterator is a `FusedIterator`. The probe is one exactly if `S`
/// is `Sync`, so a second call proves it. If the library drops that optimization, the result is
/// false, and readers merely take turns.
fn is_sync<S: 'static>() -> bool {
    struct Probe<'a, S>(&'a Cell<u8>, PhantomData<S>);
    impl<S> Iterator for Probe<'_, S> {
        type Item = ();

        fn next(&mut self) -> Option<()> {
            self.0.update(|calls| calls + 1);
            None
        }
    }
    impl<S: Sync> FusedIterator for Probe<'_, S> {}

    let calls = Cell::new(0);
    let mut probe = Probe::<S>(&calls, PhantomData).fuse();
    probe.next();
    probe.next();
    calls.get() == 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sync_machines_are_shared() {
        assert!(is_sync::<Vec<u8>>() && !is_sync::<Vec<Cell<u8>>>());
    }
}
