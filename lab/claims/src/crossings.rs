//! Evidence that a partition took effect: no value crosses it while it lasts.
//!
//! An experiment whose fault is silently missing would report the results of a healthy cluster.
//! This check uses only what the clients saw, so it is the same for simulated and real members of
//! every protocol.

use std::collections::BTreeMap;
use std::ops::Range;

use synod_core::{NodeId, Time};
use synod_store_sim::store::{Answer, Ask, Ended, Record, Said};

/// The number of reads that returned a value which was written on another side, with both the
/// write's start and the read's end within `during`. Every write must have a value of its own.
pub(crate) fn count<Side: PartialEq>(
    records: &[Record],
    during: &Range<Time>,
    side_of: impl Fn(NodeId) -> Side,
) -> usize {
    let mut written_at = BTreeMap::new();
    for record in records {
        if let Ask::Put { value, .. } = record.ask
            && during.contains(&record.invoked)
        {
            written_at.insert(value, record.node);
        }
    }
    let has_crossed = |record: &&Record| {
        let Ended::Said(Said { answer: Answer::Read(Some(pair)), .. }) = record.ended else {
            return false;
        };
        let Some(origin) = written_at.get(&pair.value) else { return false };
        during.contains(&record.completed) && side_of(*origin) != side_of(record.node)
    };
    records.iter().filter(has_crossed).count()
}

/// A time during which one replica was cut off from the others.
pub(crate) struct Isolation {
    pub(crate) alone: NodeId,
    pub(crate) during: Range<Time>,
}

/// The number of reads that crossed any of these cuts.
pub(crate) fn count_all(records: &[Record], isolations: &[Isolation]) -> usize {
    isolations.iter().map(|cut| count(records, &cut.during, |node| node == cut.alone)).sum()
}

#[cfg(test)]
mod tests {
    use synod_store_sim::store::Pair;

    use super::*;

    fn record(node: u64, ask: Ask, answer: Answer, at: u64) -> Record {
        let ended = Ended::Said(Said { revision: 0, answer });
        Record {
            process: 0,
            node: NodeId(node),
            ask,
            ended,
            invoked: Time(at),
            completed: Time(at + 1),
            floor: 0,
        }
    }

    fn read(node: u64, value: u64, at: u64) -> Record {
        let pair = Pair { value, create: 0, modified: 0, version: 0, lease: 0 };
        record(node, Ask::Get { key: 0 }, Answer::Read(Some(pair)), at)
    }

    #[test]
    fn only_a_value_from_the_other_side_during_the_cut_counts() {
        let write = |value, at| record(1, Ask::Put { key: 0, value, lease: 0 }, Answer::Done, at);
        let crossings = |read: Record| {
            let cut = Isolation { alone: NodeId(3), during: Time(100)..Time(200) };
            count_all(&[write(7, 50), write(8, 110), read], &[cut])
        };
        assert_eq!(crossings(read(3, 8, 150)), 1);
        assert_eq!(crossings(read(2, 8, 150)), 0, "the same side");
        assert_eq!(crossings(read(3, 7, 150)), 0, "written before the cut");
        assert_eq!(crossings(read(3, 8, 250)), 0, "read after the healing");
    }
}
