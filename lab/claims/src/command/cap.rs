//! `synod experiment cap`: the availability and consistency of each protocol and read level during
//! a partition.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use synod_chart::{Axis, Chart, Color, page, progress};
use synod_rig::Supervisor;
use synod_store_sim::protocols::{BACKUP, CAUSAL, MULTIPAXOS, PAXOS, PBFT, POW, RAFT};

use super::flags::Common;
use super::programs;
use super::sheet::{Claim, Sheet, Table, time};
use crate::cap::{self, Networks, Row, SLICES, Side, Trial, Weakened};
use crate::lab::{Reading, Simulator};

const CLAIM: Claim = Claim {
    title: "CAP, measured",
    text: "During a network partition, a store cannot be both linearizable and available on every running \
           member. It must give up one of the two.",
    tables: &[],
};

/// The flags of `synod experiment cap`.
#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    pub(super) common: Common,

    /// Run only this protocol
    #[arg(long)]
    protocol: Option<String>,

    /// Number of members: 5, 7 or 9
    #[arg(long, default_value_t = 7)]
    members: u64,

    /// Run five real members on loopback; takes about 25 seconds per row
    #[arg(long)]
    real: bool,

    /// With `--real`, also measure this etcd executable
    #[arg(long, value_name = "PROGRAM", requires = "real")]
    etcd: Option<PathBuf>,
}

/// A protocol that takes part: its name, its options, how it is run, and the levels that it gives.
struct Contestant {
    name: &'static str,
    set: &'static [(&'static str, &'static str)],
    simulator: &'static Simulator,
    readings: &'static [Reading],
}

fn contestant(
    simulator: &'static Simulator,
    name: &'static str,
    set: &'static [(&'static str, &'static str)],
) -> Contestant {
    Contestant { name, set, simulator, readings: Reading::given_by(simulator) }
}

fn contestants() -> Vec<Contestant> {
    vec![
        contestant(RAFT, "raft", &[]),
        contestant(MULTIPAXOS, "multipaxos", &[]),
        contestant(PAXOS, "paxos", &[]),
        contestant(PBFT, "pbft", &[]),
        contestant(BACKUP, "primary-backup sync", &[("replication", "sync")]),
        contestant(BACKUP, "primary-backup async", &[("replication", "async")]),
        contestant(CAUSAL, "causal", &[]),
        contestant(POW, "pow", &[]),
    ]
}

pub(super) fn run(options: &Options) -> anyhow::Result<Sheet> {
    if options.real {
        return real(options);
    }
    anyhow::ensure!(
        [5, 7, 9].contains(&options.members),
        "--members {}: expected 5, 7 or 9",
        options.members
    );
    let all = contestants();
    let wanted = |it: &&Contestant| {
        options.protocol.as_ref().is_none_or(|name| it.name.starts_with(name.as_str()))
    };
    let chosen: Vec<&Contestant> = all.iter().filter(wanted).collect();
    let names = || all.iter().map(|it| it.name).collect::<Vec<_>>().join(", ");
    anyhow::ensure!(
        !chosen.is_empty() && options.protocol.as_deref() != Some(""),
        "--protocol {}: expected one of {}",
        options.protocol.as_deref().unwrap_or_default(),
        names()
    );
    let mut plan: Vec<(&Contestant, Reading, Networks)> = Vec::new();
    for it in &chosen {
        plan.extend(it.readings.iter().map(|reading| (*it, *reading, Networks::One)));
    }
    for networks in [Networks::Two, Networks::TwoWithoutSwitching] {
        plan.push((chosen[0], chosen[0].readings[0], networks));
    }
    options.common.announce(&CLAIM);
    let rows = super::parallel::map(&plan, "rows", |(it, reading, networks)| {
        let name = networks.row_name(it.name);
        let (seed, nodes) = (options.common.seed, options.members);
        let trial =
            Trial { name: &name, seed, nodes, set: it.set, reading: *reading, networks: *networks };
        Ok(cap::run(it.simulator, &trial)?)
    })?;
    Ok(sheet(options, &rows))
}

/// Protocols whose members need no keys.
const REAL: [&str; 6] = ["raft", "multipaxos", "paxos", "primary-backup", "causal", "pow"];

