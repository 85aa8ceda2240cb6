//! Rewrites a command line so that clap accepts what the flag parser of etcd's tools accepts.
//!
//! In etcd's tools, a command's flag may stand before the command, a switch (a boolean flag) may
//! have a value (`--prefix=true`), a value may start with a hyphen, and a command may be
//! abbreviated.

use std::ffi::OsString;

use clap::{Arg, ArgAction, Command};
use synod_front::flag_values::boolean;
use synod_member::config::{Kind, all_flags};

/// The switches that `snapshot restore` has in addition to a member's. That command parses its
/// flags itself, so clap does not know them.
const RESTORE_SWITCHES: [&str; 2] = ["mark-compacted", "skip-hash-check"];

/// Whose command line it is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// No abbreviations; only a password may start with a hyphen; the flags after
    /// `lock NAME PROGRAM` are the program's.
    Synod,
    /// etcdctl and etcdutl.
    Etcd,
}

/// A word that starts with a hyphen.
struct Flag<'a> {
    name: &'a str,
    is_long: bool,
    /// What follows the name in the same word.
    value: Option<&'a str>,
}

impl<'a> Flag<'a> {
    fn parse(word: &'a OsString) -> Option<Flag<'a>> {
        let body = word.to_str()?.strip_prefix('-').filter(|body| !body.is_empty())?;
        let Some(body) = body.strip_prefix('-') else {
            let (name, value) = body.split_at_checked(1)?;
            return Some(Flag {
                name,
                is_long: false,
                value: Some(value).filter(|value| !value.is_empty()),
            });
        };
        let (name, value) =
            body.split_once('=').map_or((body, None), |(name, value)| (name, Some(value)));
        Some(Flag { name, is_long: true, value })
    }

    fn is(&self, arg: &Arg) -> bool {
        if self.is_long {
            arg.get_long() == Some(self.name)
        } else {
            arg.get_short().is_some_and(|short| self.name.starts_with(short))
        }
    }

    /// Finds the flag's definition, in the innermost of these commands that has one.
    fn find<'c>(&self, path: &[&'c Command]) -> Option<&'c Arg> {
        path.iter().rev().flat_map(|command| command.get_arguments()).find(|arg| self.is(arg))
    }

    /// Whether `command`, or any command below it, defines this flag without a required value.
    fn is_switch_below(&self, command: &Command) -> bool {
        self.find(&[command]).is_some_and(|arg| !needs_value(arg))
            || command.get_subcommands().any(|inner| self.is_switch_below(inner))
    }
}

fn needs_value(arg: &Arg) -> bool {
    let is_optional = arg.get_num_args().is_some_and(|count| count.min_values() == 0);
    arg.get_action().takes_values() && !is_optional
}

/// For a word that clap does not know: whether it is a flag that takes the next word as its value.
/// That is assumed unless it contains `=` or is a known switch. A member's flags may have one
/// hyphen or two.
fn is_foreign_flag_with_value(word: &OsString) -> bool {
    let Some(name) = word.to_str().and_then(|word| word.strip_prefix('-')) else { return false };
    let name = name.strip_prefix('-').unwrap_or(name);
    let is_switch = ["help", "h", "version", "V"].contains(&name)
        || RESTORE_SWITCHES.contains(&name)
        || all_flags().any(|known| known.name == name && known.kind == Kind::Switch);
    !name.contains('=') && !is_switch
}

/// Finds the subcommand that `word` names. As in etcdctl, etcd's dialect also accepts a prefix.
fn subcommand<'c>(command: &'c Command, word: &OsString, dialect: Dialect) -> Option<&'c Command> {
    command.find_subcommand(word).or_else(|| {
        let word = word.to_str().filter(|word| dialect == Dialect::Etcd && !word.is_empty())?;
        let mut matching =
            command.get_subcommands().filter(|inner| inner.get_name().starts_with(word));
        // An abbreviation counts only if it is unambiguous.
        let first = matching.next()?;
        let second = matching.next();
        if second.is_none() { Some(first) } else { None }
    })
}

/// Returns the same command line in the form that clap expects. The first of `words` must be the
/// program's name.
pub fn rewrite(root: &Command, words: Vec<OsString>, dialect: Dialect) -> Vec<OsString> {
    let mut words = words.into_iter().peekable();
    let mut head: Vec<OsString> = words.next().into_iter().collect();
    // The commands recognized so far, from the program to the innermost subcommand.
    let mut path = vec![root];
    // The flags that stand before the command they belong to.
    let mut early = Vec::new();
    while let Some(&command) = path.last().filter(|command| command.has_subcommands()) {
        if let Some(inner) = words.peek().and_then(|word| subcommand(command, word, dialect)) {
            words.next();
            path.push(inner);
            head.push(inner.get_name().into());
            continue;
        }
        let Some(word) = words.next_if(|word| word != "--" && Flag::parse(word).is_some()) else {
            break;
        };
        let Some(flag) = Flag::parse(&word) else { break };
        let known = flag.find(&path);
        let has_value = match known {
            Some(arg) => flag.value.is_none() && needs_value(arg),
            None => {
                // `--prefix` is a switch of some commands, and has a value in others.
                let is_next_no_value = words.peek().is_none_or(|next| {
                    Flag::parse(next).is_some() || subcommand(command, next, dialect).is_some()
                });
                is_foreign_flag_with_value(&word)
                    && !(flag.is_switch_below(command) && is_next_no_value)
            }
        };
        let is_defined_here = known.is_some() || ["help", "h", "version", "V"].contains(&flag.name);
        let stays = dialect == Dialect::Synod && is_defined_here;
        let value = if has_value { words.next() } else { None };
        let group = [word].into_iter().chain(value);
        if stays {
            head.extend(rewrite_flags(&path, group.collect(), dialect));
        } else {
            early.extend(group);
        }
    }
    head.extend(rewrite_flags(&path, early.into_iter().chain(words).collect(), dialect));
    head
}

