//! `synod agreement` and `synod window`: what readers see of replicas that agree perfectly, and how late.

use std::fmt::Write as _;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use synod_claims::lab::{Reading, RunOptionsError};
use synod_claims::reads::{self, Row, STEPS_MS, Seen, Weather};
use synod_claims::real;
use synod_claims::real::histories::{self, Judged};
use synod_harness::cluster::Program;
use synod_harness::process::Supervisor;
use synod_sim::family::Family;

use super::beside;
use super::flags::Common;
use super::page::escape;
use super::sheet::{Sheet, Table, time};
use crate::progress;
use crate::simulate::families::{
    BackupFamily, CausalFamily, MultiPaxosFamily, PaxosFamily, PbftFamily, PowFamily, RaftFamily,
};

/// Whose replicas are read
#[derive(Args)]
pub(crate) struct Agreement {
    #[command(flatten)]
    pub(super) common: Common,

    /// Which protocol
    #[arg(long, default_value = "raft")]
    protocol: String,

    /// For how long, in simulated seconds
    #[arg(long, default_value_t = 12)]
    seconds: u64,

    /// Three real members for each level, killed, paused and partitioned: each level must hold, and
    /// the next stronger one must not
    #[arg(long)]
    real: bool,

    /// With `--real`, how many operations each level gets
    #[arg(long, default_value_t = 100_000, value_name = "N")]
    operations: u64,
}

/// Whose replicas are read
#[derive(Args)]
pub(crate) struct Window {
    #[command(flatten)]
    pub(super) common: Common,

    /// Only this protocol
    #[arg(long)]
    protocol: Option<String>,

    /// For how long each, in simulated seconds; with `--real` in seconds
    #[arg(long, default_value_t = 12)]
    seconds: u64,

    /// Three real members on loopback
    #[arg(long)]
    real: bool,
}

type Flags = &'static [(&'static str, &'static str)];

/// Whose replicas can be read.
struct Subject {
    name: &'static str,
    protocol: &'static str,
    flags: Flags,
    readings: fn() -> &'static [Reading],
    simulate: fn(&str, u64, Weather, Duration, Flags) -> Result<Seen, RunOptionsError>,
}

impl Subject {
    const fn new<F: Family>(name: &'static str, flags: Flags) -> Subject {
        let (readings, simulate) = (Reading::given_by::<F>, reads::run::<F>);
        Subject { name, protocol: F::NAME, flags, readings, simulate }
    }

    /// Real members of it.
    fn program(&self) -> anyhow::Result<Program> {
        let mut program = beside::synod(self.protocol)?;
        self.name.clone_into(&mut program.name);
        program.flags.extend(self.flags.iter().map(|(flag, value)| format!("--{flag}={value}")));
        Ok(program)
    }
}

static SUBJECTS: [Subject; 8] = [
    Subject::new::<RaftFamily>("raft", &[]),
    Subject::new::<MultiPaxosFamily>("multipaxos", &[]),
    Subject::new::<PaxosFamily>("paxos", &[]),
    Subject::new::<PbftFamily>("pbft", &[]),
    Subject::new::<BackupFamily>("primary-backup-sync", &[("replication", "sync")]),
    Subject::new::<BackupFamily>("primary-backup-async", &[("replication", "async")]),
    Subject::new::<CausalFamily>("causal", &[]),
    Subject::new::<PowFamily>("pow", &[]),
];

fn named(name: &str) -> anyhow::Result<&'static Subject> {
    let names = || SUBJECTS.each_ref().map(|subject| subject.name).join(", ");
    SUBJECTS
        .iter()
        .find(|subject| subject.name == name)
        .ok_or_else(|| anyhow::anyhow!("--protocol {name}: there are {}", names()))
}

fn lasts(seconds: u64) -> anyhow::Result<Duration> {
    anyhow::ensure!((1..=600).contains(&seconds), "--seconds {seconds}: 1 to 600 are possible");
    Ok(Duration::from_secs(seconds))
}

