//! The events of a run: the program's messages, in the same form for gRPC and JSON, and the faults.
//!
//! A response becomes an event only if the relay passes it to the program. Values are not recorded.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use synod_api::Method;

use crate::keys::KeyRange;

/// An event with its time since the start of the program.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) at: Duration,
    pub(crate) event: Event,
}

/// The number of a call. One call can carry many watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallId(pub(crate) u64);

/// A lease's ID, which is shown in hexadecimal, as by etcdctl.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LeaseId(pub(crate) i64);

impl LeaseId {
    /// The lease of a key that has none.
    pub(crate) const NONE: LeaseId = LeaseId(0);
}

/// A message or a fault. A `watch` of `None` means all watches of the call.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Event {
    Read {
        range: KeyRange,
        revision: i64,
    },
    Write(Write),
    WatchCreated(NewWatch),
    /// The program has all events up to `revision`. A progress notification has 0 `events`.
    WatchAdvanced {
        call: CallId,
        watch: Option<i64>,
        events: usize,
        revision: i64,
    },
    /// The store has ended a watch.
    WatchCanceled {
        call: CallId,
        watch: Option<i64>,
        reason: String,
    },
    /// The program has ended a watch.
    WatchClosed {
        call: CallId,
        watch: Option<i64>,
    },
    LeaseGranted {
        lease: LeaseId,
        ttl: Duration,
    },
    KeepAlive {
        lease: LeaseId,
    },
    /// A `ttl` of zero says that the lease has ended.
    KeepAliveResponse {
        lease: LeaseId,
        ttl: Duration,
    },
    /// An error, or a response whose contents no rule reads.
    Other {
        method: Method,
        error: Option<String>,
    },
    Fault(Fault),
}

impl Event {
    /// The error with which the store has refused or ended a call.
    pub(crate) fn error(&self) -> Option<&str> {
        match self {
            Event::Other { error, .. } => error.as_deref(),
            Event::WatchCanceled { watch: None, reason, .. } => Some(reason),
            _ => None,
        }
    }

    pub(crate) fn is_token_refusal(&self) -> bool {
        self.error().is_some_and(synod_client::is_token_refusal)
    }

    pub(crate) fn is_fault(&self) -> bool {
        matches!(self, Event::Fault(_))
    }
}

/// A request for a watch, with its response "created".
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NewWatch {
    pub(crate) call: CallId,
    pub(crate) watch: i64,
    pub(crate) member: usize,
    pub(crate) range: KeyRange,
    /// The requested first revision; 0 means "from now".
    pub(crate) start_revision: i64,
    /// The revision in the response's header.
    pub(crate) store_revision: i64,
}

/// A put, a delete or a transaction, with its result.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Write {
    pub(crate) kind: WriteKind,
    /// The same for two transactions with the same comparisons and the same success branch.
    pub(crate) fingerprint: u64,
    pub(crate) compared: Vec<KeyRange>,
    pub(crate) has_failed_comparison: bool,
    pub(crate) puts: Vec<(Bytes, LeaseId)>,
    pub(crate) deletes: Vec<KeyRange>,
    pub(crate) revision: i64,
}

impl Write {
    /// The keys that the write has put or deleted.
    pub(crate) fn changed(&self) -> impl Iterator<Item = KeyRange> {
        let puts = self.puts.iter().map(|(key, _)| KeyRange::single(key));
        puts.chain(self.deletes.iter().cloned())
    }

    pub(crate) fn changes(&self, range: &KeyRange) -> bool {
        self.changed().any(|changed| changed.overlaps(range))
    }

    pub(crate) fn is_applied(&self) -> bool {
        self.changed().next().is_some()
    }
}

/// The kinds of writes, from the least to the most dangerous to repeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WriteKind {
    /// A write without a condition.
    #[default]
    Plain,
    /// A transaction that only checks whether keys exist.
    Create,
    /// A transaction that depends on what the program has read.
    Update,
}

/// Selects the write that gets a timeout. It names no key, because keys may differ between runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WriteRank {
    pub(crate) kind: WriteKind,
    /// How many earlier writes of this kind have changed the same key.
    pub(crate) repetitions: usize,
}

/// A step of a scenario.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Fault {
    ConnectionsBroken,
    RevisionAdvanced {
        revision: i64,
    },
    Compacted {
        revision: i64,
    },
    KeepAlivesHeld,
    LeaseEnded(LeaseEnd),
    WriteTimedOut(Write),
    TokensExpired,
    CutOff {
        member: usize,
    },
    /// From now on, the program can learn of the partition from its member.
    LeaderLost {
        member: usize,
    },
}

