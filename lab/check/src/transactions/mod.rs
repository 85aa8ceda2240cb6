//! Isolation levels of transactions over many keys, and the anomalies that violate them.
//!
//! The levels are those of [`Property::TRANSACTIONS`], and are defined there. Each requires an
//! order that explains the reads. The replies force some transactions before others, and the order
//! exists exactly if those precedences have no cycle (Adya, Liskov and O'Neil 2000). For example,
//! T1 reads x=nil and writes y, while T2 reads y=nil and writes x. Each missed the other's write,
//! so each must come first, and the history is not serializable.
//!
//! A read of a list shows the order of its appends, so only unread appends have an unknown order.
//! For registers, the order of writes may need a search. Transactions name the keys that they
//! access; there are no predicates.
//!
//! A *dependency* orders two transactions: the second read the first's write (`Why::ReadsFrom`), or
//! overwrote it (`Why::WriteOrder`). In an *anti-dependency* (`Why::Overwrites`), the first read a
//! key and missed the second's write of it. Each edge of a cycle is a [`step`]. The *version order*
//! is the order of the writes of a key, its *versions*. A *helper* is a node that only stands for a
//! bundle of edges. A node's *place* is its index in a topological order. A read is *ambiguous* if
//! it may have seen several writes. A *bank* is a history of transfers between accounts, and of
//! reads of all balances.
//!
//! [`Judge`] takes these steps:
//! 1. `extract` (with `written`) derives the `facts`: which write each read saw.
//! 2. `explore` judges one level, with each possible writer of a value that was read and that
//!    several transactions wrote:
//!    - `weak` (with `atomic` and `causes`) decides read committed, read atomic and causal
//!      consistency without a search;
//!    - `search` (with `timely`, `precedence`, `schedule`, `faults` and `solver`) decides snapshot
//!      isolation, serializability and the stronger levels.
//! 3. `piece` reduces a violation to a *piece*: a few transactions that still violate the level.
//! 4. `relations` and `telling_cycle` find the cycle among those, and `anomaly` names it.
//! 5. `words`, `contradiction` and `phrases` write the sentence, and `brief` the summary.
//!
//! Three cases have their own modules: read uncommitted (`uncommitted`), transactions of one access
//! (`single`), and banks, whose transfers do not say what they read (`bank`).

pub(crate) mod anomaly;
mod atomic;
mod candidates;
mod causes;
mod contradiction;
mod edges;
mod explore;
mod extract;
mod facts;
mod faults;
mod matrix;
mod order;
mod phrases;
mod piece;
mod precedence;
mod relations;
mod rows;
mod schedule;
mod search;
mod sequence;
mod short_cycle;
mod solver;
mod telling_cycle;
mod timely;
mod topological;
pub(crate) mod uncommitted;
mod weak;
mod words;
mod written;

use std::sync::Arc;

use crate::budget::Budget;
use crate::describe::sentence;
use crate::history::{Clock, History};
use crate::model::specification::{Respects, confirm};
use crate::verdict::{Edge, Evidence, Exhausted, Limit, Property, Verdict, Witness};

pub(crate) use anomaly::Anomaly;
use anomaly::{Contradiction, FactsError};
use explore::{Outcome, explore, violates, violates_with};
use extract::facts_of;
use facts::{Facts, Snapshots};
use piece::Piece;
pub(crate) use words::step;

/// The name of the algorithm in reports.
pub(crate) const ALGORITHM: &str = "dependencies";

/// Judges strong session snapshot isolation (Daudjee and Salem 2006): snapshot isolation in which a
/// transaction takes its snapshot after the previous transaction of its process has committed.
pub(crate) fn session_snapshot_isolation(history: &History, budget: &Budget<'_>) -> Verdict {
    let facts =
        facts_of(history).map(|facts| Facts { snapshots: Snapshots::FollowSession, ..facts });
    let mut judge = Judge { history, budget: *budget, facts: Arc::new(facts), pieces: Vec::new() };
    judge.level(Property::SnapshotIsolation)
}

/// Checks the levels of one history of transactions, one by one.
#[derive(Clone)]
pub(crate) struct Judge<'a, 'b> {
    history: &'a History,
    /// The budget of each level.
    pub(crate) budget: Budget<'b>,
    /// The write that each read saw, or the reason why that cannot be determined.
    facts: Arc<Result<Facts, FactsError>>,
    /// Small parts of the history that violated the levels judged so far.
    pieces: Vec<Piece>,
}

impl<'a, 'b> Judge<'a, 'b> {
    /// Finds the write that each read saw, which all levels need.
    pub(crate) fn new(history: &'a History, budget: &Budget<'b>) -> Judge<'a, 'b> {
        let facts = Arc::new(facts_of(history));
        Judge { history, budget: *budget, facts, pieces: Vec::new() }
    }

