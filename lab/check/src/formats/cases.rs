//! Parses objects with a whole history each: small example histories, and those with brute-force
//! verdicts.
//!
//! `{"id": 0, "initial_value": 0, "ops": [{"process": 0, "f": "write", "key": "x", "value": 1,
//! "start": 1, "end": 6}, ..]}`. Many may follow one another in one input; each becomes a history
//! of its own, named by its `name` or `id`.

use std::io::BufRead;

use super::error::{ImportError, Place};
use super::form::{Notation, datum, parse};
use super::lines::{self, Lines};
use super::options::{Format, ReadPlan};
use super::split::{Piece, Splitter};
use crate::builder::Builder;
use crate::history::ModelKind;
use crate::recording::Recording;

/// Reads the histories of an input one by one.
pub(super) fn read(
    input: impl BufRead,
    name: &str,
    how: &ReadPlan<'_>,
    sink: &mut dyn FnMut(Recording),
) -> Result<(), ImportError> {
    let format = Format::Cases.name();
    let mut splitter = Splitter::new(input, Notation::Json, format);
    let mut found = false;
    while let Some(piece) = splitter.next_piece()? {
        found = true;
        sink(case(&piece, name, how)?);
    }
    if !found {
        return Err(ImportError::new(format, Place::START, "histories, but there are none"));
    }
    Ok(())
}

fn case(piece: &Piece<'_>, file: &str, how: &ReadPlan<'_>) -> Result<Recording, ImportError> {
    let fail = |malformed| piece.error(how.format, malformed);
    let form = parse(piece.text, Notation::Json).map_err(fail)?;
    let name = match (form.get_some("name"), form.get_some("id")) {
        (Some(name), _) => datum(name).to_string(),
        (None, Some(id)) => format!("{file}#{}", datum(id)),
        (None, None) => file.to_string(),
    };
    let operations = form
        .get("ops")
        .ok_or_else(|| fail(form.expected("\"ops\": the operations of the history")))?;
    let operations =
        operations.seq().ok_or_else(|| fail(operations.expected("an array of operations")))?;
    let mut lines =
        Lines::new(Builder::new(name, Format::Cases.name(), ModelKind::Register), how.mapping);
    let (mut at, mut line) = (0, piece.place.line);
    for operation in operations {
        let next = operation.at as usize;
        line +=
            piece.text.as_bytes()[at..next].iter().filter(|byte| **byte == b'\n').count() as u32;
        at = next;
        lines.operation(operation, piece.text, line).map_err(fail)?;
    }
    if let Some(model) = form.get_some("model") {
        lines.model = Some(lines::model(model).map_err(fail)?);
    }
    lines.initial = form.get("initial_value").or_else(|| form.get("initial")).map(datum);
    lines.finish(how)
}
