//! `--shard I/N`: one part of the work, so that several machines can share it.

/// Which part of how many; without a flag everything is one part.
///
/// # Errors
/// If the flag is not `I/N`, with I below N.
pub(super) fn parse(text: Option<&str>) -> anyhow::Result<(u64, u64)> {
    let Some(text) = text else { return Ok((0, 1)) };
    let parsed = text
        .split_once('/')
        .and_then(|(i, n)| Some((i.parse::<u64>().ok()?, n.parse::<u64>().ok()?)));
    match parsed {
        Some((i, n)) if i < n => Ok((i, n)),
        _ => anyhow::bail!("--shard {text}: I/N expected, with I from 0 to N-1"),
    }
}