    /// The verdict on one of [`Property::TRANSACTIONS`].
    pub(crate) fn level(&mut self, level: Property) -> Verdict {
        // Of the levels of transactions, only this one depends on real time.
        if level == Property::Linearizable && self.history.clock == Clock::PerProcess {
            let progress =
                "the history records no real time, only the order inside each process".to_string();
            return Verdict::Unknown(Exhausted { limit: Limit::NoSharedClock, progress });
        }
        let facts = match &*self.facts {
            Ok(facts) => facts,
            // No write explains some read, which violates every level.
            Err(FactsError::Contradiction(found)) => {
                return Verdict::Violated(self.evidence_of_contradiction(found));
            }
            Err(FactsError::Unclear(why)) => {
                let limit = Limit::AmbiguousReads;
                return Verdict::Unknown(Exhausted { limit, progress: (*why).to_string() });
            }
        };
        // A transaction that read one key twice and saw two writes violates every level but read
        // committed. `explore` does not look for such reads.
        if let Some(found) = facts.unrepeatable_read_at(level) {
            return Verdict::Violated(self.evidence_of_contradiction(found));
        }

        // One anomaly often violates several levels, and a piece is judged much faster than the
        // whole history. `violates` knows only plain snapshot isolation. That suffices, because
        // `session_snapshot_isolation` judges only one level, and so has no earlier pieces.
        if let Some(known) =
            self.pieces.iter().find(|piece| violates(&piece.history, level, &self.budget))
        {
            // `origin` has the positions of the piece's transactions in the history. A new piece is
            // built from them, because this level may need fewer, and the known piece is kept.
            let piece = Piece::of(self.history, &known.origin);
            return Verdict::Violated(self.evidence_of_piece(piece, level));
        }
        match explore(self.history, facts, level, &self.budget) {
            Outcome::Holds(order) => self.confirmed(level, Verdict::Holds(Witness { order })),
            Outcome::Unknown(exhausted) => Verdict::Unknown(exhausted),
            Outcome::Violated(positions) => {
                let piece = Piece::of(self.history, &positions);
                Verdict::Violated(self.evidence_of_piece(piece, level))
            }
        }
    }

    /// Replays the order of a level at which transactions appear to run one after another.
    fn confirmed(&self, level: Property, verdict: Verdict) -> Verdict {
        let respects = match level {
            Property::Linearizable => Respects::RealTime,
            Property::Sequential => Respects::Sessions,
            Property::Serializable => Respects::Nothing,
            _ => return verdict,
        };
        let all: Vec<u32> = (0..self.history.operations.len() as u32).collect();
        confirm(self.history, &all, respects, verdict)
    }

    /// The evidence for a *contradiction*: reads of one key that are wrong without any cycle, such
    /// as a read of a value that nobody wrote. It has few transactions, and needs no reduction.
    fn evidence_of_contradiction(&self, found: &Contradiction) -> Evidence {
        let reason = contradiction::describe(self.history, found);
        let mut operations = found.operations.clone();
        operations.sort_unstable();
        Evidence { operations, cycle: Vec::new(), reason, key: Some(found.key), sufficient: true }
    }

    /// Removes from a piece the transactions that its violation does not need, explains the rest,
    /// and keeps it for later levels.
    fn evidence_of_piece(&mut self, piece: Piece, level: Property) -> Evidence {
        // The default is never used: without facts, `level` returns before it builds a piece.
        let snapshots = (*self.facts).as_ref().map_or(Snapshots::AnyAge, |facts| facts.snapshots);
        let mut violates_level =
            |part: &History| violates_with(part, level, snapshots, &self.budget);
        // The violation is proved already, but the piece may not show it alone, or not within the
        // small budget of `violates_with`. A reduction could then not tell which transactions are
        // needed, so the piece is reported as it is.
        let sufficient = violates_level(&piece.history);
        let piece = if sufficient { piece.smallest(&mut violates_level) } else { piece };

        let (reason, cycle) = match self.explain(&piece, level, snapshots) {
            Some(explanation) => explanation,
            None => (sentence::no_order(self.history, &piece.origin), Vec::new()),
        };
        let operations = piece.origin.clone();
        // Only a piece that shows its violation alone can stand in for the whole history later.
        if sufficient {
            self.pieces.push(piece);
        }
        // Unlike a contradiction, a piece may span several keys.
        Evidence { operations, cycle, reason, key: None, sufficient }
    }

    /// The sentence that names the anomaly in a piece, and its cycle, which is empty if the anomaly
    /// needs none. Returns `None` if no anomaly can be named.
    fn explain(
        &self,
        piece: &Piece,
        level: Property,
        snapshots: Snapshots,
    ) -> Option<(String, Vec<Edge>)> {
        // The same steps as in `level`: reads that are wrong by themselves need no cycle, so they
        // come first.
        let facts = match facts_of(&piece.history) {
            Ok(facts) => Facts { snapshots, ..facts },
            Err(FactsError::Contradiction(found)) => {
                return Some((self.describe_in_whole(piece, &found), Vec::new()));
            }
            Err(FactsError::Unclear(_)) => return None,
        };
        if let Some(found) = facts.unrepeatable_read_at(level) {
            return Some((self.describe_in_whole(piece, found), Vec::new()));
        }
        telling_cycle::describe(piece, self.history, &facts, level, &self.budget)
    }

