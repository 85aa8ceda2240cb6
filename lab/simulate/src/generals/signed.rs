//! SM(m), the algorithm for signed messages (section 4).
//!
//! The commander signs his order and sends it to every lieutenant. A lieutenant who receives a new
//! order adds it to his set V, and, if it has at most m signatures, countersigns it and sends it to
//! every lieutenant who has not signed it. When no more messages can arrive he obeys the order in
//! V, if there is exactly one, and retreats otherwise. Signatures cannot be denied: a commander who
//! signed two orders is exposed, because each loyal lieutenant shows all others what he has.
//!
//! Time passes in m + 1 rounds: messages arrive at the end of their round. An order that arrives in
//! round r counts if it has at least r signatures, if the commander's is the first, and if all are
//! different; otherwise it is late (the paper's time-out, section 4).
//!
//! Traitors can stay silent, withhold messages, send different orders that a traitorous commander
//! signed, sign for one another (they share their [`Pen`]s), send early, late or repeatedly, and
//! forward what loyal generals signed. They cannot sign for a loyal general. Random games do all of
//! it. Enumerated games vary only what can have an effect: whether a loyal lieutenant gets an order
//! that traitors alone have signed, in which round, with how many signatures. That covers
//! everything, because a loyal lieutenant signs an order only to send it to all who have not signed
//! it, so the other loyal ones get it together with the traitors; and a loyal commander signs one
//! order, which every lieutenant has after the first round.

use synod_core::Rng;

use super::general::{General, Group, Order};
use super::plot::Plot;
use super::rules::{GENERALS_MAX, Outcome, Rules};
use super::signature::{Pen, Signed};

/// A signed order in transit, and how it was received.
#[derive(Clone, Debug)]
pub struct Letter {
    /// Its round, from 1.
    pub round: usize,
    /// The sender, who need not be the last signer.
    pub from: General,
    /// The receiver.
    pub to: General,
    /// The order.
    pub signed: Signed,
    /// The receiver's verdict.
    pub fate: Reception,
}

/// How a receiver treats a letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reception {
    /// The order is new to him.
    New,
    /// He has the order already.
    Known,
    /// It has fewer signatures than the round requires.
    Late,
    /// The commander's signature is not first, a signature is repeated, there are too many, or one
    /// is the receiver's own.
    Improper,
    /// The receiver is a traitor.
    Betrayed,
}

/// When a loyal lieutenant gets an order from the traitors: the round, and the number of
/// signatures.
type Appointment = Option<(usize, usize)>;

/// All appointments, by lieutenant and order.
type Plan = [[Appointment; 2]; GENERALS_MAX];

/// The largest number of signatures by traitors alone that still counts.
fn signatures_max(rules: &Rules) -> usize {
    rules.traitors().min(rules.rounds() + 1)
}

/// The possible appointments: never, or in a round with at least as many signatures.
fn appointments(rules: &Rules) -> Vec<Appointment> {
    let most = signatures_max(rules);
    let pairs = (1..=most)
        .flat_map(|round| (round..=most).map(move |signatures| Some((round, signatures))));
    std::iter::once(None).chain(pairs).collect()
}

/// The number of possibilities of each choice of these traitors, and the number of choices.
pub(super) fn choices(rules: &Rules, traitors: Group) -> (u64, usize) {
    if !traitors.contains(General::COMMANDER) {
        return (1, 0);
    }
    (appointments(rules).len() as u64, 2 * rules.lieutenants().without(traitors).len())
}

/// The traitors, who share pens and messages.
struct Conspiracy {
    pens: Vec<Pen>,
    plan: Plan,
    /// Every letter that a traitor has received.
    pool: Vec<Signed>,
}

impl Conspiracy {
    /// An order of a traitorous commander with this many signatures of traitors.
    fn forge(&self, order: Order, signatures: usize) -> Signed {
        // Pens are sorted by owner: the commander's is the first.
        let opened = self.pens[0].open(order);
        self.pens[1..signatures].iter().fold(opened, |signed, pen| pen.countersign(&signed))
    }

    /// The letters of a round in an enumerated game.
    fn by_plan(&self, round: usize, loyal: Group) -> Vec<(General, Signed)> {
        let mut sent = Vec::new();
        for to in loyal.iter() {
            for order in Order::ALL {
                if let Some((_, signatures)) =
                    self.plan[to.place()][order as usize].filter(|(when, _)| *when == round)
                {
                    sent.push((to, self.forge(order, signatures)));
                }
            }
        }
        sent
    }

