//! Groups the puts, appends and gets of one key into [`blocks`](super::blocks), so that their
//! linearizability can be checked without a search.
//!
//! A put replaces the key's text and an append extends it, so a get shows the order of all writes
//! since the last put. A *fragment* is the text of one put or append. If "x" was put and "a" and
//! "b" were appended, the replies "xb" and "xba" give this order: put "x", append "b", get "xb",
//! append "a", get "xba". No other write can come in between, so these operations are one block.
//!
//! A write that no get shows is a block of its own. It can go between any two blocks: the gets of
//! the earlier block are over, and the next put replaces the text before another get sees it.
//!
//! Each fragment in a block's text is an *occurrence*. If several appends have the same text, real
//! time must say which of them wrote an occurrence (see `only_writer`). If that leaves a choice,
//! this algorithm declines, and the general search decides.
//!
//! This grouping is our own. Cutting the replies takes a binary search for each occurrence, and
//! finding an occurrence's writer takes a scan of its block up to there. `append_texts` collects
//! the fragments, and `blocks` checks the result against real time.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::append_texts::{self, Fragment, Get, Texts, first_fragment};
use super::blocks::{Member, Placement, Unplaced};
use crate::history::{Call, History, NEVER, Outcome, Time};

/// A put, or the initial empty text, with the appends that gets show after it.
struct Block<'a> {
    /// `None` for the block of the initial text.
    put: Option<u32>,
    /// The get with the block's longest text so far.
    longest: Get<'a>,
    /// The fragments of that text, in order.
    occurrences: Vec<Occurrence>,
}

impl<'a> Block<'a> {
    /// A block of which no text is known yet. `longest` is a placeholder: every text extends its
    /// empty text, so its operation is never cited. The first get of the block replaces it.
    fn new(put: Option<u32>) -> Block<'a> {
        Block { put, longest: Get { text: "", operation: 0 }, occurrences: Vec::new() }
    }
}

/// One fragment in the text of a block.
struct Occurrence {
    /// The put or append that wrote it, once that is known.
    writer: Option<u32>,
    /// The earliest completion of a get that shows it. Until `find_writers` runs, only the gets
    /// whose text ends with this occurrence count, and it is `NEVER` if there is no such get.
    seen: Time,
}

/// Names the occurrence `blocks[block].occurrences[index]`.
#[derive(Clone, Copy)]
struct OccurrenceId {
    block: u32,
    index: u32,
}

/// The blocks of one key. Operations are named by their positions in the history.
struct Grouping<'a> {
    history: &'a History,
    /// The distinct texts that were written, each with its puts and appends. An append writes only
    /// one occurrence, so it leaves its fragment's list once that occurrence is found.
    fragments: Vec<Fragment<'a>>,
    /// For each fragment, its occurrences whose writer is not known yet.
    unassigned: Vec<Vec<OccurrenceId>>,
    /// Block 0 is that of the initial text.
    blocks: Vec<Block<'a>>,
    block_of_put: HashMap<u32, u32, FixedState>,
    /// The operations that have been given a block so far. `Member::position` orders them within
    /// the block: the write of the k-th occurrence has 2k, counting from k = 1, and the gets that
    /// show k occurrences follow it with 2k + 1. So put "x", get "x", append "b" have 2, 3 and 4.
    members: Vec<Member>,
}

/// Places the operations `part` of one key in blocks.
pub(super) fn place(history: &History, part: &[u32]) -> Result<Placement, Unplaced> {
    let Texts { fragments, gets } = append_texts::collect(history, part)?;
    let mut grouping = Grouping {
        history,
        unassigned: vec![Vec::new(); fragments.len()],
        fragments,
        blocks: vec![Block::new(None)],
        block_of_put: HashMap::default(),
        members: Vec::new(),
    };
    // The shortest get comes first, so each get must extend what is known of its block.
    for get in gets {
        let block = grouping.block_of(get)?;
        grouping.place_get(block, get)?;
    }
    grouping.find_writers()?;
    Ok(grouping.place_writes(part))
}

/// The contradiction if the text of a get cannot be cut into fragments.
fn never_written(get: Get<'_>) -> Unplaced {
    let reason = format!("{:?} was read, which no puts and appends of this key make", get.text);
    Unplaced::impossible(vec![get.operation], reason)
}

impl<'a> Grouping<'a> {
    /// The number of the block that a get belongs to: that of the put with which its text begins,
    /// or 0 if there is no such put. The first get of a put's block creates the block.
    fn block_of(&mut self, get: Get<'_>) -> Result<u32, Unplaced> {
        let Some(put) = self.leading_put(get)? else { return Ok(0) };
        let new_block = self.blocks.len() as u32;
        let block = *self.block_of_put.entry(put).or_insert(new_block);
        if block == new_block {
            self.blocks.push(Block::new(Some(put)));
        }
        Ok(block)
    }

