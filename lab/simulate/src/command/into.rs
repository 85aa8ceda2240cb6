//! `--into FILE`: where a page or a summary goes.

use std::path::Path;

/// Writes a text to a file, whose name is printed, or for `-` to standard output.
///
/// # Errors
/// If the file cannot be written.
pub(super) fn write(into: &Path, text: &str) -> anyhow::Result<()> {
    if into.as_os_str() == "-" {
        print!("{text}");
        return Ok(());
    }
    synod_output::write(into, synod_output::Kind::Report, text)
        .map_err(|error| anyhow::anyhow!("{}: {error}", into.display()))?;
    println!("{}", into.display());
    Ok(())
}
