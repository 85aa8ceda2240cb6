//! The ways out of FLP, measured: a coin, random waits, a leader.
//!
//! The scheduler of the proof knows everything and may keep back what it likes. A protocol that
//! throws a coin decides against it with probability one; random waits and a leader decide as soon
//! as the network is not the protocol's enemy.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use synod_core::{Rng, Time};
use synod_protocols::benor::{BenOr, Options};
use synod_protocols::paxos::{self, Message, Paxos};

use super::system::{NEVER, System};

/// How many rounds Ben-Or's protocol took.
#[derive(Clone, Debug, Serialize)]
pub struct Coin {
    /// How many replicas.
    pub replicas: usize,
    /// How many decisions were measured.
    pub runs: usize,
    /// The mean number of rounds until somebody decided.
    pub rounds: f64,
    /// The standard error of the mean.
    pub error: f64,
    /// The most rounds.
    pub worst: u64,
    /// What a Markov chain over the replicas' values expects.
    pub expected: f64,
}

impl Coin {
    /// Whether measurement and expectation agree, as far as so many runs can tell.
    #[must_use]
    pub fn agrees(&self) -> bool {
        (self.rounds - self.expected).abs() <= 4.5 * self.error.max(0.01)
    }
}

/// Lets replicas decide, half of them for each value. In each phase everybody hears the others in
/// an order of chance.
#[must_use]
pub fn coin(replicas: usize, runs: usize, seed: u64) -> Coin {
    let inputs: Vec<bool> = (0..replicas).map(|place| place < replicas / 2).collect();
    let mut rng = Rng::new(seed ^ 0xc017);
    let rounds: Vec<u64> = (0..runs).map(|_| decide(&inputs, &mut rng)).collect();
    let all = runs.max(1) as f64;
    let mean = rounds.iter().sum::<u64>() as f64 / all;
    let spread = rounds.iter().map(|rounds| (*rounds as f64 - mean).powi(2)).sum::<f64>()
        / (all - 1.0).max(1.0);
    Coin {
        replicas,
        runs,
        rounds: mean,
        error: (spread / all).sqrt(),
        worst: rounds.into_iter().max().unwrap_or(0),
        expected: expected(replicas),
    }
}

/// The round in which somebody decided first.
fn decide(inputs: &[bool], rng: &mut Rng) -> u64 {
    let options = Options { retry: NEVER, ..Options::default() };
    let mut system = System::<BenOr>::seeded(inputs, &options, rng.next_u64());
    let mut phases = 0;
    while system.decided().is_none() {
        phases += 1;
        // All of one phase, in any order, before anything of the next.
        for left in (1..=system.buffer.len()).rev() {
            system.deliver(rng.below(left as u64) as usize);
        }
    }
    u64::div_ceil(phases, 2)
}

/// The number of rounds to expect: each replica hears itself and a random choice of the others, all
/// but those who may stop.
#[must_use]
pub fn expected(replicas: usize) -> f64 {
    let n = replicas;
    let faults = (n - 1) / 2;
    let heard = n - faults;
    // For each number of replicas that hold 1: where a round that decides nothing leads, and how
    // likely.
    let chances: Vec<Vec<f64>> = (0..=n).map(|ones| round(n, faults, heard, ones)).collect();
    let mut rounds = vec![1.0; n + 1];
    loop {
        let next: Vec<f64> = chances
            .iter()
            .map(|row| {
                1.0 + row.iter().zip(&rounds).map(|(chance, rounds)| chance * rounds).sum::<f64>()
            })
            .collect();
        let change =
            next.iter().zip(&rounds).map(|(new, old)| (new - old).abs()).fold(0.0, f64::max);
        rounds = next;
        if change < 1e-9 {
            return rounds[n / 2];
        }
    }
}

