//! The result of each scenario and of the whole test: as text, JSON, JUnit and an exit status.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use synod_harness::junit::{self, Case, Problem};

use crate::args::Args;
use crate::event::Record;
use crate::program;
use crate::rules::{Activity, Finding, Rule};
use crate::scenario::Scenario;

/// The findings that `synod test-client` prints for one scenario. Its JSON has all of them.
const PRINTED_FINDINGS_MAX: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Failed,
    Warning,
    Passed,
    Exited,
    NotExercised,
}

impl Verdict {
    const ALL: [Verdict; 5] = [
        Verdict::Failed,
        Verdict::Warning,
        Verdict::Passed,
        Verdict::Exited,
        Verdict::NotExercised,
    ];

    fn name(self) -> &'static str {
        match self {
            Verdict::Failed => "failed",
            Verdict::Warning => "warning",
            Verdict::Passed => "passed",
            Verdict::Exited => "exited",
            Verdict::NotExercised => "not exercised",
        }
    }
}

/// What happened in one scenario.
pub(crate) struct Outcome {
    pub(crate) scenario: Scenario,
    pub(crate) activity: Activity,
    pub(crate) faults: Vec<Record>,
    pub(crate) findings: Vec<Finding>,
    /// The last call that the store has refused, with its error.
    pub(crate) last_error: Option<String>,
    /// The program's status, if it has exited by itself.
    pub(crate) exit: Option<ExitStatus>,
    /// For how long the program ran. `duration` includes the start of the store.
    pub(crate) lifetime: Duration,
    pub(crate) duration: Duration,
    /// The directory of the logs. It is `None` if the program was not run.
    pub(crate) directory: Option<PathBuf>,
}

impl Outcome {
    /// The outcome of a scenario whose trigger was missing in the run without a fault.
    pub(crate) fn without_run(scenario: Scenario) -> Outcome {
        Outcome {
            scenario,
            activity: Activity::default(),
            faults: Vec::new(),
            findings: Vec::new(),
            last_error: None,
            exit: None,
            lifetime: Duration::ZERO,
            duration: Duration::ZERO,
            directory: None,
        }
    }

    fn failure(&self) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.is_failure)
    }

    /// A write that was applied twice. Only the user knows whether that is harmless, and says so
    /// with `--allow` or `--deny`.
    fn double_write(&self) -> Option<&Finding> {
        let is_open = |finding: &&Finding| finding.rule == Rule::DoubleWrite && !finding.is_failure;
        self.findings.iter().find(is_open)
    }

    fn has_crashed(&self) -> bool {
        self.exit.is_some_and(|status| !status.success())
    }

    /// Whether the program has crashed before any fault. Its other exits then prove nothing.
    pub(crate) fn fails_without_fault(&self) -> bool {
        self.has_crashed() && self.faults.is_empty()
    }

    /// Whether the scenario neither speaks for the program nor against it.
    fn is_unknown(&self) -> bool {
        self.verdict() == Verdict::NotExercised
            || (self.failure().is_none()
                && (self.fails_without_fault() || self.double_write().is_some()))
    }

    fn verdict(&self) -> Verdict {
        let is_exercised = match self.scenario {
            Scenario::NoFault => self.activity.has_succeeded,
            _ => !self.faults.is_empty(),
        };
        if self.failure().is_some() {
            Verdict::Failed
        } else if !is_exercised {
            Verdict::NotExercised
        } else if !self.findings.is_empty() {
            Verdict::Warning
        } else if self.exit.is_some() {
            Verdict::Exited
        } else {
            Verdict::Passed
        }
    }

    /// Why the scenario was not exercised, or how the program has exited.
    fn reason(&self) -> Option<String> {
        let trigger = self.scenario.trigger();
        let has_unrenewed_lease =
            self.scenario == Scenario::LeaseExpiry && self.activity.longest_ttl.is_some();
        if let Some(error) = self.last_error.as_ref().filter(|_| !self.activity.has_succeeded) {
            return Some(format!("every call was refused: {error}"));
        }
        match (self.verdict(), self.exit) {
            (Verdict::NotExercised, Some(status)) => {
                Some(format!("the program exited too early ({status})"))
            }
            (Verdict::NotExercised, None) if has_unrenewed_lease => {
                Some("the program got a lease, but was not seen to keep it alive".to_owned())
            }
            (Verdict::NotExercised, None) => Some(format!("no {trigger} was seen")),
            (_, Some(status)) => Some(format!("the program stopped by itself ({status})")),
            (_, None) => None,
        }
    }

    fn text(&self) -> String {
        let mut out = format!("{:15}{}", self.scenario.name(), self.verdict().name());
        if let Some(reason) = self.reason() {
            _ = write!(out, ": {reason}");
        }
        out.push('\n');
        for finding in self.findings.iter().take(PRINTED_FINDINGS_MAX) {
            _ = writeln!(out, "  {}: {}", finding.rule.name(), finding.summary);
            for message in finding.excerpt.lines() {
                _ = writeln!(out, "  {message}");
            }
            _ = writeln!(out, "  Fix: {}", finding.fix);
        }
        if self.findings.len() > PRINTED_FINDINGS_MAX {
            _ = writeln!(out, "  results.json has all {} findings.", self.findings.len());
        }
        if let Some(directory) = &self.directory
            && (self.has_crashed() || !self.activity.has_succeeded)
        {
            let output = synod_rig::log_tail(&directory.join(program::LOG), program::QUOTED_LINES);
            for line in output.lines() {
                _ = writeln!(out, "  | {}", line.replace(char::is_control, " "));
            }
        }
        out
    }

    fn json(&self) -> Value {
        let verdict = self.verdict();
        let faults = self.faults.iter().map(|fault| fault.to_string().trim_start().to_owned());
        json!({
            "scenario": self.scenario.name(),
            "verdict": verdict.name(),
            "valid": (!self.is_unknown()).then_some(verdict != Verdict::Failed),
            "failure": self.failure().map(|finding| finding.rule.name()),
            "reason": self.reason(),
            "findings": self.findings.iter().map(finding_json).collect::<Vec<_>>(),
            "faults": faults.collect::<Vec<_>>(),
            "seconds": self.duration.as_secs_f64(),
            "directory": self.directory.as_deref().map(Path::to_string_lossy),
        })
    }

    fn junit_case(&self) -> Case {
        let problem = match self.failure() {
            Some(Finding { rule, summary, .. }) => {
                Some(Problem { is_failure: true, class: rule.name(), message: summary.clone() })
            }
            None if let Some(Finding { rule, summary, .. }) = self.double_write() => {
                Some(Problem { is_failure: false, class: rule.name(), message: summary.clone() })
            }
            None if self.is_unknown() => {
                let message = self.reason().unwrap_or_default();
                let class = if self.verdict() == Verdict::NotExercised {
                    "not-exercised"
                } else {
                    "exited"
                };
                Some(Problem { is_failure: false, class, message })
            }
            None => None,
        };
        let name = self.scenario.name().to_owned();
        Case { name, duration: self.duration, problem, output: self.text() }
    }
}

