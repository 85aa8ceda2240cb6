//! What a person may choose about Ben-Or's protocol.

use std::time::Duration;

use crate::options::options;

options! {
    /// Ben-Or's options. [`Options::check`] tells whether they fit together.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Options {
        /// Who misses messages for so long asks for them.
        retry: Duration = Duration::from_millis(100),
        /// Whether a coin is thrown. Without, the next value is that of the round's number, odd or
        /// even: a deterministic protocol, which some schedule keeps from deciding for ever.
        coin: bool = true,
    }
}

impl Options {
    fn rules(&self) -> impl IntoIterator<Item = (bool, &'static str)> {
        let hour = Duration::from_secs(3600);
        [(
            self.retry.is_zero() || self.retry > hour,
            "retry must be above zero and at most an hour",
        )]
    }
}
