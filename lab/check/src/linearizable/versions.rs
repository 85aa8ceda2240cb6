//! Orders the operations of a register whose replies contain a version, which counts the writes.
//!
//! A write belongs at the version that it created, and a read after the write of the version that
//! it returned. So all operations form one block. [`blocks`](super::blocks) checks these positions
//! against real time.
//!
//! A *gap* is a version that no answered write created. It must belong to a write of unknown
//! outcome that was invoked before that version, or a later one, was seen. For example, the
//! answered writes created versions 1 and 3, and a read returned 7 at version 2: an unknown write
//! of 7 must fill the gap. Gaps whose value is known are filled first, each with the latest write
//! that fits. That leaves the early writes, which fit the most gaps, for the rest. Unknown writes
//! that fill no gap are taken not to have happened.
//!
//! This greedy choice is our own. It takes O(n log n), plus a scan of the unknown writes for each
//! gap. If it fails and some of those writes are compare-and-sets, this algorithm declines.

use std::collections::BTreeMap;

use super::blocks::{Member, Placement, Unplaced};
use crate::describe::words;
use crate::history::{Call, Datum, History, NEVER, Operation, Outcome, Reply, Time, Value};

/// Whether a compare-and-set fits a gap depends on what fills the gap before it. So the greedy
/// choice may fail although another would work.
const DEPENDS_ON_UNKNOWN_CAS: Unplaced =
    Unplaced::Declined("comparisons of unknown outcome may have made a version");

/// What is known of one version.
#[derive(Clone, Copy)]
struct Version {
    /// The answered write that created it.
    writer: Option<u32>,
    /// `None` until an operation shows the value.
    value: Option<Value>,
    /// The operation from which `value` is known; `None` for the initial value or an unknown one.
    shown_by: Option<u32>,
    /// The earliest completion of an operation that reported this version; `NEVER` if none did.
    seen: Time,
}

impl Version {
    const UNKNOWN: Version = Version { writer: None, value: None, shown_by: None, seen: NEVER };

    /// Records that `operation` shows this version with `value`. The error is the version's other
    /// value, if it has one already.
    fn learn_value(&mut self, value: Value, operation: u32) -> Result<(), Value> {
        match self.value {
            Some(known) if known != value => return Err(known),
            Some(_) => {}
            None => {
                self.value = Some(value);
                self.shown_by = Some(operation);
            }
        }
        Ok(())
    }

    /// The evidence if `operation` contradicts this version's value.
    fn contradicted_by(&self, operation: u32) -> Vec<u32> {
        self.shown_by.into_iter().chain([operation]).collect()
    }
}

/// An operation whose version is known.
struct Placed {
    operation: u32,
    version: i64,
    is_read: bool,
}

/// A version that no answered write created.
struct Gap {
    version: i64,
    /// When this version or a later one was first seen. Its write was invoked by then.
    deadline: Time,
}

/// The versions of one register. Operations are named by their positions in the history.
struct Register<'a> {
    history: &'a History,
    versions: BTreeMap<i64, Version>,
    placed: Vec<Placed>,
    /// The writes and compare-and-sets of unknown outcome that fill no gap yet, by invocation.
    unknown_writes: Vec<u32>,
}

/// Places the operations of one register in one block. `part` has their positions in the history,
/// in the order of invocation. The error is a contradiction among the replies, or `Declined` if
/// this algorithm cannot decide.
pub(super) fn place(history: &History, part: &[u32]) -> Result<Placement, Unplaced> {
    // This comes first, because two writes of one version are no contradiction after a deletion.
    if part.iter().any(|&i| history.operations[i as usize].call == Call::Delete) {
        return Err(Unplaced::Declined("a deletion starts the versions again"));
    }
    // As in the model `Versioned`, the register starts at version 0 and without a value.
    let initial = Version { value: Some(Value::NIL), ..Version::UNKNOWN };
    let mut register = Register {
        history,
        versions: BTreeMap::from([(0, initial)]),
        placed: Vec::with_capacity(part.len()),
        unknown_writes: Vec::new(),
    };
    for &i in part {
        let operation = &history.operations[i as usize];
        match (&operation.call, &operation.outcome) {
            // These change nothing and show nothing. `Done` is a read without a recorded result.
            (_, Outcome::Failed) | (Call::Read, Outcome::Unknown | Outcome::Ok(Reply::Done)) => {}
            (Call::Write(_) | Call::Cas { .. }, Outcome::Unknown) => {
                register.unknown_writes.push(i)
            }
            // This declines whatever reports no version, such as a failed comparison.
            _ => register.add_answered(i)?,
        }
    }
    register.check_number_of_gaps()?;
    // A comparison may reveal the value of a gap, which limits the writes that can fill it.
    register.learn_from_comparisons()?;
    register.fill_gaps()?;
    // Only a compare-and-set that was chosen for a gap can fail this check. Another choice might
    // pass it, so the failure is not a violation.
    if !register.all_comparisons_hold() {
        return Err(DEPENDS_ON_UNKNOWN_CAS);
    }
    let members = register.placed.into_iter().map(member_of).collect();
    Ok(Placement { members, blocks: 1 })
}

