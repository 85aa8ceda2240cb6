//! The sentences about queues and stacks that are not linearizable, and what each of them claims.
//!
//! A history records a push as an enqueue and a pop as a dequeue. A dequeue that found nothing
//! returns nil.

use synod_check::explain::words;
use synod_check::history::{Call, ModelKind, Operation, Reply, Value};

use super::template::{Rule, apply, holes, prefixes};
use super::{Accepted, Case};

/// Accepts a true sentence about a queue or a stack.
pub(super) fn accept(case: &Case<'_>, sentence: &str) -> Option<Accepted> {
    // Outside their holes, the templates have the verbs of a queue, so translate a stack's verbs
    // there. Inside a hole, an operation is spelt with the verb of its own model, which must stay.
    let mut sentence =
        sentence.replace("pushed only", "enqueued only").replace("had popped", "had dequeued");
    if let Some(head) = sentence.strip_suffix("pushed") {
        sentence = format!("{head}enqueued");
    }
    apply(case, &RULES, &sentence).or_else(|| case.several_elements(&sentence))
}

const RULES: [Rule; 8] = [
    Rule {
        anomaly: "duplicate",
        template: "{did} and {did}, but it was enqueued only once",
        blamed: &[0, 1],
        claim: |case, terms| {
            let [one, other] = holes(terms);
            one.op != other.op
                && case.dequeued(one.op) == case.dequeued(other.op)
                && case.enqueues_of(one.op).len() == 1
        },
    },
    Rule {
        anomaly: "never written",
        template: "{did}, which was never enqueued",
        blamed: &[0],
        claim: |case, terms| {
            let [dequeue] = holes(terms);
            case.dequeued(dequeue.op).is_some_and(|value| value != Value::NIL)
                && case.enqueues_of(dequeue.op).is_empty()
        },
    },
    Rule {
        anomaly: "aborted read",
        template: "{did}, which only a failed operation of {who} enqueued",
        blamed: &[0],
        claim: |case, terms| {
            let [dequeue, failed] = holes(terms);
            case.dequeued(dequeue.op).is_some()
                && case.dequeued(dequeue.op) == case.enqueued(failed.op)
                && case.enqueues_of(dequeue.op).is_empty()
        },
    },
    Rule {
        anomaly: "future read",
        template: "{did} before {did}",
        blamed: &[0],
        claim: |case, terms| {
            let [dequeue, enqueue] = holes(terms);
            case.enqueues_of(dequeue.op) == [enqueue.op] && case.before(dequeue.op, enqueue.op)
        },
    },
    Rule {
        anomaly: "false empty",
        template: "{did} after {did} and before {did}",
        blamed: &[0],
        claim: |case, terms| {
            let [empty, enqueue, dequeue] = holes(terms);
            case.dequeued(empty.op) == Some(Value::NIL)
                && case.enqueues_of(dequeue.op) == [enqueue.op]
                && case.before(enqueue.op, empty.op)
                && case.before(empty.op, dequeue.op)
        },
    },
    Rule {
        anomaly: "lost element",
        template: "{did} after {did}, and nothing had dequeued {value}",
        blamed: &[1],
        claim: |case, terms| {
            let [empty, enqueue, lost] = holes(terms);
            case.dequeued(empty.op) == Some(Value::NIL)
                && case.enqueued(enqueue.op) == Some(lost.value)
                && case.before(enqueue.op, empty.op)
                && case.still_there(lost.value, empty.op)
        },
    },
    Rule {
        anomaly: "reordering",
        template: "{did} before {did}, although {did} before {did}",
        blamed: &[0],
        claim: |case, terms| {
            let [first_out, second_out, first_in, second_in] = holes(terms);
            let (waiting, due) = case.waiting_and_due(first_in.op, second_in.op);
            case.enqueues_of(first_out.op) == [waiting]
                && case.enqueues_of(second_out.op) == [due]
                && case.before(first_out.op, second_out.op)
                && case.before(first_in.op, second_in.op)
        },
    },
    Rule {
        anomaly: "lost element",
        template: "{did}, although {did} before {did}, and nothing had dequeued {value}",
        // The lost element is the first one in a queue and the second in a stack, so both enqueues
        // count as blamed.
        blamed: &[1, 2],
        claim: |case, terms| {
            let [dequeue, first_in, second_in, lost] = holes(terms);
            let (waiting, due) = case.waiting_and_due(first_in.op, second_in.op);
            case.enqueues_of(dequeue.op) == [waiting]
                && case.enqueued(due) == Some(lost.value)
                && case.before(first_in.op, second_in.op)
                && case.still_there(lost.value, dequeue.op)
        },
    },
];

