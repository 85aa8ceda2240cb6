//! Brute force by the definition, and the shrinking of disagreements.

use synod_check::history::*;
use synod_check::linearizable::revisions;
use synod_check::model::store::{Names, StoreModel};
use synod_check::model::{
    Bag, Counter, KeyValue, Model, Mutex, PriorityQueue, Queue, Register, Set, Stack, Transactions,
    Versioned, bank_of,
};
use synod_check::verdict::Verdict;

use super::dice::Dice;

impl Dice {
    pub(crate) fn of<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize].clone()
    }
}

/// When random operations happen: each process does one after the other, and each takes effect at a
/// moment inside it.
pub(crate) struct Times {
    clocks: Vec<i64>,
}

impl Times {
    /// One to three processes.
    pub(crate) fn new(dice: &mut Dice) -> Times {
        Times { clocks: vec![0; 1 + dice.below(3) as usize] }
    }

    /// The next operation: its process, and when it was invoked, took effect and completed; after
    /// it its process pauses.
    pub(crate) fn next(&mut self, dice: &mut Dice, pause: fn(&mut Dice) -> i64) -> (i64, [i64; 3]) {
        let process = dice.below(self.clocks.len() as u64);
        let clock = &mut self.clocks[process as usize];
        let invoked = *clock + dice.below(6) as i64;
        let completed = invoked + dice.below(8) as i64;
        *clock = completed + 1 + pause(dice);
        let moment = invoked + dice.below((completed - invoked + 1) as u64) as i64;
        (process as i64, [invoked, moment, completed])
    }
}

/// The definition: is there an order of all answered operations and any of the unknown ones that
/// real time and the model allow?
pub(crate) fn brute<M: Model<Call = Call, Reply = Reply>>(model: &M, history: &History) -> bool {
    brute_by(model, history, |_, one, _, other| one.precedes(other))
}

/// The same with any order: `before` says whether an answered operation must come before another
/// (positions and both).
pub(crate) fn brute_by<M: Model<Call = Call, Reply = Reply>>(
    model: &M,
    history: &History,
    before: fn(usize, &Operation, usize, &Operation) -> bool,
) -> bool {
    fn go<M: Model<Call = Call, Reply = Reply>>(
        model: &M,
        operations: &[Operation],
        before: fn(usize, &Operation, usize, &Operation) -> bool,
        placed: u32,
        state: &M::State,
    ) -> bool {
        let left = |i: usize| placed & (1 << i) == 0;
        if operations.iter().enumerate().all(|(i, operation)| !left(i) || !operation.is_ok()) {
            return true;
        }
        operations.iter().enumerate().any(|(i, operation)| {
            let possible = left(i) && operation.outcome != Outcome::Failed;
            let first = || {
                operations
                    .iter()
                    .enumerate()
                    .all(|(j, other)| !left(j) || !other.is_ok() || !before(j, other, i, operation))
            };
            possible
                && first()
                && model
                    .step(state, &operation.call, operation.reply())
                    .is_some_and(|after| go(model, operations, before, placed | 1 << i, &after))
        })
    }
    go(model, &history.operations, before, 0, &model.initial())
}

pub(crate) fn brute_of(history: &History) -> bool {
    match history.model {
        ModelKind::Register => brute(&Register { initial: history.initial }, history),
        ModelKind::KeyValue => brute(&KeyValue { history }, history),
        ModelKind::Set => brute(&Set, history),
        ModelKind::Counter => brute(&Counter { initial: 0 }, history),
        ModelKind::Versioned => brute(&Versioned { history }, history),
        ModelKind::Queue => brute(&Queue, history),
        ModelKind::Bag => brute(&Bag, history),
        ModelKind::Stack => brute(&Stack, history),
        ModelKind::PriorityQueue => brute(&PriorityQueue::new(history), history),
        ModelKind::Mutex => brute(&Mutex, history),
        ModelKind::ListAppend | ModelKind::TxnRegister => {
            brute(&Transactions { initial: history.initial }, history)
        }
        ModelKind::Bank => bank_of(history).is_ok_and(|bank| brute(&bank, history)),
        ModelKind::Etcd => {
            let names = Names::new(history);
            brute(&StoreModel { names: &names, origin: revisions::origin(history) }, history)
        }
    }
}

/// Compares `judge` with brute force and shrinks the first disagreement.
pub(crate) fn agree(seed: u64, history: &History, judge: &dyn Fn(&History) -> Verdict) -> bool {
    agree_with(seed, history, judge, &brute_of)
}

pub(crate) fn agree_with(
    seed: u64,
    history: &History,
    judge: &dyn Fn(&History) -> Verdict,
    brute_of: &dyn Fn(&History) -> bool,
) -> bool {
    let differ = |history: &History| {
        let found = judge(history).decided();
        found.is_some() && found != Some(brute_of(history))
    };
    let found = judge(history);
    if !differ(history) {
        if let Verdict::Holds(witness) = &found
            && !witness.order.is_empty()
        {
            assert!(
                explains(history, &witness.order),
                "seed {seed}: the order found is not one: {witness:?}\n{history:#?}"
            );
        }
        return found.decided().is_some();
    }
    let mut keep: Vec<u32> = (0..history.operations.len() as u32).collect();
    'smaller: loop {
        for at in 0..keep.len() {
            let mut fewer = keep.clone();
            fewer.remove(at);
            if differ(&history.restricted(&fewer)) {
                keep = fewer;
                continue 'smaller;
            }
        }
        break;
    }
    let small = history.restricted(&keep);
    let (found, right) = (judge(&small), brute_of(&small));
    panic!(
        "seed {seed}: found {found:?}, brute force says {right}:\n{:#?}\n{:?}",
        small.operations, small.values
    );
}

/// Whether an order respects real time and contains every answered operation (the model is the
/// judge's matter).
pub(crate) fn explains(history: &History, order: &[u32]) -> bool {
    let all = (0..history.operations.len() as u32)
        .filter(|&i| history.operations[i as usize].is_ok())
        .all(|i| order.contains(&i));
    let in_time = order.iter().enumerate().all(|(at, &i)| {
        order[..at].iter().all(|&before| {
            !history.operations[i as usize].precedes(&history.operations[before as usize])
        })
    });
    all && in_time
}
