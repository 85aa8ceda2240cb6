//! The options of protocols: each is declared once, with its documentation, its default and its
//! name in scripts.

use std::time::Duration;

/// Why a combination of options is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct OptionsError(pub &'static str);

/// The type of an option.
pub(crate) trait OptionValue: Sized {
    /// Parses a value from a command line or a script; `None` if it is invalid.
    fn parse(text: &str) -> Option<Self>;
}

impl OptionValue for Duration {
    fn parse(text: &str) -> Option<Duration> {
        let digits = text.find(|c: char| !c.is_ascii_digit())?;
        let number: u64 = text[..digits].parse().ok()?;
        match &text[digits..] {
            "us" => Some(Duration::from_micros(number)),
            "ms" => Some(Duration::from_millis(number)),
            "s" => Some(Duration::from_secs(number)),
            _ => None,
        }
    }
}

impl OptionValue for bool {
    fn parse(text: &str) -> Option<bool> {
        match text {
            "on" | "true" => Some(true),
            "off" | "false" => Some(false),
            _ => None,
        }
    }
}

impl OptionValue for u64 {
    fn parse(text: &str) -> Option<u64> {
        text.parse().ok()
    }
}

impl OptionValue for usize {
    fn parse(text: &str) -> Option<usize> {
        text.parse().ok()
    }
}

