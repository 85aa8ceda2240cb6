//! The values of a protocol's own flags, given or default.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_front::flag_values::{self, ConfigError};

use super::Row;
use crate::flag::Kind;

/// The values of one protocol's own flags. Asking for a flag that it does not have is a bug and
/// panics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chosen(BTreeMap<&'static str, String>);

impl Chosen {
    /// The default values.
    #[must_use]
    pub fn defaults(row: &Row) -> Chosen {
        Chosen(row.flags.iter().map(|flag| (flag.name, flag.default.to_owned())).collect())
    }

    /// The default values, except for these.
    ///
    /// # Errors
    /// If a flag does not belong to this protocol.
    pub fn of(row: &Row, given: &[(&str, &str)]) -> Result<Chosen, ConfigError> {
        let mut chosen = Chosen::defaults(row);
        for (name, value) in given {
            let Some(flag) = row.flags.iter().find(|flag| flag.name == *name) else {
                return Err(ConfigError::new(format!(
                    "--{name} is not a flag of --protocol={}",
                    row.name
                )));
            };
            if flag.kind == Kind::Switch {
                flag_values::boolean(name, value)?;
            }
            chosen.0.insert(flag.name, (*value).to_owned());
        }
        Ok(chosen)
    }

    /// Whether the protocol has this flag.
    #[must_use]
    pub fn has(&self, flag: &str) -> bool {
        self.0.contains_key(flag)
    }

    /// The value as text.
    ///
    /// # Panics
    /// If the protocol has no such flag.
    #[must_use]
    pub fn text(&self, flag: &str) -> &str {
        self.0.get(flag).unwrap_or_else(|| panic!("the protocol's row has no flag --{flag}"))
    }

    /// A boolean.
    ///
    /// # Errors
    /// One sentence with the allowed values.
    pub fn switch(&self, flag: &str) -> Result<bool, ConfigError> {
        flag_values::boolean(flag, self.text(flag))
    }

    /// An integer in `min..=max`.
    ///
    /// # Errors
    /// One sentence with the allowed values.
    pub fn integer(&self, flag: &str, min: i64, max: i64) -> Result<i64, ConfigError> {
        flag_values::integer(flag, self.text(flag), min, max)
    }

    /// A duration such as `500ms`.
    ///
    /// # Errors
    /// One sentence with the allowed values.
    pub fn span(&self, flag: &str) -> Result<Duration, ConfigError> {
        flag_values::duration(flag, self.text(flag))
    }

    /// One of these words.
    ///
    /// # Errors
    /// One sentence with the allowed values.
    pub fn word<T: Copy>(&self, flag: &str, allowed: &[(&str, T)]) -> Result<T, ConfigError> {
        let value = self.text(flag);
        allowed.iter().find(|(word, _)| *word == value).map(|(_, meaning)| *meaning).ok_or_else(
            || {
                let words: Vec<_> = allowed.iter().map(|(word, _)| *word).collect();
                ConfigError::new(format!("--{flag}={value}: expected {}", words.join(" or ")))
            },
        )
    }
}
