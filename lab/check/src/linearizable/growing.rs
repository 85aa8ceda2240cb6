//! Orders the operations of a set from which nothing is removed, in O(n log n) plus the size of the
//! replies.
//!
//! Such a set only grows, so each read must contain all members of every smaller read. That orders
//! the reads, and each add belongs just before the first read that shows its element. For example,
//! the reads {1} and {1, 2} give the order: add 1, read {1}, add 2, read {1, 2}. The reads {1} and
//! {2} contradict each other.
//!
//! The result is a single block. [`blocks`](super::blocks) has the rest of the algorithm, which
//! checks the positions against real time.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::blocks::{Member, Placement, Unplaced};
use crate::history::{Call, History, Outcome, Reply, Value};
use crate::sort;

/// An element that was added, or may have been.
///
/// The distinct contents that reads show are *generations*, numbered from 1 by size. Generation 0
/// is the empty set.
struct Element {
    /// The position in the history of the operation that adds it.
    add: u32,
    /// The first generation that contains the element; `None` if no read shows it.
    generation: Option<u32>,
    /// The last read that was found to show the element. It detects a read that lists it twice.
    last_read: Option<u32>,
}

type Elements = HashMap<Value, Element, FixedState>;

/// An answered read of all members.
struct Read<'a> {
    operation: u32,
    members: &'a [Value],
}

/// Places the operations of one set, whose positions in the history are `part`, in one block.
pub(super) fn place(history: &History, part: &[u32]) -> Result<Placement, Unplaced> {
    let (mut elements, mut reads) = collect(history, part)?;
    // The set only grows, so a read with fewer members took effect earlier.
    sort::by_key(&mut reads, |read| read.members.len() as i64);

    // Generation g has two positions in the block: 2g for the adds that create it, and 2g + 1 for
    // the reads that show it.
    let mut members = Vec::with_capacity(part.len());
    let mut generation = 0;
    let mut shown_so_far = 0;
    let mut previous_read = None;
    for read in &reads {
        let new_elements = mark_shown(&mut elements, read, generation + 1)?;
        // Reads with the same members share a generation, so they may have any order.
        if new_elements > 0 {
            generation += 1;
        }
        shown_so_far += new_elements;
        // `shown_so_far` counts the distinct elements of this read and all earlier reads. If this
        // read has fewer, it lacks an element that an earlier read showed.
        let lacks_an_earlier_member = read.members.len() != shown_so_far;
        if lacks_an_earlier_member {
            // The previous read passed the same test, so it has the missing element. The two reads
            // contradict each other, and are the evidence.
            let operations = previous_read.into_iter().chain([read.operation]).collect();
            return Err(Unplaced::among(operations));
        }
        previous_read = Some(read.operation);
        members.push(Member { operation: read.operation, block: 0, position: 2 * generation + 1 });
    }
    // The order of the hash table does not matter, because `blocks` sorts the members.
    for element in elements.values() {
        let created = match element.generation {
            Some(created) => created,
            // No read shows the element, and the add's outcome is unknown. It may never have taken
            // effect, so the order can leave it out.
            None if history.operations[element.add as usize].is_unknown() => continue,
            // The add succeeded, but no read shows the element. So it follows all reads.
            None => generation + 1,
        };
        members.push(Member { operation: element.add, block: 0, position: 2 * created });
    }
    Ok(Placement { members, blocks: 1 })
}

/// Finds the added elements and the reads. If this algorithm does not apply, it declines with the
/// reason.
fn collect<'a>(history: &'a History, part: &[u32]) -> Result<(Elements, Vec<Read<'a>>), Unplaced> {
    let mut elements = Elements::default();
    let mut reads = Vec::new();
    for &i in part {
        let operation = &history.operations[i as usize];
        match (&operation.call, &operation.outcome) {
            (_, Outcome::Failed) => {}
            (Call::Read, Outcome::Ok(Reply::Values(members))) => {
                reads.push(Read { operation: i, members });
            }
            // A read without a known result shows nothing and changes nothing, so it gets no place.
            (Call::Read, _) => {}
            // A reply that says whether the element was new also reads the set, and this algorithm
            // would not check it.
            (Call::Add(_), Outcome::Ok(Reply::Flag(_))) => {
                return Err(Unplaced::Declined("adds say whether the element was new"));
            }
            (Call::Add(value), _) => {
                let element = Element { add: i, generation: None, last_read: None };
                // A read would not show which of two adds put the element there.
                if elements.insert(*value, element).is_some() {
                    return Err(Unplaced::Declined("an element was added twice"));
                }
            }
            _ => return Err(Unplaced::Declined("not only adds and reads")),
        }
    }
    Ok((elements, reads))
}

/// Gives `generation` to the members of `read` that no earlier read has shown, and returns their
/// number. It is a contradiction if a member was never added, or is listed twice.
fn mark_shown(
    elements: &mut Elements,
    read: &Read<'_>,
    generation: u32,
) -> Result<usize, Unplaced> {
    let mut new_elements = 0;
    for value in read.members {
        let Some(element) = elements.get_mut(value) else {
            return Err(Unplaced::among(vec![read.operation]));
        };
        // The caller only counts the members, so a duplicate could hide a missing element.
        if element.last_read == Some(read.operation) {
            return Err(Unplaced::among(vec![read.operation]));
        }
        element.last_read = Some(read.operation);
        if element.generation.is_none() {
            element.generation = Some(generation);
            new_elements += 1;
        }
    }
    Ok(new_elements)
}
