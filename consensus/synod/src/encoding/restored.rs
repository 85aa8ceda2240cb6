//! Checks that a state in memory has [lost](super::loss) nothing of the snapshot that it restores.
//!
//! `decode` cannot do that alone, because its type need not implement `Serialize`. So it leaves a
//! note, and the state machine's next snapshot serves as the rewritten value.

use std::cell::RefCell;

use serde::de::DeserializeOwned;

use super::format::{Format, MAGIC, undecodable};
use super::loss::{self, Subject};
use super::probe::{Accepts, accepts};
use super::tag::Error;
use super::value::{Value, is_reordered};
use crate::BoxError;

/// A decoded value in which the reader could not check every field.
pub(crate) struct UncheckedValue {
    stored: Vec<u8>,
    accepts: Accepts,
    /// Adds the name of the type to an error.
    describe: fn(Error) -> BoxError,
}

#[derive(Default)]
struct Watch {
    /// Only the largest value is kept. The others are parts of the state, or headers.
    largest: Option<UncheckedValue>,
}

thread_local! {
    static WATCH: RefCell<Option<Watch>> = const { RefCell::new(None) };
}

/// Runs the application's `restore`, and also returns what remains to be checked.
pub(crate) fn watch<R>(restore: impl FnOnce() -> R) -> (R, Option<UncheckedValue>) {
    WATCH.set(Some(Watch::default()));
    let result = restore();
    (result, WATCH.take().and_then(|watch| watch.largest))
}

/// Notes that `T` may have ignored a part of `stored`. Outside [`watch`], this does nothing.
pub(super) fn note<T: DeserializeOwned>(stored: &[u8]) {
    WATCH.with_borrow_mut(|watch| {
        let Some(Watch { largest }) = watch else { return };
        if largest.as_ref().is_none_or(|value| value.stored.len() < stored.len()) {
            *largest = Some(UncheckedValue {
                stored: stored.to_vec(),
                accepts: accepts::<T>,
                describe: |error| undecodable::<T>(error),
            });
        }
    });
}

impl UncheckedValue {
    /// Fails if the type has ignored a field. `snapshot` writes a snapshot of the restored state.
    pub(crate) fn check(
        self,
        snapshot: impl FnOnce(&mut Vec<u8>) -> Result<(), BoxError>,
    ) -> Result<(), BoxError> {
        let mut bytes = Vec::new();
        Format::Sorted.scope(|| snapshot(&mut bytes))?;
        // In a snapshot with a layout of its own, the value's counterpart cannot be found.
        let Some(rewritten) = bytes.strip_prefix(MAGIC) else { return Ok(()) };
        let is_one_value = Value::first_of(rewritten).bytes.len() == rewritten.len();
        let has_magic = |bytes: &[u8]| bytes.windows(MAGIC.len()).any(|part| part == MAGIC);
        let is_inner_value = has_magic(rewritten) && !has_magic(&self.stored);
        if !is_one_value || is_inner_value || is_reordered(&self.stored, rewritten) {
            return Ok(());
        }
        loss::check(Subject::Snapshot, self.accepts, &self.stored, rewritten)
            .map_err(self.describe)?;
        Ok(())
    }
}
