//! The flags of `synod test-client`.

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use synod_harness::parse::positive_seconds;

use crate::rules::{Policy, Rule};
use crate::scenario::Scenario;

/// Test how a program that uses etcd handles faults
///
/// Starts a new store, and runs your long-running program against it: once without a fault, and
/// once for each scenario. The verdict comes from the program's gRPC or JSON messages.
#[derive(clap::Args, Debug)]
#[command(
    args_override_self = true,
    after_help = "Exit status: 0 no scenario failed, 1 a scenario failed, 2 the test could not run, \
                  3 the program failed without a fault, wrote twice, or no fault (or not every \
                  fault of --only and --deny) was exercised, 130 interrupted."
)]
pub struct Args {
    /// The store's port on 127.0.0.1; 0 chooses a free one
    #[arg(long, default_value_t = 2379)]
    pub(crate) port: u16,
    /// A shell command that runs before each start of the program, to write the keys that it needs
    #[arg(long, value_name = "COMMAND")]
    pub(crate) setup: Option<String>,
    /// Run only these scenarios, separated by commas; no-fault always runs
    #[arg(long, value_name = "SCENARIOS", value_delimiter = ',')]
    pub(crate) only: Vec<Scenario>,
    /// How long the program may take to recover from a fault
    #[arg(long, value_name = "SECONDS", default_value = "45", value_parser = positive_seconds)]
    pub(crate) timeout: Duration,
    /// How long the run without a fault waits for a new kind of request: a watch, a lease or a write
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = positive_seconds)]
    pub(crate) observe: Duration,
    /// Fail if the program breaks one of these rules, instead of warning. The result is unknown
    /// if one of them cannot be tried
    #[arg(long, value_name = "RULES", value_delimiter = ',')]
    pub(crate) deny: Vec<Rule>,
    /// Do not report these rules
    #[arg(long, value_name = "RULES", value_delimiter = ',')]
    allow: Vec<Rule>,
    /// Allow a resumed watch to skip revisions, as a tail of live events does: --allow watch-gap
    #[arg(long)]
    allow_gaps: bool,

    /// Directory for the results; DIR/latest links to the last test
    #[arg(long, value_name = "DIR", default_value = "store", help_heading = "Output")]
    pub(crate) store: PathBuf,
    /// Print one JSON object for each scenario; all other text goes to standard error
    #[arg(long, help_heading = "Output")]
    pub(crate) json: bool,
    /// Write a JUnit XML report, with one test case for each exercised scenario
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub(crate) junit: Option<PathBuf>,

    /// The program and its arguments, after --. The store's address, 127.0.0.1:PORT, replaces
    /// {endpoint}, and is also in ETCD_ENDPOINTS and ETCDCTL_ENDPOINTS
    #[arg(value_name = "PROGRAM", required = true)]
    pub(crate) command: Vec<String>,
}

impl Args {
    /// The settings for the rules. Fails if the flags contradict each other.
    pub(crate) fn policy(&self) -> anyhow::Result<Policy> {
        let mut allowed = self.allow.clone();
        allowed.extend(self.allow_gaps.then_some(Rule::WatchGap));
        if let Some(rule) = self.deny.iter().find(|rule| allowed.contains(rule)) {
            anyhow::bail!("{} is both allowed and denied; remove one of the flags", rule.name());
        }
        Ok(Policy { timeout: self.timeout, allowed, denied: self.deny.clone() })
    }

    /// The selected scenarios that have a fault.
    pub(crate) fn fault_scenarios(&self) -> impl Iterator<Item = Scenario> {
        let all = Scenario::value_variants().iter().copied();
        all.filter(|scenario| *scenario != Scenario::NoFault)
            .filter(|scenario| self.only.is_empty() || self.only.contains(scenario))
    }
}
