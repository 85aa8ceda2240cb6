//! The list of commands in `synod --help`, grouped under headings; and the commands that a build
//! may lack.

use std::fmt::Write as _;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// The commands under the heading "Laboratory".
const LAB_COMMANDS: &[&str] = &["simulate", "test", "test-client", "check", "bench", "experiment"];

/// The commands of `synod experiment`. They also work without that word, but are not listed so.
pub(crate) const EXPERIMENTS: &[&str] =
    &["cap", "flp", "tickets", "nines", "agreement", "window", "slots", "spam", "generals"];

/// The usage line of the program itself.
const USAGE: &str = "synod [OPTIONS] [COMMAND]";

/// The headings with their commands, in the order of the help.
const GROUPS: &[(&str, &[&str])] = &[
    ("Start here", &["tour", "demo", "play"]),
    ("Run a cluster", &["serve", "witness", "proxy", "keygen", "contract"]),
    ("Keys, leases and locks", &["put", "get", "del", "txn", "watch", "lease", "lock", "elect"]),
    ("Mistakes", &["history", "undo"]),
    ("Monitoring", &["status", "top", "usage", "endpoint", "hashkv", "alarm", "chain"]),
    (
        "Members and maintenance",
        &["member", "scale", "move-leader", "quota", "compact", "defrag", "downgrade"],
    ),
    ("Backup and migration", &["backup", "snapshot", "recover", "migrate", "make-mirror"]),
    ("Users", &["auth", "user", "role"]),
    ("Laboratory", LAB_COMMANDS),
    ("Other", &["completions", "man", "version", "help"]),
];

/// Replaces clap's flat list of commands by the grouped one. `root` must be built, so that it has
/// the command `help`.
///
/// This hides the commands from clap, so completions and man pages need the original.
pub(crate) fn group_commands(root: Command) -> Command {
    let list = list(&root);
    root.mut_subcommands(|command| command.hide(true))
        .override_usage(USAGE)
        .before_help(list)
        .help_template("{about-with-newline}\n{usage-heading} {usage}\n\n{before-help}{all-args}")
}

/// The laboratory command that a usage error is about, in a build without the laboratory.
pub(crate) fn missing_lab_command(error: &clap::Error) -> Option<&str> {
    let ContextValue::String(name) = error.get(ContextKind::InvalidSubcommand)? else {
        return None;
    };
    let is_missing = error.kind() == ErrorKind::InvalidSubcommand && is_about_top_level(error);
    (is_missing && needs_lab(name)).then_some(name)
}

/// Whether a command exists only with the feature `lab`. Two such commands are listed under "Start
/// here".
fn needs_lab(command: &str) -> bool {
    [LAB_COMMANDS, EXPERIMENTS, &["tour", "play"]].iter().any(|names| names.contains(&command))
}

/// Whether a usage error is about the arguments of `synod` itself, and not about those of a
/// command.
pub(crate) fn is_about_top_level(error: &clap::Error) -> bool {
    error.get(ContextKind::Usage).is_some_and(|usage| usage.to_string().contains(USAGE))
}

/// The commands that this build has, each with its description.
fn list(root: &Command) -> String {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut sections = Vec::new();
    for (heading, names) in GROUPS {
        let mut lines = String::new();
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let (name, about) =
                (command.get_name(), command.get_about().cloned().unwrap_or_default());
            let _ = write!(lines, "\n  {literal}{name:width$}{literal:#}  {about}");
        }
        if !lines.is_empty() {
            sections.push(format!("{header}{heading}:{header:#}{lines}"));
        }
    }
    sections.join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root() -> Command {
        let mut root = crate::command();
        root.build();
        root
    }

    /// The commands that the help should list.
    fn listed(root: &Command) -> impl Iterator<Item = &Command> {
        root.get_subcommands().filter(|command| !command.is_hide_set())
    }

    /// Every command is in exactly one group, and the groups name no other.
    #[test]
    fn every_command_has_a_group() {
        let root = root();
        let mut commands: Vec<&str> = listed(&root).map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        grouped.retain(|name| cfg!(feature = "lab") || !needs_lab(name));
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(commands, grouped);
    }

    /// Without the laboratory, the help has no heading for it, and its commands are recognized.
    #[test]
    fn missing_commands_are_recognized() {
        let mut root = Command::new("synod")
            .subcommand(Command::new("lease").subcommand(Command::new("list")));
        root.build();
        let mut root = group_commands(root);
        assert!(!root.render_help().to_string().contains("Laboratory"));
        for (line, expected) in [
            ("synod simulate --seed=1", Some("simulate")),
            ("synod help play", Some("play")),
            ("synod cap", Some("cap")),
            ("synod lease check", None),
            ("synod nonsense", None),
        ] {
            let error = root.try_get_matches_from_mut(line.split(' ')).expect_err(line);
            assert_eq!(missing_lab_command(&error), expected, "{line}");
        }
    }

    /// The help lists every command once, on one line of a terminal with 100 columns.
    #[test]
    fn every_command_has_one_line() {
        let help = group_commands(root()).term_width(100).render_help().to_string();
        for command in listed(&root()) {
            let start = format!("  {} ", command.get_name());
            let lines: Vec<&str> = help.lines().filter(|line| line.starts_with(&start)).collect();
            let about = command.get_about().expect("a description").to_string();
            assert!(matches!(lines[..], [line] if line.ends_with(&about)), "{start}: {lines:?}");
        }
    }
}
