//! Output of responses.
//!
//! Programs get keys and values unchanged. On a terminal, control characters in them are escaped,
//! because they could move the cursor or do worse, and colours are used unless `NO_COLOR` is set or
//! the terminal has none.

use std::cell::RefCell;
use std::io::{self, BufWriter, IsTerminal, Stdout, Write};
use std::sync::LazyLock;

use anyhow::Result;
use comfy_table::{CellAlignment, Table, presets};
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb::RangeResponse;
use synod_api::mvccpb::KeyValue;

use super::style::{Format, Style};
use super::{long_list, response};

/// A colour or text attribute. The value is its number in an ANSI escape sequence.
#[derive(Clone, Copy)]
pub(super) enum Colour {
    Bold = 1,
    Red = 31,
    Green = 32,
}

/// Whether to use colours: <https://no-color.org>.
pub(super) fn colours() -> bool {
    std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
        && std::env::var_os("TERM").is_some_and(|name| name != "dumb")
}

thread_local! {
    /// The lines that wait, during [`batched`].
    static BATCH: RefCell<Option<BufWriter<Stdout>>> = const { RefCell::new(None) };
}

static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());

/// Writes a line; a closed pipe ends the program silently, as readers of pipes expect.
pub(super) fn line(bytes: &[u8]) {
    let put = |out: &mut dyn Write| check(out.write_all(bytes).and_then(|()| out.write_all(b"\n")));
    BATCH.with_borrow_mut(|batch| match batch {
        Some(batch) => put(batch),
        None => put(&mut io::stdout().lock()),
    });
}

/// Runs `print`, whose lines then take few system calls instead of one each.
pub(super) fn batched(print: impl FnOnce()) {
    BATCH.set(Some(BufWriter::with_capacity(64 << 10, io::stdout())));
    print();
    check(BATCH.take().map_or(Ok(()), |mut batch| batch.flush()));
}

/// Writes bytes as they are.
fn write(bytes: &[u8]) {
    let mut out = io::stdout().lock();
    check(out.write_all(bytes).and_then(|()| out.flush()));
}

/// Ends the program if its output failed; a closed pipe ends it silently.
fn check(written: io::Result<()>) {
    match written {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => std::process::exit(0),
        Err(error) => {
            eprintln!("synod: cannot write the output: {error}");
            std::process::exit(1);
        }
    }
}

/// Writes a line of text.
pub(super) fn say(text: &str) {
    line(text.as_bytes());
}

/// Writes a line. On a terminal it is escaped, and coloured if colours are enabled.
pub(super) fn inked(ink: Colour, bytes: &[u8]) {
    if !*IS_TERMINAL {
        line(bytes);
        return;
    }
    let text = harmless(bytes);
    if colours() {
        line(format!("\x1b[{}m{text}\x1b[0m", ink as u8).as_bytes());
    } else {
        line(text.as_bytes());
    }
}

/// Writes an error to standard error.
pub(super) fn complain(error: &anyhow::Error) {
    let name = if Style::get().is_etcdctl { "Error" } else { "synod" };
    if colours() && io::stderr().is_terminal() {
        eprintln!("\x1b[{}m{name}:\x1b[0m {error:#}", Colour::Red as u8);
    } else {
        eprintln!("{name}: {error:#}");
    }
}

/// Escapes control characters, except for line breaks and tabs.
fn harmless(bytes: &[u8]) -> String {
    let mut text = String::new();
    for letter in String::from_utf8_lossy(bytes).chars() {
        match letter {
            '\n' | '\t' => text.push(letter),
            _ if letter.is_control() => text.extend(letter.escape_default()),
            _ => text.push(letter),
        }
    }
    text
}

/// Prints a response as JSON, or as fields or protobuf if `-w` selects those.
pub(super) fn json(method: Method, answer: &impl Message) -> Result<()> {
    write(&response::written(method, answer)?);
    Ok(())
}

/// As [`json`], for a range, which may be long.
pub(super) fn range(answer: &RangeResponse) -> Result<()> {
    long_list::write(answer, write)
}

/// Prints the responses of several endpoints, each with its endpoint.
pub(super) fn json_of_each(
    name: &str,
    method: Method,
    answers: &[(String, impl Message)],
) -> Result<()> {
    write(&response::written_of_each(name, method, answers)?);
    Ok(())
}

/// Prints a key alone; etcdctl leaves the value's line empty.
pub(super) fn key(key: &[u8]) {
    if Style::get().hex {
        line(response::hexadecimal(key).as_bytes());
    } else {
        plain(key);
    }
    if Style::get().is_etcdctl {
        line(b"");
    }
}

/// Prints a pair as two lines.
pub(super) fn pair(pair: &KeyValue) {
    if Style::get().hex {
        line(response::hexadecimal(&pair.key).as_bytes());
        line(response::hexadecimal(&pair.value).as_bytes());
        return;
    }
    inked(Colour::Bold, &pair.key);
    plain(&pair.value);
}

/// Prints a value alone.
pub(super) fn value(value: &[u8]) {
    if Style::get().hex && Style::get().is_etcdctl {
        line(response::hexadecimal(value).as_bytes());
    } else {
        plain(value);
    }
}

