//! Runs a subject with one or many seeds, stores and prints the results, and shrinks a failure.
//!
//! A seed fixes the faults and the random choices of the clients. It cannot fix the timers and
//! threads of a real program, so a failure may not recur. Replay and shrinking therefore run a
//! schedule several times and count.

use std::io::Write;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, bail, ensure};
use synod_core::Rng;
use synod_rig::interrupted;

use crate::args::{Common, Nemesis};
use crate::outcome::{Outcome, Validity, Verdict, counted};
use crate::schedule::{Aim, FaultKind};
use crate::store::Store;
use crate::subject::{Subject, Trial};
use crate::{junit, page, report, shrink};

/// How often a replay runs its schedule.
const REPLAYS: usize = 5;

/// A run that has ended, and whose files are written.
#[derive(Clone)]
struct Finished {
    trial: Trial,
    verdict: Verdict,
    text: String,
    json: serde_json::Value,
    warnings: Vec<String>,
    replay: String,
    duration: Duration,
}

impl Finished {
    /// The report, with the path of the page and, unless the run is valid, the command that repeats
    /// it.
    fn report(&self) -> String {
        let report =
            format!("{}\nPage: {}", self.text, self.trial.directory.join("run.html").display());
        if self.verdict.validity == Validity::Valid {
            return report;
        }
        format!("{report}\nReplay: {}", self.replay)
    }

    fn junit_case(&self, name: String) -> junit::Case {
        let message = self.verdict.headline();
        let problem = match self.verdict.validity {
            Validity::Valid => None,
            Validity::Unknown => {
                Some(junit::Problem { is_failure: false, class: "unknown", message })
            }
            Validity::Invalid(class) => Some(junit::Problem { is_failure: true, class, message }),
        };
        junit::Case { name, duration: self.duration, problem, output: self.report() }
    }
}

struct Campaign<'a> {
    args: &'a Common,
    subject: &'a dyn Subject,
    store: Store,
    jobs: usize,
    command_line: Vec<String>,
    /// The environment that a replay needs, as the start of a shell command.
    assignments: String,
}

/// Runs all that the flags ask for, and returns the exit status.
pub(crate) fn run(args: &Common, subject: &dyn Subject) -> anyhow::Result<u8> {
    let kinds = fault_kinds(args, subject)?;
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let campaign = Campaign {
        args,
        subject,
        store: Store::open(&args.store, &subject.name())?,
        jobs: args.jobs.unwrap_or_else(|| subject.jobs(cores)),
        command_line: std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect(),
        assignments: report::assignments(&subject.variables()),
    };
    // A wrong path must not show only after the runs, and the report of an earlier test must not
    // stay.
    campaign.write_junit(&[])?;
    let mut cases = Vec::new();
    let reported = campaign.run_seeds(&kinds, &mut cases);
    if let Err(error) = &reported {
        let output = format!("{error:#}");
        let message = output.lines().next().unwrap_or_default().to_owned();
        let problem = Some(junit::Problem { is_failure: false, class: "could not run", message });
        cases.push(junit::Case {
            name: "test".to_owned(),
            duration: Duration::ZERO,
            problem,
            output,
        });
    }
    campaign.write_junit(&cases)?;
    let reported = reported?;
    campaign.show(&reported);
    match reported.verdict.validity {
        Validity::Valid => return Ok(0),
        Validity::Unknown => return Ok(3),
        Validity::Invalid(_) if reported.trial.schedule.0.is_empty() && args.shrink => {
            campaign.say("\nThe run has no faults, so there is nothing to shrink.");
            campaign.count_recurrence(&reported)?;
        }
        Validity::Invalid(_) if args.shrink => campaign.shrink(reported)?,
        Validity::Invalid(_) if reported.trial.schedule.0.is_empty() => {}
        Validity::Invalid(_) => {
            campaign.say("Add --shrink to reduce the schedule to the fewest faults.")
        }
    }
    Ok(1)
}

/// The kinds that `--nemesis` asks for. Fails if it or `--schedule` names what the subject does not
/// have.
fn fault_kinds(args: &Common, subject: &dyn Subject) -> anyhow::Result<Vec<FaultKind>> {
    let supported = subject.fault_kinds();
    let mut kinds = Vec::new();
    for nemesis in
        args.nemesis.iter().chain(args.nemesis.is_empty().then_some(&subject.default_nemesis()))
    {
        match nemesis {
            Nemesis::None => {}
            Nemesis::All => kinds.extend(supported),
            Nemesis::Kind(kind) => kinds.push(*kind),
        }
    }
    kinds.sort_unstable();
    kinds.dedup();
    let scheduled = args.schedule.as_ref().map_or(&[][..], |schedule| &schedule.0);
    let drawn = kinds.iter().map(|kind| (*kind, &Aim::Random));
    for (kind, aim) in drawn.chain(scheduled.iter().map(|fault| (fault.kind, &fault.aim))) {
        if matches!(kind, FaultKind::Command(_)) && !supported.contains(&kind) {
            bail!(FaultKind::unknown(kind.name(), supported));
        }
        if let Some(reason) = subject.obstacle(kind, aim) {
            bail!(
                "the fault `{}` is not available in this test: {reason}; use {}",
                kind.name(),
                FaultKind::list(supported)
            );
        }
    }
    let nodes = subject.nodes();
    for fault in scheduled {
        ensure!(
            fault.at < args.time_limit,
            "--schedule: {fault} starts after the time limit; raise --time-limit"
        );
        if matches!(&fault.aim, Aim::Node(name) if !nodes.contains(name)) {
            bail!(
                "--schedule: {fault} has an unknown target; use busiest, ack, new-leader, mid-write, random, all, {}",
                nodes.join(", ")
            );
        }
    }
    Ok(kinds)
}

