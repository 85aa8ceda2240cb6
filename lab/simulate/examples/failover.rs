//! Measures the cost of a failure under primary-backup: how long writes are blocked, and how many acknowledged
//! writes are lost.
//!
//! Synchronous replication blocks when any backup fails, and asynchronous replication loses the writes in the
//! replication window, in both cases until the next view. Three replicas, a write every millisecond at the
//! primary; one replica, or every link of the primary, fails for good at a random moment between two
//! heartbeats. Links take 1 ms one way, disks 0.1 to 0.4 ms. The cluster is simulated, the replicas run the
//! production code.
//!
//! `cargo run --release -p synod-simulate --example failover` prints a table of `docs/figures/soak.md`.

use std::time::Duration;

use synod_core::{NodeId, Rng, Time};
use synod_sim::families::BackupFamily;
use synod_sim::faults::FaultSet;
use synod_sim::swarm::RunOptions;
use synod_sim::trace::Recorder;
use synod_simulate::store::{self, World};

/// The heartbeat interval and election timeout of all rows: the defaults of `synod serve`.
const HEARTBEAT: Duration = Duration::from_millis(100);
const ELECTION: Duration = Duration::from_secs(1);

/// The time limit of a trial.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The failure.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Victim {
    /// A backup's machine loses power.
    Backup,
    /// The primary's machine loses power; messages in flight still arrive.
    Primary,
    /// The primary keeps running with its clients, but is partitioned from the other members.
    CutOff,
}

struct Row {
    replication: &'static str,
    victim: Victim,
    backup_timeout_ms: u64,
}

/// The result of one trial, in milliseconds, and the number of acknowledged writes that were lost.
struct Trial {
    /// The longest time without a decision.
    blocked: f64,
    /// From the failure to the next view.
    view: f64,
    /// From the next view to the next decision.
    after: f64,
    lost: usize,
}

/// Trials for each row.
const TRIALS: u64 = 100;

fn main() -> Result<(), String> {
    println!(
        "| replication | fails | backup timeout | blocked, median (worst) | view, median | after, median | lost, median (worst) |"
    );
    println!("|---|---|---|---|---|---|---|");
    let row = |replication, victim, backup_timeout_ms| Row { replication, victim, backup_timeout_ms };
    for row in [
        row("sync", Victim::Backup, 300),
        row("sync", Victim::Backup, 1000),
        row("sync", Victim::Backup, 3000),
        row("sync", Victim::Primary, 1000),
        row("async", Victim::Backup, 1000),
        row("async", Victim::Primary, 1000),
        row("sync", Victim::CutOff, 1000),
        row("async", Victim::CutOff, 1000),
    ] {
        let all: Vec<Trial> = (1..=TRIALS).map(|seed| trial(seed, &row)).collect::<Result<_, _>>()?;
        let sorted = |of: fn(&Trial) -> f64| {
            let mut values: Vec<f64> = all.iter().map(of).collect();
            values.sort_by(f64::total_cmp);
            values
        };
        let median = |values: &[f64]| values.get(values.len() / 2).copied().unwrap_or_default();
        let worst = |values: &[f64]| values.last().copied().unwrap_or_default();
        let (blocked, lost) = (sorted(|trial| trial.blocked), sorted(|trial| trial.lost as f64));
        let (view, after) = (sorted(|trial| trial.view), sorted(|trial| trial.after));
        println!(
            "| {} | {} | {} ms | {:.0} ms ({:.0} ms) | {:.0} ms | {:.0} ms | {} ({}) |",
            row.replication,
            match row.victim {
                Victim::Backup => "a backup",
                Victim::Primary => "the primary",
                Victim::CutOff => "the primary's links",
            },
            row.backup_timeout_ms,
            median(&blocked),
            worst(&blocked),
            median(&view),
            median(&after),
            median(&lost),
            worst(&lost),
        );
    }
    Ok(())
}

