//! What the simulated experiments share: a cluster with fixed options, an agenda for clients that
//! the experiment controls, and the check of their history.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use serde::Serialize;
use synod_check::budget::Budget;
use synod_check::history::ModelKind;
use synod_check::verdict::{Property, Report};
use synod_check::{Wanted, check};
use synod_core::{NodeId, Time};
use synod_store_sim::protocols::Plan;
use synod_store_sim::store::{Answer, Said};
use synod_store_sim::store::{Ended, Record};

pub use synod_sim::faults::{FaultKind, FaultSet};
pub use synod_sim::swarm::RunOptionsError;
pub use synod_sim::world::ReadLevel;
pub use synod_store_sim::protocols::{Simulator, World};

/// The level at which a client reads: a value of the header `synod-consistency`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Reading {
    /// Sees every write that was acknowledged before.
    Linearizable,
    /// Sees all that the client itself has written and read.
    Sequential,
    /// Sees all writes that the client has heard of.
    Causal,
    /// Sees what the replica has.
    Eventual,
}

impl Reading {
    /// All levels, from strong to weak.
    pub const ALL: [Reading; 4] =
        [Reading::Linearizable, Reading::Sequential, Reading::Causal, Reading::Eventual];

    /// The word in `synod-consistency`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Reading::Linearizable => "linearizable",
            Reading::Sequential => "sequential",
            Reading::Causal => "causal",
            Reading::Eventual => "eventual",
        }
    }

    /// Returns the simulator's level for such a read, which decides what the replica waits for.
    #[must_use]
    pub fn sees(self) -> ReadLevel {
        match self {
            Reading::Linearizable => ReadLevel::Linearizable,
            Reading::Sequential | Reading::Causal => ReadLevel::Session,
            Reading::Eventual => ReadLevel::Local,
        }
    }

    /// The levels that a protocol gives (see `synod contract`).
    #[must_use]
    pub fn given_by(simulator: &Simulator) -> &'static [Reading] {
        use synod_sim::family::Reads;
        match (simulator.reads(), simulator.order()) {
            (Reads::Fenced, _) => &Reading::ALL,
            (Reads::Local, synod_sim::script::Order::Causal) => &Reading::ALL[2..],
            (Reads::Local, _) => &Reading::ALL[3..],
        }
    }
}

/// The heartbeat interval among the usual options.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(50);

/// The options of all experiments. Similar timeouts and generous limits make sure that a difference
/// in the results comes from the protocols.
const USUAL: [(&str, &str); 31] = [
    ("election_timeout", "300ms"),
    ("election_jitter", "300ms"),
    ("heartbeat", "50ms"),
    ("pre_vote", "on"),
    ("check_quorum", "on"),
    ("lease_reads", "off"),
    ("eager_start", "on"),
    ("backup_timeout", "300ms"),
    ("after_loss", "refuse"),
    ("view_timeout", "400ms"),
    ("retry", "50ms"),
    ("patience", "100ms"),
    ("backoff_min", "5ms"),
    ("backoff_max", "200ms"),
    ("gossip", "50ms"),
    ("resend", "100ms"),
    ("spacing", "250ms"),
    ("retarget_blocks", "20"),
    ("confirmations", "2"),
    ("settled_after", "60"),
    ("gossip_every", "125ms"),
    ("inflight_max", "64"),
    ("checkpoint_every", "50"),
    ("window", "200"),
    ("requests_max", "64"),
    ("snapshot_every", "100000"),
    ("backlog_bytes_max", "67108864"),
    ("log_bytes_max", "16777216"),
    ("tree_bytes_max", "16777216"),
    ("pool_bytes_max", "16777216"),
    ("past_bytes_max", "16777216"),
];
/// The limits on one message.
const MESSAGES: [(&str, &str); 9] = [
    ("append_bytes_max", "1048576"),
    ("accept_bytes_max", "1048576"),
    ("window_max", "1024"),
    ("replicate_bytes_max", "1048576"),
    ("batch_bytes_max", "1048576"),
    ("learn_bytes_max", "1048576"),
    ("cast_bytes_max", "1048576"),
    ("block_bytes_max", "1048576"),
    ("proposal_bytes_max", "1048576"),
];

/// Plans a cluster with a fast network and fast disks, whose only faults are those that the
/// experiment injects. `set` overrides options of the protocol.
///
/// # Errors
/// If the protocol refuses the options or the number of nodes.
pub fn plan(
    simulator: &Simulator,
    seed: u64,
    nodes: u64,
    set: &[(&str, &str)],
) -> Result<Plan, RunOptionsError> {
    use synod_sim::network::Rates;
    let mut plan = rough_plan(simulator, seed, nodes, set, FaultSet::NONE, Duration::ZERO)?;
    plan.rates = Rates::calm(Duration::from_millis(1), Duration::from_micros(500));
    plan.calm = plan.rates;
    plan.disk = (Duration::from_micros(100), Duration::from_micros(800));
    Ok(plan)
}