/// With `ones` replicas that hold 1: how likely no replica decides in this round, by the number
/// that hold 1 afterwards.
fn round(n: usize, faults: usize, heard: usize, ones: usize) -> Vec<f64> {
    let mut next = vec![0.0; n + 1];
    // Only a value that more than half hold can be proposed.
    let (value, holders) = if ones * 2 > n { (true, ones) } else { (false, n - ones) };
    let propose = |own: usize| -> f64 {
        (0..heard)
            .filter(|others| (own + others) * 2 > n)
            .map(|others| drawn(n - 1, holders - own, heard - 1, others))
            .sum()
    };
    let (of_holders, of_others) = if holders * 2 > n {
        (propose(1), if holders < n { propose(0) } else { 0.0 })
    } else {
        (0.0, 0.0)
    };
    for proposers in 0..=n {
        let chance: f64 = (0..=proposers.min(holders))
            .filter(|some| proposers - some <= n - holders)
            .map(|some| {
                binomial(holders, some, of_holders)
                    * binomial(n - holders, proposers - some, of_others)
            })
            .sum();
        if chance == 0.0 {
            continue;
        }
        // Who proposed it continues with it, unless it hears of enough others to decide; who did
        // not may hear of none, and throws the coin.
        let few = |own: usize, least: usize| -> f64 {
            (least..=faults)
                .filter(|count| *count >= own)
                .map(|count| drawn(n - 1, proposers - own, heard - 1, count - own))
                .sum()
        };
        let keeps = if proposers > 0 { few(1, 1) } else { 1.0 };
        let (takes, throws) = if proposers < n {
            (few(0, 1), drawn(n - 1, proposers, heard - 1, 0))
        } else {
            (0.0, 0.0)
        };
        let rest = n - proposers;
        for more in 0..=rest {
            let same = (takes + throws / 2.0).powi(more as i32)
                * (throws / 2.0).powi((rest - more) as i32);
            let holds = proposers + more;
            let place = if value { holds } else { n - holds };
            next[place] += chance * keeps.powi(proposers as i32) * choose(rest, more) * same;
        }
    }
    next
}

fn choose(all: usize, some: usize) -> f64 {
    if some > all {
        return 0.0;
    }
    (0..some).fold(1.0, |choices, i| choices * (all - i) as f64 / (i + 1) as f64)
}

fn binomial(all: usize, some: usize, p: f64) -> f64 {
    choose(all, some) * p.powi(some as i32) * (1.0 - p).powi((all - some) as i32)
}

/// The chance that of `all`, `marked` of them marked, exactly `hits` marked ones are among `taken`.
fn drawn(all: usize, marked: usize, taken: usize, hits: usize) -> f64 {
    if hits > taken {
        return 0.0;
    }
    choose(marked, hits) * choose(all - marked, taken - hits) / choose(all, taken)
}

/// Two proposers against a scheduler that may keep a message back for so long, and no longer.
#[derive(Clone, Debug, Serialize)]
pub struct Duel {
    /// The scheduler's reach, in milliseconds.
    pub reach_ms: u64,
    /// Ballots until a decision when an outbid proposer outbids at once; none: not in
    /// [`BALLOTS_MAX`].
    pub eager: Option<usize>,
    /// With random waits: how many duels were fought, and how many did not end in [`BALLOTS_MAX`]
    /// ballots.
    pub patient: [usize; 2],
    /// The median and the most ballots of those that ended.
    pub ballots: Option<[usize; 2]>,
    /// With a leader, who alone proposes: the ballots that he needs.
    pub led: Option<usize>,
}

/// A duel of so many ballots counts as endless.
pub const BALLOTS_MAX: usize = 2_000;

/// From process to process.
const DELAY: Duration = Duration::from_millis(1);