/// Without an acknowledged write no read is stale, and there is nothing to converge on.
fn require_writes(seen: &Seen) -> anyhow::Result<()> {
    anyhow::ensure!(
        seen.writes > 0,
        "{}: no write was acknowledged during the run; raise --seconds",
        seen.protocol
    );
    Ok(())
}

pub(super) fn agreement(options: &Agreement) -> anyhow::Result<Sheet> {
    if options.real {
        return levels(&options.common, options.operations);
    }
    let subject = named(&options.protocol)?;
    let (name, seed, lasts) = (subject.name, options.common.seed, lasts(options.seconds)?);
    let seen = (subject.simulate)(name, seed, Weather::Rough, lasts, subject.flags)?;
    require_writes(&seen)?;
    let mut table =
        Table::new("", &["asked for", "in fact", "reads", "stale", "backward", "worst lag", "the checker"]);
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
    let broken = seen
        .rows
        .iter()
        .find(|row| row.reading == Reading::Linearizable && row.consistency.linearizable != Some(true));
    let verdict = match (seen.end.agree, stale, broken) {
        (false, ..) => Err("the replicas did not agree".to_owned()),
        (_, _, Some(row)) => {
            Err(format!("the checker found linearizable reads to be {}", row.consistency.in_fact))
        }
        (_, None, _) => Err("no reader saw the past".to_owned()),
        (true, Some(_), None) => Ok(format!(
            "all replicas hold the same data after {} acknowledged writes, but {} of {} reads at levels below linearizable were stale.",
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
        title: "Consistency is not consensus".to_owned(),
        claim: "Replicas that agree on every write still show the past to clients who read wherever they like. What clients see depends on how they read, not on the protocol alone.".to_owned(),
        verdict,
        tables: vec![table],
        notes: vec![
            "One run, with a group of readers for each level; four times a random replica is cut off for a twelfth of the run. Stale: a newer value had been acknowledged before the \
             read was asked. Backward: the same reader had seen a newer one. With one log, sequential and causal reads wait for the same: what the session has seen."
                .to_owned(),
        ],
        picture: bars(&seen),
        command: format!("synod agreement --protocol {name} --seconds {} --seed {}", options.seconds, options.common.seed),
        data: json!(seen),
    })
}

/// Real histories: each level by a protocol that gives it and no more.
fn levels(common: &Common, operations: u64) -> anyhow::Result<Sheet> {
    anyhow::ensure!(
        (100..=10_000_000).contains(&operations),
        "--operations {operations}: 100 to 10000000 are possible"
    );
    let plan = [
        ("raft", Reading::Linearizable),
        ("raft", Reading::Sequential),
        ("causal", Reading::Causal),
        ("raft", Reading::Eventual),
    ];
    let _supervisor = Supervisor::install()?;
    let mut all: Vec<Judged> = Vec::new();
    for (done, (protocol, reading)) in plan.into_iter().enumerate() {
        progress::step(done, plan.len(), &format!("{protocol}, {} reads", reading.name()));
        all.push(histories::run(&beside::synod(protocol)?, reading, operations, common.seed)?);
    }
    progress::step(plan.len(), plan.len(), "levels");
    let mut table = Table::new(
        "",
        &[
            "protocol",
            "asked for",
            "operations, answered",
            "kills, pauses, cuts",
            "holds",
            "next stronger",
            "stale",
            "99 %",
            "worst lag",
            "why not stronger",
        ],
    );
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
    let wrong: Vec<String> = all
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
    Ok(Sheet {
        title: "Levels of real members".to_owned(),
        claim: "Each level of reads holds under kills, pauses and partitions, and gives no more than it says: the next stronger one is violated.".to_owned(),
        verdict: if wrong.is_empty() { Ok("all four levels are just what they promise to be.".to_owned()) } else { Err(wrong.join("; ")) },
        tables: vec![table],
        notes: vec!["Three members, six writers with a key each, ten readers who ask any member. A fault every second or so. A read lags as long as the first write that it missed had been acknowledged.".to_owned()],
        picture: lags(&all),
        command: format!("synod agreement --real --operations {operations} --seed {}", common.seed),
        data: json!(all),
    })
}

fn lags(all: &[Judged]) -> String {
    let mut out = String::from(
        "<figure class=\"panel\"><svg viewBox=\"0 0 300 170\" role=\"img\" aria-label=\"share of reads by how far they lag behind, by level\">",
    );
    out.push_str(&panel(all.iter().map(|judged| (judged.reading, &judged.staleness.shares[..]))));
    out.push_str("</svg><figcaption>Share of reads that lag at least so long behind what was acknowledged, on real members.<span class=\"k kg\"></span>linearizable<span class=\"k kt\"></span>sequential<span class=\"k ks\"></span>causal<span class=\"k kb\"></span>eventual</figcaption></figure>");
    out
}

pub(super) fn window(options: &Window) -> anyhow::Result<Sheet> {
    let lasts = lasts(options.seconds)?;
    let chosen = match &options.protocol {
        Some(name) => vec![named(name)?],
        None => {
            ["raft", "primary-backup-async", "causal"].into_iter().map(named).collect::<Result<_, _>>()?
        }
    };
    let _supervisor = options.real.then(Supervisor::install).transpose()?;
    let (mut all, seed) = (Vec::new(), options.common.seed);
    for (done, subject) in chosen.iter().enumerate() {
        for weather in [Weather::Quiet, Weather::Rough] {
            progress::step(done, chosen.len(), subject.name);
            all.push(if options.real {
                real::window::run(&subject.program()?, (subject.readings)(), weather, lasts, seed)?
            } else {
                (subject.simulate)(subject.name, seed, weather, lasts, subject.flags)?
            });
        }
    }
    progress::step(chosen.len(), chosen.len(), "protocols");
    all.iter().try_for_each(require_writes)?;
    let mut table = Table::new(
        "How far behind reads are",
        &["protocol", "network", "reads", "stale", "median", "90 %", "99 %", "worst", "last write converged"],
    );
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
                seen.end.settled_ms.map_or("not in time".to_owned(), time),
            ]);
        }
    }
    let fenced = all.iter().flat_map(|seen| &seen.rows).filter(|row| row.reading == Reading::Linearizable);
    let late: usize = fenced.clone().map(|row| row.staleness.stale).sum();
    let endless = all.iter().find(|seen| seen.end.settled_ms.is_none());
    let verdict = match (late, endless) {
        (1.., _) => Err(format!("{late} linearizable reads were stale")),
        (_, Some(seen)) => Err(format!("{}: replicas did not come to show the same", seen.protocol)),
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
    let mut command = format!("synod window --seconds {} --seed {seed}", options.seconds);
    if options.real {
        command.push_str(" --real");
    }
    if let Some(name) = &options.protocol {
        let _ = write!(command, " --protocol {name}");
    }
    Ok(Sheet {
        title: "The window of eventual consistency".to_owned(),
        claim: "Eventual consistency promises that all replicas converge, but not when. The window of a write is the time from its acknowledgement until every read sees it.".to_owned(),
        verdict,
        tables: vec![table],
        notes: vec![
            "A read is behind by the time since the first write that it missed was acknowledged, so the longest window is at least the worst of these times. \
             The last column is about the last write only: from its acknowledgement until all replicas held the same data, with every link repaired. \
             Rough: four times a random replica is cut off for a twelfth of the run."
                .to_owned(),
            if options.real { "Three real members on loopback, whose peer connections pass through proxies." } else { "Simulated members." }.to_owned(),
        ],
        picture: curves(&all),
        command,
        data: json!(all),
    })
}

