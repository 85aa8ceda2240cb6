//! Help for what newcomers type: other spellings of a protocol's name, and hints for common
//! mistakes.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use synod_server::protocol_name;

/// Words that people take for a command, with the advice for each.
const COMMAND_HINTS: [(&[&str], &str); 7] = [
    (&["set", "write", "add"], "to write a key, use `synod put KEY VALUE`"),
    (&["read"], "to read a key, use `synod get KEY`"),
    (&["ls", "list", "keys"], "to list all keys, use `synod get '' --prefix --keys-only`"),
    (&["rm", "remove", "unset"], "to delete a key, use `synod del KEY`"),
    (
        &["cut", "partition", "stop", "kill", "delay", "lie", "heal"],
        "faults are commands of the demo, such as `synod demo cut m3`; see `synod demo --help`",
    ),
    (
        &["start", "run"],
        "to start a cluster, use `synod demo`; for one member of a real cluster, `synod serve`",
    ),
    (
        &["cap", "flp", "tickets", "nines", "agreement", "window", "slots", "spam", "generals"],
        "this is an experiment, as in `synod experiment cap`; see `synod experiment --help`",
    ),
];

const PROTOCOL_HINT: &str = "a cluster gets its protocol when it starts, as in `synod demo --protocol pbft`;\n       \
                             `synod status` shows the protocol of a running cluster";
const CONSISTENCY_HINT: &str =
    "each read chooses its level, as in `synod get KEY --consistency eventual`";

/// Rewrites the values of `--protocol` in their usual spelling, so that every command accepts
/// `Multi-Paxos` and `PBFT`.
///
/// A command without that flag is left alone, because it may pass its arguments to another program,
/// as `lock` does.
pub(crate) fn normalize_protocols(root: &Command, mut words: Vec<OsString>) -> Vec<OsString> {
    let command = words.iter().skip(1).find_map(|word| root.find_subcommand(word));
    if !command.is_some_and(has_protocol_flag) {
        return words;
    }
    let mut follows_flag = false;
    for word in &mut words {
        let text = word.to_str().unwrap_or_default().to_owned();
        if text == "--" {
            break;
        }
        if follows_flag {
            *word = normalize_list(&text).into();
        } else if let Some(value) = text.strip_prefix("--protocol=") {
            *word = format!("--protocol={}", normalize_list(value)).into();
        }
        follows_flag = text == "--protocol";
    }
    words
}

fn has_protocol_flag(command: &Command) -> bool {
    command.get_arguments().any(|flag| flag.get_long() == Some("protocol"))
        || command.get_subcommands().any(has_protocol_flag)
}

fn normalize_list(list: &str) -> String {
    let names: Vec<String> = list.split(',').map(normalize_name).collect();
    names.join(",")
}

/// An unknown name stays as it is, so that the command's error quotes what was typed.
fn normalize_name(typed: &str) -> String {
    // `synod experiment cap` names a variant after a space, as in `primary-backup async`.
    if let Some((protocol, variant)) = typed.split_once(' ')
        && let Some(protocol) = protocol_name(protocol)
    {
        return format!("{protocol} {variant}");
    }
    protocol_name(typed).unwrap_or_else(|| typed.to_owned())
}

/// Replaces clap's guess by a better hint, if the error is a common mistake.
pub(crate) fn add_hint(error: &mut clap::Error) {
    let Some(hint) = hint_for(error) else { return };
    error.remove(ContextKind::SuggestedSubcommand);
    error.remove(ContextKind::SuggestedArg);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
}

fn hint_for(error: &clap::Error) -> Option<&'static str> {
    if error.kind() == ErrorKind::UnknownArgument {
        return match error.get(ContextKind::InvalidArg)?.to_string().as_str() {
            "--protocol" => Some(PROTOCOL_HINT),
            "--consistency" => Some(CONSISTENCY_HINT),
            _ => None,
        };
    }
    let typed = error.get(ContextKind::InvalidSubcommand)?.to_string().to_lowercase();
    if protocol_name(&typed).is_some() {
        return Some(PROTOCOL_HINT);
    }
    if typed == "mutants" {
        return Some("`synod simulate mutants` needs a build with `--features mutants`");
    }
    if !crate::help::is_about_top_level(error) {
        return None;
    }
    COMMAND_HINTS.iter().find(|(words, _)| words.contains(&typed.as_str())).map(|(_, hint)| *hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_protocol_flags_of_synod_are_rewritten() {
        let split = |line: &str| -> Vec<OsString> { line.split(' ').map(OsString::from).collect() };
        for (typed, expected) in [
            ("synod demo --protocol Multi-Paxos", "synod demo --protocol multipaxos"),
            (
                "synod contract --protocol=PRIMARY_BACKUP",
                "synod contract --protocol=primary-backup",
            ),
            (
                "synod demo --protocol PrimaryBackup-Async,PoW,Zab",
                "synod demo --protocol primary-backup-async,pow,Zab",
            ),
            ("synod lock name program --protocol PBFT", "synod lock name program --protocol PBFT"),
            ("synod demo -- --protocol PBFT", "synod demo -- --protocol PBFT"),
        ] {
            assert_eq!(normalize_protocols(&crate::command(), split(typed)), split(expected));
        }
        assert_eq!(normalize_name("PrimaryBackup async"), "primary-backup async");
        assert_eq!(normalize_name("proof of work"), "pow");
    }
}
