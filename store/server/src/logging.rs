//! Logging: level, format and destination by `--log-level`, `--log-format` and `--log-outputs`.
//!
//! JSON lines have etcd's field names that tools look for: `level`, `ts`, `caller`, `msg`.
//!
//! Each destination is behind a [queue](crate::log_queue), so the process must call [`flush`]
//! before it exits. After a panic or an abort, this module does that.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::Write;
use std::panic::PanicHookInfo;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use synod_member::config::{LogFormat, LogOutput, LogOutputs, Rotation};
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;

use crate::log_fields::{ConsoleFields, Cutting};
use crate::log_file::LogFile;
use crate::log_queue::{self, LogQueue};

/// How long an exiting process waits for its log to be written; then the remaining lines are lost.
const FLUSH_MAX: Duration = Duration::from_secs(2);

/// How much longer an exiting process waits until standard error takes its last error.
const LAST_ERROR_FLUSH_MAX: Duration = Duration::from_secs(10);

/// The target of a line that says why the process exits. No filter and no full queue drops it, and
/// it goes to standard error too, because the disk of a log file may be full.
pub(crate) const LAST_ERROR: &str = "synod_server::last_error";

/// The queue of standard error, once logging has started. Panics and fatal errors go there even if
/// the log goes elsewhere.
static STDERR: OnceLock<Arc<LogQueue>> = OnceLock::new();

/// Starts logging for the whole process. `SYNOD_LOG` overrides the level, with a filter such
/// as `warn,synod_node=debug`.
///
/// # Errors
/// If a thread cannot be started.
pub(crate) fn start(
    level: &str,
    format: LogFormat,
    outputs: impl Into<LogOutputs>,
) -> io::Result<()> {
    // A second start in one process (in tests) keeps the first logger.
    if STDERR.get().is_some() {
        return Ok(());
    }
    let from_environment = std::env::var("SYNOD_LOG").ok().and_then(|text| text.parse().ok());
    let filter: Targets = from_environment.or_else(|| level.parse().ok()).unwrap_or_default();
    let filter = filter.with_target(LAST_ERROR, LevelFilter::ERROR);
    let levels = filter.iter().map(|(_, level)| level).chain(filter.default_level());
    let level_max = levels.max().unwrap_or(LevelFilter::ERROR);
    let outputs = outputs.into();
    let has_colour = wants_colour(&outputs);
    let outputs = Outputs::open(outputs)?;
    let builder = tracing_subscriber::fmt()
        .with_max_level(level_max)
        .with_writer(outputs)
        .with_target(false)
        // The subscriber would print such an error to standard error, on the thread that logs.
        .log_internal_errors(false);
    // A test may have installed a subscriber already.
    let _ = match format {
        LogFormat::Json => builder.event_format(EtcdJson).finish().with(filter).try_init(),
        LogFormat::Console => {
            builder.with_ansi(has_colour).fmt_fields(ConsoleFields).finish().with(filter).try_init()
        }
    };
    queue_panic_messages();
    flush_on_abort();
    Ok(())
}

/// Waits until the queued lines are written, for at most [`FLUSH_MAX`], and longer for an error.
pub(crate) fn flush() {
    log_queue::flush(FLUSH_MAX);
    log_queue::flush_errors(LAST_ERROR_FLUSH_MAX);
}

/// Prints a line of plain text to standard error. Once logging has started, the line is queued
/// behind the log's lines.
pub(crate) fn print_error(text: &str) {
    match STDERR.get() {
        Some(queue) => queue.push_error(format!("{text}\n").as_bytes()),
        None => eprintln!("{text}"),
    }
}

/// Replaces the usual panic hook, which writes to standard error on the thread that has panicked.
fn queue_panic_messages() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        // The program's own hook exits silently if `println!` has found a closed pipe.
        if panic.payload_as_str().is_some_and(|text| text.starts_with("failed printing to stdout"))
        {
            flush();
            return usual(panic);
        }
        let thread = std::thread::current();
        let name = thread.name().unwrap_or("<unnamed>");
        print_error(&describe_panic(name, panic));
        // Only a panic of the main thread ends the process without passing another flush.
        if name == "main" {
            flush();
        }
    }));
}

