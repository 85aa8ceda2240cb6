//! The rules of a game, and its outcome.

use std::fmt;

use super::general::{General, Group, Order};

/// Generals in a game, including the commander; the number of oral messages grows as a factorial.
pub const GENERALS_MAX: usize = 10;

/// The algorithm of the loyal generals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// OM(m): oral messages, which prove nothing about earlier senders.
    Oral,
    /// SM(m): signed messages.
    Signed,
}

/// The parameters of a game. Invariant: the numbers are possible, as [`Rules::new`] says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    generals: usize,
    traitors: usize,
    rounds: usize,
    algorithm: Algorithm,
}

/// An impossible number: its name, its value, and the allowed values.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} {given}: {allowed}")]
pub struct RulesError {
    name: &'static str,
    given: usize,
    allowed: String,
}

impl Rules {
    /// Creates the rules of a game; `rounds` is the m of OM(m) or SM(m), how often an order is
    /// passed on.
    ///
    /// # Errors
    /// Unless there are 2 to [`GENERALS_MAX`] generals, fewer traitors than generals, and at most
    /// `generals - 2` rounds: an order that was passed on m times has been through m + 1 generals,
    /// and another one must be left to receive it.
    pub fn new(
        generals: usize,
        traitors: usize,
        rounds: usize,
        algorithm: Algorithm,
    ) -> Result<Rules, RulesError> {
        let error = |name, given, allowed| Err(RulesError { name, given, allowed });
        if !(2..=GENERALS_MAX).contains(&generals) {
            return error("generals", generals, format!("2 to {GENERALS_MAX} are possible"));
        }
        if traitors >= generals {
            let allowed = format!(
                "0 to {} are possible among {generals} generals: somebody is loyal",
                generals - 1
            );
            return error("traitors", traitors, allowed);
        }
        if rounds > generals - 2 {
            let allowed = format!(
                "0 to {} are possible among {generals} generals: an order is passed on to somebody who has not had it",
                generals - 2
            );
            return error("rounds", rounds, allowed);
        }
        Ok(Rules { generals, traitors, rounds, algorithm })
    }

    /// The number of generals, the commander included.
    #[must_use]
    pub fn generals(&self) -> usize {
        self.generals
    }

    /// The number of traitors.
    #[must_use]
    pub fn traitors(&self) -> usize {
        self.traitors
    }

    /// The m of OM(m) or SM(m).
    #[must_use]
    pub fn rounds(&self) -> usize {
        self.rounds
    }

    /// The algorithm.
    #[must_use]
    pub fn algorithm(&self) -> Algorithm {
        self.algorithm
    }

    /// Whether the paper guarantees IC1 and IC2: theorem 1 for oral messages (more than 3m
    /// generals, at most m traitors), theorem 2 for signed ones (at most m traitors).
    #[must_use]
    pub fn is_promised(&self) -> bool {
        let enough = self.traitors <= self.rounds;
        match self.algorithm {
            Algorithm::Oral => enough && self.generals > 3 * self.rounds,
            Algorithm::Signed => enough,
        }
    }

    /// The number of messages of a game in which no message is missing or false.
    ///
    /// OM(m): n - 1 from the commander, and each level of the recursion multiplies by one general
    /// fewer. SM(m): n - 1 from the commander, and with m > 0 each lieutenant passes the one order
    /// on to the n - 2 others once, (n - 1)² in all.
    #[must_use]
    pub fn messages(&self) -> u64 {
        let others = self.generals as u64 - 1;
        match self.algorithm {
            Algorithm::Oral => (0..=self.rounds).map(|level| self.messages_at(level)).sum(),
            Algorithm::Signed if self.rounds == 0 => others,
            Algorithm::Signed => others * others,
        }
    }

    /// The number of OM's messages with orders that were passed on `level` times: (n - 1)(n -
    /// 2)...(n - 1 - level).
    #[must_use]
    pub fn messages_at(&self, level: usize) -> u64 {
        (0..=level).map(|step| (self.generals - 1 - step) as u64).product()
    }

    /// The commander's lieutenants.
    pub(super) fn lieutenants(&self) -> Group {
        Group::all(self.generals).without(Group::default().with(General::COMMANDER))
    }
}

impl fmt::Display for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self.algorithm {
            Algorithm::Oral => "OM",
            Algorithm::Signed => "SM",
        };
        write!(f, "{name}({}), ", self.rounds)?;
        let ending = if self.traitors == 1 { "" } else { "s" };
        write!(f, "{} generals, {} traitor{ending}", self.generals, self.traitors)
    }
}

/// The outcome of a game.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The traitors.
    pub traitors: Group,
    /// The commander's order; `None` if he is a traitor, who may have sent several.
    pub order: Option<Order>,
    /// The decision of each loyal lieutenant, by number.
    pub decisions: [Option<Order>; GENERALS_MAX],
    /// The number of messages sent.
    pub messages: u64,
}

impl Outcome {
    /// Whether IC1 holds: all loyal lieutenants do the same.
    #[must_use]
    pub fn agrees(&self) -> bool {
        let mut all = self.decisions.iter().flatten();
        let first = all.next();
        all.all(|order| Some(order) == first)
    }

    /// Whether IC2 holds: they do what a loyal commander ordered.
    #[must_use]
    pub fn obeys(&self) -> bool {
        self.order
            .is_none_or(|order| self.decisions.iter().flatten().all(|decided| *decided == order))
    }
}
