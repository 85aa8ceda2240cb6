//! The stop on the throughput of proof of work: how many transactions fit into a chain.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use bytes::Bytes;
use synod_core::{AnyOptions, Command, Members, NodeId, ProtocolType, Time};
use synod_protocols::pow::{Options, Pow};
use synod_sim::script::Cluster;

use super::answer::{Answer, counted, findings, yes_or_no};
use super::pictures::bar_figure;

const BLOCK_BYTES: usize = 1_000_000;
/// With its ID, a transaction takes 250 bytes of a block.
const PAYLOAD: [u8; 202] = [b'x'; 202];
/// The spacing is the mean over this many blocks.
const BLOCKS: u64 = 1000;

/// A mined chain.
pub(super) struct Capacity {
    /// The transactions and the bytes of its fullest block.
    transactions: usize,
    bytes: usize,
    /// The mean time between blocks.
    seconds: f64,
}

impl Capacity {
    fn per_second(&self) -> f64 {
        self.transactions as f64 / self.seconds
    }
}

pub(super) fn fill_blocks(seed: u64) -> Result<[Capacity; 2]> {
    Ok([mine(seed, Duration::from_secs(600))?, mine(seed, Duration::from_secs(2))?])
}

/// One miner gets more transactions than a block holds.
fn mine(seed: u64, spacing: Duration) -> Result<Capacity> {
    let miner = NodeId(1);
    let options = Options {
        block_bytes_max: BLOCK_BYTES,
        retarget_blocks: 2016,
        ..Options::drawn(spacing, spacing)
    };
    let mut cluster = Cluster::new(
        ProtocolType::of::<Pow>(),
        AnyOptions::new(options),
        Members::of([miner]),
        seed,
        u64::MAX,
    );
    cluster.start(miner);
    for _ in 0..BLOCK_BYTES / PAYLOAD.len() {
        let id = cluster.command_id(miner).context("the miner is missing")?;
        let mut submitted = Ok(());
        cluster.with(miner, |replica, _| {
            submitted = replica.submit(Command { id, payload: Bytes::from_static(&PAYLOAD) })
        });
        submitted.map_err(|_| anyhow!("the miner refused a transaction"))?;
    }
    loop {
        let replica = cluster.nodes[&miner].replica.as_ref().context("the miner is down")?;
        let (height, ..) = replica.protocol().typed::<Pow>().tip();
        if height >= BLOCKS {
            let fullest = replica
                .protocol()
                .typed::<Pow>()
                .blocks_down_from(height)
                .max_by_key(|block| block.bytes())
                .context("no block is kept")?;
            // Rounded as it is printed, so that a reader can repeat the division.
            let seconds = (cluster.now.since(Time::ZERO).as_secs_f64() / height as f64 * 100.0)
                .round()
                / 100.0;
            return Ok(Capacity {
                transactions: fullest.batch.len(),
                bytes: fullest.bytes(),
                seconds,
            });
        }
        cluster.now = replica.deadline().context("the miner is idle")?.max(cluster.now);
        cluster.with(miner, |replica, now| replica.tick(now));
        cluster.sync(miner);
    }
}

pub(super) fn throughput(runs: &[Capacity; 2]) -> Answer {
    let setups = ["A block every ten minutes", "A block every two seconds"];
    let describe = |run: &Capacity| {
        let Capacity { transactions, bytes, seconds } = run;
        format!(
            "a full block held {transactions} transactions in {}, and blocks came {seconds:.2} s apart on \
             average. That makes {transactions} / {seconds:.2} = {:.1} transactions a second.",
            counted(bytes, "byte"),
            run.per_second()
        )
    };
    Answer {
        reply: yes_or_no(runs[0].per_second() >= 100.0),
        findings: findings(setups, runs, describe),
        sketch_key: "",
        picture: bar_figure(
            "Transactions a second",
            setups,
            runs.each_ref().map(Capacity::per_second),
        ),
    }
}
