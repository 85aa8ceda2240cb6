//! The preprocessed history for the [`search`](super::search).
//!
//! It contains the completions in their order, the open operations at each, a bit for each open
//! operation (reused after its completion, so that a configuration is as wide as the largest number
//! of open operations), equal operations under one number, and for the look-ahead the next read
//! from each completion on.

use std::hash::{BuildHasher, Hash};

use hashbrown::{HashMap, HashTable};

use super::entry::{Entry, Search};
use super::states::NONE;
use crate::history::{NEVER, Time};
use crate::model::Model;
use crate::sort;
use crate::verdict::Limit;

/// What is known of each entry, by the entry's index.
pub(super) struct Columns {
    pub(super) invoked: Vec<Time>,
    /// `NEVER` if the outcome is unknown.
    pub(super) completed: Vec<Time>,
    has_reply: Vec<bool>,
    /// The bit that stands for it while it is open.
    pub(super) slot: Vec<u16>,
    /// The number of its (call, reply).
    pub(super) class: Vec<u32>,
    /// Whether it only reads.
    pub(super) reads_only: Vec<bool>,
    /// Its place among the completions, or `NONE`.
    pub(super) level: Vec<u32>,
}

/// Everything that the search needs of the history and that does not change.
///
/// A *level* is an index into `returns`: at level k, the first k completions have been passed.
pub(super) struct Plan {
    /// Entries that complete, by completion.
    pub(super) returns: Vec<u32>,
    /// `open[starts[k]..starts[k + 1]]`: the entries open at completion k that complete at some
    /// time, soonest first.
    pub(super) starts: Vec<u32>,
    pub(super) open: Vec<u32>,
    pub(super) entries: Columns,
    /// How many different (call, reply) there are.
    pub(super) classes: usize,
    /// The entries of unknown outcome by class, each with the first completion at which it is open.
    pub(super) optional: Vec<Vec<(u32, u32)>>,
    /// How many bits a configuration needs. Above `OPEN_MAX` the plan is incomplete.
    pub(super) slots: usize,
    /// For each completion the first one from there on that is an answered read.
    pub(super) next_read: Vec<u32>,
    /// Entries that do more than read.
    pub(super) changes: Vec<u32>,
}

/// At most so many operations open at once (512 of them of unknown outcome would be an odd history,
/// and hopeless).
pub const OPEN_MAX: usize = 1024;

/// Above so many entries the look ahead would cost more than it saves: it may look at every change
/// for every read.
const LOOK_AHEAD_ENTRIES_MAX: usize = 20_000;

