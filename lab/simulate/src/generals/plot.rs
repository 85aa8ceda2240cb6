//! The traitors' behaviour: random, or one of all possibilities.
//!
//! Random: in half of the games with a traitor the commander is one; the others are drawn evenly.
//! Each traitor has a strategy, in half of the games the same for all (a conspiracy): he says
//! anything or nothing, tells one half of the generals this and the other half that, says the
//! opposite to all or to some, or is silent. For signatures see [`signed`](super::signed).
//!
//! Enumerated ([`Space`](super::Space)): every choice of traitors, both orders of a loyal
//! commander, and every combination of messages to loyal generals. Silence is not a separate
//! choice, because it counts as retreat; nor are messages among traitors, because no loyal general
//! depends on them.

use synod_core::Rng;

use super::general::{General, Group, Order};
use super::rules::{GENERALS_MAX, Rules};

/// The traitors of a game, a loyal commander's order, and everything that the traitors send.
#[derive(Clone, Debug)]
pub struct Plot {
    traitors: Group,
    order: Order,
    will: Will,
}

#[derive(Clone, Debug)]
enum Will {
    /// Each general's strategy, and a generator for the rest.
    Drawn { rng: Rng, manners: [Manner; GENERALS_MAX] },
    /// A number in mixed radix, with a digit for each choice.
    Numbered(u64),
}

/// A traitor's strategy with oral messages.
#[derive(Clone, Copy, Debug)]
enum Manner {
    /// Attack, retreat or nothing, chosen each time.
    Any,
    /// Attack to these, retreat to the others.
    Split(Group),
    /// The opposite of the truth to these, the truth to the others.
    Contrary(Group),
    /// Nothing.
    Silent,
}

impl Manner {
    fn draw(rng: &mut Rng) -> Manner {
        let some = Group(rng.below(1 << GENERALS_MAX) as u16);
        match rng.below(8) {
            0 | 1 => Manner::Any,
            2..5 => Manner::Split(some),
            5 => Manner::Contrary(some),
            6 => Manner::Contrary(Group::all(GENERALS_MAX)),
            _ => Manner::Silent,
        }
    }
}

impl Plot {
    /// The random plot of a seed.
    #[must_use]
    pub fn drawn(rules: &Rules, seed: u64) -> Plot {
        let mut rng = Rng::new(seed);
        let mut traitors = Group::default();
        if rules.traitors() > 0 && rng.chance(0.5) {
            traitors = traitors.with(General::COMMANDER);
        }
        while traitors.len() < rules.traitors() {
            traitors = traitors.with(General(rng.between(1, rules.generals() as u64 - 1) as u8));
        }
        let order = Order::ALL[rng.below(2) as usize];
        let shared = rng.chance(0.5).then(|| Manner::draw(&mut rng));
        let manners = std::array::from_fn(|_| shared.unwrap_or_else(|| Manner::draw(&mut rng)));
        Plot { traitors, order, will: Will::Drawn { rng, manners } }
    }

    /// One of all plots with these traitors and this order: each digit of the number is a choice.
    pub(super) fn numbered(traitors: Group, order: Order, number: u64) -> Plot {
        Plot { traitors, order, will: Will::Numbered(number) }
    }

    /// The traitors.
    pub(super) fn traitors(&self) -> Group {
        self.traitors
    }

    /// The order of a loyal commander.
    pub(super) fn order(&self) -> Order {
        self.order
    }

    /// What a traitor says to `listener`, where a loyal general would say `truth`.
    pub(super) fn say(
        &mut self,
        speaker: General,
        listener: General,
        truth: Order,
    ) -> Option<Order> {
        let is_to_traitor = self.traitors.contains(listener);
        match &mut self.will {
            Will::Numbered(_) if is_to_traitor => Some(truth),
            Will::Numbered(left) => Some(Order::ALL[digit(left, 2) as usize]),
            Will::Drawn { rng, manners } => match manners[speaker.place()] {
                Manner::Any => {
                    [None, Some(Order::Retreat), Some(Order::Attack)][rng.below(3) as usize]
                }
                Manner::Split(these) => Some(Order::ALL[usize::from(these.contains(listener))]),
                Manner::Contrary(these) if these.contains(listener) => Some(truth.other()),
                Manner::Contrary(_) => Some(truth),
                Manner::Silent => None,
            },
        }
    }

    /// One of `possibilities` choices.
    pub(super) fn choose(&mut self, possibilities: u64) -> u64 {
        match &mut self.will {
            Will::Numbered(left) => digit(left, possibilities),
            Will::Drawn { rng, .. } => rng.below(possibilities),
        }
    }

    /// The generator for choices that are not enumerated.
    pub(super) fn chance(&mut self) -> Option<&mut Rng> {
        match &mut self.will {
            Will::Numbered(_) => None,
            Will::Drawn { rng, .. } => Some(rng),
        }
    }
}

/// The lowest digit of a number, which is divided by the radix.
fn digit(left: &mut u64, radix: u64) -> u64 {
    let digit = *left % radix;
    *left /= radix;
    digit
}