    /// The put with which the text of a get begins; `None` if the text grew from the initial one.
    fn leading_put(&self, get: Get<'_>) -> Result<Option<u32>, Unplaced> {
        // No put or append has an empty text, so an empty reply is the initial text.
        if get.text.is_empty() {
            return Ok(None);
        }
        let Some(first) = first_fragment(&self.fragments, get.text) else {
            return Err(never_written(get));
        };
        let first = &self.fragments[first];
        match first.puts[..] {
            // The first fragment was only ever appended, so no put came before it.
            [] => Ok(None),
            // The reply "x" may come from the put of "x", or from an append of "x" to the empty
            // initial text. Only real time can rule out the append.
            [_] if self.can_precede_all_puts(&first.appends) => {
                Err(Unplaced::Declined("a text was put and appended at about the same time"))
            }
            [put] => Ok(Some(put)),
            // The text does not show which of the puts began the block.
            _ => Err(Unplaced::Declined("a text was put twice")),
        }
    }

    /// Whether one of these appends can have taken effect before every put.
    fn can_precede_all_puts(&self, appends: &[u32]) -> bool {
        // This is the usual case, and saves the scan of all puts.
        if appends.is_empty() {
            return false;
        }
        let operations = &self.history.operations;
        let puts = self.fragments.iter().flat_map(|fragment| &fragment.puts);
        // An append that was invoked after some put had completed follows that put. Without any
        // put, every append qualifies.
        let completions = puts.map(|&put| operations[put as usize].completed);
        let first_put_completed = completions.min().unwrap_or(NEVER);
        appends.iter().any(|&append| operations[append as usize].invoked <= first_put_completed)
    }

    /// Places a get in its block, and adds the occurrences that no shorter get has shown.
    fn place_get(&mut self, number: u32, get: Get<'a>) -> Result<(), Unplaced> {
        let block = &mut self.blocks[number as usize];
        // Within a block the text only grows.
        let Some(mut rest) = get.text.strip_prefix(block.longest.text) else {
            let reason = "two gets show the appends to one key in different orders";
            return Err(Unplaced::impossible(vec![block.longest.operation, get.operation], reason));
        };
        while !rest.is_empty() {
            let Some(fragment_index) = first_fragment(&self.fragments, rest) else {
                return Err(never_written(get));
            };
            let fragment = &self.fragments[fragment_index];
            rest = &rest[fragment.text.len()..];
            // A block that has a put begins with the put's fragment, so that writer is known
            // already.
            let is_the_put = block.occurrences.is_empty() && block.put.is_some();
            if is_the_put {
                block.occurrences.push(Occurrence { writer: block.put, seen: NEVER });
                continue;
            }
            // Every other occurrence must have been appended. A fragment has at least one writer,
            // so without an append it has a put to cite, and the fallback is never used.
            if fragment.appends.is_empty() {
                let put = fragment.puts.first().copied().unwrap_or(get.operation);
                let reason = "a put is shown after other texts, which it should have replaced";
                return Err(Unplaced::impossible(vec![put, get.operation], reason));
            }
            let id = OccurrenceId { block: number, index: block.occurrences.len() as u32 };
            self.unassigned[fragment_index].push(id);
            block.occurrences.push(Occurrence { writer: None, seen: NEVER });
        }
        block.longest = get;
        // Updating all occurrences would take a pass over the block for each get. So only the last
        // is updated, and `find_writers` passes the time on to the earlier ones. A get of the empty
        // text shows no occurrence.
        if let Some(last) = block.occurrences.last_mut() {
            last.seen = last.seen.min(self.history.operations[get.operation as usize].completed);
        }
        let position = 2 * block.occurrences.len() as u32 + 1;
        self.members.push(Member { operation: get.operation, block: number, position });
        Ok(())
    }

    /// Finds the append that wrote each occurrence.
    fn find_writers(&mut self) -> Result<(), Unplaced> {
        // A get that shows an occurrence also shows all earlier ones of its block.
        for block in &mut self.blocks {
            let mut seen = NEVER;
            for occurrence in block.occurrences.iter_mut().rev() {
                seen = seen.min(occurrence.seen);
                occurrence.seen = seen;
            }
        }
        // Each writer that is found narrows the choice for other occurrences, so repeat.
        let mut pending: Vec<usize> = (0..self.fragments.len()).collect();
        loop {
            pending.retain(|&fragment| !self.unassigned[fragment].is_empty());
            if pending.is_empty() {
                return Ok(());
            }
            let mut assigned = 0;
            for &fragment in &pending {
                assigned += self.assign_certain_writers(fragment)?;
            }
            // A round without progress would repeat for ever: real time leaves a choice.
            if assigned == 0 {
                let why = "one text was appended twice at about the same time";
                return Err(Unplaced::Declined(why));
            }
        }
    }