/// Plans a cluster with random `faults` for the duration `lasts`.
///
/// # Errors
/// If the protocol refuses the options or the number of nodes.
pub fn rough_plan(
    simulator: &Simulator,
    seed: u64,
    nodes: u64,
    set: &[(&str, &str)],
    faults: FaultSet,
    lasts: Duration,
) -> Result<Plan, RunOptionsError> {
    use synod_sim::swarm::{Detection, RunOptions};
    // The usual options replace the drawn ones, as far as the protocol has them.
    let usual = USUAL.iter().chain(&MESSAGES).copied();
    let options =
        usual.filter(|(name, value)| simulator.has_option(name, value)).chain(set.iter().copied());
    let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let wishes =
        RunOptions { nodes: Some(nodes), faults, safety: lasts, options, ..RunOptions::default() };
    let mut plan = simulator.draw(seed, &wishes)?;
    // The experiment brings its own clients.
    plan.clients = 0;
    plan.watchers = 0;
    plan.passers = false;
    plan.loyal = false;
    // The experiments tell a refusal from a timeout.
    plan.waits_for_leader = false;
    // The claims are about the protocols with their own timeouts.
    plan.detection = Detection::Off;
    plan.preferred = Vec::new();
    plan.snapshot_every = 1 << 40;
    plan.applies_max = 8192;
    plan.patience = plan.answer * 2;
    Ok(plan)
}

/// Whether an operation was answered, with anything but an error.
#[must_use]
pub fn is_answered(record: &Record) -> bool {
    matches!(record.ended, Ended::Said(Said { answer, .. }) if !matches!(answer, Answer::Error(_)))
}

/// How long an operation took.
#[must_use]
pub fn took(record: &Record) -> Duration {
    record.completed.since(record.invoked)
}

/// The times at which the clients send their next requests.
#[derive(Default)]
pub struct Agenda {
    due: BinaryHeap<Reverse<(Time, usize)>>,
}

impl Agenda {
    /// Schedules a client's next request.
    pub fn add(&mut self, at: Time, client: usize) {
        self.due.push(Reverse((at, client)));
    }

    /// Runs the simulation until a client is due, and returns that client; `None` at `end` or after
    /// a violation. `hear` gets each operation that ends meanwhile, and returns when its client is
    /// due again.
    pub fn next(
        &mut self,
        world: &mut World,
        end: Time,
        mut hear: impl FnMut(usize, &Record) -> Option<Time>,
    ) -> Option<usize> {
        loop {
            let due = self.due.peek().map_or(end, |Reverse((at, _))| *at).min(end);
            if let Some((client, record)) = world.listen(due) {
                if let Some(at) = hear(client, &record) {
                    self.add(at, client);
                }
                continue;
            }
            if due >= end || world.violation().is_some() {
                return None;
            }
            return self.due.pop().map(|Reverse((_, client))| client);
        }
    }
}

/// Checks the operations at each level of consistency, with a register for each key.
#[must_use]
pub fn judge(name: &str, records: &[Record]) -> Report {
    let history = synod_store_sim::store::history::build(name, records, &[], ModelKind::Register);
    check(&history, Wanted::All, &Budget { steps_max: 3_000_000, ..Budget::default() })
}

/// The consistency that the checker has found in a history.
#[derive(Clone, Debug, Serialize)]
pub struct Consistency {
    /// The strongest level, in words that fit a narrow column.
    pub in_fact: String,
    /// Whether it is linearizable; none when the checker cannot say.
    pub linearizable: Option<bool>,
}

impl Consistency {
    /// Summarizes the checker's report.
    #[must_use]
    pub fn of(report: &Report) -> Consistency {
        Consistency {
            in_fact: in_fact(report),
            linearizable: decided(report, Property::Linearizable),
        }
    }
}

/// Whether a level holds; none when the checker cannot say.
#[must_use]
pub fn decided(report: &Report, level: Property) -> Option<bool> {
    report.finding(level)?.verdict.decided()
}

/// Names the strongest level that holds, with "or stronger" if the level above it is undecided.
fn in_fact(report: &Report) -> String {
    let (name, stronger) = match report.strongest() {
        Some(Property::Linearizable) => return "linearizable".to_owned(),
        Some(Property::Sequential) => ("sequential", Property::Linearizable),
        Some(Property::CausalConvergence | Property::CausalMemory | Property::Causal) => {
            ("causal", Property::Sequential)
        }
        Some(level) => (level.title(), Property::Causal),
        None => ("none", Property::Causal),
    };
    if decided(report, stronger).is_some() {
        name.to_owned()
    } else {
        format!("{name} or stronger")
    }
}

/// Why a level does not hold, in a sentence; none when it holds or cannot be judged.
#[must_use]
pub fn why(report: &Report, level: Property) -> Option<String> {
    match &report.finding(level)?.verdict {
        synod_check::verdict::Verdict::Violated(evidence) => Some(evidence.reason.clone()),
        _ => None,
    }
}

/// Returns the IDs of all members of a cluster of this size.
#[must_use]
pub fn everybody(nodes: u64) -> Vec<NodeId> {
    (1..=nodes).map(NodeId).collect()
}

/// The value below which this share of the durations lies; `sorted` ascends.
#[must_use]
pub fn quantile(sorted: &[Duration], share: f64) -> Option<Duration> {
    let last = sorted.len().checked_sub(1)?;
    Some(sorted[(last as f64 * share).round() as usize])
}