impl Campaign<'_> {
    /// Prints text for people. A closed pipe must not change the exit status.
    fn say(&self, text: &str) {
        _ = match self.args.json {
            true => writeln!(std::io::stderr(), "{text}"),
            false => writeln!(std::io::stdout(), "{text}"),
        };
    }

    fn print_json(&self, json: &serde_json::Value) {
        if self.args.json {
            _ = writeln!(std::io::stdout(), "{json}");
        }
    }

    fn show(&self, run: &Finished) {
        self.store.link_latest(&run.trial.directory);
        self.say(&format!("\n{}", run.report()));
    }

    fn write_junit(&self, cases: &[junit::Case]) -> anyhow::Result<()> {
        let Some(path) = &self.args.junit else { return Ok(()) };
        junit::write(path, &format!("synod test {}", self.subject.name()), cases)
    }

    /// Runs the seeds, and returns the run to report: the first invalid one, or else an unknown
    /// one, or else the last.
    fn run_seeds(
        &self,
        kinds: &[FaultKind],
        cases: &mut Vec<junit::Case>,
    ) -> anyhow::Result<Finished> {
        let args = self.args;
        let first = args.seed.unwrap_or_else(random_seed);
        let count = args.seeds.or(args.test_count).or(args.repeat).unwrap_or(1);
        let jobs =
            if args.test_count.is_some() { args.jobs.unwrap_or(1) } else { self.jobs }.min(count);
        let trials = (0..count as u64).map(|number| {
            let seed = if args.repeat.is_some() { first } else { first.wrapping_add(number) };
            let drawn = || self.subject.draw(seed, kinds, args.nemesis_interval, args.time_limit);
            let schedule = args.schedule.clone().unwrap_or_else(drawn);
            Trial { seed, schedule, time_limit: args.time_limit, directory: PathBuf::new() }
        });
        let (nodes, seconds) =
            (counted(self.subject.nodes().len() as u64, "node"), args.time_limit.as_secs_f64());
        let runs =
            if count > 1 { format!(", {count} runs, {jobs} at a time") } else { String::new() };
        self.say(&format!(
            "Testing {} on {nodes} for {seconds} s, seed {first}{runs}",
            self.subject.name()
        ));

        let (mut invalid, mut unknown, mut done) = (0, 0, 0);
        let mut reported: Option<Finished> = None;
        self.side_by_side(trials, jobs, |run| {
            self.print_json(&run.json);
            if count > 1 {
                self.say(&format!("seed {}: {}", run.trial.seed, run.verdict.headline()));
                // Only one run gets a full report.
                for warning in &run.warnings {
                    self.say(&format!("  warning: {warning}"));
                }
            }
            done += 1;
            if args.junit.is_some() {
                let repetition =
                    if args.repeat.is_some() { format!(", run {done}") } else { String::new() };
                cases.push(run.junit_case(format!("seed {}{repetition}", run.trial.seed)));
            }
            invalid += usize::from(run.verdict.is_invalid());
            unknown += usize::from(run.verdict.validity == Validity::Unknown);
            let replaces = |old: &Finished| match old.verdict.validity {
                Validity::Valid => true,
                Validity::Unknown => run.verdict.is_invalid(),
                Validity::Invalid(_) => false,
            };
            if reported.as_ref().is_none_or(replaces) {
                reported = Some(run);
            }
            let stops = invalid > 0 && !args.keep_going && args.repeat.is_none();
            if stops { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        let reported = reported.context("no run has finished")?;
        if args.repeat.is_some() {
            self.say(&format!(
                "\nThe schedule failed in {invalid} of {}.",
                counted(done as u64, "run")
            ));
        } else if count > 1 {
            let skipped = match count - done {
                0 => String::new(),
                skipped => format!(", {skipped} not run (--keep-going runs all)"),
            };
            let (valid, seed) = (done - invalid - unknown, reported.trial.seed);
            self.say(&format!(
                "\n{count} seeds: {valid} valid, {invalid} invalid, {unknown} unknown{skipped}. Seed {seed}:"
            ));
        }
        Ok(reported)
    }

    /// Runs trials on `jobs` threads. After `finished` breaks no new trial starts, but the running
    /// ones complete.
    fn side_by_side(
        &self,
        trials: impl Iterator<Item = Trial> + Send,
        jobs: usize,
        finished: impl FnMut(Finished) -> ControlFlow<()> + Send,
    ) -> anyhow::Result<()> {
        let shared = Mutex::new((Some(trials), finished));
        let lock = || shared.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let work = || -> anyhow::Result<()> {
            loop {
                let Some(trial) = lock().0.as_mut().and_then(Iterator::next) else { return Ok(()) };
                let run = self.run_one(trial).inspect_err(|_| lock().0 = None)?;
                let (trials, finished) = &mut *lock();
                if finished(run).is_break() {
                    *trials = None;
                }
            }
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
            threads.into_iter().try_for_each(|thread| {
                thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            })
        })
    }

    fn run_one(&self, mut trial: Trial) -> anyhow::Result<Finished> {
        ensure!(!interrupted(), "interrupted");
        let start = Instant::now();
        trial.directory = self.store.create_run()?;
        // An empty directory is of no use; one with logs stays.
        let mut outcome =
            self.subject.run(&trial).inspect_err(|_| _ = std::fs::remove_dir(&trial.directory))?;
        ensure!(!interrupted(), "interrupted");
        if !outcome.faults.is_empty() && outcome.faults.iter().all(|fault| fault.effect.is_none()) {
            let advice =
                "no fault had any effect, so this run does not show that faults are tolerated";
            outcome.warnings.push(advice.to_owned());
        }
        let replay =
            self.assignments.clone() + &report::replay_command(&self.command_line, &trial, REPLAYS);
        let (text, json) = (report::text(&outcome), report::json(&trial, &outcome, &replay));
        for (name, contents) in [
            ("results.json", format!("{json:#}\n")),
            ("run.html", page::page(&mut outcome, &replay)),
        ] {
            let file = trial.directory.join(name);
            std::fs::write(&file, contents)
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
        let Outcome { verdict, warnings, .. } = outcome;
        Ok(Finished { trial, verdict, text, json, warnings, replay, duration: start.elapsed() })
    }

    /// Shrinks the schedule of a failed run. Of the many runs that this takes, only the smallest
    /// failure stays stored.
    fn shrink(&self, original: Finished) -> anyhow::Result<()> {
        let faults = |trial: &Trial| counted(trial.schedule.0.len() as u64, "fault");
        self.say(&format!("\nShrinking {}", faults(&original.trial)));
        let mut best = original.clone();
        shrink::shrink(original.trial.clone(), |candidates| {
            let mut failed: Vec<Finished> = Vec::new();
            self.side_by_side(candidates.into_iter(), self.jobs, |run| {
                match run.verdict.validity == original.verdict.validity {
                    true => failed.push(run),
                    false => discard(&run),
                }
                if failed.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            failed.sort_by_key(|run| {
                std::cmp::Reverse((run.trial.schedule.0.len(), run.trial.time_limit))
            });
            let Some(smallest) = failed.pop() else { return Ok(None) };
            failed.push(std::mem::replace(&mut best, smallest));
            failed
                .iter()
                .filter(|run| run.trial.directory != original.trial.directory)
                .for_each(discard);
            self.say(&format!(
                "  still fails with {} in {} s",
                faults(&best.trial),
                best.trial.time_limit.as_secs_f64()
            ));
            Ok(Some(best.trial.clone()))
        })?;
        self.say(&format!(
            "Shrunk from {} to {}: {}",
            faults(&original.trial),
            faults(&best.trial),
            best.trial.schedule
        ));
        self.count_recurrence(&best)?;
        if best.trial.directory != original.trial.directory {
            self.show(&best);
        }
        Ok(())
    }

    fn count_recurrence(&self, failure: &Finished) -> anyhow::Result<()> {
        let mut recurred = 0;
        self.side_by_side(std::iter::repeat_n(failure.trial.clone(), REPLAYS), self.jobs, |run| {
            recurred += usize::from(run.verdict.validity == failure.verdict.validity);
            discard(&run);
            ControlFlow::Continue(())
        })?;
        self.say(&format!("The failure recurred in {recurred} of {REPLAYS} runs."));
        let mut json = failure.json.clone();
        json["recurrence"] = serde_json::json!({"failed": recurred, "runs": REPLAYS});
        self.print_json(&json);
        Ok(())
    }
}

fn discard(run: &Finished) {
    _ = std::fs::remove_dir_all(&run.trial.directory);
}

/// A seed that is short enough to type.
fn random_seed() -> u64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    Rng::new(now.as_nanos() as u64 ^ u64::from(std::process::id())).below(1_000_000)
}
