//! The pool of commands that wait to be mined (section 5, steps 1 and 2).
//!
//! Commands of a replica's own clients are announced to all peers repeatedly until they are in a
//! block of the best chain, so a lost message only costs time. Commands of other replicas are taken
//! only if there is room, because their origin announces them again. When a block leaves the best
//! chain its commands return to the pool.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_core::{Batch, Command, CommandId, NodeId};

use super::seen::{WINDOW, is_too_old};
use super::tree::Tree;

/// The bytes that a command counts against the pool's limit in addition to its payload.
const OVERHEAD_BYTES: usize = 64;

/// The commands that wait to be mined.
///
/// Invariant: `places` has the key in `waiting` of each waiting command, and nothing else.
#[derive(Debug, Default)]
pub(super) struct Pool {
    /// The commands by their place in the order of arrival.
    waiting: BTreeMap<u64, Command>,
    places: BTreeMap<CommandId, u64>,
    next_place: u64,
    bytes: usize,
    /// The numbers of this replica's own commands that are not delivered yet, mined or not.
    own: BTreeSet<u64>,
    /// Counts changes: the candidate block is outdated once this has increased.
    pub(super) version: u64,
}

/// The bytes that a command counts against the pool's limit.
fn cost(payload: &Bytes) -> usize {
    payload.len() + OVERHEAD_BYTES
}

impl Pool {
    /// Adds a batch of this replica's clients as a whole; returns false if there is no room.
    ///
    /// A command can no longer be mined once the chain has a number of its origin that is `WINDOW`
    /// higher (see `seen`). So the batch is also refused if it is half a window ahead of this
    /// replica's oldest undelivered command.
    pub(super) fn propose(&mut self, batch: &Batch, bytes_max: usize) -> bool {
        let bytes: usize = batch.iter().map(|command| cost(&command.payload)).sum();
        let newest = batch.iter().map(|command| command.id.number).max().unwrap_or_default();
        let oldest = self.own.first().copied().unwrap_or(newest);
        let is_full = self.bytes + bytes > bytes_max && !self.waiting.is_empty();
        if is_full || newest.saturating_sub(oldest) >= WINDOW / 2 {
            return false;
        }
        for command in batch.iter() {
            self.own.insert(command.id.number);
            self.put(command.clone());
        }
        true
    }

    /// Adds another replica's command, if there is room and it is new.
    pub(super) fn offer(&mut self, command: &Command, tree: &Tree, bytes_max: usize) {
        let has_room = self.bytes + cost(&command.payload) <= bytes_max;
        if has_room && !self.places.contains_key(&command.id) && is_minable(command.id, tree) {
            self.put(command.clone());
        }
    }

    /// Adds a command even if the pool is full: one from a losing block may have no other copy.
    pub(super) fn put(&mut self, command: Command) {
        if self.places.contains_key(&command.id) {
            return;
        }
        self.bytes += cost(&command.payload);
        self.places.insert(command.id, self.next_place);
        self.waiting.insert(self.next_place, command);
        self.next_place += 1;
        self.version += 1;
    }

    /// Adds a command even if the pool is full, unless the best chain has it or it is too old.
    pub(super) fn put_if_minable(&mut self, command: &Command, tree: &Tree) {
        if is_minable(command.id, tree) {
            self.put(command.clone());
        }
    }

    /// Removes a command that is in a block of the best chain.
    pub(super) fn remove(&mut self, id: CommandId) {
        let Some(place) = self.places.remove(&id) else { return };
        let Some(command) = self.waiting.remove(&place) else { return };
        self.bytes -= cost(&command.payload);
        self.version += 1;
    }

    /// Notes that a command was delivered, so that it no longer holds back this replica's new ones.
    pub(super) fn delivered(&mut self, id: CommandId, me: NodeId) {
        if id.origin == me {
            self.own.remove(&id.number);
        }
    }

    /// Stops waiting for own commands that a peer's snapshot contains, or has made too old. They
    /// are never delivered here, so they would hold back new commands for ever. `tree` must have
    /// only the snapshot's block.
    pub(super) fn snapshot_adopted(&mut self, tree: &Tree, me: NodeId) {
        self.own.retain(|number| is_minable(CommandId { origin: me, number: *number }, tree));
    }

    /// Chooses the oldest commands that make a valid next block, and drops those that cannot be
    /// mined any more.
    pub(super) fn choose(&mut self, tree: &Tree, bytes_max: usize) -> Batch {
        let tip = tree.tip();
        let mut chosen = Vec::new();
        let mut origins = tree.highest(tip).len();
        let mut bytes = 0;
        let mut stale = Vec::new();
        for command in self.waiting.values() {
            if !is_minable(command.id, tree) {
                stale.push(command.id);
                continue;
            }
            let length = command.payload.len() + BLOCK_OVERHEAD_BYTES;
            if bytes + length > bytes_max && !chosen.is_empty() {
                break;
            }
            // A new origin is counted once for each of its commands, which errs on the safe side.
            if !tree.highest(tip).contains_key(&command.id.origin) {
                origins += 1;
            }
            if origins > super::seen::ORIGINS_MAX {
                break;
            }
            bytes += length;
            chosen.push(command.clone());
        }
        for id in stale {
            self.remove(id);
        }
        Batch::from(chosen)
    }

    /// This replica's unmined commands, oldest first, up to this size.
    pub(super) fn own_waiting(&self, me: NodeId, bytes_max: usize) -> Batch {
        let mut chosen = Vec::new();
        let mut bytes = 0;
        for command in self.waiting.values().filter(|command| command.id.origin == me) {
            bytes += cost(&command.payload);
            if bytes > bytes_max && !chosen.is_empty() {
                break;
            }
            chosen.push(command.clone());
        }
        Batch::from(chosen)
    }

    /// The number of commands.
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }
}

/// The bytes that a command counts against a block's limit in addition to its payload. This is more
/// than `batch_bytes` counts, so a block is never too large.
const BLOCK_OVERHEAD_BYTES: usize = 64;

/// Whether the next block of the best chain could contain this command.
fn is_minable(id: CommandId, tree: &Tree) -> bool {
    let tip = tree.tip();
    !is_too_old(tree.highest(tip), id) && !tree.holds(id, tip)
}
