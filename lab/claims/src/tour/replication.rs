//! The stop on synchronous and asynchronous replication: what each loses with its primary, and what
//! each costs.

use std::time::Duration;

use anyhow::{Context as _, Result};
use synod_store_sim::protocols::BACKUP;

use super::answer::{Answer, counted, findings, yes_or_no};
use super::pictures;
use super::scene::{PATIENCE, Scene};
use crate::command::sheet::time;
use crate::lab::ReadLevel;

pub(super) struct Takeover {
    acknowledged: usize,
    lost: usize,
    /// The latency of a write in a healthy cluster.
    healthy_ms: f64,
    /// The time until a write succeeds after a backup has crashed.
    degraded_ms: f64,
}

pub(super) fn lose_the_primary(seed: u64) -> Result<[Takeover; 2]> {
    Ok([run(seed, "async")?, run(seed, "sync")?])
}

fn run(seed: u64, replication: &str) -> Result<Takeover> {
    let start = || Scene::new(BACKUP, seed, &[("replication", replication)]);
    let mut scene = start()?;
    let [primary, backup, _] = scene.replicas;
    let mut acknowledged: Vec<char> =
        ('a'..='e').filter(|key| scene.write(0, primary, *key, 1).is_ok()).collect();
    scene.world.run_for(PATIENCE);
    scene.isolate(primary);
    acknowledged.extend(('f'..='j').filter(|key| scene.write(0, primary, *key, 1).is_ok()));
    scene.world.take_down(primary);
    scene.world.run_for(PATIENCE);
    let successor = scene.world.leader().context("no backup took over")?;
    let mut lost = 0;
    for key in &acknowledged {
        lost += usize::from(scene.read(1, successor, *key, ReadLevel::Local)? == 0);
    }

    let mut scene = start()?;
    let healthy = scene.write(0, primary, 'a', 1)?;
    scene.world.take_down(backup);
    let degraded = scene.write(0, primary, 'b', 1)?;
    let ms = |latency: Duration| latency.as_secs_f64() * 1e3;
    Ok(Takeover {
        acknowledged: acknowledged.len(),
        lost,
        healthy_ms: ms(healthy),
        degraded_ms: ms(degraded),
    })
}

pub(super) fn losses(runs: &[Takeover; 2]) -> Answer {
    let setups = ["Asynchronous", "Synchronous"];
    let describe = |run: &Takeover| {
        format!(
            "{} of {} were lost. A write took {} in a healthy cluster, and {} just after a backup had crashed.",
            run.lost,
            counted(run.acknowledged, "acknowledged write"),
            time(run.healthy_ms),
            time(run.degraded_ms)
        )
    };
    let cards = [
        pictures::bars(
            "Acknowledged writes lost",
            setups,
            runs.each_ref().map(|run| run.lost as f64),
        ),
        pictures::bars(
            "Milliseconds for a write after a backup's crash",
            setups,
            runs.each_ref().map(|run| run.degraded_ms),
        ),
    ];
    Answer {
        reply: yes_or_no(runs[0].lost > 0),
        findings: findings(setups, runs, describe),
        sketch_key: "",
        picture: pictures::cards(cards, "", &[]),
    }
}
