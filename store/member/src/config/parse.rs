//! Parses the command line in Go's flag syntax, and the `ETCD_*` environment variables.
//!
//! Both `-name` and `--name` work, with `--name=value` or `--name value`; a boolean flag takes a
//! value only after the equals sign. The last occurrence wins. As in etcd, it is an error to set a
//! flag both on the command line *and* by its variable, because one of them would be ignored.

use std::collections::BTreeMap;

use synod_front::flag_values::{ConfigError, boolean};

use super::values::{ValueSource, Values, known};
use super::{file, flags, protection};
use crate::flag::{Flag, Kind};

/// The action that a command line asks for.
#[derive(Clone, Debug)]
pub enum Invocation {
    /// Run with these values.
    Run(Values),
    /// `--check`: only check that a member with these values could start.
    Check(Values),
    /// `--help`.
    Help,
    /// `--version`.
    Version,
}

/// Parses the command line, without the program's name, and the environment.
///
/// # Errors
/// One sentence for the first error.
pub fn parse(
    arguments: &[String],
    environment: impl Iterator<Item = (String, String)>,
) -> Result<Invocation, ConfigError> {
    let mut values = Values::default();
    let mut is_check = false;
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        let Some(body) =
            word.strip_prefix("--").or_else(|| word.strip_prefix('-')).filter(|b| !b.is_empty())
        else {
            return Err(stray(word));
        };
        let (name, inline) = match body.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (body, None),
        };
        match name {
            "h" | "help" => return Ok(Invocation::Help),
            "version" => return Ok(Invocation::Version),
            "check" => {
                is_check = boolean(name, inline.as_deref().unwrap_or("true"))?;
                continue;
            }
            _ => {}
        }
        let flag = known(name)?;
        let value = match (flag.kind, inline) {
            (_, Some(value)) => value,
            (Kind::Switch, None) => "true".to_owned(),
            (Kind::Value, None) => words
                .next()
                .cloned()
                .ok_or_else(|| ConfigError::new(format!("flag needs an argument: --{name}")))?,
        };
        values.put(flag, value, ValueSource::CommandLine)?;
    }
    let environment: BTreeMap<String, String> = environment.collect();
    let path = flag_or_variable(&values, &environment, "config-file");
    if path.is_empty() {
        read_environment(&mut values, &environment)?;
    } else {
        let from_file = file::read(path)?;
        check_restrictions_kept(&values, &environment, &from_file, path)?;
        values = from_file;
    }
    protection::check_variables(&environment, &values)?;
    protection::listen_everywhere(&environment, &mut values)?;
    Ok(if is_check { Invocation::Check(values) } else { Invocation::Run(values) })
}

/// Returns a flag's value from the command line, or else from its variable; empty if neither sets
/// it.
fn flag_or_variable<'a>(
    values: &'a Values,
    environment: &'a BTreeMap<String, String>,
    name: &str,
) -> &'a str {
    if values.is_set(name) {
        return values.get(name);
    }
    environment.get(&flags::variable(name)).map_or("", String::as_str)
}

/// Refuses a configuration file that lacks a restriction of access which a flag or variable sets.
/// The file replaces both, so the member would be more open than its operator expects.
fn check_restrictions_kept(
    values: &Values,
    environment: &BTreeMap<String, String>,
    from_file: &Values,
    path: &str,
) -> Result<(), ConfigError> {
    // An empty --auth-token is a restriction too: it turns logins by password off.
    let drops_empty_token =
        values.get("auth-token").is_empty() && !from_file.get("auth-token").is_empty();
    let dropped =
        protection::dropped(|name| flag_or_variable(values, environment, name), from_file);
    match dropped.or(drops_empty_token.then_some("auth-token")) {
        None => Ok(()),
        Some(name) => Err(ConfigError::new(format!(
            "--{name} (or {}) would not be enforced, because --config-file={path} replaces all \
             flags and variables: move it into the file, or remove it",
            flags::variable(name)
        ))),
    }
}

/// The error for an argument that is not a flag.
fn stray(word: &str) -> ConfigError {
    match word {
        "gateway" | "grpc-proxy" => {
            ConfigError::new(format!("the '{word}' command is not supported"))
        }
        _ => ConfigError::new(format!("'{word}' is not a valid flag (--help lists all flags)")),
    }
}

/// Variables that belong to etcd's tools and are not flags.
const FOREIGN_VARIABLES: [&str; 2] = ["ETCD_UNSUPPORTED_ARCH", "ETCD_VERIFY"];