/// Prints a value or other client data as a line. On a terminal, control characters are escaped.
pub fn plain(bytes: &[u8]) {
    if *IS_TERMINAL {
        line(harmless(bytes).as_bytes());
    } else {
        line(bytes);
    }
}

/// Prints a table with a header.
pub(super) fn table(head: &[&str], rows: Vec<Vec<String>>) {
    if Style::get().is_etcdctl {
        say(&boxed(head, &rows));
        return;
    }
    let mut table = Table::new();
    table
        .load_style(presets::ASCII_FULL_CONDENSED)
        .set_header(head.iter().map(|word| word.to_uppercase()));
    // Tables are for people, so control characters are always escaped.
    table.add_rows(rows.iter().map(|row| row.iter().map(|cell| harmless(cell.as_bytes()))));
    line(table.to_string().as_bytes());
}

/// Formats a table in which each row has a name, followed by right-aligned numbers.
pub(super) fn figures(
    format: Format,
    head: &[&str],
    rows: impl Iterator<Item = Vec<String>>,
) -> String {
    let mut table = Table::new();
    let preset =
        if format == Format::Table { presets::ASCII_FULL_CONDENSED } else { presets::NOTHING };
    table.load_style(preset).set_header(head).add_rows(rows);
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table.trim_fmt()
}

/// Formats a key prefix on one line, with quotes only where it would be ambiguous.
pub(super) fn prefix(prefix: &[u8]) -> String {
    let quoted = response::quoted(prefix);
    let bare = &quoted[1..quoted.len() - 1];
    if Style::get().hex {
        return response::hexadecimal(prefix);
    }
    // In the table of `synod usage`, an unquoted prefix could be invisible, or be mistaken for
    // indentation, an escape sequence, or the row `(total)`.
    let needs_quotes = bare.is_empty() || bare.contains([' ', '\\', '(']);
    if needs_quotes { quoted } else { bare.to_owned() }
}

/// A table as etcd's tools draw it: the header centred, the rows aligned to the right.
fn boxed(head: &[&str], rows: &[Vec<String>]) -> String {
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().map(|cell| harmless(cell.as_bytes())).collect()).collect();
    let width = |column: usize| {
        rows.iter().map(|row| row[column].chars().count()).fold(head[column].len(), usize::max)
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    let rule = |[left, middle, right]: [&str; 3]| {
        let parts: Vec<String> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
        format!("{left}{}{right}", parts.join(middle))
    };
    let centred =
        head.iter().zip(&widths).map(|(name, width)| format!("│ {:^width$} ", name.to_uppercase()));
    let mut lines = vec![rule(["┌", "┬", "┐"]), centred.collect::<String>() + "│"];
    if !rows.is_empty() {
        lines.push(rule(["├", "┼", "┤"]));
    }
    for row in &rows {
        lines.push(
            row.iter()
                .zip(&widths)
                .map(|(cell, width)| format!("│ {cell:>width$} "))
                .collect::<String>()
                + "│",
        );
    }
    lines.push(rule(["└", "┴", "┘"]));
    lines.join("\n")
}

/// Prints rows as a table, or as lines with commas.
pub(super) fn rows(format: Format, head: &[&str], rows: Vec<Vec<String>>) {
    match format {
        Format::Table => table(head, rows),
        _ => rows.iter().for_each(|row| say(&row.join(", "))),
    }
}

/// Formats an id as etcd's tools do.
pub(super) fn hex(id: u64) -> String {
    format!("{id:x}")
}

/// Formats a size with a unit.
pub(super) fn size(bytes: i64) -> String {
    let units = [("GB", 1e9), ("MB", 1e6), ("kB", 1e3)];
    let bytes = bytes as f64;
    match units.into_iter().find(|(_, size)| bytes >= *size) {
        // As in etcd's tools, a number that rounds to 10 or more has no decimal.
        Some((unit, size)) if bytes >= 9.95 * size => format!("{:.0} {unit}", bytes / size),
        Some((unit, size)) => format!("{:.1} {unit}", bytes / size),
        None => format!("{bytes:.0} B"),
    }
}

/// Parses a hexadecimal id, with or without 0x.
pub(super) fn parse_hex(word: &str) -> Result<u64, String> {
    u64::from_str_radix(word.trim_start_matches("0x"), 16)
        .map_err(|_| format!("'{word}' is not an id: up to 16 hexadecimal digits"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The comparison with etcdctl ignores the width of columns, so this checks it.
    #[test]
    fn cells_are_aligned_as_by_etcdctl() {
        let table = boxed(&["id", "is learner"], &[vec!["abcde".to_owned(), "false".to_owned()]]);
        let expected = [
            "┌───────┬────────────┐",
            "│  ID   │ IS LEARNER │",
            "├───────┼────────────┤",
            "│ abcde │      false │",
            "└───────┴────────────┘",
        ];
        assert_eq!(table, expected.join("\n"));
    }

    /// Control characters in keys and values are escaped; other text is unchanged.
    #[test]
    fn control_characters_are_written_out() {
        assert_eq!(harmless(b"a\x1b[2J\x00\tb\n"), "a\\u{1b}[2J\\u{0}\tb\n");
        assert_eq!(harmless("Grüße".as_bytes()), "Grüße");
    }
}
