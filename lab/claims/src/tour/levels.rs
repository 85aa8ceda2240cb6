//! The stops on the four consistency levels: a few operations each, on a store with a lagging
//! replica.

use std::time::Duration;

use anyhow::Result;
use synod_chart::{Color, page};
use synod_check::verdict::Property;
use synod_store_sim::protocols::{CAUSAL, RAFT};

use super::answer::{Answer, sketched_findings, yes_or_no};
use super::history::{CLIENTS, Judged, Step};
use super::pictures;
use super::scene::Scene;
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
        scene.judge(&[Property::Linearizable])
    };
    Ok([run(ReadLevel::Linearizable)?, run(ReadLevel::Local)?])
}

pub(super) fn linearizable(runs: &[Judged; 2]) -> Answer {
    let setups = ["A linearizable read", "An eventual read"];
    let in_words = |run: &Judged| verdict(run, Property::Linearizable, "linearizable");
    let is_yes = holds(&runs[0], Property::Linearizable);
    answer(is_yes, setups, runs, in_words, |_| "misses a finished write")
}

pub(super) fn read_each_other(seed: u64) -> Result<[Judged; 2]> {
    let run = |mut scene: Scene| {
        let [first, _, lagging] = scene.replicas;
        scene.write(1, lagging, 'y', 1)?;
        scene.isolate(lagging);
        scene.write(0, first, 'x', 1)?;
        scene.read(0, first, 'y', ReadLevel::Session)?;
        scene.read(1, lagging, 'x', ReadLevel::Session)?;
        scene.judge(&[Property::Sequential, Property::Linearizable])
    };
    let mut apart = Scene::new(CAUSAL, seed, &[])?;
    apart.isolate(apart.replicas[2]);
    Ok([run(Scene::new(RAFT, seed, &[])?)?, run(apart)?])
}

pub(super) fn sequential(runs: &[Judged; 2]) -> Answer {
    let setups = [
        "Raft, with P2's replica cut off after P2's write",
        "Causal broadcast, with P2's replica cut off from the start",
    ];
    let in_words = |run: &Judged| {
        let sequential = verdict(run, Property::Sequential, "sequentially consistent");
        let is_contrast = holds(run, Property::Sequential) != holds(run, Property::Linearizable);
        let conjunction = if is_contrast { "but" } else { "and" };
        format!(
            "{sequential}, {conjunction} {}",
            verdict(run, Property::Linearizable, "linearizable")
        )
    };
    let remark = |run: &Judged| {
        if holds(run, Property::Sequential) {
            "is stale, but fits one order"
        } else {
            "fits no single order"
        }
    };
    let is_yes = holds(&runs[0], Property::Sequential) && runs[0].has_offender();
    answer(is_yes, setups, runs, in_words, remark)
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
        scene.judge(&[Property::Causal])
    };
    Ok([run(ReadLevel::Session)?, run(ReadLevel::Local)?])
}

pub(super) fn causal(runs: &[Judged; 2]) -> Answer {
    let setups = ["P3 brings its session token", "P3 brings no token"];
    let in_words = |run: &Judged| verdict(run, Property::Causal, "causally consistent");
    answer(
        holds(&runs[0], Property::Causal),
        setups,
        runs,
        in_words,
        |_| "misses the answer's cause",
    )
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
        scene.judge(&[Property::Eventual])
    };
    Ok([run(|scene| scene.world.heal_links())?, run(|_| {})?])
}

pub(super) fn eventual(runs: &[Judged; 2]) -> Answer {
    let setups = ["A second after the partition has healed", "While the partition lasts"];
    let in_words = |run: &Judged| verdict(run, Property::Eventual, "converged");
    answer(
        holds(&runs[0], Property::Eventual),
        setups,
        runs,
        in_words,
        |_| "contradicts the other side",
    )
}

fn holds(run: &Judged, level: Property) -> bool {
    run.report.decided(level) == Some(true)
}

/// The checker's verdict on a level, as an adjective.
fn verdict(run: &Judged, level: Property, adjective: &str) -> String {
    match run.report.decided(level) {
        Some(true) => adjective.to_owned(),
        Some(false) => format!("not {adjective}"),
        None => format!("perhaps {adjective}"),
    }
}

/// `remark` says what is wrong with an offending read of a run, as the predicate of a sentence.
fn answer(
    is_yes: bool,
    setups: [&'static str; 2],
    runs: &[Judged; 2],
    in_words: fn(&Judged) -> String,
    remark: fn(&Judged) -> &'static str,
) -> Answer {
    let describe =
        |run: &Judged| format!("{}. The checker's verdict: {}.", last_reads(run), in_words(run));
    let cards = setups.iter().zip(runs).map(|(setup, run)| {
        let subtitle = if run.has_offender() {
            format!("Red: this read {}.", remark(run))
        } else {
            "No read breaks the rule.".to_owned()
        };
        page::card(setup, &subtitle, &run.timeline())
    });
    let legend = [(Color::Amber, "write"), (Color::Blue, "read"), (Color::Red, "offending read")];
    let caption = "Time runs from left to right. w(x,1) writes 1 to the key x, and r(x,0) is a read of x \
                   that returns 0. Every key starts at 0.";
    Answer {
        reply: yes_or_no(is_yes),
        findings: sketched_findings(setups, runs, describe, |run| run.text(remark(run))),
        sketch_key: "Every key starts at 0, and [start,end] is in milliseconds.",
        picture: pictures::cards(cards, caption, &legend),
    }
}

/// The one or two reads with which a history ends.
fn last_reads(run: &Judged) -> String {
    let describe = |Step { client, key, value, ms: [start, end], .. }: &Step| {
        let wait =
            if end > start { format!(" after waiting {} ms", end - start) } else { String::new() };
        format!("{} read {key}={value}{wait}", CLIENTS[*client])
    };
    let last = &run.steps[run.steps.len().saturating_sub(2)..];
    last.iter().filter(|step| !step.is_write).map(describe).collect::<Vec<_>>().join(", then ")
}
