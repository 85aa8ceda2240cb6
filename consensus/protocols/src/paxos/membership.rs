//! The acceptors of each slot, and configuration changes (Paxos Made Simple, section 3).
//!
//! "Allow a leader to get α commands ahead by letting the set of servers that execute instance i+α
//! of the consensus algorithm be specified by the state after execution of the ith state machine
//! command." So a configuration is a value like any other; decided in slot i, it is in force from
//! slot i+[`ALPHA`] on. A replica proposes in a slot only once it knows all values up to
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

use synod_core::{Change, ChangeError, Index, Members, NodeId, Output, Refusal, mutant};

use super::message::{Configurations, Value};
use super::{Mutant, Paxos};

/// The distance between a configuration's decision and its effect, and so the number of slots that
/// may be open at once. A constant and no option: replicas that differ in it would not agree on the
/// acceptors.
pub const ALPHA: u64 = 16;

/// The configurations of the slots in memory and of future slots, each with the slot in which it
/// was decided.
///
/// Invariants: never empty; ascending; the first is in force at `start.next()`.
pub(super) struct ConfigurationHistory {
    /// The list begins with the state as of this slot, and is valid only for later slots.
    start: Index,
    decided: VecDeque<(Index, Arc<Members>)>,
}

/// The first slot in which a configuration is in force, if it was decided in the slot `decided`.
/// The initial configuration has slot zero, and is in force at once.
fn in_force_from(decided: Index) -> Index {
    if decided == Index::ZERO { Index::ZERO } else { Index(decided.0 + ALPHA) }
}

impl ConfigurationHistory {
    /// The initial configuration of a cluster.
    pub(super) fn new(members: Arc<Members>) -> ConfigurationHistory {
        ConfigurationHistory {
            start: Index::ZERO,
            decided: VecDeque::from([(Index::ZERO, members)]),
        }
    }

    /// The configurations of a snapshot or a checkpoint as of `start`; `None` if they are invalid.
    pub(super) fn restored(start: Index, list: &Configurations) -> Option<ConfigurationHistory> {
        let ascends = list.windows(2).all(|pair| pair[0].0 < pair[1].0);
        let fits = list
            .iter()
            .all(|(at, members)| *at <= start && members.is_sound() && !members.is_joint());
        let decided: VecDeque<_> = list.iter().cloned().collect();
        (!decided.is_empty() && ascends && fits).then_some(ConfigurationHistory { start, decided })
    }

    /// The slot after which the list is valid.
    pub(super) fn start(&self) -> Index {
        self.start
    }

    /// The configuration with a slot's acceptors. The slot must be within [`ALPHA`] of the decided
    /// ones, and above `start`.
    pub(super) fn at(&self, slot: Index) -> &Arc<Members> {
        let found = self.decided.iter().rev().find(|(decided, _)| in_force_from(*decided) <= slot);
        &found.or(self.decided.front()).expect("there is always a configuration").1
    }

    /// The latest configuration, in force or not, and its slot.
    pub(super) fn newest(&self) -> &(Index, Arc<Members>) {
        self.decided.back().expect("there is always a configuration")
    }

    /// Adds the value of a decided slot to the list, if it is a configuration that takes effect.
    pub(super) fn decide(&mut self, slot: Index, value: &Value) {
        let Value::Members { after, members } = value else { return };
        let (newest_at, _) = *self.newest();
        // After a lost snapshot, slots that the list covers already are learned again.
        let is_new = slot > newest_at && slot > self.start;
        // A configuration that was derived from an older one would undo the change in between.
        let is_void = *after != newest_at;
        if is_new && !is_void {
            self.decided.push_back((slot, members.clone()));
        }
    }

    /// The configuration that was decided in this slot, unless it was void.
    pub(super) fn decided_in(&self, slot: Index) -> Option<&Arc<Members>> {
        self.decided.iter().find(|(at, _)| *at == slot).map(|(_, members)| members)
    }

    /// The configurations for a snapshot that ends at `slot`: the one in force in the next slot,
    /// and those decided by then that take effect later. `None` for a slot before `start`.
    pub(super) fn as_of(&self, slot: Index) -> Option<Configurations> {
        if slot < self.start {
            return None;
        }
        let mut list: Configurations =
            self.decided.iter().filter(|(at, _)| *at <= slot).cloned().collect();
        let in_force =
            list.iter().rposition(|(at, _)| in_force_from(*at) <= slot.next()).unwrap_or(0);
        list.drain(..in_force);
        Some(list)
    }