fn trial(seed: u64, row: &Row) -> Result<Trial, String> {
    let set = [
        ("replication", row.replication.to_owned()),
        ("heartbeat", format!("{}ms", HEARTBEAT.as_millis())),
        ("election_timeout", format!("{}ms", ELECTION.as_millis())),
        ("election_jitter", format!("{}ms", ELECTION.as_millis())),
        ("backup_timeout", format!("{}ms", row.backup_timeout_ms)),
        ("clock_drift_max", "100ms".to_owned()),
        ("lease_reads", "off".to_owned()),
        ("replicate_bytes_max", "524288".to_owned()),
        ("inflight_max", "64".to_owned()),
        ("log_bytes_max", "16777216".to_owned()),
        ("backlog_bytes_max", "268435456".to_owned()),
    ];
    let options = set.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    let wishes = RunOptions { nodes: Some(3), faults: FaultSet::NONE, options, ..RunOptions::default() };
    let mut plan = store::draw::<BackupFamily>(seed, &wishes).map_err(|error| error.to_string())?;
    plan.rates = synod_sim::network::Rates::calm(Duration::from_millis(1), Duration::from_micros(100));
    plan.disk = (Duration::from_micros(100), Duration::from_micros(400));
    // This measures the protocol with its own timeouts.
    (plan.detection, plan.preferred) = (synod_sim::swarm::Detection::Off, Vec::new());
    (plan.clients, plan.watchers, plan.applies_max, plan.snapshot_every) = (0, 0, 8192, 1_000_000);
    let mut rng = Rng::new(seed ^ 0xfa11);
    let mut world = World::<BackupFamily>::new(seed, plan, Recorder::default());
    // All three must be in the view before the failure.
    world.run_for(ELECTION * 4);
    let mut writes = Writes { last: world.now(), decided: world.decided(), longest: Duration::ZERO };
    let steady = Duration::from_millis(500) + rng.span(Duration::ZERO, HEARTBEAT);
    writes.go_on(&mut world, steady);
    let Some(primary) = world.leader() else { return Err(format!("seed {seed}: nobody is primary")) };
    let backup = (1..=3).map(NodeId).find(|id| *id != primary).unwrap_or(primary);
    let victim = if row.victim == Victim::Backup { backup } else { primary };
    let (_, _, term) = world.elected().unwrap_or((Time::ZERO, primary, 0));
    writes.longest = Duration::ZERO;
    match row.victim {
        Victim::Backup | Victim::Primary => world.take_down(victim),
        Victim::CutOff => {
            (1..=3).map(NodeId).filter(|id| *id != primary).for_each(|id| world.part(primary, id))
        }
    }
    let failed = world.now();
    let end = failed + WAIT_MAX;
    let begins = |world: &World<BackupFamily>| {
        world.elected().filter(|(at, _, newer)| *newer > term && *at > failed).map(|(at, ..)| at)
    };
    while begins(&world).is_none() && world.now() < end {
        writes.go_on(&mut world, Duration::from_millis(1));
    }
    let view = begins(&world).unwrap_or(end);
    let before = world.decided();
    while world.decided() == before && world.now() < end {
        writes.go_on(&mut world, Duration::from_millis(1));
    }
    let resumed = world.now();
    writes.go_on(&mut world, Duration::from_millis(500));
    if let Some(violation) = world.violation() {
        return Err(format!("seed {seed}: {violation}"));
    }
    let leader = world.leader().unwrap_or(primary);
    let (_, lost) = world.acknowledged(leader);
    let ms = |span: Duration| span.as_secs_f64() * 1e3;
    Ok(Trial {
        blocked: ms(writes.longest),
        view: ms(view.since(failed)),
        after: ms(resumed.since(view)),
        lost,
    })
}

/// Submits a write every millisecond, and tracks the time since the last decision.
struct Writes {
    last: Time,
    decided: usize,
    longest: Duration,
}

impl Writes {
    fn go_on(&mut self, world: &mut World<BackupFamily>, span: Duration) {
        let end = world.now() + span;
        while world.now() < end {
            if let Some(primary) = world.leader() {
                world.submit(primary);
            }
            world.run_for(Duration::from_millis(1));
            if world.decided() > self.decided {
                self.longest = self.longest.max(world.now().since(self.last));
                (self.last, self.decided) = (world.now(), world.decided());
            }
        }
    }
}
