//! Finds a short cycle, because few transactions are easier to understand than many.

use std::collections::VecDeque;

use super::rows::Rows;

/// How many moments are tried as the start of a cycle.
const STARTS_MAX: usize = 1000;

/// How many moments all the searches together may look at.
const LOOKS_MAX: usize = 10_000_000;

/// The cycle with the fewest transactions that was found through one of the moments `left`, each of
/// which lies on one or between two.
///
/// `weight` is 1 for a transaction's moment and 0 for a helper. Helpers that stand for time reach
/// everything later, so the searches are bounded, and a long cycle may be returned where a short
/// one was too far to be found.
pub(super) fn shortest(
    moments: u32,
    edges: &[(u32, u32)],
    left: &[u32],
    weight: impl Fn(u32) -> u32,
) -> Vec<u32> {
    let mut among = vec![false; moments as usize];
    left.iter().for_each(|moment| among[*moment as usize] = true);
    let out = Rows::new(
        moments as usize,
        edges.iter().copied().filter(|(from, to)| among[*from as usize] && among[*to as usize]),
    );
    let mut search = Search {
        out,
        met: vec![0; moments as usize],
        parent: vec![0; moments as usize],
        number: 0,
        looks: 0,
    };
    let mut best: Option<(u32, Vec<u32>)> = None;
    let starts = left.iter().copied().filter(|moment| weight(*moment) > 0);
    for start in starts.take(STARTS_MAX) {
        let most = best.as_ref().map_or(u32::MAX, |(length, _)| *length);
        if let Some(found) = search.from(start, most, &weight) {
            best = Some(found);
        }
        if best.as_ref().is_some_and(|(length, _)| *length <= 2)
            || search.looks > LOOKS_MAX && best.is_some()
        {
            break;
        }
    }
    best.map(|(_, cycle)| cycle).unwrap_or_default()
}

struct Search {
    out: Rows<u32>,
    met: Vec<u32>,
    parent: Vec<u32>,
    number: u32,
    looks: usize,
}

impl Search {
    /// A cycle through `start` of less weight than `most`.
    fn from(
        &mut self,
        start: u32,
        most: u32,
        weight: &impl Fn(u32) -> u32,
    ) -> Option<(u32, Vec<u32>)> {
        self.number += 1;
        let mut queue = VecDeque::from([(start, weight(start))]);
        while let Some((moment, length)) = queue.pop_front() {
            self.looks += 1;
            if length >= most {
                continue;
            }
            for &later in self.out.row(moment) {
                if later == start {
                    let mut cycle = vec![moment];
                    let mut at = moment;
                    while at != start {
                        at = self.parent[at as usize];
                        cycle.push(at);
                    }
                    cycle.reverse();
                    return Some((length, cycle));
                }
                if self.met[later as usize] == self.number {
                    continue;
                }
                self.met[later as usize] = self.number;
                self.parent[later as usize] = moment;
                match weight(later) {
                    0 => queue.push_front((later, length)),
                    more => queue.push_back((later, length + more)),
                }
            }
        }
        None
    }
}
