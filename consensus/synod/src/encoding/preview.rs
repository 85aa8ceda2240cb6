//! Decides whether two versions of a program understand a command in the same way.
//!
//! The peer decodes the command, and returns its *reading*: the result, encoded with the proposer's
//! field names. The proposer decodes the reading, and must get its own command back.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::format::{Format, rewrite, undecodable};
use super::loss::{self, Subject};
use super::probe::accepts;
use super::value::{ListOrder, Value, is_reordered};
use crate::BoxError;

/// How often a command is rewritten to see whether the order of its lists varies. A set with two
/// items keeps its order in half of the attempts.
const ORDER_ATTEMPTS: usize = 32;

/// Returns how `T` reads a peer's command, or `None` if it reads exactly what was sent.
pub(crate) fn reading<T: Serialize + DeserializeOwned>(
    command: &[u8],
) -> Result<Option<Vec<u8>>, BoxError> {
    let rewritten = Format::Sorted.append(&Format::Named.command::<T>(command)?, Vec::new())?;
    let edits = loss::check(Subject::Preview(rewrite::<T>), accepts::<T>, command, &rewritten);
    let reading = edits.map_err(undecodable::<T>)?.apply(command, &rewritten);
    // A flattened map in another order is the same value, and needs no answer.
    let fingerprint = |bytes| Value::new(bytes).fingerprint(ListOrder::Significant);
    let differs = fingerprint(&reading) != fingerprint(command);
    Ok(differs.then_some(reading))
}

/// Whether a peer's reading shows that it would apply another command than this program.
pub(crate) fn is_misread<T: Serialize + DeserializeOwned>(command: &[u8], reading: &[u8]) -> bool {
    // The reading of a later version may have a variant under a name that this one does not know.
    let (Some(own), Some(theirs)) = (rewrite::<T>(command), rewrite::<T>(reading)) else {
        return false;
    };
    if own == theirs {
        return false;
    }
    if !is_reordered(&own, &theirs) {
        return true;
    }
    // The writer does not recognize every set. An order that varies on this member means nothing.
    (0..ORDER_ATTEMPTS).all(|_| rewrite::<T>(command).as_ref() == Some(&own))
}