/// Returns the first broken rule as an error. A rule is a pair: true if the rule is broken, and the
/// error message.
pub(crate) fn check(
    rules: impl IntoIterator<Item = (bool, &'static str)>,
) -> Result<(), OptionsError> {
    match rules.into_iter().find(|(broken, _)| *broken) {
        Some((_, rule)) => Err(OptionsError(rule)),
        None => Ok(()),
    }
}

/// Declares a protocol's options. The protocol adds `fn rules(&self)`: invalid combinations, each
/// with an error message.
macro_rules! options {
    ($(#[$about:meta])* pub struct Options { $($(#[$meaning:meta])* $name:ident: $type:ty = $default:expr,)+ }) => {
        $(#[$about])*
        pub struct Options {
            $($(#[$meaning])* pub $name: $type,)+
            /// The rule that is left out, to test the tests.
            #[cfg(feature = "mutants")]
            pub mutant: Option<super::Mutant>,
        }

        impl Default for Options {
            fn default() -> Self {
                Options {
                    $($name: $default,)+
                    #[cfg(feature = "mutants")]
                    mutant: None,
                }
            }
        }

        impl Options {
            /// Sets the option `name` from text, as in command lines and scripts: `150ms`, `2s`,
            /// `64`, `on`, `off`.
            ///
            /// Returns false if there is no such option, or the value is invalid.
            pub fn set(&mut self, name: &str, value: &str) -> bool {
                let changed = match name.replace('-', "_").as_str() {
                    $(stringify!($name) => {
                        $crate::options::OptionValue::parse(value).map(|value| self.$name = value)
                    })+
                    #[cfg(feature = "mutants")]
                    "mutant" => {
                        let found = super::Mutant::ALL.iter().find(|mutant| mutant.name() == value);
                        found.map(|mutant| self.mutant = Some(*mutant))
                    }
                    _ => None,
                };
                changed.is_some()
            }

            /// Validates the combination of options.
            ///
            /// # Errors
            /// [`OptionsError`](super::OptionsError) with the broken rule.
            pub fn check(&self) -> Result<(), super::OptionsError> {
                $crate::options::check(self.rules())
            }
        }
    };
}

/// Declares the options of a protocol with a leader: the shared options below, and its own. The
/// protocol adds `fn own_rules(&self)`. A trailing `timed NAME` makes `Options::timed` set the
/// option `NAME` to the election timeout.
macro_rules! leader_options {
    ($(#[$about:meta])* pub struct Options { $($own:tt)* } $(timed $likewise:ident)?) => {
        $crate::options::options! {
            $(#[$about])*
            pub struct Options {
                /// The shortest time that a replica waits for its leader before it seeks an
                /// election, and that a leader waits for a quorum before it steps down. At least
                /// twice the heartbeat; ten times is usual.
                election_timeout: Duration = Duration::from_secs(1),
                /// The width of the random part: a replica waits between `election_timeout` and
                /// `election_timeout + election_jitter`. Too little, and several seek elections at
                /// once and none wins.
                election_jitter: Duration = Duration::from_secs(1),
                /// The longest time between two messages of the leader.
                heartbeat: Duration = Duration::from_millis(100),
                /// Serve linearizable reads by the leader's lease, without a round of messages.
                /// Correct only while clocks drift less than
                /// [`clock_drift_max`](Options::clock_drift_max).
                lease_reads: bool = false,
                /// The largest drift between two replicas' clocks within one election timeout; a
                /// leader's read lease is shortened by this time. It must be below the election
                /// timeout.
                clock_drift_max: Duration = Duration::from_millis(100),
                /// The number of messages with entries in flight to one peer; further entries wait
                /// for replies. At least 1.
                inflight_max: usize = 64,
                /// Delivered entries stay in memory, for peers that lag, up to this many bytes. A
                /// peer that needs older ones gets a snapshot.
                log_bytes_max: usize = 16 << 20,
                /// The size of entries that must not be dropped yet, such as undecided ones. Past
                /// it a leader refuses proposals as busy, and at twice as much a follower ignores
                /// new entries, which are then sent again. At least twice `log_bytes_max`.
                backlog_bytes_max: usize = 256 << 20,
                /// A leader steps down if its own records have not become durable for so long, and
                /// a replica in this state seeks no election until its disk makes progress again.
                disk_stuck_after: Duration = Duration::from_secs(2),
                $($own)*
            }
        }

        impl Options {
            /// Options with these timings, and all others in proportion.
            #[must_use]
            pub fn timed(heartbeat: Duration, election_timeout: Duration) -> Options {
                Options {
                    heartbeat,
                    election_timeout,
                    election_jitter: election_timeout,
                    clock_drift_max: election_timeout / 10,
                    disk_stuck_after: election_timeout * 2,
                    $($likewise: election_timeout,)?
                    ..Options::default()
                }
            }

            fn rules(&self) -> impl IntoIterator<Item = (bool, &'static str)> {
                let hour = Duration::from_secs(3600);
                let election = self.election_timeout;
                let common = [
                    (self.heartbeat.is_zero(), "heartbeat must be longer than zero"),
                    (election < self.heartbeat * 2, "election_timeout must be at least two heartbeats"),
                    (election > hour, "election_timeout must be at most an hour"),
                    (self.election_jitter > hour, "election_jitter must be at most an hour"),
                    (
                        self.lease_reads && self.clock_drift_max >= election,
                        "clock_drift_max must be below election_timeout",
                    ),
                    (self.inflight_max == 0, "inflight_max must be at least 1"),
                    (
                        self.backlog_bytes_max / 2 < self.log_bytes_max,
                        "backlog_bytes_max must be at least twice log_bytes_max",
                    ),
                    (self.disk_stuck_after < self.heartbeat, "disk_stuck_after must be at least one heartbeat"),
                ];
                common.into_iter().chain(self.own_rules())
            }
        }
    };
}

/// Adds a check for the active mutant, which is always false without the cargo feature `mutants`.
macro_rules! has_mutants {
    ($protocol:ident) => {
        impl $protocol {
            /// Whether this replica runs with that mutant.
            #[inline]
            pub(super) fn has(&self, mutant: super::Mutant) -> bool {
                self.options.has(mutant)
            }
        }

        impl super::Options {
            /// Whether replicas with these options run with that mutant.
            #[inline]
            #[cfg_attr(
                not(feature = "mutants"),
                allow(unused_variables, reason = "there are none in this build")
            )]
            pub(super) fn has(&self, mutant: super::Mutant) -> bool {
                #[cfg(feature = "mutants")]
                return self.mutant == Some(mutant);
                #[cfg(not(feature = "mutants"))]
                false
            }
        }
    };
}

pub(crate) use {has_mutants, leader_options, options};

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::raft::{Options, OptionsError};

    /// Every option can be set by name; unknown options and invalid values are reported.
    #[test]
    fn options_are_set_by_name() {
        let mut options = Options::default();
        assert!(options.set("election-timeout", "150ms") && options.set("pre_vote", "off"));
        assert_eq!(
            (options.election_timeout, options.pre_vote),
            (Duration::from_millis(150), false)
        );
        assert!(options.set("inflight_max", "3") && options.inflight_max == 3);
        assert!(!options.set("heartbeat", "soon") && !options.set("heartbeat", "10"));
        assert!(!options.set("colour", "red") && !options.set("lease_reads", "maybe"));
    }

    /// Each protocol's defaults are valid, and a broken rule is named.
    #[test]
    fn broken_rules_are_named() {
        assert_eq!(Options::default().check(), Ok(()));
        assert_eq!(crate::multipaxos::Options::default().check(), Ok(()));
        assert_eq!(crate::paxos::Options::default().check(), Ok(()));
        assert_eq!(crate::pbft::Options::default().check(), Ok(()));
        assert_eq!(crate::backup::Options::default().check(), Ok(()));
        assert_eq!(crate::causal::Options::default().check(), Ok(()));
        assert_eq!(crate::pow::Options::default().check(), Ok(()));
        let lease = Options { lease_reads: true, check_quorum: false, ..Options::default() };
        assert_eq!(lease.check(), Err(OptionsError("lease_reads needs check_quorum")));
    }
}
