//! The values of the flags: those that were set, and else the defaults.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use synod_front::flag_values::{self, Address, ConfigError};

use super::{flags, gates};
use crate::flag::{Flag, Kind, Support};

/// The values that were set, by flag.
#[derive(Clone, Debug, Default)]
pub struct Values {
    set: BTreeMap<&'static str, (String, ValueSource)>,
    /// The exact entries of the lists in a configuration file.
    lists: BTreeMap<&'static str, Vec<String>>,
    warnings: Vec<String>,
}

/// The source of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueSource {
    CommandLine,
    Environment,
}

impl Values {
    /// The value of a flag, or its default.
    #[must_use]
    pub fn get(&self, name: &str) -> &str {
        match self.set.get(name) {
            Some((value, _)) => value,
            None => flags::find(name).map_or("", |flag| flag.default),
        }
    }

    /// The value of a boolean flag.
    pub(super) fn boolean(&self, name: &str) -> Result<bool, ConfigError> {
        flag_values::boolean(name, self.get(name))
    }

    /// The value of a flag that takes a whole number.
    pub(super) fn integer(&self, name: &str, min: i64, max: i64) -> Result<i64, ConfigError> {
        flag_values::integer(name, self.get(name), min, max)
    }

    /// The value of a flag that takes a number of bytes.
    pub(super) fn size(&self, name: &str, min: i64, max: i64) -> Result<i64, ConfigError> {
        flag_values::size(name, self.get(name), min, max)
    }

    /// The value of a flag that takes a number of `unit`s, from 1 on.
    pub(super) fn time_in(&self, unit: Duration, name: &str, max: i64) -> Result<i64, ConfigError> {
        flag_values::time_in(unit, name, self.get(name), 1, max)
    }

    /// The value of a flag that takes a duration.
    pub(super) fn duration(&self, name: &str) -> Result<Duration, ConfigError> {
        flag_values::duration(name, self.get(name))
    }

    /// The value of a flag that takes a path, if it is not empty.
    pub(super) fn path(&self, name: &str) -> Option<PathBuf> {
        Some(self.get(name)).filter(|path| !path.is_empty()).map(PathBuf::from)
    }

    /// The value of a flag that takes addresses.
    pub(super) fn list(&self, name: &str) -> Result<Vec<Address>, ConfigError> {
        flag_values::list(name, self.get(name))
    }

    /// The value of a flag that takes addresses to listen on.
    pub(super) fn bind_list(&self, name: &str) -> Result<Vec<Address>, ConfigError> {
        flag_values::bind_list(name, self.get(name))
    }

    /// The value of a flag that takes names, separated by commas.
    pub(super) fn words(&self, name: &str) -> Vec<String> {
        let split = || {
            self.get(name)
                .split(',')
                .map(str::trim)
                .filter(|word| !word.is_empty())
                .map(str::to_owned)
        };
        self.lists.get(name).cloned().unwrap_or_else(|| split().collect())
    }

    /// Sets a flag to a list, whose entries may contain commas.
    pub(super) fn set_list(
        &mut self,
        name: &'static str,
        list: Vec<String>,
    ) -> Result<(), ConfigError> {
        self.set(name, &list.join(","))?;
        self.lists.insert(name, list);
        Ok(())
    }

    /// Whether the flag was set.
    #[must_use]
    pub fn is_set(&self, name: &str) -> bool {
        self.set.contains_key(name)
    }

    /// Warnings, to be logged once the log is configured.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Adds a warning.
    pub(super) fn warn(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    /// Sets a flag as on the command line.
    ///
    /// # Errors
    /// If the flag does not exist, or does not support this value.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        let flag = known(name)?;
        self.put(flag, value.to_owned(), ValueSource::CommandLine)
    }

    /// The name that a flag is stored under, and where its value came from, if it was set.
    pub(super) fn source(&self, flag: &Flag) -> (&'static str, Option<ValueSource>) {
        let name = if let Support::Twin(of) = flag.support { of } else { flag.name };
        (name, self.set.get(name).map(|(_, from)| *from))
    }

    /// Sets a flag. A flag that Synod does not implement is not stored: its value is accepted,
    /// refused, or causes a warning.
    pub(super) fn put(
        &mut self,
        flag: &'static Flag,
        value: String,
        from: ValueSource,
    ) -> Result<(), ConfigError> {
        if flag.kind == Kind::Switch {
            flag_values::boolean(flag.name, &value)?;
        }
        if flag.name == "feature-gates" {
            for (switch, value) in gates::switches(&value)? {
                self.set(switch, &value)?;
            }
        }
        match flag.support {
            Support::Honoured => {
                self.set.insert(flag.name, (value, from));
            }
            Support::Twin(of) => {
                self.set.insert(of, (value, from));
            }
            Support::Only { values, lacks } => check_only(flag, &value, values, lacks)?,
            Support::Told(instead) => {
                let differs = match flag.kind {
                    Kind::Switch => {
                        flag_values::boolean(flag.name, &value)
                            != flag_values::boolean(flag.name, flag.default)
                    }
                    Kind::Value => {
                        match [&value, flag.default]
                            .map(|text| flag_values::duration(flag.name, text))
                        {
                            [Ok(given), Ok(default)] => given != default,
                            _ => value != flag.default,
                        }
                    }
                };
                if differs {
                    self.warnings.push(format!("--{}={value}: {instead}", flag.name));
                }
            }
        }
        Ok(())
    }
}

/// The error for a value that is not one of a few words.
pub(super) fn one_of(flag: &str, value: &str, allowed: &str) -> ConfigError {
    ConfigError::new(format!("--{flag}={value}: expected {allowed}"))
}

/// Refuses a `value` that is not among the accepted `values`, with `lacks` as the reason.
fn check_only(flag: &Flag, value: &str, values: &[&str], lacks: &str) -> Result<(), ConfigError> {
    let same = |allowed: &&str| match flag.kind {
        Kind::Switch => {
            flag_values::boolean(flag.name, value) == flag_values::boolean(flag.name, allowed)
        }
        Kind::Value => *allowed == value,
    };
    if values.iter().any(same) {
        return Ok(());
    }
    let shown: Vec<_> =
        values.iter().map(|value| if value.is_empty() { "''" } else { value }).collect();
    Err(ConfigError::new(format!(
        "--{}={value} is not supported yet: {lacks} (accepted at: {})",
        flag.name,
        shown.join(", ")
    )))
}

/// The flag of this name.
///
/// # Errors
/// If there is none; with the closest one, if any is close.
pub(super) fn known(name: &str) -> Result<&'static Flag, ConfigError> {
    flags::find(name).ok_or_else(|| {
        let hint = flags::nearest(name)
            .map(|near| format!("; did you mean --{near}?"))
            .unwrap_or_default();
        ConfigError::new(format!(
            "flag provided but not defined: -{name}{hint} (--help lists all flags)"
        ))
    })
}
