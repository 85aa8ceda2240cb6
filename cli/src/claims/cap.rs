//! `synod cap`: every protocol at every level of reads through a partition, and what gives way.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use synod_claims::cap::{self, Networks, Row, SLICES, Side, Trial, Weakened};
use synod_claims::lab::{Family, Reading};
use synod_harness::process::Supervisor;

use super::beside;
use super::flags::Common;
use super::page::escape;
use super::sheet::{Sheet, Table, time};
use crate::progress;
use crate::simulate::families::{
    BackupFamily, CausalFamily, MultiPaxosFamily, PaxosFamily, PbftFamily, PowFamily, RaftFamily,
};

/// What to run
#[derive(Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(super) common: Common,

    /// Only this protocol
    #[arg(long)]
    protocol: Option<String>,

    /// How many members: 5, 7 or 9
    #[arg(long, default_value_t = 7)]
    members: u64,

    /// Five real members on loopback; takes about 25 seconds a row
    #[arg(long)]
    real: bool,

    /// With `--real`, the executable of an etcd to put beside them
    #[arg(long, value_name = "PROGRAM", requires = "real")]
    etcd: Option<PathBuf>,
}

type Runs = fn(&Trial<'_>) -> Result<Row, synod_claims::lab::RunOptionsError>;

/// A protocol that takes part: its name, its options, how it is run, and the levels that it gives.
struct Contestant {
    name: &'static str,
    set: &'static [(&'static str, &'static str)],
    run: Runs,
    readings: &'static [Reading],
}

fn contestant<F: Family>(name: &'static str, set: &'static [(&'static str, &'static str)]) -> Contestant {
    Contestant { name, set, run: cap::run::<F>, readings: Reading::given_by::<F>() }
}

fn contestants() -> Vec<Contestant> {
    vec![
        contestant::<RaftFamily>("raft", &[]),
        contestant::<MultiPaxosFamily>("multipaxos", &[]),
        contestant::<PaxosFamily>("paxos", &[]),
        contestant::<PbftFamily>("pbft", &[]),
        contestant::<BackupFamily>("primary-backup sync", &[("replication", "sync")]),
        contestant::<BackupFamily>("primary-backup async", &[("replication", "async")]),
        contestant::<CausalFamily>("causal", &[]),
        contestant::<PowFamily>("pow", &[]),
    ]
}

pub(super) fn run(options: &Options) -> anyhow::Result<Sheet> {
    if options.real {
        return real(options);
    }
    anyhow::ensure!(
        [5, 7, 9].contains(&options.members),
        "--members {}: 5, 7 or 9 are possible",
        options.members
    );
    let all = contestants();
    let wanted =
        |it: &&Contestant| options.protocol.as_ref().is_none_or(|name| it.name.starts_with(name.as_str()));
    let chosen: Vec<&Contestant> = all.iter().filter(wanted).collect();
    let names = || all.iter().map(|it| it.name).collect::<Vec<_>>().join(", ");
    anyhow::ensure!(
        !chosen.is_empty() && options.protocol.as_deref() != Some(""),
        "--protocol {}: there are {}",
        options.protocol.as_deref().unwrap_or_default(),
        names()
    );
    let mut plan: Vec<(&Contestant, Reading, Networks)> = Vec::new();
    for it in &chosen {
        plan.extend(it.readings.iter().map(|reading| (*it, *reading, Networks::One)));
    }
    plan.push((chosen[0], chosen[0].readings[0], Networks::Two));
    let mut rows = Vec::new();
    for (done, (it, reading, networks)) in plan.iter().enumerate() {
        progress::step(done, plan.len(), it.name);
        let name = match networks {
            Networks::One => it.name.to_owned(),
            Networks::Two => format!("{}, two networks", it.name),
        };
        let (seed, nodes) = (options.common.seed, options.members);
        let trial = Trial { name: &name, seed, nodes, set: it.set, reading: *reading, networks: *networks };
        rows.push((it.run)(&trial)?);
    }
    progress::step(plan.len(), plan.len(), "rows");
    Ok(tell(options, &rows))
}

/// Protocols whose members need no keys.
const REAL: [&str; 6] = ["raft", "multipaxos", "paxos", "primary-backup", "causal", "pow"];

/// Rows of real members, as many as run in a minute or two.
fn real(options: &Options) -> anyhow::Result<Sheet> {
    use synod_claims::real::partition;
    if let Some(name) = options.protocol.as_deref().filter(|name| !REAL.contains(name)) {
        anyhow::bail!("--protocol {name}: of real members there are {}", REAL.join(", "));
    }
    let mut plan = Vec::new();
    let protocols: Vec<&str> = match &options.protocol {
        Some(name) => vec![name],
        None => vec!["raft", "causal"],
    };
    for name in protocols {
        let readings: &[Reading] = match name {
            "causal" => &[Reading::Causal],
            "pow" => &[Reading::Eventual],
            _ => &[Reading::Linearizable, Reading::Eventual],
        };
        plan.extend(readings.iter().map(|reading| (beside::synod(name), *reading)));
    }
    if let Some(path) = &options.etcd {
        let etcd = beside::etcd(path)?;
        plan.extend([Reading::Linearizable, Reading::Eventual].map(|reading| (Ok(etcd.clone()), reading)));
    }
    let mut rows = Vec::new();
    let _supervisor = Supervisor::install()?;
    for (done, (program, reading)) in plan.iter().enumerate() {
        let program = program.as_ref().map_err(|error| anyhow::anyhow!("{error:#}"))?;
        progress::step(done, plan.len(), &format!("{}, {} reads", program.name, reading.name()));
        rows.push(partition::run(program, *reading, options.common.seed)?);
    }
    progress::step(plan.len(), plan.len(), "rows");
    Ok(tell(options, &rows))
}

fn tell(options: &Options, rows: &[Row]) -> Sheet {
    let broken: Vec<String> = rows.iter().filter(|row| !row.holds()).map(complaint).collect();
    let count = |what: Weakened| rows.iter().filter(|row| row.weakened == what).count();
    let both = rows.iter().filter(|row| row.gives_up_both()).count();
    let found = format!(
        "of {} rows, {} give up availability, {} consistency and {both} both; none keeps both while the network is apart.",
        rows.len(),
        count(Weakened::Availability) - both,
        count(Weakened::Consistency)
    );
    let mut table = Table::new(
        "",
        &[
            "protocol",
            "reads",
            "majority: reads, writes",
            "minority",
            "alone",
            "median read",
            "all back after",
            "in fact",
            "lost",
            "gives up",
        ],
    );
    for row in rows {
        let share = |side: usize| {
            let side = &row.sides[side];
            format!("{}, {}", percent(side.reads.share()), percent(side.writes.share()))
        };
        let median = row.sides.iter().filter_map(|side| side.reads.median_ms).fold(f64::NAN, f64::min);
        table.row([
            row.protocol.clone(),
            row.reading.name().to_owned(),
            share(0),
            share(1),
            share(2),
            if median.is_nan() { "-".to_owned() } else { time(median) },
            row.healed_ms.map_or("not in time".to_owned(), time),
            row.consistency.in_fact.clone(),
            format!("{} of {}", row.receipts.lost, row.receipts.acknowledged),
            gives_up(row).to_owned(),
        ]);
    }
    let members = if options.real { 5 } else { options.members };
    let kind = if options.real { "real" } else { "simulated" };
    let lost = if options.real {
        "writes acknowledged before the healing that are newer than their key's final value; later writes of the key hide a loss"
    } else {
        "acknowledged writes, each of its own key, that no member has in the end"
    };
    let sizes = [members / 2 + 1, members - members / 2 - 2, 1];
    let mut command = "synod cap".to_owned();
    if let Some(protocol) = &options.protocol {
        let _ = write!(command, " --protocol {protocol}");
    }
    if options.real {
        command.push_str(" --real");
    } else {
        let _ = write!(command, " --members {members}");
    }
    if let Some(etcd) = &options.etcd {
        // Where it lies is this machine's business.
        let name = etcd.file_name().unwrap_or(etcd.as_os_str());
        let _ = write!(command, " --etcd {}", name.display());
    }
    let _ = write!(command, " --seed {}", options.common.seed);
    Sheet {
        title: "CAP, measured".to_owned(),
        claim: "Where the network may fall apart, a store is not both linearizable and answered by every member that is up: one of the two gives way, or the partition must not happen.".to_owned(),
        verdict: if broken.is_empty() { Ok(found) } else { Err(broken.join("; ")) },
        tables: vec![table],
        notes: vec![format!(
            "{members} {kind} members fall into {}, {} (with the leader) and {}, then heal. Cells: the share of reads and of writes that were answered while apart. \
             The median is that of the fastest side. \"In fact\" is the checker's verdict on the whole run, including final local reads once the healed cluster is quiet. \
             \"Lost\" are {lost}. PBFT needs more than two thirds.",
            sizes[0], sizes[1], sizes[2]
        )],
        picture: picture(rows),
        command,
        data: json!({ "rows": rows }),
    }
}

fn complaint(row: &Row) -> String {
    let what = row
        .violation
        .as_deref()
        .unwrap_or("every client was answered, and the checker finds no stale answer");
    format!("{} with {} reads: {what}", row.protocol, row.reading.name())
}

fn gives_up(row: &Row) -> &'static str {
    match row.weakened {
        Weakened::Availability if row.gives_up_both() => "both",
        Weakened::Availability => "availability",
        Weakened::Consistency => "consistency",
        Weakened::Partition => "nothing: no partition",
        Weakened::Nothing => "NOTHING",
    }
}

