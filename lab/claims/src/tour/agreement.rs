//! The stops on why agreement is needed, and on its limits: cinemas, stale reads and FLP.

use std::time::Duration;

use anyhow::{Context as _, Result};
use synod_chart::{Color, Delivery, Sequence, page};
use synod_store_sim::protocols::{MULTIPAXOS, PAXOS, RAFT};

use super::answer::{Answer, counted, findings, sketched_findings, yes_or_no};
use super::pictures::{self, bar_figure};
use crate::command::sheet::time;
use crate::flp::{self, Lasso, ways};
use crate::lab::Reading;
use crate::reads::{self, Staleness};
use crate::tickets::{self, Show, Sold, Way};

pub(super) fn sell_seats(seed: u64) -> Result<[Sold; 4]> {
    let sell = |simulator, way| {
        let lasts = Duration::from_secs(60);
        tickets::run(
            simulator,
            &Show { way, seed, seats: 100, sellers: 2, lasts, weather: tickets::Weather::Quiet },
        )
    };
    Ok([
        sell(PAXOS, Way::AskTheOther)?,
        sell(RAFT, Way::Hours)?,
        sell(RAFT, Way::ThirdParty)?,
        sell(RAFT, Way::WeakRead)?,
    ])
}

pub(super) fn cinemas(runs: &[Sold; 4]) -> Answer {
    let setups = [
        "Each calls the other first",
        "They take turns",
        "A third party decides",
        "Each trusts its own count",
    ];
    let describe = |sold: &Sold| {
        let twice = match sold.oversold {
            0 => "No seat was sold twice.".to_owned(),
            count => format!("{} were for a seat that was already sold.", counted(count, "ticket")),
        };
        format!(
            "they sold {} for {} in {}. {twice}",
            counted(sold.customers, "ticket"),
            counted(sold.seats, "seat"),
            time(sold.seconds * 1e3)
        )
    };
    Answer {
        reply: yes_or_no(runs[..3].iter().all(|sold| sold.customers > 0 && sold.oversold == 0)),
        findings: findings(setups, runs, describe),
        sketch_key: "",
        picture: bar_figure(
            "Tickets sold for 100 seats",
            setups,
            runs.each_ref().map(|sold| sold.customers as f64),
        ),
    }
}

/// What the readers of one level saw.
pub(super) struct Readers {
    replicas_agree: bool,
    writes: usize,
    staleness: Staleness,
}

pub(super) fn read_one_log(seed: u64) -> Result<[Readers; 2]> {
    let seen = reads::run(
        MULTIPAXOS,
        "multipaxos",
        seed,
        reads::Weather::Rough,
        Duration::from_secs(2),
        &[],
    )?;
    let readers = |reading| {
        let row =
            seen.rows.iter().find(|row| row.reading == reading).context("a level is missing")?;
        anyhow::Ok(Readers {
            replicas_agree: seen.end.agree,
            writes: seen.writes,
            staleness: row.staleness.clone(),
        })
    };
    Ok([readers(Reading::Eventual)?, readers(Reading::Linearizable)?])
}

pub(super) fn stale_reads(runs: &[Readers; 2]) -> Answer {
    let setups = ["Reads of any replica's copy", "Linearizable reads"];
    let describe = |Readers { replicas_agree, writes, staleness }: &Readers| {
        format!(
            "{} of {} were stale. The replicas {} on all {}.",
            staleness.stale,
            staleness.reads,
            if *replicas_agree { "agreed" } else { "disagreed" },
            counted(writes, "write")
        )
    };
    Answer {
        reply: yes_or_no(runs[0].replicas_agree && runs[0].staleness.stale > 0),
        findings: findings(setups, runs, describe),
        sketch_key: "",
        picture: bar_figure(
            "Stale reads in the same run",
            setups,
            runs.each_ref().map(|run| run.staleness.stale as f64),
        ),
    }
}

/// How Paxos fared against a hostile scheduler.
pub(super) enum Schedule {
    Endless(Lasso),
    Duels(ways::Duel),
}

pub(super) fn search_schedules(seed: u64) -> Result<[Schedule; 2]> {
    Ok([
        Schedule::Endless(flp::paxos(1000)?),
        Schedule::Duels(ways::duel(Duration::from_millis(10), 100, seed)),
    ])
}

pub(super) fn flp(runs: &[Schedule; 2]) -> Answer {
    let setups =
        ["Paxos without random waits", "Paxos with random waits, and delays of at most 10 ms"];
    let describe = |run: &Schedule| match run {
        Schedule::Endless(lasso) => format!(
            "a search found a loop of {}, and ran it {} without a decision. {} of the {} processes kept \
             receiving messages.",
            counted(lasso.cycle.len(), "message"),
            counted(lasso.laps, "time"),
            lasso.heard.len(),
            lasso.inputs.len()
        ),
        Schedule::Duels(ways::Duel { patient: [all, endless], ballots, .. }) => {
            let worst =
                ballots.map(|[_, worst]| format!(", after at most {}", counted(worst, "ballot")));
            format!("{} of {all} runs decided{}.", all - endless, worst.unwrap_or_default())
        }
    };
    let sketch =
        |run: &Schedule| loop_diagram(run).map(|diagram| diagram.text()).unwrap_or_default();
    let frames = setups.iter().zip(runs).filter_map(|(setup, run)| {
        Some(page::frame(setup, "One lap of the endless loop.", &loop_diagram(run)?.svg()))
    });
    let caption = "Messages in the order of their arrival, from the top. Follow the ballot numbers: a blue \
                   Prepare with a higher ballot always arrives before the purple Accept, which is then \
                   refused (red) in the next lap.";
    Answer {
        reply: yes_or_no(matches!(runs[0], Schedule::Endless(_))),
        findings: sketched_findings(setups, runs, describe, sketch),
        sketch_key: "One lap; it begins with replies to the last. o sends, < and > receive.",
        picture: pictures::cards(frames, caption, &[]),
    }
}

/// The messages of one lap, if the schedule is a loop.
fn loop_diagram(schedule: &Schedule) -> Option<Sequence> {
    let Schedule::Endless(lasso) = schedule else { return None };
    let mut diagram = Sequence::new((1..=lasso.inputs.len()).map(|id| format!("n{id}")));
    for step in &lasso.cycle {
        // The search keeps a message as the text of a trace: `Prepare { slot: @1, ballot: b8n1 }`.
        let kind = step.message.split(' ').next().unwrap_or_default();
        let round =
            step.message.split_once("ballot: b").and_then(|(_, ballot)| ballot.split('n').next());
        let label = round.map_or(kind.to_owned(), |round| format!("{kind}, ballot {round}"));
        let color = match kind {
            "Prepare" | "Promise" => Color::Blue,
            "Refused" => Color::Red,
            _ => Color::Purple,
        };
        diagram.message(
            step.from as usize - 1,
            step.to as usize - 1,
            Delivery::Arrived,
            color,
            &label,
        );
    }
    Some(diagram)
}
