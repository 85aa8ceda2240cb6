//! Sets with adds and removes, but without reads of all members: each element is an object of its
//! own.
//!
//! "A history is linearizable exactly if it is for each object alone" (Herlihy and Wing, theorem
//! 1). An add or remove affects one element, and its reply only depends on that element. So each is
//! checked alone, by the search, with its few operations.

use hashbrown::HashMap;

use super::any_model::search_part;
use crate::budget::Budget;
use crate::explain::words;
use crate::history::{Call, History, Outcome, Reply, Value};
use crate::sort;
use crate::verdict::{Evidence, Verdict, Witness};

/// Two adds reported the same element as new, although it was never removed in between.
fn new_twice(history: &History, part: &[u32]) -> Option<Evidence> {
    let of = |i: u32| &history.operations[i as usize];
    if part.iter().any(|&i| matches!(of(i).call, Call::Remove(_))) {
        return None;
    }
    let mut new = part.iter().copied().filter(|&i| of(i).outcome == Outcome::Ok(Reply::Flag(true)));
    let (one, other) = (new.next()?, new.next()?);
    let Call::Add(value) = of(one).call else { return None };
    let reason = format!(
        "{} was new twice, to {} and to {}",
        words::short(history.value(value)),
        words::who(history, of(one)),
        words::who(history, of(other))
    );
    let key = Some(of(one).key);
    Some(Evidence {
        operations: vec![one, other],
        reason,
        key,
        sufficient: true,
        cycle: Vec::new(),
    })
}

/// The verdict, where no read shows members.
pub(super) fn judge(history: &History, part: &[u32], budget: &Budget<'_>) -> Option<Verdict> {
    let mut elements: HashMap<Value, Vec<u32>, foldhash::fast::FixedState> = HashMap::default();
    let mut looks: Vec<u32> = Vec::new();
    for &i in part {
        let operation = &history.operations[i as usize];
        match (&operation.call, &operation.outcome) {
            (_, Outcome::Failed) => {}
            (Call::Add(value) | Call::Remove(value), _) => {
                elements.entry(*value).or_default().push(i)
            }
            (Call::Read, Outcome::Ok(Reply::Done)) => looks.push(i),
            (Call::Read, Outcome::Unknown) => {}
            _ => return None,
        }
    }
    let mut moments: Vec<(i64, u32)> =
        looks.iter().map(|&i| (history.operations[i as usize].invoked, i)).collect();
    let mut unknown = None;
    let mut parts: Vec<Vec<u32>> = elements.into_values().collect();
    parts.sort_unstable_by_key(|part| part[0]);
    for part in parts {
        if let Some(evidence) = new_twice(history, &part) {
            return Some(Verdict::Violated(evidence));
        }
        match search_part(history, &part, budget) {
            Verdict::Holds(witness) => {
                let mut moment = i64::MIN;
                for i in witness.order {
                    moment = moment.max(history.operations[i as usize].invoked);
                    moments.push((moment, i));
                }
            }
            violated @ Verdict::Violated(_) => return Some(violated),
            limit @ Verdict::Unknown(_) => unknown = Some(limit),
        }
    }
    sort::by_moment(&mut moments);
    let order = moments.into_iter().map(|(_, i)| i).collect();
    Some(unknown.unwrap_or(Verdict::Holds(Witness { order })))
}
