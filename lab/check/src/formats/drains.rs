//! Expands the drains that got no reply into single dequeues.
//!
//! The models know only dequeues, so a completed drain is stored as one dequeue for each element
//! that it returned. A drain without a reply may have taken any number of elements. Stored as a
//! single dequeue, it could explain the absence of only one, and the others would be reported as
//! lost.
//!
//! So a drain without a reply becomes one dequeue of unknown outcome for each element that may have
//! gone in and never came out. After enqueues of 1, 2 and 3 and a dequeue of 1, for example, it
//! becomes two dequeues. The checker is free to let each of them happen or not, so too many copies
//! do no harm to the verdict. This rule is our own. Its cost is linear in the length of the
//! expanded history.

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};

use crate::history::{Call, History, Key, Operation, Outcome, Process, Reply, Time, Value};

/// What distinguishes a drain from the other operations: its process, the time of its invocation,
/// and its line. The line alone is not enough, because a whole history may be written on one.
pub(super) type DrainId = (Process, Time, u32);

/// Repeats each drain of unknown outcome once for every element that it can have taken. A drain has
/// already been stored as one `Call::Dequeue`, so `drains` must list them.
pub(super) fn expand_unanswered(history: &mut History, drains: &[DrainId]) {
    let drains: HashSet<DrainId, FixedState> = drains.iter().copied().collect();
    let is_unanswered_drain = |operation: &Operation| {
        operation.is_unknown()
            && operation.call == Call::Dequeue
            && drains.contains(&(operation.process, operation.invoked, operation.line))
    };
    // Most histories have no such drain, and need not be copied.
    if !history.operations.iter().any(is_unanswered_drain) {
        return;
    }
    let remaining = count_remaining_elements(history);
    let mut expanded = Vec::with_capacity(history.operations.len());
    for operation in &history.operations {
        // Even if no element remains, one copy is kept, so that no recorded operation disappears.
        let copies =
            if is_unanswered_drain(operation) { remaining[&operation.key].max(1) } else { 1 };
        expanded.extend(std::iter::repeat_n(operation, copies).cloned());
    }
    history.operations = expanded;
}

/// For each queue, an upper bound on the elements that went in and were not seen to come out. The
/// key of every operation gets an entry, so the caller may index the result.
fn count_remaining_elements(history: &History) -> HashMap<Key, usize, FixedState> {
    let mut remaining: HashMap<Key, usize, FixedState> = HashMap::default();
    for operation in &history.operations {
        let count = remaining.entry(operation.key).or_default();
        match (&operation.call, &operation.outcome) {
            // An enqueue that timed out may have taken effect. If it were not counted, the dequeue
            // of its element would still lower the count. The drain would get one copy too few, and
            // another element would be reported as lost.
            (Call::Enqueue(_), Outcome::Ok(_) | Outcome::Unknown) => *count += 1,
            // A dequeue that returned nil found the queue empty, and took nothing.
            (Call::Dequeue, Outcome::Ok(Reply::Value(value))) if *value != Value::NIL => {
                // The count can be 0 here: the operations are in the order of their invocations,
                // and a dequeue may be invoked before the enqueue of its element. That dequeue is
                // then not subtracted, and the count ends up too high, which does no harm.
                *count = count.saturating_sub(1);
            }
            // A failed operation moved nothing. A dequeue of unknown outcome may have taken
            // nothing, so its element may be left for the drain.
            _ => {}
        }
    }
    remaining
}

#[cfg(test)]
mod tests {
    use crate::budget::Budget;
    use crate::formats::Reader;
    use crate::history::Reply;
    use crate::linearizable;

    fn is_linearizable(text: &str) -> Option<bool> {
        let histories = Reader::default().read_all(text.as_bytes(), "drain").expect("a history");
        linearizable::check(&histories[0], &Budget::default()).0.decided()
    }

    /// A drain can take both remaining elements, although the dequeued one came from an enqueue
    /// that timed out.
    #[test]
    fn an_enqueue_of_unknown_outcome_is_counted() {
        let text = r#"
            {"process":0,"f":"enqueue","value":1,"start":0,"type":"info"}
            {"process":1,"f":"enqueue","value":2,"start":2,"end":3}
            {"process":1,"f":"enqueue","value":3,"start":4,"end":5}
            {"process":1,"f":"dequeue","value":1,"start":6,"end":7}
            {"process":2,"f":"drain","start":8,"type":"info"}
            {"process":1,"f":"dequeue","value":null,"start":10,"end":11}"#;
        let histories = Reader::default().read_all(text.as_bytes(), "drain").expect("a history");
        let of_drain = histories[0].operations.iter().filter(|operation| operation.invoked == 8);
        assert_eq!(of_drain.count(), 2);
    }

    /// The dequeue that timed out can explain only one of the two missing elements.
    #[test]
    fn a_dequeue_on_the_line_of_a_drain_is_not_repeated() {
        let text = "[
            {:process 0 :type :invoke :f :enqueue :value 1} {:process 0 :type :ok :f :enqueue}
            {:process 0 :type :invoke :f :enqueue :value 2} {:process 0 :type :ok :f :enqueue}
            {:process 1 :type :invoke :f :dequeue} {:process 1 :type :info :f :dequeue}
            {:process 0 :type :invoke :f :drain} {:process 0 :type :ok :f :drain :value []}]";
        assert_eq!(is_linearizable(text), Some(false));
        assert_eq!(is_linearizable(&text.replace('\n', " ")), Some(false));
    }

    #[test]
    fn a_history_without_invocations_may_have_drains() {
        let takes_of = |drain: &str| {
            let text = format!(
                "{{:process 0 :type :ok :f :enqueue :value 1}}
                 {{:process 0 :type :ok :f :enqueue :value 2}}
                 {{:process 1 :f :drain {drain}}}"
            );
            let history = Reader::default().read_all(text.as_bytes(), "drain").unwrap().remove(0);
            let taken = history.operations[2..].iter().map(|take| match take.reply() {
                Some(Reply::Value(element)) => history.value(*element).to_string(),
                _ => "unknown".to_owned(),
            });
            taken.collect::<Vec<String>>()
        };
        assert_eq!(takes_of(":type :ok :value [1 2]"), ["1", "2", "nil"]);
        assert_eq!(takes_of(":type :info"), ["unknown", "unknown"]);
    }

    #[test]
    fn a_drain_of_a_set_gets_a_warning() {
        let text =
            "{:process 0 :type :invoke :f :drain} {:process 0 :type :ok :f :drain :value #{1 2}}";
        let history = Reader::default().read_all(text.as_bytes(), "drain").unwrap().remove(0);
        assert!(history.warnings[0].message.starts_with("a drain returned a set"));
    }
}
