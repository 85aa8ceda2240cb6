//! Tells apart the writes of one value to one key.
//!
//! The checker must know which write a read has seen, and finds that write by its value. A user who
//! repeats an experiment writes the same values again. The demo also knows the revisions, so it
//! numbers such writes: `sold`, `sold #2` and so on. If any read of a value leaves a doubt, the
//! value keeps its name, because a wrong guess could accuse a correct cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::history::{Access, Call, CallId, History};

/// The numbered values of one key's calls, by call. A call that keeps its value has no entry.
///
/// `earlier` is the key's value from before the recording, if a read has returned it. With
/// `has_one_order`, a revision means the same state at every member.
pub(super) fn numbered_values(
    history: &History,
    calls: &[&Call],
    earlier: Option<&String>,
    has_one_order: bool,
) -> BTreeMap<CallId, String> {
    let mut by_value: BTreeMap<&String, Vec<&Call>> = BTreeMap::new();
    for &call in calls {
        if let Some(value) = call.value() {
            by_value.entry(value).or_default().push(call);
        }
    }
    let values: BTreeSet<&String> = by_value.keys().copied().collect();

    let mut numbered = BTreeMap::new();
    for (value, calls) in by_value {
        let (writes, reads): (Vec<&Call>, Vec<&Call>) =
            calls.into_iter().partition(|call| matches!(call.access, Access::Write(_)));
        let candidates =
            Candidates { history, writes, has_earlier: earlier == Some(value), has_one_order };
        let mut ranks: Vec<(CallId, Option<usize>)> = Vec::new();
        for (place, write) in candidates.writes.iter().enumerate() {
            ranks.push((write.began_at, Some(candidates.rank(place))));
        }
        ranks.extend(reads.iter().map(|read| (read.began_at, candidates.rank_seen_by(read))));
        // The user may have written such a numbered value too.
        let prefix = format!("{value} #");
        let is_taken = values.iter().any(|other| other.starts_with(&prefix));
        if is_taken || ranks.iter().any(|(_, rank)| rank.is_none()) {
            continue;
        }
        for (call, rank) in ranks {
            if let Some(rank @ 2..) = rank {
                numbered.insert(call, format!("{prefix}{rank}"));
            }
        }
    }
    numbered
}

/// The writes of one value to one key.
struct Candidates<'a> {
    history: &'a History,
    /// The recorded writes, in the order in which they began.
    writes: Vec<&'a Call>,
    /// Whether the key also had this value before the recording.
    has_earlier: bool,
    has_one_order: bool,
}

impl Candidates<'_> {
    /// The number of a recorded write. The first write of the value has the number 1.
    fn rank(&self, place: usize) -> usize {
        place + 1 + usize::from(self.has_earlier)
    }

    /// The number of the write that a read has seen; `None` if that is not certain.
    fn rank_seen_by(&self, read: &Call) -> Option<usize> {
        let result = read.completion.as_ref()?;
        let mut ranks = Vec::new();
        for (place, write) in self.writes.iter().enumerate() {
            let written_at = write.completion.as_ref().map(|written| written.revision);
            if self.has_one_order && written_at == Some(result.revision) {
                return Some(self.rank(place));
            }
            let is_ruled_out = self.has_one_order && written_at.is_some();
            if !is_ruled_out && self.history.may_have_seen(read, write) {
                ranks.push(self.rank(place));
            }
        }
        if self.has_earlier && self.history.may_have_seen_earlier_value(read) {
            ranks.push(1);
        }
        match ranks[..] {
            [rank] => Some(rank),
            _ => None,
        }
    }
}
