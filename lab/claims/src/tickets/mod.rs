//! Two cinemas sell the same tickets: the ways to agree that textbooks name, and the ways that only
//! look like them.
//!
//! The store holds one number, how many seats are left, and the seller that takes it down from n to
//! n - 1 has sold seat n. A customer is told that a seat is his when the store has answered. What
//! must hold under all faults of members, network, clocks and sellers: no seat is sold twice.
//!
//! - *Ask the other one first*: a cluster of two in which every decision needs both.
//! - *A third party*: a cluster elsewhere keeps the tickets, and a sale is a transaction that
//!   compares.
//! - *Odd and even hours*: a cinema sells only in its own hours, by its own clock. That saves
//!   requests, but is not safe by itself: clocks drift, and a sale may be in progress when the hour
//!   ends.
//! - *A lock*: only its holder sells. It expires when the holder is silent, so it is not safe by
//!   itself either.
//! - *A look, then a write*: the nearest replica says what is left.
//!
//! `seller` says what each seller does; this file runs many sellers on one simulated cluster.

mod keys;
mod seller;
mod way;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;
use synod_core::{NodeId, Rng, Time};
use synod_store_sim::store::Ask;
use synod_store_sim::store::{Ended, Record};

use crate::lab::{self, Agenda, FaultKind, FaultSet, ReadLevel, RunOptionsError, Simulator, World};
pub use keys::SEATS_MAX;
use keys::{LOCK_KEY, SEATS_KEY, pack};
use seller::{Next, Seller};
pub use seller::{ResaleCause, Sale};
pub use way::Way;

/// The settings of one run.
#[derive(Clone, Copy, Debug)]
pub struct Show {
    /// How sales are made.
    pub way: Way,
    /// The seed.
    pub seed: u64,
    /// How many seats there are.
    pub seats: u64,
    /// How many sellers each cinema has.
    pub sellers: usize,
    /// When the box office closes at the latest.
    pub lasts: Duration,
    /// Whether anything goes wrong.
    pub weather: Weather,
}

/// The faults other than those of clocks and sellers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weather {
    /// No faults.
    Quiet,
    /// All faults of the simulator, drawn from the seed, except for lies and membership changes.
    Rough,
}

/// The sales of one run.
#[derive(Clone, Debug, Serialize)]
pub struct Sold {
    /// How sales were made.
    pub way: Way,
    /// The seed.
    pub seed: u64,
    /// Seats in the house.
    pub seats: u64,
    /// Customers who were told that a seat is theirs.
    pub customers: u64,
    /// Customers whose seat another one has, too.
    pub oversold: u64,
    /// Of the first seat that was sold more than once, all sales in the order of their
    /// acknowledgements.
    pub twice: Vec<Sale>,
    /// How long the box office was open, in seconds.
    pub seconds: f64,
    /// How often a seller stood still.
    pub pauses: u64,
    /// How many faults of members, disks and the network were injected.
    pub faults: u64,
    /// A property of the store that broke, if one did.
    pub violation: Option<String>,
}

