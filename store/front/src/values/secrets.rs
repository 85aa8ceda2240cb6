//! The flags whose values must not be shown.

/// `--discovery-user` may have the form NAME:PASSWORD.
const SECRET_FLAGS: [&str; 3] = ["discovery-password", "discovery-user", "discovery-token"];
const HIDDEN: &str = "[redacted]";

/// The words of a member's command line, with the values of secret flags replaced.
pub fn without_secrets(words: impl Iterator<Item = String>) -> Vec<String> {
    let is_secret =
        |flag: &str| flag.starts_with('-') && SECRET_FLAGS.contains(&flag.trim_start_matches('-'));
    let mut hides_next = false;
    let hide = |word: String| match (std::mem::take(&mut hides_next), word.split_once('=')) {
        (true, _) => HIDDEN.to_owned(),
        (false, Some((flag, _))) if is_secret(flag) => format!("{flag}={HIDDEN}"),
        (false, _) => {
            hides_next = is_secret(&word);
            word
        }
    };
    words.map(hide).collect()
}
