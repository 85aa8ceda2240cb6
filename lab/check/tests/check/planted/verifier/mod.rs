//! Verifies the checker's explanation of a violation, with none of the checker's reasoning.
//!
//! The verifier checks that:
//! 1. the cited operations alone violate the level, by trying all their orders;
//! 2. the anomaly that the sentence describes meets its definition;
//! 3. every "before", "after" and "never" in the sentence holds in the whole history.
//!
//! For example, "process 1 read 7 after 8 had replaced it" is accepted only if the cited operations
//! have no legal order, and a write of 8 completed after the write of 7 and before the read.
//!
//! A sentence that it cannot parse is rejected. It shares with the checker's algorithms only the
//! types of a history and the spelling of single operations and values, so a mistake in their
//! reasoning is not repeated here. Trying all orders takes exponential time, which is affordable
//! because an explanation cites few operations. The method is our own.
//!
//! [`verify`] picks the module for the model and the level. `template` parses sentences, and
//! `orders` and `views` try the orders.
//!
//! A `Rule` has the template of a sentence. Its claim gets a term for each hole, in order, and is
//! checked in the whole history. `blamed` lists the holes whose operations the sentence accuses.

mod containers;
mod convergence;
mod cycles;
pub(crate) mod isolation;
mod linearizable;
mod orders;
mod registers;
mod sets;
mod template;
mod transactions;
mod views;
mod weaker;

use synod_check::budget::Budget;
use synod_check::explain;
use synod_check::history::{Call, Clock, History, ModelKind, Operation, Outcome};
use synod_check::verdict::{Evidence, Finding, Property, Verdict, Why};

/// What a user is shown of a violation.
#[derive(Clone, Debug)]
pub(crate) struct Explanation {
    pub(crate) level: Property,
    pub(crate) evidence: Evidence,
    pub(crate) sentence: String,
}

impl Explanation {
    /// The explanation of a finding, if it is a violation. As for a user, the evidence is first cut
    /// down to a few operations, if it does not show the violation by itself already.
    pub(crate) fn of(history: &History, finding: &Finding) -> Option<Explanation> {
        let Verdict::Violated(evidence) = &finding.verdict else { return None };
        let evidence = explain::narrowed(history, finding.property, evidence, &Budget::default())
            .unwrap_or_else(|| evidence.clone());
        let sentence = explain::headline(history, finding.property, &evidence);
        Some(Explanation { level: finding.property, evidence, sentence })
    }
}

/// What a true sentence says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Accepted {
    pub(crate) anomaly: &'static str,
    /// The operations that it blames.
    pub(crate) accused: Vec<u32>,
}

/// The name of the anomaly if a sentence only says that no order explains the operations.
pub(crate) const UNNAMED: &str = "no order";

/// Why an explanation is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejected {
    /// The cited operations satisfy the level, or violate it only because others were left out.
    NoViolation,
    /// The sentence is not about the cited operations, or one of its claims does not hold.
    FalseSentence,
    /// The anomaly does not meet its definition.
    WrongName,
    /// The evidence says that one operation precedes another in real time or within one process,
    /// and that is false.
    FalseStep,
    /// The verifier has no definition of the model, or too many operations are cited to try all
    /// orders.
    Unsupported,
}

/// A history with the operations that an explanation cites, and the level that they are said to
/// violate. The other modules add their predicates to this type.
struct Case<'a> {
    history: &'a History,
    cited: &'a [u32],
    level: Property,
}

impl Case<'_> {
    fn op(&self, i: u32) -> &Operation {
        &self.history.operations[i as usize]
    }

    /// The positions of all operations, cited or not.
    fn all(&self) -> std::ops::Range<u32> {
        0..self.history.operations.len() as u32
    }

    /// Whether `one` had completed before `other` was called. Without a shared clock this is never
    /// known.
    fn before(&self, one: u32, other: u32) -> bool {
        self.history.clock == Clock::Shared && self.op(one).completed < self.op(other).invoked
    }

    /// The operations on the same object as `of` that did not fail, cited or not.
    fn neighbours(&self, of: u32) -> impl Iterator<Item = u32> {
        self.all().filter(move |&i| {
            self.op(i).key == self.op(of).key && self.op(i).outcome != Outcome::Failed
        })
    }

    /// The operations with this call on the same object as `of` that did not fail.
    fn calls(&self, of: u32, call: &Call) -> Vec<u32> {
        self.neighbours(of).filter(|&i| self.op(i).call == *call).collect()
    }

    /// Whether a path of cited operations leads from `first` to `last`. `step` says whether one
    /// operation may directly follow another on it. An operation always reaches itself.
    fn has_path(&self, first: u32, last: u32, step: &dyn Fn(u32, u32) -> bool) -> bool {
        let mut reached = vec![first];
        loop {
            let is_next =
                |i: u32| !reached.contains(&i) && reached.iter().any(|&known| step(known, i));
            let Some(&next) = self.cited.iter().find(|&&i| is_next(i)) else { break };
            reached.push(next);
        }
        reached.contains(&last)
    }

    /// Whether one process called both operations, `one` first. A history is sorted by invocation,
    /// so the positions show the order.
    fn in_session(&self, one: u32, other: u32) -> bool {
        self.op(one).process == self.op(other).process && one < other
    }
}

/// Accepts an explanation if it is true of the history, and returns what it says.
pub(crate) fn verify(history: &History, explanation: &Explanation) -> Result<Accepted, Rejected> {
    let Explanation { level, evidence, sentence } = explanation;
    let case = Case { history, cited: &evidence.operations, level: *level };
    let steps_hold = evidence.cycle.iter().all(|step| match step.why {
        Why::RealTime => case.before(step.before, step.after),
        Why::Session => case.in_session(step.before, step.after),
        // The other steps depend on the model. They are verified where the sentence states them.
        _ => true,
    });
    if !steps_hold {
        return Err(Rejected::FalseStep);
    }
    match history.model {
        ModelKind::TxnRegister | ModelKind::ListAppend => transactions::verify(&case, sentence),
        // Without a shared clock, linearizability is refuted only through a weaker level, so its
        // sentence is one of theirs.
        ModelKind::Register
            if *level != Property::Linearizable || history.clock != Clock::Shared =>
        {
            weaker::verify(&case, sentence)
        }
        ModelKind::Register | ModelKind::Set | ModelKind::Queue | ModelKind::Stack
            if *level == Property::Linearizable =>
        {
            linearizable::verify(&case, sentence)
        }
        ModelKind::Set if *level == Property::Eventual => convergence::verify(&case, sentence),
        _ => Err(Rejected::Unsupported),
    }
}
