//! Tells a history that is given as an argument from the name of a file.

use std::path::Path;

use synod_check::formats;

/// The history that the argument holds, as in `synod check 'P1: w(x,1); P2: r(x,0)'`.
///
/// A file of that name takes precedence. A mistyped file name is no history, so it gets the error
/// for a missing file.
pub(super) fn history(argument: &Path) -> Option<&str> {
    let text = argument.to_str()?;
    if argument.exists() || has_extension(text) || text.starts_with(['/', '.', '~']) {
        return None;
    }
    // An operation with a mistake in it should get an error about that mistake.
    let has_call = text.split(['(', '（']).skip(1).any(|inside| inside.contains([',', '，', '=']));
    let has_colon = text.contains([':', '：']);
    let is_detected = formats::detect(text.as_bytes()).is_ok() && (has_colon || text.contains(' '));
    (has_call || is_detected || starts_with_process(text)).then_some(text)
}

/// Whether the text starts like `P1:`.
fn starts_with_process(text: &str) -> bool {
    let Some((name, _)) = text.split_once([':', '：']) else { return false };
    name.strip_prefix(['P', 'p']).is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Whether the text ends like `history.edn`.
fn has_extension(text: &str) -> bool {
    let Some((_, ending)) = text.rsplit_once('.') else { return false };
    !ending.is_empty() && ending.bytes().all(|byte| byte.is_ascii_alphabetic())
}
