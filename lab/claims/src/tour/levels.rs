//! The stops on the four consistency levels: a few operations each, on a store with a lagging replica.

use std::time::Duration;

use anyhow::Result;
use synod_chart::{Axis, Chart, Color, page};
use synod_check::verdict::Level;
use synod_store_sim::protocols::{CAUSAL, RAFT};

use super::answer::{Answer, findings};
use super::pictures;
use super::scene::{CLIENTS, Judged, Scene, Step};
use crate::lab::ReadLevel;

/// Enough for a write to reach the connected replicas.
const SPREAD: Duration = Duration::from_millis(10);

pub(super) fn read_after_write(seed: u64) -> Result<[Judged; 2]> {
    let run = |level| {
        let mut scene = Scene::new(RAFT, seed, &[])?;
        let [leader, _, lagging] = scene.replicas;
        scene.isolate(lagging);
        scene.write(0, leader, 'x', 1)?;
        scene.world.heal_links();
        scene.read(1, lagging, 'x', level)?;
        scene.judge()
    };
    Ok([run(ReadLevel::Linearizable)?, run(ReadLevel::Local)?])
}

pub(super) fn linearizable(runs: &[Judged; 2]) -> Answer {
    let setups = [
        "A linearizable read at a Raft follower that missed the write",
        "An eventual read at the same follower",
    ];
    answer(setups, runs, &[(Level::Linearizable, "linearizable")])
}

pub(super) fn read_each_other(seed: u64) -> Result<[Judged; 2]> {
    let run = |mut scene: Scene| {
        let [first, _, lagging] = scene.replicas;
        scene.write(1, lagging, 'y', 1)?;
        scene.isolate(lagging);
        scene.write(0, first, 'x', 1)?;
        scene.read(0, first, 'y', ReadLevel::Session)?;
        scene.read(1, lagging, 'x', ReadLevel::Session)?;
        scene.judge()
    };
    let mut apart = Scene::new(CAUSAL, seed, &[])?;
    apart.isolate(apart.replicas[2]);
    Ok([run(Scene::new(RAFT, seed, &[])?)?, run(apart)?])
}

pub(super) fn sequential(runs: &[Judged; 2]) -> Answer {
    let setups = [
        "Raft, where P2's replica is cut off after P2's write",
        "Causal broadcast, where it is cut off before",
    ];
    let answer =
        answer(setups, runs, &[(Level::Sequential, "sequential"), (Level::Linearizable, "linearizable")]);
    Answer { is_yes: answer.is_yes && runs[0].report.decided(Level::Linearizable) == Some(false), ..answer }
}

pub(super) fn read_effect_then_cause(seed: u64) -> Result<[Judged; 2]> {
    let run = |level| {
        let mut scene = Scene::new(CAUSAL, seed, &[])?;
        let [first, second, lagging] = scene.replicas;
        scene.isolate(lagging);
        scene.write(0, first, 'q', 1)?;
        scene.world.run_for(SPREAD);
        scene.read(1, second, 'q', level)?;
        scene.write(1, second, 'a', 1)?;
        scene.read(2, second, 'a', level)?;
        scene.world.heal_links();
        scene.read(2, lagging, 'q', level)?;
        scene.judge()
    };
    Ok([run(ReadLevel::Session)?, run(ReadLevel::Local)?])
}

pub(super) fn causal(runs: &[Judged; 2]) -> Answer {
    let setups = ["P3 moves to a lagging replica with its session token", "P3 moves without the token"];
    answer(setups, runs, &[(Level::Causal, "causal")])
}

pub(super) fn write_on_both_sides(seed: u64) -> Result<[Judged; 2]> {
    let run = |then: fn(&mut Scene)| {
        let mut scene = Scene::new(CAUSAL, seed, &[])?;
        let [first, _, apart] = scene.replicas;
        scene.isolate(apart);
        scene.write(0, first, 'x', 1)?;
        scene.write(1, apart, 'x', 2)?;
        scene.read(0, first, 'x', ReadLevel::Local)?;
        scene.read(1, apart, 'x', ReadLevel::Local)?;
        then(&mut scene);
        scene.world.run_for(Duration::from_secs(1));
        scene.read(0, first, 'x', ReadLevel::Local)?;
        scene.read(1, apart, 'x', ReadLevel::Local)?;
        scene.judge()
    };
    Ok([run(|scene| scene.world.heal_links())?, run(|_| {})?])
}

pub(super) fn eventual(runs: &[Judged; 2]) -> Answer {
    let setups = ["A second after the partition has healed", "While the partition lasts"];
    answer(setups, runs, &[(Level::Eventual, "converged")])
}

/// Yes if the first run has the first level.
fn answer(setups: [&'static str; 2], runs: &[Judged; 2], levels: &[(Level, &str)]) -> Answer {
    let mut findings = findings(setups, runs, |run| {
        let verdict = |(level, name): &(Level, &str)| match run.report.decided(*level) {
            Some(true) => (*name).to_owned(),
            Some(false) => format!("not {name}"),
            None => format!("perhaps {name}"),
        };
        let verdicts: Vec<String> = levels.iter().map(verdict).collect();
        format!("{}; the checker's verdict is \"{}\".", last_reads(run), verdicts.join(", "))
    });
    findings.iter_mut().zip(runs).for_each(|(finding, run)| finding.history.clone_from(&run.text));
    let cards = setups.iter().zip(runs).map(|(setup, run)| page::card(setup, "", &timeline(run)));
    let legend = [(Color::Amber, "write"), (Color::Blue, "read")];
    Answer {
        is_yes: runs[0].report.decided(levels[0].0) == Some(true),
        findings,
        picture: pictures::cards(cards, "From left to right in real time; not to scale.", &legend),
    }
}

/// The one or two reads with which a history ends.
fn last_reads(run: &Judged) -> String {
    let describe = |Step { client, key, value, ms: [start, end], .. }: &Step| {
        let wait = if end > start { format!(" after waiting {} ms", end - start) } else { String::new() };
        format!("{} read {key}={value}{wait}", CLIENTS[*client])
    };
    let last = &run.steps[run.steps.len().saturating_sub(2)..];
    last.iter().filter(|step| !step.is_write).map(describe).collect::<Vec<_>>().join(", then ")
}

fn timeline(run: &Judged) -> Chart {
    let clients = run.steps.iter().map(|step| step.client + 1).max().unwrap_or(0);
    let x = Axis::linear(0.0..run.steps.len() as f64);
    let mut chart =
        Chart::new(&run.text, pictures::size(clients), x, Axis::rows(CLIENTS[..clients].iter().copied()));
    for (column, step) in run.steps.iter().enumerate() {
        let (left, top) = (column as f64, step.client as f64);
        let (color, verb) = if step.is_write { (Color::Amber, 'w') } else { (Color::Blue, 'r') };
        chart.bar(color, left..left + 0.92, top + 0.62..top + 0.8);
        chart.label((left, top + 0.35), &format!("{verb}({},{})", step.key, step.value));
    }
    chart
}
