//! Mutation testing of the simulator: each mutant is our own code with one rule left out, and must
//! be found.
//!
//! A seed stops reaching its bug whenever the code changes, so none is pinned. A mutant counts as
//! found when several seeds or one script violate a property with it. The same runs must pass
//! without the mutant. A script whose trace merely changes counts only for a mutant that cannot
//! break safety.
//!
//! | file | contents |
//! |---|---|
//! | `methods`, `aims` | the method for each mutant that random runs find late |
//! | `search` | random runs, aimed by their options |
//! | `script` | scripts that control every message |
//! | `harmless` | the mutants that cannot break safety, and why |
//! | `page` | the results as a report, and as a page of the manual |

mod aims;
mod harmless;
mod methods;
mod page;
mod script;
mod search;

use std::collections::BTreeSet;
use std::panic::catch_unwind;
use std::sync::Mutex;

use anyhow::Context as _;
use synod_sim::mutants::{ActiveMutant, Mutant};
use synod_store_sim::protocols::{PBFT, Simulator};
use synod_store_sim::store::StoreSubject;

use crate::scenarios::RunResult;
use methods::Method;
use search::Search;

/// The number of seeds that must find a mutant: a single one may be luck.
const HITS: usize = 3;
/// The usual bound of a search, in runs.
pub const RUNS: u64 = 1000;
/// The usual duration of the faults in a run that is not aimed.
pub const SECONDS: u64 = 5;

/// Searches for mutants within limits.
#[derive(Debug)]
pub struct Hunt {
    runs: u64,
    seconds: u64,
    /// The runs that have passed without a mutant. Most mutants share them.
    passed: Mutex<BTreeSet<(String, u64)>>,
}

/// The result for one mutant.
#[derive(Debug)]
pub struct Finding {
    /// The mutant.
    pub mutant: Mutant,
    /// How it was searched for, in Markdown.
    pub method: String,
    /// The method without its details, such as "aimed runs".
    pub method_kind: &'static str,
    /// What shows it.
    pub evidence: Evidence,
}

/// What shows a mutant.
#[derive(Debug)]
pub enum Evidence {
    /// Runs violate properties.
    Seeds {
        /// Each seed that finds it, with the violated property.
        hits: Vec<(u64, &'static str)>,
        /// The number of seeds that were run.
        runs: usize,
    },
    /// A script violates this property.
    Violation(&'static str),
    /// A script violates no property, but has other effects than the recorded ones.
    ChangedTrace,
    /// A script has the recorded effects.
    SameTrace,
}

impl Finding {
    /// Whether the evidence is enough.
    #[must_use]
    pub fn is_found(&self) -> bool {
        match &self.evidence {
            Evidence::Seeds { hits, .. } => hits.len() >= HITS,
            Evidence::Violation(_) => true,
            Evidence::ChangedTrace => harmless::reason(self.mutant).is_some(),
            Evidence::SameTrace => false,
        }
    }
}

/// Whether a script finds a mutant, which takes only milliseconds.
#[must_use]
pub fn is_scripted(mutant: Mutant) -> bool {
    matches!(methods::of(mutant), Method::Script(_))
}

impl Hunt {
    /// Creates a hunt with at most `runs` runs for each mutant. Runs that are not aimed have faults
    /// for `seconds`.
    #[must_use]
    pub fn new(runs: u64, seconds: u64) -> Hunt {
        Hunt { runs, seconds, passed: Mutex::default() }
    }

    /// Searches for one of a simulator's mutants.
    ///
    /// # Errors
    /// If a run or a script fails without the mutant.
    pub fn find(&self, simulator: &'static Simulator, mutant: Mutant) -> anyhow::Result<Finding> {
        let method = methods::of(mutant);
        let method_kind = match method {
            Method::Random => "random runs",
            Method::Aimed(_) | Method::AimedUnderPbft(_) => "aimed runs",
            Method::Scenario { .. } => "scenarios",
            Method::Script(_) => "scripts",
        };
        let (method, evidence) = match method {
            Method::Random => {
                let search = Search::new(simulator, &format!("--seconds {}", self.seconds), &[])?;
                ("random runs".to_owned(), self.search(&search, mutant))
            }
            Method::Aimed(aim) => {
                let search = Search::new(simulator, aim.flags, aim.conditions)?;
                (format!("runs with {aim}"), self.search(&search, mutant))
            }
            Method::AimedUnderPbft(aim) => {
                let search = Search::new(PBFT, aim.flags, aim.conditions)?;
                (format!("runs of PBFT with {aim}"), self.search(&search, mutant))
            }
            Method::Scenario { module, name, run } => {
                let evidence = self.sample(name, 1.., mutant, |seed, mutant| {
                    let _active = ActiveMutant::<StoreSubject>::new(mutant);
                    catch_unwind(|| run(seed, mutant)).unwrap_or(Err("no panic"))
                });
                (
                    format!("scenario [`{name}`](../../../lab/simulate/src/scenarios/{module}.rs)"),
                    evidence,
                )
            }
            Method::Script(script) => (script.link(), script.judge(mutant)),
        };
        let evidence = evidence.with_context(|| format!("mutant {}", mutant.name))?;
        Ok(Finding { mutant, method, method_kind, evidence })
    }

    fn search(&self, search: &Search, mutant: Mutant) -> anyhow::Result<Evidence> {
        self.sample(&search.command, search.seeds(), mutant, |seed, mutant| {
            search.run(seed, mutant)
        })
    }

    /// Runs seeds until enough of them have failed.
    fn sample(
        &self,
        name: &str,
        seeds: impl Iterator<Item = u64>,
        mutant: Mutant,
        run: impl Fn(u64, Option<&str>) -> RunResult,
    ) -> anyhow::Result<Evidence> {
        let passed = || self.passed.lock().expect("nothing panics under this lock");
        let mut hits = Vec::new();
        let mut runs = 0;
        for seed in seeds.take(self.runs as usize) {
            runs += 1;
            let Err(property) = run(seed, Some(mutant.name)) else { continue };
            // A seed that also fails without the mutant shows a real bug, and nothing about the
            // mutant.
            let control = (name.to_owned(), seed);
            if !passed().contains(&control) {
                if let Err(property) = run(seed, None) {
                    anyhow::bail!(
                        "seed {seed} of `{name}` violates \"{property}\" without the mutant"
                    );
                }
                passed().insert(control);
            }
            hits.push((seed, property));
            if hits.len() == HITS {
                break;
            }
        }
        Ok(Evidence::Seeds { hits, runs })
    }
}
