//! `synod simulate script`: runs a script step by step, and prints its effects.

use std::path::Path;
use std::process::ExitCode;

use synod_store_sim::protocols;

pub(super) fn replay(protocol: &str, file: &Path) -> anyhow::Result<ExitCode> {
    let text =
        std::fs::read_to_string(file).map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))?;
    let result = crate::replay::replay(protocols::find(protocol)?.name(), &text);
    // The error begins with line and column.
    let (text, hash) = result.map_err(|error| anyhow::anyhow!("{}:{error}", file.display()))?;
    print!("{text}");
    eprintln!("trace hash {hash:016x}");
    Ok(ExitCode::SUCCESS)
}
