//! The [`search`](super::search) for one register whose values repeat, with any number of timeouts.
//!
//! It is the same depth-first search over the completions, and has the same terms. An open
//! operation that is not placed is *pending*. What is known about registers allows more rules:
//!
//! 1. A change is placed only if it completes next, or if the next operation depends on its value.
//!    Any other change can wait.
//! 2. A write that is pending while another write is placed is *covered*: it could have taken
//!    effect just before that one, unseen. It may still be placed later, but need not be.
//! 3. Of equal pending changes, only the one that completes first is tried.
//! 4. Equal changes of unknown outcome are only counted. If a configuration fails, the search notes
//!    the *shortages*: the kinds of which it needed more than were left. It does not explore the
//!    configuration again unless it has more of one of those.
//!
//! A long history has so many timeouts that the order of their use hardly matters, but each choice
//! is another branch. So a search that takes long is followed by the test for a [`stale_read`], and
//! by a search with an endless supply. If that finds no order, there is none.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::entry::Search;
use super::register_plan::{Action, RegisterPlan};
use super::stale_read;
use super::tables::{allocation_bytes, growing_table_bytes};
use crate::budget::{Budget, Limit, STEPS_BETWEEN_LOOKS};

/// The first search gets this many steps for each operation, before the cheap refutations are tried.
const FIRST_STEPS_PER_OPERATION: u64 = 32;

/// So many pending operations are examined for the cost of one step.
const PENDING_PER_STEP: usize = 8;

/// A pending operation: twice its number, plus 1 if it is covered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Pending(u32);

impl Pending {
    fn number(self) -> u32 {
        self.0 / 2
    }

    fn is_covered(self) -> bool {
        self.0 % 2 == 1
    }
}

/// A branch of the search.
#[derive(Clone, Copy)]
enum Move {
    /// Places the pending change with this number.
    Place(u32),
    /// Places the next of the [`RegisterPlan::timeouts`] with this index.
    UseTimeout(u32),
    /// Passes the completion of a covered write, which leaves the value as it is.
    Hide,
}

/// An entry of the order so far, with the position of its operation.
#[derive(Clone, Copy)]
enum Placed {
    Write(u32),
    /// A covered write. It belongs just before the last `Write`.
    Hidden(u32),
    Other(u32),
}

/// A configuration fails if at least `used` of the timeouts with this index are used up.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Shortage {
    timeouts: u32,
    used: u32,
}

/// The lists of shortages with which one configuration has failed.
type Failures = Vec<Box<[Shortage]>>;

/// A configuration on the stack. Its lists are at the ends of those of the searcher.
struct Frame {
    stage: u32,
    value: u32,
    /// How many answered operations have been invoked.
    invoked: u32,
    /// Whether nothing has depended on the last change yet. Only a compare-and-set may follow.
    is_unseen: bool,
    /// The move that led here.
    cause: Option<Move>,
    pending_from: u32,
    moves_from: u32,
    order_len: u32,
    /// Why the branches so far have failed: all of these hold.
    shortages: Vec<Shortage>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Supply {
    Counted,
    Endless,
}

struct Searcher<'a> {
    plan: &'a RegisterPlan,
    supply: Supply,
    stack: Vec<Frame>,
    /// The pending operations of each frame, ascending.
    pending: Vec<Pending>,
    /// The untried moves of each frame, the next one last.
    moves: Vec<Move>,
    order: Vec<Placed>,
    /// How many of each of the plan's timeouts are in `order`.
    used: Vec<u32>,
    /// The configurations that have failed.
    failed: HashMap<Box<[u32]>, Failures, FixedState>,
    failed_bytes: usize,
    /// Scratch space for a key of `failed`.
    key: Vec<u32>,
    furthest: u32,
    steps: u64,
}

/// Looks for a linearization. The result names operations by their positions in the history.
pub(super) fn search(plan: &RegisterPlan, budget: &Budget<'_>) -> Search {
    let run = |supply, steps_max| Searcher::new(plan, supply).run(&Budget { steps_max, ..*budget });
    let first_steps = STEPS_BETWEEN_LOOKS + FIRST_STEPS_PER_OPERATION * plan.answered.len() as u64;
    let first = run(Supply::Counted, first_steps.min(budget.steps_max));
    let Search::Exhausted { limit, .. } = first else { return first };
    if let Some(read) = stale_read::find(plan) {
        return stuck_at(plan, read);
    }
    if limit != Limit::Steps || budget.steps_max <= first_steps {
        return first;
    }
    if !plan.timeouts.is_empty()
        && let refuted @ Search::None { .. } = run(Supply::Endless, budget.steps_max / 2)
    {
        return refuted;
    }
    run(Supply::Counted, budget.steps_max)
}