    /// Assigns a writer to each occurrence of a fragment that only one append can have written.
    /// Returns the number of these occurrences.
    fn assign_certain_writers(&mut self, fragment: usize) -> Result<usize, Unplaced> {
        let mut assigned = 0;
        let mut next = 0;
        while let Some(&id) = self.unassigned[fragment].get(next) {
            let Some(append) = self.only_writer(fragment, id)? else {
                next += 1;
                continue;
            };
            self.blocks[id.block as usize].occurrences[id.index as usize].writer = Some(append);
            self.fragments[fragment].appends.retain(|&other| other != append);
            // This moves another occurrence to the index `next`, so `next` does not advance.
            self.unassigned[fragment].swap_remove(next);
            assigned += 1;
        }
        Ok(assigned)
    }

    /// The one unused append that real time allows as the writer of an occurrence of `fragment`.
    /// Returns `None` if it allows several, and a contradiction if it allows none.
    fn only_writer(&self, fragment: usize, id: OccurrenceId) -> Result<Option<u32>, Unplaced> {
        let operations = &self.history.operations;
        let block = &self.blocks[id.block as usize];
        let earlier = &block.occurrences[..id.index as usize];
        // The append took effect after the writes of the earlier occurrences, so not before any of
        // them was invoked. A writer that is not known yet sets no bound, but may in a later round.
        let earlier_writers = earlier.iter().filter_map(|occurrence| occurrence.writer);
        let last_called = earlier_writers.max_by_key(|&writer| operations[writer as usize].invoked);
        let not_before =
            last_called.map_or(Time::MIN, |writer| operations[writer as usize].invoked);
        // The append also took effect before each get that shows it, so not after any of those gets
        // completed.
        let not_after = block.occurrences[id.index as usize].seen;

        let appends = &self.fragments[fragment].appends;
        let mut possible = appends.iter().copied().filter(|&append| {
            let append = &operations[append as usize];
            append.invoked <= not_after && append.completed >= not_before
        });
        let Some(first) = possible.next() else {
            // Two of the appends are enough as examples.
            let mut cited: Vec<u32> = appends.iter().copied().take(2).collect();
            // The write that the text shows before this one is needed if it was called too late.
            let is_too_early = |&append: &u32| operations[append as usize].completed < not_before;
            if appends.iter().any(is_too_early) {
                cited.extend(last_called);
            }
            // So is the get that showed the text first.
            let shown_position = 2 * (id.index + 1);
            let gets = self
                .members
                .iter()
                .filter(|get| get.block == id.block && get.position > shown_position);
            let first_get = gets.min_by_key(|get| operations[get.operation as usize].completed);
            cited.push(first_get.map_or(block.longest.operation, |get| get.operation));
            let reason = "an append is shown in two places, or where it cannot have been";
            return Err(Unplaced::impossible(cited, reason));
        };
        let is_ambiguous = possible.next().is_some();
        Ok(if is_ambiguous { None } else { Some(first) })
    }

    /// Adds the puts and appends among `part` to the gets that are placed already.
    fn place_writes(mut self, part: &[u32]) -> Placement {
        // The occurrence of each write that a get shows. By now every occurrence has its writer.
        let mut shown: HashMap<u32, OccurrenceId, FixedState> = HashMap::default();
        for (number, block) in self.blocks.iter().enumerate() {
            for (index, occurrence) in block.occurrences.iter().enumerate() {
                if let Some(writer) = occurrence.writer {
                    shown
                        .insert(writer, OccurrenceId { block: number as u32, index: index as u32 });
                }
            }
        }
        let mut blocks = self.blocks.len() as u32;
        for &i in part {
            let operation = &self.history.operations[i as usize];
            let is_write = matches!(operation.call, Call::Write(_) | Call::Append(_));
            if !is_write || operation.outcome == Outcome::Failed {
                continue;
            }
            match shown.get(&i) {
                // The position is 2k for the k-th occurrence, and `index` counts from 0.
                Some(&OccurrenceId { block, index }) => {
                    self.members.push(Member { operation: i, block, position: 2 * (index + 1) });
                }
                // No get shows this write, and its outcome is unknown. It may never have taken
                // effect, so the order can leave it out.
                None if operation.is_unknown() => {}
                // It took effect, but no get saw it. It is a block of its own, so it must fall
                // between other blocks, where no get would show it.
                None => {
                    self.members.push(Member { operation: i, block: blocks, position: 0 });
                    blocks += 1;
                }
            }
        }
        Placement { members: self.members, blocks: blocks as usize }
    }
}
