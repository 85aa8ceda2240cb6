//! The parameters of a run.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use synod_client::ServerAddress;

/// The deadline of calls, unless another is set: the default timeout of Kubernetes' API server.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// The kind of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Writes a key.
    Put,
    /// Reads a key, linearizably.
    Get,
    /// Reads a key from the member's local state.
    SerializableGet,
    /// Writes and linearizable reads in this proportion.
    Mixed {
        /// Reads, in percent.
        reads: u8,
    },
    /// Reads this many consecutive keys, linearizably.
    Range {
        /// The most keys of one response.
        limit: u64,
    },
    /// Compares a key's version, then writes or reads the key.
    Txn,
    /// Grants and revokes a lease: two calls, each counted.
    Lease,
}

impl Kind {
    /// The name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Kind::Put => "put",
            Kind::Get => "get",
            Kind::SerializableGet => "get-serializable",
            Kind::Mixed { .. } => "mixed",
            Kind::Range { .. } => "range",
            Kind::Txn => "txn",
            Kind::Lease => "lease",
        }
    }

    /// Whether it creates revisions, which a compaction can discard.
    #[must_use]
    pub fn writes_keys(self) -> bool {
        matches!(self, Kind::Put | Kind::Mixed { .. } | Kind::Txn)
    }

    /// Whether a history can be recorded: only for reads and writes of single keys.
    #[must_use]
    pub fn is_recordable(self) -> bool {
        matches!(self, Kind::Put | Kind::Get | Kind::SerializableGet | Kind::Mixed { .. })
    }
}

/// The distribution of keys.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Choice {
    /// Uniform.
    Uniform,
    /// One key after the other.
    Sequential,
    /// Zipf's law: the k-th most popular key has a weight of 1 / k^s.
    Zipf(f64),
    /// Nine in ten requests use this many first keys, the others any.
    Hot(u64),
}

/// Connections of a run: more have no free ports on one machine.
const CONNECTIONS_MAX: usize = 50_000;
/// Concurrent streams on one connection.
const STREAMS_MAX: usize = 100_000;
/// Keys of a range's response.
const LIMIT_MAX: u64 = 1_000_000;

/// When requests start.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pace {
    /// A closed loop: at the completion of an earlier one.
    Closed,
    /// An open loop: at this rate over all connections, evenly spaced.
    Open {
        /// Requests per second.
        rate: f64,
    },
}

/// When the run ends: at the first of both conditions.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct End {
    /// After this time.
    pub after: Duration,
    /// After this number of requests, without the warm-up.
    pub requests: u64,
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The endpoints, used in turn by the connections.
    pub endpoints: Vec<ServerAddress>,
    /// The number of connections, at least 1.
    pub connections: usize,
    /// Requests in flight on each connection.
    pub streams: usize,
    /// The kind of requests.
    pub kind: Kind,
    /// When requests start.
    pub pace: Pace,
    /// When the run ends.
    pub end: End,
    /// The duration of the warm-up, which is not counted.
    pub warmup: Duration,
    /// The number of keys.
    pub keys: u64,
    /// The length of a key in bytes; at least the number of digits of the last key.
    pub key_bytes: usize,
    /// The length of a value in bytes.
    pub value_bytes: usize,
    /// If given, lengths are uniformly distributed between this and `value_bytes`.
    pub value_bytes_min: Option<usize>,
    /// The distribution of keys.
    pub choice: Choice,
    /// The seed of the random generator.
    pub seed: u64,
    /// Requests of an open loop that may wait for a stream on each connection; further ones are
    /// dropped and counted.
    pub backlog_max: usize,
    /// The file for the run's history, for `synod check`. Such a run uses keys of its own.
    pub history: Option<PathBuf>,
    /// The deadline that each request carries.
    pub deadline: Option<Duration>,
    /// The period of compactions, which discard the history of all the store's keys.
    pub compact_every: Option<Duration>,
}

impl Default for Plan {
    fn default() -> Self {
        Plan {
            endpoints: Vec::new(),
            connections: 1,
            streams: 1,
            kind: Kind::Put,
            pace: Pace::Closed,
            end: End { after: Duration::from_secs(10), requests: u64::MAX },
            warmup: Duration::from_secs(1),
            keys: 10_000,
            key_bytes: 16,
            value_bytes: 256,
            value_bytes_min: None,
            choice: Choice::Uniform,
            seed: 1,
            backlog_max: 100_000,
            history: None,
            deadline: Some(DEADLINE),
            compact_every: None,
        }
    }
}

impl Plan {
    /// The range of value lengths.
    #[must_use]
    pub fn value_lengths(&self) -> RangeInclusive<usize> {
        self.value_bytes_min.unwrap_or(self.value_bytes)..=self.value_bytes
    }

