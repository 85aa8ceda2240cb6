//! Importers: histories in our own format and those of other tools, detected by content.
//!
//! | name | format | example of its content |
//! |---|---|---|
//! | `edn` | Jepsen, Knossos, Elle and Porcupine's key-value logs: event maps in EDN | `{:process 0, :type :invoke, :f :read, :value nil}` |
//! | `events` | the same events in JSON, as elle-cli takes them | `{"type":"invoke","f":"txn","value":[["r","x",null]],"process":0}` |
//! | `jepsen-log` | Jepsen's text log, and its `history.txt` | `INFO  jepsen.util - 0 :invoke :read nil` |
//! | `synod` | our JSON lines, one operation each (`docs/reference/history-format.md`) | `{"process":0,"f":"write","key":"x","value":4,"start":0,"end":10}` |
//! | `cases` | objects that hold a whole history each, perhaps many in a file | `{"id":0,"initial_value":0,"ops":[..]}` |
//! | `robustness` | etcd robustness' `operations.json` and `watch.json` | `{"ClientId":1,"Input":{..},"Call":5,"Output":{..},"Return":9}` |
//! | `dbcop` | dbcop's sessions of transactions | `{"params":{..},"data":[[{"events":[..],"success":true}]]}` |
//! | `plume` | the text format of PolySI, Plume and IsoVista | `r(1,5,0,2)` |
//! | `textbook` | a line for each process | `P1: write(x,4) -> read(y,0)` |
//!
//! Any of them may be compressed with gzip. Every error in an input becomes an [`ImportError`] with
//! line, column and what was expected, never a panic.
//!
//! An *event* is the invocation or the completion of an operation, and its *function* is what it
//! does, such as `read`. Jepsen writes events in *EDN*, Clojure's notation for data. A *form* is a
//! parsed JSON or EDN value. A *raw* value still has the structure of its text. A history is
//! *keyed* if its values are `[key value]`. Times are converted to integers, called *ticks*.
//!
//! An input passes through these stages:
//!
//! 1. `gzip` and `encoding` turn it into UTF-8 text, and `detect` finds its format from its *head*,
//!    which is its first bytes.
//! 2. The format's own module parses the text. For JSON and EDN, `split` cuts it into top-level
//!    values, and `form` parses each into a tree.
//! 3. Most formats do not say what their values mean: `[7 1]` may be a key with a value, or a set.
//!    So the values are kept `raw` while a `survey` looks at all of them. One `interpretation` then
//!    converts them to calls and replies.
//! 4. The [`Builder`](crate::builder::Builder) makes the history, and warns of its anomalies.
//!
//! The text is streamed, so memory is needed only for the operations, of which there are at most
//! [`OPERATIONS_MAX`], and for the top-level values that are being parsed.

mod accesses;
mod cases;
mod chunked;
mod dbcop;
mod dbcop_text;
mod detect;
mod drains;
mod encoding;
mod error;
mod etcd_lines;
mod events;
mod fields;
mod form;
mod function;
mod gzip;
mod initial;
mod interpretation;
mod jepsen_log;
mod late;
mod late_versions;
mod lines;
mod logs;
mod numbers;
mod options;
mod pipeline;
mod plume;
mod raw;
mod replay;
mod replies;
mod robustness;
mod script;
mod sessions;
mod skipped;
mod split;
mod stamp_field;
mod stamped;
mod survey;
mod textbook;
mod textbook_cursor;
mod textbook_marks;
mod textbook_operation;
mod textbook_parser;
mod times;
mod values;

use std::io::{BufRead, BufReader, Cursor, Read};

use crate::history::History;
use detect::HEAD_BYTES;
use form::Notation;
use options::ReadPlan;

pub use detect::detect;
pub use error::{ImportError, Place};
pub use function::{Mapping, MappingError};
pub use options::{Format, Keys, OPERATIONS_MAX, Options};
pub use robustness::Robustness;

/// Reads histories from text.
///
/// In this example, the input calls its writes `store`. Its times have fractions, so they are
/// multiplied by 10^9 to become integers.
///
/// ```
/// use synod_check::formats::Reader;
///
/// let mut reader = Reader::default();
/// reader.mapping.insert("store", "write")?;
/// let text = r#"{"process":0,"f":"store","value":1,"start":0.25,"end":0.5}"#;
/// let histories = reader.read_all(text.as_bytes(), "mine")?;
/// assert_eq!(histories[0].operations[0].completed, 500_000_000);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Reader {
    /// The format, the model and the initial value, where they are known.
    pub options: Options,
    /// The meaning of a pair `[a b]`, if the history does not show it.
    pub keys: Option<Keys>,
    /// The user's names for operations.
    pub mapping: Mapping,
    /// The number of threads that may parse. With `None` it is the number of cores.
    pub threads: Option<usize>,
}

