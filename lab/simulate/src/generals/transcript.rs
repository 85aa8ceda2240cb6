//! The messages of one game as data, for diagrams.

use super::general::{General, Order};
use super::oral::Council;
use super::rules::Outcome;
use super::signed::Letter;

/// A message of a game.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message {
    /// The sender.
    pub from: General,
    /// The receiver.
    pub to: General,
    /// The order that it contains.
    pub order: Order,
    /// Whether a lieutenant passes on the opposite of what he heard. Signatures make that
    /// impossible.
    pub is_lie: bool,
}

/// The oral messages of the council's latest game, in the order in which they were sent.
pub(super) fn oral(council: &Council, outcome: &Outcome) -> Vec<Message> {
    let mut messages = Vec::new();
    for (number, path) in council.paths.iter().enumerate() {
        let truth = council.truth(number, outcome.order.unwrap_or(Order::Retreat));
        for to in council.listeners(number).iter() {
            let Some(order) = council.heard[number][to.place()] else { continue };
            let is_lie = path.speaker != General::COMMANDER && order != truth;
            messages.push(Message { from: path.speaker, to, order, is_lie });
        }
    }
    messages
}

/// The signed messages of a game, in the order in which they were sent.
pub(super) fn signed(letters: &[Letter]) -> Vec<Message> {
    let message = |letter: &Letter| Message {
        from: letter.from,
        to: letter.to,
        order: letter.signed.order(),
        is_lie: false,
    };
    letters.iter().map(message).collect()
}