/// Sells seats until none is left or the time is over.
///
/// # Errors
/// If the protocol refuses the number of replicas.
pub fn run(simulator: &Simulator, show: &Show) -> Result<Sold, RunOptionsError> {
    let nodes = show.way.replicas();
    let mut plan = match show.weather {
        Weather::Quiet => lab::plan(simulator, show.seed, nodes, &[])?,
        Weather::Rough => {
            let faults = FaultSet::all().without(FaultKind::Byzantine).without(FaultKind::Members);
            lab::rough_plan(simulator, show.seed, nodes, &[], faults, show.lasts)?
        }
    };
    plan.patience = plan.answer;
    let unit = plan.answer;
    let mut world = simulator.world(show.seed, plan, Default::default());
    world.hush();
    let mut rng = Rng::new(show.seed ^ 0x71c_4e75);
    let mut serial = 1;
    let opener = world.invite();
    let end = world.now() + show.lasts;
    // These writes are repeated only after a refusal. Otherwise one of two could come late, and put
    // sold seats up for sale again, or free a lock that is held.
    for (key, value) in [(LOCK_KEY, 0), (SEATS_KEY, show.seats)] {
        loop {
            match open(&mut world, opener, nodes, (key, pack(serial, value)), end, &mut rng) {
                Opening::Done => break,
                // Sellers will see whether there is something to sell.
                Opening::Unknown if key == SEATS_KEY => break,
                Opening::Refused if world.now() < end && world.violation().is_none() => serial += 1,
                _ => return Ok(closed(show, &world, Vec::new(), 0, end)),
            }
        }
        serial += 1;
    }
    let opened = world.now();
    let mut agenda = Agenda::default();
    let mut sellers: Vec<Seller> = Vec::new();
    // Hours separate the two cinemas, but not the sellers within one. So if hours are the only
    // protection, each cinema has one seller.
    let each = if show.way == Way::HoursAlone { 1 } else { show.sellers };
    for number in 0..2 * each {
        let visitor = world.invite();
        agenda.add(opened + rng.span(Duration::ZERO, unit / 20), visitor);
        sellers.push(Seller::new(show.way, number, &mut rng));
    }
    let first = opener + 1;
    let mut sales = Vec::new();
    let mut left = show.seats;
    // The request that each paused seller sends when it continues.
    let mut delayed: Vec<Option<Next>> = sellers.iter().map(|_| None).collect();
    let mut pauses = 0;
    while left > 0 {
        let due = agenda.next(&mut world, end, |visitor, record| {
            let seller = &mut sellers[visitor - first];
            if let Some(sale) = seller.hear(record, opened) {
                left = left.min(sale.seat - 1);
                sales.push(sale);
            }
            Some(record.completed + seller.rest(&mut rng))
        });
        let Some(visitor) = due else { break };
        serial += 1;
        let place = visitor - first;
        let was_paused = delayed[place].is_some();
        let step =
            delayed[place].take().unwrap_or_else(|| sellers[place].next(world.now(), serial));
        // A seller may pause between deciding on a request and sending it. Its lock or its hour can
        // end meanwhile.
        if matches!(step, Next::Ask(..))
            && !was_paused
            && let Some(pause) = sellers[place].pause(&mut rng)
        {
            pauses += 1;
            delayed[place] = Some(step);
            agenda.add(world.now() + pause, visitor);
            continue;
        }
        match step {
            Next::Wait(span) => agenda.add(world.now() + span, visitor),
            Next::Ask(ask, sees) => {
                let seller = &sellers[place];
                let near = NodeId(seller.cinema());
                let anywhere = NodeId(1 + rng.below(nodes));
                let at = if seller.asks_at_home() { near } else { anywhere };
                let was_sent = world.visit(visitor, at, ask, sees);
                if !was_sent {
                    agenda.add(world.now() + unit / 20, visitor);
                }
            }
        }
    }
    Ok(closed(show, &world, sales, pauses, opened))
}

/// The outcome of writing an initial value.
enum Opening {
    Done,
    Refused,
    Unknown,
}

/// Sends one write of a key's initial value, and waits for its outcome.
fn open(
    world: &mut World,
    opener: usize,
    nodes: u64,
    (key, value): (u64, u64),
    end: Time,
    rng: &mut Rng,
) -> Opening {
    let ask = Ask::Put { key, value, lease: 0 };
    let pause = Duration::from_millis(20);
    while !world.visit(opener, NodeId(1 + rng.below(nodes)), ask, ReadLevel::Linearizable) {
        if world.now() >= end {
            return Opening::Refused;
        }
        world.run_for(pause);
    }
    match world.listen(end) {
        Some((_, Record { ended: Ended::Refused, .. })) => {
            world.run_for(pause);
            Opening::Refused
        }
        Some((_, record)) if lab::is_answered(&record) => Opening::Done,
        _ => Opening::Unknown,
    }
}

/// Counts the sales, and explains the first seat that was sold twice.
fn closed(show: &Show, world: &World, sales: Vec<Sale>, pauses: u64, opened: Time) -> Sold {
    let customers = sales.len() as u64;
    let mut seats = BTreeSet::new();
    let mut resold = None;
    for sale in &sales {
        if !seats.insert(sale.seat) {
            resold.get_or_insert(sale.seat);
        }
    }
    let mut twice: Vec<Sale> = sales.into_iter().filter(|sale| Some(sale.seat) == resold).collect();
    if let Some((first, later)) = twice.split_first_mut() {
        later.iter_mut().for_each(|sale| sale.cause = Some(sale.cause_after(first)));
    }
    Sold {
        way: show.way,
        seed: show.seed,
        seats: show.seats,
        customers,
        oversold: customers - seats.len() as u64,
        twice,
        seconds: world.now().since(opened).as_secs_f64(),
        pauses,
        faults: world.faults_injected(),
        violation: world.violation().map(ToString::to_string),
    }
}