impl Plan {
    pub(super) fn new<M: Model>(model: &M, entries: &[Entry<'_, M>]) -> Plan {
        debug_assert!(
            entries.is_sorted_by_key(|entry| entry.invoked),
            "entries come sorted by invocation"
        );
        let requests: Vec<_> = entries.iter().map(|entry| (entry.call, entry.reply)).collect();
        let (class, classes) = classes(requests);
        let columns = Columns {
            invoked: entries.iter().map(|entry| entry.invoked).collect(),
            completed: entries.iter().map(|entry| entry.completed).collect(),
            has_reply: entries.iter().map(|entry| entry.reply.is_some()).collect(),
            slot: vec![0; entries.len()],
            class,
            reads_only: entries
                .iter()
                .map(|entry| model.reads_only(entry.call, entry.reply))
                .collect(),
            level: vec![NONE; entries.len()],
        };
        Plan::from_columns(columns, classes)
    }

    /// The part of [`Plan::new`] that is the same for all models.
    fn from_columns(mut entries: Columns, classes: usize) -> Plan {
        let count = entries.invoked.len();
        let mut returns: Vec<u32> =
            (0..count as u32).filter(|&i| entries.completed[i as usize] != NEVER).collect();
        sort_by_completion(&mut returns, &entries);
        for (level, &entry) in returns.iter().enumerate() {
            entries.level[entry as usize] = level as u32;
        }
        let mut plan = Plan {
            starts: Vec::with_capacity(returns.len() + 1),
            open: Vec::new(),
            entries,
            classes,
            optional: Vec::new(),
            slots: 0,
            next_read: vec![NONE; returns.len() + 1],
            changes: Vec::new(),
            returns,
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
        for (level, &entry) in self.returns.iter().enumerate().rev() {
            let is_read = reads_only[entry as usize] && has_reply[entry as usize];
            self.next_read[level] = if is_read { level as u32 } else { self.next_read[level + 1] };
        }
        self.changes = (0..reads_only.len() as u32).filter(|&i| !reads_only[i as usize]).collect();
    }

    /// Goes through the history in time, gives each entry a bit from its invocation to its
    /// completion, and records which entries are open at each level.
    fn assign_slots(&mut self) {
        let entries = &mut self.entries;
        let mut free_slots: Vec<u16> = Vec::new();
        let mut now_open: Vec<u32> = Vec::new();
        let mut optional: HashMap<u32, Vec<(u32, u32)>, foldhash::fast::FixedState> =
            HashMap::default();
        let mut by_invocation = (0..entries.invoked.len()).peekable();
        for (level, &returning) in self.returns.iter().enumerate() {
            let now = entries.completed[returning as usize];
            while let Some(entry) = by_invocation.next_if(|&next| entries.invoked[next] <= now) {
                let is_unknown = entries.completed[entry] == NEVER;
                // Rule 4: a read of unknown outcome explains nothing and needs no explanation.
                if is_unknown && entries.reads_only[entry] {
                    continue;
                }
                if let Some(slot) = free_slots.pop() {
                    entries.slot[entry] = slot;
                } else {
                    entries.slot[entry] = u16::try_from(self.slots).unwrap_or(u16::MAX);
                    self.slots += 1;
                }
                if is_unknown {
                    let class = optional.entry(entries.class[entry]).or_default();
                    class.push((level as u32, entry as u32));
                } else {
                    now_open.push(entry as u32);
                }
            }
            sort_by_completion(&mut now_open, entries);
            self.starts.push(self.open.len() as u32);
            self.open.extend_from_slice(&now_open);
            let at = now_open.iter().position(|&i| i == returning).expect("what completes is open");
            now_open.remove(at);
            free_slots.push(entries.slot[returning as usize]);
            if self.slots > OPEN_MAX {
                break;
            }
        }
        self.starts.push(self.open.len() as u32);
        self.optional = optional.into_values().collect();
        // Classes are tried in the order of their first entries, not in that of the hash table.
        sort::by_key(&mut self.optional, |class| i64::from(class[0].1));
    }

    /// How many branches leave a configuration of this level.
    pub(super) fn branches(&self, level: u32) -> usize {
        self.open_at(level).len() + self.optional.len()
    }

    /// No order was found, and none gets further than past `furthest` completions.
    pub(super) fn none(&self, furthest: u32, longest: Vec<u32>) -> Search {
        let mut open = self.open_at(furthest).to_vec();
        open.sort_unstable();
        Search::None { stuck: self.returns[furthest as usize], open, longest }
    }

    /// The search reached `limit` after it had passed `furthest` completions.
    pub(super) fn exhausted(&self, limit: Limit, furthest: u32) -> Search {
        Search::Exhausted { limit, passed: furthest as usize, all: self.returns.len() }
    }

    /// The entries that are open at this level and complete at some time, soonest first.
    pub(super) fn open_at(&self, level: u32) -> &[u32] {
        &self.open[self.starts[level as usize] as usize..self.starts[level as usize + 1] as usize]
    }
}

fn sort_by_completion(indexes: &mut [u32], entries: &Columns) {
    indexes.sort_by_key(|&i| entries.completed[i as usize]);
}

/// Numbers entries by their call and reply: equal ones behave alike in every state. Returns the
/// class of each entry, and the number of classes.
fn classes<T: Eq + Hash>(requests: Vec<T>) -> (Vec<u32>, usize) {
    let hasher = foldhash::fast::FixedState::default();
    // The first entry of each class.
    let mut firsts: HashTable<u32> = HashTable::with_capacity(requests.len().min(1024));
    let mut class = Vec::with_capacity(requests.len());
    for (i, request) in requests.iter().enumerate() {
        let hash = hasher.hash_one(request);
        if let Some(&first) = firsts.find(hash, |&first| requests[first as usize] == *request) {
            class.push(class[first as usize]);
        } else {
            class.push(firsts.len() as u32);
            firsts
                .insert_unique(hash, i as u32, |&first| hasher.hash_one(&requests[first as usize]));
        }
    }
    (class, firsts.len())
}