fn weather(seen: &Seen) -> &'static str {
    if seen.weather == Weather::Quiet { "quiet" } else { "rough" }
}

fn percent(row: &Row) -> String {
    let share = row.staleness.stale as f64 / row.staleness.reads.max(1) as f64 * 100.0;
    if row.staleness.stale > 0 && share < 0.1 {
        format!("{} reads", row.staleness.stale)
    } else {
        format!("{share:.1} %")
    }
}

/// For each level how many reads were fresh, stale and backward.
fn bars(seen: &Seen) -> String {
    let mut out = String::from("<figure><div class=\"cards\">");
    for row in &seen.rows {
        let all = row.staleness.reads.max(1) as f64;
        let stale = row.staleness.stale as f64 / all * 296.0;
        let _ = write!(
            out,
            "<div class=\"card\"><h2>{} reads</h2><p>in fact: {}</p><svg viewBox=\"0 0 300 48\" role=\"img\" aria-label=\"{} of {} reads were stale, {} went backward\">\
             <rect class=\"good\" x=\"2\" y=\"4\" width=\"{:.1}\" height=\"20\"/><rect class=\"bad\" x=\"{:.1}\" y=\"4\" width=\"{stale:.1}\" height=\"20\"/>\
             <text x=\"2\" y=\"42\" class=\"word\">{} stale, {} backward</text></svg></div>",
            row.reading.name(),
            escape(&row.consistency.in_fact),
            row.staleness.stale,
            row.staleness.reads,
            row.staleness.backward,
            296.0 - stale,
            298.0 - stale,
            row.staleness.stale,
            row.staleness.backward
        );
    }
    out.push_str("</div><figcaption><span class=\"k kg\"></span>reads that showed the newest acknowledged value<span class=\"k kb\"></span>reads that showed the past; one run for all levels</figcaption></figure>");
    out
}

