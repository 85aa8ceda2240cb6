//! Commands that `migrate` prints for the user to run in a shell.

use super::target::Target;

/// Quotes a word for a POSIX shell, if necessary.
pub(super) fn quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_=:/.,+@%".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

fn join(words: impl IntoIterator<Item = String>) -> String {
    words.into_iter().map(|word| quote(&word)).collect::<Vec<_>>().join(" ")
}

/// The command that starts a member with these flags, without their secrets.
pub(super) fn serve(flags: &[String]) -> String {
    format!(
        "synod serve {}",
        join(synod_front::flag_values::without_secrets(flags.iter().cloned()))
    )
}

/// The command that disarms the alarms of a cluster, with its TLS settings and user. It prompts for
/// the password.
pub(super) fn disarm(target: &Target) -> String {
    let endpoints = target.endpoints.iter().map(|word| word.trim()).filter(|word| !word.is_empty());
    let scheme = |word: &str| {
        if target.security.is_wanted() && !word.contains("://") { "https://" } else { "" }
    };
    let endpoints: Vec<_> = endpoints.map(|word| format!("{}{word}", scheme(word))).collect();
    let user = target.login.name().map(|name| format!("--user={name}"));
    let flags = ["--endpoints".to_owned(), endpoints.join(",")]
        .into_iter()
        .chain(target.security.flags())
        .chain(user);
    format!("synod {} alarm disarm", join(flags))
}
