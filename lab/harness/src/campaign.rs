//! A *campaign* is all runs of one `synod test` command. This module runs a subject with one or
//! many seeds, and stores and prints the results. On request it shrinks a failure.
//!
//! Each run gets a line in the terminal, and a directory below `--store`. That directory has the
//! run's page, `run.html`. One run, the *reported* one, also gets a full report and decides the
//! exit status.
//!
//! A seed fixes the faults and the random choices of the clients. It cannot fix the timers and
//! threads of a real program, so a failure may not recur. Replay and shrinking therefore run a
//! schedule several times and count the failures. The module `shrink` chooses the smaller schedules
//! to try.

use std::io::Write;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, bail, ensure};
use parking_lot::Mutex;
use synod_core::Rng;
use synod_rig::interrupted;

use crate::args::{Common, Nemesis};
use crate::outcome::{Outcome, TrialVerdict, Validity, counted};
use crate::schedule::{Aim, Fault, FaultKind};
use crate::store::Store;
use crate::subject::{Subject, Trial};
use crate::{junit, page, report, shrink};

/// How often the printed replay command runs its schedule, and how often a shrunk schedule is run
/// to count its failures. More runs would show a rare failure again, but each takes the whole time
/// limit.
const REPLAYS: usize = 5;

// The exit status for each verdict. Status 2 is taken: it means that the test could not run.
const EXIT_VALID: u8 = 0;
const EXIT_INVALID: u8 = 1;
const EXIT_UNKNOWN: u8 = 3;

/// A run that has ended, and whose files are written.
#[derive(Clone)]
struct FinishedRun {
    trial: Trial,
    verdict: TrialVerdict,
    /// The report for the terminal.
    text: String,
    /// The contents of `results.json`.
    json: serde_json::Value,
    warnings: Vec<String>,
    /// The shell command that repeats the run.
    replay: String,
    duration: Duration,
}

impl FinishedRun {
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

    /// Whether this run is reported instead of an `earlier` one. The worst verdict must decide the
    /// exit status, so a campaign reports its first invalid run, or else its first unknown one, or
    /// else its last.
    fn supersedes(&self, earlier: &FinishedRun) -> bool {
        match earlier.verdict.validity {
            Validity::Valid => true,
            Validity::Unknown => self.verdict.is_invalid(),
            Validity::Invalid(_) => false,
        }
    }

    /// JUnit tells a *failure*, in which the subject is wrong, from an *error*, in which the test
    /// has no result. An unknown verdict is an error.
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

/// Counts the finished runs by their validity.
#[derive(Default)]
struct RunCounts {
    valid: usize,
    invalid: usize,
    unknown: usize,
}

impl RunCounts {
    fn add(&mut self, validity: Validity) {
        match validity {
            Validity::Valid => self.valid += 1,
            Validity::Invalid(_) => self.invalid += 1,
            Validity::Unknown => self.unknown += 1,
        }
    }

    fn total(&self) -> usize {
        self.valid + self.invalid + self.unknown
    }
}

/// The state that the threads of [`Campaign::side_by_side`] share under one lock.
struct TrialQueue<T, F> {
    /// The trials that have not started; `None` once no further trial may start.
    trials: Option<T>,
    on_finished: F,
}

/// All runs of one `synod test` command.
struct Campaign<'a> {
    args: &'a Common,
    subject: &'a dyn Subject,
    store: Store,
    /// The number of runs that may be in progress at once.
    jobs: usize,
    /// The words of the user's command, from which the replay command is derived.
    command_line: Vec<String>,
    /// The environment that a replay needs, as the start of a shell command: `NAME=value `.
    assignments: String,
}

