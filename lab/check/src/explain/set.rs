//! Finds the wrong read of a set that is not linearizable, and the element that makes it wrong.
//!
//! A wrong read also contradicts correct ones. So each read is first compared with the additions
//! and removals, and only then with other reads.

use hashbrown::{HashMap, HashSet};

use super::description::Description;
use super::words;
use crate::history::{Call, History, Operation, Outcome, Reply, Value};
use crate::verdict::{Edge, Why};

/// How many reads are compared with each other.
const READS_MAX: usize = 16;

/// The operations on one element that decide when it can be in the set.
#[derive(Clone, Copy, Default)]
struct Element {
    /// The first addition to be called, of those that did not fail.
    first_add: Option<u32>,
    /// The last of them to complete.
    last_add: Option<u32>,
    /// The first acknowledged addition.
    acknowledged_add: Option<u32>,
    failed_add: Option<u32>,
    /// The first removal to be called, of those that did not fail.
    first_remove: Option<u32>,
    /// The last acknowledged removal.
    acknowledged_remove: Option<u32>,
}

/// A read of all members.
struct Read<'a> {
    by: u32,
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
/// ascending.
pub(super) fn describe(history: &History, suspects: &[u32], part: &[u32]) -> Option<Description> {
    let read = |&by: &u32| match history.operations[by as usize].reply()? {
        Reply::Values(members) => {
            Some(Read { by, members, distinct: members.iter().copied().collect() })
        }
        _ => None,
    };
    let reads: Vec<Read<'_>> = suspects.iter().filter_map(read).take(READS_MAX).collect();
    if reads.is_empty() {
        return None;
    }
    let set = Set::new(history, part);
    let pairs = || reads.iter().flat_map(|one| reads.iter().map(move |other| (one, other)));
    [Set::not_added, Set::duplicate, Set::missing, Set::removed, Set::reordered]
        .into_iter()
        .find_map(|pattern| reads.iter().find_map(|read| pattern(&set, read)))
        .or_else(|| pairs().find_map(|(earlier, later)| set.vanished(earlier, later)))
        .or_else(|| pairs().find_map(|(one, other)| set.forked(one, other)))
}

/// The steps for a read that does not reflect an operation which had completed before it.
fn missed(operation: u32, read: u32) -> Vec<Edge> {
    vec![
        Edge { before: operation, after: read, why: Why::RealTime },
        Edge { before: read, after: operation, why: Why::Overwrites },
    ]
}