fn read_environment(
    values: &mut Values,
    environment: &BTreeMap<String, String>,
) -> Result<(), ConfigError> {
    let by_variable: BTreeMap<String, &'static Flag> =
        flags::all().map(|flag| (flags::variable(flag.name), flag)).collect();
    let prefers_environment = values.boolean("prefer-environment")?;
    for (variable, value) in environment {
        if !variable.starts_with("ETCD_") || value.is_empty() {
            continue;
        }
        let Some(flag) = by_variable.get(variable) else {
            if !FOREIGN_VARIABLES.contains(&variable.as_str()) {
                // The value is not logged: start scripts keep passwords in such variables.
                values.warn(format!("unrecognized environment variable {variable}"));
            }
            continue;
        };
        let (target, source) = values.source(flag);
        let conflict = match source {
            Some(ValueSource::CommandLine) if !prefers_environment => {
                format!("is shadowed by the command-line flag --{target}")
            }
            // Two variables conflict only if they name one flag, as an `experimental-` twin does.
            Some(ValueSource::Environment) => format!("sets --{target} a second time"),
            Some(ValueSource::CommandLine) | None => {
                values
                    .put(flag, value.clone(), ValueSource::Environment)
                    .map_err(|wrong| wrong.through(variable))?;
                continue;
            }
        };
        return Err(ConfigError::new(format!(
            "conflicting environment variable {variable} {conflict} (unset one of the two)"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(words: &[&str], environment: &[(&str, &str)]) -> Result<Values, String> {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        let environment = environment.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        match parse(&words, environment) {
            Ok(Invocation::Run(values)) => Ok(values),
            Ok(other) => Err(format!("{other:?}")),
            Err(wrong) => Err(wrong.to_string()),
        }
    }

    /// Every spelling that Go accepts gives the same value, and the last occurrence wins.
    #[test]
    fn go_flag_syntax() {
        for words in
            [&["-name", "a"][..], &["--name", "a"], &["-name=a"], &["--name=b", "--name=a"]]
        {
            assert_eq!(run(words, &[]).unwrap().get("name"), "a", "{words:?}");
        }
        assert_eq!(run(&["--pre-vote"], &[]).unwrap().get("pre-vote"), "true");
        assert_eq!(run(&["--pre-vote=false", "--name=x"], &[]).unwrap().get("pre-vote"), "false");
        assert!(run(&["--pre-vote", "false"], &[]).unwrap_err().contains("not a valid flag"));
        assert!(run(&["--name"], &[]).unwrap_err().contains("needs an argument"));
        assert!(run(&["--nmae=x"], &[]).unwrap_err().contains("did you mean --name?"));
    }

    /// A variable sets a flag that is not on the command line; both at once is an error.
    #[test]
    fn environment_and_conflicts() {
        assert_eq!(run(&[], &[("ETCD_NAME", "e")]).unwrap().get("name"), "e");
        assert!(run(&["--name=a"], &[("ETCD_NAME", "e")]).unwrap_err().contains("shadowed"));
        assert_eq!(run(&["--name=a"], &[("ETCD_NAME", "")]).unwrap().get("name"), "a");
        let twice = [
            ("ETCD_WARNING_APPLY_DURATION", "1s"),
            ("ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION", "2s"),
        ];
        assert!(run(&[], &twice).unwrap_err().contains("--warning-apply-duration a second time"));
        assert!(
            run(&["--warning-apply-duration=1s"], &twice[1..])
                .unwrap_err()
                .contains("flag --warning-apply")
        );
        assert_eq!(run(&[], &[("ETCD_NMAE", "e")]).unwrap().warnings().len(), 1);
        let refused = run(&[], &[("ETCD_DISCOVERY", "https://discovery.example")]).unwrap_err();
        assert!(
            refused.contains("not supported") && refused.contains("ETCD_DISCOVERY"),
            "{refused}"
        );
    }

    /// A file replaces flags and variables, whatever they say, unless one of them restricts access
    /// and the file does not.
    #[test]
    fn a_file_does_not_drop_restrictions() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "name: filed\npeer-transport-security: {client-cert-auth: true}")
            .expect("written");
        let path = file.path().to_str().expect("text");
        let environment =
            [("ETCD_CONFIG_FILE", path), ("ETCD_NAME", "e"), ("ETCD_CLIENT_CERT_AUTH", "false")];
        assert_eq!(
            run(&["--name=a", "--peer-client-cert-auth"], &environment).unwrap().get("name"),
            "filed"
        );
        let wrong = run(&["--peer-cert-allowed-cn=a"], &environment).unwrap_err();
        assert!(
            wrong.contains("--peer-cert-allowed-cn") && wrong.contains("would not be enforced"),
            "{wrong}"
        );
    }

    /// Unsupported values are refused by name; a value that changes nothing is accepted.
    #[test]
    fn unsupported_flags_are_refused_by_name() {
        for (flag, fine, refused) in
            [("proxy", "off", "on"), ("discovery", "", "https://discovery.example")]
        {
            assert!(run(&[&format!("--{flag}={fine}")], &[]).is_ok(), "{flag}");
            let wrong = run(&[&format!("--{flag}={refused}")], &[]).unwrap_err();
            assert!(wrong.contains(flag) && wrong.contains("not supported"), "{wrong}");
        }
        for flag in ["--enable-v2", "--unsafe-no-fsync=true"] {
            let told = run(&[flag], &[]).expect("it does no harm");
            assert!(told.warnings().iter().any(|told| told.starts_with(flag)), "{flag}: {told:?}");
        }
    }
}
