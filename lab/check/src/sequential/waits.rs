//! Explains a deadlock of the `search` for a sequential order by the choices that caused it.
//!
//! In a deadlock, the next operation of each unfinished session *waits* for an operation of some
//! session, possibly its own. So the graph with the sessions as nodes and the waits as edges has a
//! cycle. Some waits hold in every order, as when a read waits for its write. Others hold only
//! because of choices.
//!
//! The choices along a cycle form a no-good. A no-good with fewer choices rules out more
//! executions. So a shortest-path search from each session looks for the cycle with the fewest
//! choices.
//!
//! Rarely, a no-good makes a write wait for any one of several writes. With {a before b, a before
//! c}, the write a can go after either b or c. A cycle through b proves nothing, because c could
//! end the wait. So such a wait is not an edge, and the graph may then have no cycle. In that case
//! the new no-good consists of the causes of one wait of each unfinished session.

use std::collections::VecDeque;

use super::execution::Execution;
use super::no_goods::{Choice, NoGoods};
use crate::reads_from::Op;

/// An edge from a waiting session.
struct Wait {
    /// The session that must continue first.
    session: usize,
    /// The choices that cause the wait; none if it holds in every order.
    because: Vec<Choice>,
}

/// Names the wait `waits[session][index]`.
#[derive(Clone, Copy)]
struct WaitId {
    session: usize,
    index: usize,
}

/// The no-good of a deadlocked execution. If it is empty, no choice is to blame, and there is no
/// sequential order.
pub(super) fn explain_deadlock(execution: &Execution<'_>, no_goods: &NoGoods) -> Vec<Choice> {
    let sessions = 0..execution.reads_from.sessions();
    let waits: Vec<Vec<Wait>> =
        sessions.clone().map(|session| waits_of(execution, no_goods, session)).collect();
    sessions
        .filter_map(|session| cheapest_cycle(&waits, session))
        .min_by_key(Vec::len)
        .unwrap_or_else(|| causes_of_all(execution, no_goods, &waits))
}

/// The choices behind one wait of each unfinished session. While they all hold, no session can be
/// the first to continue.
fn causes_of_all(
    execution: &Execution<'_>,
    no_goods: &NoGoods,
    waits: &[Vec<Wait>],
) -> Vec<Choice> {
    let mut choices = Vec::new();
    for (session, own_waits) in waits.iter().enumerate() {
        let Some(op) = execution.next_of(session) else { continue };
        // One wait is enough to block a session, and the one with the fewest choices keeps the
        // no-good small.
        match own_waits.iter().min_by_key(|wait| wait.because.len()) {
            Some(wait) => choices.extend(&wait.because),
            // An unfinished session without an edge waits for any one of several writes, which only
            // a no-good can demand.
            None => {
                let forbidden =
                    no_goods.forbidding(execution, op).expect("in a deadlock, every session waits");
                choices.extend(forbidden.causes(op));
            }
        }
    }
    choices.sort_unstable();
    choices.dedup();
    choices
}

/// Everything that the next operation of a session waits for. A finished session waits for nothing.
fn waits_of(execution: &Execution<'_>, no_goods: &NoGoods, session: usize) -> Vec<Wait> {
    let reads_from = execution.reads_from;
    let Some(op) = execution.next_of(session) else { return Vec::new() };
    let mut waits = Vec::new();
    let mut wait_for = |other: Op, because: Vec<Choice>| {
        // A compare-and-set is among the readers of the value that it overwrites, but does not wait
        // for itself.
        if other != op && !execution.is_executed(other) {
            waits.push(Wait { session: reads_from.session_of(other), because });
        }
    };
    // These orders were derived from the reads before the search began, so they need no choice.
    for edge in execution.derived.before(op) {
        wait_for(edge.before, Vec::new());
    }
    // In every order, a read follows its source.
    if let Some(source) = reads_from.source_write(op) {
        wait_for(source, Vec::new());
    }
    // A write waits for the readers of the value that it would overwrite. A compare-and-set can
    // overwrite only its source, so it waits for readers only while the key holds that source. For
    // a plain write, `holds_source` is always true.
    if reads_from.writes(op) && execution.holds_source(op) {
        let choice = blocking_choice(execution, op);
        for &reader in execution.readers_of_current(reads_from.key(op)) {
            wait_for(reader, choice.into_iter().collect());
        }
    }
    // A write that would complete a no-good waits because of that no-good's other choices.
    if let Some(forbidden) = no_goods.forbidding(execution, op)
        && let Some(other) = forbidden.waits_for
    {
        wait_for(other, forbidden.causes(op));
    }
    waits
}

