//! Collects the texts that were written to a key and read from it, for the module `append`.
//!
//! In a history, a put is a `Call::Write` and a get is a `Call::Read`.
//!
//! The reply of a get is a sequence of fragments, without separators. If no fragment is a prefix of
//! another, a reply can be cut in only one way. With the fragments "a", "b" and "ab", the reply
//! "ab" would be ambiguous. `append` then declines.

use super::blocks::Unplaced;
use crate::history::{Call, Datum, History, Outcome, Reply, Value};
use crate::sort;

/// A text that was written, with the positions in the history of the operations that wrote it.
pub(super) struct Fragment<'a> {
    pub(super) text: &'a str,
    pub(super) puts: Vec<u32>,
    pub(super) appends: Vec<u32>,
}

/// An answered get.
#[derive(Clone, Copy)]
pub(super) struct Get<'a> {
    pub(super) text: &'a str,
    /// The position of the get in the history.
    pub(super) operation: u32,
}

/// The texts of one key.
pub(super) struct Texts<'a> {
    /// Sorted by text. None is empty, and none is a prefix of another.
    pub(super) fragments: Vec<Fragment<'a>>,
    /// Sorted by the length of the text, shortest first. Between two puts the text only grows, so
    /// this is the order in which the gets saw it. `append` relies on that: it demands that each
    /// get extends the previous get of the same put, as "xba" extends "xb". In the opposite order,
    /// these two correct replies would be reported as a violation.
    pub(super) gets: Vec<Get<'a>>,
}

/// Collects the texts of the operations `part`, or returns the reason why `append` does not apply.
pub(super) fn collect<'a>(history: &'a History, part: &[u32]) -> Result<Texts<'a>, Unplaced> {
    // No operation wrote the initial text, so it is no fragment, and could not be cut from a reply.
    if text_of(history, history.initial) != Some("") {
        return Err(Unplaced::Declined("the initial text is not empty"));
    }
    let mut writes: Vec<(&str, u32)> = Vec::new();
    let mut gets = Vec::new();
    for &i in part {
        let operation = &history.operations[i as usize];
        match (&operation.call, &operation.outcome) {
            (_, Outcome::Failed) => {}
            (Call::Read, Outcome::Ok(Reply::Value(value))) => match text_of(history, *value) {
                Some(text) => gets.push(Get { text, operation: i }),
                None => return Err(Unplaced::Declined("not all values are texts")),
            },
            // A get without a known result shows nothing and changes nothing.
            (Call::Read, _) => {}
            // A write of unknown outcome counts too, because a get may show its text.
            (Call::Write(value) | Call::Append(value), _) => match text_of(history, *value) {
                // An empty fragment would leave no trace in a reply, so its place could not be
                // found.
                Some(text) if !text.is_empty() => writes.push((text, i)),
                _ => return Err(Unplaced::Declined("not all values are texts, or one is empty")),
            },
            _ => return Err(Unplaced::Declined("not only gets, puts and appends")),
        }
    }
    let fragments = group_into_fragments(history, writes)?;
    // `append` rebuilds each text from its shortest get to its longest; see `Texts::gets`.
    sort::by_key(&mut gets, |get| get.text.len() as i64);
    Ok(Texts { fragments, gets })
}

/// Groups the puts and appends by their text.
fn group_into_fragments<'a>(
    history: &History,
    mut writes: Vec<(&'a str, u32)>,
) -> Result<Vec<Fragment<'a>>, Unplaced> {
    writes.sort_unstable();
    let mut fragments: Vec<Fragment<'a>> = Vec::new();
    for same_text in writes.chunk_by(|one, next| one.0 == next.0) {
        let (text, _) = same_text[0];
        // In sorted order, the texts that begin with some prefix directly follow that prefix, as in
        // "a", "ab", "ac", "b". So it is enough to compare neighbours.
        if fragments.last().is_some_and(|previous| text.starts_with(previous.text)) {
            return Err(Unplaced::Declined("one text is a prefix of another"));
        }
        let mut fragment = Fragment { text, puts: Vec::new(), appends: Vec::new() };
        for &(_, write) in same_text {
            match history.operations[write as usize].call {
                Call::Write(_) => fragment.puts.push(write),
                // `collect` passes only puts and appends.
                _ => fragment.appends.push(write),
            }
        }
        fragments.push(fragment);
    }
    Ok(fragments)
}

/// The index of the fragment with which `text` begins, if there is one. `fragments` is
/// `Texts::fragments`.
pub(super) fn first_fragment(fragments: &[Fragment<'_>], text: &str) -> Option<usize> {
    // A prefix of `text` sorts at or before `text`. Any fragment between the two would begin with
    // that prefix too, and no fragment is a prefix of another. So only the last fragment at or
    // before `text` can match. If all fragments sort after `text`, none does.
    let index = fragments.partition_point(|fragment| fragment.text <= text).checked_sub(1)?;
    if text.starts_with(fragments[index].text) { Some(index) } else { None }
}

/// A value as a text. Nil, the value of a key that was never written, is the empty text.
fn text_of(history: &History, value: Value) -> Option<&str> {
    match history.value(value) {
        Datum::Nil => Some(""),
        Datum::Text(text) => Some(text),
        _ => None,
    }
}
