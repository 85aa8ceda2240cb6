//! Parses *cases*: JSON objects that hold a whole history each. Collections of small example
//! histories use this format.
//!
//! ```text
//! {"id": 0, "initial_value": 0,
//!  "ops": [{"process": 0, "f": "write", "key": "x", "value": 1, "start": 1, "end": 6}, ..]}
//! ```
//!
//! An input may have many cases, and each becomes a history of its own. The members of `ops` are
//! operations in our own format, which [`super::lines`] reads.

use std::io::BufRead;

use super::error::{ImportError, Place};
use super::form::{Form, Malformed, Notation, datum, parse};
use super::function::Mapping;
use super::lines::{self, LineBuffer};
use super::options::{Format, ReadPlan};
use super::split::{Piece, Splitter};
use crate::builder::Builder;
use crate::history::{History, ModelKind};

/// Passes the histories of an input to `sink` one by one.
pub(super) fn read(
    input: impl BufRead,
    name: &str,
    plan: &ReadPlan<'_>,
    sink: &mut dyn FnMut(History),
) -> Result<(), ImportError> {
    let format = Format::Cases.name();
    let mut splitter = Splitter::new(input, Notation::Json, format);
    let mut is_empty = true;
    while let Some(piece) = splitter.next_piece()? {
        is_empty = false;
        let buffer = parse_case(&piece, name, plan.mapping)
            .map_err(|malformed| piece.error(format, malformed))?;
        sink(buffer.finish(plan)?);
    }
    if is_empty {
        return Err(ImportError::new(format, Place::START, "histories, but there are none"));
    }
    Ok(())
}

/// Parses one case. `piece` is the text of its JSON object, with its place in the input. The result
/// buffers the operations, because their model may have to be inferred from all of them.
fn parse_case<'a>(
    piece: &Piece<'_>,
    input_name: &str,
    mapping: &'a Mapping,
) -> Result<LineBuffer<'a>, Malformed> {
    let case = parse(piece.text, Notation::Json)?;
    let Some(ops) = case.get("ops") else {
        return Err(case.expected("\"ops\": the operations of the history"));
    };
    let operations = ops.seq().ok_or_else(|| ops.expected("an array of operations"))?;

    let name = history_name(&case, input_name);
    // The model is a placeholder until `LineBuffer::finish` has chosen the real one.
    let builder = Builder::new(name, Format::Cases.name(), ModelKind::Register);
    let mut buffer = LineBuffer::new(builder, mapping);
    // Reports name the line of each operation, but the parser gives only its byte offset in the
    // case. So `line` counts the line feeds up to the offset `counted_until`, each of them once.
    let mut line = piece.place.line;
    let mut counted_until = 0;
    // The limit on the operations of a history, `OPERATIONS_MAX`, needs no check here. The JSON
    // parser has a lower limit on the number of values in one object.
    for operation in operations {
        let start = operation.at as usize;
        let passed = &piece.text.as_bytes()[counted_until..start];
        line += passed.iter().filter(|byte| **byte == b'\n').count() as u32;
        counted_until = start;
        if !buffer.skips(operation) {
            buffer.add_operation(operation, piece.text, line)?;
        }
    }
    if let Some(model) = case.get_some("model") {
        buffer.declared_model = Some(lines::parse_model(model)?);
    }
    // `get_some` would treat `null` as missing, but here it declares nil as the initial value.
    // `initial` is the name that this field has in the header of our own format.
    buffer.declared_initial = case.get("initial_value").or_else(|| case.get("initial")).map(datum);
    Ok(buffer)
}

/// The case's own name, or else `input#id`. An ID alone is unique only within its input.
fn history_name(case: &Form<'_>, input_name: &str) -> String {
    match (case.get_some("name"), case.get_some("id")) {
        (Some(name), _) => datum(name).to_string(),
        (None, Some(id)) => format!("{input_name}#{}", datum(id)),
        (None, None) => input_name.to_string(),
    }
}
