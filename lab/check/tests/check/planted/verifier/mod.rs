//! Verifies an explanation as a certificate, with none of the checker's reasoning.
//!
//! It reads the sentence that a user reads, and checks that:
//! 1. the cited operations alone violate the level, by trying all their orders;
//! 2. the anomaly that the sentence describes meets its definition;
//! 3. every "before", "after" and "never" in the sentence holds in the whole history.
//!
//! A sentence that it cannot parse is rejected. It shares with the checker only the types of a
//! history and the spelling of single operations and values.

mod convergence;
mod cycles;
mod isolation;
mod linearizable;
mod orders;
pub(crate) mod referee;
mod template;
mod transactions;
mod weaker;

use synod_check::explain::{self, piece};
use synod_check::history::{Clock, History, ModelKind, Operation};
use synod_check::verdict::{Evidence, Finding, Level, Verdict, Why};

/// What a user is shown of a violation.
#[derive(Clone, Debug)]
pub(crate) struct Explanation {
    pub(crate) level: Level,
    pub(crate) evidence: Evidence,
    pub(crate) sentence: String,
}

impl Explanation {
    /// The explanation of a finding, if it is a violation.
    pub(crate) fn of(history: &History, finding: &Finding) -> Option<Explanation> {
        let Verdict::Violated(evidence) = &finding.verdict else { return None };
        let evidence =
            piece::narrowed(history, finding.level, evidence).unwrap_or_else(|| evidence.clone());
        let sentence = explain::headline(history, finding.level, &evidence);
        Some(Explanation { level: finding.level, evidence, sentence })
    }
}

/// What a true sentence says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Accepted {
    pub(crate) anomaly: &'static str,
    /// The operations that it blames.
    pub(crate) accused: Vec<u32>,
}

/// The anomaly of a sentence that describes no pattern.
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
    /// A step of real time or of a session does not hold.
    FalseStep,
    /// The verifier has no definition of the model, or too many operations are cited to try all
    /// orders.
    Unsupported,
}

/// A history with the operations that an explanation cites.
struct Case<'a> {
    history: &'a History,
    cited: &'a [u32],
    level: Level,
}

impl Case<'_> {
    fn op(&self, i: u32) -> &Operation {
        &self.history.operations[i as usize]
    }

    fn all(&self) -> std::ops::Range<u32> {
        0..self.history.operations.len() as u32
    }

    /// The first had completed before the second was called.
    fn before(&self, one: u32, other: u32) -> bool {
        self.history.clock == Clock::Shared && self.op(one).completed < self.op(other).invoked
    }

    /// Whether steps among the cited operations lead from one to another.
    fn has_path(&self, first: u32, last: u32, step: &dyn Fn(u32, u32) -> bool) -> bool {
        let mut reached = vec![first];
        while let Some(&next) = self
            .cited
            .iter()
            .find(|&&i| !reached.contains(&i) && reached.iter().any(|&known| step(known, i)))
        {
            reached.push(next);
        }
        reached.contains(&last)
    }

    /// One process called both, in this order.
    fn in_session(&self, one: u32, other: u32) -> bool {
        self.op(one).process == self.op(other).process && one < other
    }
}

pub(crate) fn verify(history: &History, explanation: &Explanation) -> Result<Accepted, Rejected> {
    let Explanation { level, evidence, sentence } = explanation;
    let case = Case { history, cited: &evidence.operations, level: *level };
    let steps_hold = evidence.cycle.iter().all(|step| match step.why {
        Why::RealTime => case.before(step.before, step.after),
        Why::Session => case.in_session(step.before, step.after),
        _ => true,
    });
    if !steps_hold {
        return Err(Rejected::FalseStep);
    }
    match history.model {
        ModelKind::TxnRegister | ModelKind::ListAppend => transactions::verify(&case, sentence),
        ModelKind::Register if *level != Level::Linearizable || history.clock != Clock::Shared => {
            weaker::verify(&case, sentence)
        }
        ModelKind::Register | ModelKind::Set | ModelKind::Queue | ModelKind::Stack
            if *level == Level::Linearizable =>
        {
            linearizable::verify(&case, sentence)
        }
        ModelKind::Set if *level == Level::Eventual => convergence::verify(&case, sentence),
        _ => Err(Rejected::Unsupported),
    }
}