/// The schedule that Lamport gives ("Paxos Made Simple", 2.4): each proposer's Accept comes right
/// behind the other one's next Prepare.
#[must_use]
pub fn duel(reach: Duration, runs: u64, seed: u64) -> Duel {
    let fought: Vec<Option<usize>> =
        (0..runs).map(|run| fight(reach, Waits::Random, &[2, 0], seed ^ run)).collect();
    let mut ended: Vec<usize> = fought.iter().copied().flatten().collect();
    ended.sort_unstable();
    Duel {
        reach_ms: reach.as_millis() as u64,
        eager: fight(reach, Waits::None, &[2, 0], seed),
        patient: [fought.len(), fought.len() - ended.len()],
        ballots: ended.last().map(|most| [ended[ended.len() / 2], *most]),
        led: fight(reach, Waits::None, &[2], seed),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Waits {
    None,
    Random,
}

/// Lets these processes of three propose; the ballots that were begun until somebody knew a
/// decision.
fn fight(reach: Duration, waits: Waits, proposers: &[usize], seed: u64) -> Option<usize> {
    let jitter = waits == Waits::Random;
    let options = paxos::Options {
        jitter,
        retry: NEVER,
        patience: NEVER,
        gossip: NEVER,
        ..paxos::Options::default()
    };
    let mut system = System::<Paxos>::idle(3, &options, seed);
    // When each message arrives, by its number.
    let mut due: BTreeMap<u64, Time> = BTreeMap::new();
    let mut waiting = proposers.iter().copied();
    system.wish(waiting.next()?, true);
    let mut ballots = 0;
    while system.decided().is_none() {
        // The proposers meet at the process between them.
        system.buffer.retain(|flight| flight.from.0 == 2 || flight.to.0 == 2);
        for flight in &system.buffer {
            due.entry(flight.number).or_insert_with(|| {
                ballots += usize::from(matches!(flight.message, Message::Prepare { .. }));
                let is_held = matches!(flight.message, Message::Accept { .. });
                system.now + DELAY + if is_held { reach } else { Duration::ZERO }
            });
        }
        if system.buffer.iter().any(|flight| matches!(flight.message, Message::Accept { .. }))
            && let Some(next) = waiting.next()
        {
            system.wish(next, false);
            continue;
        }
        if ballots > BALLOTS_MAX {
            return None;
        }
        let next = system
            .buffer
            .iter()
            .enumerate()
            .min_by_key(|(_, flight)| (due[&flight.number], flight.number));
        let next = next.map(|(place, flight)| (place, due[&flight.number]));
        match (next, system.deadline()) {
            (Some((place, at)), timer) if timer.is_none_or(|timer| at <= timer.max(system.now)) => {
                system.now = at.max(system.now);
                let outbid = match &system.buffer[place].message {
                    Message::Prepare { ballot, .. } => Some(*ballot),
                    _ => None,
                };
                system.deliver(place);
                // What has been outbid may go: it will be refused.
                for flight in &system.buffer {
                    if let (Some(by), Message::Accept { ballot, .. }) = (outbid, &flight.message)
                        && *ballot < by
                    {
                        due.insert(flight.number, system.now + DELAY);
                    }
                }
            }
            (_, Some(timer)) => system.pass(timer.max(Time(system.now.0 + 1_000))),
            (_, None) => return None,
        }
    }
    Some(ballots)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three replicas: measured and expected rounds agree; and a replica that all agree with
    /// decides at once.
    #[test]
    fn rounds_are_as_expected() {
        for replicas in [3, 4, 5] {
            let coin = coin(replicas, 1500, 1);
            assert!(coin.agrees(), "{coin:?}");
        }
        assert!(
            (round(3, 1, 2, 3).iter().sum::<f64>()).abs() < 1e-12,
            "all hold 1: the round decides"
        );
    }
    /// Proposers that outbid at once duel for ever; random waits outlast a scheduler with a short
    /// reach, and a single leader has no duels.
    #[test]
    fn duels_end_with_random_waits() {
        let duel = duel(Duration::from_millis(5), 20, 1);
        assert_eq!(duel.eager, None, "{duel:?}");
        assert_eq!(duel.patient, [20, 0], "{duel:?}");
        assert!(duel.led.is_some_and(|ballots| ballots <= 2), "{duel:?}");
    }
}
