//! The faults that are in force in a demo, and what follows from them. Members are numbered from 0.

use std::cmp::Reverse;
use std::time::Duration;

/// The name of the witness.
pub(super) const WITNESS: &str = "witness";

/// The name of a member.
pub(super) fn name(member: usize) -> String {
    format!("m{}", member + 1)
}

/// The names of members as a phrase: `m1`, `m1 and m2`, `m1, m2 and m3`.
pub(super) fn names(members: &[usize]) -> String {
    let mut names: Vec<String> = members.iter().copied().map(name).collect();
    match names.pop() {
        Some(last) if !names.is_empty() => format!("{} and {last}", names.join(", ")),
        last => last.unwrap_or_default(),
    }
}

/// The faults of one member. The default is a healthy member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Condition {
    /// The member's side of the partition. All start on side 0, and each cut creates a higher
    /// number. Members reach each other only on the same side.
    pub(super) side: usize,
    /// The time that its traffic with each peer takes, in each direction.
    pub(super) delay: Duration,
    pub(super) is_stopped: bool,
    pub(super) is_lying: bool,
    pub(super) is_cut_from_witness: bool,
}

/// The faults of the witness. The default is a healthy witness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct WitnessCondition {
    /// The time that its traffic with each member takes, in each direction.
    pub(super) delay: Duration,
    pub(super) is_stopped: bool,
    pub(super) is_cut: bool,
}

/// The faults of all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Faults {
    pub(super) members: Vec<Condition>,
    /// The number of members that the protocol needs to make progress.
    pub(super) quorum: usize,
    /// `None` in a demo without a witness.
    pub(super) witness: Option<WitnessCondition>,
    /// The member that was last observed to decide alone, with the witness's grant.
    pub(super) holder: Option<usize>,
}

impl Faults {
    pub(super) fn none(count: usize, quorum: usize) -> Faults {
        Faults { members: vec![Condition::default(); count], quorum, witness: None, holder: None }
    }

    /// The members whose condition passes a test.
    pub(super) fn select(&self, test: impl Fn(&Condition) -> bool) -> Vec<usize> {
        (0..self.members.len()).filter(|member| test(&self.members[*member])).collect()
    }

    /// Puts these members on a side of their own.
    pub(super) fn cut(&mut self, members: &[usize]) {
        let new_side = self.members.iter().map(|member| member.side).max().unwrap_or(0) + 1;
        for member in members {
            self.members[*member].side = new_side;
            self.members[*member].is_cut_from_witness = true;
        }
    }

    /// The side with the most running members; among equals the one with a quorum, or the oldest.
    pub(super) fn main_side(&self) -> usize {
        let sides = self.members.iter().map(|member| member.side);
        sides
            .max_by_key(|side| {
                (self.running_on(*side).len(), self.has_quorum_on(*side), Reverse(*side))
            })
            .unwrap_or(0)
    }

    pub(super) fn running_on(&self, side: usize) -> Vec<usize> {
        self.select(|member| member.side == side && !member.is_stopped)
    }

    /// The running members on this member's side, including the member itself unless it is stopped.
    pub(super) fn reached_by(&self, member: usize) -> Vec<usize> {
        self.running_on(self.members[member].side)
    }

    pub(super) fn is_cut(&self, member: usize) -> bool {
        self.members[member].side != self.main_side()
    }

    pub(super) fn lacks_quorum(&self, member: usize) -> bool {
        !self.has_quorum_on(self.members[member].side)
    }

    /// Whether any side can make progress.
    pub(super) fn has_quorum(&self) -> bool {
        self.has_quorum_on(self.main_side())
    }

    fn has_quorum_on(&self, side: usize) -> bool {
        let running = self.running_on(side);
        running.len() >= self.quorum || self.holder.is_some_and(|holder| running.contains(&holder))
    }

    pub(super) fn reaches_witness(&self, member: usize) -> bool {
        let is_up = self.witness.is_some_and(|witness| !witness.is_stopped && !witness.is_cut);
        is_up && !self.members[member].is_cut_from_witness
    }

    pub(super) fn is_link_cut(&self, one: usize, other: usize) -> bool {
        self.members[one].side != self.members[other].side
    }

    pub(super) fn link_delay(&self, one: usize, other: usize) -> Duration {
        self.members[one].delay.max(self.members[other].delay)
    }

    /// Whether every member runs, does not lie, and reaches all others. Delays only slow the
    /// members down.
    pub(super) fn can_converge(&self) -> bool {
        let all_are_connected = self.reached_by(0).len() == self.members.len();
        all_are_connected && self.members.iter().all(|member| !member.is_lying)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members that are cut off together reach each other, and the larger group counts as the
    /// cluster.
    #[test]
    fn the_larger_side_is_the_main_one() {
        let mut faults = Faults::none(5, 3);
        faults.cut(&[0, 1, 2]);
        assert!(!faults.is_link_cut(0, 2) && faults.is_link_cut(2, 3));
        assert!(!faults.is_cut(0) && !faults.lacks_quorum(0));
        assert!(faults.is_cut(3) && faults.lacks_quorum(3));

        faults.members[1].is_stopped = true;
        assert_eq!(faults.reached_by(0), [0, 2]);
        assert!(faults.lacks_quorum(0) && faults.is_cut(0) && !faults.is_cut(3));
    }

    #[test]
    fn names_read_as_a_phrase() {
        assert_eq!(
            [names(&[2]), names(&[0, 1]), names(&[0, 1, 9])],
            ["m3", "m1 and m2", "m1, m2 and m10"]
        );
    }
}
