//! Draws the replicas of a [frame](crate::frames). It serves the user's scripts and simulated runs
//! alike.
//!
//! Only a blockchain has cells off the *main branch*: the blocks of its losing forks. Drawing takes
//! two passes:
//!
//! 1. [`draw`] looks at one replica. It builds the log from the records on the disk, so a replica
//!    that is down has a log too. The protocol `S` says what each record does to the picture.
//! 2. [`mark_doomed`] compares all logs, which shows what no single replica knows. For example, if
//!    n1 has decided `x` at position 3, then the undecided `y` at position 3 of n2 is *doomed*: it
//!    will be overwritten.

use std::collections::BTreeMap;

use synod_core::{AnyRecord, Machine, NodeId, Order, Role};
use synod_replica::Replica;

use crate::excerpt::shorten;
use crate::frames::{Log, ReplicaStatus, ReplicaView};
use crate::picture::{Cell, CellState, MAIN_BRANCH, Picture, Shown};

/// The cells of a log in a frame: the latest ones.
const CELLS_MAX: usize = 24;

/// Draws one replica, which is `None` while it is down. The `written` records are on its disk, and
/// a crash would lose the `pending` ones.
///
/// The view has no faults, no applied commands and no timer: only the caller knows those. Its log
/// is complete, until `shorten_logs` cuts it and sets `hidden`.
pub(crate) fn draw<'a, S: Shown, M: Machine>(
    id: NodeId,
    replica: Option<&Replica<M>>,
    written: impl IntoIterator<Item = &'a AnyRecord>,
    pending: impl IntoIterator<Item = &'a AnyRecord>,
) -> ReplicaView {
    let mut picture = Picture { new_cell_state: CellState::Written, ..Picture::default() };
    for record in written {
        S::draw(record.typed(), &mut picture);
    }
    picture.new_cell_state = CellState::Pending;
    for record in pending {
        S::draw(record.typed(), &mut picture);
    }
    // A blockchain uses this to move its best chain to the main branch.
    S::finish(replica.map(|replica| replica.protocol().typed()), &mut picture);

    let mut status = ReplicaStatus { promise: picture.promise, ..ReplicaStatus::default() };
    // A replica that is down reports nothing, so only its records mark entries as decided.
    let mut last_decided = 0;
    if let Some(replica) = replica {
        let reported = replica.status();
        status.role = role_name(reported.role);
        let has_terms = !S::TERM_NAME.is_empty();
        if has_terms {
            status.term = format!("{} {}", S::TERM_NAME, reported.term);
        }
        status.leader = reported.leader.map(|leader| format!("{leader:?}"));
        last_decided = reported.decided.0;
    }

    let mut cells: Vec<Cell> = picture.cells.into_values().collect();
    for cell in &mut cells {
        // The records alone may not show a decision: Raft keeps its commit index only in memory.
        // A block of a losing fork is not decided, although its height may be.
        if cell.branch == MAIN_BRANCH && cell.at <= last_decided {
            cell.state = CellState::Decided;
        }
        cell.text = shorten(&cell.text);
    }

    ReplicaView {
        id: format!("{id:?}"),
        process: if replica.is_some() { "up" } else { "down" },
        is_liar: false,
        is_disk_stuck: false,
        status,
        log: Log { base: picture.base, hidden: 0, cells },
        applied: 0,
        timer: None,
    }
}

/// Spells a role for the page: `PreCandidate` becomes `pre-candidate`.
fn role_name(role: Role) -> String {
    let mut name = String::new();
    for letter in format!("{role:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.extend(letter.to_lowercase());
    }
    name
}

/// Cuts each log down to its latest cells.
pub(crate) fn shorten_logs(replicas: &mut [ReplicaView]) {
    for replica in replicas {
        let log = &mut replica.log;
        log.hidden = log.cells.len().saturating_sub(CELLS_MAX);
        log.cells.drain(..log.hidden);
    }
}

/// Marks each undecided entry at whose position some replica has decided a different entry, and the
/// entries that build on it.
///
/// Call this before [`shorten_logs`], or a long log would already have lost the decisions that doom
/// the entries of a short one.
pub(crate) fn mark_doomed<S: Shown>(replicas: &mut [ReplicaView]) {
    // `SCRIPTS` is the order of entries that the protocol guarantees at every moment. In causal
    // broadcast and proof of work it is not total: replicas may rightly hold different entries at
    // one position, so one replica's decision dooms no entry of another replica.
    if S::SCRIPTS != Order::Total {
        return;
    }
    let mut decided_at: BTreeMap<u64, Cell> = BTreeMap::new();
    for cell in replicas.iter().flat_map(|replica| &replica.log.cells) {
        if cell.state == CellState::Decided {
            decided_at.insert(cell.at, cell.clone());
        }
    }
    for replica in replicas {
        let mut follows_doomed_entry = false;
        for cell in &mut replica.log.cells {
            // A decided entry stays decided even if another replica has decided differently, so that
            // the page shows both decisions.
            if cell.state == CellState::Decided {
                continue;
            }
            // A cell's `mark` is its term. In Raft, the same command in another term is another
            // entry. In Paxos it is the same value, accepted in another ballot.
            let has_lost_position = decided_at.get(&cell.at).is_some_and(|decided| {
                cell.text != decided.text || (S::TERM_IDENTIFIES_ENTRY && cell.mark != decided.mark)
            });
            if has_lost_position || follows_doomed_entry {
                cell.state = CellState::Doomed;
                // Where a term identifies an entry, each entry builds on the one before it. In
                // Paxos the positions are independent.
                follows_doomed_entry = S::TERM_IDENTIFIES_ENTRY;
            }
        }
    }
}
