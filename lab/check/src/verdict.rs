//! The results of a check: verdicts with their evidence, and the report.
//!
//! A [`Property`] that holds comes with a [`Witness`], a violated one with [`Evidence`], and an
//! unknown one with the reason ([`Exhausted`]). A [`Finding`] is a property with its verdict, and a
//! [`Report`] has the findings on one history.
//!
//! The modules `explain` and `html` describe these results for people.

use std::collections::BTreeMap;
use std::time::Duration;

pub use crate::budget::Limit;
use crate::history::{History, Key, ModelKind, Warning};
pub use crate::property::Property;

/// Whether a history has a level or a guarantee.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// The history has it. Some algorithms also give an order of the operations that proves this.
    Holds(Witness),
    /// The history violates it, as the evidence shows.
    Violated(Evidence),
    /// The budget ran out, or the level cannot be judged for this history.
    Unknown(Exhausted),
}

impl Verdict {
    /// The verdict that a level holds, with an empty witness.
    pub fn holds() -> Verdict {
        Verdict::Holds(Witness::default())
    }

    /// Whether the level holds; `None` if that is unknown.
    pub fn decided(&self) -> Option<bool> {
        match self {
            Verdict::Holds(_) => Some(true),
            Verdict::Violated(_) => Some(false),
            Verdict::Unknown(_) => None,
        }
    }

    /// Converts the positions in a verdict on a derived history to those of the original history:
    /// position `i` becomes `origin[i]`.
    pub(crate) fn translate(&mut self, origin: &[u32]) {
        match self {
            Verdict::Holds(witness) => {
                for position in &mut witness.order {
                    *position = origin[*position as usize];
                }
            }
            Verdict::Violated(evidence) => {
                for position in &mut evidence.operations {
                    *position = origin[*position as usize];
                }
                evidence.operations.sort_unstable();
                evidence.operations.dedup();
                for edge in &mut evidence.cycle {
                    edge.before = origin[edge.before as usize];
                    edge.after = origin[edge.after as usize];
                }
            }
            Verdict::Unknown(_) => {}
        }
    }
}

/// The proof that a level holds.
#[derive(Clone, Debug, Default)]
pub struct Witness {
    /// The positions of the operations, in an order that satisfies the level. It is empty if the
    /// level has no single order, or the algorithm does not keep one. It omits failed operations,
    /// and those of unknown outcome that need not have happened.
    pub order: Vec<u32>,
}

/// The proof that a level is violated.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The positions of the operations that show the violation, ascending. They are few if the
    /// algorithm can single them out, and at worst a long stretch of the history.
    pub operations: Vec<u32>,
    /// The constraints on the order of operations that contradict one another: a cycle, and
    /// the reasons for its edges ([`Evidence::cycle_and_reasons`]). It is empty if the violation is
    /// not about an order.
    pub cycle: Vec<Edge>,
    /// One sentence that names the pattern ("two writes each lie wholly before the other's read").
    pub reason: String,
    /// The key of the violation; `None` unless it concerns a single key.
    pub key: Option<Key>,
    /// Whether these operations alone, cut out of the history, still violate the level.
    pub sufficient: bool,
}

impl Evidence {
    /// The edges that lead from an operation back to itself, in order, and the further edges that
    /// prove those of them which the history does not show directly. Without such a cycle, all
    /// edges are in the second list.
    pub fn cycle_and_reasons(&self) -> (Vec<Edge>, Vec<Edge>) {
        let edges = &self.cycle;
        // For each operation of the current chain of edges, the index of the edge that leaves it.
        let mut leaving = BTreeMap::new();
        for (index, edge) in edges.iter().enumerate() {
            if index > 0 && edges[index - 1].after != edge.before {
                leaving.clear();
            }
            leaving.insert(edge.before, index);
            if let Some(&first) = leaving.get(&edge.after) {
                let reasons = [&edges[..first], &edges[index + 1..]].concat();
                return (edges[first..=index].to_vec(), reasons);
            }
        }
        (Vec::new(), edges.clone())
    }
}

