//! Grow-only sets: reads of all members are ordered by inclusion, and an element belongs before the
//! first read with it.
//!
//! One block in the sense of [`super::blocks`]: adds and reads in turns. Left to the search:
//! removals, an element added twice, and adds that reply whether the element was new.

use hashbrown::HashMap;

use super::blocks::{Member, Placement};
use crate::containers::Impossible;
use crate::history::{Call, History, Outcome, Reply, Value};
use crate::sort;

/// Places the operations of one set.
pub(super) fn place(history: &History, part: &[u32]) -> Placement {
    // Who added each element, the rank of the first read that shows it, and the last such read.
    let mut added: HashMap<Value, (u32, Option<u32>, Option<u32>), foldhash::fast::FixedState> =
        HashMap::default();
    let mut reads: Vec<(&[Value], u32)> = Vec::new();
    for &i in part {
        let operation = &history.operations[i as usize];
        match (&operation.call, &operation.outcome) {
            (_, Outcome::Failed) => {}
            (Call::Read, Outcome::Ok(Reply::Values(members))) => reads.push((members, i)),
            (Call::Read, _) => {}
            (Call::Add(_), Outcome::Ok(Reply::Flag(_))) => {
                return Placement::Declined("adds say whether the element was new");
            }
            (Call::Add(value), _) => {
                if added.insert(*value, (i, None, None)).is_some() {
                    return Placement::Declined("an element was added twice");
                }
            }
            _ => return Placement::Declined("not only adds and reads"),
        }
    }
    sort::by_key(&mut reads, |(members, _)| members.len() as i64);
    let mut placed = Vec::with_capacity(part.len());
    let (mut shown, mut rank, mut last) = (0usize, 0u32, None);
    for &(members, read) in &reads {
        let fresh = rank + 1;
        let mut new = 0;
        for value in members {
            let Some((_, first, last_read)) = added.get_mut(value) else {
                return Placement::Impossible(Impossible::among(vec![read]));
            };
            // A duplicate would otherwise make up for a missing element in the count below.
            if last_read.replace(read) == Some(read) {
                return Placement::Impossible(Impossible::among(vec![read]));
            }
            if first.is_none() {
                *first = Some(fresh);
                new += 1;
            }
        }
        if new > 0 {
            rank = fresh;
        }
        shown += new;
        if shown != members.len() {
            return Placement::Impossible(Impossible::among(
                last.into_iter().chain([read]).collect(),
            ));
        }
        last = Some(read);
        placed.push(Member { operation: read, block: 0, position: 2 * rank + 1 });
    }
    for &(operation, first, _) in added.values() {
        match first {
            Some(rank) => placed.push(Member { operation, block: 0, position: 2 * rank }),
            None if history.operations[operation as usize].is_unknown() => {}
            None => placed.push(Member { operation, block: 0, position: 2 * rank + 2 }),
        }
    }
    Placement::Blocks { members: placed, blocks: 1 }
}
