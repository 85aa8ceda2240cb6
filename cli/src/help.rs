//! The list of commands in `synod --help`, grouped under headings.

use std::fmt::Write as _;

use clap::Command;

/// The commands of the feature `lab`.
pub(crate) const LAB_COMMANDS: &[&str] =
    &["play", "simulate", "test", "check", "bench", "cap", "flp", "tickets", "nines", "agreement", "window"];

/// The usage line of the program itself.
pub(crate) const USAGE: &str = "synod [OPTIONS] [COMMAND]";

/// The headings with their commands, in the order of the help.
const GROUPS: &[(&str, &[&str])] = &[
    ("Run a cluster", &["demo", "serve", "proxy", "keygen", "contract"]),
    ("Keys, leases and locks", &["put", "get", "del", "txn", "watch", "lease", "lock", "elect"]),
    ("Monitoring", &["status", "top", "endpoint", "hashkv", "alarm"]),
    ("Members and maintenance", &["member", "move-leader", "compact", "defrag", "downgrade"]),
    ("Backup and migration", &["snapshot", "recover", "migrate", "make-mirror"]),
    ("Users", &["auth", "user", "role"]),
    ("Laboratory", LAB_COMMANDS),
    ("Other", &["completions", "man", "version", "help"]),
];

/// Replaces clap's flat list of commands by the grouped one. `root` must be built, so that it has the command `help`.
///
/// This hides the commands from clap, so completions and man pages need the original.
pub(crate) fn group_commands(root: Command) -> Command {
    let list = list(&root);
    root.mut_subcommands(|command| command.hide(true))
        .override_usage(USAGE)
        .before_help(list)
        .help_template("{about-with-newline}\n{usage-heading} {usage}\n\n{before-help}{all-args}")
}

/// The commands that this build has, each with its description.
fn list(root: &Command) -> String {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut sections = Vec::new();
    for (heading, names) in GROUPS {
        let mut lines = String::new();
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let (name, about) = (command.get_name(), command.get_about().cloned().unwrap_or_default());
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

    /// Every command is in exactly one group, and the groups name no other.
    #[test]
    fn every_command_has_a_group() {
        let root = root();
        let mut commands: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        grouped.retain(|name| cfg!(feature = "lab") || !LAB_COMMANDS.contains(name));
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(commands, grouped);
    }

    /// The help lists every command once, on one line of a terminal with 100 columns.
    #[test]
    fn every_command_has_one_line() {
        let help = group_commands(root()).term_width(100).render_help().to_string();
        for command in root().get_subcommands() {
            let start = format!("  {} ", command.get_name());
            let lines: Vec<&str> = help.lines().filter(|line| line.starts_with(&start)).collect();
            let about = command.get_about().expect("a description").to_string();
            assert!(matches!(lines[..], [line] if line.ends_with(&about)), "{start}: {lines:?}");
        }
    }
}
