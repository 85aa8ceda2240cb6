//! The Byzantine generals problem, simulated: Lamport, Shostak and Pease, "The Byzantine Generals
//! Problem" (TOPLAS, 1982).
//!
//! A commander orders n - 1 lieutenants to attack or to retreat; some of the n are traitors,
//! unknown to the others. The loyal ones follow an algorithm, the traitors send anything. Two
//! conditions, together *interactive consistency* (section 1):
//!
//! - **IC1**: all loyal lieutenants obey the same order;
//! - **IC2**: if the commander is loyal, every loyal lieutenant obeys the order that he sends.
//!
//! | part | what | section |
//! |---|---|---|
//! | [`oral`] | OM(m), oral messages: more than 3m generals tolerate m traitors | 3 |
//! | [`signed`], [`signature`] | SM(m), signed messages: any number of generals tolerates m traitors | 4 |
//! | [`impossible`] | with oral messages, three generals cannot tolerate one traitor | 2 |
//! | [`plot`], [`Space`] | the traitors and their messages: random, or every possibility in turn | |
//! | [`every`] | all games of oral messages at once | |
//! | `story`, `transcript` | a readable account of a game, and its messages as data | |
//!
//! The paper's assumptions hold: messages arrive (A1), the receiver knows the sender (A2), a
//! missing message is detected (A3), and a loyal general's signature cannot be forged and every
//! general can verify it (A4). A missing message counts as *retreat*. A game is determined by its
//! [`Rules`] and its [`Plot`]: no clock, no threads.
//!
//! Left out: orders other than the two (the paper allows any set of values; two suffice for its
//! theorems and for what breaks), missing paths, that is, generals who cannot reach one another,
//! with p-regular graphs for oral messages and connected loyal generals for signed ones (section
//! 5), and what the paper says of building reliable systems from this (section 6): that is PBFT's
//! part here.

pub mod every;
mod general;
pub mod impossible;
pub mod oral;
pub mod plot;
mod rules;
pub mod signature;
pub mod signed;
mod space;
mod story;
mod transcript;

pub use general::{General, Group, Order};
pub use plot::Plot;
pub use rules::{Algorithm, GENERALS_MAX, Outcome, Rules, RulesError};
pub use space::Space;
pub use transcript::Message;

/// A game that can be played repeatedly with different plots.
pub struct Game {
    rules: Rules,
    council: oral::Council,
}

impl Game {
    /// Prepares the messages of a game.
    #[must_use]
    pub fn new(rules: Rules) -> Game {
        // SM has no fixed set of paths.
        let rounds = if rules.algorithm() == Algorithm::Oral { rules.rounds() } else { 0 };
        Game { rules, council: oral::Council::new(rules.generals(), rounds) }
    }

    /// Plays a game.
    pub fn play(&mut self, plot: Plot) -> Outcome {
        match self.rules.algorithm() {
            Algorithm::Oral => self.council.play(&self.rules, plot),
            Algorithm::Signed => signed::play(&self.rules, plot).0,
        }
    }

    /// Plays a game, and returns its messages too.
    pub fn record(&mut self, plot: Plot) -> (Outcome, Vec<Message>) {
        match self.rules.algorithm() {
            Algorithm::Oral => {
                let outcome = self.council.play(&self.rules, plot);
                let messages = transcript::oral(&self.council, &outcome);
                (outcome, messages)
            }
            Algorithm::Signed => {
                let (outcome, letters) = signed::play(&self.rules, plot);
                (outcome, transcript::signed(&letters))
            }
        }
    }

    /// Plays a game, and returns a readable account: the traitors, the messages, the decision of
    /// each loyal lieutenant, and whether IC1 and IC2 hold.
    pub fn tell(&mut self, plot: Plot) -> String {
        match self.rules.algorithm() {
            Algorithm::Oral => {
                let outcome = self.council.play(&self.rules, plot);
                story::oral(&self.rules, &self.council, &outcome)
            }
            Algorithm::Signed => {
                let (outcome, letters) = signed::play(&self.rules, plot);
                story::signed(&self.rules, &letters, &outcome)
            }
        }
    }
}

#[cfg(test)]
mod tests;