    /// Random letters: anything that their pens and received letters allow.
    fn by_chance(&self, loyal: Group, rng: &mut Rng) -> Vec<(General, Signed)> {
        let mut sent = Vec::new();
        for to in loyal.iter() {
            for _ in 0..rng.below(3) {
                let order = Order::ALL[rng.below(2) as usize];
                let mut signed = if !self.pool.is_empty() && rng.chance(0.5) {
                    self.pool[rng.below(self.pool.len() as u64) as usize].clone()
                } else if self.pens[0].owner() == General::COMMANDER && rng.chance(0.9) {
                    self.pens[0].open(order)
                } else {
                    // Invalid, because the commander did not sign first.
                    self.pens[rng.below(self.pens.len() as u64) as usize].open(order)
                };
                for pen in &self.pens {
                    if rng.chance(0.5) && !signed.signers().contains(pen.owner()) {
                        signed = pen.countersign(&signed);
                    }
                }
                sent.push((to, signed));
            }
        }
        sent
    }

    /// The traitor who sends a letter: its last signer, if he is one.
    fn sender(&self, signed: &Signed) -> General {
        let last = signed.last();
        if self.pens.iter().any(|pen| pen.owner() == last) { last } else { self.pens[0].owner() }
    }
}

/// How a loyal lieutenant treats an order with these signatures in a round.
fn judge(
    rules: &Rules,
    to: General,
    known: &[bool; 2],
    round: usize,
    signed: &Signed,
) -> Reception {
    if !signed.is_proper()
        || signed.signatures() > rules.rounds() + 1
        || signed.signers().contains(to)
    {
        Reception::Improper
    } else if signed.signatures() < round {
        Reception::Late
    } else if known[signed.order() as usize] {
        Reception::Known
    } else {
        Reception::New
    }
}

/// Plays a game, and returns every letter.
pub(super) fn play(rules: &Rules, mut plot: Plot) -> (Outcome, Vec<Letter>) {
    let (traitors, order) = (plot.traitors(), plot.order());
    let loyal = rules.lieutenants().without(traitors);
    let (pens, loyal_pens): (Vec<Pen>, Vec<Pen>) =
        Pen::deal(rules.generals()).into_iter().partition(|pen| traitors.contains(pen.owner()));
    let mut plan = Plan::default();
    if traitors.contains(General::COMMANDER) {
        let appointments = appointments(rules);
        for to in loyal.iter() {
            plan[to.place()] =
                Order::ALL.map(|_| appointments[plot.choose(appointments.len() as u64) as usize]);
        }
    }
    // Half of the random games use a plan, the others random letters.
    let mut chance =
        plot.chance().and_then(|rng| (!traitors.is_empty() && rng.chance(0.5)).then_some(rng));
    let mut conspiracy = Conspiracy { pens, plan, pool: Vec::new() };
    let mut known = [[false; 2]; GENERALS_MAX];
    let mut letters: Vec<Letter> = Vec::new();
    // What loyal generals send next.
    let mut next: Vec<(General, General, Signed)> = Vec::new();
    if let Some(pen) = loyal_pens.first().filter(|pen| pen.owner() == General::COMMANDER) {
        let to_all = rules.lieutenants().iter().map(|to| (pen.owner(), to, pen.open(order)));
        next.extend(to_all);
    }
    for round in 1..=rules.rounds() + 1 {
        let lies = match &mut chance {
            Some(rng) => conspiracy.by_chance(loyal, rng),
            None => conspiracy.by_plan(round, loyal),
        };
        // The traitors' letters come first: an order that arrives with many signatures is not
        // passed on, even if it arrives again with fewer.
        let lies = lies.into_iter().map(|(to, signed)| (conspiracy.sender(&signed), to, signed));
        let sent: Vec<_> = lies.chain(std::mem::take(&mut next)).collect();
        for (from, to, signed) in sent {
            let fate = if traitors.contains(to) {
                conspiracy.pool.push(signed.clone());
                Reception::Betrayed
            } else {
                judge(rules, to, &known[to.place()], round, &signed)
            };
            if fate == Reception::New {
                known[to.place()][signed.order() as usize] = true;
                if signed.signatures() <= rules.rounds() {
                    let pen = loyal_pens
                        .iter()
                        .find(|pen| pen.owner() == to)
                        .expect("who is loyal keeps his pen");
                    let own = pen.countersign(&signed);
                    let others = rules.lieutenants().without(own.signers());
                    next.extend(others.iter().map(|other| (to, other, own.clone())));
                }
            }
            letters.push(Letter { round, from, to, signed, fate });
        }
    }
    let mut decisions = [None; GENERALS_MAX];
    for lieutenant in loyal.iter() {
        let [_, attack] = known[lieutenant.place()];
        let alone = attack && !known[lieutenant.place()][Order::Retreat as usize];
        decisions[lieutenant.place()] = Some(if alone { Order::Attack } else { Order::Retreat });
    }
    let order = (!traitors.contains(General::COMMANDER)).then_some(order);
    let outcome = Outcome { traitors, order, decisions, messages: letters.len() as u64 };
    (outcome, letters)
}
