//! The acceptors of each slot, and configuration changes (Paxos Made Simple, section 3).
//!
//! "Allow a leader to get α commands ahead by letting the set of servers that execute instance i+α
//! of the consensus algorithm be specified by the state after execution of the ith state machine
//! command." So a configuration is a value like any other; decided in slot i, it is in force from
//! slot i+[`ALPHA`] on. A replica takes part in a slot only once it knows all values up to
//! [`ALPHA`] before it, so all agree on the slot's acceptors: any set may follow any other, without
//! a joint configuration.
//!
//! A configuration names the one it was derived from. If another one was decided in between it is
//! void, and its proposer refuses the change as busy: the caller has checked it against a
//! configuration that no longer holds.
//!
//! The change takes effect only after [`ALPHA`] more slots, which replicas fill with no-ops.

use std::collections::VecDeque;
use std::sync::Arc;

use synod_core::{Change, ChangeError, Index, Members, NodeId, Output, Refusal};

use super::Paxos;
use super::message::{Configurations, Value};

/// The distance between a configuration's decision and its effect, and so the number of slots that
/// may be open at once. A constant and no option: replicas that differ in it would not agree on the
/// acceptors.
pub const ALPHA: u64 = 16;

/// The relevant configurations, each with the slot in which it was decided.
///
/// Invariants: never empty; ascending; the first is in force at `start.next()`.
pub(super) struct Settings {
    /// All configurations decided up to here are in the list.
    start: Index,
    decided: VecDeque<(Index, Arc<Members>)>,
}

/// The first slot in which a configuration decided in this one is in force.
fn from(decided: Index) -> Index {
    if decided == Index::ZERO { Index::ZERO } else { Index(decided.0 + ALPHA) }
}

impl Settings {
    /// The initial configuration of a cluster.
    pub(super) fn new(members: Arc<Members>) -> Settings {
        Settings { start: Index::ZERO, decided: VecDeque::from([(Index::ZERO, members)]) }
    }

    /// The configurations of a snapshot or a checkpoint as of `start`; `None` if they are invalid.
    pub(super) fn restored(start: Index, list: &Configurations) -> Option<Settings> {
        let ascends = list.windows(2).all(|pair| pair[0].0 < pair[1].0);
        let fits = list
            .iter()
            .all(|(at, members)| *at <= start && members.is_sound() && !members.is_joint());
        let decided: VecDeque<_> = list.iter().cloned().collect();
        (!decided.is_empty() && ascends && fits).then_some(Settings { start, decided })
    }

    /// All configurations decided up to here are in the list.
    pub(super) fn start(&self) -> Index {
        self.start
    }

    /// The configuration with a slot's acceptors. The slot must be within [`ALPHA`] of the decided
    /// ones, and above `start`.
    pub(super) fn at(&self, slot: Index) -> &Arc<Members> {
        let found = self.decided.iter().rev().find(|(decided, _)| from(*decided) <= slot);
        &found.or(self.decided.front()).expect("there is always a configuration").1
    }

    /// The latest configuration, in force or not, and its slot.
    pub(super) fn newest(&self) -> &(Index, Arc<Members>) {
        self.decided.back().expect("there is always a configuration")
    }

    /// Records the decision of a slot; returns whether it is a valid configuration.
    pub(super) fn decide(&mut self, slot: Index, value: &Value) {
        if let Value::Members { after, members } = value
            && slot > self.newest().0
            && slot > self.start
            && *after == self.newest().0
        {
            self.decided.push_back((slot, members.clone()));
        }
    }

    /// The configuration that was decided in this slot, unless it was void.
    pub(super) fn decided_in(&self, slot: Index) -> Option<&Arc<Members>> {
        self.decided.iter().find(|(at, _)| *at == slot).map(|(_, members)| members)
    }

    /// The list as of a decided slot at or after `start`.
    pub(super) fn as_of(&self, slot: Index) -> Option<Configurations> {
        if slot < self.start {
            return None;
        }
        let mut list: Configurations =
            self.decided.iter().filter(|(at, _)| *at <= slot).cloned().collect();
        let in_force = list.iter().rposition(|(at, _)| from(*at) <= slot.next()).unwrap_or(0);
        list.drain(..in_force);
        Some(list)
    }

    /// Drops what only matters up to a slot.
    pub(super) fn drop_through(&mut self, slot: Index) {
        if slot <= self.start {
            return;
        }
        self.start = slot;
        while self.decided.get(1).is_some_and(|(at, _)| from(*at) <= slot.next()) {
            self.decided.pop_front();
        }
    }

    /// All present, future and recent members.
    pub(super) fn everybody(&self) -> Vec<NodeId> {
        let mut all: Vec<NodeId> =
            self.decided.iter().flat_map(|(_, members)| members.all()).collect();
        all.sort_unstable();
        all.dedup();
        all
    }
}