/// Runs all that the flags ask for, and returns the exit status.
pub(crate) fn run(args: &Common, subject: &dyn Subject) -> anyhow::Result<u8> {
    let kinds = requested_kinds(args, subject);
    check_faults(&kinds, args, subject)?;
    // If the number of cores is unknown, assume the fewest.
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let campaign = Campaign {
        args,
        subject,
        store: Store::open(&args.store, &subject.name())?,
        jobs: args.jobs.unwrap_or_else(|| subject.jobs(cores)),
        command_line: std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect(),
        assignments: report::assignments(&subject.variables()),
    };
    // Write an empty JUnit report first. A wrong path then fails before the runs. And if this test
    // is killed, CI does not find the report of an earlier test in its place.
    campaign.write_junit(&[])?;
    let mut cases = Vec::new();
    let reported = campaign.run_seeds(&kinds, &mut cases);
    // An error is returned only after the report is written, so that CI gets the finished runs too.
    if let Err(error) = &reported {
        cases.push(junit_case_of_error(error));
    }
    campaign.write_junit(&cases)?;
    let reported = reported?;
    campaign.show(&reported);
    match reported.verdict.validity {
        Validity::Valid => Ok(EXIT_VALID),
        Validity::Unknown => Ok(EXIT_UNKNOWN),
        Validity::Invalid(_) => {
            // Only an invalid run has a failure that a smaller schedule could reproduce.
            campaign.shrink_if_requested(reported)?;
            Ok(EXIT_INVALID)
        }
    }
}

/// The JUnit case of a test that could not run. Without it, the report would show no problem.
fn junit_case_of_error(error: &anyhow::Error) -> junit::Case {
    let output = format!("{error:#}");
    let message = output.lines().next().unwrap_or_default().to_owned();
    let problem = Some(junit::Problem { is_failure: false, class: "could not run", message });
    junit::Case { name: "test".to_owned(), duration: Duration::ZERO, problem, output }
}

/// The kinds that `--nemesis` asks for. They are sorted, so that the schedule of a seed does not
/// depend on their order in the flag.
fn requested_kinds(args: &Common, subject: &dyn Subject) -> Vec<FaultKind> {
    let default = [subject.default_nemesis()];
    let requested = if args.nemesis.is_empty() { &default[..] } else { &args.nemesis };
    let mut kinds = Vec::new();
    for nemesis in requested {
        match nemesis {
            Nemesis::None => {}
            Nemesis::All => kinds.extend(subject.fault_kinds()),
            Nemesis::Kind(kind) => kinds.push(*kind),
        }
    }
    kinds.sort_unstable();
    kinds.dedup();
    kinds
}

/// Fails if one of `kinds`, or a fault in `--schedule`, could not be injected. A run without that
/// fault might pass, and the user would believe that the fault is tolerated.
fn check_faults(kinds: &[FaultKind], args: &Common, subject: &dyn Subject) -> anyhow::Result<()> {
    let scheduled: &[Fault] = match &args.schedule {
        Some(schedule) => &schedule.0,
        None => &[],
    };
    for &kind in kinds {
        if args.nemesis.contains(&Nemesis::All)
            && subject.fault_kinds().contains(&kind)
            && let Some(reason) = subject.obstacle(kind, &Aim::Random)
        {
            let available = FaultKind::list(&subject.available_fault_kinds()).replace(' ', "");
            bail!(
                "--nemesis all includes {}, but {reason}; to test only the other faults, pass --nemesis {available}",
                kind.name()
            );
        }
        // The aims of these faults are not drawn yet. Every subject supports a random target, so
        // this checks only the kind.
        check_available(kind, &Aim::Random, subject)?;
    }
    for fault in scheduled {
        check_available(fault.kind, &fault.aim, subject)?;
    }
    // Drawn faults always fit the time limit and the nodes, so only those of `--schedule` are
    // checked further.
    let nodes = subject.nodes();
    for fault in scheduled {
        ensure!(
            fault.at < args.time_limit,
            "--schedule: {fault} starts after the time limit; raise --time-limit"
        );
        if let Aim::Node(name) = &fault.aim
            && !nodes.contains(name)
        {
            bail!(
                "--schedule: {fault} has an unknown target; use busiest, ack, new-leader, mid-write, same, random, all, {}",
                nodes.join(", ")
            );
        }
    }
    Ok(())
}

fn check_available(kind: FaultKind, aim: &Aim, subject: &dyn Subject) -> anyhow::Result<()> {
    let supported = subject.fault_kinds();
    // The server file of `--server` can define faults of its own, whose kind is `Command`. The
    // flags were parsed before that file was read, so a misspelled name became a `Command` too.
    if matches!(kind, FaultKind::Command(_)) && !supported.contains(&kind) {
        bail!(FaultKind::unknown(kind.name(), supported));
    }
    // `supported` has only the kinds of `--nemesis all`. Other built-in kinds may be available by
    // name, so the subject decides on those.
    if let Some(reason) = subject.obstacle(kind, aim) {
        bail!(
            "the fault `{}` is not available in this test: {reason}; use {}",
            kind.name(),
            FaultKind::list(&subject.available_fault_kinds())
        );
    }
    Ok(())
}