impl<'a> Set<'a> {
    fn new(history: &'a History, part: &'a [u32]) -> Set<'a> {
        let mut elements: HashMap<Value, Element, foldhash::fast::FixedState> = HashMap::default();
        for &i in part {
            let operation = &history.operations[i as usize];
            let (Call::Add(value) | Call::Remove(value)) = operation.call else { continue };
            let element = elements.entry(value).or_default();
            match (&operation.call, &operation.outcome) {
                (Call::Add(_), Outcome::Failed) => _ = element.failed_add.get_or_insert(i),
                (_, Outcome::Failed) => {}
                (Call::Add(_), _) => {
                    element.first_add.get_or_insert(i);
                    element.acknowledged_add =
                        element.acknowledged_add.or(operation.is_ok().then_some(i));
                    let both = element.last_add.into_iter().chain([i]);
                    element.last_add =
                        both.max_by_key(|&add| history.operations[add as usize].completed);
                }
                _ => {
                    element.first_remove.get_or_insert(i);
                    element.acknowledged_remove =
                        operation.is_ok().then_some(i).or(element.acknowledged_remove);
                }
            }
        }
        Set { history, part, elements }
    }

    fn of(&self, i: u32) -> &Operation {
        &self.history.operations[i as usize]
    }

    fn precedes(&self, one: u32, other: u32) -> bool {
        self.of(one).precedes(self.of(other))
    }

    fn element(&self, value: Value) -> Element {
        self.elements.get(&value).copied().unwrap_or_default()
    }

    /// "process 2 read [1 2] with 1".
    fn with(&self, read: &Read<'_>, value: Value) -> String {
        format!(
            "{} with {}",
            words::clause(self.history, read.by),
            words::value(self.history, value)
        )
    }

    /// "process 2 read [2] without 1".
    fn without(&self, read: &Read<'_>, value: Value) -> String {
        format!(
            "{} without {}",
            words::clause(self.history, read.by),
            words::value(self.history, value)
        )
    }

    /// Whether a read lacks an element of which no removal was called in time.
    fn lacks(&self, read: &Read<'_>, value: Value) -> bool {
        !read.distinct.contains(&value)
            && self.element(value).first_remove.is_none_or(|remove| self.precedes(read.by, remove))
    }

    /// The first acknowledged addition to complete, of the elements that a read lacks.
    fn first_lacking(&self, read: &Read<'_>) -> Option<(u32, Value)> {
        let lacking = self.part.iter().filter_map(|&i| match self.of(i).call {
            Call::Add(value) if self.of(i).is_ok() && self.lacks(read, value) => Some((i, value)),
            _ => None,
        });
        lacking.min_by_key(|&(add, _)| self.of(add).completed)
    }

    /// A member that was never added, or only by an operation that failed or was called too late.
    fn not_added(&self, read: &Read<'_>) -> Option<Description> {
        read.members.iter().find_map(|&value| {
            let element = self.element(value);
            let (why, add) = match (element.first_add, element.failed_add) {
                (Some(add), _) if !self.precedes(read.by, add) => return None,
                (Some(add), _) => {
                    (format!(" before {}", words::clause(self.history, add)), Some(add))
                }
                (None, Some(add)) => {
                    let who = words::who(self.history, self.of(add));
                    (format!(", which only a failed operation of {who} added"), Some(add))
                }
                (None, None) => (", which was never added".to_string(), None),
            };
            Some(Description::new(
                self.with(read, value) + &why,
                add.into_iter().chain([read.by]),
                Vec::new(),
            ))
        })
    }

    fn duplicate(&self, read: &Read<'_>) -> Option<Description> {
        if read.distinct.len() == read.members.len() {
            return None;
        }
        let mut unseen = read.distinct.clone();
        let value = read.members.iter().copied().find(|value| !unseen.remove(value))?;
        let operations = self.element(value).first_add.into_iter().chain([read.by]);
        Some(Description::new(format!("{} twice", self.with(read, value)), operations, Vec::new()))
    }

    /// An element that is absent although its addition had completed.
    fn missing(&self, read: &Read<'_>) -> Option<Description> {
        let (add, value) =
            self.first_lacking(read).filter(|&(add, _)| self.precedes(add, read.by))?;
        let who = words::who(self.history, self.of(add));
        let sentence =
            format!("{}, which had been added before by {who}", self.without(read, value));
        Some(Description::new(sentence, [add, read.by], missed(add, read.by)))
    }

    /// An element that is present although its removal had completed.
    fn removed(&self, read: &Read<'_>) -> Option<Description> {
        read.members.iter().find_map(|&value| {
            let element = self.element(value);
            let (add, remove) = (element.last_add?, element.acknowledged_remove?);
            (self.precedes(add, remove) && self.precedes(remove, read.by)).then(|| {
                let who = words::who(self.history, self.of(remove));
                let sentence =
                    format!("{}, which had been removed before by {who}", self.with(read, value));
                Description::new(sentence, [add, remove, read.by], missed(remove, read.by))
            })
        })
    }

    /// A read with one element, but without another one that was added before it.
    fn reordered(&self, read: &Read<'_>) -> Option<Description> {
        let (first, lacking) = self.first_lacking(read)?;
        let (second, present) = read.members.iter().find_map(|&value| {
            self.element(value)
                .first_add
                .filter(|&add| self.precedes(first, add))
                .map(|add| (add, value))
        })?;
        let sentence = format!(
            "{} but without {}, although {} before {}",
            self.with(read, present),
            words::value(self.history, lacking),
            words::clause(self.history, first),
            words::clause(self.history, second)
        );
        Some(Description::new(sentence, [first, second, read.by], Vec::new()))
    }

    /// An element that one read has and the other lacks, with its addition.
    fn only_in(&self, one: &Read<'_>, other: &Read<'_>) -> Option<(Value, u32)> {
        let value = one.members.iter().copied().find(|&value| self.lacks(other, value))?;
        Some((value, self.element(value).first_add?))
    }

    /// An element that is absent although an earlier read had it.
    fn vanished(&self, earlier: &Read<'_>, later: &Read<'_>) -> Option<Description> {
        self.precedes(earlier.by, later.by).then_some(())?;
        let (value, add) = self.only_in(earlier, later)?;
        let who = words::who(self.history, self.of(earlier.by));
        let sentence =
            format!("{}, which had been read before by {who}", self.without(later, value));
        Some(Description::new(sentence, [add, earlier.by, later.by], missed(earlier.by, later.by)))
    }

    /// Two concurrent reads of which neither can be the earlier one.
    fn forked(&self, one: &Read<'_>, other: &Read<'_>) -> Option<Description> {
        let ((mine, my_add), (theirs, their_add)) =
            (self.only_in(one, other)?, self.only_in(other, one)?);
        let sentence = format!(
            "{} and {}, but each read has the element that the other lacks",
            self.without(one, theirs),
            self.without(other, mine)
        );
        Some(Description::new(sentence, [my_add, their_add, one.by, other.by], Vec::new()))
    }
}
