//! `synod experiment agreement` and `synod experiment window`: stale reads from replicas that
//! agree, and their lag.

use std::fmt::Write as _;
use std::sync::LazyLock;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use synod_chart::{Axis, Chart, Color, page, progress};
use synod_rig::{Program, Supervisor};
use synod_store_sim::protocols::Simulator;
use synod_store_sim::protocols::{BACKUP, CAUSAL, MULTIPAXOS, PAXOS, PBFT, POW, RAFT};

use super::flags::Common;
use super::programs;
use super::sheet::{Claim, Sheet, Table, time};
use crate::lab::Reading;
use crate::reads::{self, Row, STEPS_MS, Seen, Weather};
use crate::real;
use crate::real::histories::{self, Judged};

const AGREEMENT: Claim = Claim {
    title: "Consistency is not consensus",
    text: "Replicas that agree on every write can still return stale data to clients that read from any \
           replica. What clients see depends on how they read, not on the protocol alone.",
    tables: &[],
};

const LEVELS_HOLD: Claim = Claim {
    title: "Consistency levels of real members",
    text: "Each read level holds under kills, pauses and partitions, and the next stronger level does not.",
    tables: &[],
};

const WINDOW: Claim = Claim {
    title: "The window of eventual consistency",
    text: "Eventual consistency promises that all replicas converge, but not when. The window of a write is \
           the time from its acknowledgement until every read sees it.",
    tables: &[],
};

/// The flags of `synod experiment agreement`.
#[derive(Args)]
pub struct Agreement {
    #[command(flatten)]
    pub(super) common: Common,

    /// The protocol to run
    #[arg(long, default_value = "raft")]
    protocol: String,

    /// Duration in simulated seconds
    #[arg(long, default_value_t = 12)]
    seconds: u64,

    /// Run three real members per level under kills, pauses and partitions; each level must hold,
    /// and the next stronger one must not
    #[arg(long)]
    real: bool,

    /// With `--real`, the number of operations per level
    #[arg(long, default_value_t = 100_000, value_name = "N")]
    operations: u64,
}

/// The flags of `synod experiment window`.
#[derive(Args)]
pub struct Window {
    #[command(flatten)]
    pub(super) common: Common,

    /// Run only this protocol
    #[arg(long)]
    protocol: Option<String>,

    /// Duration of each run in simulated seconds; with `--real`, in real seconds
    #[arg(long, default_value_t = 12)]
    seconds: u64,

    /// Run three real members on loopback
    #[arg(long)]
    real: bool,
}

type Flags = &'static [(&'static str, &'static str)];

/// A protocol with its settings.
struct Subject {
    name: &'static str,
    simulator: &'static Simulator,
    flags: Flags,
}

impl Subject {
    fn new(simulator: &'static Simulator, name: &'static str, flags: Flags) -> Subject {
        Subject { name, simulator, flags }
    }

    /// The server that runs it.
    fn program(&self) -> anyhow::Result<Program> {
        let mut program = programs::synod(self.simulator.name())?;
        self.name.clone_into(&mut program.name);
        program.flags.extend(self.flags.iter().map(|(flag, value)| format!("--{flag}={value}")));
        Ok(program)
    }
}

// Lazy, because reading a simulator at compile time would compile it again in this crate.
static SUBJECTS: LazyLock<[Subject; 8]> = LazyLock::new(|| {
    [
        Subject::new(RAFT, "raft", &[]),
        Subject::new(MULTIPAXOS, "multipaxos", &[]),
        Subject::new(PAXOS, "paxos", &[]),
        Subject::new(PBFT, "pbft", &[]),
        Subject::new(BACKUP, "primary-backup-sync", &[("replication", "sync")]),
        Subject::new(BACKUP, "primary-backup-async", &[("replication", "async")]),
        Subject::new(CAUSAL, "causal", &[]),
        Subject::new(POW, "pow", &[]),
    ]
});

fn named(name: &str) -> anyhow::Result<&'static Subject> {
    let names = || SUBJECTS.each_ref().map(|subject| subject.name).join(", ");
    SUBJECTS
        .iter()
        .find(|subject| subject.name == name)
        .ok_or_else(|| anyhow::anyhow!("--protocol {name}: expected one of {}", names()))
}

fn lasts(seconds: u64) -> anyhow::Result<Duration> {
    anyhow::ensure!((1..=600).contains(&seconds), "--seconds {seconds}: expected 1 to 600");
    Ok(Duration::from_secs(seconds))
}

