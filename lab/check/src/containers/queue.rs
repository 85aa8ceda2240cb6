//! Linearizability of a first-in-first-out queue with unique elements, in O(n log n).
//!
//! Elements are put and taken in the same order. So if the put of 1 completed before the put of 2
//! was invoked, the take of 2 cannot complete before the take of 1 is invoked. The check has three
//! steps; [`containers`](super) names its sources.
//!
//! 1. A leftover must be behind all taken elements. If it is not, it was *overtaken*, and an
//!    unknown take must have removed it. Its *deadline* for that is the first completed take of an
//!    element behind it. A later leftover has fewer elements behind it, and so no earlier deadline.
//!    It is therefore best to give the k-th leftover the k-th unknown take.
//! 2. An empty take needs a free moment. It gets the earliest such moment, which needs the fewest
//!    leftovers to be removed.
//! 3. `queue_order` looks for an order of all elements and empty takes.
//!
//! An unordered queue needs only step 2, and gets no linearization.

use super::checked::Checked;
use super::cover::{Cover, covering_chain};
use super::drains::Drains;
use super::element::{Container, Element, operations_of};
use super::interval::Interval;
use super::queue_order::{self, Item};
use super::sentences::{not_empty, out_of_turn, values_in_turn};
use crate::builder::are_one_call;
use crate::describe::words;
use crate::history::{History, ModelKind, Time};
use crate::sort;

/// Checks a queue, ordered or not.
pub(super) fn judge(history: &History, mut container: Container) -> Checked {
    // An element is certainly inside from the end of its put. In this order, the leftovers that
    // must be gone by any given moment are a prefix of all leftovers.
    sort::by_key(&mut container.elements, |element| element.put_time.end);
    let mut queue = Queue { history, leftovers: container.leftovers(), container };
    let is_ordered = history.model == ModelKind::Queue;

    // How many leftovers, from the front, unknown takes must have removed.
    let mut removed = 0;
    // Step 1. Without unknown takes, step 3 finds an overtaken leftover like any other overtaking.
    if is_ordered && !queue.container.unknown_takes.is_empty() {
        match queue.count_overtaken_leftovers() {
            Ok(count) => removed = count,
            Err(violation) => return violation,
        }
    }

    // Step 2.
    let cover = queue.certain_stays();
    let drains = Drains::of(history, &queue.container);
    let mut empty_items = Vec::with_capacity(queue.container.empty_takes.len());
    for &take in &queue.container.empty_takes {
        let mut window = Interval::of(&history.operations[take as usize]);
        // The empty take that ends a drain has the times of the whole call, but it can take effect
        // only after the drain's other takes.
        if let Some(after_drained_elements) = drains.earliest_moment(take) {
            window.start = after_drained_elements;
        }
        let Some(empty) = queue.first_empty_moment(&cover, window) else {
            return queue.never_empty(take, window);
        };
        removed = removed.max(empty.removed_leftovers);
        empty_items.push(Item::empty_take(take, empty.moment));
    }
    // Step 3. Only the leftovers that steps 1 and 2 need gone are removed. The others can stay,
    // because an unknown take need not have taken effect.
    queue.remove_leftovers(removed);
    // In an unordered queue any element may be taken next, so each leaves as early as it can.
    if !is_ordered {
        let elements = queue.container.elements.iter();
        let takes: Vec<_> = elements.map(|element| (element, element.take_time.start)).collect();
        let empty_takes =
            empty_items.iter().filter_map(|item| Some((item.take?, item.take_time.start)));
        return Checked::Order(Container::order_by_takes(&takes, empty_takes));
    }
    let mut items: Vec<Item> = queue.container.elements.iter().map(Item::of).collect();
    items.append(&mut empty_items);
    match queue_order::linearize(&items, &drains.successors(&items)) {
        Some(order) => Checked::Order(order),
        None => queue.find_overtaking().unwrap_or_else(|| drains.violation(history, &items)),
    }
}

/// A queue that is being checked.
struct Queue<'a> {
    history: &'a History,
    /// Its elements are sorted by the end of their put.
    container: Container,
    /// The indexes of the leftovers among those elements, ascending.
    leftovers: Vec<usize>,
}