/// The standard library's text for a panic.
fn describe_panic(thread: &str, panic: &PanicHookInfo<'_>) -> String {
    let backtrace = Backtrace::capture();
    let details = match backtrace.status() {
        BacktraceStatus::Captured => format!("stack backtrace:\n{backtrace}"),
        _ => "note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace"
            .to_owned(),
    };
    format!("\nthread '{thread}' {panic}\n{details}")
}

/// Flushes the log when the process aborts: for lack of memory, after a panic within a panic, or on
/// a watchdog's signal. The last lines often show the cause.
fn flush_on_abort() {
    extern "C" fn on_abort(signal: libc::c_int) {
        flush();
        // SAFETY: both calls are async-signal-safe, and take no pointers. The signal is blocked
        // until this handler returns, and then ends the process as usual.
        unsafe {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        }
    }
    // SAFETY: the handler has the required signature. It only uses atomics, the clock and `fcntl`,
    // and sleeps, which is async-signal-safe.
    unsafe { libc::signal(libc::SIGABRT, on_abort as *const () as libc::sighandler_t) };
}

/// The queues of the log's destinations.
struct Outputs {
    listed: Vec<Arc<LogQueue>>,
    /// The queue of standard error, which may also be listed.
    stderr: Arc<LogQueue>,
}

/// Queues one line.
struct LineWriter<'a> {
    outputs: &'a Outputs,
    is_last_error: bool,
}

impl Outputs {
    /// Starts a thread for standard error, and for each other destination.
    fn open(outputs: LogOutputs) -> io::Result<Outputs> {
        let stderr = LogQueue::start("stderr".to_owned(), || Box::new(io::stderr()))?;
        let stderr = STDERR.get_or_init(|| stderr);
        let mut queues = Vec::new();
        for output in outputs.all {
            queues.push(match output {
                LogOutput::Stderr => stderr.clone(),
                LogOutput::Stdout => {
                    LogQueue::start("stdout".to_owned(), || Box::new(io::stdout()))?
                }
                LogOutput::File(path) => LogQueue::start(path.display().to_string(), move || {
                    open_file(&path, outputs.rotation)
                })?,
            });
        }
        Ok(Outputs { listed: queues, stderr: stderr.clone() })
    }
}

/// Opens a log file. If that fails, prints why, and returns standard error instead.
fn open_file(path: &Path, rotation: Option<Rotation>) -> Box<dyn Write> {
    match LogFile::open(path, rotation) {
        Ok(file) => Box::new(file),
        Err(error) => {
            // `eprintln!` would panic if standard error is closed.
            let line = format!("--log-outputs: {}: {error}\n", path.display());
            let _ = io::stderr().write_all(line.as_bytes());
            Box::new(io::stderr())
        }
    }
}

impl<'a> MakeWriter<'a> for Outputs {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter { outputs: self, is_last_error: false }
    }

    fn make_writer_for(&'a self, event: &tracing::Metadata<'_>) -> LineWriter<'a> {
        LineWriter { outputs: self, is_last_error: event.target() == LAST_ERROR }
    }
}

impl Write for LineWriter<'_> {
    /// The subscriber passes each line in one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let Outputs { listed, stderr } = self.outputs;
        if self.is_last_error {
            stderr.push_error(line);
        }
        for queue in listed {
            let has_line = self.is_last_error && Arc::ptr_eq(queue, stderr);
            if !has_line {
                queue.push(line);
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether to use colours: only if every destination is a terminal, and not with `NO_COLOR`
/// (<https://no-color.org>).
fn wants_colour(outputs: &LogOutputs) -> bool {
    use std::io::IsTerminal;
    let is_terminal = |output: &LogOutput| match output {
        LogOutput::Stderr => io::stderr().is_terminal(),
        LogOutput::Stdout => io::stdout().is_terminal(),
        LogOutput::File(_) => false,
    };
    std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
        && outputs.all.iter().all(is_terminal)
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
        event.record(&mut Cutting(&mut fields));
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
