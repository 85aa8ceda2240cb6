//! Cuts the fields of log lines. Clients choose names, keys and URLs, and a request of 2 kB with
//! gzip can have megabytes of them. Both formats read every field through [`Cutting`], so no
//! statement that logs has to think of that.

use std::fmt::{self, Write};

use tracing::field::{Field, Visit};
use tracing_subscriber::field::{RecordFields, VisitOutput};
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultVisitor, Writer};

/// Bytes of a field in a log line; a longer one is cut.
const FIELD_BYTES_MAX: usize = 1024;

/// Bytes of a log line's message, and of a field in which the member explains an error; a longer one
/// is cut.
const EXPLANATION_BYTES_MAX: usize = 16 << 10;

/// What follows a text that was cut.
const CUT_MARK: &str = "... (cut)";

/// Passes fields on to another visitor, cut to their limit.
pub(crate) struct Cutting<'a>(pub(crate) &'a mut dyn Visit);

/// The beginning of a text. Writing fails once it is full, which ends the formatting.
struct Beginning {
    text: String,
    /// The bytes that may still be added.
    room: usize,
}

impl Write for Beginning {
    fn write_str(&mut self, piece: &str) -> fmt::Result {
        for letter in piece.chars() {
            // A letter counts as it is written, which may be as an escape sequence.
            let is_plain = letter == ' ' || letter.is_ascii_graphic() || letter.is_alphanumeric();
            let bytes = if is_plain { letter.len_utf8() } else { letter.escape_unicode().len() };
            self.room = self.room.checked_sub(bytes).ok_or(fmt::Error)?;
            self.text.push(letter);
        }
        Ok(())
    }
}

fn cut(field: &Field, value: fmt::Arguments<'_>) -> String {
    let room = match field.name() {
        "message" | "error" | "remedy" | "differs" => EXPLANATION_BYTES_MAX,
        _ => FIELD_BYTES_MAX,
    };
    let mut beginning = Beginning { text: String::new(), room };
    if beginning.write_fmt(value).is_err() {
        beginning.text.push_str(CUT_MARK);
    }
    beginning.text
}

impl Visit for Cutting<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let text = cut(field, format_args!("{value:?}"));
        self.0.record_debug(field, &format_args!("{text}"));
    }
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.record_str(field, &cut(field, format_args!("{value}")));
    }
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.record_u64(field, value);
    }
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.record_i64(field, value);
    }
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.record_bool(field, value);
    }
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.0.record_f64(field, value);
    }
}

/// The fields of `--log-format=console`.
pub(crate) struct ConsoleFields;

impl<'writer> FormatFields<'writer> for ConsoleFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut visitor = DefaultVisitor::new(writer, true);
        fields.record(&mut Cutting(&mut visitor));
        visitor.finish()
    }
}
