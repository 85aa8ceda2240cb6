//! `synod simulate script`: runs a script step by step, and prints its effects.

use std::path::Path;
use std::process::ExitCode;

use synod_sim::script::plain;
use synod_store_sim::protocols;

/// Bytes of a script; a larger file is refused.
const SCRIPT_BYTES_MAX: u64 = 64 << 20;

pub(super) fn replay(protocol: &str, file: &Path) -> anyhow::Result<ExitCode> {
    let text = synod_text::read(file, SCRIPT_BYTES_MAX)
        .map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))?;
    let protocol = protocols::find(protocol)?.name();
    if !has_commands(&text) {
        anyhow::bail!(
            "{}: the script has no commands: a script begins with `cluster N`",
            file.display()
        );
    }
    let result = crate::replay::replay(protocol, &text);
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
