//! All possible plots of a game: every choice of traitors and of what they send.

use super::general::{General, Group, Order};
use super::oral::Council;
use super::plot::Plot;
use super::rules::{Algorithm, Rules};
use super::signed;

/// All possible plots of a game, numbered from 0.
pub struct Space {
    casts: Vec<Cast>,
}

/// A set of traitors, an order, and the number of choices with their possibilities.
struct Cast {
    traitors: Group,
    order: Order,
    radix: u64,
    choices: usize,
}

impl Cast {
    fn bits(&self) -> f64 {
        (self.radix as f64).log2() * self.choices as f64
    }

    fn size(&self) -> Option<u64> {
        self.radix.checked_pow(u32::try_from(self.choices).ok()?)
    }
}

impl Space {
    /// All plots under these rules.
    #[must_use]
    pub fn new(rules: &Rules) -> Space {
        // The number of choices depends on whether the commander is a traitor, not on which
        // lieutenants are.
        let first = (1..=rules.traitors() as u8)
            .fold(Group::default(), |group, it| group.with(General(it)));
        let loyal = choices(rules, first);
        let commands =
            (0..rules.traitors() as u8).fold(Group::default(), |group, it| group.with(General(it)));
        let traitorous = choices(rules, commands);
        let mut casts = Vec::new();
        for traitors in
            (0..1u16 << rules.generals()).map(Group).filter(|it| it.len() == rules.traitors())
        {
            if traitors.contains(General::COMMANDER) {
                let (radix, choices) = traitorous;
                casts.push(Cast { traitors, order: Order::Retreat, radix, choices });
            } else {
                let (radix, choices) = loyal;
                casts.extend(Order::ALL.map(|order| Cast { traitors, order, radix, choices }));
            }
        }
        Space { casts }
    }

    /// The number of plots; `None` for 2^64 or more.
    #[must_use]
    pub fn count(&self) -> Option<u64> {
        self.casts.iter().try_fold(0u64, |sum, cast| sum.checked_add(cast.size()?))
    }

    /// The base-2 logarithm of that.
    #[must_use]
    pub fn bits(&self) -> f64 {
        let most = self.casts.iter().map(Cast::bits).fold(0.0, f64::max);
        most + self.casts.iter().map(|cast| (cast.bits() - most).exp2()).sum::<f64>().log2()
    }

    /// The plot with this number, if it exists.
    #[must_use]
    pub fn plot(&self, mut number: u64) -> Option<Plot> {
        for cast in &self.casts {
            match cast.size() {
                Some(size) if size <= number => number -= size,
                _ => return Some(Plot::numbered(cast.traitors, cast.order, number)),
            }
        }
        None
    }
}

/// The numbers of games with a loyal and with a traitorous commander, as base-2 logarithms.
pub(super) fn bits(rules: &Rules) -> (f64, f64) {
    let (mut loyal, mut traitorous) = (f64::NEG_INFINITY, f64::NEG_INFINITY);
    for cast in Space::new(rules).casts {
        let sum =
            if cast.traitors.contains(General::COMMANDER) { &mut traitorous } else { &mut loyal };
        let most = sum.max(cast.bits());
        *sum = most + ((*sum - most).exp2() + (cast.bits() - most).exp2()).log2();
    }
    (loyal, traitorous)
}

/// The number of possibilities of each choice of these traitors, and the number of choices.
fn choices(rules: &Rules, traitors: Group) -> (u64, usize) {
    match rules.algorithm() {
        Algorithm::Oral => (2, Council::new(rules.generals(), rules.rounds()).lies(traitors)),
        Algorithm::Signed => signed::choices(rules, traitors),
    }
}