/// Refuses a run that proves nothing: without writes or reads no read is stale, and a faulty
/// network must have had its cuts.
fn require_evidence(seen: &Seen) -> anyhow::Result<()> {
    anyhow::ensure!(
        seen.writes > 0,
        "{}: no write was acknowledged during the run; raise --seconds",
        seen.protocol
    );
    let protocol = &seen.protocol;
    if let Some(row) = seen.rows.iter().find(|row| row.staleness.reads == 0) {
        anyhow::bail!(
            "{protocol}: no {} read was answered during the run; raise --seconds",
            row.reading.name()
        );
    }
    anyhow::ensure!(
        seen.weather == Weather::Quiet || seen.cuts > 0,
        "{protocol}: no replica was cut off"
    );
    anyhow::ensure!(
        seen.crossings == 0,
        "{protocol}: the cuts did not hold: {} reads saw writes from the other side",
        seen.crossings
    );
    Ok(())
}

pub(super) fn agreement(options: &Agreement) -> anyhow::Result<Sheet> {
    if options.real {
        return levels(&options.common, options.operations);
    }
    let subject = named(&options.protocol)?;
    let (name, seed, lasts) = (subject.name, options.common.seed, lasts(options.seconds)?);
    options.common.announce(&AGREEMENT);
    progress::step(0, 1, name);
    let seen = reads::run(subject.simulator, name, seed, Weather::Rough, lasts, subject.flags)?;
    require_evidence(&seen)?;
    let mut table = Table::new(
        "",
        &[
            "requested level",
            "observed level",
            "reads",
            "stale",
            "backward",
            "worst lag",
            "violation",
        ],
    );
    for row in &seen.rows {
        table.row([
            row.reading.name().to_owned(),
            row.consistency.in_fact.clone(),
            row.staleness.reads.to_string(),
            row.staleness.stale.to_string(),
            row.staleness.backward.to_string(),
            time(row.staleness.behind_ms[3]),
            match (&row.why, row.consistency.linearizable) {
                (Some(why), _) => why.clone(),
                (None, Some(_)) => "no violation".to_owned(),
                (None, None) => "undecided".to_owned(),
            },
        ]);
    }
    let stale = seen.rows.iter().find(|row| row.consistency.linearizable == Some(false));
    let broken = seen.rows.iter().find(|row| {
        row.reading == Reading::Linearizable && row.consistency.linearizable != Some(true)
    });
    let verdict = match (seen.end.agree, stale, broken) {
        (false, ..) => Err("the replicas did not agree".to_owned()),
        (_, _, Some(row)) => {
            Err(format!("the checker found linearizable reads to be {}", row.consistency.in_fact))
        }
        (_, None, _) => Err("no read was stale".to_owned()),
        (true, Some(_), None) => Ok(format!(
            "all replicas hold the same data after {} acknowledged writes, but {} of {} reads at levels below \
             linearizable were stale.",
            seen.writes,
            seen.rows.iter().map(|row| row.staleness.stale).sum::<usize>(),
            seen.rows
                .iter()
                .filter(|row| row.reading != Reading::Linearizable)
                .map(|row| row.staleness.reads)
                .sum::<usize>()
        )),
    };
    Ok(Sheet {
        claim: AGREEMENT,
        verdict,
        tables: vec![table],
        notes: vec![
            "All rows are from one run, with a group of readers for each level. Four times, a random \
             replica is cut off for a twelfth of the run. A read is stale if a newer value had been \
             acknowledged before it started. It goes backward if the same reader had already seen a newer \
             value. Where there is one log, sequential and causal reads work alike: both wait for the last \
             revision that the session has seen."
                .to_owned(),
        ],
        picture: bars(&seen),
        command: format!(
            "synod experiment agreement --protocol {name} --seconds {} --seed {}",
            options.seconds, options.common.seed
        ),
        data: json!(seen),
    })
}

