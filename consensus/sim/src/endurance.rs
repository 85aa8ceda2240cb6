//! Long runs: one cluster simulated for, say, a year, with a summary to commit.
//!
//! A campaign runs many clusters, each for a minute. Problems that need months (growing numbers,
//! accumulating files, a cluster none of whose first members is left) only show here.
//! [`swarm::long_life`] makes the plan; the simulated [`Operator`] replaces lost machines; at the
//! end all faults are healed, the cluster must decide, and the checker gets the history of the
//! whole run.

use std::fmt::Write as _;
use std::time::Duration;

use crate::any_family::AnyFamily;
use crate::oracle::Judged;
use crate::subject::Subject;
use crate::swarm::{self, RunOptionsError};
use crate::trace::Recorder;
use crate::world::{Operator, Outcome, Recovery, World};

const DAY: Duration = Duration::from_secs(86_400);

/// The options of a long run.
#[derive(Clone, Copy, Debug)]
pub struct LongRun {
    /// How many days.
    pub days: u64,
    /// The seed.
    pub seed: u64,
    /// The mean time between two faults of each kind, in hours; disk corruption is ten times rarer.
    pub hours: u64,
}

/// The result of a long run.
pub struct LongRunResult<S: Subject> {
    /// The verdict of the oracles, and the figures.
    pub outcome: Outcome<S>,
    /// The summary as a page for the documentation.
    pub summary: String,
}

impl LongRun {
    /// Simulates the cluster until the last day or the first violation. After each day, `watch`
    /// gets the number of days and of decided commands so far.
    ///
    /// # Errors
    /// If the protocol does not support the options.
    pub fn live<S: Subject<Config: Default>>(
        &self,
        family: &'static dyn AnyFamily,
        mut watch: impl FnMut(u64, usize),
    ) -> Result<LongRunResult<S>, RunOptionsError> {
        let pace = Duration::from_secs(3600 * self.hours);
        let plan = swarm::long_life::<S>(family, self.seed, DAY * self.days as u32, pace)?;
        let planned = plan.planned.len();
        let mut world = World::<S>::new(self.seed, plan, Recorder::default());
        world.employ();
        let mut days = 0;
        while days < self.days && world.violation().is_none() {
            world.live_for(DAY);
            days += 1;
            watch(days, world.decided());
        }
        let operator = world.books().cloned().unwrap_or_default();
        let outcome = world.retire();
        let summary = self.summary(family.name(), days, planned, &operator, &outcome);
        Ok(LongRunResult { outcome, summary })
    }

    /// Formats the result as a Markdown page.
    fn summary<S: Subject>(
        &self,
        protocol: &str,
        days: u64,
        planned: usize,
        operator: &Operator,
        outcome: &Outcome<S>,
    ) -> String {
        let mut out = format!(
            "# {days} simulated days of one {protocol} cluster\n\nMade by `synod simulate endure --protocol {protocol} --days {0} --seed {1} --hours {2}`. Three replicas far \
             apart (20 to 660 ms one way, heartbeats of 1 s, election timeouts of 10 to 20 s, one packet in a thousand lost, one doubled, one in ten thousand damaged, clocks that \
             differ by up to 200 parts in a million), four clients with one operation in 66 s each on average and a watcher; every kind of fault once in {2} hours on average, damage to a disk \
             (rot, misdirected and lost writes, an empty disk) once in {3} hours for each kind. An operator looks in once a minute and replaces what is lost. At the end a core is \
             healed and must decide, all replicas are compared, and the whole history is judged by the checker.\n\n",
            self.days,
            self.seed,
            self.hours,
            self.hours * 10
        );
        let verdict = match &outcome.violation {
            None => "no violation".to_owned(),
            Some(violation) => violation.to_string(),
        };
        let counts = &outcome.counts;
        let judged = match outcome.judged {
            Some(Judged::Holds) => "holds",
            Some(Judged::Unknown) => "too hard to judge",
            None => "not judged",
        };
        let recovery = match outcome.recovery {
            Recovery::After(took) => format!("{:.1} s", took.as_secs_f64()),
            Recovery::NotTried => "not tried".to_owned(),
        };
        let mut row = |name: &str, value: String| {
            let _ = writeln!(out, "| {name} | {value} |");
        };
        row("what", "figure".to_owned());
        row("---", "---".to_owned());
        row("verdict", verdict);
        row("simulated", format!("{:.0} s", outcome.simulated.as_secs_f64()));
        row("trace hash", format!("{:016x}", outcome.hash));
        row("events", counts.events.to_string());
        row("operations asked, answered", format!("{}, {}", outcome.operations, outcome.answered));
        row("commands decided", outcome.decided.to_string());
        row("the clients' history", judged.to_owned());
        row("terms with a leader", outcome.leaders.to_string());
        row("starts of replicas", counts.starts.to_string());
        row("torn batches dropped by recovery", counts.torn.to_string());
        row("stops with a named error", counts.stopped.to_string());
        row("snapshots saved, received", format!("{}, {}", counts.saved, counts.installed));
        row("damaged frames refused", counts.frames_refused.to_string());
        row("machines replaced by the operator", operator.replaced.to_string());
        row("machines switched off", operator.retired.to_string());
        row("damage spared, because the cluster was not whole", operator.spared.to_string());
        row(
            "longest time without a decision",
            format!("{:.0} s", operator.longest_pause.as_secs_f64()),
        );
        row("the healed core decided again after", recovery);
        row("faults planned", planned.to_string());
        for (kind, count) in &counts.faults {
            row(&format!("fault: {}", kind.name()), count.to_string());
        }
        let disk_crash_points =
            outcome.coverage.sites.iter().filter(|(_, _, cut)| *cut > 0).count();
        row(
            "crash points at which the power was cut",
            (disk_crash_points + counts.send_crashes.len()).to_string(),
        );
        out
    }
}
