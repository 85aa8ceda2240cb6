//! The options of Ben-Or's protocol.

use std::time::Duration;

use crate::options::options;

options! {
    /// Ben-Or's options. [`Options::check`] validates their combination.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Options {
        /// The time after which a replica that waits for votes asks for them again.
        retry: Duration = Duration::from_millis(100),
        /// Whether to flip a coin. Without one, the next value is the parity of the round. The
        /// protocol is then deterministic, and some schedule keeps it from ever deciding.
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