/// Real histories: each level by a protocol that gives it and no more.
fn levels(common: &Common, operations: u64) -> anyhow::Result<Sheet> {
    anyhow::ensure!(
        (100..=10_000_000).contains(&operations),
        "--operations {operations}: expected 100 to 10000000"
    );
    let plan = [
        ("raft", Reading::Linearizable),
        ("raft", Reading::Sequential),
        ("causal", Reading::Causal),
        ("raft", Reading::Eventual),
    ];
    let _supervisor = Supervisor::install()?;
    common.announce(&LEVELS_HOLD);
    let mut all: Vec<Judged> = Vec::new();
    for (done, (protocol, reading)) in plan.into_iter().enumerate() {
        progress::step(done, plan.len(), &format!("{protocol}, {} reads", reading.name()));
        all.push(histories::run(&programs::synod(protocol)?, reading, operations, common.seed)?);
    }
    progress::step(plan.len(), plan.len(), "levels");
    let mut table = Table::new(
        "",
        &[
            "protocol",
            "requested level",
            "operations, answered",
            "kills, pauses, partitions",
            "holds",
            "next stronger",
            "stale",
            "99 %",
            "worst lag",
            "why not stronger",
        ],
    )
    .with_keys(2);
    let word = |holds: Option<bool>| match holds {
        Some(true) => "yes",
        Some(false) => "no",
        None => "unknown",
    };
    for judged in &all {
        let (_, next) = histories::promised(judged.reading);
        let [asked, answered] = judged.operations;
        let [kills, pauses, cuts] = judged.faults;
        table.row([
            judged.program.clone(),
            judged.reading.name().to_owned(),
            format!("{asked}, {answered}"),
            format!("{kills}, {pauses}, {cuts}"),
            word(judged.verdict.holds).to_owned(),
            next.map_or("-".to_owned(), |next| {
                format!("{}: {}", next.title(), word(judged.verdict.stronger))
            }),
            judged.staleness.stale.to_string(),
            time(judged.staleness.behind_ms[2]),
            time(judged.staleness.behind_ms[3]),
            judged.verdict.why.clone().unwrap_or_default(),
        ]);
    }
    let mut wrong: Vec<String> = all
        .iter()
        .filter(|judged| !judged.is_as_promised())
        .map(|judged| {
            format!(
                "{} reads hold: {}, and the next stronger level: {}",
                judged.reading.name(),
                word(judged.verdict.holds),
                word(judged.verdict.stronger)
            )
        })
        .collect();
    for judged in all.iter().filter(|judged| !judged.had_every_fault()) {
        let level = judged.reading.name();
        wrong.push(format!(
            "the run with {level} reads ended before each kind of fault; raise --operations"
        ));
    }
    Ok(Sheet {
        claim: LEVELS_HOLD,
        verdict: if wrong.is_empty() {
            Ok("all four levels hold, and none is stronger than specified.".to_owned())
        } else {
            Err(wrong.join("; "))
        },
        tables: vec![table],
        notes: vec![
            "Three members, six writers with a key each, ten readers that use any member, and a fault about \
         every two seconds. A read's lag is the time since the first write that it missed was acknowledged."
                .to_owned(),
        ],
        picture: lags(&all),
        command: format!("synod experiment agreement --real --operations {operations} --seed {}", common.seed),
        data: json!(all),
    })
}

fn lags(all: &[Judged]) -> String {
    let chart = lag_chart(all.iter().map(|judged| (judged.reading, &judged.staleness.shares[..])));
    lag_figure([page::card("Real members", "", &chart)])
}

pub(super) fn window(options: &Window) -> anyhow::Result<Sheet> {
    let lasts = lasts(options.seconds)?;
    let chosen = match &options.protocol {
        Some(name) => vec![named(name)?],
        None => ["raft", "primary-backup-async", "causal"]
            .into_iter()
            .map(named)
            .collect::<Result<_, _>>()?,
    };
    let _supervisor = options.real.then(Supervisor::install).transpose()?;
    options.common.announce(&WINDOW);
    let (mut all, seed) = (Vec::new(), options.common.seed);
    for (done, subject) in chosen.iter().enumerate() {
        for weather in [Weather::Quiet, Weather::Rough] {
            progress::step(done, chosen.len(), subject.name);
            all.push(if options.real {
                real::window::run(
                    &subject.program()?,
                    Reading::given_by(subject.simulator),
                    weather,
                    lasts,
                    seed,
                )?
            } else {
                reads::run(subject.simulator, subject.name, seed, weather, lasts, subject.flags)?
            });
        }
    }
    progress::step(chosen.len(), chosen.len(), "protocols");
    all.iter().try_for_each(require_evidence)?;
    let mut table = Table::new(
        "Lag of reads",
        &[
            "protocol",
            "network",
            "reads",
            "stale",
            "median",
            "90 %",
            "99 %",
            "worst",
            "last write converged",
        ],
    )
    .with_keys(3);
    for seen in &all {
        for row in &seen.rows {
            let behind = row.staleness.behind_ms.map(time);
            let [median, most, nearly, worst] = behind;
            table.row([
                seen.protocol.clone(),
                weather(seen).to_owned(),
                row.reading.name().to_owned(),
                percent(row),
                median,
                most,
                nearly,
                worst,
                seen.end.settled_ms.map_or("timed out".to_owned(), time),
            ]);
        }
    }
    let fenced =
        all.iter().flat_map(|seen| &seen.rows).filter(|row| row.reading == Reading::Linearizable);
    let late: usize = fenced.clone().map(|row| row.staleness.stale).sum();
    let endless = all.iter().find(|seen| seen.end.settled_ms.is_none());
    let verdict = match (late, endless) {
        (1.., _) => Err(format!("{late} linearizable reads were stale")),
        (_, Some(seen)) => Err(format!("{}: the replicas did not converge", seen.protocol)),
        (0, None) => {
            let lags = all.iter().flat_map(|seen| &seen.rows).map(|row| row.staleness.behind_ms[3]);
            let settled = all.iter().filter_map(|seen| seen.end.settled_ms);
            Ok(format!(
                "reads were up to {} behind; after the last write, all replicas converged within {}.{}",
                time(lags.fold(0.0, f64::max)),
                time(settled.fold(0.0, f64::max)),
                if fenced.count() > 0 { " No linearizable read was stale." } else { "" }
            ))
        }
    };
    let mut command =
        format!("synod experiment window --seconds {} --seed {seed}", options.seconds);
    if options.real {
        command.push_str(" --real");
    }
    if let Some(name) = &options.protocol {
        let _ = write!(command, " --protocol {name}");
    }
    Ok(Sheet {
        claim: WINDOW,
        verdict,
        tables: vec![table],
        notes: vec![
            "A stale read has missed some writes. Its lag is the time since the first of those writes was \
             acknowledged, so the longest window is at least the worst lag. On the faulty network, a random \
             replica is cut off four times, each time for a twelfth of the run. The last cut lasts until the \
             writes end. The last column is the time from the last write's acknowledgement until all \
             replicas held the same data, which includes the rest of that cut."
                .to_owned(),
            if options.real {
                "Three real members on loopback, whose peer connections pass through proxies."
            } else {
                "The members are simulated."
            }
            .to_owned(),
        ],
        picture: curves(&all),
        command,
        data: json!(all),
    })
}