/// A constraint on the order of two operations: `before` must precede `after`, because of `why`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edge {
    /// The position of the operation that must come first.
    pub before: u32,
    /// The position of the operation that must come second.
    pub after: u32,
    /// The rule that requires this order.
    pub why: Why,
}

/// Why one operation must come before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Why {
    /// The first had completed before the second was invoked.
    RealTime,
    /// The same process called them in this order.
    Session,
    /// The second read what the first wrote.
    ReadsFrom,
    /// The first read the initial value, or a value that the second overwrote.
    Overwrites,
    /// The second's write is later in the order of writes that the reads force.
    WriteOrder,
    /// The store's own revision numbers say so.
    Revision,
    /// It follows from the other constraints of the cycle.
    Causality,
}

/// Why a verdict is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exhausted {
    /// Which budget ran out, or what is missing.
    pub limit: Limit,
    /// How far it got, in one sentence ("placed 4,211 of 10,000 operations of key x").
    pub progress: String,
}

/// The verdict on one property, with the algorithm that found it.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The level or guarantee that was judged.
    pub property: Property,
    /// Whether it holds, with the proof.
    pub verdict: Verdict,
    /// The name of the algorithm that decided. If the verdict follows from that on another level,
    /// it is a text such as "implied by sequential".
    pub algorithm: String,
    /// How long it took; zero without a clock in the [`Budget`](crate::budget::Budget).
    pub elapsed: Duration,
}

/// The findings on the operations of one key, judged as a history of their own.
#[derive(Clone, Debug)]
pub struct KeyReport {
    /// The key. Its name is in the history's table.
    pub key: Key,
    /// The number of operations on this key.
    pub operations: usize,
    /// A finding for each level that was judged on this key alone.
    pub findings: Vec<Finding>,
}

impl KeyReport {
    /// The strongest level that holds for this key.
    pub fn strongest(&self) -> Option<Property> {
        strongest(&self.findings)
    }
}

/// All results for one history.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// The history's name.
    pub name: String,
    /// The name of the format that the history was read from.
    pub format: &'static str,
    /// The model's name.
    pub model: &'static str,
    /// The number of operations in the history, including failed and unanswered ones.
    pub operations: usize,
    /// The findings on the levels, from strong to weak.
    pub findings: Vec<Finding>,
    /// The findings on the isolation levels, if each transaction has one access; otherwise empty.
    /// `findings` lacks them, because it judges such transactions as operations on registers.
    pub isolation: Vec<Finding>,
    /// The findings on the guarantees that apply to the workload.
    pub guarantees: Vec<Finding>,
    /// The findings on at most [`KEYS_LISTED_MAX`] keys, the worst first. It is empty if the keys
    /// cannot be judged separately, or there is only one.
    pub keys: Vec<KeyReport>,
    /// The watch and lease guarantees, where streams were recorded.
    pub watch: Vec<Finding>,
    /// The staleness of reads, if it can be determined.
    pub staleness: Option<Staleness>,
    /// Anomalies of the input, which may affect how the verdicts are to be read.
    pub warnings: Vec<Warning>,
    /// The duration of the whole check; zero if the budget has no clock.
    pub elapsed: Duration,
    /// The history's model; `None` for a workload without one.
    pub(crate) model_kind: Option<ModelKind>,
    /// Why the history cannot confirm some properties, although they have no violation.
    pub(crate) caveats: Vec<Caveat>,
}

/// A reason why a history shows too little, such as "none of the 5 reads succeeded".
#[derive(Clone, Debug)]
pub(crate) struct Caveat {
    pub(crate) reason: String,
    pub(crate) applies_to: fn(Property) -> bool,
}

/// How many keys a report lists; the rest are judged, but only the worst are listed.
pub const KEYS_LISTED_MAX: usize = 100;

/// How outdated the values were that reads returned. The *age* of a stale read is the time
/// for which its value had been overwritten, in the history's unit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Staleness {
    /// The number of reads whose value may have been current at some moment of the read.
    pub fresh: u64,
    /// The number of reads whose value had been overwritten before they began.
    pub stale: u64,
    /// The stale reads by age, as ascending pairs of an upper bound and a count. The bounds are
    /// powers of two, and empty buckets are left out.
    pub histogram: Vec<(i64, u64)>,
    /// The largest age; 0 if no read was stale.
    pub oldest: i64,
}

