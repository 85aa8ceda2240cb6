//! Finds the wrong read of a set that is not linearizable, and the element that makes it wrong.
//!
//! A wrong read also contradicts correct reads. For example, after `add 1` has completed, `read []`
//! is wrong, and an earlier `read [1]` is innocent. So each read is first compared with the
//! additions and removals, and only then with other reads. The patterns are our own; each takes at
//! most one scan of the set's operations for a read, or for a pair of reads.

use hashbrown::{HashMap, HashSet};

use super::description::Description;
use super::words;
use crate::history::{Call, History, Operation, Outcome, Reply, Value};
use crate::verdict::{Edge, Why};

/// How many reads are compared with each other. The time for that grows with the square.
const READS_MAX: usize = 16;

/// The operations on one element that decide when it can be in the set. Only `failed_add` is ever a
/// failed operation.
#[derive(Clone, Copy, Default)]
struct Element {
    /// The first addition to be called. The element cannot be present before.
    first_add: Option<u32>,
    /// The last addition to complete. A removal that follows it follows all additions, so the
    /// element cannot come back after that removal. An addition of unknown outcome never completes:
    /// it counts as the last, and no removal follows it.
    last_add: Option<u32>,
    /// The first addition that failed. It is cited if a read has the element and nothing else added
    /// it.
    failed_add: Option<u32>,
    /// The first removal to be called. The element cannot disappear before.
    first_remove: Option<u32>,
    /// The last acknowledged removal to be called. Only a removal that follows every addition can
    /// prove a read wrong, and if any acknowledged removal does, this one does.
    acknowledged_remove: Option<u32>,
}

/// A read of all members.
struct Read<'a> {
    /// The operation that read them.
    by: u32,
    /// The reply as it was recorded, which may have duplicates.
    members: &'a [Value],
    distinct: HashSet<Value, foldhash::fast::FixedState>,
}

/// The operations of one set.
struct Set<'a> {
    history: &'a History,
    part: &'a [u32],
    elements: HashMap<Value, Element, foldhash::fast::FixedState>,
}

/// Describes the violation that one of `suspects` shows; `part` are all operations of the set,
/// ascending. Returns `None` if no pattern fits.
pub(super) fn describe(history: &History, suspects: &[u32], part: &[u32]) -> Option<Description> {
    let reads: Vec<Read<'_>> =
        suspects.iter().filter_map(|&suspect| Read::of(history, suspect)).take(READS_MAX).collect();
    // Every pattern accuses a read. Without one, indexing the set would be wasted.
    if reads.is_empty() {
        return None;
    }
    let set = Set::new(history, part);
    // First the patterns that prove one read wrong by itself, then those that need two reads. The
    // later patterns rely on `not_added`: after it, every member of a read has an addition.
    for pattern in [Set::not_added, Set::duplicate, Set::missing, Set::removed, Set::reordered] {
        if let Some(description) = reads.iter().find_map(|read| pattern(&set, read)) {
            return Some(description);
        }
    }
    // Each read is also paired with itself. That finds nothing, since it lacks none of its members.
    for pattern in [Set::vanished, Set::forked] {
        for one in &reads {
            if let Some(description) = reads.iter().find_map(|other| pattern(&set, one, other)) {
                return Some(description);
            }
        }
    }
    None
}

/// The steps for a read that does not reflect an operation which had completed before it. Real time
/// puts the operation first, but the reply puts the read first. `Overwrites` is the kind of step
/// for "the first operation read a state that the second changed".
fn missed(operation: u32, read: u32) -> Vec<Edge> {
    vec![
        Edge { before: operation, after: read, why: Why::RealTime },
        Edge { before: read, after: operation, why: Why::Overwrites },
    ]
}

