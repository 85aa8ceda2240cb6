//! Parses the text format of PolySI, Plume and IsoVista: one access a line,
//! `r(key,value,session,transaction)` or `w(key,value,session,transaction)`.
//!
//! The lines of different transactions may be interleaved. A session runs its transactions in the
//! order of their first lines. Transaction -1 marks the accesses of aborted transactions. There are
//! no times.

use std::io::{BufRead, Read};

use hashbrown::HashMap;

use super::dbcop::Sessions;
use super::error::{ImportError, Place};
use super::options::{OPERATIONS_MAX, Options};
use crate::history::{Access, Datum};
use crate::recording::Recording;

const NAME: &str = "plume";

const EXPECTED: &str = "an access r(key,value,session,transaction) or w(key,value,session,transaction), with four integers";

/// Longer lines are refused; an access needs less than 100 bytes.
const LONGEST_LINE: u64 = 1 << 16;

const ABORTED: i64 = -1;

/// Whether an input starts with an access.
pub(super) fn is(head: &[u8]) -> bool {
    let text = String::from_utf8_lossy(&head[..head.len().min(4096)]);
    let first = text.lines().map(str::trim).find(|line| !is_comment(line));
    first.is_some_and(|line| kind(line).is_some())
}

fn is_comment(line: &str) -> bool {
    line.is_empty() || ["//", "#", "```"].iter().any(|mark| line.starts_with(mark))
}

/// Whether the access is a write, and the text after its opening parenthesis.
fn kind(line: &str) -> Option<(bool, &str)> {
    let (name, rest) = line.trim_start_matches('"').split_once('(')?;
    match name.trim_end() {
        "r" | "R" => Some((false, rest)),
        "w" | "W" => Some((true, rest)),
        _ => None,
    }
}

fn parse(line: &str) -> Option<(bool, [i64; 4])> {
    let (write, rest) = kind(line)?;
    let mut fields = rest.trim_end_matches('"').strip_suffix(')')?.split(',');
    let mut next = || fields.next()?.trim().parse().ok();
    let numbers = [next()?, next()?, next()?, next()?];
    fields.next().is_none().then_some((write, numbers))
}

struct Transaction {
    session: i64,
    committed: bool,
    accesses: Vec<Access>,
    line: u32,
}

/// Reads the whole input as one history.
pub(super) fn read(
    mut input: impl BufRead,
    name: &str,
    options: &Options,
) -> Result<Recording, ImportError> {
    let mut sessions = Sessions::new(name, NAME);
    let mut transactions: Vec<Transaction> = Vec::new();
    let mut positions: HashMap<(i64, i64), usize, foldhash::fast::FixedState> = HashMap::default();
    let mut bytes = Vec::new();
    for line in 1.. {
        let place = Place { line, column: 1 };
        bytes.clear();
        let read = Read::by_ref(&mut input).take(LONGEST_LINE).read_until(b'\n', &mut bytes);
        if read.map_err(|error| ImportError::read(NAME, place, &error))? == 0 {
            break;
        }
        let text = String::from_utf8_lossy(&bytes);
        if is_comment(text.trim()) {
            continue;
        }
        let (write, [key, value, session, id]) =
            parse(text.trim()).ok_or_else(|| ImportError::new(NAME, place, EXPECTED))?;
        let next = transactions.len();
        let at = if id == ABORTED { next } else { *positions.entry((session, id)).or_insert(next) };
        if at == OPERATIONS_MAX {
            return Err(ImportError::new(
                NAME,
                place,
                format!("at most {OPERATIONS_MAX} operations"),
            ));
        }
        if at == next {
            transactions.push(Transaction {
                session,
                committed: id != ABORTED,
                accesses: Vec::new(),
                line,
            });
        }
        transactions[at].accesses.push(sessions.access(
            Datum::Int(key),
            write,
            Some(Datum::Int(value)),
        ));
    }
    for Transaction { session, committed, accesses, line } in transactions {
        let process = sessions.numbered(session);
        sessions.transaction(process, accesses, committed, line);
    }
    Ok(sessions.finish(options))
}
