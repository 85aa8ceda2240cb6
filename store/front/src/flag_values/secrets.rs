//! The flags whose values must not be shown.

/// The names of the secret flags. `--discovery-user` is one, because it may have the form
/// NAME:PASSWORD.
const SECRET_FLAGS: [&str; 4] =
    ["discovery-password", "discovery-user", "discovery-token", "root-password"];
const HIDDEN: &str = "[redacted]";

/// The words of a member's command line, with the values of secret flags replaced.
pub fn without_secrets(words: impl Iterator<Item = String>) -> Vec<String> {
    hide(words, |flag| SECRET_FLAGS.contains(&flag))
}

/// As [`without_secrets`], for a page that needs no login. It also hides the cluster token, which
/// admits new members, and the URLs of other services, which may contain credentials.
pub(crate) fn for_strangers(words: impl Iterator<Item = String>) -> Vec<String> {
    hide(words, |flag| {
        SECRET_FLAGS.contains(&flag)
            || flag.ends_with("-url")
            || matches!(flag, "initial-cluster-token" | "discovery-endpoints")
    })
}

/// Replaces the values of the flags for whose name `is_hidden` is true.
fn hide(words: impl Iterator<Item = String>, is_hidden: impl Fn(&str) -> bool) -> Vec<String> {
    let is_secret = |flag: &str| flag.starts_with('-') && is_hidden(flag.trim_start_matches('-'));
    let mut hides_next = false;
    let mut shown = Vec::new();
    for word in words {
        if hides_next {
            hides_next = false;
            shown.push(HIDDEN.to_owned());
        } else if let Some((flag, _)) = word.split_once('=')
            && is_secret(flag)
        {
            shown.push(format!("{flag}={HIDDEN}"));
        } else {
            // Without `=`, a flag's value is the next word.
            hides_next = is_secret(&word);
            shown.push(word);
        }
    }
    shown
}