impl<'a> Read<'a> {
    /// Returns `None` for an addition, a removal, or a read without a result.
    fn of(history: &'a History, by: u32) -> Option<Read<'a>> {
        let Reply::Values(members) = history.operations[by as usize].reply()? else { return None };
        Some(Read { by, members, distinct: members.iter().copied().collect() })
    }
}

impl Element {
    /// Takes note of an addition or removal. They must come in order of invocation. A reply that
    /// says "nothing changed" needs no special case: the element is present after any acknowledged
    /// addition, and absent after any acknowledged removal.
    fn record(&mut self, history: &History, position: u32) {
        let operation = &history.operations[position as usize];
        match (&operation.call, &operation.outcome) {
            (Call::Add(_), Outcome::Failed) => {
                self.failed_add.get_or_insert(position);
            }
            (Call::Add(_), _) => {
                self.first_add.get_or_insert(position);
                let completes_last = self.last_add.is_none_or(|last| {
                    history.operations[last as usize].completed <= operation.completed
                });
                if completes_last {
                    self.last_add = Some(position);
                }
            }
            (Call::Remove(_), Outcome::Ok(_) | Outcome::Unknown) => {
                self.first_remove.get_or_insert(position);
                if operation.is_ok() {
                    self.acknowledged_remove = Some(position);
                }
            }
            // A failed removal had no effect, and no pattern cites one.
            _ => {}
        }
    }
}

// Facts about the set.
impl<'a> Set<'a> {
    fn new(history: &'a History, part: &'a [u32]) -> Set<'a> {
        let mut elements: HashMap<Value, Element, foldhash::fast::FixedState> = HashMap::default();
        for &i in part {
            if let Call::Add(value) | Call::Remove(value) = history.operations[i as usize].call {
                elements.entry(value).or_default().record(history, i);
            }
        }
        Set { history, part, elements }
    }

    fn at(&self, i: u32) -> &Operation {
        &self.history.operations[i as usize]
    }

    /// Whether `one` had completed before `other` was called.
    fn precedes(&self, one: u32, other: u32) -> bool {
        self.at(one).precedes(self.at(other))
    }

    /// The operations on an element. All are `None` if nothing tried to add or remove it.
    fn element(&self, value: Value) -> Element {
        self.elements.get(&value).copied().unwrap_or_default()
    }

    /// "process 2".
    fn who(&self, i: u32) -> String {
        words::who(self.history, self.at(i))
    }

    /// "process 2 read [1 2] with 1".
    fn read_with(&self, read: &Read<'_>, value: Value) -> String {
        let did = words::clause(self.history, read.by);
        format!("{did} with {}", words::value(self.history, value))
    }

    /// "process 2 read [2] without 1".
    fn read_without(&self, read: &Read<'_>, value: Value) -> String {
        let did = words::clause(self.history, read.by);
        format!("{did} without {}", words::value(self.history, value))
    }

    /// Whether a read *lacks* an element: the reply does not have it, and no removal can explain
    /// that. The patterns use the word only in this sense.
    fn lacks(&self, read: &Read<'_>, value: Value) -> bool {
        if read.distinct.contains(&value) {
            return false;
        }
        // Any removal that was called before the read completed may be why the element is absent.
        self.element(value).first_remove.is_none_or(|remove| self.precedes(read.by, remove))
    }

    /// Of the acknowledged additions whose element a read [lacks](Self::lacks), the first to
    /// complete, with that element. An addition of unknown outcome may never have happened, so the
    /// absence of its element proves nothing.
    fn first_lacking(&self, read: &Read<'_>) -> Option<(u32, Value)> {
        let lacking = self.part.iter().filter_map(|&i| match self.at(i).call {
            Call::Add(value) if self.at(i).is_ok() && self.lacks(read, value) => Some((i, value)),
            _ => None,
        });
        lacking.min_by_key(|&(add, _)| self.at(add).completed)
    }

    /// An element that `one` has and `other` [lacks](Self::lacks), with its first addition.
    fn only_in(&self, one: &Read<'_>, other: &Read<'_>) -> Option<(Value, u32)> {
        let value = one.members.iter().copied().find(|&value| self.lacks(other, value))?;
        // The addition exists, or `not_added` would have accused `one` already.
        Some((value, self.element(value).first_add?))
    }
}