/// For each protocol and network a panel: the share of reads that lag at least so long behind.
pub(super) fn curves(all: &[Seen]) -> String {
    let mut out = String::from("<figure><div class=\"cards\">");
    for seen in all {
        let _ = write!(
            out,
            "<div class=\"card\"><h2>{}, {}</h2><svg viewBox=\"0 0 300 170\" role=\"img\" aria-label=\"share of reads by how far they lag behind\">",
            escape(&seen.protocol),
            weather(seen)
        );
        out.push_str(&panel(seen.rows.iter().map(|row| (row.reading, &row.staleness.shares[..]))));
        out.push_str("</svg></div>");
    }
    out.push_str("</div><figcaption>Share of reads that lag at least so long behind what was acknowledged.<span class=\"k kg\"></span>linearizable<span class=\"k kt\"></span>sequential<span class=\"k ks\"></span>causal<span class=\"k kb\"></span>eventual</figcaption></figure>");
    out
}

fn panel<'a>(lines: impl Iterator<Item = (Reading, &'a [f64])>) -> String {
    let (left, width, top, height) = (34.0, 258.0, 8.0, 130.0);
    let x = |place: usize| left + width * place as f64 / (STEPS_MS.len() - 1) as f64;
    let y = |share: f64| top + height * (1.0 - share);
    let mut out = String::new();
    for percent in [0, 50, 100] {
        let at = y(f64::from(percent) / 100.0);
        let _ = write!(
            out,
            "<path class=\"grid\" d=\"M{left} {at:.1}H{:.1}\"/><text x=\"0\" y=\"{:.1}\">{percent} %</text>",
            left + width,
            at + 4.0
        );
    }
    for (place, step) in STEPS_MS.iter().enumerate().filter(|(place, _)| place % 3 == 0) {
        let _ = write!(
            out,
            "<text x=\"{:.1}\" y=\"158\" text-anchor=\"middle\">{}</text>",
            x(place),
            time(*step).replace(".0 ", " ")
        );
    }
    for (reading, shares) in lines {
        let class = ["s0", "s1", "s3", "s2"][reading as usize];
        let points: Vec<String> = shares
            .iter()
            .enumerate()
            .map(|(place, share)| format!("{:.1},{:.1}", x(place), y(*share)))
            .collect();
        let _ = write!(out, "<polyline class=\"line {class}\" points=\"{}\"/>", points.join(" "));
    }
    out
}