impl Report {
    /// A report that has only these findings on levels, and the history's warnings.
    pub(crate) fn new(history: &History, findings: Vec<Finding>) -> Report {
        Report {
            name: history.name.clone(),
            format: history.format,
            model: history.model.name(),
            operations: history.operations.len(),
            findings,
            isolation: Vec::new(),
            guarantees: Vec::new(),
            keys: Vec::new(),
            watch: Vec::new(),
            staleness: None,
            warnings: history.warnings.clone(),
            elapsed: Duration::ZERO,
            model_kind: history.has_model().then_some(history.model),
            caveats: Vec::new(),
        }
    }

    /// The finding on a property; `None` if the report does not list it. Its verdict is about the
    /// recorded operations, however little they show. To accept a store, ask [`Report::decided`].
    pub fn finding(&self, property: Property) -> Option<&Finding> {
        let lists = [&self.isolation, &self.findings, &self.guarantees, &self.watch];
        lists.into_iter().flatten().find(|finding| finding.property == property)
    }

    /// Whether a property holds; `None` if that is unknown, or if it does not apply. A history that
    /// [shows too little](Report::caveat) can refute a property, but cannot confirm it.
    pub fn decided(&self, property: Property) -> Option<bool> {
        let own_verdict = self.finding(property).and_then(|finding| finding.verdict.decided());
        let decided = match self.model_kind {
            // Linearizability is the only level of a workload without a model.
            None => own_verdict,
            // A linearizable set or counter without a final read may still have lost its last
            // updates. Implication would turn that unknown verdict into "holds".
            Some(ModelKind::Set | ModelKind::Counter) if property == Property::Eventual => {
                own_verdict
            }
            Some(_) => self.implied(property),
        };
        decided.filter(|holds| !holds || self.caveat(property).is_none())
    }

    /// Why the history cannot confirm a property even if it has no violation, such as "none of the
    /// 5 reads succeeded".
    pub fn caveat(&self, property: Property) -> Option<&str> {
        let caveat = self.caveats.iter().find(|caveat| (caveat.applies_to)(property))?;
        Some(&caveat.reason)
    }

    /// The finding on the final reads of sets or counters; `None` for other models.
    pub(crate) fn convergence(&self) -> Option<&Finding> {
        let applies = matches!(self.model_kind, Some(ModelKind::Set | ModelKind::Counter));
        self.finding(Property::Eventual).filter(|_| applies)
    }

    /// Whether the operations have a level, by its own verdict or else by implication from another
    /// level's. `None` if neither decides it.
    pub(crate) fn implied(&self, level: Property) -> Option<bool> {
        if let Some(finding) = self.finding(level)
            && let Some(holds) = finding.verdict.decided()
        {
            return Some(holds);
        }
        // The level is unknown or not listed. It holds if a level that implies it holds, and is
        // violated if a level that it implies is violated.
        for other in &self.findings {
            match other.verdict {
                Verdict::Holds(_) if other.property.implies(level) => return Some(true),
                Verdict::Violated(_) if level.implies(other.property) => return Some(false),
                _ => {}
            }
        }
        None
    }

    /// The first level in the order of [`Property`] that holds. Another level that it does not
    /// imply may hold too: see [`Report::maximal`].
    pub fn strongest(&self) -> Option<Property> {
        strongest(&self.findings)
    }

    /// Every level that holds and that no other holding level implies.
    pub fn maximal(&self) -> Vec<Property> {
        let holding: Vec<Property> = holding(&self.findings).collect();
        let is_implied =
            |level: Property| holding.iter().any(|&other| other != level && other.implies(level));
        holding.iter().copied().filter(|&level| !is_implied(level)).collect()
    }
}

fn holding(findings: &[Finding]) -> impl Iterator<Item = Property> + '_ {
    findings
        .iter()
        .filter(|finding| finding.verdict.decided() == Some(true))
        .map(|finding| finding.property)
}

fn strongest(findings: &[Finding]) -> Option<Property> {
    holding(findings).min()
}