    /// Drops the configurations that are not in force in any slot after `slot`.
    pub(super) fn drop_through(&mut self, slot: Index) {
        if slot <= self.start {
            return;
        }
        self.start = slot;
        while self.decided.get(1).is_some_and(|(at, _)| in_force_from(*at) <= slot.next()) {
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
    /// The slot of the configuration that the change was applied to.
    after: Index,
    /// The resulting configuration.
    members: Arc<Members>,
    /// The slot in which the new configuration was chosen. Whether the change is void is known only
    /// once all earlier slots are decided.
    pub(super) chosen_in: Option<Index>,
}

/// The configuration after any number of `changes`, without a joint one in between.
fn changed(members: &Members, changes: &[Change]) -> Result<Members, ChangeError> {
    members.enter_joint(changes)?.leave_joint()
}

impl Paxos {
    /// The configuration with the acceptors of a slot. This is not always the newest one: another
    /// proposer may not know that yet, and the two would count majorities that need not overlap.
    pub(super) fn members_at(&self, slot: Index) -> &Arc<Members> {
        mutant!(self, ConfigurationAtOnce => return &self.history.newest().1);
        self.history.at(slot)
    }

    /// Whether the latest configuration is not in force yet in the next slot.
    pub(super) fn is_changing(&self) -> bool {
        in_force_from(self.history.newest().0) > self.decided.next()
    }

    /// Whether this replica may propose: it is a member in the next slot, or in the newest
    /// configuration.
    pub(super) fn takes_part(&self) -> bool {
        let belongs = |members: &Members| members.contains(self.id) && !members.voters.is_empty();
        belongs(self.members_at(self.decided.next())) || belongs(&self.history.newest().1)
    }

    /// Completes the requested change if it was chosen in `slot`. All earlier slots are decided
    /// now, so it is known whether the change is void.
    pub(super) fn settle_change(&mut self, slot: Index) {
        let Some(change) = &mut self.change else { return };
        if change.chosen_in != Some(slot) {
            return;
        }
        if self.history.decided_in(slot).is_some() {
            self.change = None;
        } else {
            // The change is void. `next_change` sees that it is outdated, and declines it.
            change.chosen_in = None;
        }
    }

    /// Prepares a configuration with these changes for the next free slot, or declines them.
    pub(super) fn reconfigure(&mut self, changes: &[Change], out: &mut Output<Self>) {
        if !self.takes_part() {
            out.decline(Refusal::Stopped);
            return;
        }
        // The next change may be derived from one that is not in force yet, but a replica proposes
        // only one at a time.
        if self.change.is_some() {
            out.decline(Refusal::Busy);
            return;
        }
        let (after, members) = self.history.newest();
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

    /// The requested configuration, if it still needs a slot. Declines it if it is outdated.
    pub(super) fn next_change(&mut self, out: &mut Output<Self>) -> Option<Value> {
        let PendingChange { after, members, chosen_in: None } = self.change.as_ref()? else {
            return None;
        };
        let is_proposed = self
            .attempts
            .values()
            .any(|attempt| matches!(attempt.own, Some(Value::Members { .. })));
        if is_proposed {
            return None;
        }
        if *after != self.history.newest().0 {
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
        let mut history = ConfigurationHistory::new(of(&[1, 2, 3]));
        history.decide(Index(5), &change(0, &[1, 2]));
        history.decide(Index(6), &change(0, &[1, 2, 3, 4]));
        history.decide(Index(7), &change(5, &[1, 2, 4]));
        assert_eq!(history.at(Index(4 + ALPHA)), &of(&[1, 2, 3]));
        assert_eq!(history.at(Index(5 + ALPHA)), &of(&[1, 2]));
        assert_eq!(history.at(Index(6 + ALPHA)), &of(&[1, 2]));
        assert_eq!(history.at(Index(7 + ALPHA)), &of(&[1, 2, 4]));
        assert_eq!(history.decided_in(Index(6)), None);
    }

    /// A snapshot carries the same configurations as a replica that has applied everything.
    #[test]
    fn a_snapshot_carries_what_is_to_come() {
        let mut history = ConfigurationHistory::new(of(&[1, 2, 3]));
        history.decide(Index(5), &change(0, &[1, 2]));
        let list = history.as_of(Index(8)).expect("it is known");
        assert_eq!(list.len(), 2);
        let mut other = ConfigurationHistory::restored(Index(8), &list).expect("it makes sense");
        for slot in 9..40 {
            assert_eq!(other.at(Index(slot)), history.at(Index(slot)), "slot {slot}");
        }
        other.drop_through(Index(30));
        assert_eq!(other.as_of(Index(30)).map(|list| list.len()), Some(1));
        assert_eq!(other.as_of(Index(29)), None);
    }
}
