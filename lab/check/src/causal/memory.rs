//! Checks causal memory (CM) and pipelined memory (PRAM). In both, each process may see the writes
//! in an order of its own, but that one order must explain all its reads.
//!
//! For example, p writes x=1, while q writes x=2, reads x=1, and reads x=2. The first read puts 2
//! before 1, and the second puts 1 before 2. That violates both levels, but not weak causality.
//!
//! [`saturate`](super::saturate) derives such edges until no more follow. Applied to the reads of
//! one session, it gives that session's *happened-before* order.
//!
//! "A history is causal memory if for each operation `o` there is an order of the writes in its
//! causal past, and of the operations before it in its session, that explains what those returned"
//! (POPL'17, definition 3.3; [`causal`](super) has the reference). Beyond those of weak causality,
//! it has two bad patterns in the happened-before order: a cycle (*CyclicHB*), and a write before a
//! read of the initial value (*WriteHBInitRead*). That order only grows along a session, so only
//! the last operation of each session has to be checked.
//!
//! In pipelined memory (Lipton and Sandberg, 1988) other processes' reads have no effect: "each
//! process sees every other process's writes in that one's order". The same saturation decides it,
//! with only the process's own reads as reads-from edges.
//!
//! A saturation takes `O(n k log n)` for n operations of k sessions. So it is run only for the
//! sessions that the cheaper [`SessionCheck`] does not confirm.

use crate::budget::Budget;
use crate::causal::analysis::Analysis;
use crate::causal::clocks::Clocks;
use crate::causal::one_session::SessionCheck;
use crate::causal::order::View;
use crate::causal::saturate::{Ending, Rules};
use crate::causal::unfold::unfold;
use crate::causal::violation::BadPattern;
use crate::verdict::Exhausted;

/// Searches for the patterns of causal memory. Those of weak causality must be absent.
pub(super) fn causal_memory(
    analysis: &Analysis,
    budget: &Budget,
) -> Result<Option<BadPattern>, Exhausted> {
    // A cyclic causal order is a pattern of weak causality, which the caller has excluded.
    let Ok((clocks, _)) = &analysis.causal else { return Ok(None) };
    let names = [
        "CyclicHB: no order of its own explains what this process read",
        "WriteHBInitRead: this process must have seen a write before it read the initial value",
    ];
    check_sessions(analysis, Some(clocks), names, budget)
}

/// Searches for the patterns of pipelined memory. Unlike causal memory, it does not need weak
/// causality or the causal order, because it ignores the reads of other processes.
pub(super) fn pipelined(
    analysis: &Analysis,
    budget: &Budget,
) -> Result<Option<BadPattern>, Exhausted> {
    let names = [
        "CyclicHB: this process saw the writes of another out of their order",
        "WriteHBInitRead: this process saw a later write of another, and then not an earlier one",
    ];
    check_sessions(analysis, None, names, budget)
}

/// The first session's pattern. `causal` is the causal order for causal memory, and `None` for
/// pipelined memory. `names` are the messages for the two patterns, of which `unfold` picks one.
fn check_sessions(
    analysis: &Analysis,
    causal: Option<&Clocks>,
    names: [&'static str; 2],
    budget: &Budget,
) -> Result<Option<BadPattern>, Exhausted> {
    let reads_from = analysis.reads_from;
    let budget = &analysis.remaining(budget);
    // The cheaper check copies the causal clocks.
    let copy_fits = causal.is_none_or(|clocks| clocks.store.bytes() <= budget.memory_max);
    let mut check = copy_fits.then(|| SessionCheck::new(analysis, causal, budget.memory_max));
    let mut unconfirmed = Vec::new();
    // A history without operations has one empty session.
    for session in (0..reads_from.sessions()).filter(|&one| !reads_from.session(one).is_empty()) {
        if let Some(limit) = budget.over(0, 0) {
            let progress = format!("checked {session} of {} sessions", reads_from.sessions());
            return Err(Exhausted { limit, progress });
        }
        if !check.as_mut().is_some_and(|check| check.confirms(session)) {
            unconfirmed.push(session);
        }
    }
    drop(check);

    let mut saturation = analysis.saturation();
    for session in unconfirmed {
        // For causal memory, only the causal past of the last operation takes part. Its vector
        // clock describes that past, by the length of a prefix of each session.
        let last = reads_from.session(session).end - 1;
        let prefix = causal.map(|clocks| clocks.all(reads_from, last));
        let view = match &prefix {
            Some(prefix) => View::Past { session, prefix },
            None => View::Pipelined { session },
        };
        let ending = saturation.run(view, Rules::EarlierWrites, budget)?;
        if ending != Ending::Consistent {
            return Ok(unfold(&saturation, &analysis.readers, reads_from, view, &ending, names));
        }
    }
    Ok(None)
}