    /// Validates the plan.
    ///
    /// # Errors
    /// One sentence about the first invalid parameter.
    pub fn check(&self) -> Result<(), String> {
        let digits = self.keys.max(1).to_string().len();
        let no = |sentence: String| Err(sentence);
        match self {
            plan if plan.endpoints.is_empty() => no("no endpoint is given".to_owned()),
            plan if !(1..=CONNECTIONS_MAX).contains(&plan.connections) => {
                no(format!("{} connections: expected 1 to {CONNECTIONS_MAX}", plan.connections))
            }
            plan if !(1..=STREAMS_MAX).contains(&plan.streams) => no(format!(
                "{} streams on each connection: expected 1 to {STREAMS_MAX}",
                plan.streams
            )),
            plan if plan.end.requests == 0 || plan.end.after.is_zero() => {
                no("the duration and the number of requests must be greater than 0".to_owned())
            }
            plan if plan.keys == 0 => no("at least one key is required".to_owned()),
            plan if plan.key_bytes < digits => no(format!(
                "{} keys need a key length of at least {digits} bytes, not {}",
                plan.keys, plan.key_bytes
            )),
            plan if plan.key_bytes > 1024 => {
                no(format!("keys of {} bytes: the limit is 1024", plan.key_bytes))
            }
            plan if plan.value_bytes > 16 << 20 => {
                no(format!("values of {} bytes: the limit is 16777216 (16 MiB)", plan.value_bytes))
            }
            plan if plan.value_lengths().is_empty() => no(format!(
                "values of {:?} bytes: the minimum must come first",
                plan.value_lengths()
            )),
            Plan { history: Some(_), kind, .. } if !kind.is_recordable() => no(format!(
                "cannot record a history of {}; use put, get, get-serializable or mixed",
                kind.name()
            )),
            Plan { kind: Kind::Range { limit }, .. } if !(1..=LIMIT_MAX).contains(limit) => {
                no(format!("{limit} keys per response: expected 1 to {LIMIT_MAX}"))
            }
            Plan { choice: Choice::Hot(hot), keys, .. } if !(1..=*keys).contains(hot) => {
                no(format!("{hot} hot keys: expected 1 to {keys}, the number of keys"))
            }
            Plan { pace: Pace::Open { rate }, .. } if !(0.1..=1e7).contains(rate) => {
                no(format!("a rate of {rate} per second is not between 0.1 and 10,000,000"))
            }
            Plan { kind: Kind::Mixed { reads }, .. } if *reads > 100 => {
                no(format!("{reads} % of reads: expected 0 to 100"))
            }
            Plan { choice: Choice::Zipf(s), .. } if !(0.01..=5.0).contains(s) => {
                no(format!("an exponent of {s} is not between 0.01 and 5"))
            }
            Plan { deadline: Some(deadline), .. }
                if !(0.001..=86_400.0).contains(&deadline.as_secs_f64()) =>
            {
                no(format!("a deadline of {deadline:?}: expected 0.001 to 86400 seconds"))
            }
            Plan { compact_every: Some(period), .. } if *period < Duration::from_millis(10) => {
                no(format!("a compaction every {period:?}: expected at least 0.01 seconds"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An invalid plan is refused with a reason before any request.
    #[test]
    fn impossible_plans() {
        let good = Plan {
            endpoints: vec![ServerAddress::Tcp(([127, 0, 0, 1], 1).into())],
            ..Plan::default()
        };
        assert_eq!(good.check(), Ok(()));
        let wrong = |change: fn(&mut Plan)| {
            let mut plan = good.clone();
            change(&mut plan);
            plan.check().unwrap_err()
        };
        assert!(wrong(|plan| plan.endpoints.clear()).contains("endpoint"));
        assert!(wrong(|plan| plan.streams = 0).contains("expected 1 to 100000"));
        assert!(wrong(|plan| plan.connections = usize::MAX).contains("expected 1 to 50000"));
        assert!(wrong(|plan| plan.end.requests = 0).contains("greater than 0"));
        assert!(wrong(|plan| plan.end.after = Duration::ZERO).contains("greater than 0"));
        assert!(wrong(|plan| plan.value_bytes_min = Some(257)).contains("257..=256"));
        assert!(wrong(|plan| plan.kind = Kind::Range { limit: 0 }).contains("expected 1 to"));
        assert!(wrong(|plan| plan.choice = Choice::Hot(0)).contains("expected 1 to 10000"));
        assert!(wrong(|plan| plan.key_bytes = 4).contains("5 bytes"));
        assert!(wrong(|plan| plan.pace = Pace::Open { rate: f64::NAN }).contains("rate"));
        assert!(wrong(|plan| plan.kind = Kind::Mixed { reads: 101 }).contains("101"));
        assert!(wrong(|plan| plan.choice = Choice::Zipf(9.0)).contains("exponent"));
    }
}
