//! When a member *renews* the object, and what the renewals prove.
//!
//! Reads succeed in a read-only bucket, and on two copies of a witness. So each member also writes
//! the object regularly, without changing who may claim, and tells its peer. The witness is
//! *proved* while this member's last write, and the last write that it has seen of its peer, are
//! recent.

use std::time::Duration;

use synod_core::{PairStatus, Time, mutant};

use crate::mutants::Mutant;
use crate::view::View;

/// Each member of a healthy pair renews after this many [units](unit()). A write proves the
/// witness for twice as long.
const PAIR_UNITS: u32 = 15;
/// The holder renews after this many units, because an operator may be waiting for that.
const HOLDER_UNITS: u32 = 2;
/// The object counts as unwritable after this many failed writes in a row. One or two may have
/// collided with the peer's writes.
const FAILURES_OF_UNWRITABLE: u32 = 3;

/// The election timeout, up to a second: a long timeout must not delay the alerts.
pub(super) fn unit(view: &View) -> Duration {
    view.settings.election_timeout.min(Duration::from_secs(1))
}

/// The times of both members' writes. Claims and releases count too.
#[derive(Default)]
pub(super) struct Renewals {
    /// The number of this member's last write, and when it was sent.
    last_sent: (u64, Time),
    /// The writes since the last success, including a write in flight.
    attempts: u32,
    /// When the last successful write was sent.
    written_at: Option<Time>,
    /// The peer's newest stamp, and when this member first saw it.
    peer_stamp: Option<(u64, Time)>,
}

impl Renewals {
    pub(super) fn on_sent(&mut self, now: Time, number: u64) {
        self.last_sent = (number, now);
        self.attempts = self.attempts.saturating_add(1);
    }

    pub(super) fn on_written(&mut self, number: u64) {
        let (last_number, sent_at) = self.last_sent;
        if number == last_number {
            self.written_at = Some(sent_at);
            self.attempts = 0;
        }
    }

    /// Notes the peer's stamp in the object that this member has read.
    pub(super) fn on_peer_stamp(&mut self, now: Time, stamp: u64) {
        if stamp > self.peer_stamp.map_or(0, |(known, _)| known) {
            self.peer_stamp = Some((stamp, now));
        }
    }

    /// Whether the pause after failed writes is over. A collision is repeated at once.
    pub(super) fn may_write(&self, view: &View) -> bool {
        let (_, sent_at) = self.last_sent;
        self.attempts < FAILURES_OF_UNWRITABLE
            || view.now.since(sent_at) >= unit(view) * HOLDER_UNITS
    }

    pub(super) fn is_due(&self, view: &View, pair: &PairStatus) -> bool {
        mutant!(WitnessHolderIsSilent => if pair.has_grant { return false });
        let interval = unit(view) * if pair.has_grant { HOLDER_UNITS } else { PAIR_UNITS };
        let is_recent = self.written_at.is_some_and(|at| view.now.since(at) < interval);
        !is_recent || self.attempts > 0
    }

    /// Whether writes keep failing. Each has followed a successful read.
    pub(super) fn is_unwritable(&self) -> bool {
        self.attempts > FAILURES_OF_UNWRITABLE
    }

    pub(super) fn has_written_lately(&self, view: &View) -> bool {
        self.written_at.is_some_and(|at| still_proves(view, at))
    }

    pub(super) fn has_seen_peer_lately(&self, view: &View) -> bool {
        self.peer_stamp.is_some_and(|(_, at)| still_proves(view, at))
    }
}

fn still_proves(view: &View, written_at: Time) -> bool {
    view.now.since(written_at) < unit(view) * PAIR_UNITS * 2
}