/// The element that an operation on a set or a container is about.
pub(super) fn element(operation: &Operation) -> Option<Value> {
    match (&operation.call, operation.reply()) {
        (Call::Add(value) | Call::Remove(value) | Call::Enqueue(value), _) => Some(*value),
        (Call::Dequeue, Some(Reply::Value(value))) if *value != Value::NIL => Some(*value),
        _ => None,
    }
}

impl Case<'_> {
    /// The element that an operation tried to put in.
    fn enqueued(&self, i: u32) -> Option<Value> {
        element(self.op(i)).filter(|_| self.op(i).call != Call::Dequeue)
    }

    /// The reply of a dequeue; `None` if it has none, or is another operation.
    fn dequeued(&self, i: u32) -> Option<Value> {
        match (&self.op(i).call, self.op(i).reply()) {
            (Call::Dequeue, Some(Reply::Value(value))) => Some(*value),
            _ => None,
        }
    }

    /// The operations that can have put in the element that a dequeue returned.
    fn enqueues_of(&self, dequeue: u32) -> Vec<u32> {
        self.dequeued(dequeue)
            .map_or(Vec::new(), |value| self.calls(dequeue, &Call::Enqueue(value)))
    }

    /// Of two consecutive enqueues, the one whose element has to wait and the one whose element
    /// must come out first.
    fn waiting_and_due(&self, first: u32, second: u32) -> (u32, u32) {
        if self.history.model == ModelKind::Stack { (first, second) } else { (second, first) }
    }

    /// Whether an element must still be in the container when `dequeue` completes. That is so if
    /// every dequeue that was called by then has a reply, and none returned this element.
    fn still_there(&self, value: Value, dequeue: u32) -> bool {
        let mut rivals = self.calls(dequeue, &Call::Dequeue);
        rivals.retain(|&rival| !self.before(dequeue, rival));
        // A dequeue without a reply may have removed any element.
        rivals.iter().all(|&rival| self.dequeued(rival).is_some_and(|taken| taken != value))
    }

    /// Accepts a sentence that ends with a list of elements. This checks only that each was put in
    /// before the accused dequeue completed. What the sentence says beyond that is not verified;
    /// the caller has checked by brute force that the cited operations have no legal order.
    fn several_elements(&self, sentence: &str) -> Option<Accepted> {
        let removed = "than dequeues of unknown outcome can have removed";
        let templates = [
            ("lost element", format!("{{did}}, but more elements were ahead of it {removed}: ")),
            ("lost element", format!("{{did}}, but more elements were there {removed}: ")),
            ("false empty", "{did} although an element was always there: ".to_string()),
        ];
        for (anomaly, template) in templates {
            for (terms, list) in prefixes(self, &template, sentence) {
                if let Some(accused) = self.accused_by_list(terms[0].op, list) {
                    return Some(Accepted { anomaly, accused });
                }
            }
        }
        None
    }

    /// The cited enqueues of the elements in a list such as "1, then 2", and the dequeue itself.
    /// `None` if an element has no such enqueue, or only one that began after the dequeue.
    fn accused_by_list(&self, dequeue: u32, list: &str) -> Option<Vec<u32>> {
        self.dequeued(dequeue)?;
        let (named, more) = list.split_once(", and so on with ").unwrap_or((list, ""));
        let mut accused = Vec::new();
        for text in named.split(", then ") {
            let is_named = |i: u32| {
                self.enqueued(i).is_some_and(|value| words::value(self.history, value) == text)
            };
            let enqueue = self.cited.iter().find(|&&i| is_named(i) && !self.before(dequeue, i))?;
            accused.push(*enqueue);
        }
        // The sentence does not name the further elements, so any cited operation may be meant.
        if !more.is_empty() {
            accused.extend(self.cited);
        }
        accused.push(dequeue);
        Some(accused)
    }
}