/// Rows of real members, as many as run in a minute or two.
fn real(options: &Options) -> anyhow::Result<Sheet> {
    use crate::real::partition;
    if let Some(name) = options.protocol.as_deref().filter(|name| !REAL.contains(name)) {
        anyhow::bail!("--protocol {name}: with --real, expected one of {}", REAL.join(", "));
    }
    let mut plan = Vec::new();
    let protocols: Vec<&str> = match &options.protocol {
        Some(name) => vec![name],
        None => vec!["raft", "causal"],
    };
    for (place, name) in protocols.into_iter().enumerate() {
        let readings: &[Reading] = match name {
            "causal" => &[Reading::Causal],
            "pow" => &[Reading::Eventual],
            _ => &[Reading::Linearizable, Reading::Eventual],
        };
        let program = programs::synod(name)?;
        plan.extend(readings.iter().map(|reading| (program.clone(), *reading, Networks::One)));
        if place == 0 {
            plan.push((program, readings[0], Networks::Two));
        }
    }
    if let Some(path) = &options.etcd {
        let etcd = programs::etcd(path)?;
        plan.extend(
            [Reading::Linearizable, Reading::Eventual]
                .map(|reading| (etcd.clone(), reading, Networks::One)),
        );
    }
    options.common.announce(&CLAIM);
    let mut rows = Vec::new();
    let _supervisor = Supervisor::install()?;
    for (done, (program, reading, networks)) in plan.iter().enumerate() {
        progress::step(done, plan.len(), &format!("{}, {} reads", program.name, reading.name()));
        rows.push(partition::run(program, *reading, *networks, options.common.seed)?);
    }
    progress::step(plan.len(), plan.len(), "rows");
    Ok(sheet(options, &rows))
}

fn sheet(options: &Options, rows: &[Row]) -> Sheet {
    let broken: Vec<String> = rows.iter().filter(|row| !row.holds()).map(complaint).collect();
    let count = |what: Weakened| rows.iter().filter(|row| row.weakened == what).count();
    let both = rows.iter().filter(|row| row.gives_up_both()).count();
    let mut found = format!(
        "of {} rows, {} give up availability, {} consistency and {both} both; none keeps both during the \
         partition.",
        rows.len(),
        count(Weakened::Availability) - both,
        count(Weakened::Consistency)
    );
    if count(Weakened::Partition) > 0 {
        found.push_str(" The row with two networks avoids the partition by switching networks.");
    }
    let mut table = Table::new(
        "",
        &[
            "protocol",
            "reads",
            "majority: reads, writes",
            "minority",
            "alone",
            "median read",
            "recovery time",
            "observed level",
            "lost writes",
            "gives up",
        ],
    )
    .with_keys(2);
    for row in rows {
        let share = |side: usize| {
            let side = &row.sides[side];
            format!("{}, {}", percent(side.reads.share()), percent(side.writes.share()))
        };
        let median =
            row.sides.iter().filter_map(|side| side.reads.median_ms).fold(f64::NAN, f64::min);
        table.row([
            row.protocol.clone(),
            row.reading.name().to_owned(),
            share(0),
            share(1),
            share(2),
            if median.is_nan() { "-".to_owned() } else { time(median) },
            row.healed_ms.map_or("timed out".to_owned(), time),
            row.consistency.in_fact.clone(),
            format!("{} of {}", row.receipts.lost, row.receipts.acknowledged),
            gives_up(row).to_owned(),
        ]);
    }
    let members = if options.real { 5 } else { options.members };
    let kind = if options.real { "real" } else { "simulated" };
    let lost = if options.real {
        "writes acknowledged before the healing that are newer than their key's final value; later writes \
         of the key hide a loss"
    } else {
        "acknowledged writes that no member has at the end; each write uses a new key"
    };
    let has_pbft = rows.iter().any(|row| row.protocol.starts_with("pbft"));
    let pbft = if has_pbft { " PBFT needs more than two thirds of the members." } else { "" };
    let sizes = [members / 2 + 1, members - members / 2 - 2, 1];
    let mut command = "synod experiment cap".to_owned();
    if let Some(protocol) = &options.protocol {
        let _ = write!(command, " --protocol {protocol}");
    }
    if options.real {
        command.push_str(" --real");
    } else {
        let _ = write!(command, " --members {members}");
    }
    if let Some(etcd) = &options.etcd {
        // The path is specific to this machine.
        let name = etcd.file_name().unwrap_or(etcd.as_os_str());
        let _ = write!(command, " --etcd {}", name.display());
    }
    let _ = write!(command, " --seed {}", options.common.seed);
    Sheet {
        claim: CLAIM,
        verdict: if broken.is_empty() { Ok(found) } else { Err(broken.join("; ")) },
        tables: vec![table],
        notes: vec![
            format!(
                "{members} {kind} members are partitioned into groups of {} (majority), {} (minority, \
                 with the old leader) and {} (alone); \
                 then the network heals. For each group, a cell shows the share of the reads and of the \
                 writes that were answered during the partition. The median read time is from the fastest \
                 group. The observed level is the checker's verdict on the whole run, including final local \
                 reads once the healed cluster is quiet. Lost writes are {lost}. A row gives up both if \
                 some requests get no answer and the history is not linearizable.{pbft}",
                sizes[0], sizes[1], sizes[2]
            ),
            networks_note(options, rows),
        ],
        picture: picture(rows),
        command,
        data: json!({ "rows": rows }),
    }
}

