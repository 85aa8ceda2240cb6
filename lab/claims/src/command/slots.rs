//! `synod experiment slots`: the latency of Multi-Paxos and of Raft when messages are reordered or
//! lost.

use clap::Args;
use serde_json::json;
use synod_chart::{Axis, Chart, Color, page, progress};

use super::flags::Common;
use super::sheet::{Claim, Sheet, Table, time};
use crate::slots::{self, COMMANDS, Comparison, Links};

const CLAIM: Claim = Claim {
    title: "Independent slots: Multi-Paxos against Raft",
    text: "Multi-Paxos accepts slots in any order, but Raft appends only to a log without gaps. So \
           Multi-Paxos commits faster when messages overtake each other. The experiment also measures \
           whether it is faster when messages are lost.",
    tables: &[],
};

/// Commands a second: with many commands in flight at once, and with mostly one.
pub(crate) const BUSY: u32 = 1000;
const QUIET: u32 = 50;

/// The flags of `synod experiment slots`.
#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    pub(super) common: Common,

    /// Percentage of messages that the lossy network loses, 1 to 20
    #[arg(long, default_value_t = 5, value_name = "PERCENT")]
    loss: u32,

    /// Number of runs for each row and protocol, each with its own seed, 1 to 1000
    #[arg(long, default_value_t = 10)]
    seeds: u64,
}

pub(super) fn run(options: &Options) -> anyhow::Result<Sheet> {
    let Options { loss, seeds: count, .. } = *options;
    let first = options.common.seed;
    anyhow::ensure!((1..=20).contains(&loss), "--loss {loss}: expected 1 to 20");
    anyhow::ensure!((1..=1000).contains(&count), "--seeds {count}: expected 1 to 1000");
    let Some(end) = first.checked_add(count) else {
        anyhow::bail!("--seed and --seeds add up to more than 2^64; lower --seed");
    };
    let seeds: Vec<u64> = (first..end).collect();
    options.common.announce(&CLAIM);
    let networks = [Links::Healthy, Links::Reordering, Links::Lossy(f64::from(loss) / 100.0)];
    let mut rows = Vec::new();
    for per_second in [BUSY, QUIET] {
        for links in networks {
            progress::step(rows.len(), 2 * networks.len(), &name(links));
            rows.push(slots::compare(links, per_second, &seeds)?);
        }
    }
    Ok(Sheet {
        claim: CLAIM,
        verdict: verdict(&rows[1], &rows[2]),
        tables: vec![table(&rows)],
        notes: vec![
            format!(
                "Three simulated replicas commit {COMMANDS} commands with each of {count} seeds. A message \
                 takes 1 to 9 ms, disks take no time, and bandwidth is unlimited. Latency is the time until \
                 the leader applies a command. Bytes are those of all messages, for each command."
            ),
            "Both protocols apply commands in order, so one missing command delays all later ones. A Raft \
             follower rejects the next entry at once, and the leader resends from the gap. Synod's \
             Multi-Paxos resends a slot only after a heartbeat (every 100 ms) finds it missing, and only if \
             no newer Accept was sent since that heartbeat. So under steady load, a slot that both followers \
             missed waits for the end of the load or for a full window, and longer runs would show longer \
             delays. That is a weakness of this implementation, not of Multi-Paxos."
                .to_owned(),
            "Real members use TCP, which neither reorders nor loses single messages. The healthy rows are \
             closest to that. They can be slower than the reordering rows, because a message waits behind \
             slower ones."
                .to_owned(),
        ],
        picture: picture(&rows),
        command: format!("synod experiment slots --loss {loss} --seeds {count} --seed {first}"),
        data: json!({ "rows": rows }),
    })
}

fn verdict(reordering: &Comparison, lossy: &Comparison) -> Result<String, String> {
    let found = format!(
        "with reordered messages and {BUSY} commands a second, a command took {} under Multi-Paxos and {} \
         under Raft. With lost messages, {}: Multi-Paxos took {}, and Raft {}.",
        time(reordering.multipaxos.mean_ms),
        time(reordering.raft.mean_ms),
        winner(lossy),
        time(lossy.multipaxos.mean_ms),
        time(lossy.raft.mean_ms)
    );
    if reordering.multipaxos_wins() { Ok(found) } else { Err(found) }
}

/// Which protocol was faster, as a clause.
pub(crate) fn winner(row: &Comparison) -> &'static str {
    if row.multipaxos_wins() {
        "Multi-Paxos was faster"
    } else if row.raft_wins() {
        "Raft was faster"
    } else {
        "neither was clearly faster"
    }
}

fn name(links: Links) -> String {
    match links {
        Links::Healthy => "healthy".to_owned(),
        Links::Reordering => "reordering".to_owned(),
        Links::Lossy(share) => format!("{:.0} % lost", share * 100.0),
    }
}

fn table(rows: &[Comparison]) -> Table {
    let head =
        ["network", "commands a second", "protocol", "mean latency", "99th percentile", "bytes"];
    let mut table = Table::new("", &head);
    for row in rows {
        for (protocol, cost) in [("Multi-Paxos", row.multipaxos), ("Raft", row.raft)] {
            table.row([
                name(row.links),
                row.per_second.to_string(),
                protocol.to_owned(),
                time(cost.mean_ms),
                time(cost.p99_ms),
                format!("{:.0}", cost.bytes),
            ]);
        }
    }
    table
}

fn picture(rows: &[Comparison]) -> String {
    let cards = rows.iter().map(|row| {
        let means = [row.multipaxos.mean_ms, row.raft.mean_ms];
        let x = Axis::linear(0.0..means[0].max(means[1]) * 1.4);
        let mut chart =
            Chart::new("mean latency", (330.0, 70.0), x, Axis::rows(["Multi-Paxos", "Raft"]));
        for (top, mean) in [0.0, 1.0].into_iter().zip(means) {
            chart.bar(Color::Blue, 0.0..mean, top + 0.2..top + 0.8);
            chart.label((mean, top + 0.5), &time(mean));
        }
        page::card(&name(row.links), &format!("{} commands a second", row.per_second), &chart)
    });
    page::figure(
        &page::grid(340, cards),
        "Mean latency of a command. Each card has its own scale.",
        &[],
    )
}