/// Rewrites the flags and arguments of the last command of `path`.
fn rewrite_flags(path: &[&Command], words: Vec<OsString>, dialect: Dialect) -> Vec<OsString> {
    let command = path[path.len() - 1];
    let is_restore = command.get_name() == "restore";
    // The index of the positional argument from which everything is passed to a program or to a
    // member, if there is one. Flags that clap should parse must be moved before it.
    let trailing = command.get_positionals().position(Arg::is_trailing_var_arg_set);
    // The words are sorted into three groups: clap's flags, the arguments of a command with a
    // trailing list, and the flags that `restore` parses itself.
    let mut result = Vec::new();
    let mut arguments = Vec::new();
    let mut foreign = Vec::new();
    let mut words = words.into_iter().peekable();
    while let Some(word) = words.next() {
        let flag = Flag::parse(&word);
        // `-data-dir` is a member's flag, not `-d` with a value. Only `-w`, the output format,
        // stays a short flag.
        let is_members =
            is_restore && flag.as_ref().is_some_and(|flag| !flag.is_long && flag.name != "w");
        let known = match &flag {
            Some(flag) if !is_members => flag.find(path).map(|arg| (flag, arg)),
            _ => None,
        };
        match known {
            // clap's switches take no value: `--x=true` becomes `--x`, and `--x=false` cancels it.
            Some((flag, arg)) if matches!(arg.get_action(), ArgAction::SetTrue) && flag.is_long => {
                let plain = OsString::from(format!("--{}", flag.name));
                match flag.value.map(|value| boolean(flag.name, value)) {
                    Some(Ok(true)) => result.push(plain),
                    Some(Ok(false)) => result.retain(|earlier| *earlier != plain),
                    _ => result.push(word),
                }
            }
            // clap would take a value that starts with a hyphen for a flag, unless `=` joins the
            // two.
            Some((flag, arg)) if flag.value.is_none() && needs_value(arg) => {
                let may_have_hyphen = dialect == Dialect::Etcd || flag.name.ends_with("password");
                match words.next() {
                    Some(value)
                        if may_have_hyphen && value.as_encoded_bytes().starts_with(b"-") =>
                    {
                        result.push([word, value].join("=".as_ref()));
                    }
                    value => result.extend([word].into_iter().chain(value)),
                }
            }
            Some(_) => result.push(word),
            None if word == "--" => {
                arguments.push(word);
                break;
            }
            None if is_restore && flag.is_some() => {
                let value = if is_foreign_flag_with_value(&word) { words.next() } else { None };
                foreign.extend([word].into_iter().chain(value));
            }
            None if trailing.is_none() => result.push(word),
            None => {
                let is_passed_on = trailing.is_some_and(|first| arguments.len() >= first);
                // In etcdctl's dialect, our flags may follow the program's name, up to the first
                // unknown flag.
                let can_end_own_flags = dialect == Dialect::Synod || flag.is_some();
                let ends_own_flags = !is_restore && is_passed_on && can_end_own_flags;
                arguments.push(word);
                if ends_own_flags {
                    break;
                }
            }
        }
    }
    result.into_iter().chain(arguments).chain(words).chain(foreign).collect()
}

#[cfg(test)]
mod tests {
    use super::super::names::etcdctl_command;
    use super::*;

    fn check(root: &Command, dialect: Dialect, lines: &[(&str, &str)]) {
        let split = |line: &str| {
            ["program"].into_iter().chain(line.split(' ')).map(OsString::from).collect()
        };
        for (given, expected) in lines {
            let expected: Vec<OsString> = split(expected);
            assert_eq!(rewrite(root, split(given), dialect), expected, "{given}");
        }
    }

    /// Flags move behind their command, switches take values, and nothing after `--` is touched.
    #[test]
    fn words_of_etcdctl() {
        let lines = [
            (
                "--hex=true get --keys-only=false --limit=1 -- --prefix=true",
                "get --hex --limit=1 -- --prefix=true",
            ),
            ("get --prefix=x", "get --prefix=x"),
            ("--prefix get k", "get --prefix k"),
            ("--prefix /a make-mirror h:1", "make-mirror --prefix /a h:1"),
            ("--user get --password -x mem l", "member list --user get --password=-x"),
            ("lock n echo hi --ttl 5", "lock --ttl 5 n echo hi"),
            ("lock n ls -l -w json", "lock n ls -l -w json"),
            ("put snapshot restore", "put snapshot restore"),
            (
                "--data-dir d snapshot --mark-compacted restore f",
                "snapshot restore f --data-dir d --mark-compacted",
            ),
            (
                "snapshot restore --pre-vote f -data-dir d --cert c",
                "snapshot restore --cert c f --pre-vote -data-dir d",
            ),
            ("snapshot restore --help", "snapshot restore --help"),
        ];
        check(&etcdctl_command(), Dialect::Etcd, &lines);
    }
}
