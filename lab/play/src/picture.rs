//! The picture of a replica's log on the playground's page, in a form that fits every protocol.
//!
//! A *picture* has a *cell* for each entry of the log. It is drawn by replaying the records on the
//! replica's disk, oldest first. Each protocol has its own records, so it implements [`Shown`] to
//! say what a record does to the picture; the implementations are in `shown`.
//!
//! Most logs have one entry at a position. A chain of blocks can fork, so cells at the same
//! position are told apart by their *branch*.

use std::collections::BTreeMap;

use serde::Serialize;
use synod_core::{Batch, Command, Members, Protocol};
use synod_protocols::ElectionTimer;
use synod_sim::family::Family;

/// The branch of every entry of a log without forks, and of the blocks of the best chain.
pub(crate) const MAIN_BRANCH: u32 = 0;

/// The text of an entry without commands. Such an entry fills a gap, or begins a term.
pub(crate) const NO_COMMANDS: &str = "∅";

/// How the playground shows a protocol. `Family` is the simulator's description of the protocol.
pub(crate) trait Shown: Family {
    /// The protocol's word for [`Status::term`](synod_core::Status::term), such as `ballot` or
    /// `view`. It is empty if the protocol has no terms.
    const TERM_NAME: &'static str;

    /// The script with which the page begins when the user picks this protocol instead of a lesson:
    /// a healthy cluster that has got its first command.
    const FIRST_SCRIPT: &'static str;

    /// Whether entries with the same position and content, but of different terms, are different
    /// entries. In Raft they are. In Paxos a value keeps its identity from ballot to ballot. This
    /// determines whether an entry is shown as doomed when another replica has decided the same
    /// content at that position, but in another term.
    const TERM_IDENTIFIES_ENTRY: bool = false;

    /// Applies one record to the picture. Records come in the order in which they were written.
    fn draw(record: &<Self::Protocol as Protocol>::Record, picture: &mut Picture);

    /// Completes the picture after the last record, with what only the running replica knows. The
    /// protocol is `None` while the replica is down.
    fn finish(_protocol: Option<&Self::Protocol>, _picture: &mut Picture) {}

    /// The timer with which a replica watches its leader, if one is running.
    fn election_timer(_protocol: &Self::Protocol) -> Option<ElectionTimer> {
        None
    }
}

/// A replica's log as the records so far describe it.
#[derive(Default)]
pub(crate) struct Picture {
    /// The last position that the snapshot covers, or 0 without a snapshot.
    pub(crate) base: u64,
    /// The latest promise to other replicas, in words: a vote, or the lowest ballot that is still
    /// accepted.
    pub(crate) promise: String,
    /// The cells after the snapshot, by position and branch.
    pub(crate) cells: BTreeMap<(u64, u32), Cell>,
    /// The state that a new cell gets: `Written` while records from the disk are drawn, and
    /// `Pending` for the records that still wait for the disk.
    pub(crate) new_cell_state: CellState,
}

/// One entry of a log. The page depends on the serialized names of the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Cell {
    /// The position in the log, or the height of a block.
    pub(crate) at: u64,
    /// [`MAIN_BRANCH`], or a higher number for a block of a fork.
    pub(crate) branch: u32,
    /// The cell's label: the term, ballot or view of an entry, or the hash of a block.
    pub(crate) mark: String,
    /// The entry's commands or configuration, in words.
    pub(crate) text: String,
    pub(crate) state: CellState,
    /// The `mark` of the block that this block extends. It is empty in a log without forks.
    #[serde(rename = "after", skip_serializing_if = "String::is_empty")]
    pub(crate) parent: String,
}

/// How far an entry has come at one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CellState {
    /// The entry is only in memory, so a crash loses it.
    #[default]
    Pending,
    /// The entry is on the disk, but the replica does not know whether it is decided.
    Written,
    /// The replica knows that the entry is decided.
    Decided,
    /// Some replica has decided a different entry at this position, or at the position of an entry
    /// on which this one builds. A block is never doomed, because its fork can still win.
    Doomed,
}