impl Campaign<'_> {
    /// Prints text for people. A closed pipe must not change the exit status.
    fn say(&self, text: &str) {
        if self.args.json {
            // Standard output is reserved for the JSON.
            _ = writeln!(std::io::stderr(), "{text}");
        } else {
            _ = writeln!(std::io::stdout(), "{text}");
        }
    }

    fn print_json(&self, json: &serde_json::Value) {
        if self.args.json {
            _ = writeln!(std::io::stdout(), "{json}");
        }
    }

    /// Prints the full report of a run, and makes it the store's latest run.
    fn show(&self, run: &FinishedRun) {
        self.store.link_latest(&run.trial.directory);
        self.say(&format!("\n{}", run.report()));
    }

    fn write_junit(&self, cases: &[junit::Case]) -> anyhow::Result<()> {
        let Some(path) = &self.args.junit else { return Ok(()) };
        junit::write(path, &format!("synod test {}", self.subject.name()), cases)
    }

    /// Runs the seeds, adds a JUnit case for each to `cases`, and returns the run to report.
    fn run_seeds(
        &self,
        kinds: &[FaultKind],
        cases: &mut Vec<junit::Case>,
    ) -> anyhow::Result<FinishedRun> {
        let args = self.args;
        let first_seed = args.seed.unwrap_or_else(random_seed);
        // The three flags exclude each other, so their order here does not matter.
        let count = args.seeds.or(args.test_count).or(args.repeat).unwrap_or(1);
        // `--test-count` runs its seeds one after another, unless `--jobs` says otherwise. The
        // other flags run in parallel by default. A job needs a run, so `count` bounds the jobs.
        let jobs = if args.test_count.is_some() { args.jobs.unwrap_or(1) } else { self.jobs };
        let jobs = jobs.min(count);
        let trials = (0..count as u64).map(|number| self.trial(first_seed, number, kinds));
        self.announce(first_seed, count, jobs);

        let mut counts = RunCounts::default();
        let mut reported: Option<FinishedRun> = None;
        self.side_by_side(trials, jobs, |run| {
            self.print_json(&run.json);
            if count > 1 {
                // A single run needs no such line, because its full report follows.
                self.say_briefly(&run);
            }
            counts.add(run.verdict.validity);
            if args.junit.is_some() {
                let mut name = format!("seed {}", run.trial.seed);
                if args.repeat.is_some() {
                    // All runs have the same seed, and each case needs a name of its own.
                    name += &format!(", run {}", counts.total());
                }
                cases.push(run.junit_case(name));
            }
            if reported.as_ref().is_none_or(|earlier| run.supersedes(earlier)) {
                reported = Some(run);
            }
            // `--repeat` counts how often a schedule fails, so it needs all its runs. An unknown
            // verdict stops nothing, because a later seed may still find a failure.
            let stops = counts.invalid > 0 && !args.keep_going && args.repeat.is_none();
            if stops { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        let reported = reported.context("no run has finished")?;
        self.summarize(&counts, count, reported.trial.seed);
        Ok(reported)
    }

    /// The trial with this number, counted from 0. It gets its directory when it starts.
    fn trial(&self, first_seed: u64, number: u64, kinds: &[FaultKind]) -> Trial {
        let args = self.args;
        let seed = if args.repeat.is_some() { first_seed } else { first_seed.wrapping_add(number) };
        // With `--schedule`, the seed decides only what the schedule leaves open, and the requests.
        let schedule = match &args.schedule {
            Some(schedule) => schedule.clone(),
            None => self.subject.draw(seed, kinds, args.nemesis_interval, args.time_limit),
        };
        Trial { seed, schedule, time_limit: args.time_limit, directory: PathBuf::new() }
    }

    /// Prints what is about to run. It has the seed, which the user needs even if a run hangs.
    fn announce(&self, first_seed: u64, count: usize, jobs: usize) {
        let nodes = counted(self.subject.nodes().len() as u64, "node");
        let seconds = self.args.time_limit.as_secs_f64();
        let runs =
            if count > 1 { format!(", {count} runs, {jobs} at a time") } else { String::new() };
        let name = self.subject.name();
        self.say(&format!("Testing {name} on {nodes} for {seconds} s, seed {first_seed}{runs}"));
    }

    /// Prints the verdict on one of several runs. The warnings are included, because the run may
    /// get no full report.
    fn say_briefly(&self, run: &FinishedRun) {
        self.say(&format!("seed {}: {}", run.trial.seed, run.verdict.headline()));
        for warning in &run.warnings {
            self.say(&format!("  warning: {warning}"));
        }
    }

    /// Prints how the `planned` runs have ended. The report of `seed` follows this summary.
    fn summarize(&self, counts: &RunCounts, planned: usize, seed: u64) {
        let RunCounts { valid, invalid, unknown } = counts;
        if self.args.repeat.is_some() {
            let runs = counted(counts.total() as u64, "run");
            // A server that is stuck again must not read as fixed.
            let undecided = match unknown {
                0 => String::new(),
                unknown => format!(", and its verdict was unknown in {unknown}"),
            };
            self.say(&format!("\nThe schedule failed in {invalid} of {runs}{undecided}."));
        } else if planned > 1 {
            let skipped = match planned - counts.total() {
                0 => String::new(),
                skipped => format!(", {skipped} not run (--keep-going runs all)"),
            };
            self.say(&format!(
                "\n{planned} seeds: {valid} valid, {invalid} invalid, {unknown} unknown{skipped}. Seed {seed}:"
            ));
        }
    }

    /// Runs trials on `jobs` threads, and calls `on_finished` for one finished run at a time. After
    /// an error, or after `on_finished` breaks, no new trial starts, but the running ones complete.
    fn side_by_side(
        &self,
        trials: impl Iterator<Item = Trial> + Send,
        jobs: usize,
        on_finished: impl FnMut(FinishedRun) -> ControlFlow<()> + Send,
    ) -> anyhow::Result<()> {
        let queue = Mutex::new(TrialQueue { trials: Some(trials), on_finished });
        let work = || -> anyhow::Result<()> {
            loop {
                // The lock is released before the run, or the runs would not be parallel.
                let next = queue.lock().trials.as_mut().and_then(Iterator::next);
                let Some(trial) = next else { return Ok(()) };
                let result = self.run_one(trial);
                let mut queue = queue.lock();
                let flow = match result {
                    Ok(run) => (queue.on_finished)(run),
                    Err(error) => {
                        queue.trials = None;
                        return Err(error);
                    }
                };
                if flow.is_break() {
                    queue.trials = None;
                }
            }
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
            for thread in threads {
                thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            }
            Ok(())
        })
    }

    /// Executes a trial in a new directory, and writes its results and its page there.
    fn run_one(&self, mut trial: Trial) -> anyhow::Result<FinishedRun> {
        ensure!(!interrupted(), "interrupted");
        let start = Instant::now();
        trial.directory = self.store.create_run()?;
        let mut outcome = match self.subject.run(&trial) {
            Ok(outcome) => outcome,
            Err(error) => {
                // This removes only an empty directory. One with logs may explain the error.
                _ = std::fs::remove_dir(&trial.directory);
                return Err(error);
            }
        };
        // Ctrl-C stops the nodes, which the verdict would blame on the subject.
        ensure!(!interrupted(), "interrupted");
        // A fault can miss, as when it kills a node that is down already. The user must learn if
        // all have missed. A run without faults does not claim to test any, and needs no warning.
        let has_faults = !outcome.faults.is_empty();
        if has_faults && outcome.faults.iter().all(|fault| fault.effect.is_none()) {
            let advice =
                "no fault had any effect, so this run does not show that faults are tolerated";
            outcome.warnings.push(advice.to_owned());
        }

        let replay =
            self.assignments.clone() + &report::replay_command(&self.command_line, &trial, REPLAYS);
        let text = report::text(&outcome);
        let json = report::json(&trial, &outcome, &replay);
        let page = page::page(&mut outcome, &replay);
        write_file(&trial.directory.join("results.json"), &format!("{json:#}\n"))?;
        write_file(&trial.directory.join("run.html"), &page)?;
        let Outcome { verdict, warnings, .. } = outcome;
        Ok(FinishedRun { trial, verdict, text, json, warnings, replay, duration: start.elapsed() })
    }

    /// Shrinks a failure if `--shrink` asks for that, and otherwise suggests the flag.
    fn shrink_if_requested(&self, failure: FinishedRun) -> anyhow::Result<()> {
        let has_faults = !failure.trial.schedule.0.is_empty();
        if !self.args.shrink {
            if has_faults {
                self.say("Add --shrink to reduce the schedule to the fewest faults.");
            }
            return Ok(());
        }
        if !has_faults {
            // The user still learns how often the failure recurs, as at the end of shrinking.
            self.say("\nThe run has no faults, so there is nothing to shrink.");
            return self.count_recurrence(&failure);
        }
        self.shrink(failure)
    }

    /// Shrinks the schedule of a failed run. Of the many runs that this takes, only the smallest
    /// failure stays stored.
    fn shrink(&self, original: FinishedRun) -> anyhow::Result<()> {
        let faults = |trial: &Trial| counted(trial.schedule.0.len() as u64, "fault");
        self.say(&format!("\nShrinking {}", faults(&original.trial)));
        let mut best = original.clone();
        // The shrinker proposes a batch of smaller trials at a time. It gets back the trial that
        // still fails, from which it continues, or `None` if the whole batch has passed.
        shrink::shrink(original.trial.clone(), |candidates| {
            let Some(smallest) = self.find_failure(candidates, original.verdict.validity)? else {
                return Ok(None);
            };
            let previous = std::mem::replace(&mut best, smallest);
            // The path of the original run has been printed, so its files must stay.
            if previous.trial.directory != original.trial.directory {
                discard(&previous);
            }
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
        // If nothing smaller failed, the report of this run has been printed already.
        if best.trial.directory != original.trial.directory {
            self.show(&best);
        }
        Ok(())
    }

    /// Runs candidates until one fails with this `validity`, which includes the class of the
    /// failure, such as `crash`. A failure of another class may be another bug, and does not count.
    /// If several runs fail in the same way, it returns the smallest. The files of all other runs
    /// are deleted.
    fn find_failure(
        &self,
        candidates: Vec<Trial>,
        validity: Validity,
    ) -> anyhow::Result<Option<FinishedRun>> {
        let mut failed: Vec<FinishedRun> = Vec::new();
        self.side_by_side(candidates.into_iter(), self.jobs, |run| {
            if run.verdict.validity == validity {
                failed.push(run);
            } else {
                discard(&run);
            }
            if failed.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        // Runs that were in progress at the first failure may have failed too. The smallest has the
        // fewest faults, and then the shortest time limit. It is sorted to the end.
        failed.sort_by_key(|run| {
            std::cmp::Reverse((run.trial.schedule.0.len(), run.trial.time_limit))
        });
        let smallest = failed.pop();
        for larger in &failed {
            discard(larger);
        }
        Ok(smallest)
    }

    /// Repeats a failed trial, and reports how often it fails in the same way.
    fn count_recurrence(&self, failure: &FinishedRun) -> anyhow::Result<()> {
        let mut recurred = 0;
        let trials = std::iter::repeat_n(failure.trial.clone(), REPLAYS);
        self.side_by_side(trials, self.jobs, |run| {
            if run.verdict.validity == failure.verdict.validity {
                recurred += 1;
            }
            discard(&run);
            ControlFlow::Continue(())
        })?;
        self.say(&format!("The failure recurred in {recurred} of {REPLAYS} runs."));
        // With `--json`, the repetitions get no objects of their own. The failure's object is
        // printed instead, with the count added.
        let mut json = failure.json.clone();
        json["recurrence"] = serde_json::json!({"failed": recurred, "runs": REPLAYS});
        self.print_json(&json);
        Ok(())
    }
}

fn write_file(file: &Path, contents: &str) -> anyhow::Result<()> {
    std::fs::write(file, contents).with_context(|| format!("cannot write {}", file.display()))
}

/// Deletes the files of a run that will not be reported. An error only leaves files behind, which
/// is no reason to fail the test.
fn discard(run: &FinishedRun) {
    _ = std::fs::remove_dir_all(&run.trial.directory);
}

/// A seed that is short enough to type. The process ID is mixed in, so that tests that start at the
/// same time get different seeds.
fn random_seed() -> u64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    Rng::new(now.as_nanos() as u64 ^ u64::from(std::process::id())).below(1_000_000)
}