/// Explains the rows with two networks, and how all rows prove their fault.
fn networks_note(options: &Options, rows: &[Row]) -> String {
    let switches: u64 = rows.iter().map(|row| row.switches).sum();
    let method = if options.real {
        "Each member has a peer URL on each network."
    } else {
        "Members detect the broken network with simulated probes. The \
         control row has no probes, so it cannot switch."
    };
    format!(
        "With two networks, the same partition hits the one in use, and {switches} connections switched to \
         the other. {method} For all other rows, the experiment verifies that no read sees a write from across the partition."
    )
}

fn complaint(row: &Row) -> String {
    let problem = row.violation.as_deref().or(row.flaw.as_deref());
    let what = problem.unwrap_or("every request was answered, and the checker found no stale read");
    format!("{} with {} reads: {what}", row.protocol, row.reading.name())
}

fn gives_up(row: &Row) -> &'static str {
    match row.weakened {
        Weakened::Availability if row.gives_up_both() => "both",
        Weakened::Availability => "availability",
        Weakened::Consistency => "consistency",
        Weakened::Partition => "nothing: switched networks",
        Weakened::Nothing => "NOTHING",
    }
}

pub(crate) fn percent(share: f64) -> String {
    match share * 100.0 {
        all if all >= 100.0 => "100 %".to_owned(),
        some if some >= 99.5 => format!("{some:.1} %"),
        some => format!("{some:.0} %"),
    }
}

/// A card for each row: the share of answered requests over time, on each side of the partition.
pub(crate) fn picture(rows: &[Row]) -> String {
    let card = |row: &Row| {
        let [cut, heal, end] = row.times_ms;
        let x = Axis::linear(0.0..end).ticks([(cut, "partition"), (heal, "healed")]);
        let y = Axis::rows(row.sides.iter().map(|side| side.side.name()));
        let mut chart = Chart::new(&description(row), (300.0, 104.0), x, y);
        let step = end / SLICES as f64;
        for (lane, side) in row.sides.iter().enumerate() {
            let (top, bottom) = (lane as f64 + 0.1, lane as f64 + 0.9);
            let slices = side.slices.iter().enumerate().filter(|(_, (asked, _))| *asked > 0);
            let slices = slices.map(|(at, (asked, answered))| {
                let failed = 1.0 - f64::from(*answered) / f64::from(*asked);
                (at as f64 * step..(at + 1) as f64 * step, top * (1.0 - failed) + bottom * failed)
            });
            chart.bars(
                Color::Teal,
                1.0,
                slices.clone().map(|(time, border)| (time, border..bottom)),
            );
            chart.bars(Color::Red, 1.0, slices.map(|(time, border)| (time, top..border)));
        }
        for at in [cut, heal] {
            chart.dashed([(at, 0.0), (at, row.sides.len() as f64)]);
        }
        page::card(
            &row.protocol,
            &format!("{} reads; gives up {}", row.reading.name(), gives_up(row)),
            &chart,
        )
    };
    let legend = [(Color::Teal, "answered"), (Color::Red, "not answered")];
    let caption = "Time runs from left to right. The partition makes three groups: a majority, a minority \
                   that has the old leader if there is one, and one member alone. Look at which groups \
                   answer between the dashed lines.";
    page::figure(&page::grid(340, rows.iter().map(card)), caption, &legend)
}

fn description(row: &Row) -> String {
    let side = |side: &cap::OnSide| {
        format!(
            "{}: {} of reads and {} of writes answered",
            side.side.name(),
            percent(side.reads.share()),
            percent(side.writes.share())
        )
    };
    debug_assert_eq!(row.sides.len(), Side::ALL.len());
    row.sides.iter().map(side).collect::<Vec<_>>().join("; ")
}
