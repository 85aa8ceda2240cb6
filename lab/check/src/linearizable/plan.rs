//! Prepares a history for the [`search`](super::search), so that its inner loop only reads arrays.
//!
//! The plan adds three terms:
//! - A *stage* is an index into the completions, in order of time. At stage k the search has passed
//!   k completions, and the entries that are in progress at the next one are open.
//! - A *slot* is the bit that says whether an open entry has been placed in the order. It is reused
//!   after the entry's completion, so a million entries of five clients need only about five slots.
//! - A *class* is a set of entries with the same call and reply. They behave alike in every state,
//!   so the model is asked only once for all of them.

use std::hash::{BuildHasher, Hash};

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashTable};

use super::entry::{Entry, Search};
use crate::history::{NEVER, Time};
use crate::model::Model;
use crate::sort;
use crate::verdict::Limit;

/// The greatest number of operations that may be open at once. An operation of unknown outcome
/// stays open for ever. With more, the search gives up at once.
pub(crate) const OPEN_MAX: usize = 1024;

/// With more entries than this the search does not look ahead. The look-ahead may examine every
/// change for every read, which in a long history would cost more than it saves.
const LOOK_AHEAD_ENTRIES_MAX: usize = 20_000;

/// Stands for no stage. It is greater than every stage.
pub(super) const NO_STAGE: u32 = u32::MAX;

/// The properties of the entries. Each list is indexed by entry.
pub(super) struct Columns {
    pub(super) invoked: Vec<Time>,
    /// `NEVER` if the outcome is unknown.
    pub(super) completed: Vec<Time>,
    has_reply: Vec<bool>,
    /// It stays 0 for the entries to which `assign_slots` gives no slot. Those are never placed.
    pub(super) slot: Vec<u16>,
    pub(super) class: Vec<u32>,
    /// Whether the entry is a *read*, which never changes the state ([`Model::reads_only`]). Any
    /// other entry is a *change*.
    pub(super) reads_only: Vec<bool>,
    /// The stage at which the entry completes; [`NO_STAGE`] if its outcome is unknown.
    pub(super) stage: Vec<u32>,
}

/// An entry of unknown outcome. It never completes, so the search may place it, but need not.
#[derive(Clone, Copy)]
pub(super) struct UnknownEntry {
    pub(super) entry: u32,
    /// The first stage at which the entry is open.
    pub(super) open_from: u32,
}

/// Everything that the search needs to know of the history. It does not change during the search.
pub(super) struct Plan {
    pub(super) entries: Columns,
    /// For each stage, the entry that completes there.
    pub(super) completions: Vec<u32>,
    /// The lists of [`Plan::open_at`], one after another.
    open: Vec<u32>,
    /// The list of stage k is `open[open_starts[k]..open_starts[k + 1]]`.
    open_starts: Vec<u32>,
    /// The number of classes.
    pub(super) classes: usize,
    /// The entries of unknown outcome, grouped by class. Each group is in order of invocation. The
    /// search tries only the earliest unplaced entry of a group, which can stand in for the others.
    pub(super) unknown_classes: Vec<Vec<UnknownEntry>>,
    /// The number of slots. If it is above [`OPEN_MAX`], the plan is incomplete.
    pub(super) slots: usize,
    /// For each stage, the first stage from there on at which a read completes, or [`NO_STAGE`].
    /// Without look-ahead, it is `NO_STAGE` everywhere.
    pub(super) next_read: Vec<u32>,
    /// The entries that may change the state. The look-ahead searches them for one that can still
    /// make the next read possible. Without look-ahead, the list is empty.
    pub(super) changes: Vec<u32>,
}