impl Reader {
    /// A reader with these options, which infers the meaning of pairs and has no names of the
    /// user's.
    pub fn new(options: Options) -> Reader {
        Reader { options, ..Reader::default() }
    }

    /// Reads all histories of an input into memory.
    pub fn read_all(&self, input: impl BufRead, name: &str) -> Result<Vec<History>, ImportError> {
        let mut all = Vec::new();
        self.read(input, name, &mut |history| all.push(history))?;
        Ok(all)
    }

    /// Passes the histories of an input to `sink` one by one. `name` is used for those that have
    /// none.
    pub fn read(
        &self,
        input: impl BufRead,
        name: &str,
        sink: &mut dyn FnMut(History),
    ) -> Result<(), ImportError> {
        self.read_boxed(Box::new(input), name, sink)
    }

    /// This is not generic, so the parsers are compiled once, and optimized as this crate is.
    /// Otherwise they would be compiled with the caller, which may be optimized for size.
    fn read_boxed<'a>(
        &self,
        mut rest: Box<dyn BufRead + 'a>,
        name: &str,
        sink: &mut dyn FnMut(History),
    ) -> Result<(), ImportError> {
        // An input has up to three layers: gzip, an encoding, and the format. Each can be detected
        // only after the layer around it is removed, so the head is read again each time. A stream
        // cannot be rewound, so the head that was read is chained before the rest.
        let mut head = read_head(&mut rest)?;
        if gzip::recognizes(&head) {
            rest = Box::new(gzip::decompressed(Cursor::new(head).chain(rest)));
            head = read_head(&mut rest)?;
        }
        let mut text = encoding::decoded(Cursor::new(head).chain(rest));
        head = read_head(&mut text)?;
        self.read_text(head, text, name, sink)
    }

    /// Reads the histories of a text in UTF-8, whose beginning is `head`.
    fn read_text(
        &self,
        head: Vec<u8>,
        rest: impl Read,
        name: &str,
        sink: &mut dyn FnMut(History),
    ) -> Result<(), ImportError> {
        // Such a text would be one line, of which a comment or the first event hides the rest.
        if head.trim_ascii_end().contains(&b'\r') && !head.contains(&b'\n') {
            let expected = "lines that end with a line feed, but found only carriage returns";
            return Err(ImportError::new("unknown", Place::START, expected));
        }
        let options = &self.options;
        let format = match options.format {
            Some(format) => format,
            None => detect(&head)?,
        };
        let plan = ReadPlan {
            format: format.name(),
            options,
            keys: self.keys,
            mapping: &self.mapping,
            threads: self.threads,
        };
        // dbcop has two notations. Test the head now, because `input` takes ownership of it.
        let is_dbcop_text = format == Format::Dbcop && dbcop_text::recognizes(&head);
        // The parsers ask for their buffer very often. `rest` is a trait object, so without a
        // buffer of our own each of those requests would be a dynamic call.
        let input = BufReader::with_capacity(HEAD_BYTES, Cursor::new(head).chain(rest));
        // Most inputs are one history, which the parser returns. The JSON of `cases` and `dbcop`
        // may hold many, so those two parsers get the sink. dbcop and Plume have only reads and
        // writes with explicit keys, so they need the options but not the rest of the plan.
        match format {
            Format::Edn => events::read(input, Notation::Edn, name, &plan).map(sink),
            Format::Events => events::read(input, Notation::Json, name, &plan).map(sink),
            Format::JepsenLog => jepsen_log::read(input, name, &plan).map(sink),
            Format::Synod => lines::read(input, name, &plan).map(sink),
            Format::Textbook => textbook::read(input, name, &plan).map(sink),
            Format::Cases => cases::read(input, name, &plan, sink),
            Format::Robustness => {
                // The model of these files is always etcd's store, so they take no options.
                let mut run = Robustness::new(name);
                run.read(input)?;
                sink(run.finish());
                Ok(())
            }
            Format::Dbcop if is_dbcop_text => dbcop_text::read(input, name, options).map(sink),
            Format::Plume => plume::read(input, name, options).map(sink),
            Format::Dbcop => dbcop::read(input, name, options, sink),
        }
    }
}

/// Reads the beginning of an input, which shows its encoding and its format.
fn read_head(input: impl Read) -> Result<Vec<u8>, ImportError> {
    let mut head = Vec::new();
    let read = input.take(HEAD_BYTES as u64).read_to_end(&mut head);
    // An error names the format of its input, which has not been detected yet.
    read.map_err(|error| ImportError::unreadable("unknown", Place::START, &error))?;
    Ok(head)
}
