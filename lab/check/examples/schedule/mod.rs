//! When the operations of a generated history happen: processes are at work at once, and each
//! operation takes effect at a moment of its own between its call and its answer.

mod dice;

pub(crate) use dice::Dice;

/// How many processes are at work at once.
pub(crate) const PROCESSES: usize = 20;

/// The next operation in the order of effect: its process, when it was called and when answered.
///
/// Effects happen at the even moments 2i; an operation begins after its process's last one ended
/// and ends later than its effect.
pub(crate) fn interval(dice: &mut Dice, free: &mut [u64; PROCESSES], i: u64) -> (usize, u64, u64) {
    let moment = 100 + 2 * i;
    // A process whose last operation is over; with twenty of them and short operations there always
    // is one.
    let mut process = dice.below(PROCESSES as u64) as usize;
    while free[process] >= moment {
        process = (process + 1) % PROCESSES;
    }
    let start = (free[process] + 1).max(moment.saturating_sub(dice.below(16)));
    let end = moment + dice.below(16);
    free[process] = end;
    (process, start, end)
}