impl Picture {
    /// Puts an entry at a position of the main branch, in place of any entry that was there.
    pub(crate) fn put(&mut self, at: u64, mark: String, text: String) {
        let state = self.new_cell_state;
        let cell = Cell { at, branch: MAIN_BRANCH, mark, text, state, parent: String::new() };
        self.cells.insert((at, MAIN_BRANCH), cell);
    }

    /// Removes the entries at `first` and at all later positions.
    pub(crate) fn truncate_from(&mut self, first: u64) {
        // `split_off` removes the cells from this key on. The main branch has the lowest number, so
        // that includes every branch at `first`.
        self.cells.split_off(&(first, MAIN_BRANCH));
    }

    /// Marks the entry at a position as decided. A position that the snapshot covers has no cell,
    /// so there is nothing to mark.
    pub(crate) fn decide(&mut self, at: u64) {
        if let Some(cell) = self.cells.get_mut(&(at, MAIN_BRANCH)) {
            cell.state = CellState::Decided;
        }
    }

    /// Replaces the entries up to and including `last` by a snapshot.
    pub(crate) fn compact_to(&mut self, last: u64) {
        self.base = last;
        // Unlike `truncate_from`, this keeps the part that is split off: the cells after `last`.
        self.cells = self.cells.split_off(&(last + 1, MAIN_BRANCH));
    }

    /// Like `compact_to`, for a log whose entries build on each other, as in Raft. `mark` is the
    /// term of the snapshot's last entry.
    ///
    /// If the log has an entry of another term at `last`, the later entries continue a history that
    /// the snapshot has replaced, so they are removed too. A log that ends before `last` has no
    /// later entries to remove.
    pub(crate) fn rebase(&mut self, last: u64, mark: &str) {
        let own_entry = self.cells.get(&(last, MAIN_BRANCH));
        let conflicts_with_snapshot = own_entry.is_some_and(|cell| cell.mark != mark);
        if conflicts_with_snapshot {
            self.truncate_from(last);
        }
        self.compact_to(last);
    }
}

/// The text of a cell that holds a batch, such as `x=1 y=2`.
#[must_use]
pub(crate) fn batch_text(batch: &Batch) -> String {
    let commands: Vec<String> = batch.iter().map(command_text).collect();
    if commands.is_empty() { NO_COMMANDS.to_owned() } else { commands.join(" ") }
}

/// A command as the user typed it. A binary command, as in a simulated run, is shown by its ID.
fn command_text(command: &Command) -> String {
    match std::str::from_utf8(&command.payload) {
        Ok(text) if !text.chars().any(char::is_control) => text.to_owned(),
        _ => format!("{:?}", command.id),
    }
}

/// The text of a cell that holds a configuration, such as `members n1 n2, learners n3`. During a
/// membership change, a *joint* configuration also lists the voters of the old configuration:
/// `members n1 n2 n4, joint with n1 n2 n3`.
#[must_use]
pub(crate) fn members_text(members: &Members) -> String {
    let groups = [
        ("", &members.voters),
        (", joint with", &members.outgoing),
        (", learners", &members.learners),
    ];
    let mut text = "members".to_owned();
    for (heading, ids) in groups {
        if !ids.is_empty() {
            text.push_str(heading);
            text.extend(ids.iter().map(|id| format!(" {id:?}")));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::Picture;

    #[test]
    fn a_conflicting_snapshot_removes_the_later_entries() {
        for (mark, left) in [("t1", 2), ("t2", 0)] {
            let mut picture = Picture::default();
            for at in 1..=5 {
                picture.put(at, "t1".to_owned(), String::new());
            }
            picture.rebase(3, mark);
            assert_eq!((picture.base, picture.cells.len()), (3, left));
        }
    }
}