/// The end of a lease whose keep-alives were held.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LeaseEnd {
    pub(crate) lease: LeaseId,
    /// The keys that were deleted with the lease.
    pub(crate) keys: Vec<Bytes>,
    /// The store's revision just after the end.
    pub(crate) revision: i64,
    /// Whether the test has revoked the lease instead of waiting for its TTL.
    pub(crate) is_revoked: bool,
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:6.2} s  {}", self.at.as_secs_f64(), self.event)
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lease {:016x}", self.0)
    }
}

/// `watch 3.0` is watch 0 of call 3, and `watch 3.*` is every watch of that call.
fn watch_name(call: CallId, watch: Option<i64>) -> String {
    match watch {
        Some(watch) => format!("watch {}.{watch}", call.0),
        None => format!("watch {}.*", call.0),
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Read { range, revision } => write!(f, "read {range} -> revision {revision}"),
            Event::Write(write) => write.fmt(f),
            Event::WatchCreated(watch) => watch.fmt(f),
            Event::WatchAdvanced { call, watch, events, revision } => {
                let name = watch_name(*call, *watch);
                write!(f, "{name} -> {events} event(s), up to revision {revision}")
            }
            Event::WatchCanceled { call, watch, reason } => {
                write!(f, "{} -> canceled: {reason}", watch_name(*call, *watch))
            }
            Event::WatchClosed { call, watch } => write!(f, "close {}", watch_name(*call, *watch)),
            Event::LeaseGranted { lease, ttl } => {
                write!(f, "grant -> {lease}, TTL {}", ttl.as_secs())
            }
            Event::KeepAlive { lease } => write!(f, "keep-alive for {lease}"),
            Event::KeepAliveResponse { lease, ttl } => {
                write!(f, "{lease} -> TTL {}", ttl.as_secs())
            }
            Event::Other { method, error } => {
                write!(f, "{} -> {}", method.name(), error.as_deref().unwrap_or("OK"))
            }
            Event::Fault(fault) => write!(f, "FAULT: {fault}"),
        }
    }
}

impl fmt::Display for NewWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", watch_name(self.call, Some(self.watch)), self.range)?;
        match self.start_revision {
            0 => write!(f, " from now")?,
            start => write!(f, " from revision {start}")?,
        }
        write!(f, " -> created on m{} at revision {}", self.member, self.store_revision)
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = match self.kind {
            WriteKind::Plain if self.puts.is_empty() => "delete",
            WriteKind::Plain => "put",
            WriteKind::Create | WriteKind::Update => "txn",
        };
        f.write_str(verb)?;
        if let Some(range) = self.changed().chain(self.compared.iter().cloned()).next() {
            write!(f, " {range}")?;
        }
        if let Some((_, lease)) = self.puts.first().filter(|(_, lease)| *lease != LeaseId::NONE) {
            write!(f, " with {lease}")?;
        }
        if self.changed().count() > 1 {
            write!(f, " and other keys")?;
        }
        let result = match (self.has_failed_comparison, self.is_applied()) {
            (true, _) => "comparison failed",
            (false, true) => "applied",
            (false, false) => "no change",
        };
        write!(f, " -> {result} at revision {}", self.revision)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::ConnectionsBroken => write!(f, "all connections break"),
            Fault::RevisionAdvanced { revision } => {
                write!(f, "the test writes its own key, up to revision {revision}")
            }
            Fault::Compacted { revision } => {
                write!(f, "the history is compacted at revision {revision}")
            }
            Fault::KeepAlivesHeld => write!(f, "keep-alives are held"),
            Fault::LeaseEnded(LeaseEnd { lease, is_revoked: true, .. }) => {
                write!(f, "{lease} is revoked, because its TTL is too long to wait for")
            }
            Fault::LeaseEnded(LeaseEnd { lease, .. }) => write!(f, "{lease} has ended"),
            Fault::WriteTimedOut(write) => write!(f, "{write}, but the response is a timeout"),
            Fault::TokensExpired => write!(f, "all tokens expire"),
            Fault::CutOff { member } => write!(f, "m{member} is cut off from the other members"),
            Fault::LeaderLost { member } => write!(f, "m{member} reports that it has no leader"),
        }
    }
}