/// The choice that put the key's current value before `write`. Returns `None` if that value comes
/// before `write` in every order, as the initial value does.
fn blocking_choice(execution: &Execution<'_>, write: Op) -> Option<Choice> {
    let reads_from = execution.reads_from;
    // A write that reads is a compare-and-set, and the current value is its source. So that value
    // precedes it in every order.
    if reads_from.reads(write) {
        return None;
    }
    let mut first = execution.current_write(reads_from.key(write))?;
    // No write can come between a compare-and-set and its source. So the choice was made at the
    // plain write with which the chain of compare-and-sets began. If the chain began at the initial
    // value, it precedes every plain write, and nothing was chosen.
    while reads_from.reads(first) {
        first = reads_from.source_write(first)?;
    }
    Some(Choice { first, second: write })
}

/// The distinct choices of the cycle through `start` that has the fewest, if there is a cycle. The
/// *cost* of a path is the number of choices on it.
fn cheapest_cycle(waits: &[Vec<Wait>], start: usize) -> Option<Vec<Choice>> {
    // For each session, the cost and the last wait of the cheapest known path from `start`. Even
    // `cost[start]` begins as "unreached" and not as 0, so that a path back to `start` is recorded.
    // Such a path is a cycle, so `cost[start]` becomes the cost of the cheapest known cycle.
    let mut cost = vec![usize::MAX; waits.len()];
    let mut reached_by: Vec<Option<WaitId>> = vec![None; waits.len()];
    let mut queue = VecDeque::from([(0, start)]);
    while let Some((cost_so_far, session)) = queue.pop_front() {
        // A cheaper path to the session was found after this entry had been queued.
        let is_outdated = cost[session] < cost_so_far;
        if is_outdated {
            continue;
        }
        for (index, wait) in waits[session].iter().enumerate() {
            let total = cost_so_far + wait.because.len();
            if total >= cost[wait.session] {
                continue;
            }
            cost[wait.session] = total;
            reached_by[wait.session] = Some(WaitId { session, index });
            // The cycle is closed. Following it further would only go round again.
            if wait.session == start {
                continue;
            }
            // Following free waits first finds cheap paths early, so few sessions are visited
            // twice.
            if wait.because.is_empty() {
                queue.push_front((total, wait.session));
            } else {
                queue.push_back((total, wait.session));
            }
        }
    }

    // Walk the cheapest cycle backwards, from the wait that returns to `start`.
    let mut choices = Vec::new();
    let mut wait = reached_by[start]?;
    loop {
        choices.extend(&waits[wait.session][wait.index].because);
        if wait.session == start {
            break;
        }
        wait = reached_by[wait.session].expect("every session on the path was reached");
    }
    choices.sort_unstable();
    choices.dedup();
    Some(choices)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::order::{Extra, Readers};
    use crate::reads_from::ReadsFrom;
    use crate::referees::generate::Script;

    /// A no-good says that x=1 cannot go before both x=2 and x=3. That x=2 can never go first does
    /// not rule out every order: x=3 can, once the choice between the writes of z is undone.
    #[test]
    fn a_write_that_waits_for_one_of_two_needs_only_one() {
        let history = Script::new()
            .write("p", "x", 1)
            .read("p", "z", 1)
            .write("p", "y", 1)
            .read("q", "y", 1)
            .write("q", "x", 2)
            .write("r", "z", 2)
            .write("r", "x", 3)
            .write("s", "z", 1)
            .history();
        let reads_from = ReadsFrom::of(&history).unwrap();
        let op = |position| reads_from.ops().find(|&op| reads_from.origin(op) == position).unwrap();
        let [x1, x2, z2, x3, z1] = [0, 4, 5, 6, 7].map(op);
        let mut no_goods = NoGoods::default();
        no_goods.learn(vec![Choice { first: x1, second: x2 }, Choice { first: x1, second: x3 }]);
        let readers = Readers::of(&reads_from);
        let extra = Extra::new(reads_from.len());
        let mut execution = Execution::new(&reads_from, &readers, &extra);

        execution.execute(z1);
        assert_eq!(explain_deadlock(&execution, &no_goods), [Choice { first: z1, second: z2 }]);

        execution.undo_to(0);
        execution.execute(z2);
        execution.execute(x3);
        assert!(no_goods.forbidding(&execution, x1).is_none());
    }
}