/// A change that was requested from this replica.
pub(super) struct PendingChange {
    /// The slot of the configuration that it was derived from, and the result.
    after: Index,
    members: Arc<Members>,
    /// The slot in which its configuration was chosen; whether it is valid is known once all
    /// earlier slots are decided.
    pub(super) chosen_in: Option<Index>,
}

/// The configuration after any number of `changes`, without a joint one in between.
fn changed(members: &Members, changes: &[Change]) -> Result<Members, ChangeError> {
    members.enter_joint(changes)?.leave_joint()
}

impl Paxos {
    /// Whether the latest configuration is not in force yet in the next slot.
    pub(super) fn is_changing(&self) -> bool {
        from(self.settings.newest().0) > self.decided.next()
    }

    /// Whether this replica may propose: it is a member in some future slot.
    pub(super) fn takes_part(&self) -> bool {
        let belongs = |members: &Members| members.contains(self.id) && !members.voters.is_empty();
        belongs(self.members_at(self.decided.next())) || belongs(&self.settings.newest().1)
    }

    /// A slot is decided, and all before it: if it contains the requested change, that is done, or
    /// it was void.
    pub(super) fn settle_change(&mut self, slot: Index) {
        if self.change.as_ref().is_some_and(|change| change.chosen_in == Some(slot)) {
            if self.settings.decided_in(slot).is_some() {
                self.change = None;
            } else if let Some(change) = &mut self.change {
                change.chosen_in = None;
            }
        }
    }

    pub(super) fn reconfigure(&mut self, changes: &[Change], out: &mut Output<Self>) {
        if !self.takes_part() {
            return out.decline(Refusal::Stopped);
        }
        // The next change may be derived from one that is not in force yet, but a replica proposes
        // only one at a time.
        if self.change.is_some() {
            return out.decline(Refusal::Busy);
        }
        let (after, members) = self.settings.newest();
        match changed(members, changes) {
            Ok(members) => {
                self.change = Some(PendingChange {
                    after: *after,
                    members: Arc::new(members),
                    chosen_in: None,
                });
            }
            Err(error) => out.decline(Refusal::Invalid(error.to_string())),
        }
    }

    /// The configuration to propose next, if a change was requested and none is in progress.
    pub(super) fn next_change(&mut self, out: &mut Output<Self>) -> Option<Value> {
        let PendingChange { after, members, chosen_in: None } = self.change.as_ref()? else {
            return None;
        };
        let own = |value: &Value| matches!(value, Value::Members { .. });
        if self.attempts.values().any(|attempt| attempt.own.as_ref().is_some_and(own)) {
            return None;
        }
        if *after != self.settings.newest().0 {
            // Another replica's change came first.
            self.change = None;
            out.decline(Refusal::Busy);
            return None;
        }
        Some(Value::Members { after: *after, members: members.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(nodes: &[u64]) -> Arc<Members> {
        Arc::new(Members::of(nodes.iter().copied().map(NodeId)))
    }

    fn change(after: u64, nodes: &[u64]) -> Value {
        Value::Members { after: Index(after), members: of(nodes) }
    }

    /// A configuration takes effect ALPHA slots after its decision, and is void if another came in
    /// between.
    #[test]
    fn a_configuration_waits_for_its_slot() {
        let mut settings = Settings::new(of(&[1, 2, 3]));
        settings.decide(Index(5), &change(0, &[1, 2]));
        settings.decide(Index(6), &change(0, &[1, 2, 3, 4]));
        settings.decide(Index(7), &change(5, &[1, 2, 4]));
        assert_eq!(settings.at(Index(4 + ALPHA)), &of(&[1, 2, 3]));
        assert_eq!(settings.at(Index(5 + ALPHA)), &of(&[1, 2]));
        assert_eq!(settings.at(Index(6 + ALPHA)), &of(&[1, 2]));
        assert_eq!(settings.at(Index(7 + ALPHA)), &of(&[1, 2, 4]));
        assert_eq!(settings.decided_in(Index(6)), None);
    }

    /// A snapshot carries the same configurations as a replica that has applied everything.
    #[test]
    fn a_snapshot_carries_what_is_to_come() {
        let mut settings = Settings::new(of(&[1, 2, 3]));
        settings.decide(Index(5), &change(0, &[1, 2]));
        let list = settings.as_of(Index(8)).expect("it is known");
        assert_eq!(list.len(), 2);
        let mut other = Settings::restored(Index(8), &list).expect("it makes sense");
        for slot in 9..40 {
            assert_eq!(other.at(Index(slot)), settings.at(Index(slot)), "slot {slot}");
        }
        other.drop_through(Index(30));
        assert_eq!(other.as_of(Index(30)).map(|list| list.len()), Some(1));
        assert_eq!(other.as_of(Index(29)), None);
    }
}