fn weather(seen: &Seen) -> &'static str {
    if seen.weather == Weather::Quiet { "healthy" } else { "faulty" }
}

fn percent(row: &Row) -> String {
    let share = row.staleness.stale as f64 / row.staleness.reads.max(1) as f64 * 100.0;
    if row.staleness.stale > 0 && share < 0.1 {
        format!("{} reads", row.staleness.stale)
    } else {
        format!("{share:.1} %")
    }
}

/// A bar for each level: its fresh and its stale reads.
fn bars(seen: &Seen) -> String {
    let cards = seen.rows.iter().map(|row| {
        let (all, stale) = (row.staleness.reads, row.staleness.stale);
        let counts = format!("{stale} of {all} stale, {} backward", row.staleness.backward);
        let x = Axis::linear(0.0..all as f64).title(&counts);
        let mut chart = Chart::new(&counts, (300.0, 50.0), x, Axis::linear(0.0..1.0));
        chart.bar(Color::Teal, 0.0..(all - stale) as f64, 0.0..1.0);
        chart.bar(Color::Red, (all - stale) as f64..all as f64, 0.0..1.0);
        let observed = format!("observed: {}", row.consistency.in_fact);
        page::card(&format!("{} reads", row.reading.name()), &observed, &chart)
    });
    let legend = [(Color::Teal, "fresh reads"), (Color::Red, "stale reads")];
    page::figure(&page::grid(272, cards), "All levels are from the same run.", &legend)
}

/// A card for each protocol and network.
fn curves(all: &[Seen]) -> String {
    lag_figure(all.iter().map(|seen| {
        let chart = lag_chart(seen.rows.iter().map(|row| (row.reading, &row.staleness.shares[..])));
        page::card(&seen.protocol, &format!("network: {}", weather(seen)), &chart)
    }))
}

/// The color of each [`Reading`], in the order of its variants.
const LEVELS: [(Color, &str); 4] = [
    (Color::Teal, "linearizable"),
    (Color::Amber, "sequential"),
    (Color::Blue, "causal"),
    (Color::Red, "eventual"),
];

fn lag_figure(cards: impl IntoIterator<Item = String>) -> String {
    page::figure(&page::grid(320, cards), "Share of reads that lag by at least this long.", &LEVELS)
}

fn lag_chart<'a>(lines: impl Iterator<Item = (Reading, &'a [f64])>) -> Chart {
    let ticks =
        [(0.1, "0.1 ms"), (1.0, "1 ms"), (10.0, "10 ms"), (100.0, "100 ms"), (1000.0, "1 s")];
    let x = Axis::log(STEPS_MS[0]..STEPS_MS[STEPS_MS.len() - 1]).ticks(ticks);
    let y = Axis::linear(0.0..1.0).ticks([(0.0, "0 %"), (0.5, "50 %"), (1.0, "100 %")]);
    let mut chart = Chart::new("share of reads by lag, for each level", (340.0, 180.0), x, y);
    for (reading, shares) in lines {
        chart.line(LEVELS[reading as usize].0, STEPS_MS.into_iter().zip(shares.iter().copied()));
    }
    chart
}
