//! The YAML file of `--server`: how to start a node, when it is ready, its client, and the user's
//! own faults. `docs/reference/test-servers.md` describes the keys for users.
//!
//! Such a file is often pasted from a web page, so the parser forgives invisible characters. It
//! refuses unknown keys, because a mistyped `fatal-log` would let a run pass unchecked.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Deserializer};

use super::log_pattern::{LogPattern, is_folded, without_colors};
use super::text_file;
use crate::schedule::FaultKind;

/// The most client processes for one node of `synod test --server`. Further clients share these
/// processes.
pub(super) const CLIENT_PROCESSES_MAX: usize = 32;

/// The size of the file for `synod test --server`.
const SERVER_FILE_BYTES_MAX: u64 = 64 << 10;

/// The most nodes of `synod test --server`.
pub(super) const SERVERS_MAX: usize = 100;

/// The contents of a server file. Each field but `directory` is a key, with `-` in place of `_`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct ServerFile {
    /// The shell command that runs one node in the foreground.
    pub(super) start: String,
    /// The shell command that runs one client process: a program that takes the test's requests,
    /// and passes them on to the server.
    pub(super) client: String,
    /// The node is ready when it listens on this TCP port. All given `ready-` keys must hold.
    #[serde(default, deserialize_with = "port")]
    pub(super) ready_port: Option<NonZeroU16>,
    /// The node is ready when it has printed a line that contains this text.
    pub(super) ready_log: Option<String>,
    /// The node is ready when this shell command succeeds.
    pub(super) ready_command: Option<String>,
    /// The form of one node's entry in `$PEERS`, the environment variable that lists all nodes for
    /// the commands. An example is `$NODE=$ADDRESS:7000`; the default is `$ADDRESS`.
    pub(super) peer: Option<String>,
    /// The default of `--workload`.
    pub(super) workload: Option<String>,
    /// The default of `--node-count`.
    #[serde(default, deserialize_with = "nodes")]
    pub(super) nodes: Option<usize>,
    /// The server may exit by itself, and expects to be restarted. Such an exit then causes a
    /// warning instead of counting as a crash.
    #[serde(default)]
    pub(super) may_exit: bool,
    /// The most client processes for one node, for a client that is expensive or cannot run twice.
    /// `None` means `CLIENT_PROCESSES_MAX`.
    #[serde(default, deserialize_with = "client_processes")]
    pub(super) client_processes: Option<usize>,
    /// A line of a server's log that matches this makes the run invalid.
    pub(super) fatal_log: Option<LogPattern>,
    /// The user's own faults, by their names.
    #[serde(default)]
    pub(super) faults: BTreeMap<String, FaultCommands>,
    /// The path of the file's directory, which commands get as `$HERE`. It is absolute, because
    /// `start` runs in the node's own directory.
    #[serde(skip)]
    pub(super) directory: PathBuf,
}

fn port<'de, D: Deserializer<'de>>(value: D) -> Result<Option<NonZeroU16>, D::Error> {
    number(value, "ready-port", "a port from 1 to 65535")
}

fn nodes<'de, D: Deserializer<'de>>(value: D) -> Result<Option<usize>, D::Error> {
    number(value, "nodes", "a whole number")
}

fn client_processes<'de, D: Deserializer<'de>>(value: D) -> Result<Option<usize>, D::Error> {
    number(value, "client-processes", "a whole number")
}

/// Reads the number under `key`, with or without the quotes that a template may add.
fn number<'de, D: Deserializer<'de>, T: FromStr>(
    value: D,
    key: &str,
    expected: &str,
) -> Result<Option<T>, D::Error> {
    let Some(text) = Option::<String>::deserialize(value)? else { return Ok(None) };
    let refusal =
        |_| serde::de::Error::custom(format!("the field {key} is {text:?}; give {expected}"));
    text.trim().parse().map(Some).map_err(refusal)
}

/// A fault of the user's own.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FaultCommands {
    /// The shell command that starts the fault.
    pub(super) run: String,
    /// The shell command that runs when the fault's time is over.
    pub(super) undo: Option<String>,
    /// The node that the fault hits, such as `busiest`, `n1` or `all`. `None` means a random node.
    pub(super) target: Option<String>,
    /// The server is killed before `run`, and started again when the fault ends.
    #[serde(default)]
    pub(super) stop: bool,
}