impl Plan {
    pub(super) fn new<M: Model>(model: &M, entries: &[Entry<'_, M>]) -> Plan {
        debug_assert!(
            entries.is_sorted_by_key(|entry| entry.invoked),
            "entries come sorted by invocation"
        );
        let requests: Vec<_> = entries.iter().map(|entry| (entry.call, entry.reply)).collect();
        let (class, classes) = classify(requests);
        let reads_only = entries.iter().map(|entry| model.reads_only(entry.call, entry.reply));
        let columns = Columns {
            invoked: entries.iter().map(|entry| entry.invoked).collect(),
            completed: entries.iter().map(|entry| entry.completed).collect(),
            has_reply: entries.iter().map(|entry| entry.reply.is_some()).collect(),
            slot: vec![0; entries.len()],
            class,
            reads_only: reads_only.collect(),
            stage: vec![NO_STAGE; entries.len()],
        };
        Plan::from_columns(columns, classes)
    }

    /// The part of [`Plan::new`] that does not depend on the model, and so is compiled only once.
    fn from_columns(mut entries: Columns, classes: usize) -> Plan {
        let count = entries.invoked.len();
        let mut completions: Vec<u32> =
            (0..count as u32).filter(|&entry| entries.completed[entry as usize] != NEVER).collect();
        sort_by_completion(&mut completions, &entries);
        for (stage, &entry) in completions.iter().enumerate() {
            entries.stage[entry as usize] = stage as u32;
        }
        let mut plan = Plan {
            entries,
            open: Vec::new(),
            open_starts: Vec::with_capacity(completions.len() + 1),
            classes,
            unknown_classes: Vec::new(),
            slots: 0,
            // One extra item lets the last stage look at the stage after it.
            next_read: vec![NO_STAGE; completions.len() + 1],
            changes: Vec::new(),
            completions,
        };
        if count <= LOOK_AHEAD_ENTRIES_MAX {
            plan.prepare_look_ahead();
        }
        plan.assign_slots();
        plan
    }

    /// Fills in `next_read` and `changes`.
    fn prepare_look_ahead(&mut self) {
        let Columns { reads_only, has_reply, .. } = &self.entries;
        // A stage without a read inherits the answer of the next stage, so go backwards.
        for (stage, &entry) in self.completions.iter().enumerate().rev() {
            // Only a read with a reply can become impossible.
            let is_read = reads_only[entry as usize] && has_reply[entry as usize];
            self.next_read[stage] = if is_read { stage as u32 } else { self.next_read[stage + 1] };
        }
        let all = 0..reads_only.len() as u32;
        self.changes = all.filter(|&entry| !reads_only[entry as usize]).collect();
    }

    /// Goes through the history in order of time. It gives each entry a slot from its invocation to
    /// its completion, and records which entries are open at each stage. An entry that is invoked
    /// after the last completion gets no slot: its outcome is unknown, and no reply can depend on
    /// it.
    fn assign_slots(&mut self) {
        let entries = &mut self.entries;
        let mut free_slots: Vec<u16> = Vec::new();
        let mut open_now: Vec<u32> = Vec::new();
        let mut unknown_by_class: HashMap<u32, Vec<UnknownEntry>, FixedState> = HashMap::default();
        let mut by_invocation = (0..entries.invoked.len()).peekable();
        for (stage, &completing) in self.completions.iter().enumerate() {
            let now = entries.completed[completing as usize];
            // An entry that is invoked at the very time of the completion is concurrent with it.
            while let Some(entry) = by_invocation.next_if(|&next| entries.invoked[next] <= now) {
                let is_unknown = entries.completed[entry] == NEVER;
                // A read of unknown outcome changes no state and has no reply to check. It would
                // only hold a slot for ever, so it is left out (rule 4 of the search).
                if is_unknown && entries.reads_only[entry] {
                    continue;
                }
                if let Some(slot) = free_slots.pop() {
                    entries.slot[entry] = slot;
                } else {
                    // A number too large for `u16` is far above `OPEN_MAX`. The search then gives
                    // up, and never uses the slot.
                    entries.slot[entry] = u16::try_from(self.slots).unwrap_or(u16::MAX);
                    self.slots += 1;
                }
                // An entry of unknown outcome is open at all later stages. So it is recorded once,
                // with its class, instead of in the list of each stage.
                if is_unknown {
                    let unknown = UnknownEntry { entry: entry as u32, open_from: stage as u32 };
                    unknown_by_class.entry(entries.class[entry]).or_default().push(unknown);
                } else {
                    open_now.push(entry as u32);
                }
            }
            sort_by_completion(&mut open_now, entries);
            self.open_starts.push(self.open.len() as u32);
            self.open.extend_from_slice(&open_now);

            // The completing entry is still open at this stage, and frees its slot for the next.
            let index = open_now.iter().position(|&entry| entry == completing);
            open_now.remove(index.expect("what completes is open"));
            free_slots.push(entries.slot[completing as usize]);
            // The search will give up, and the remaining lists could take quadratic memory.
            if self.slots > OPEN_MAX {
                break;
            }
        }
        // This marks the end of the last list.
        self.open_starts.push(self.open.len() as u32);
        self.unknown_classes = unknown_by_class.into_values().collect();
        // The order in which classes are tried must not depend on the hash table.
        sort::by_key(&mut self.unknown_classes, |class| i64::from(class[0].entry));
    }

    /// The entries that are open at this stage, without those of unknown outcome. They are in order
    /// of completion, so the search tries the most urgent one first.
    pub(super) fn open_at(&self, stage: u32) -> &[u32] {
        let start = self.open_starts[stage as usize] as usize;
        let end = self.open_starts[stage as usize + 1] as usize;
        &self.open[start..end]
    }

    /// The number of branches at this stage: one for each entry of [`Plan::open_at`], and then one
    /// for each of the `unknown_classes`.
    pub(super) fn branches(&self, stage: u32) -> usize {
        self.open_at(stage).len() + self.unknown_classes.len()
    }

    /// The result if no order gets beyond the stage `furthest`, which the order `longest` reaches.
    pub(super) fn refuted(&self, furthest: u32, longest: Vec<u32>) -> Search {
        let mut open = self.open_at(furthest).to_vec();
        // The result lists the entries in order of invocation, not of completion.
        open.sort_unstable();
        Search::None { stuck: self.completions[furthest as usize], open, longest }
    }

    /// The result if the search hit `limit` when it had reached the stage `furthest`.
    pub(super) fn exhausted(&self, limit: Limit, furthest: u32) -> Search {
        Search::Exhausted { limit, passed: furthest as usize, all: self.completions.len() }
    }
}

fn sort_by_completion(entries: &mut [u32], columns: &Columns) {
    entries.sort_by_key(|&entry| columns.completed[entry as usize]);
}

/// Gives equal requests the same class. Returns the class of each request, and the number of
/// classes.
fn classify<T: Eq + Hash>(requests: Vec<T>) -> (Vec<u32>, usize) {
    let hasher = FixedState::default();
    let hash_of = |&index: &u32| hasher.hash_one(&requests[index as usize]);
    // The index of the first request of each class. A long history may have only a few classes, so
    // the table starts small.
    let mut firsts: HashTable<u32> = HashTable::with_capacity(requests.len().min(1024));
    let mut class_of = Vec::with_capacity(requests.len());
    for (index, request) in requests.iter().enumerate() {
        let hash = hasher.hash_one(request);
        if let Some(&first) = firsts.find(hash, |&first| requests[first as usize] == *request) {
            class_of.push(class_of[first as usize]);
        } else {
            class_of.push(firsts.len() as u32);
            firsts.insert_unique(hash, index as u32, hash_of);
        }
    }
    (class_of, firsts.len())
}