fn percent(share: f64) -> String {
    match share * 100.0 {
        all if all >= 100.0 => "100 %".to_owned(),
        some if some >= 99.5 => format!("{some:.1} %"),
        some => format!("{some:.0} %"),
    }
}

/// For each row a card: three lanes over time, filled as far as clients were answered.
fn picture(rows: &[Row]) -> String {
    let mut out = String::from("<figure><div class=\"cards\">");
    for row in rows {
        let [cut, heal, end] = row.times_ms;
        let _ = write!(
            out,
            "<div class=\"card\"><h2>{}</h2><p>{} reads; gives up {}</p><svg viewBox=\"0 0 300 92\" role=\"img\" aria-label=\"{}\">",
            escape(&row.protocol),
            row.reading.name(),
            gives_up(row),
            escape(&spoken(row))
        );
        let (left, width) = (58.0, 240.0);
        for (lane, side) in row.sides.iter().enumerate() {
            let top = 4.0 + 24.0 * lane as f64;
            let _ = write!(
                out,
                "<text x=\"0\" y=\"{:.0}\" class=\"word\">{}</text>",
                top + 14.0,
                side.side.name()
            );
            for (place, (asked, answered)) in
                side.slices.iter().enumerate().filter(|(_, (asked, _))| *asked > 0)
            {
                let good = 20.0 * f64::from(*answered) / f64::from(*asked);
                let (x, step) = (left + width * place as f64 / SLICES as f64, width / SLICES as f64);
                for (class, y, height) in [("bad", top, 20.0 - good), ("good", top + 20.0 - good, good)] {
                    if height > 0.0 {
                        let _ = write!(
                            out,
                            "<rect class=\"{class}\" x=\"{x:.1}\" y=\"{y:.1}\" width=\"{step:.1}\" height=\"{height:.1}\"/>"
                        );
                    }
                }
            }
        }
        for (at, word) in [(cut, "apart"), (heal, "healed")] {
            let x = left + width * at / end;
            let _ = write!(
                out,
                "<path class=\"edge\" d=\"M{x:.1} 0V76\"/><text x=\"{x:.1}\" y=\"87\">{word}</text>"
            );
        }
        out.push_str("</svg></div>");
    }
    out.push_str("</div><figcaption><span class=\"k kg\"></span>answered<span class=\"k kb\"></span>not answered, by when it was asked</figcaption></figure>");
    out
}

fn spoken(row: &Row) -> String {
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
