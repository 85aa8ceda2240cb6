//! The stops on why agreement is needed, and on its limits: cinemas, stale reads, generals and FLP.

use std::time::Duration;

use anyhow::{Context as _, Result};
use synod_simulate::generals::{Algorithm, Game, Rules, Space};
use synod_store_sim::protocols::{MULTIPAXOS, PAXOS, RAFT};

use super::answer::{Answer, counted, findings};
use super::pictures::bar_figure;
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
    let setups =
        ["Both confirm each sale", "They take turns", "A ticket office decides", "Each trusts its own copy"];
    let describe = |sold: &Sold| {
        format!(
            "{} for {} in {}, {} of them for a seat that was already sold.",
            counted(sold.customers, "ticket"),
            counted(sold.seats, "seat"),
            time(sold.seconds * 1e3),
            sold.oversold
        )
    };
    Answer {
        is_yes: runs[..3].iter().all(|sold| sold.customers > 0 && sold.oversold == 0),
        findings: findings(setups, runs, describe),
        picture: bar_figure("Tickets sold", setups, runs.each_ref().map(|sold| sold.customers as f64)),
    }
}

/// What the readers of one level saw.
pub(super) struct Readers {
    replicas_agree: bool,
    writes: usize,
    staleness: Staleness,
}

pub(super) fn read_one_log(seed: u64) -> Result<[Readers; 2]> {
    let seen =
        reads::run(MULTIPAXOS, "multipaxos", seed, reads::Weather::Rough, Duration::from_secs(2), &[])?;
    let readers = |reading| {
        let row = seen.rows.iter().find(|row| row.reading == reading).context("a level is missing")?;
        anyhow::Ok(Readers {
            replicas_agree: seen.end.agree,
            writes: seen.writes,
            staleness: row.staleness.clone(),
        })
    };
    Ok([readers(Reading::Eventual)?, readers(Reading::Linearizable)?])
}

pub(super) fn stale_reads(runs: &[Readers; 2]) -> Answer {
    let setups = ["Local reads", "Linearizable reads"];
    let describe = |Readers { replicas_agree, writes, staleness }: &Readers| {
        format!(
            "{} of {} were stale, from replicas that {} on {}.",
            staleness.stale,
            staleness.reads,
            if *replicas_agree { "agreed" } else { "disagreed" },
            counted(writes, "write")
        )
    };
    Answer {
        is_yes: runs[0].replicas_agree && runs[0].staleness.stale > 0,
        findings: findings(setups, runs, describe),
        picture: bar_figure(
            "Stale reads in the same run",
            setups,
            runs.each_ref().map(|run| run.staleness.stale as f64),
        ),
    }
}

/// All games with one traitor.
pub(super) struct Games {
    played: usize,
    lost: usize,
}

pub(super) fn play_all_games(_seed: u64) -> Result<[Games; 3]> {
    let play = |generals, algorithm| {
        let rules = Rules::new(generals, 1, 1, algorithm)?;
        let space = Space::new(&rules);
        let mut game = Game::new(rules);
        let outcomes: Vec<_> =
            (0..).map_while(|number| space.plot(number)).map(|plot| game.play(plot)).collect();
        let lost = outcomes.iter().filter(|outcome| !outcome.agrees() || !outcome.obeys()).count();
        anyhow::Ok(Games { played: outcomes.len(), lost })
    };
    Ok([play(4, Algorithm::Oral)?, play(3, Algorithm::Signed)?, play(3, Algorithm::Oral)?])
}

pub(super) fn generals(runs: &[Games; 3]) -> Answer {
    let setups = ["Four generals", "Three, with signatures", "Three, without"];
    let describe =
        |Games { played, lost }: &Games| format!("the traitor won {lost} of all {played} possible games.");
    Answer {
        is_yes: runs[0].lost == 0,
        findings: findings(setups, runs, describe),
        picture: bar_figure(
            "Games that the traitor wins",
            setups,
            runs.each_ref().map(|run| run.lost as f64),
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
    let setups = ["Deterministic Paxos", "With random backoff, and delays of at most 10 ms"];
    let describe = |run: &Schedule| match run {
        Schedule::Endless(lasso) => format!(
            "a search found a loop of {}, and ran it {} without a decision; {} of {} processes kept running.",
            counted(lasso.cycle.len(), "message"),
            counted(lasso.laps, "time"),
            lasso.heard.len(),
            lasso.inputs.len()
        ),
        Schedule::Duels(ways::Duel { patient: [all, endless], ballots, .. }) => {
            let worst = ballots.map(|[_, worst]| format!(", after at most {}", counted(worst, "ballot")));
            format!("{} of {all} runs decided{}.", all - endless, worst.unwrap_or_default())
        }
    };
    let lassos = setups.into_iter().zip(runs).filter_map(|(setup, run)| match run {
        Schedule::Endless(lasso) => Some((setup, Ok(lasso.clone()))),
        Schedule::Duels(_) => None,
    });
    Answer {
        is_yes: matches!(runs[0], Schedule::Endless(_)),
        findings: findings(setups, runs, describe),
        picture: crate::command::flp::picture(&lassos.collect::<Vec<_>>()),
    }
}