    /// Describes a contradiction within a piece by the operations of the whole history, because a
    /// piece omits from its reads the values whose writers it does not contain.
    fn describe_in_whole(&self, piece: &Piece, found: &Contradiction) -> String {
        let in_whole = Contradiction {
            anomaly: found.anomaly,
            operations: found.operations.iter().map(|&i| piece.origin[i as usize]).collect(),
            key: piece.keys[found.key.0 as usize],
        };
        contradiction::describe(self.history, &in_whole)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::Reader;

    /// Read atomic tries the other writer of an ambiguous read, also if the reader saw the
    /// conflicting transaction only in the middle of a list.
    #[test]
    fn a_reader_of_a_list_is_part_of_the_proof() {
        // Process 5 saw process 2, so its x=2 cannot be that of process 1, but that of process 0.
        let text = r#"
{"process":0,"f":"txn","value":[["w","x",2]],"start":0,"end":1}
{"process":1,"f":"txn","value":[["w","x",2],["w","y",1]],"start":2,"end":3}
{"process":2,"f":"txn","value":[["r","y",1],["w","x",1],["append","l",1]],"start":4,"end":5}
{"process":3,"f":"txn","value":[["append","l",2]],"start":6,"end":7}
{"process":4,"f":"txn","value":[["r","l",[1,2]]],"start":8,"end":9}
{"process":5,"f":"txn","value":[["r","l",[1,2]],["r","x",2]],"start":10,"end":11}
"#;
        let histories = Reader::default().read_all(text.as_bytes(), "mixed").expect("a history");
        let mut judge = Judge::new(&histories[0], &Budget::default());
        assert_eq!(judge.level(Property::Serializable).decided(), Some(true));
        assert_eq!(judge.level(Property::ReadAtomic).decided(), Some(true));
    }

    /// A history of concurrent transactions, each given by its accesses and its other fields.
    fn concurrent(transactions: &[String]) -> History {
        let line = |(process, fields): (usize, &String)| {
            format!(r#"{{"process":{process},"f":"txn","start":0,"value":{fields}}}"#) + "\n"
        };
        let text: String = transactions.iter().enumerate().map(line).collect();
        Reader::default().read_all(text.as_bytes(), "concurrent").expect("a history").remove(0)
    }

    /// The piece of this cycle is the whole history, and is long enough for `timely`.
    #[test]
    fn a_long_cycle_is_not_serializable() {
        let link = |key: u32| format!(r#"[["r",{key},null],["w",{},1]],"end":9"#, (key + 1) % 40);
        let history = concurrent(&(0..40).map(link).collect::<Vec<_>>());
        let mut judge = Judge::new(&history, &Budget::default());
        assert_eq!(judge.level(Property::Serializable).decided(), Some(false));
        assert_eq!(judge.level(Property::SnapshotIsolation).decided(), Some(true));
    }

    /// Asserts that all levels hold if `expected` is `None`, and else that all give this reason.
    fn assert_reason(transactions: &[String], expected: Option<&str>) {
        let history = concurrent(transactions);
        for level in Property::TRANSACTIONS {
            match (Judge::new(&history, &Budget::default()).level(level), expected) {
                (Verdict::Holds(_), None) => {}
                (Verdict::Violated(found), Some(end)) if found.reason.ends_with(end) => {}
                (verdict, _) => panic!("{transactions:?}, {level:?}: {verdict:?}"),
            }
        }
    }

    #[test]
    fn a_list_shows_the_appends_of_a_transaction_together_and_in_order() {
        let split = Some("puts process 1's append of 4 to x between them: dirty write (G0)");
        let without_1 = Some("1 does not come before 2: incompatible order");
        let without_2 = Some("2 does not come before 3: incompatible order");
        let other = r#"[["append","x",4]],"end":9"#.to_string();
        let cases = [
            ("[1,2,3,4]", None),
            ("[4,1,2,3]", None),
            ("[4]", None),
            ("[1,4]", split),
            ("[1,2,4]", split),
            ("[2,4]", without_1),
            ("[2,1,3]", without_1),
            ("[1,3]", without_2),
            ("[3]", without_2),
        ];
        // Without an end, the outcome of the writer is unknown.
        for end in [r#","end":9"#, ""] {
            for (list, expected) in cases {
                let writer =
                    format!(r#"[["append","x",1],["append","x",2],["append","x",3]]{end}"#);
                let reader = format!(r#"[["r","x",{list}]],"end":9"#);
                assert_reason(&[writer, other.clone(), reader], expected);
            }
        }
        // The writer reads the list itself, between its appends.
        for (list, expected) in
            [("[1]", None), ("[4,1]", None), ("[1,4]", split), ("[2]", without_1)]
        {
            let writer = format!(r#"[["append","x",1],["r","x",{list}],["append","x",2]],"end":9"#);
            assert_reason(&[writer, other.clone()], expected);
        }
    }
}