/// The result if no order gets past the completion at `stage`.
fn stuck_at(plan: &RegisterPlan, stage: u32) -> Search {
    let position = |number: u32| plan.answered[number as usize].position;
    let invoked = plan.invocations.iter().take_while(|(from, _)| *from <= stage);
    let open = invoked.filter(|(_, number)| *number >= stage);
    let open = open.map(|&(_, number)| position(number)).collect();
    Search::None { stuck: position(stage), open, longest: Vec::new() }
}

impl<'a> Searcher<'a> {
    fn new(plan: &'a RegisterPlan, supply: Supply) -> Searcher<'a> {
        Searcher {
            plan,
            supply,
            stack: Vec::new(),
            pending: Vec::new(),
            moves: Vec::new(),
            order: Vec::new(),
            used: vec![0; plan.timeouts.len()],
            failed: HashMap::default(),
            failed_bytes: 0,
            key: Vec::new(),
            furthest: 0,
            steps: 0,
        }
    }

    fn run(mut self, budget: &Budget<'_>) -> Search {
        let all = self.plan.answered.len();
        self.enter(self.frame(0, self.plan.initial, 0, None));
        let mut next_check = STEPS_BETWEEN_LOOKS.min(budget.steps_max.saturating_add(1));
        while let Some(frame) = self.stack.last() {
            if frame.stage as usize == all {
                return Search::Linearization(self.linearization());
            }
            if self.steps >= next_check {
                next_check = self.steps + STEPS_BETWEEN_LOOKS;
                if let Some(limit) = budget.over(self.steps, self.memory()) {
                    return Search::Exhausted { limit, passed: self.furthest as usize, all };
                }
                budget.watcher.progress("search", u64::from(self.furthest), all as u64);
            }
            match self.moves.len() > frame.moves_from as usize {
                true => self.try_next_move(),
                false => self.give_up_frame(),
            }
        }
        stuck_at(self.plan, self.furthest)
    }

    /// A frame whose lists begin at the current ends.
    fn frame(&self, stage: u32, value: u32, invoked: u32, cause: Option<Move>) -> Frame {
        Frame {
            stage,
            value,
            invoked,
            is_unseen: false,
            cause,
            pending_from: self.pending.len() as u32,
            moves_from: self.moves.len() as u32,
            order_len: self.order.len() as u32,
            shortages: Vec::new(),
        }
    }

    fn action(&self, pending: Pending) -> Action {
        self.plan.answered[pending.number() as usize].action
    }

    fn try_next_move(&mut self) {
        let plan = self.plan;
        let next = self.moves.pop().expect("the frame has a move left");
        let parent = self.stack.last().expect("moves belong to a frame");
        let inherited = parent.pending_from as usize..self.pending.len();
        let mut frame = self.frame(parent.stage, parent.value, parent.invoked, Some(next));
        self.steps += 1 + (inherited.len() / PENDING_PER_STEP) as u64;

        let (number, position, action) = match next {
            Move::Hide => (Some(frame.stage), plan.answered[frame.stage as usize].position, None),
            Move::Place(number) => {
                let placed = &plan.answered[number as usize];
                (Some(number), placed.position, Some(placed.action))
            }
            Move::UseTimeout(index) => {
                let timeouts = &plan.timeouts[index as usize];
                let used = self.used[index as usize];
                let supply = timeouts.supply(frame.stage);
                if used >= supply {
                    self.blame(Shortage { timeouts: index, used: supply });
                    return;
                }
                self.used[index as usize] += u32::from(self.supply == Supply::Counted);
                (None, timeouts.positions[used as usize], Some(timeouts.action))
            }
        };
        let is_write = matches!(action, Some(Action::Write(_)));
        self.order.push(match action {
            None => Placed::Hidden(position),
            Some(_) if is_write => Placed::Write(position),
            Some(_) => Placed::Other(position),
        });
        frame.value = action.and_then(|action| action.changes(frame.value)).unwrap_or(frame.value);
        // An answered compare-and-set cannot be covered, so it is never placed in vain.
        frame.is_unseen = number != Some(frame.stage) && (is_write || number.is_none());
        for index in inherited {
            let pending = self.pending[index];
            let action = self.action(pending);
            if action.reads(frame.value) {
                self.order.push(Placed::Other(plan.answered[pending.number() as usize].position));
                frame.is_unseen = false;
            } else if Some(pending.number()) != number {
                let is_covered = is_write && matches!(action, Action::Write(_));
                self.pending.push(Pending(pending.0 | u32::from(is_covered)));
            }
        }
        self.enter(frame);
    }

    /// Passes the completions of placed operations, and puts the frame on the stack with its moves.
    /// A frame that is known to fail gets none.
    fn enter(&mut self, mut frame: Frame) {
        let plan = self.plan;
        let from = frame.pending_from as usize;
        while (frame.stage as usize) < plan.answered.len() {
            while let Some(&(open_from, number)) = plan.invocations.get(frame.invoked as usize)
                && open_from <= frame.stage
            {
                frame.invoked += 1;
                let invoked = &plan.answered[number as usize];
                if invoked.action.reads(frame.value) {
                    self.order.push(Placed::Other(invoked.position));
                } else {
                    let pending = Pending(2 * number);
                    let at = self.pending[from..].partition_point(|&other| other < pending);
                    self.pending.insert(from + at, pending);
                }
            }
            if self.pending.get(from).is_some_and(|first| first.number() == frame.stage) {
                break;
            }
            frame.stage += 1;
        }
        self.furthest = self.furthest.max(frame.stage);
        self.stack.push(frame);
        if let Some(shortages) = self.known_failure() {
            self.leave_frame(&shortages);
        } else if from < self.pending.len() {
            self.add_moves();
        }
    }

    /// Lists the moves of the top frame, in the order in which they are likely to succeed.
    fn add_moves(&mut self) {
        let mut moves = std::mem::take(&mut self.moves);
        let frame = self.stack.last().expect("a frame was entered");
        let pending = &self.pending[frame.pending_from as usize..];
        let completing = self.action(pending[0]);
        let is_write_allowed = !frame.is_unseen;
        let needs = |action: Action, value: u32| action.reads(value) || expects(action, value);
        let is_needed = |value: u32| {
            pending.iter().any(|&other| needs(self.action(other), value))
                || !self.plan.timed_out_swaps[value as usize].is_empty()
        };

        // The answered changes, by rules 1 and 3.
        let first = moves.len();
        for (index, &candidate) in pending.iter().enumerate() {
            let action = self.action(candidate);
            let is_useful = match action {
                Action::Write(new) => is_write_allowed && (index == 0 || is_needed(new)),
                _ => action.changes(frame.value).is_some(),
            };
            let is_equal = |listed: &Move| self.action_of(*listed) == Some(action);
            if is_useful && !moves[first..].iter().any(is_equal) {
                moves.push(Move::Place(candidate.number()));
            }
        }
        if let Action::Write(new) = completing
            && pending[0].is_covered()
            && is_write_allowed
        {
            let is_read = pending.iter().any(|&other| needs(self.action(other), new));
            moves.insert(first + usize::from(is_read), Move::Hide);
        }
        self.add_timeouts(frame, pending, &mut moves);

        // A change that lets the completing operation follow comes first. The sort is stable.
        moves[first..].sort_by_key(|&listed| {
            let new = self.action_of(listed).and_then(|action| action.changes(frame.value));
            !new.is_some_and(|new| needs(completing, new))
        });
        moves[first..].reverse();
        self.moves = moves;
    }

    /// Lists the changes of unknown outcome on whose value something may depend.
    fn add_timeouts(&self, frame: &Frame, pending: &[Pending], moves: &mut Vec<Move>) {
        let plan = self.plan;
        if plan.timeouts.is_empty() {
            return;
        }
        let mut indexes = Vec::new();
        if !frame.is_unseen {
            let writes_of = |value: u32| plan.timed_out_writes[value as usize];
            for &waiting in pending {
                match self.action(waiting) {
                    Action::Read(value) | Action::Swap { expected: value, .. } => {
                        indexes.extend(writes_of(value));
                    }
                    Action::ReadOther(_) => indexes.extend(plan.timed_out_writes.iter().flatten()),
                    Action::ReadAny | Action::Write(_) => {}
                }
            }
            indexes.extend(plan.swapped_values.iter().filter_map(|&value| writes_of(value)));
            indexes.sort_unstable();
            indexes.dedup();
        }
        indexes.extend(&plan.timed_out_swaps[frame.value as usize]);

        // A series of unseen changes never needs to return to a value. With an endless supply it
        // would otherwise never end.
        let unseen = self.stack.iter().rev().take_while(|earlier| earlier.is_unseen);
        let is_return = |new: u32| unseen.clone().any(|earlier| earlier.value == new);
        // A write of the current value changes nothing, but covers other writes.
        let is_uncovered_write = |&other: &Pending| {
            !other.is_covered() && matches!(self.action(other), Action::Write(_))
        };
        let is_useful = |new: u32| new != frame.value || pending.iter().any(is_uncovered_write);
        for index in indexes {
            let action = plan.timeouts[index as usize].action;
            if action.changes(frame.value).is_some_and(|new| is_useful(new) && !is_return(new)) {
                moves.push(Move::UseTimeout(index));
            }
        }
    }

    fn action_of(&self, listed: Move) -> Option<Action> {
        match listed {
            Move::Place(number) => Some(self.plan.answered[number as usize].action),
            Move::UseTimeout(index) => Some(self.plan.timeouts[index as usize].action),
            Move::Hide => None,
        }
    }

    /// Writes the top configuration into `key`. Returns false if it is not remembered, because its
    /// moves depend on the unseen changes before it.
    fn fill_key(&mut self) -> bool {
        let frame = self.stack.last().expect("a frame was entered");
        self.key.clear();
        self.key.extend([frame.stage, frame.value]);
        self.key.extend(self.pending[frame.pending_from as usize..].iter().map(|one| one.0));
        !frame.is_unseen
    }

    /// The shortages with which the top configuration has failed before, if they hold again.
    fn known_failure(&mut self) -> Option<Box<[Shortage]>> {
        if self.failed.is_empty() || !self.fill_key() {
            return None;
        }
        let failures = self.failed.get(&self.key[..])?;
        self.steps += (failures.len() / PENDING_PER_STEP) as u64;
        let holds = |shortage: &Shortage| self.used[shortage.timeouts as usize] >= shortage.used;
        failures.iter().rfind(|shortages| shortages.iter().all(holds)).cloned()
    }

    /// Remembers that all moves of the top frame have failed, and leaves it.
    fn give_up_frame(&mut self) {
        let frame = self.stack.last_mut().expect("a frame was entered");
        let shortages: Box<[Shortage]> = std::mem::take(&mut frame.shortages).into();
        if self.fill_key() {
            let failures = self.failed.entry(self.key[..].into()).or_insert_with(|| {
                self.failed_bytes += allocation_bytes(size_of_val(&self.key[..]));
                Vec::with_capacity(1)
            });
            self.failed_bytes +=
                2 * size_of_val(&shortages) + allocation_bytes(size_of_val(&*shortages));
            failures.push(shortages.clone());
        }
        self.leave_frame(&shortages);
    }

    /// Undoes the move that led to the top frame, and passes its shortages to the frame before it.
    fn leave_frame(&mut self, shortages: &[Shortage]) {
        let frame = self.stack.pop().expect("a frame was entered");
        self.pending.truncate(frame.pending_from as usize);
        self.order.truncate(frame.order_len as usize);
        let returned = match frame.cause {
            None => return,
            Some(Move::UseTimeout(index)) if self.supply == Supply::Counted => {
                self.used[index as usize] -= 1;
                Some(index)
            }
            Some(_) => None,
        };
        for &Shortage { timeouts, used } in shortages {
            self.blame(Shortage { timeouts, used: used - u32::from(returned == Some(timeouts)) });
        }
    }

    /// Adds a reason why a move of the top frame has failed.
    fn blame(&mut self, shortage: Shortage) {
        // At least none are always used up.
        if shortage.used == 0 {
            return;
        }
        let shortages = &mut self.stack.last_mut().expect("moves belong to a frame").shortages;
        match shortages.iter_mut().find(|known| known.timeouts == shortage.timeouts) {
            Some(known) => known.used = known.used.max(shortage.used),
            None => shortages.push(shortage),
        }
    }

    /// The positions in `order`, with each hidden write before the write that covers it.
    fn linearization(&self) -> Vec<u32> {
        let mut reversed = Vec::with_capacity(self.order.len());
        let mut hidden = Vec::new();
        for &placed in self.order.iter().rev() {
            match placed {
                Placed::Hidden(position) => hidden.push(position),
                Placed::Other(position) => reversed.push(position),
                Placed::Write(position) => {
                    reversed.push(position);
                    reversed.append(&mut hidden);
                }
            }
        }
        reversed.reverse();
        reversed
    }

    fn memory(&self) -> usize {
        self.failed_bytes
            + growing_table_bytes::<(Box<[u32]>, Failures)>(self.failed.capacity())
            + self.stack.capacity() * size_of::<Frame>()
            + self.pending.capacity() * size_of::<Pending>()
            + self.moves.capacity() * size_of::<Move>()
            + self.order.capacity() * size_of::<Placed>()
    }
}

/// Whether an action is a compare-and-set that succeeds at `value`.
fn expects(action: Action, value: u32) -> bool {
    matches!(action, Action::Swap { expected, .. } if expected == value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::Reader;
    use crate::history::History;
    use crate::linearizable::any_model::{search_part, search_register};
    use crate::referees::generate::Random;

    /// Calls to a register with three values, of which some time out and a few get a wrong reply.
    fn history(random: &mut Random, calls: usize, wrong_percent: usize) -> History {
        let (mut value, mut text) = (0, String::new());
        let spread = 1 + random.below(60);
        let timeout_percent = random.below(30);
        for call in 0..calls {
            let (start, end) = (100 + 10 * call - random.below(spread), 100 + 10 * call);
            let is_lost = random.below(100) < timeout_percent;
            let takes_effect = !is_lost || random.below(2) == 0;
            let seen = if random.below(100) < wrong_percent { random.below(3) } else { value };
            let (expected, new) = (random.below(3), random.below(3));
            let (fields, writes) = match random.below(5) {
                0 | 1 => (format!(r#""f":"read","value":{seen}"#), false),
                2 | 3 => (format!(r#""f":"write","value":{new}"#), true),
                _ => {
                    let result =
                        if is_lost || seen == expected { "" } else { r#","result":false"# };
                    (format!(r#""f":"cas","value":[{expected},{new}]{result}"#), seen == expected)
                }
            };
            value = if writes && takes_effect { new } else { value };
            let end =
                if is_lost { "null".into() } else { (end + random.below(spread)).to_string() };
            text += &format!("{{\"process\":{call},{fields},\"start\":{start},\"end\":{end}}}\n");
        }
        let mut reader = Reader::default();
        reader.options.initial = Some(crate::history::Datum::Int(0));
        reader.read_all(text.as_bytes(), "generated").expect("a history").remove(0)
    }

    /// The rules keep the verdict of the general search. Neither an endless supply nor the test for
    /// stale reads refutes a history that has a linearization.
    #[test]
    fn it_agrees_with_the_general_search() {
        let seeds = if cfg!(debug_assertions) { 3_000 } else { 50_000 };
        let (mut violated, mut stale) = (0, 0);
        for seed in 0..seeds {
            let history = history(&mut Random::new(seed), 30, 20);
            let all: Vec<u32> = (0..history.operations.len() as u32).collect();
            let budget = Budget::default();
            let expected = search_part(&history, &all, &budget).decided().expect("it is short");
            let verdict = search_register(&history, &all, &budget).expect("a register");
            assert_eq!(verdict.decided(), Some(expected), "seed {seed}");
            let plan = RegisterPlan::new(&history, &all).expect("a register");
            let endless = Searcher::new(&plan, Supply::Endless).run(&budget);
            assert!(!expected || matches!(endless, Search::Linearization(_)), "seed {seed}");
            violated += u64::from(!expected);
            let is_stale = stale_read::find(&plan).is_some();
            assert!(!(expected && is_stale), "seed {seed}");
            stale += u64::from(is_stale);
        }
        assert!(stale * 10 > violated, "{stale} have a stale read");
        assert!(violated * 10 > seeds && violated * 10 < seeds * 9, "{violated} are violated");
    }

    /// Thousands of timeouts prevent neither verdict.
    #[test]
    fn any_number_of_timeouts_is_decided() {
        let mut history = history(&mut Random::new(1), 30_000, 0);
        assert!(history.unanswered() > 2_000, "{} timeouts", history.unanswered());
        let all: Vec<u32> = (0..30_000).collect();
        let decide = |history: &History| {
            search_register(history, &all, &Budget::default()).expect("a register").decided()
        };
        assert_eq!(decide(&history), Some(true));

        let read = history.operations.iter_mut().rfind(|one| one.value_read().is_some());
        let never_written = crate::history::Reply::Value(crate::history::Value::NIL);
        read.expect("a read").outcome = crate::history::Outcome::Ok(never_written);
        assert_eq!(decide(&history), Some(false));
    }
}
