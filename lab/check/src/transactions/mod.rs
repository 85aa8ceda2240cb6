//! Isolation levels of transactions over many keys, and the anomalies that violate them.
//!
//! It checks the levels of [`Level::TRANSACTIONS`], which are defined there. All of them require an
//! order that explains the reads, and such an order exists exactly if the required precedences have
//! no cycle. The modules:
//! - `facts` (with `written`): what the replies prove; `precedence`: the resulting precedences at a
//!   level
//! - `explore`: judges one level, with every explanation of the reads
//! - `weak` (with `causes`): read committed, read atomic and causal, which need no search
//! - `search` (with `timely`, `schedule`, `order` and `short_cycle`): snapshot isolation and
//!   serializability, for which the order of writes may have to be searched
//! - `piece`: the smallest part that still violates a level; `relations` and `anomaly`: its cycle
//!   and name; `words`, `contradiction`, `phrases` and `brief`: its explanation
//! - `uncommitted`: read uncommitted; `single`: transactions of one access
//! - `bank` (with `reach`, `ledger` and `timeouts`): accounts, whose transfers contain no reads
//!
//! A list-append history contains its order of writes, so only unread appends need a search.
//! Transactions name the items that they touch; predicates are left out.

pub(crate) mod anomaly;
pub(crate) mod bank;
mod brief;
mod causes;
mod contradiction;
mod explore;
mod facts;
mod ledger;
mod order;
mod pairs;
mod phrases;
mod piece;
mod precedence;
mod reach;
mod relations;
mod rows;
mod schedule;
mod search;
mod short_cycle;
pub(crate) mod single;
mod timely;
mod timeouts;
pub(crate) mod uncommitted;
mod weak;
mod words;
mod written;

use crate::budget::Budget;
use crate::explain::sentence;
pub use crate::history::is_transactional;
use crate::history::{Clock, History};
use crate::verdict::{Evidence, Exhausted, Level, Limit, Verdict, Witness};

pub use anomaly::Anomaly;
use anomaly::{Contradiction, FactsError};
pub use brief::{branch, brief, next};
use explore::{Outcome, breaks, breaks_with, explore};
use facts::{Chosen, Facts, Snapshots};
use piece::Piece;
pub use words::step;

/// The name of the algorithm in reports.
pub const ALGORITHM: &str = "dependencies";

/// Judges strong session snapshot isolation (Daudjee and Salem 2006): snapshot isolation in which a
/// transaction takes its snapshot after the previous transaction of its process has committed.
pub(crate) fn session_snapshot_isolation(history: &History, budget: &Budget<'_>) -> Verdict {
    let mut judge = Judge::new(history, budget);
    if let Ok(facts) = &mut judge.facts {
        facts.snapshots = Snapshots::FollowSession;
    }
    judge.level(Level::SnapshotIsolation)
}

/// Checks the levels of one history of transactions, one by one.
///
/// ```
/// use synod_check::{budget::Budget, formats, transactions::Judge, verdict::Level};
///
/// let text = r#"
/// {"process":0,"f":"txn","value":[["r","x",null],["w","y",1]],"start":0,"end":9}
/// {"process":1,"f":"txn","value":[["r","y",null],["w","x",1]],"start":0,"end":9}
/// "#;
/// let history = formats::read_all(text.as_bytes(), "skew", &formats::Options::default()).unwrap().remove(0);
/// let mut judge = Judge::new(&history, &Budget::default());
/// assert_eq!(judge.level(Level::Serializable).decided(), Some(false));
/// assert_eq!(judge.level(Level::SnapshotIsolation).decided(), Some(true));
/// ```
pub struct Judge<'a, 'b> {
    history: &'a History,
    budget: Budget<'b>,
    facts: Result<Facts, FactsError>,
    /// Pieces that broke some level, and so may break the next.
    pieces: Vec<Piece>,
}

impl<'a, 'b> Judge<'a, 'b> {
    /// Goes through the history once.
    pub fn new(history: &'a History, budget: &Budget<'b>) -> Judge<'a, 'b> {
        let facts = Facts::of(history, &Chosen::default());
        Judge { history, budget: *budget, facts, pieces: Vec::new() }
    }

    /// The verdict on one of [`Level::TRANSACTIONS`].
    pub fn level(&mut self, level: Level) -> Verdict {
        if level == Level::Linearizable && self.history.clock == Clock::PerProcess {
            let progress =
                "the history records no real time, only the order inside each process".to_string();
            return Verdict::Unknown(Exhausted { limit: Limit::NoSharedClock, progress });
        }
        match &self.facts {
            Err(FactsError::Contradiction(found)) => {
                return Verdict::Violated(self.contradiction(found));
            }
            Err(FactsError::Unclear(why)) => {
                let limit = Limit::AmbiguousReads;
                return Verdict::Unknown(Exhausted { limit, progress: (*why).to_string() });
            }
            Ok(Facts { unrepeatable: Some(found), .. }) if level != Level::ReadCommitted => {
                return Verdict::Violated(self.contradiction(found));
            }
            Ok(_) => {}
        }
        if let Some(piece) = self.pieces.iter().find(|piece| breaks(&piece.history, level)) {
            let again = Piece::of(self.history, &piece.origin);
            return Verdict::Violated(self.evidence(again, level));
        }
        let Ok(facts) = &self.facts else { return Verdict::holds() };
        match explore(self.history, facts, level, &self.budget) {
            Outcome::Holds(order) => Verdict::Holds(Witness { order }),
            Outcome::Unknown(exhausted) => Verdict::Unknown(exhausted),
            Outcome::Violated(positions) => {
                let piece = Piece::of(self.history, &positions);
                Verdict::Violated(self.evidence(piece, level))
            }
        }
    }

    fn contradiction(&self, found: &Contradiction) -> Evidence {
        let reason = contradiction::describe(self.history, found);
        let mut operations = found.operations.clone();
        operations.sort_unstable();
        Evidence { operations, cycle: Vec::new(), reason, key: Some(found.key), sufficient: true }
    }

    /// A piece that breaks the level, cut down and put into words.
    fn evidence(&mut self, piece: Piece, level: Level) -> Evidence {
        let snapshots = self.facts.as_ref().map_or(Snapshots::AnyAge, |facts| facts.snapshots);
        let mut violates = |part: &History| breaks_with(part, level, snapshots);
        let sufficient = violates(&piece.history);
        let piece = if sufficient { piece.smallest(&mut violates) } else { piece };
        let told = |found: &Contradiction| {
            let operations: Vec<u32> =
                found.operations.iter().map(|i| piece.origin[*i as usize]).collect();
            let found = Contradiction {
                operations,
                key: piece.keys[found.key.0 as usize],
                ..found.clone()
            };
            self.contradiction(&found).reason
        };
        let mut cycle = Vec::new();
        let reason = match Facts::of(&piece.history, &Chosen::default()) {
            Err(FactsError::Contradiction(found)) => Some(told(&found)),
            Ok(Facts { unrepeatable: Some(found), .. }) if level != Level::ReadCommitted => {
                Some(told(&found))
            }
            Ok(facts) => {
                let facts = Facts { snapshots, ..facts };
                relations::describe(&piece, self.history, &facts, level).map(|(reason, edges)| {
                    cycle = edges;
                    reason
                })
            }
            Err(FactsError::Unclear(_)) => None,
        };
        let reason = reason.unwrap_or_else(|| sentence::no_order(self.history, &piece.origin));
        let operations = piece.origin.clone();
        if sufficient {
            self.pieces.push(piece);
        }
        Evidence { operations, cycle, reason, key: None, sufficient }
    }
}
