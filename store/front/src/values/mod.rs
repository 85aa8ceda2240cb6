//! Parsing of flag values: URLs, durations, numbers, with a one-sentence error for each.

mod address;
mod ids;
mod secrets;
mod units;

pub use address::{Address, Place, Scheme, bind_list, list};
pub use ids::{added_member_id, first_eight};
pub use secrets::without_secrets;
pub use units::{boolean, duration, integer};

/// The reason why a flag's value is invalid, in one sentence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{sentence}")]
pub struct ConfigError {
    sentence: String,
}

impl ConfigError {
    /// An error with this message.
    #[must_use]
    pub fn new(sentence: impl Into<String>) -> ConfigError {
        ConfigError { sentence: sentence.into() }
    }

    /// The same error, for a value that came from an environment variable.
    #[must_use]
    pub fn through(self, variable: &str) -> ConfigError {
        ConfigError { sentence: format!("{variable} in the environment: {}", self.sentence) }
    }
}
