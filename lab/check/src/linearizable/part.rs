//! Chooses the algorithm for one part of a history. [`super`] lists the shortcuts.

use std::fmt;

use super::any_model::{confirm_linearization, search_part, search_register};
use super::blocks::{self, Placement, Unplaced};
use super::revisions::{self, Binds};
use super::{append, dependencies, elements, evidence, growing, sets, unique, versions};
use crate::budget::Budget;
use crate::containers::{self, Checked};
use crate::describe::sentence;
use crate::history::{History, ModelKind};
use crate::verdict::{Verdict, Witness};

/// The algorithm that checked a part of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Algorithm {
    /// The name that reports show, such as `unique-values`.
    pub(crate) name: &'static str,
    /// For the search, the reason why no faster algorithm applied. It is `None` for the others.
    pub(crate) because: Option<&'static str>,
}

impl fmt::Display for Algorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.because {
            Some(because) => write!(f, "{} ({because})", self.name),
            None => f.write_str(self.name),
        }
    }
}

/// Checks the operations of one key, or all operations for models that span keys. `part` has their
/// positions in the history, ascending.
pub(crate) fn check_part(
    history: &History,
    part: &[u32],
    budget: &Budget<'_>,
) -> (Verdict, Algorithm) {
    let why = match try_shortcut(history, part, budget) {
        Shortcut::Decided(verdict @ Verdict::Holds(_), name) => {
            match confirm_linearization(history, part, verdict) {
                Verdict::Unknown(_) => "the order of the shortcut was not confirmed",
                confirmed => return (confirmed, Algorithm { name, because: None }),
            }
        }
        Shortcut::Decided(verdict, name) => return (verdict, Algorithm { name, because: None }),
        Shortcut::Declined(why) => why,
    };
    let mut verdict = search_register(history, part, budget)
        .unwrap_or_else(|| search_part(history, part, budget));
    // The search knows only where it got stuck. If the violation fits a known pattern, such as a
    // stale read, that pattern explains it better. The shortcuts need no such step here, because
    // the module `evidence` looks for the same patterns when it builds their evidence.
    if let Verdict::Violated(evidence) = &mut verdict
        && let Some(described) = sentence::describe(history, &evidence.operations, part)
    {
        *evidence = described;
    }
    (verdict, Algorithm { name: "wing-gong-lowe", because: Some(why) })
}

/// The result of a model's shortcut.
enum Shortcut {
    /// The verdict, and the name of the algorithm that gave it.
    Decided(Verdict, &'static str),
    /// The reason why the search is needed.
    Declined(&'static str),
}

fn try_shortcut(history: &History, part: &[u32], budget: &Budget<'_>) -> Shortcut {
    match history.model {
        ModelKind::Register => by_blocks(history, part, unique::place, "unique-values"),
        ModelKind::Versioned => by_blocks(history, part, versions::place, "version-order"),
        ModelKind::KeyValue => by_blocks(history, part, append::place, "append-order"),
        ModelKind::Set => try_set_shortcuts(history, part, budget),
        ModelKind::Queue | ModelKind::Bag | ModelKind::Stack | ModelKind::PriorityQueue => {
            by_distinct_elements(history, part, containers::judge)
        }
        // The same algorithm also checks sequential consistency. `Binds::RealTime` selects
        // linearizability: the order of the revisions must agree with real time.
        ModelKind::Etcd => match revisions::check(history, part, Binds::RealTime, budget) {
            Some(verdict) => Shortcut::Decided(verdict, "revision-order"),
            None => Shortcut::Declined("replies carry no revisions"),
        },
        ModelKind::ListAppend | ModelKind::TxnRegister => {
            match dependencies::judge(history, part, budget) {
                Some(verdict) => Shortcut::Decided(verdict, "dependencies"),
                None => Shortcut::Declined("the reads do not determine the order of some writes"),
            }
        }
        ModelKind::Counter | ModelKind::Mutex | ModelKind::Bank => {
            Shortcut::Declined("no shortcut for this model")
        }
    }
}

/// Tries the three shortcuts of sets: for sets without removals, for sets whose members are never
/// read, and for sets with unique elements. If all decline, the report shows the last one's reason.
fn try_set_shortcuts(history: &History, part: &[u32], budget: &Budget<'_>) -> Shortcut {
    let growing = by_blocks(history, part, growing::place, "growing-set");
    if matches!(growing, Shortcut::Decided(..)) {
        return growing;
    }
    if let Some(verdict) = elements::judge(history, part, budget) {
        return Shortcut::Decided(verdict, "element-by-element");
    }
    by_distinct_elements(history, part, sets::judge)
}

/// Groups the operations into [`blocks`] with `place`, and then orders the blocks. A block is a
/// group of operations that no other operation can come between, such as a write and its reads.
/// `name` is the name of the algorithm in the report.
fn by_blocks(
    history: &History,
    part: &[u32],
    place: fn(&History, &[u32]) -> Result<Placement, Unplaced>,
    name: &'static str,
) -> Shortcut {
    let verdict = match place(history, part) {
        Ok(Placement { members, blocks }) => {
            match blocks::order(&history.operations, members, blocks) {
                Ok(order) => Verdict::Holds(Witness { order }),
                Err(conflict) => Verdict::Violated(evidence::of_conflict(history, part, &conflict)),
            }
        }
        // The replies contradict one another before any blocks are ordered, as when a read returns
        // a value that nobody wrote.
        Err(Unplaced::Impossible(impossible)) => {
            Verdict::Violated(evidence::of_contradiction(history, part, impossible))
        }
        Err(Unplaced::Declined(why)) => return Shortcut::Declined(why),
    };
    Shortcut::Decided(verdict, name)
}

/// Runs `judge`, an algorithm for containers or sets in which every element occurs once.
fn by_distinct_elements(
    history: &History,
    part: &[u32],
    judge: fn(&History, &[u32]) -> Checked,
) -> Shortcut {
    let verdict = match judge(history, part) {
        Checked::Order(order) => Verdict::Holds(Witness { order }),
        Checked::Impossible(impossible) => {
            Verdict::Violated(evidence::of_contradiction(history, part, impossible))
        }
        Checked::Declined(why) => return Shortcut::Declined(why),
    };
    Shortcut::Decided(verdict, "distinct-elements")
}