/// Each version has two positions: one for its write, and the next for its reads.
fn member_of(placed: Placed) -> Member {
    // The bound keeps the position from overflowing a `u32`. Only a register with over a billion
    // writes could reach it, because `check_number_of_gaps` allows no version above the number of
    // writes.
    let version = placed.version.min(i64::from(u32::MAX / 4)) as u32;
    let position = 2 * version + u32::from(placed.is_read);
    Member { operation: placed.operation, block: 0, position }
}

/// The version that an answered operation reports, and the value that it shows for that version.
fn version_and_value(history: &History, operation: &Operation) -> Result<(i64, Value), Unplaced> {
    match (&operation.call, operation.reply()) {
        (Call::Read, Some(Reply::Values(pair))) => {
            if let [version, value] = pair[..]
                && let Datum::Int(version) = history.value(version)
            {
                return Ok((*version, value));
            }
            Err(Unplaced::Declined("a read came without its version"))
        }
        (Call::Write(value) | Call::Cas { new: value, .. }, Some(Reply::Number(version))) => {
            Ok((*version, *value))
        }
        _ => Err(Unplaced::Declined("not only reads and writes with their versions")),
    }
}

impl Register<'_> {
    /// The highest known version. `versions` always has version 0, so it is never empty.
    fn last_version(&self) -> i64 {
        self.versions.keys().next_back().copied().unwrap_or(0)
    }

    fn value_at(&self, version: i64) -> Option<Value> {
        self.versions.get(&version)?.value
    }

    /// Places an answered operation at the version that it reports.
    fn add_answered(&mut self, i: u32) -> Result<(), Unplaced> {
        let history = self.history;
        let operation = &history.operations[i as usize];
        let (version, value) = version_and_value(history, operation)?;
        let is_read = operation.call == Call::Read;
        // Version 0 is the register before any write.
        if version < 0 || (version == 0 && !is_read) {
            let reason = format!("a write cannot make version {version}");
            return Err(Unplaced::impossible(vec![i], reason));
        }
        let known = self.versions.entry(version).or_insert(Version::UNKNOWN);
        if !is_read {
            if let Some(other) = known.writer {
                let reason = format!("two writes both made version {version}");
                return Err(Unplaced::impossible(vec![other, i], reason));
            }
            known.writer = Some(i);
        }
        if let Err(other_value) = known.learn_value(value, i) {
            let one = words::short(history.value(other_value));
            let other = words::short(history.value(value));
            let reason = format!("version {version} was {one} to one and {other} to another");
            return Err(Unplaced::impossible(known.contradicted_by(i), reason));
        }
        known.seen = known.seen.min(operation.completed);
        self.placed.push(Placed { operation: i, version, is_read });
        Ok(())
    }

    /// Checks that there are no more gaps than unknown writes: each version up to the last needs a
    /// write of its own. This must come before the gaps are listed, because a reply may contain any
    /// number as its version, and the list would fill the memory.
    fn check_number_of_gaps(&self) -> Result<(), Unplaced> {
        let last = self.last_version();
        let answered_writes = self.versions.values().filter(|known| known.writer.is_some()).count();
        let writes = (answered_writes + self.unknown_writes.len()) as u64;
        if last as u64 <= writes {
            return Ok(());
        }
        // The evidence has the unknown writes, because the reason counts them as possible writers.
        let mut operations = self.unknown_writes.clone();
        operations.extend(self.versions[&last].shown_by);
        let reason = format!("version {last} was seen, but there were at most {writes} writes");
        Err(Unplaced::impossible(operations, reason))
    }

    /// A successful compare-and-set also shows the value of the version before its own.
    fn learn_from_comparisons(&mut self) -> Result<(), Unplaced> {
        let history = self.history;
        for &Placed { operation, version, .. } in &self.placed {
            let Call::Cas { expected, .. } = history.operations[operation as usize].call else {
                continue;
            };
            let previous = self.versions.entry(version - 1).or_insert(Version::UNKNOWN);
            if let Err(found) = previous.learn_value(expected, operation) {
                let expected = words::short(history.value(expected));
                let found = words::short(history.value(found));
                let reason = format!(
                    "version {version} replaced {expected}, but the version before it was {found}"
                );
                return Err(Unplaced::impossible(previous.contradicted_by(operation), reason));
            }
        }
        Ok(())
    }

    /// Lists the gaps, ascending. Afterwards `versions` has an entry for each of them.
    fn list_gaps(&mut self) -> Vec<Gap> {
        let mut gaps = Vec::new();
        // A read of version 5 proves that version 4 existed by then too. So go from the last
        // version down, and carry the earliest time along.
        let mut deadline = NEVER;
        for version in (1..=self.last_version()).rev() {
            let known = self.versions.entry(version).or_insert(Version::UNKNOWN);
            deadline = deadline.min(known.seen);
            if known.writer.is_none() {
                gaps.push(Gap { version, deadline });
            }
        }
        gaps.reverse();
        gaps
    }

    /// Places a write of unknown outcome in each gap.
    fn fill_gaps(&mut self) -> Result<(), Unplaced> {
        let operations = &self.history.operations;
        let is_cas = |&i: &u32| matches!(operations[i as usize].call, Call::Cas { .. });
        let has_unknown_cas = self.unknown_writes.iter().any(is_cas);
        let gaps = self.list_gaps();
        // A gap that takes any value must not use up the only write that fits another gap.
        let (with_value, without_value): (Vec<Gap>, Vec<Gap>) =
            gaps.into_iter().partition(|gap| self.value_at(gap.version).is_some());
        for gap in with_value.into_iter().chain(without_value) {
            let Some(index) = self.choose_write(&gap) else {
                // With plain writes alone, the greedy choice fills all gaps if any choice does.
                // Only then is its failure a violation.
                if has_unknown_cas {
                    return Err(DEPENDS_ON_UNKNOWN_CAS);
                }
                return Err(self.no_write_fits(gap.version));
            };
            let write = self.unknown_writes.remove(index);
            self.placed.push(Placed { operation: write, version: gap.version, is_read: false });
            // The chosen write fixes the value of the gap, and a compare-and-set can fill the next
            // gap only if it expects that value.
            if let Some(known) = self.versions.get_mut(&gap.version)
                && known.value.is_none()
            {
                known.value = operations[write as usize].value_written();
                known.shown_by = Some(write);
            }
        }
        Ok(())
    }

    /// The index in `unknown_writes` of the write that should fill a gap.
    fn choose_write(&self, gap: &Gap) -> Option<usize> {
        let wanted = self.value_at(gap.version);
        let previous = self.value_at(gap.version - 1);
        let fits = |&write: &u32| {
            let write = &self.history.operations[write as usize];
            write.invoked <= gap.deadline && can_write(&write.call, previous, wanted)
        };
        if wanted.is_some() {
            // The latest write leaves the earlier ones for gaps with earlier deadlines.
            self.unknown_writes.iter().rposition(fits)
        } else {
            // Gaps without a known value are filled last, in ascending order, so their deadlines
            // ascend too. Giving each the earliest write that is left fills them all, if any choice
            // does.
            self.unknown_writes.iter().position(fits)
        }
    }

    /// The contradiction if no write of unknown outcome can have created `version`.
    fn no_write_fits(&self, version: i64) -> Unplaced {
        let known = &self.versions[&version];
        // Cite an operation that proves the version: one that shows its value, or else the first to
        // complete with a later version.
        let proof = known.shown_by.or_else(|| {
            let later = self.placed.iter().filter(|placed| placed.version >= version);
            let later = later.map(|placed| placed.operation);
            later.min_by_key(|&i| self.history.operations[i as usize].completed)
        });
        let as_value = match known.value {
            Some(value) => format!(" as {}", words::short(self.history.value(value))),
            None => String::new(),
        };
        let reason = format!("version {version} was seen{as_value}, but no write can have made it");
        Unplaced::impossible(proof.into_iter().collect(), reason)
    }

    /// Whether each placed compare-and-set follows the value that it expects. One that filled a gap
    /// may not fit the write that was later chosen for the gap before it.
    fn all_comparisons_hold(&self) -> bool {
        self.placed.iter().all(|placed| {
            match self.history.operations[placed.operation as usize].call {
                Call::Cas { expected, .. } => self.value_at(placed.version - 1) == Some(expected),
                _ => true,
            }
        })
    }
}

/// Whether `call` can replace the value `previous` by `wanted`. `None` stands for any value.
fn can_write(call: &Call, previous: Option<Value>, wanted: Option<Value>) -> bool {
    match *call {
        Call::Write(value) => wanted.is_none_or(|wanted| wanted == value),
        Call::Cas { expected, new } => {
            wanted.is_none_or(|wanted| wanted == new)
                && previous.is_none_or(|previous| previous == expected)
        }
        _ => false,
    }
}
