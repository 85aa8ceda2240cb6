//! Parses the text format of PolySI, Plume and IsoVista, three checkers of isolation levels.
//!
//! Each line is an access: `r(key,value,session,transaction)` or
//! `w(key,value,session,transaction)`. For example, `r(1,5,0,2)` says that transaction 2 of session
//! 0 read 5 from key 1.
//!
//! The lines of different transactions may be interleaved. There are no times: a session runs its
//! transactions in the order of their first lines. [`super::sessions`] builds the history.

use std::io::{BufRead, Read};

use hashbrown::HashMap;

use super::error::{ImportError, Place};
use super::form::leading_integer;
use super::options::{OPERATIONS_MAX, Options};
use super::sessions::{Sessions, Transaction, Verb};
use crate::history::{Datum, History};

const NAME: &str = "plume";

const EXPECTED: &str = "an access r(key,value,session,transaction) or \
    w(key,value,session,transaction), with four integers";

/// At most this many bytes are read as one line, so that an input without line ends cannot fill the
/// memory. An access needs less than 100 bytes. The rest of a longer line is read as the next line,
/// and is refused unless it is itself an access, a comment or blank.
const LONGEST_LINE: u64 = 1 << 16;

/// The first access is looked for in this many bytes, which leaves room for a few comments.
const BYTES_TO_DETECT: usize = 4096;

/// The transaction number that the accesses of all aborted transactions share.
const ABORTED: i64 = -1;

/// Whether an input is in this format, given its first bytes: the first line with content must
/// start with `r(` or `w(`. The numbers are not tested, so a mistake in them gets this format's
/// error.
pub(super) fn recognizes(head: &[u8]) -> bool {
    let text = String::from_utf8_lossy(&head[..head.len().min(BYTES_TO_DETECT)]);
    let first = text.lines().map(str::trim).find(|line| !is_blank_or_comment(line));
    first.is_some_and(|line| split_verb(line).is_some())
}

/// Three backticks count as a comment, because a history copied from Markdown may have its fences.
fn is_blank_or_comment(line: &str) -> bool {
    line.is_empty() || ["//", "#", "```"].iter().any(|mark| line.starts_with(mark))
}

/// Whether an access reads or writes, and the text after its opening parenthesis. A quote before
/// the access is skipped: a spreadsheet puts quotes around the line, because it has commas.
fn split_verb(line: &str) -> Option<(Verb, &str)> {
    let (name, rest) = line.trim_start_matches('"').split_once('(')?;
    match name.trim_end() {
        "r" | "R" => Some((Verb::Read, rest)),
        "w" | "W" => Some((Verb::Write, rest)),
        _ => None,
    }
}

/// The verb of an access, and its key, value, session and transaction. `None` unless the line has
/// exactly these four integers.
fn parse_access(line: &str) -> Option<(Verb, [i64; 4])> {
    let (verb, rest) = split_verb(line)?;
    let mut fields = rest.trim_end_matches('"').strip_suffix(')')?.split(',');
    let mut numbers = [0; 4];
    for number in &mut numbers {
        *number = fields.next()?.trim().parse().ok()?;
    }
    if fields.next().is_some() {
        return None;
    }
    Some((verb, numbers))
}

/// A fast path for an access as programs write it: no spaces or signs, and then the end of the line.
/// It returns the access and the length of the line, or `None` for anything else.
fn parse_plain_line(bytes: &[u8]) -> Option<((Verb, [i64; 4]), usize)> {
    let (verb, mut rest) = match bytes {
        [b'r', b'(', rest @ ..] => (Verb::Read, rest),
        [b'w', b'(', rest @ ..] => (Verb::Write, rest),
        _ => return None,
    };
    let mut numbers = [0; 4];
    for (number, separator) in numbers.iter_mut().zip(b",,,)") {
        (*number, rest) = leading_integer(rest)?;
        rest = rest.strip_prefix(&[*separator])?;
    }
    let rest = rest.strip_prefix(b"\n")?;
    Some(((verb, numbers), bytes.len() - rest.len()))
}

/// The next access, or `None` at the end of the input. `line` is the number of the last line that
/// was read.
fn next_access(
    input: &mut impl BufRead,
    line: &mut u32,
) -> Result<Option<(Verb, [i64; 4])>, ImportError> {
    loop {
        *line = line.saturating_add(1);
        let place = Place::start_of(*line);
        let unreadable = |error| ImportError::unreadable(NAME, place, &error);
        if let Some((access, length)) = parse_plain_line(input.fill_buf().map_err(unreadable)?) {
            input.consume(length);
            return Ok(Some(access));
        }
        let mut bytes = Vec::new();
        let mut limited = Read::by_ref(input).take(LONGEST_LINE);
        if limited.read_until(b'\n', &mut bytes).map_err(unreadable)? == 0 {
            return Ok(None);
        }
        // A comment may be in any encoding. An access is ASCII, so invalid bytes fail to parse.
        let text = String::from_utf8_lossy(&bytes);
        if !is_blank_or_comment(text.trim()) {
            let access = parse_access(text.trim());
            return access.map(Some).ok_or_else(|| ImportError::new(NAME, place, EXPECTED));
        }
    }
}

/// Reads the whole input as one history.
pub(super) fn read(
    mut input: impl BufRead,
    name: &str,
    options: &Options,
) -> Result<History, ImportError> {
    let mut sessions = Sessions::new(name, NAME);
    // Each transaction with its session. Any later line may still add an access to it.
    let mut transactions: Vec<(i64, Transaction)> = Vec::new();
    // The position in `transactions`, by session and transaction number.
    let mut positions: HashMap<(i64, i64), usize, foldhash::fast::FixedState> = HashMap::default();
    let mut line = 0;
    let mut next = next_access(&mut input, &mut line)?;
    // Consecutive accesses of one transaction, which are then stored with one allocation.
    let mut run = Vec::new();
    while let Some((_, [.., session, number])) = next {
        // Find the transaction of this access, or start one at the end of `transactions`. Nothing
        // shows which aborted accesses belong together, so each starts a transaction of its own.
        let is_committed = number != ABORTED;
        let next_position = transactions.len();
        let position = if is_committed {
            *positions.entry((session, number)).or_insert(next_position)
        } else {
            next_position
        };
        let is_new_transaction = position == next_position;
        if is_new_transaction {
            // Each transaction becomes one operation of the history.
            if transactions.len() == OPERATIONS_MAX {
                return Err(ImportError::too_many_operations(NAME, Place::start_of(line)));
            }
            transactions.push((session, Transaction { accesses: Vec::new(), is_committed, line }));
        }
        while let Some((verb, [key, value, owner @ ..])) = next
            && owner == [session, number]
            && (is_committed || run.is_empty())
        {
            run.push(sessions.access(verb, Datum::Int(key), Datum::Int(value)));
            next = next_access(&mut input, &mut line)?;
        }
        let (_, transaction) = &mut transactions[position];
        if is_new_transaction {
            transaction.accesses.reserve_exact(run.len());
        }
        transaction.accesses.append(&mut run);
    }
    // Only at the end of the input is each transaction known to be complete. They are added in the
    // order of their first lines, which becomes their order in each session.
    for (session, transaction) in transactions {
        let process = sessions.process_of(session);
        sessions.add(process, transaction);
    }
    Ok(sessions.finish(options))
}
