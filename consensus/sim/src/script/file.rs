//! Golden trace files: reading, replaying, comparing, updating.
//!
//! A golden trace is a script with its expected output. Each block has commands, a line `---`, and
//! the effects up to the next empty line.

use std::fmt::Write as _;
use std::path::Path;

use synod_core::{Order, ProtocolType};

use super::command::Runner;
use super::line::ScriptError;

/// Replays a script and returns its text with the actual effects.
///
/// # Errors
/// [`ScriptError`] with line and column if the script is malformed, refers to something that does
/// not exist, or violates a property.
pub fn replay(
    text: &str,
    protocol: &'static ProtocolType,
    order: Order,
) -> Result<String, ScriptError> {
    replay_with_hash(text, Runner::new(protocol, order)).map(|(result, _)| result)
}

/// As [`replay`], but uses the given runner, and also returns the digest of all effects.
///
/// # Errors
/// As [`replay`].
pub fn replay_with_hash(text: &str, mut runner: Runner) -> Result<(String, u64), ScriptError> {
    let mut result = String::new();
    let mut effects = String::new();
    let mut in_effects = false;
    let mut commands = 0;
    for (number, line) in text.lines().enumerate() {
        if in_effects {
            // Old effects end with the first blank line.
            in_effects = !line.is_empty();
            if in_effects {
                continue;
            }
        }
        if line == "---" {
            finish_block(&mut result, &mut effects, &mut commands);
            in_effects = true;
            continue;
        }
        if line.is_empty() && commands > 0 {
            finish_block(&mut result, &mut effects, &mut commands);
        }
        if !line.is_empty() && !line.starts_with('#') {
            runner.line(number + 1, line, &mut effects)?;
            commands += 1;
        }
        let _ = writeln!(result, "{line}");
    }
    if commands > 0 {
        finish_block(&mut result, &mut effects, &mut commands);
    }
    Ok((result, runner.hash()))
}

/// A script without its effects: comments, commands, and an empty line after each block.
#[must_use]
pub fn plain(text: &str) -> String {
    let mut result = String::new();
    let mut in_effects = false;
    for line in text.lines() {
        if line == "---" {
            in_effects = true;
        } else if line.is_empty() {
            in_effects = false;
        }
        if !in_effects {
            let _ = writeln!(result, "{line}");
        }
    }
    result
}

/// Ends a block of commands: appends the separator and the block's effects to `result`.
fn finish_block(result: &mut String, effects: &mut String, commands: &mut usize) {
    result.push_str("---\n");
    result.push_str(effects);
    effects.clear();
    *commands = 0;
}

/// Replays a golden file and compares the effects; with `SYNOD_UPDATE=1` it updates the file.
///
/// # Panics
/// If the file cannot be read, is malformed, or the effects differ: this is a test.
#[expect(clippy::disallowed_methods, reason = "golden files are read and written by tests alone")]
pub fn check_file(path: &Path, protocol: &'static ProtocolType, order: Order) {
    let text =
        std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let actual =
        replay(&text, protocol, order).unwrap_or_else(|error| panic!("{}:{error}", path.display()));
    if actual == text {
        return;
    }
    if std::env::var_os("SYNOD_UPDATE").is_some() {
        std::fs::write(path, actual).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        return;
    }
    let differs = text.lines().zip(actual.lines()).position(|(said, happened)| said != happened);
    let line = differs.unwrap_or_else(|| text.lines().count().min(actual.lines().count()));
    panic!(
        "{}:{}: something else happened\n  file says: {}\n  happened:  {}\nSYNOD_UPDATE=1 rewrites the file; read the difference before you commit it",
        path.display(),
        line + 1,
        text.lines().nth(line).unwrap_or("(end)"),
        actual.lines().nth(line).unwrap_or("(end)"),
    );
}

/// Checks every `*.trace` file of a directory and returns their number.
///
/// # Panics
/// As [`check_file`], and if the directory contains none.
pub fn check_folder(folder: &Path, protocol: &'static ProtocolType, order: Order) -> usize {
    let entries =
        std::fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut paths: Vec<_> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "trace"));
    paths.sort();
    assert!(!paths.is_empty(), "{}: no traces", folder.display());
    for path in &paths {
        check_file(path, protocol, order);
    }
    paths.len()
}