fn finding_json(finding: &Finding) -> Value {
    json!({
        "rule": finding.rule.name(),
        "severity": if finding.is_failure { "failure" } else { "warning" },
        "key": finding.key.as_deref().map(String::from_utf8_lossy),
        "revisions": finding.revisions,
        "summary": finding.summary,
        "messages": finding.excerpt.lines().iter().map(|line| line.trim_start()).collect::<Vec<_>>(),
        "fix": finding.fix,
    })
}

/// The outcomes so far.
pub(crate) struct Report<'a> {
    args: &'a Args,
    outcomes: Vec<Outcome>,
}

impl<'a> Report<'a> {
    pub(crate) fn new(args: &'a Args) -> Report<'a> {
        Report { args, outcomes: Vec::new() }
    }

    /// Prints an outcome, and keeps it for the summary.
    pub(crate) fn add(&mut self, outcome: Outcome) {
        self.print(&outcome.text());
        if self.args.json {
            _ = writeln!(std::io::stdout(), "{}", outcome.json());
        }
        self.outcomes.push(outcome);
    }

    /// Prints text for people. A closed pipe is ignored, so that the exit status stays the verdict.
    fn print(&self, text: &str) {
        if self.args.json {
            _ = std::io::stderr().write_all(text.as_bytes());
        } else {
            _ = std::io::stdout().write_all(text.as_bytes());
        }
    }

    fn count(&self, verdict: Verdict) -> usize {
        self.outcomes.iter().filter(|outcome| outcome.verdict() == verdict).count()
    }

    fn fails_without_fault(&self) -> bool {
        self.outcomes.iter().any(Outcome::fails_without_fault)
    }

    /// The age at which the program has crashed after a fault, if it may do so without one too.
    pub(crate) fn unexplained_crash(&self) -> Option<Duration> {
        let no_fault = self.outcomes.first()?;
        if no_fault.exit.is_some() || self.count(Verdict::Failed) > 0 || self.is_inconclusive() {
            return None;
        }
        let crashes = self.outcomes.iter().filter(|outcome| outcome.has_crashed());
        crashes.map(|outcome| outcome.lifetime).max().filter(|age| *age > no_fault.lifetime)
    }

    /// Whether the test has shown too little: the program does not work even without a fault, or got
    /// no fault at all, or not all that the user has named.
    fn is_inconclusive(&self) -> bool {
        if self.fails_without_fault() {
            true
        } else if self.args.only.is_empty() {
            self.outcomes.iter().all(|outcome| outcome.faults.is_empty())
        } else {
            self.count(Verdict::NotExercised) > 0
        }
    }

    pub(crate) fn exit_status(&self) -> u8 {
        if self.count(Verdict::Failed) > 0 {
            1
        } else if self.is_inconclusive()
            || self.has_double_write()
            || !self.untried_rules().is_empty()
        {
            3
        } else {
            0
        }
    }

    /// Prints the summary, and writes `results.json`.
    pub(crate) fn finish(&self, directory: &Path) -> Result<()> {
        let headline = match self.exit_status() {
            0 => "Valid",
            1 => "Invalid",
            _ => "Unknown",
        };
        let verdicts = Verdict::ALL.into_iter().filter(|verdict| self.count(*verdict) > 0);
        let counts: Vec<String> =
            verdicts.map(|verdict| format!("{} {}", self.count(verdict), verdict.name())).collect();
        self.print(&format!(
            "\n{headline}: {}. Logs: {}\n",
            counts.join(", "),
            directory.display()
        ));
        let refusal = self.outcomes.first().and_then(|no_fault| no_fault.last_error.as_ref());
        if let Some(error) = refusal.filter(|_| self.is_inconclusive()) {
            self.print(&format!(
                "Without a fault, the store refused a call: {error}\nEach run starts with an empty store. \
                 Create the program's keys and users, and enable authentication, with --setup.\n"
            ));
        } else if self.fails_without_fault() {
            self.print("The program fails even without a fault. It must keep running, in the foreground.\n");
        } else if self.is_inconclusive()
            && self.outcomes.iter().any(|outcome| outcome.exit.is_some())
        {
            self.print("The program must keep running, in the foreground.\n");
        } else if !self.outcomes.iter().any(|outcome| outcome.activity.has_called) {
            self.print(
                "The program did not call etcd's v3 API. Give it the store's address with {endpoint} \
                 or ETCD_ENDPOINTS. If it starts slowly, raise --observe.\n",
            );
        } else if self.is_inconclusive() {
            self.print("If the program's requests come late, raise --observe.\n");
        }
        if self.exit_status() == 3 {
            for (_, why) in self.untried_rules() {
                self.print(&format!("{why}\n"));
            }
            if self.has_double_write() {
                self.print(
                    "A write was applied twice. If that is harmless, pass --allow double-write; \
                     otherwise pass --deny double-write.\n",
                );
            }
        }
        let results: Value = self.outcomes.iter().map(Outcome::json).collect();
        let path = directory.join("results.json");
        std::fs::write(&path, format!("{results:#}\n"))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    fn has_double_write(&self) -> bool {
        self.outcomes.iter().any(|outcome| outcome.double_write().is_some())
    }

    /// The rules of `--deny` whose scenario was not exercised, each with a sentence that says so.
    /// Such a rule has guarded nothing.
    fn untried_rules(&self) -> Vec<(Rule, String)> {
        let mut untried = Vec::new();
        for &rule in &self.args.deny {
            let scenario = Scenario::testing(rule);
            let is_tried =
                |outcome: &Outcome| outcome.scenario == scenario && !outcome.faults.is_empty();
            if !self.outcomes.iter().any(is_tried) {
                let (name, scenario) = (rule.name(), scenario.name());
                untried.push((rule, format!(
                    "{name} was not tested, because {scenario} was not exercised. To accept that, remove {name} from --deny."
                )));
            }
        }
        untried
    }

    /// Writes the report of `--junit`. `error` says why the test could not run to its end.
    pub(crate) fn write_junit(&self, error: Option<&anyhow::Error>) -> Result<()> {
        let Some(path) = &self.args.junit else { return Ok(()) };
        // A scenario without its trigger must not look like a success. But it is an error only if
        // the exit status says so: a program need not use every feature of etcd.
        let is_listed = |outcome: &&Outcome| {
            outcome.verdict() != Verdict::NotExercised || self.is_inconclusive()
        };
        let mut cases: Vec<Case> =
            self.outcomes.iter().filter(is_listed).map(Outcome::junit_case).collect();
        for (rule, message) in self.untried_rules().into_iter().filter(|_| error.is_none()) {
            let output = message.clone();
            let problem = Some(Problem { is_failure: false, class: "not-exercised", message });
            cases.push(Case {
                name: rule.name().to_owned(),
                duration: Duration::ZERO,
                problem,
                output,
            });
        }
        if let Some(error) = error {
            let output = format!("{error:#}");
            let problem =
                Some(Problem { is_failure: false, class: "error", message: output.clone() });
            cases.push(Case { name: "run".to_owned(), duration: Duration::ZERO, problem, output });
        }
        junit::write(path, "synod test-client", &cases)
    }
}
