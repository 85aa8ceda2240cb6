//! Verifies why a register, a set, a queue or a stack is not linearizable.
//!
//! The cited operations must have no legal order. But cutting operations out of a history can
//! create a violation: without its write, every read is impossible. So the operations that are not
//! cited may help the cited ones: any write of a register, the other operations on a cited element,
//! any dequeue of unknown outcome. Members of a set on which no operation is cited are ignored.
//!
//! The sentence must then be true. The sentences about each model are in `registers`, `sets` and
//! `containers`.

use synod_check::history::{Call, ModelKind, NEVER, Operation, Outcome, Reply, Value};

use super::containers::{self, element};
use super::orders::{OPERATIONS_MAX, Orders};
use super::template::{Rule, apply, holes, unnamed};
use super::{Accepted, Case, Rejected, UNNAMED, registers, sets};

pub(super) fn verify(case: &Case<'_>, sentence: &str) -> Result<Accepted, Rejected> {
    if case.cited_with_helpers().len() > OPERATIONS_MAX {
        return Err(Rejected::Unsupported);
    }
    let is_incomplete = case.cited.iter().any(|&read| case.is_cited_without_its_write(read));
    // `NEVER` is later than every reply, so all replies count.
    if is_incomplete || case.linearizable_until(NEVER) {
        return Err(Rejected::NoViolation);
    }
    let found = match case.history.model {
        ModelKind::Register => {
            apply(case, registers::TIMELESS.iter().chain(&registers::IN_REAL_TIME), sentence)
        }
        ModelKind::Set => apply(case, &sets::RULES, sentence),
        _ => containers::accept(case, sentence),
    };
    found
        .or_else(|| unnamed(case, sentence))
        .or_else(|| apply(case, [&FIRST_IMPOSSIBLE], sentence))
        .ok_or(Rejected::FalseSentence)
}

/// The sentence for a violation that fits no named anomaly. It must blame the first impossible
/// reply: an order exists for all replies before that one, and none exists once that one is added.
const FIRST_IMPOSSIBLE: Rule = Rule {
    anomaly: UNNAMED,
    template: "{did}, which no order of the operations allows",
    blamed: &[0],
    claim: |case, terms| {
        let [accused] = holes(terms);
        let completed = case.op(accused.op).completed;
        case.linearizable_until(completed - 1) && !case.linearizable_until(completed)
    },
};

impl Case<'_> {
    /// Whether some writes can explain a read, but none of them is cited. The read would then look
    /// impossible to the user only because its write is not shown.
    fn is_cited_without_its_write(&self, read: u32) -> bool {
        let Some(value) = self.op(read).value_read() else { return false };
        if value == self.history.initial {
            return false;
        }
        let mut sources = self.writers(read, value);
        sources.retain(|&write| !self.before(read, write));
        !sources.is_empty() && !sources.iter().any(|write| self.cited.contains(write))
    }

    /// The cited operations, with the others on their elements and the dequeues of unknown outcome.
    fn cited_with_helpers(&self) -> Vec<u32> {
        let Some(&first) = self.cited.first() else { return Vec::new() };
        let elements: Vec<Value> = self.cited.iter().filter_map(|&i| element(self.op(i))).collect();
        let answered = self.cited.iter().map(|&i| self.op(i)).filter(|operation| operation.is_ok());
        let last_reply = answered.map(|operation| operation.completed).max();
        let helps = |operation: &Operation| {
            let is_on_cited_element =
                element(operation).is_some_and(|value| elements.contains(&value));
            // One that was called after the last cited reply is too late to help. Leaving it out
            // keeps the search small.
            let may_take_any_element = operation.call == Call::Dequeue
                && operation.is_unknown()
                && Some(operation.invoked) <= last_reply;
            is_on_cited_element || may_take_any_element
        };
        self.neighbours(first).filter(|&i| self.cited.contains(&i) || helps(self.op(i))).collect()
    }

    /// Whether the cited operations are linearizable with the replies that had arrived by `time`.
    fn linearizable_until(&self, time: i64) -> bool {
        let Some(&first) = self.cited.first() else { return true };
        let included = self.cited_with_helpers();
        let others: Vec<&Operation> =
            self.neighbours(first).filter(|i| !included.contains(i)).map(|i| self.op(i)).collect();
        let mut operations: Vec<Operation> = included.iter().map(|&i| self.op(i).clone()).collect();
        for operation in &mut operations {
            // Without its reply, the operation may take effect at any later time, or never.
            if operation.completed > time {
                operation.outcome = Outcome::Unknown;
                operation.completed = NEVER;
            }
            // A member whose add is left out would look as if it had never been added.
            if let Outcome::Ok(Reply::Values(members)) = &mut operation.outcome {
                let is_cited =
                    |member: &Value| others.iter().all(|other| other.call != Call::Add(*member));
                *members = members.iter().copied().filter(is_cited).collect();
            }
        }
        // The writes that are not cited need no place in the order, but each may supply its value
        // to a cited operation, wherever real time allows.
        let excuses: Vec<&Operation> =
            others.into_iter().filter(|other| other.value_written().is_some()).collect();
        let must_precede =
            |one: usize, other: usize| operations[one].completed < operations[other].invoked;
        Orders {
            history: self.history,
            operations: &operations,
            must_precede: &must_precede,
            excuses: &excuses,
        }
        .exist()
    }
}
