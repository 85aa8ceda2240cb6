//! The simulated network: packets are delayed, lost, duplicated, reordered, corrupted and held
//! back, and links are cut.
//!
//! A packet's fate is drawn when it is sent; a link that is cut when the packet would arrive loses
//! it, too. Delays have a heavy tail from counted random bits (each doubling is half as likely),
//! which needs no logarithm: the same seed must give the same nanosecond on every machine.

use std::time::Duration;

use synod_core::{NodeId, Rng, Time};

/// The exclusive upper bound of the replica IDs in one simulation. Replaced replicas use up IDs,
/// too.
pub const NODES_MAX: usize = 4096;

/// The rates of network faults, apart from cuts and clogs.
#[derive(Clone, Copy, Debug)]
pub struct Rates {
    /// The minimum latency.
    pub delay_min: Duration,
    /// The range of the random delay that is added to `delay_min`, before any doubling.
    pub delay_step: Duration,
    /// How often the tail may double: the longest delay is
    /// `delay_min + delay_step * 2^doublings_max`.
    pub doublings_max: u32,
    /// The share of packets that are lost.
    pub loss: f64,
    /// The share of packets that arrive twice.
    pub duplication: f64,
    /// The share of packets that arrive with flipped bits.
    pub corruption: f64,
    /// The share of packets that go through the real encoder and decoder.
    pub encoded: f64,
    /// Whether a link keeps the order of its packets.
    pub order: LinkOrder,
}

/// Whether packets may overtake earlier ones on the same link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkOrder {
    /// Never, as with TCP.
    Kept,
    /// At any time, as with datagrams.
    Free,
}

impl Rates {
    /// A network without faults and with the given delays.
    #[must_use]
    pub fn calm(delay_min: Duration, delay_step: Duration) -> Rates {
        Rates {
            delay_min,
            delay_step,
            doublings_max: 3,
            loss: 0.0,
            duplication: 0.0,
            corruption: 0.0,
            encoded: 0.05,
            order: LinkOrder::Kept,
        }
    }

    /// A random delay.
    pub fn delay(&self, rng: &mut Rng) -> Duration {
        let bits = rng.next_u64();
        let doublings = bits.trailing_zeros().min(self.doublings_max);
        let range_nanos = (self.delay_step.as_nanos() as u64) << doublings;
        // The low bits have chosen the range, and the high bits choose a point in it.
        let extra_nanos = (u128::from(bits) * u128::from(range_nanos)) >> 64;
        self.delay_min + Duration::from_nanos(extra_nanos as u64)
    }
}

/// The fate of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PacketOutcome {
    /// It is lost.
    Lost,
    /// It arrives.
    Arrives {
        /// The time.
        at: Time,
        /// The time of a duplicate, if there is one.
        again: Option<Time>,
        /// How it is transmitted.
        form: Form,
    },
}

/// How a packet is transmitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// As a value, without encoding.
    Value,
    /// Encoded, and decoded on arrival.
    Encoded,
    /// Encoded, with up to three bits flipped.
    Corrupt,
}

/// All links.
pub struct Network {
    /// The rates of all links.
    pub rates: Rates,
    rng: Rng,
    /// By sender, then by receiver; grows with the IDs in use.
    links: Vec<Vec<Link>>,
}

/// One direction between two replicas.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    /// The number of cuts. Partitions may overlap, and the link works only when all have ended.
    cuts: u16,
    clogged_until: Time,
    /// The connections for messages and for snapshot chunks.
    lanes: [Lane; 2],
}

/// One connection of a link, with its own queue and its own order of packets.
#[derive(Clone, Copy, Debug, Default)]
struct Lane {
    /// When the packets sent so far have left.
    free_at: Time,
    /// The arrival time of the latest packet, which the next must not overtake if order is kept.
    last_arrival: Time,
}

