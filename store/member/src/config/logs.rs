//! The flags for diagnostic logging: `--log-...` and `--enable-log-rotation`.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;
use synod_front::flag_values::ConfigError;

use super::values::{Values, one_of};

/// The settings of diagnostic logging.
#[derive(Clone, Debug)]
pub struct Logging {
    /// The lowest level that is logged, as tracing names it.
    pub level: &'static str,
    /// The format of log lines.
    pub format: LogFormat,
    /// The destination of log lines.
    pub outputs: LogOutputs,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    /// Human-readable.
    Console,
}

/// A destination of log lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOutput {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// A file, to which lines are appended.
    File(PathBuf),
}

/// The destinations of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogOutputs {
    /// Each line is written to all of these destinations.
    pub all: Vec<LogOutput>,
    /// When to begin a new file.
    pub rotation: Option<Rotation>,
}

impl From<LogOutput> for LogOutputs {
    fn from(output: LogOutput) -> LogOutputs {
        LogOutputs { all: vec![output], rotation: None }
    }
}

/// When to begin a new log file, and how many old ones to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// The size at which a file is rotated, in bytes.
    pub bytes_max: u64,
    /// Rotated files older than this are deleted; `None` for no limit.
    pub age_max: Option<Duration>,
    /// The number of rotated files to keep; `None` for no limit.
    pub files_max: Option<usize>,
}

const OUTPUTS: &str = "log-outputs";
const ROTATION: &str = "log-rotation-config-json";

impl Logging {
    /// Reads the flags.
    ///
    /// # Errors
    /// For the first invalid value.
    pub(super) fn read(values: &Values) -> Result<Logging, ConfigError> {
        let level = match values.get("log-level") {
            "debug" => "debug",
            "info" => "info",
            "warn" => "warn",
            "error" | "dpanic" | "panic" | "fatal" => "error",
            other => {
                return Err(one_of("log-level", other, "debug, info, warn, error, panic or fatal"));
            }
        };
        let format = match values.get("log-format") {
            "json" => LogFormat::Json,
            "console" => LogFormat::Console,
            other => return Err(one_of("log-format", other, "json or console")),
        };
        Ok(Logging { level, format, outputs: outputs(values)? })
    }
}

/// Reads `--log-outputs` and the rotation flags. A destination that is listed twice is used once.
fn outputs(values: &Values) -> Result<LogOutputs, ConfigError> {
    let wrong = |why: &str| {
        ConfigError::new(format!(
            "--{OUTPUTS}={}: {why}; expected stderr, stdout or files, separated by commas",
            values.get(OUTPUTS)
        ))
    };
    let words = values.get(OUTPUTS).split(',').map(str::trim).filter(|word| !word.is_empty());
    let mut all = Vec::new();
    for word in words {
        let output = match word {
            "default" | "stderr" => LogOutput::Stderr,
            "stdout" => LogOutput::Stdout,
            path => LogOutput::File(path.into()),
        };
        if !all.contains(&output) {
            all.push(output);
        }
    }
    if all.is_empty() {
        return Err(wrong("no destination is listed"));
    }
    let rotates = values.boolean("enable-log-rotation")?;
    let files = all.iter().filter(|output| matches!(output, LogOutput::File(_))).count();
    if rotates && files != 1 {
        return Err(wrong("--enable-log-rotation needs exactly one file"));
    }
    let rotation = if rotates { Some(rotation(values.get(ROTATION))?) } else { None };
    Ok(LogOutputs { all, rotation })
}

/// Parses the value of `--log-rotation-config-json`. A missing key counts as zero.
fn rotation(text: &str) -> Result<Rotation, ConfigError> {
    let wrong = |why: &str| {
        ConfigError::new(format!(
            "--{ROTATION}={text}: {why}; expected {{\"maxsize\": MEGABYTES, \"maxage\": DAYS, \
             \"maxbackups\": NUMBER}}"
        ))
    };
    let read: Value = serde_json::from_str(text).map_err(|error| wrong(&error.to_string()))?;
    let Value::Object(keys) = read else { return Err(wrong("not a JSON object")) };
    let number = |key: &str| match keys.get(key) {
        None => Ok(0),
        Some(value) => {
            value.as_u64().ok_or_else(|| wrong(&format!("{key} is not a non-negative integer")))
        }
    };
    let megabytes = number("maxsize")?;
    let days = number("maxage")?;
    let files = number("maxbackups")?;
    // A size of zero means the default, as in etcd. The upper bounds prevent overflow.
    let megabytes = if megabytes == 0 { 100 } else { megabytes.min(1 << 20) };
    Ok(Rotation {
        bytes_max: megabytes << 20,
        age_max: (days > 0).then(|| Duration::from_secs(days.min(36_500) * 24 * 3600)),
        files_max: (files > 0).then_some(files.min(1 << 20) as usize),
    })
}
