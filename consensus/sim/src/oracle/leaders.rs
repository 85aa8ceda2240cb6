//! Leaders and logs: the properties of Raft's figure 3 that can be checked before entries are
//! applied.
//!
//! Election safety is checked at every change of role; log matching and leader completeness at
//! every election, over all in-memory logs. Protocols without terms or logs have nothing to check.

use std::collections::BTreeMap;

use synod_core::{Index, NodeId};

use super::ledger::Broken;
use crate::family::LogEntry;

/// The leader of each term, and the decided entries.
#[derive(Default)]
pub struct Leaders {
    by_term: BTreeMap<u64, NodeId>,
    /// Decided entries, as they were in the logs at each check.
    committed: BTreeMap<Index, CommittedEntry>,
}

/// A decided entry.
#[derive(Clone, Copy, Debug)]
struct CommittedEntry {
    /// The term in which the entry was created.
    made_in: u64,
    digest: u64,
    /// The entry was decided in this term or before: the lowest term of the replicas that knew of
    /// the decision. An entry may be decided long after the term that created it (figure 8), and a
    /// leader of a term in between may still win an election, with votes that were in flight.
    decided_by: u64,
}

impl Leaders {
    /// Records that a replica became the leader in this term.
    ///
    /// # Errors
    /// If the term already had another leader.
    pub fn leads(&mut self, node: NodeId, term: u64) -> Result<(), Broken> {
        match self.by_term.insert(term, node) {
            Some(other) if other != node => {
                Err(("election safety", format!("{other:?} and {node:?} both lead in term {term}")))
            }
            _ => Ok(()),
        }
    }

    /// The highest term with a leader; 0 if there was none.
    #[must_use]
    pub fn newest(&self) -> u64 {
        self.by_term.last_key_value().map_or(0, |(term, _)| *term)
    }

    /// The number of terms with a leader.
    #[must_use]
    pub fn count(&self) -> usize {
        self.by_term.len()
    }

    /// Records the entries of `log` up to `decided` as decided. `node` is the log's owner, and
    /// `term` its current term.
    ///
    /// # Errors
    /// If a different entry was decided at an index.
    pub fn note_committed(
        &mut self,
        node: NodeId,
        term: u64,
        log: &[LogEntry],
        decided: Index,
    ) -> Result<(), Broken> {
        for entry in log.iter().rev().skip_while(|entry| entry.at > decided) {
            let new =
                CommittedEntry { made_in: entry.term, digest: entry.digest, decided_by: term };
            let known = self.committed.entry(entry.at).or_insert(new);
            known.decided_by = known.decided_by.min(term);
            if (known.made_in, known.digest) != (entry.term, entry.digest) {
                return Err((
                    "state machine safety",
                    format!(
                        "{node:?} holds another decided entry at {:?} than was decided before",
                        entry.at
                    ),
                ));
            }
            if self.committed.contains_key(&entry.at.previous()) && entry.at.0 % 16 != 0 {
                // The walk stops where entries are already recorded. At every 16th index it
                // compares one more, as a sample.
                break;
            }
        }
        while self.committed.len() > COMMITTED_MAX {
            self.committed.pop_first();
        }
        Ok(())
    }

    /// Leader completeness: a new leader has every entry decided so far (Raft 5.4.3). Entries
    /// before its log are in its snapshot, which the ledger checks.
    ///
    /// # Errors
    /// If `log` lacks an entry that was decided in an earlier term.
    pub fn complete(&self, node: NodeId, term: u64, log: &[LogEntry]) -> Result<(), Broken> {
        let Some(first) = log.first() else { return Ok(()) };
        for (at, &CommittedEntry { made_in, digest, decided_by }) in
            self.committed.range(first.at..)
        {
            // Only the leaders of terms after the decision must have the entry.
            if decided_by >= term {
                continue;
            }
            let held = log.get((at.0 - first.at.0) as usize);
            if held.is_none_or(|held| (held.term, held.digest) != (made_in, digest)) {
                let what = format!(
                    "{node:?} leads in term {term} without the entry of term {made_in} at {at:?}, decided by term \
                     {decided_by}"
                );
                return Err(("leader completeness", what));
            }
        }
        Ok(())
    }
}

/// The number of latest decided entries that are kept.
const COMMITTED_MAX: usize = 20_000;

/// Log matching: two logs with the same term at an index are identical up to there (Raft 5.3).
///
/// # Errors
/// If the logs differ at or before such an index.
pub fn logs_match(a: (NodeId, &[LogEntry]), b: (NodeId, &[LogEntry])) -> Result<(), Broken> {
    let (node_a, log_a) = a;
    let (node_b, log_b) = b;
    let (Some(first_a), Some(first_b)) = (log_a.first(), log_b.first()) else { return Ok(()) };
    let from = first_a.at.max(first_b.at);
    let to = log_a[log_a.len() - 1].at.min(log_b[log_b.len() - 1].at);
    let entry = |log: &[LogEntry], at: u64| log[(at - log[0].at.0) as usize];
    // Walk the common range backwards. The logs may differ only after the last index with equal
    // terms.
    let mut must_match = false;
    for at in (from.0..=to.0).rev() {
        let entry_a = entry(log_a, at);
        let entry_b = entry(log_b, at);
        must_match |= entry_a.term == entry_b.term;
        if must_match && entry_a != entry_b {
            return Err((
                "log matching",
                format!(
                    "{:?} and {:?} differ at {:?}, before a place where their terms agree",
                    node_a, node_b, entry_a.at
                ),
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(terms: &[u64]) -> Vec<LogEntry> {
        let entry = |(place, term): (usize, &u64)| LogEntry {
            at: Index(place as u64 + 1),
            term: *term,
            digest: *term,
        };
        terms.iter().enumerate().map(entry).collect()
    }

    /// Logs may differ at their ends, but not before an index with the same term.
    #[test]
    fn a_broken_log_is_seen() {
        let (a, b) = (log(&[1, 1, 2]), log(&[1, 1, 3, 3]));
        assert_eq!(logs_match((NodeId(1), &a), (NodeId(2), &b)), Ok(()));
        let c = log(&[1, 2, 3, 3]);
        assert!(logs_match((NodeId(2), &b), (NodeId(3), &c)).is_err());
    }

    /// Two leaders in one term, and a leader without a decided entry, are detected.
    #[test]
    fn a_wrong_leader_is_seen() {
        let mut leaders = Leaders::default();
        assert_eq!(leaders.leads(NodeId(1), 2), Ok(()));
        assert!(leaders.leads(NodeId(2), 2).is_err());
        assert_eq!(leaders.note_committed(NodeId(1), 2, &log(&[1, 1]), Index(2)), Ok(()));
        assert_eq!(leaders.complete(NodeId(2), 3, &log(&[1, 1, 3])), Ok(()));
        assert!(leaders.complete(NodeId(2), 3, &log(&[1])).is_err());
        // A leader of the same term as those who decided, or an earlier one, need not have it.
        assert_eq!(leaders.complete(NodeId(2), 2, &log(&[1])), Ok(()));
    }
}
