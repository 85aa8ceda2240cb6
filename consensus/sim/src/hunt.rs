//! Mutation testing of the simulator: each mutant is our own code with one rule left out, and the sweep must
//! find it.
//!
//! Mutants reproduce well-known bugs (each description names the system that shipped it): of a protocol, and of
//! the other layers ([`crate::mutants`]). They exist only with the cargo feature `mutants`,
//! and the option `mutant` activates one. A mutant that no seed finds is a gap in the simulator, and stays in
//! the table as such. A seed that also fails without the mutant does not count.

use std::fmt::Write as _;
use std::time::Duration;

use synod_core::Described as _;

use crate::family::Family;
use crate::faults::FaultSet;
use crate::mutants::Mutant;
use crate::subject::Subject;
use crate::swarm::{RunOptions, RunOptionsError};
use crate::trace::Recorder;
use crate::{mutants as beneath, seed};

/// The limits of a hunt.
#[derive(Clone, Copy, Debug)]
pub struct Hunt {
    /// The number of seeds to try for each mutant, from 1 on.
    pub seeds_max: u64,
    /// The length of each seed's safety phase.
    pub safety: Duration,
}

/// A seed that finds a mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hit {
    /// The seed.
    pub seed: u64,
    /// The violated property.
    pub property: &'static str,
}

/// The result for one mutant.
#[derive(Clone, Debug)]
pub struct HuntResult {
    /// The mutant.
    pub mutant: Mutant,
    /// The first seed that finds it, if any.
    pub hit: Option<Hit>,
    /// The duration, which the caller measures.
    pub took: Duration,
}

/// The mutants of a protocol; for Raft also those of the layers below.
#[must_use]
pub fn mutants<F: Family, S: Subject>() -> Vec<Mutant> {
    let own = F::Protocol::mutants().into_iter().map(|(name, story)| Mutant { part: F::NAME, name, story });
    let beneath = beneath::all::<S>().into_iter().filter(|_| F::NAME == "raft");
    own.chain(beneath).collect()
}

impl Hunt {
    /// Searches for the first seed that finds a mutant.
    ///
    /// # Errors
    /// If the protocol does not have it.
    pub fn hunt<F: Family, S: Subject<Config = ()>>(
        &self,
        mutant: &Mutant,
    ) -> Result<Option<Hit>, RunOptionsError> {
        let plain = RunOptions { faults: FaultSet::all(), safety: self.safety, ..RunOptions::default() };
        let options = vec![("mutant".to_owned(), mutant.name.to_owned())];
        let wishes = RunOptions { options, ..plain.clone() };
        for seed in 1..=self.seeds_max {
            if let Some(violation) = seed::run::<F, S>(&(), seed, &wishes, Recorder::default())?.violation
                && seed::run::<F, S>(&(), seed, &plain, Recorder::default())?.violation.is_none()
            {
                return Ok(Some(Hit { seed, property: violation.property }));
            }
        }
        Ok(None)
    }

    /// The results as a page for the documentation.
    #[must_use]
    pub fn table(&self, protocol: &str, found: &[HuntResult]) -> String {
        let mut seeds: Vec<u64> = found.iter().filter_map(|found| Some(found.hit.as_ref()?.seed)).collect();
        seeds.sort_unstable();
        let median = seeds.get(seeds.len() / 2).copied().unwrap_or_default();
        let (safety, most) = (self.safety.as_secs(), self.seeds_max);
        let mut out = format!(
            "# Mutants under {protocol}\n\nOur own code with one rule left out at a time, hunted by `synod simulate mutants --protocol {protocol}` (a build with `--features \
             mutants`; all faults, {safety} s of them each, seeds from 1, at most {most} for each mutant): **found {} of {}**, median seed {median}. The time is that of \
             one thread.\n\n| part | mutant | what it does | found at seed | violates | time |\n|---|---|---|---|---|---|\n",
            seeds.len(),
            found.len()
        );
        for HuntResult { mutant, hit, took } in found {
            let (seed, property) = match hit {
                Some(hit) => (hit.seed.to_string(), hit.property),
                None => (format!("**not in {most}**"), ""),
            };
            let Mutant { part, name, story } = mutant;
            let (story, took) = (story.trim(), took.as_secs_f64());
            let _ = writeln!(out, "| {part} | {name} | {story} | {seed} | {property} | {took:.1} s |");
        }
        out
    }
}
