//! FLP: no deterministic protocol decides in every schedule, even if only one process may stop.
//!
//! Fischer, Lynch and Paterson (1985) prove it by building a schedule. Their proof is followed here
//! as a search. Some inputs leave both decisions possible (lemma 2): such a configuration is
//! *bivalent*. From a bivalent one, and with any message that must be delivered at last, there is a
//! schedule that delivers it and ends in a bivalent one again (lemma 3). So the scheduler always
//! delivers the oldest message, and first as many others as it takes to leave both decisions
//! possible. Every message is delivered that way, no process stops, and none decides. As soon as a
//! configuration comes back, but for the numbers of its rounds, the schedule is a loop.
//!
//! The protocols are the shipped ones: Basic Paxos without its random waits, and Ben-Or's without
//! its coin. [`ways`] measures what takes the scheduler's power away.

mod system;
pub mod ways;

use std::collections::BTreeMap;

use serde::Serialize;
use synod_core::{NodeId, Protocol, Rng};

use system::System;

/// One delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Step {
    /// Who had sent it.
    pub from: u64,
    /// Who hears it.
    pub to: u64,
    /// What.
    pub message: String,
    /// How many messages were older: these were kept back.
    pub passed: usize,
}

/// An endless schedule: a beginning, and a loop.
#[derive(Clone, Debug, Serialize)]
pub struct Lasso {
    /// What each process wants.
    pub inputs: Vec<u8>,
    /// For each choice of inputs, what can be decided from there.
    pub valency: BTreeMap<String, Vec<u8>>,
    /// What comes before the loop.
    pub prefix: Vec<Step>,
    /// What comes again and again.
    pub cycle: Vec<Step>,
    /// How often the loop was run in the end, without a decision.
    pub laps: usize,
    /// In a lap, how many messages each process hears.
    pub heard: BTreeMap<u64, usize>,
    /// The most deliveries for which any message was kept back, over all laps.
    pub longest_wait: u64,
    /// Messages in progress when a lap begins: the same number each time.
    pub under_way: usize,
    /// At each lap's beginning both decisions were possible still: the schedules that show it were
    /// run.
    pub bivalent: bool,
}

/// A search that found no such schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotFound {
    /// No inputs leave both decisions open.
    #[error("no choice of inputs leaves both decisions possible")]
    Univalent,
    /// The oldest message decides, in any order of the others.
    #[error("after {0} deliveries no schedule was found that leaves both decisions possible")]
    Stuck(usize),
    /// No configuration came back.
    #[error("no configuration repeated within {0} deliveries")]
    Endless(usize),
}

/// So many messages may overtake the oldest one before it is delivered.
const OVERTAKES_MAX: usize = 4;
/// So many schedules are tried for one delivery.
const TRIES_MAX: usize = 600;
/// A run that has not decided by then is given up.
const RUN_MAX: usize = 400;
/// Further schedules in which a decision is looked for, besides those in which a process is silent.
const DRAWN: u64 = 6;

struct Search<'a, P: Protocol> {
    inputs: Vec<bool>,
    options: &'a P::Options,
}

impl<P: Protocol> Search<'_, P> {
    /// The configuration behind a schedule: which message of the buffer was delivered, each time.
    fn play(&self, schedule: &[usize]) -> System<P> {
        let mut system = System::new(&self.inputs, self.options);
        schedule.iter().for_each(|place| system.deliver(*place));
        system
    }

    /// What can be decided from there: each value has a schedule that was run.
    fn decisions(&self, schedule: &[usize]) -> Vec<u8> {
        let mut found = Vec::new();
        let silent = (0..=self.inputs.len() as u64).map(|id| (NodeId(id), None));
        let drawn = (0..DRAWN).map(|seed| (NodeId(0), Some(Rng::new(seed + 1))));
        for (silent, mut rng) in silent.chain(drawn) {
            let mut system = self.play(schedule);
            for _ in 0..RUN_MAX {
                if system.decided().is_some() {
                    break;
                }
                // One process may be silent: the others must decide all the same.
                let heard = system
                    .buffer
                    .iter()
                    .enumerate()
                    .filter(|(_, it)| it.to != silent && it.from != silent);
                let heard: Vec<usize> = heard.map(|(place, _)| place).collect();
                let Some(oldest) = heard.first() else { break };
                let place = rng
                    .as_mut()
                    .map_or(*oldest, |rng| heard[rng.below(heard.len() as u64) as usize]);
                system.deliver(place);
            }
            if let Some(value) = system.decided()
                && !found.contains(&value)
            {
                found.push(value);
                if found.len() == 2 {
                    break;
                }
            }
        }
        found.sort_unstable();
        found
    }

    /// Goes on from a bivalent configuration: the oldest message is delivered, behind as few others
    /// as it takes to leave both decisions open.
    fn extend(&self, schedule: &[usize]) -> Option<Vec<usize>> {
        let mut waiting = std::collections::VecDeque::from([Vec::new()]);
        let mut tries = 0;
        while let Some(first) = waiting.pop_front() {
            tries += 1;
            if tries > TRIES_MAX {
                return None;
            }
            let with_first: Vec<usize> = schedule.iter().chain(&first).copied().collect();
            let system = self.play(&with_first);
            if system.decided().is_some() || system.buffer.is_empty() {
                continue;
            }
            let whole: Vec<usize> = with_first.into_iter().chain([0]).collect();
            if self.play(&whole).decided().is_none() && self.decisions(&whole).len() == 2 {
                return Some(whole);
            }
            if first.len() < OVERTAKES_MAX {
                for place in 1..system.buffer.len() {
                    waiting.push_back(first.iter().copied().chain([place]).collect());
                }
            }
        }
        None
    }
}