/// What a packet needs of its link.
#[derive(Clone, Copy, Debug, Default)]
pub struct Load {
    /// Whether it is a snapshot chunk, which has a connection of its own.
    pub is_bulk: bool,
    /// The time to transmit the packet; zero on a link with unlimited bandwidth.
    pub takes: Duration,
}

/// The capacity of a connection's send queue. A packet is dropped if it would wait longer than this
/// many packets of its own size take to transmit.
const QUEUED_PACKETS: u32 = 256;

impl Network {
    /// A network with fates drawn from `rng`.
    #[must_use]
    pub fn new(rates: Rates, rng: Rng) -> Network {
        Network { rates, rng, links: Vec::new() }
    }

    fn link(&mut self, from: NodeId, to: NodeId) -> &mut Link {
        let from = from.0 as usize;
        let to = to.0 as usize;
        assert!(from < NODES_MAX && to < NODES_MAX, "a world has fewer replicas than that");
        if self.links.len() <= from {
            self.links.resize(from + 1, Vec::new());
        }
        let row = &mut self.links[from];
        if row.len() <= to {
            row.resize(to + 1, Link::default());
        }
        &mut row[to]
    }

    /// Adds a cut to the link from `from` to `to`.
    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        self.link(from, to).cuts += 1;
    }

    /// Removes one cut.
    pub fn mend(&mut self, from: NodeId, to: NodeId) {
        let link = self.link(from, to);
        link.cuts = link.cuts.saturating_sub(1);
    }

    /// Removes all cuts and clogs.
    pub fn heal_all(&mut self) {
        for link in self.links.iter_mut().flatten() {
            link.cuts = 0;
            link.clogged_until = Time::ZERO;
        }
    }

    /// Whether the link from `from` to `to` is cut.
    #[must_use]
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        let row = self.links.get(from.0 as usize);
        row.and_then(|row| row.get(to.0 as usize)).is_some_and(|link| link.cuts > 0)
    }

    /// Delays packets that enter the link until `until` at least.
    pub fn clog(&mut self, from: NodeId, to: NodeId, until: Time) {
        let link = self.link(from, to);
        link.clogged_until = link.clogged_until.max(until);
    }

    /// Draws whether a fault with this rate hits a packet. A rate of zero uses no random number.
    fn strikes(&mut self, rate: f64) -> bool {
        rate > 0.0 && self.rng.chance(rate)
    }

    /// Draws the fate of a packet that is sent now.
    pub fn fate(&mut self, now: Time, from: NodeId, to: NodeId, load: Load) -> PacketOutcome {
        let rates = self.rates;
        let is_lost = self.link(from, to).cuts > 0 || self.strikes(rates.loss);
        if is_lost {
            return PacketOutcome::Lost;
        }
        let delay = rates.delay(&mut self.rng);
        let link = self.link(from, to);
        let lane = &mut link.lanes[usize::from(load.is_bulk)];
        let mut leaves = now;
        // On a link with limited bandwidth, the packet waits until earlier ones have left.
        if !load.takes.is_zero() {
            if lane.free_at > now + load.takes * QUEUED_PACKETS {
                return PacketOutcome::Lost;
            }
            lane.free_at = lane.free_at.max(now) + load.takes;
            leaves = lane.free_at;
        }
        let mut at = (leaves + delay).max(link.clogged_until);
        if rates.order == LinkOrder::Kept {
            at = at.max(Time(lane.last_arrival.0 + 1));
            lane.last_arrival = at;
        }
        let is_duplicated = self.strikes(rates.duplication);
        let again = is_duplicated.then(|| at + rates.delay(&mut self.rng));
        let form = if self.strikes(rates.corruption) {
            Form::Corrupt
        } else if self.rng.chance(rates.encoded) {
            Form::Encoded
        } else {
            Form::Value
        };
        PacketOutcome::Arrives { at, again, form }
    }

    /// A random number from the network's generator, for flipping bits.
    pub fn draw(&mut self, bound: u64) -> u64 {
        self.rng.below(bound)
    }
}
