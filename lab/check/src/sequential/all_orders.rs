//! Searches the interleavings of the sessions for one in which a [`Model`] gives every reply.
//!
//! This needs no reads-from relation, so it decides what the other steps cannot: exercises that
//! write a value twice, and registers whose versions fix the order of their writes. It takes
//! exponential time at worst. An operation of unknown outcome may take effect at any point after
//! the earlier answered operations of its process, or never.

use hashbrown::HashSet;

use crate::budget::Budget;
use crate::history::{Call, History, Reply};
use crate::model::Model;
use crate::verdict::{Evidence, Exhausted, Verdict, Witness};

/// The search remembers every state, so it gets far less memory than the budget usually allows.
const STATES_BYTES_MAX: usize = 64 << 20;

/// A prefix of an order, with everything that its continuations depend on.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Prefix<S> {
    /// For each process, how many of its answered operations are placed.
    placed: Vec<usize>,
    /// The positions of the placed operations of unknown outcome, ascending.
    used: Vec<u32>,
    /// The state of each key.
    objects: Vec<S>,
}

/// Whether the history is sequentially consistent if each key behaves like `model`.
pub(super) fn check<M>(history: &History, model: &M, budget: &Budget<'_>) -> Verdict
where
    M: Model<Call = Call, Reply = Reply>,
{
    let at = |position: u32| &history.operations[position as usize];
    let mut sessions = history.by_process();
    for session in &mut sessions {
        session.retain(|&position| at(position).is_ok());
    }
    let all = 0..history.operations.len() as u32;
    let unknown: Vec<u32> = all.clone().filter(|&position| at(position).is_unknown()).collect();
    let objects = vec![model.initial(); history.keys.len()];
    let bytes = size_of_val(&objects[..]) + size_of::<usize>() * (sessions.len() + unknown.len());
    let budget = Budget { memory_max: budget.memory_max.min(STATES_BYTES_MAX), ..*budget };

    let mut seen: HashSet<_, foldhash::fast::FixedState> = HashSet::default();
    let mut order = Vec::new();
    // Each prefix is kept with its length and its last operation, from which `order` is rebuilt.
    let mut pending =
        vec![(Prefix { placed: vec![0; sessions.len()], used: Vec::new(), objects }, 0, None)];
    while let Some((prefix, length, last)) = pending.pop() {
        order.truncate(length);
        order.extend(last);
        let next_of = |process: usize| sessions[process].get(prefix.placed[process]).copied();
        let mut candidates: Vec<u32> = (0..sessions.len()).filter_map(next_of).collect();
        if candidates.is_empty() {
            return Verdict::Holds(Witness { order });
        }
        let memory = seen.len() * 2 * (bytes + size_of::<Prefix<M::State>>());
        if let Some(limit) = budget.over(seen.len() as u64, memory) {
            let progress = format!("placed {} of {} operations", order.len(), all.len());
            return Verdict::Unknown(Exhausted { limit, progress });
        }
        let step = |position: u32| {
            let operation = at(position);
            model.step(
                &prefix.objects[operation.key.0 as usize],
                &operation.call,
                operation.reply(),
            )
        };
        // No other operation can notice a read, so one that fits needs no alternative.
        let is_fitting_read =
            |&position: &u32| at(position).call == Call::Read && step(position).is_some();
        if let Some(read) = candidates.iter().copied().find(is_fitting_read) {
            candidates = vec![read];
        } else {
            candidates.extend(unknown.iter().filter(|&&position| {
                let next = next_of(at(position).process.0 as usize);
                next.is_none_or(|next| next > position) && !prefix.used.contains(&position)
            }));
        }
        // The last one is continued first, and operations of unknown outcome are the least likely.
        for &position in candidates.iter().rev() {
            let Some(after) = step(position) else { continue };
            let mut longer = prefix.clone();
            longer.objects[at(position).key.0 as usize] = after;
            if at(position).is_ok() {
                longer.placed[at(position).process.0 as usize] += 1;
            } else {
                longer.used.push(position);
                longer.used.sort_unstable();
            }
            if seen.insert(longer.clone()) {
                pending.push((longer, order.len(), Some(position)));
            }
        }
    }
    // The search blames no operation in particular, so the evidence is the whole history.
    Verdict::Violated(Evidence {
        operations: all.collect(),
        reason: "every order of the operations was tried and none explains the reads".to_string(),
        sufficient: true,
        ..Evidence::default()
    })
}