/// Looks for an endless schedule in which every message is delivered, no process stops, and none
/// decides.
///
/// # Errors
/// When there is none within the limits of the search.
pub fn find<P: Protocol>(
    processes: usize,
    options: &P::Options,
    laps: usize,
) -> Result<Lasso, NotFound> {
    let mut valency = BTreeMap::new();
    let mut open = None;
    for choice in 0..1u32 << processes {
        let inputs: Vec<bool> = (0..processes).map(|place| choice >> place & 1 == 1).collect();
        let search = Search::<P> { inputs: inputs.clone(), options };
        let decisions = search.decisions(&[]);
        if decisions.len() == 2 && open.is_none() {
            open = Some(inputs.clone());
        }
        valency.insert(
            inputs.iter().map(|input| if *input { '1' } else { '0' }).collect(),
            digits(&decisions),
        );
    }
    let inputs = open.ok_or(NotFound::Univalent)?;
    let search = Search::<P> { inputs, options };
    let mut schedule: Vec<usize> = Vec::new();
    let mut seen: BTreeMap<String, usize> = BTreeMap::from([(search.play(&schedule).looks(), 0)]);
    while schedule.len() < DELIVERIES_MAX {
        schedule = search.extend(&schedule).ok_or(NotFound::Stuck(schedule.len()))?;
        let looks = search.play(&schedule).looks();
        if let Some(start) = seen.get(&looks).copied()
            && let Some(lasso) = search.confirm(&schedule, start, laps, &valency)
        {
            return Ok(lasso);
        }
        seen.insert(looks, schedule.len());
    }
    Err(NotFound::Endless(schedule.len()))
}

/// A schedule longer than that is given up.
const DELIVERIES_MAX: usize = 400;

fn digits(values: &[u8]) -> Vec<u8> {
    values.iter().map(|value| value.saturating_sub(b'0')).collect()
}

impl<P: Protocol> Search<'_, P> {
    /// Runs the loop again and again: each time the same choices lead to the same configuration,
    /// and to no decision.
    fn confirm(
        &self,
        schedule: &[usize],
        start: usize,
        laps: usize,
        valency: &BTreeMap<String, Vec<u8>>,
    ) -> Option<Lasso> {
        let (before, cycle) = schedule.split_at(start);
        let mut system = System::<P>::new(&self.inputs, self.options);
        let mut steps = Vec::new();
        let mut longest_wait = 0;
        let mut delivered = 0u64;
        let mut born: BTreeMap<u64, u64> = BTreeMap::new();
        let mut deliver = |system: &mut System<P>, place: usize, steps: &mut Vec<Step>| {
            for flight in &system.buffer {
                born.entry(flight.number).or_insert(delivered);
            }
            let flight = system.buffer.get(place)?;
            longest_wait = longest_wait.max(delivered - born.remove(&flight.number)?);
            let message = format!("{:?}", flight.message);
            steps.push(Step { from: flight.from.0, to: flight.to.0, message, passed: place });
            system.deliver(place);
            delivered += 1;
            Some(())
        };
        for place in before {
            deliver(&mut system, *place, &mut steps)?;
        }
        let looks = system.looks();
        let under_way = system.buffer.len();
        for _ in 0..laps {
            for place in cycle {
                deliver(&mut system, *place, &mut steps)?;
            }
            if system.decided().is_some() || system.looks() != looks {
                return None;
            }
        }
        let prefix = steps[..start].to_vec();
        let cycle = steps[start..start + cycle.len()].to_vec();
        let mut heard = BTreeMap::new();
        cycle.iter().for_each(|step| *heard.entry(step.to).or_default() += 1);
        // A process that hears nothing in the loop has stopped: one may.
        (heard.len() + 1 >= self.inputs.len()).then(|| Lasso {
            inputs: self.inputs.iter().map(|input| u8::from(*input)).collect(),
            valency: valency.clone(),
            prefix,
            cycle,
            laps,
            heard,
            longest_wait,
            under_way,
            bivalent: self.decisions(schedule).len() == 2,
        })
    }
}

/// Basic Paxos, as it ships, but that an outbid proposer waits for no random time.
///
/// # Errors
/// As [`find`].
pub fn paxos(laps: usize) -> Result<Lasso, NotFound> {
    use synod_protocols::paxos::{Options, Paxos};
    let never = system::NEVER;
    let options = Options {
        jitter: false,
        retry: never,
        patience: never,
        gossip: never,
        ..Options::default()
    };
    find::<Paxos>(3, &options, laps)
}

/// Ben-Or's protocol without its coin: the smallest deterministic protocol here.
///
/// # Errors
/// As [`find`].
pub fn coinless(laps: usize) -> Result<Lasso, NotFound> {
    use synod_protocols::benor::{BenOr, Options};
    let patient = Options { retry: system::NEVER, ..Options::default() };
    find::<BenOr>(3, &Options { coin: false, ..patient }, laps)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both deterministic protocols have an endless schedule in which all messages arrive.
    #[test]
    fn endless_schedules_are_found() {
        for found in [coinless(20), paxos(20)] {
            let lasso = found.expect("there is one, by the theorem");
            assert!(
                !lasso.cycle.is_empty() && lasso.bivalent && lasso.heard.len() == 3,
                "{lasso:?}"
            );
            assert_eq!(lasso.valency["000"], [0]);
            assert_eq!(lasso.valency["111"], [1]);
        }
    }
}