/// A moment at which the queue can be empty.
struct EmptyMoment {
    moment: Time,
    /// How many leftovers unknown takes must have removed by then.
    removed_leftovers: usize,
}

impl Queue<'_> {
    fn invoked(&self, operation: u32) -> Time {
        self.history.operations[operation as usize].invoked
    }

    /// How many leftovers were certainly put before `time`.
    fn leftovers_before(&self, time: Time) -> usize {
        self.leftovers.partition_point(|&index| self.container.elements[index].put_time.end < time)
    }

    /// The `count` leftovers that are nearest to the front.
    fn first_leftovers(&self, count: usize) -> Vec<&Element> {
        self.leftovers[..count].iter().map(|&index| &self.container.elements[index]).collect()
    }

    /// How many unknown takes can have taken effect by `time`.
    fn unknown_takes_until(&self, time: Time) -> usize {
        self.container.unknown_takes.partition_point(|&take| self.invoked(take) <= time)
    }

    /// Step 1: counts the leftovers that have a taken element behind them. It is a violation if one
    /// of them has no unknown take that was invoked by its deadline.
    fn count_overtaken_leftovers(&self) -> Result<usize, Checked> {
        // A leftover must be gone before any element behind it is taken, so its deadline is the
        // earliest completion among those takes. With `taken` sorted by the start of the put, the
        // elements that are certainly behind a leftover are a suffix.
        let mut taken = self.container.taken_elements();
        sort::by_key(&mut taken, |element| element.put_time.start);
        // `first_out[i]` is the element of `taken[i..]` whose take completes first.
        let mut first_out = taken.clone();
        for i in (1..first_out.len()).rev() {
            if first_out[i].take_time.end < first_out[i - 1].take_time.end {
                first_out[i - 1] = first_out[i];
            }
        }
        for (rank, &index) in self.leftovers.iter().enumerate() {
            let put_time = self.container.elements[index].put_time;
            let first_behind = taken.partition_point(|other| !put_time.precedes(other.put_time));
            // If nothing behind this leftover was taken, nothing behind a later leftover was.
            let Some(overtaker) = first_out.get(first_behind) else { return Ok(rank) };
            let deadline = overtaker.take_time.end;
            let take = self.container.unknown_takes.get(rank);
            let is_removed_in_time = take.is_some_and(|&take| self.invoked(take) <= deadline);
            if !is_removed_in_time {
                return Err(self.too_many_ahead(overtaker, rank + 1));
            }
        }
        Ok(self.leftovers.len())
    }

    /// The union of the stays that are certain, no matter what the unknown takes did. An unknown
    /// take may end the stay of any leftover, so leftovers count only if there is no unknown take.
    fn certain_stays(&self) -> Cover {
        let leftovers_stay = self.container.unknown_takes.is_empty();
        let elements = self.container.elements.iter();
        let certain = elements.filter(|element| element.is_taken() || leftovers_stay);
        Cover::of(certain.filter_map(Element::stay).collect())
    }

    /// Step 2: the first moment of `window` at which the queue can be empty. `cover` has the
    /// certain stays.
    fn first_empty_moment(&self, cover: &Cover, window: Interval) -> Option<EmptyMoment> {
        let unknown_takes = &self.container.unknown_takes;
        let mut moment = cover.first_free_from(window.start);
        while moment <= window.end {
            if unknown_takes.is_empty() {
                // The cover then includes the stays of the leftovers, so none is inside.
                return Some(EmptyMoment { moment, removed_leftovers: 0 });
            }
            // Each leftover that is inside by now needs an unknown take of its own to remove it.
            let inside = self.leftovers_before(moment);
            if inside <= self.unknown_takes_until(moment) {
                return Some(EmptyMoment { moment, removed_leftovers: inside });
            }
            // Wait until one unknown take has been invoked for each leftover inside. More leftovers
            // may arrive meanwhile. If the history has too few, the queue is never empty again.
            let last_needed = *unknown_takes.get(inside - 1)?;
            moment = cover.first_free_from(self.invoked(last_needed));
        }
        None
    }

    /// Gives the first `count` unknown takes to the first `count` leftovers.
    fn remove_leftovers(&mut self, count: usize) {
        let pairs = self.leftovers.iter().zip(&self.container.unknown_takes);
        for (&index, &take) in pairs.take(count) {
            let invoked = self.invoked(take);
            self.container.elements[index].assign_unknown_take(take, invoked);
        }
    }

    /// The violation of step 1: `overtaker` was taken although `ahead` leftovers were ahead of it,
    /// and fewer unknown takes had been invoked.
    fn too_many_ahead(&self, overtaker: &Element, ahead: usize) -> Checked {
        let skipped = self.first_leftovers(ahead);
        let mut operations = operations_of(&skipped);
        operations.extend(overtaker.operations());
        // The earlier leftovers each had an unknown take in time, which is one too few.
        operations.extend(self.container.unknown_takes.iter().take(ahead - 1));
        // An overtaker is a taken element, so the fallback to its put goes unused.
        let take = overtaker.take.unwrap_or(overtaker.put);
        let reason = match skipped[..] {
            [only] => out_of_turn(self.history, take, only, [only, overtaker]),
            _ => format!(
                "{}, but more elements were ahead of it than dequeues of unknown outcome can have \
                 removed: {}",
                words::clause(self.history, take),
                values_in_turn(self.history, &skipped)
            ),
        };
        Checked::impossible(operations, reason)
    }

    /// The violation of step 2: `take` found nothing, although the queue was never empty during it.
    /// `window` is the time in which the take can have taken effect. For the last take of a drain,
    /// it may start later than the call.
    fn never_empty(&self, take: u32, window: Interval) -> Checked {
        let call = Interval::of(&self.history.operations[take as usize]);
        // The simplest evidence is a chain of elements whose stays cover the whole call.
        if let Some(chain) = self.chain_throughout(call) {
            let mut operations = operations_of(&chain);
            operations.push(take);
            return Checked::impossible(operations, not_empty(self.history, take, &chain));
        }

        let mut operations = vec![take];
        let mut found_nothing = words::clause(self.history, take);
        // The window starts late only for a drain that returned elements which were put during the
        // call. The queue may have been empty before those puts, so the drained elements are part
        // of the evidence, and a chain needs to cover only the window.
        if window.start > call.start {
            operations.extend(operations_of(&self.drained_before(take)));
            found_nothing += " at the end of a drain";
            if let Some(chain) = self.chain_throughout(window) {
                operations.extend(operations_of(&chain));
                let reason = format!(
                    "{found_nothing}, although another element was always there once the drained \
                     elements were enqueued: {}",
                    values_in_turn(self.history, &chain)
                );
                return Checked::impossible(operations, reason);
            }
        }

        // There is no chain, so the reason is a count: at each moment that no taken element covers,
        // the leftovers outnumber the unknown takes. The evidence needs the leftovers, the unknown
        // takes, and the taken elements. The sentence names the taken elements too, because the
        // unknown takes may be enough for the leftovers alone.
        let inside = self.inside_during(window);
        operations.extend(operations_of(&inside));
        operations.extend(&self.container.unknown_takes[..self.unknown_takes_until(window.end)]);
        let reason = format!(
            "{found_nothing}, but more elements were there than dequeues of unknown outcome can \
             have removed: {}",
            values_in_turn(self.history, &inside)
        );
        Checked::impossible(operations, reason)
    }

    /// The leftovers that were put before the end of `window`, and the taken elements whose stays
    /// overlap it. They are sorted by the end of their put.
    fn inside_during(&self, window: Interval) -> Vec<&Element> {
        let mut inside = self.first_leftovers(self.leftovers_before(window.end));
        for element in self.container.taken_elements() {
            let Some(stay) = element.stay() else { continue };
            if stay.start < window.end && window.start < stay.end {
                inside.push(element);
            }
        }
        inside.sort_by_key(|element| element.put_time.end);
        inside
    }

    /// A *chain*: elements of which one was certainly in the queue at every moment of `window`.
    fn chain_throughout(&self, window: Interval) -> Option<Vec<&Element>> {
        let chain = covering_chain(&self.container.taken_elements(), window);
        // The stay of a leftover is evidence only if no unknown take can have ended it.
        if chain.is_some() || self.unknown_takes_until(window.end) > 0 {
            return chain;
        }
        let all: Vec<&Element> = self.container.elements.iter().collect();
        covering_chain(&all, window)
    }

    /// The elements of the drain that ends with `empty_take`.
    fn drained_before(&self, empty_take: u32) -> Vec<&Element> {
        let operation = |position: u32| &self.history.operations[position as usize];
        let is_in_drain = |take: u32| are_one_call(operation(take), operation(empty_take));
        let elements = self.container.elements.iter();
        elements.filter(|element| element.take.is_some_and(is_in_drain)).collect()
    }

    /// The violation of step 3: two elements that were taken in the opposite order of their puts.
    /// Returns `None` if there are no such two. The order within a drain is then to blame.
    fn find_overtaking(&self) -> Option<Checked> {
        // Trying all pairs would take quadratic time. In order of put start, each element has at
        // least the same elements ahead of it as the previous one, so one sweep collects them. If
        // an element overtook any of them, it overtook the one whose take starts last.
        let mut by_put_start: Vec<&Element> = self.container.elements.iter().collect();
        sort::by_key(&mut by_put_start, |element| element.put_time.start);
        let mut by_put_end = self.container.elements.iter().peekable();
        // Of the elements that are certainly ahead of `behind`, the one whose take starts last.
        let mut slowest_ahead: Option<&Element> = None;
        for behind in by_put_start {
            while let Some(ahead) = by_put_end.next_if(|e| e.put_time.precedes(behind.put_time)) {
                if slowest_ahead.is_none_or(|known| ahead.take_time.start > known.take_time.start) {
                    slowest_ahead = Some(ahead);
                }
            }
            if let Some(ahead) = slowest_ahead
                && behind.take_time.precedes(ahead.take_time)
            {
                // `behind` has a take, because the `take_time` of a leftover precedes nothing.
                let reason = out_of_turn(self.history, behind.take?, ahead, [ahead, behind]);
                return Some(Checked::impossible(operations_of(&[ahead, behind]), reason));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::containers::{self, Checked};
    use crate::formats::Reader;

    /// The sentence and the number of cited operations, for events as process, type, function and
    /// value.
    fn violation(events: &[(u32, &str, &str, &str)]) -> (String, usize) {
        let mut text = String::new();
        for (process, kind, f, value) in events {
            text += &format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n");
        }
        let history = Reader::default().read_all(text.as_bytes(), "queue").unwrap().remove(0);
        let all: Vec<u32> = (0..history.operations.len() as u32).collect();
        let Checked::Impossible(found) = containers::judge(&history, &all) else {
            panic!("no violation");
        };
        (found.reason, found.operations.len())
    }

    /// The queue is empty when the drain starts, but not after 2 is enqueued.
    #[test]
    fn a_drain_that_stops_early_is_explained_without_unknown_takes() {
        let (reason, cited) = violation(&[
            (0, "invoke", "drain", "nil"),
            (1, "invoke", "enqueue", "1"),
            (1, "ok", "enqueue", "1"),
            (1, "invoke", "enqueue", "2"),
            (1, "ok", "enqueue", "2"),
            (0, "ok", "drain", "[2]"),
            (1, "invoke", "dequeue", "nil"),
            (1, "ok", "dequeue", "1"),
        ]);
        assert!(reason.ends_with("once the drained elements were enqueued: 1"), "{reason}");
        assert_eq!(cited, 5);
    }

    /// The unknown take can have removed 1, but only after 2 was enqueued.
    #[test]
    fn an_empty_take_is_explained_by_taken_elements_too() {
        let (reason, cited) = violation(&[
            (1, "invoke", "enqueue", "1"),
            (1, "ok", "enqueue", "1"),
            (0, "invoke", "dequeue", "nil"),
            (1, "invoke", "enqueue", "2"),
            (1, "ok", "enqueue", "2"),
            (2, "invoke", "dequeue", "nil"),
            (2, "info", "dequeue", "nil"),
            (0, "ok", "dequeue", "nil"),
            (1, "invoke", "dequeue", "nil"),
            (1, "ok", "dequeue", "2"),
        ]);
        assert!(reason.ends_with("can have removed: 1, then 2"), "{reason}");
        assert_eq!(cited, 5);
    }
}