impl ServerFile {
    /// All its shell commands, which are searched for the environment variables that a run uses.
    pub(super) fn commands(&self) -> Vec<&str> {
        let mut commands = vec![self.start.as_str(), self.client.as_str()];
        commands.extend(self.ready_command.as_deref());
        for fault in self.faults.values() {
            commands.push(&fault.run);
            commands.extend(fault.undo.as_deref());
        }
        commands
    }

    /// Whether a line of a server's log matches `fatal-log`.
    pub(super) fn is_fatal(&self, line: &str) -> bool {
        self.fatal_log.as_ref().is_some_and(|pattern| pattern.matches(line))
    }

    /// Whether a line of a server's log contains `ready-log`. The line is also searched without the
    /// escape sequences of terminal colors, which may interrupt the text.
    pub(super) fn announces_readiness(&self, line: &str) -> bool {
        let Some(text) = &self.ready_log else { return false };
        // A YAML block ends with a newline, which no log line has, so the text is trimmed.
        line.contains(text.trim()) || without_colors(line).contains(text.trim())
    }

    /// Reads and validates the file at `path`.
    pub(super) fn read(path: &Path) -> Result<ServerFile> {
        let mut bytes = Vec::new();
        // One byte more than the limit shows that the file is too large.
        File::open(path)
            .and_then(|file| file.take(SERVER_FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .with_context(|| format!("cannot read --server {}", path.display()))?;
        let mut file =
            ServerFile::parse(&bytes).with_context(|| format!("--server {}", path.display()))?;
        file.directory = std::path::absolute(path)?;
        file.directory.pop();
        Ok(file)
    }

    fn parse(bytes: &[u8]) -> Result<ServerFile> {
        let text = clean_text(bytes)?;
        // Without a snippet of the file, the message is one line, to which `explain` can append.
        let options = serde_saphyr::options! { with_snippet: false };
        let file: ServerFile = serde_saphyr::from_str_with_options(&text, options)
            .map_err(|error| explain(&error.to_string()))?;
        file.validate(&text)?;
        Ok(file)
    }

    /// Refuses values that YAML accepts, but that no test can use. `text` is the whole file.
    fn validate(&self, text: &str) -> Result<()> {
        ensure!(!self.start.trim().is_empty(), "start is empty; give the command that runs a node");
        ensure!(
            !self.client.trim().is_empty(),
            "client is empty; give the command that runs the client"
        );
        ensure!(
            self.ready_port.is_some() || self.ready_log.is_some() || self.ready_command.is_some(),
            "it does not say when a node is ready; add ready-port, ready-log or ready-command"
        );
        ensure!(
            self.nodes.is_none_or(|nodes| (1..=SERVERS_MAX).contains(&nodes)),
            "nodes must be from 1 to {SERVERS_MAX}"
        );
        ensure!(
            self.client_processes.is_none_or(|count| (1..=CLIENT_PROCESSES_MAX).contains(&count)),
            "client-processes must be from 1 to {CLIENT_PROCESSES_MAX}"
        );
        // Without `|`, YAML joins the lines `PANIC` and `TRAP` into the pattern `PANIC TRAP`, which
        // matches neither. The parsed value does not show that, so the text is inspected.
        ensure!(
            !is_folded(text),
            "YAML joins the lines of fatal-log into one pattern; write `fatal-log: |`, and one pattern on each line below it"
        );
        for (name, fault) in &self.faults {
            // The name must be usable in `--nemesis` and in a schedule. It parses as `Command` only
            // if it is a plain word that has no built-in meaning there.
            ensure!(
                matches!(name.parse(), Ok(FaultKind::Command(_))),
                "a fault cannot be named {name:?}; use letters, digits, - and _, and not the name of a built-in fault"
            );
            ensure!(
                !fault.run.trim().is_empty(),
                "run of the fault {name} is empty; give a command"
            );
        }
        Ok(())
    }
}

/// The text of a server file, without the invisible characters that editors and web pages add.
fn clean_text(bytes: &[u8]) -> Result<String> {
    const EXPECTED: &str = "expected a YAML file with the keys start, ready-port and client";
    let limit = SERVER_FILE_BYTES_MAX;
    ensure!(bytes.len() as u64 <= limit, "it is larger than {} KiB; {EXPECTED}", limit >> 10);
    let text = match text_file::read(bytes) {
        // Without a byte-order mark, UTF-16 passes as UTF-8, but has zero bytes.
        Ok(text) if !text.contains('\0') => text,
        _ => bail!("it is not text in UTF-8; {EXPECTED}"),
    };
    // Turn no-break spaces into the spaces that they look like.
    let text = text.replace('\u{a0}', " ");
    ensure!(!text.trim().is_empty(), "it is empty; {EXPECTED}");
    // Each line loses its trailing white space. A backslash continues a shell command on the next
    // line only if no space follows it.
    Ok(text.lines().flat_map(|line| [line.trim_end(), "\n"]).collect())
}

/// The YAML library's message, with advice for the writer of the file.
fn explain(message: &str) -> anyhow::Error {
    // The message about a duplicate key ends with advice on the library's options, which the writer
    // of the file cannot set. That advice is cut off.
    if let Some((duplicate_key, _)) = message.split_once(", set DuplicateKeyPolicy") {
        return anyhow::anyhow!("{duplicate_key}");
    }
    // A message about a missing or unknown field says what to do already. So do the errors of
    // `LogPattern` about `fatal-log`, which contain the word "field" too.
    if message.contains("field") {
        return anyhow::anyhow!("{message}");
    }
    if message.contains("bool") {
        return anyhow::anyhow!("{message}; may-exit and stop take true or false, without quotes");
    }
    // Any other message is probably about the syntax of YAML, which a shell command easily breaks.
    anyhow::anyhow!(
        "{message}; a command with quotes or colons goes on its own line below `start: |`, indented with spaces"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fatal_log(value: &str) -> Result<LogPattern> {
        let text = format!("start: a\nfatal-log: {value}\nclient: b\nready-port: 1");
        Ok(ServerFile::parse(text.as_bytes())?.fatal_log.unwrap())
    }

    #[test]
    fn a_number_may_have_quotes() {
        let parse = |port: &str| {
            let text = format!("start: a\nclient: b\nnodes: '3'\nready-port: {port}");
            ServerFile::parse(text.as_bytes())
        };
        for port in ["7000", "\"7000\"", "'7000'"] {
            let file = parse(port).unwrap();
            assert_eq!((file.ready_port, file.nodes), (NonZeroU16::new(7000), Some(3)));
        }
        for port in ["0", "70000", "\"$PORT\""] {
            let error = parse(port).unwrap_err().to_string();
            assert!(error.contains("ready-port") && !error.contains("start: |"), "{error}");
        }
    }

    /// The flag `x` joins only the lines on which it is in effect.
    #[test]
    fn a_verbose_pattern_leaves_other_lines_apart() {
        for value in [
            "|\n  PANIC\n  (?x)TRAP",
            "|\n  PANIC\n  (?x) TR # a comment\n  AP",
            "|\n  (?x: TRAP )\n  PANIC",
            "|\n  (?x:\n    PANIC\n    | TRAP\n  )",
        ] {
            let pattern = fatal_log(value).unwrap();
            assert!(pattern.matches("PANIC") && pattern.matches("TRAP"), "{value}");
            assert!(!pattern.matches("TR AP"), "{value}");
        }
        assert!(fatal_log(">\n  (?x: TRAP )\n  PANIC").is_err());
    }

    /// Every way to write several patterns finds each of them, also in color, or is refused.
    #[test]
    fn no_fatal_pattern_is_ignored() {
        for value in [
            "^PANIC|bad sum$",
            "|\n  ^PANIC\n\n  bad sum$",
            "\n  - ^PANIC\n  - bad sum$",
            "['^PANIC', 'bad sum$', 500]",
            ">\n  ^PANIC|bad sum$",
            "|\n  (?x) ^PANIC\n  | bad\\ sum$",
        ] {
            let pattern = fatal_log(value).unwrap();
            for line in ["PANIC", "a bad sum", "\x1b[1;31mPANIC", "bad \x1b[31msum\x1b(B\x1b[m"] {
                assert!(pattern.matches(line), "{value}: {line:?}");
            }
            assert!(!pattern.matches("no PANIC\x1b"), "{value}");
        }
        // These are refused: two forms whose lines YAML joins, an empty list, and a pattern that
        // YAML reads as a map because of its colon.
        for value in [">\n  PANIC\n  bad sum", "\n  PANIC\n  bad sum", "[]", "\n  - TRAP: a"] {
            assert!(fatal_log(value).unwrap_err().to_string().contains("fatal-log"), "{value}");
        }
    }
}