// The patterns, in the order in which they are tried.
impl Set<'_> {
    /// A member that was never added, or only by an operation that failed or was called too late.
    fn not_added(&self, read: &Read<'_>) -> Option<Description> {
        for &value in read.members {
            let Element { first_add, failed_add, .. } = self.element(value);
            let objection = match (first_add, failed_add) {
                // An addition that was called before the read completed explains the member.
                (Some(add), _) if !self.precedes(read.by, add) => continue,
                (Some(late), _) => format!(" before {}", words::clause(self.history, late)),
                (None, Some(failed)) => {
                    format!(", which only a failed operation of {} added", self.who(failed))
                }
                (None, None) => ", which was never added".to_string(),
            };
            let sentence = self.read_with(read, value) + &objection;
            let operations = first_add.or(failed_add).into_iter().chain([read.by]);
            return Some(Description::new(sentence, operations, Vec::new()));
        }
        None
    }

    /// A member that the read returned twice.
    fn duplicate(&self, read: &Read<'_>) -> Option<Description> {
        if read.distinct.len() == read.members.len() {
            return None;
        }
        // A member's first occurrence takes it out of `unseen`, so `remove` fails at the second.
        let mut unseen = read.distinct.clone();
        let value = read.members.iter().copied().find(|value| !unseen.remove(value))?;
        let sentence = format!("{} twice", self.read_with(read, value));
        let operations = self.element(value).first_add.into_iter().chain([read.by]);
        Some(Description::new(sentence, operations, Vec::new()))
    }

    /// An element that is absent although its addition had completed.
    fn missing(&self, read: &Read<'_>) -> Option<Description> {
        // An addition that overlaps the read may take effect after it. If even the first addition
        // to complete does not precede the read, no other does.
        let (add, value) = self.first_lacking(read)?;
        if !self.precedes(add, read.by) {
            return None;
        }
        let did = self.read_without(read, value);
        let sentence = format!("{did}, which had been added before by {}", self.who(add));
        Some(Description::new(sentence, [add, read.by], missed(add, read.by)))
    }

    /// An element that is present although its removal had completed.
    fn removed(&self, read: &Read<'_>) -> Option<Description> {
        for &value in read.members {
            let element = self.element(value);
            // `not_added` reports a member without an addition. A removal of unknown outcome proves
            // nothing, because it may never have happened.
            let Some(add) = element.last_add else { continue };
            let Some(remove) = element.acknowledged_remove else { continue };
            // An addition that overlaps or follows the removal could have put the element back.
            if self.precedes(add, remove) && self.precedes(remove, read.by) {
                let did = self.read_with(read, value);
                let who = self.who(remove);
                let sentence = format!("{did}, which had been removed before by {who}");
                let cycle = missed(remove, read.by);
                return Some(Description::new(sentence, [add, remove, read.by], cycle));
            }
        }
        None
    }

    /// A read with one element, but without another that was added before it: `add 1`, then
    /// `add 2`, and `read [2]`. The read may overlap both additions, but at no moment does the set
    /// have 2 without 1.
    fn reordered(&self, read: &Read<'_>) -> Option<Description> {
        // Of the additions that the read lacks, it suffices to try the first to complete. If any of
        // them precedes the addition of a member, the first does too.
        let (first, lacking) = self.first_lacking(read)?;
        for &present in read.members {
            // The member may come from any of its additions, so `first` must precede even the
            // earliest. `not_added` reports a member that has none.
            let Some(second) = self.element(present).first_add else { continue };
            if !self.precedes(first, second) {
                continue;
            }
            let sentence = format!(
                "{} but without {}, although {} before {}",
                self.read_with(read, present),
                words::value(self.history, lacking),
                words::clause(self.history, first),
                words::clause(self.history, second)
            );
            return Some(Description::new(sentence, [first, second, read.by], Vec::new()));
        }
        None
    }

    /// An element that is absent although an earlier read had it.
    fn vanished(&self, earlier: &Read<'_>, later: &Read<'_>) -> Option<Description> {
        if !self.precedes(earlier.by, later.by) {
            return None;
        }
        let (value, add) = self.only_in(earlier, later)?;
        let did = self.read_without(later, value);
        let sentence = format!("{did}, which had been read before by {}", self.who(earlier.by));
        Some(Description::new(sentence, [add, earlier.by, later.by], missed(earlier.by, later.by)))
    }

    /// Two concurrent reads of which neither can be the earlier one, because each has an element
    /// that the other lacks, as `read [1]` and `read [2]` do. Their times need no check: if one
    /// read preceded the other, `vanished` would have reported them.
    fn forked(&self, one: &Read<'_>, other: &Read<'_>) -> Option<Description> {
        let (only_in_one, one_add) = self.only_in(one, other)?;
        let (only_in_other, other_add) = self.only_in(other, one)?;
        let sentence = format!(
            "{} and {}, but each read has the element that the other lacks",
            self.read_without(one, only_in_other),
            self.read_without(other, only_in_one)
        );
        Some(Description::new(sentence, [one_add, other_add, one.by, other.by], Vec::new()))
    }
}
