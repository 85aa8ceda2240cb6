//! `synod simulate script`: runs a script step by step, and prints its effects.

use std::path::Path;
use std::process::ExitCode;

use synod_sim::script::plain;
use synod_store_sim::protocols;

pub(super) fn replay(protocol: &str, file: &Path) -> anyhow::Result<ExitCode> {
    let text = std::fs::read_to_string(file)
        .map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))?;
    let protocol = protocols::find(protocol)?.name();
    // Some editors on Windows begin a file with a byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    if !has_commands(text) {
        anyhow::bail!(
            "{}: the script has no commands: a script begins with `cluster N`",
            file.display()
        );
    }
    let result = crate::replay::replay(protocol, text);
    // The error begins with line and column.
    let (text, hash) = result.map_err(|error| anyhow::anyhow!("{}:{error}", file.display()))?;
    print!("{text}");
    eprintln!("trace hash {hash:016x}");
    Ok(ExitCode::SUCCESS)
}

/// Whether a script holds more than comments, blank lines and recorded effects.
fn has_commands(script: &str) -> bool {
    plain(script).lines().map(str::trim).any(|line| !line.is_empty() && !line.starts_with('#'))
}
