//! Logging: level, format and destination by `--log-level`, `--log-format` and `--log-outputs`.
//!
//! JSON lines have etcd's field names that tools look for: `level`, `ts`, `caller`, `msg`.

use std::sync::{Arc, Mutex, PoisonError};
use std::{fmt, io};

use synod_member::config::{LogFormat, LogOutput, LogOutputs};
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;

use crate::log_file::LogFile;
use crate::log_filter::LogFilter;

/// Starts logging for the whole process. `SYNOD_LOG` overrides the level, in `tracing`'s syntax.
pub(crate) fn start(level: &str, format: LogFormat, outputs: impl Into<LogOutputs>) {
    let from_environment = std::env::var("SYNOD_LOG").ok().and_then(|text| LogFilter::parse(&text));
    let filter = from_environment.or_else(|| LogFilter::parse(level)).unwrap_or_default();
    let level_max = filter.level_max();
    let filter = filter_fn(move |event| filter.enables(event)).with_max_level_hint(level_max);
    let outputs = Outputs::open(outputs.into());
    let has_colour = wants_colour(&outputs);
    let writer = move || outputs.clone();
    let builder = tracing_subscriber::fmt()
        .with_max_level(level_max)
        .with_writer(writer)
        .with_target(false)
        // If the reader of the log is gone, reporting that to the same place would panic in the
        // thread that logs.
        .log_internal_errors(false);
    // A second start in one process (in tests) keeps the first logger.
    let _ = match format {
        LogFormat::Json => builder.event_format(EtcdJson).finish().with(filter).try_init(),
        LogFormat::Console => builder.with_ansi(has_colour).finish().with(filter).try_init(),
    };
}

/// The open destinations.
#[derive(Clone)]
struct Outputs(Arc<Vec<Output>>);

enum Output {
    Stderr,
    Stdout,
    File(Box<Mutex<LogFile>>),
}

impl Outputs {
    /// Opens the destinations. If a file cannot be opened, prints why and logs to standard error
    /// instead.
    fn open(outputs: LogOutputs) -> Outputs {
        let open = |output: LogOutput| match output {
            LogOutput::Stderr => Output::Stderr,
            LogOutput::Stdout => Output::Stdout,
            LogOutput::File(path) => match LogFile::open(&path, outputs.rotation) {
                Ok(file) => Output::File(Box::new(Mutex::new(file))),
                Err(error) => {
                    eprintln!("--log-outputs: {}: {error}", path.display());
                    Output::Stderr
                }
            },
        };
        Outputs(Arc::new(outputs.all.into_iter().map(open).collect()))
    }
}

impl io::Write for Outputs {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        for output in self.0.iter() {
            // Ignore errors, so that the other destinations still get the line.
            let _ = match output {
                Output::Stderr => io::stderr().write_all(line),
                Output::Stdout => io::stdout().write_all(line),
                Output::File(file) => {
                    file.lock().unwrap_or_else(PoisonError::into_inner).write_all(line)
                }
            };
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether to use colours: only if every destination is a terminal, and not with `NO_COLOR`
/// (<https://no-color.org>).
fn wants_colour(outputs: &Outputs) -> bool {
    use std::io::IsTerminal;
    let is_terminal = |output: &Output| match output {
        Output::Stderr => io::stderr().is_terminal(),
        Output::Stdout => io::stdout().is_terminal(),
        Output::File(_) => false,
    };
    std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
        && outputs.0.iter().all(is_terminal)
}

/// One flat JSON object per line, with etcd's field names.
struct EtcdJson;

impl<S, N> FormatEvent<S, N> for EtcdJson
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut now = String::new();
        SystemTime.format_time(&mut Writer::new(&mut now))?;
        let level = event.metadata().level().as_str().to_lowercase();
        let mut fields = Fields { message: String::new(), rest: serde_json::Map::new() };
        event.record(&mut fields);
        let level = serde_json::Value::from(level);
        let now = serde_json::Value::from(now);
        write!(
            writer,
            "{{\"level\":{level},\"ts\":{now},\"caller\":{},\"msg\":{}",
            serde_json::Value::from(caller(event.metadata())),
            serde_json::Value::from(fields.message)
        )?;
        for (name, value) in fields.rest {
            write!(writer, ",{}:{value}", serde_json::Value::from(name))?;
        }
        writeln!(writer, "}}")
    }
}

/// The source location of an event, as `directory/file.rs:line` with only the last directory.
fn caller(metadata: &tracing::Metadata<'_>) -> String {
    let file = metadata.file().unwrap_or_default();
    let from = file.rmatch_indices(['/', '\\']).nth(1).map_or(0, |(at, _)| at + 1);
    format!("{}:{}", &file[from..], metadata.line().unwrap_or_default())
}

/// Collects an event's message and its other fields for a JSON line.
struct Fields {
    message: String,
    rest: serde_json::Map<String, serde_json::Value>,
}

impl Fields {
    fn put(&mut self, field: &Field, value: impl Into<serde_json::Value>) {
        // etcd writes field names with hyphens.
        self.rest.insert(field.name().replace('_', "-"), value.into());
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.message = format!("{value:?}");
        } else {
            self.put(field, format!("{value:?}"));
        }
    }
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            value.clone_into(&mut self.message);
        } else {
            self.put(field, value);
        }
    }
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value);
    }
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value);
    }
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value);
    }
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value);
    }
}
