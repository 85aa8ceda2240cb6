//! The stops on availability: CAP, and nines.

use anyhow::{Result, bail};
use synod_sim::swarm::Detection;
use synod_store_sim::protocols::{CAUSAL, RAFT};

use super::answer::{Answer, counted, findings, yes_or_no};
use super::pictures::bar_figure;
use crate::cap::{self, Networks, OnSide, Row, Trial, Weakened};
use crate::command;
use crate::lab::{Reading, Simulator};
use crate::nines::faults::Cause;
use crate::nines::year::{self, LongRunResult};
use crate::nines::{self, YEAR};

pub(super) fn partition(seed: u64) -> Result<[Row; 2]> {
    let run = |simulator: &Simulator, reading| {
        cap::run(
            simulator,
            &Trial {
                name: simulator.name(),
                seed,
                nodes: 5,
                set: &[],
                reading,
                networks: Networks::One,
            },
        )
    };
    let rows = [run(RAFT, Reading::Linearizable)?, run(CAUSAL, Reading::Causal)?];
    if let Some(problem) = rows.iter().find_map(|row| row.violation.as_ref().or(row.flaw.as_ref()))
    {
        bail!("{problem}");
    }
    Ok(rows)
}

pub(super) fn cap(runs: &[Row; 2]) -> Answer {
    let share = |sides: &[OnSide]| {
        let answered: u64 =
            sides.iter().map(|side| side.reads.answered + side.writes.answered).sum();
        let asked: u64 = sides.iter().map(|side| side.reads.asked + side.writes.asked).sum();
        command::cap::percent(answered as f64 / asked.max(1) as f64)
    };
    let describe = |row: &Row| {
        let (majority, others) = row.sides.split_at(1);
        let verdict = match row.consistency.linearizable {
            Some(true) => "linearizable",
            Some(false) => "not linearizable",
            None => "too hard to check",
        };
        format!(
            "the majority answered {} of its requests, and the two other members {} of theirs. The history \
             is {verdict}.",
            share(majority),
            share(others)
        )
    };
    Answer {
        reply: yes_or_no(runs[0].weakened != Weakened::Availability),
        findings: findings(["Raft", "Causal broadcast"], runs, describe),
        sketch_key: "",
        picture: command::cap::picture(runs),
    }
}

pub(super) fn live_a_year(seed: u64) -> Result<[LongRunResult; 2]> {
    let rates = [(Cause::Crash, 6.0), (Cause::Machine, 2.0)].into();
    let live = |members| match year::live(RAFT, seed, members, &rates, Detection::Adaptive)? {
        LongRunResult { violation: Some(violation), .. } => bail!(violation),
        year => Ok(year),
    };
    Ok([live(3)?, live(1)?])
}

pub(super) fn nines(runs: &[LongRunResult; 2]) -> Answer {
    let setups = ["Three members", "One member"];
    let describe = |year: &LongRunResult| {
        let faults = counted(year.causes.values().sum::<u32>(), "fault");
        if year.outages.is_empty() {
            return format!(
                "{faults} in a simulated year caused no outage longer than {} ms.",
                year::LIMIT.as_millis()
            );
        }
        let down = year.seconds_down();
        let count = nines::count(1.0 - down / YEAR.as_secs_f64());
        format!(
            "{faults} in a simulated year caused {} of downtime, which is {count:.1} nines.",
            command::nines::duration(down)
        )
    };
    Answer {
        reply: yes_or_no(runs[0].seconds_down() < runs[1].seconds_down()),
        findings: findings(setups, runs, describe),
        sketch_key: "",
        picture: bar_figure(
            "Minutes of downtime in the year",
            setups,
            runs.each_ref().map(|year| year.seconds_down() / 60.0),
        ),
    }
}
