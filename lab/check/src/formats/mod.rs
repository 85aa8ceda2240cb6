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
//! | `plume` | the text format of PolySI, Plume and IsoVista, a notation of [`Format::Dbcop`] | `r(1,5,0,2)` |
//! | `textbook` | a line for each process, a notation of [`Format::Cases`] | `P1: write(x,4) -> read(y,0)` |
//!
//! Any of them may be compressed with gzip. Every error in an input becomes an [`ImportError`] with
//! line, column and what was expected, never a panic. `plume` and `textbook` share their variants
//! of `Format` with other formats, because a new variant of that public enum would break the
//! programs that match on it.
//!
//! Two workloads have no model: Kafka-style logs, and services that echo each request. A
//! `Recording` is a history together with its workload, and so can hold those too.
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
//! 2. The format's own module parses the text. For JSON and EDN, [`split`] cuts it into top-level
//!    values, and [`form`] parses each into a tree.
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
pub mod form;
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
pub mod split;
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
use crate::recording::Recording;
use detect::HEAD_BYTES;
use form::Notation;
use options::ReadPlan;

pub use detect::detect;
pub use error::{ImportError, Place};
pub use function::{Mapping, MappingError};
pub use options::{Format, Keys, OPERATIONS_MAX, Options};
pub use robustness::Robustness;

/// Passes the histories of an input to `sink` one by one.
///
/// `name` is used for a history that has no name of its own. Kafka-style logs and echo workloads
/// are refused, because they have no [`ModelKind`](crate::history::ModelKind); [`Reader`] reads
/// them.
pub fn read(
    input: impl BufRead,
    name: &str,
    options: &Options,
    sink: &mut dyn FnMut(History),
) -> Result<(), ImportError> {
    read_with(input, name, options, None, sink)
}

/// Like [`read`], but `keys` may say whether a pair `[a b]` is a key with its value, or a value by
/// itself. With `None` the meaning is inferred, which works for most histories.
pub fn read_with(
    input: impl BufRead,
    name: &str,
    options: &Options,
    keys: Option<Keys>,
    sink: &mut dyn FnMut(History),
) -> Result<(), ImportError> {
    let reader = Reader { options: options.clone(), keys, ..Reader::default() };
    // A sink cannot return an error, so the refusal is remembered until the reading has ended.
    let mut refused_format = None;
    reader.read(input, name, &mut |recording| {
        if recording.has_model() {
            sink(recording.history);
        } else {
            refused_format = Some(recording.history.format);
        }
    })?;
    if let Some(format) = refused_format {
        let expected = "operations of a model; formats::Reader reads logs and echo workloads";
        return Err(ImportError::new(format, Place::START, expected));
    }
    Ok(())
}

/// Reads the histories of all workloads, for an [`Assessment`](crate::assessment::Assessment).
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
/// let recordings = reader.read_all(text.as_bytes(), "mine")?;
/// assert_eq!(recordings[0].history.operations[0].completed, 500_000_000);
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
}

impl Reader {
    /// Reads all histories of an input into memory.
    pub fn read_all(&self, input: impl BufRead, name: &str) -> Result<Vec<Recording>, ImportError> {
        let mut all = Vec::new();
        self.read(input, name, &mut |recording| all.push(recording))?;
        Ok(all)
    }

    /// Passes the histories of an input to `sink` one by one. `name` is used for those that have
    /// none.
    pub fn read(
        &self,
        input: impl BufRead,
        name: &str,
        sink: &mut dyn FnMut(Recording),
    ) -> Result<(), ImportError> {
        // An input has up to three layers: gzip, an encoding, and the format. Each can be detected
        // only after the layer around it is removed, so the head is read again each time. A stream
        // cannot be rewound, so the head that was read is chained before the rest.
        let mut rest: Box<dyn BufRead + '_> = Box::new(input);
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
        sink: &mut dyn FnMut(Recording),
    ) -> Result<(), ImportError> {
        let options = &self.options;
        let format = match options.format {
            Some(format) => format,
            None => detect(&head)?,
        };
        let plan =
            ReadPlan { format: format.name(), options, keys: self.keys, mapping: &self.mapping };
        // Some variants of `Format` cover several notations, which the head tells apart. Test it
        // now, because `input` takes ownership of the head.
        let is_dbcop_text = format == Format::Dbcop && dbcop_text::recognizes(&head);
        let is_plume = format == Format::Dbcop && plume::recognizes(&head);
        // With `--format cases`, a text may be too damaged to be recognized as textbook notation.
        // If it is not JSON, the textbook parser still gets it, and can say what is wrong.
        let is_textbook = format == Format::Cases && !textbook::is_json(&head);
        // The parsers ask for their buffer very often. `rest` is a trait object, so without a
        // buffer of our own each of those requests would be a dynamic call.
        let input = BufReader::with_capacity(HEAD_BYTES, Cursor::new(head).chain(rest));
        // Most inputs are one history, which the parser returns. The JSON of `cases` and `dbcop`
        // may hold many, so those two parsers get the sink. The notations of `Dbcop` have only
        // reads and writes with explicit keys, so they need the options but not the rest of the
        // plan.
        match format {
            Format::Edn => events::read(input, Notation::Edn, name, &plan).map(sink),
            Format::Events => events::read(input, Notation::Json, name, &plan).map(sink),
            Format::JepsenLog => jepsen_log::read(input, name, &plan).map(sink),
            Format::Synod => lines::read(input, name, &plan).map(sink),
            Format::Cases if is_textbook => textbook::read(input, name, &plan).map(sink),
            Format::Cases => cases::read(input, name, &plan, sink),
            Format::Robustness => {
                // The model of these files is always etcd's store, so they take no options.
                let mut run = Robustness::new(name);
                run.read(input)?;
                sink(run.finish().into());
                Ok(())
            }
            Format::Dbcop if is_dbcop_text => dbcop_text::read(input, name, options).map(sink),
            Format::Dbcop if is_plume => plume::read(input, name, options).map(sink),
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

/// Reads all histories of an input into memory; for small inputs and tests.
pub fn read_all(
    input: impl BufRead,
    name: &str,
    options: &Options,
) -> Result<Vec<History>, ImportError> {
    let mut all = Vec::new();
    read(input, name, options, &mut |history| all.push(history))?;
    Ok(all)
}
