//! Finds a read of a register that real time alone refutes, without a search.
//!
//! A change is *overwritten* for a read if another change began after it had completed, and
//! completed before the read began. A read is stale if that holds for every change that may have
//! stored its value. The search would find that too, but only after it has tried every order of the
//! earlier operations. The terms are those of the [`RegisterPlan`].

use super::register_plan::{Action, RegisterPlan};

fn stored_by(action: Action) -> Option<u32> {
    match action {
        Action::Write(new) | Action::Swap { new, .. } => Some(new),
        _ => None,
    }
}

/// The number of the first stale read, or compare-and-set. It takes linear time.
pub(super) fn find(plan: &RegisterPlan) -> Option<u32> {
    let action = |number: u32| plan.answered[number as usize].action;
    let mut invoked_at = vec![0; plan.answered.len()];
    for &(stage, number) in &plan.invocations {
        invoked_at[number as usize] = stage;
    }
    // A change of unknown outcome is never overwritten, because it may take effect at any time.
    let mut possible_from = vec![u32::MAX; plan.timed_out_writes.len()];
    for timeouts in &plan.timeouts {
        if let Some(value) = stored_by(timeouts.action) {
            let from = &mut possible_from[value as usize];
            *from = timeouts.first_stage().min(*from);
        }
    }

    // For each value, the first stage by which all its changes that are invoked so far have
    // completed. The initial value counts as a change that has completed before stage 0.
    let mut settled_at: Vec<Option<u32>> = vec![None; possible_from.len()];
    settled_at[plan.initial as usize] = Some(0);
    // For each stage, the latest stage of invocation among the changes that have completed before.
    let mut last_change: Vec<Option<u32>> = vec![None];
    let mut invocations = plan.invocations.iter().peekable();
    for (stage, &invoked) in (0u32..).zip(&invoked_at) {
        while let Some(&(_, number)) = invocations.next_if(|(from, _)| *from <= stage) {
            if let Some(value) = stored_by(action(number)) {
                settled_at[value as usize] = settled_at[value as usize].max(Some(number + 1));
            }
        }
        if let Action::Read(value) | Action::Swap { expected: value, .. } = action(stage) {
            // `None`, for a value that nothing has stored, is below all other stages.
            let is_overwritten = settled_at[value as usize] <= last_change[invoked as usize];
            if is_overwritten && possible_from[value as usize] > stage {
                return Some(stage);
            }
        }
        let change = stored_by(action(stage)).map(|_| invoked);
        last_change.push(last_change[stage as usize].max(change));
    }
    None
}
