//! `synod flp`: an endless fair schedule for deterministic protocols, found, and the ways out of it, measured.

use std::fmt::Write as _;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use synod_claims::flp::ways::{self, BALLOTS_MAX, Coin, Duel};
use synod_claims::flp::{self, Lasso, NotFound, Step};

use super::flags::Common;
use super::page::escape;
use super::sheet::{Sheet, Table};
use crate::progress;

/// How hard to try
#[derive(Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(super) common: Common,

    /// How often each loop is run
    #[arg(long, default_value_t = 1_000)]
    laps: usize,

    /// How many decisions are measured for each number of replicas, and a quarter as many duels with random waits
    #[arg(long, default_value_t = 400)]
    runs: usize,

    /// The most replicas that throw coins, 3 to 15
    #[arg(long, default_value_t = 15)]
    replicas: usize,
}

type Search = fn(usize) -> Result<Lasso, NotFound>;

const SEARCHES: [(&str, Search); 2] =
    [("Ben-Or without its coin", flp::coinless), ("Basic Paxos without random waits", flp::paxos)];

pub(super) fn run(options: &Options) -> anyhow::Result<Sheet> {
    let (laps, runs, replicas) = (options.laps, options.runs, options.replicas);
    anyhow::ensure!((1..=1_000_000).contains(&laps), "--laps {laps}: 1 to 1000000 are possible");
    anyhow::ensure!((10..=1_000_000).contains(&runs), "--runs {runs}: 10 to 1000000 are possible");
    anyhow::ensure!((3..=15).contains(&replicas), "--replicas {replicas}: 3 to 15 are possible");
    let steps = 3 + replicas.div_ceil(2);
    let mut found = Vec::new();
    for (done, (name, search)) in SEARCHES.iter().enumerate() {
        progress::step(done, steps, &format!("schedules of {name}"));
        found.push((*name, search(laps)));
    }
    let mut coins = Vec::new();
    for count in (3..=replicas).step_by(2) {
        progress::step(2 + coins.len(), steps, &format!("{count} replicas throw coins"));
        coins.push(ways::coin(count, runs, options.common.seed));
    }
    progress::step(steps - 1, steps, "random waits and a leader");
    let (seed, few) = (options.common.seed, (runs / 4) as u64);
    let duels: Vec<Duel> = REACHES_MS.map(|reach| ways::duel(Duration::from_millis(reach), few, seed)).into();
    progress::step(steps, steps, "measured");
    Ok(tell(options, &found, &coins, &duels))
}

/// For how long a scheduler may keep a message back.
const REACHES_MS: [u64; 4] = [2, 10, 50, 250];

fn tell(
    options: &Options,
    found: &[(&str, Result<Lasso, NotFound>)],
    coins: &[Coin],
    duels: &[Duel],
) -> Sheet {
    let mut wrong: Vec<String> = Vec::new();
    let mut schedules = Table::new(
        "Endless schedules, found",
        &["protocol", "inputs", "before the loop", "loop", "each hears", "run", "longest wait", "stopped"],
    );
    for (name, lasso) in found {
        let lasso = match lasso {
            Ok(lasso) => lasso,
            Err(error) => {
                wrong.push(format!("{name}: {error}"));
                continue;
            }
        };
        let heard: Vec<String> = lasso.heard.values().map(ToString::to_string).collect();
        schedules.row([
            (*name).to_owned(),
            lasso.inputs.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
            format!("{} messages", lasso.prefix.len()),
            format!("{} messages", lasso.cycle.len()),
            heard.join(", "),
            format!("{} times, undecided", lasso.laps),
            format!("{} deliveries", lasso.longest_wait),
            (lasso.inputs.len() - lasso.heard.len()).to_string(),
        ]);
    }
    let mut rounds = Table::new(
        "Way out: a coin (Ben-Or), rounds until somebody decides",
        &["replicas", "measured", "expected", "worst of"],
    );
    for coin in coins {
        if !coin.agrees() {
            wrong.push(format!(
                "{} replicas took {:.2} rounds, and {:.2} were expected",
                coin.replicas, coin.rounds, coin.expected
            ));
        }
        rounds.row([
            coin.replicas.to_string(),
            format!("{:.2} ± {:.2}", coin.rounds, 1.96 * coin.error),
            format!("{:.2}", coin.expected),
            format!("{}: {}", coin.runs, coin.worst),
        ]);
    }
    let mut others = Table::new(
        "Ways out: random waits and a leader; ballots of Basic Paxos until a decision, against a scheduler that keeps a message back for so long at most",
        &["reach", "two outbid at once", "two with random waits: median, worst", "one leads"],
    );
    let ballots = |ballots: Option<usize>| {
        ballots.map_or(format!("none in {BALLOTS_MAX}"), |ballots| ballots.to_string())
    };
    for duel in duels {
        let [fought, endless] = duel.patient;
        let ended = duel.ballots.map_or("none".to_owned(), |[median, worst]| format!("{median}, {worst}"));
        let endless = if endless > 0 {
            format!("; {endless} of {fought} in none of {BALLOTS_MAX}")
        } else {
            String::new()
        };
        others.row([
            format!("{} ms", duel.reach_ms),
            ballots(duel.eager),
            format!("{ended}{endless}"),
            ballots(duel.led),
        ]);
    }
    if duels.first().is_some_and(|duel| duel.eager.is_some() || duel.patient[1] > 0 || duel.led.is_none()) {
        wrong.push("random waits made no difference, or a leader did not decide".to_owned());
    }
    let verdict = if wrong.is_empty() {
        Ok("both deterministic protocols have a schedule in which every message arrives, nobody stops, and nobody ever decides; with a coin, random waits or a leader they decide.".to_owned())
    } else {
        Err(wrong.join("; "))
    };
    let lassos: Vec<_> = found
        .iter()
        .map(|(name, lasso)| match lasso {
            Ok(lasso) => json!({ "protocol": name, "lasso": lasso }),
            Err(error) => json!({ "protocol": name, "error": error.to_string() }),
        })
        .collect();
    Sheet {
        title: "FLP: some schedule never ends".to_owned(),
        claim: "No deterministic protocol decides in every schedule of an asynchronous network, even if only one process may stop.".to_owned(),
        verdict,
        tables: vec![schedules, rounds, others],
        notes: vec![
            "The search follows the proof: it always delivers the oldest message, behind as few others as leave both decisions possible, until a configuration comes back but for the \
             numbers of its rounds. So every message arrives: the schedule is fair. `--json` and the page list each step."
                .to_owned(),
        ],
        picture: picture(found),
        command: format!("synod flp --laps {} --runs {} --replicas {} --seed {}", options.laps, options.runs, options.replicas, options.common.seed),
        data: json!({ "schedules": lassos, "coins": coins, "duels": duels }),
    }
}

/// Each schedule as a diagram of messages: what comes once, and the loop.
fn picture(found: &[(&str, Result<Lasso, NotFound>)]) -> String {
    let mut out = String::from("<figure><div class=\"cards\">");
    for (name, lasso) in found {
        let Ok(lasso) = lasso else { continue };
        let shown = lasso.prefix.len().min(PREFIX_MAX);
        let steps: Vec<&Step> =
            lasso.prefix[lasso.prefix.len() - shown..].iter().chain(&lasso.cycle).collect();
        let (row, top) = (17.0, 24.0);
        let height = top + row * steps.len() as f64 + 8.0;
        let x = |process: u64| 24.0 + 46.0 * (process - 1) as f64;
        let _ = write!(
            out,
            "<div class=\"card\"><h2>{}</h2><p>wants {}; loop of {} messages</p><svg viewBox=\"0 0 330 {height:.0}\" role=\"img\" aria-label=\"the last messages before the loop, and the loop\">",
            escape(name),
            lasso.inputs.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
            lasso.cycle.len()
        );
        let start = top + row * shown as f64;
        let _ = write!(
            out,
            "<rect class=\"fill\" x=\"2\" y=\"{:.0}\" width=\"326\" height=\"{:.0}\"/>",
            start - 2.0,
            row * lasso.cycle.len() as f64 + 4.0
        );
        for process in 1..=lasso.inputs.len() as u64 {
            let _ = write!(
                out,
                "<text class=\"word\" x=\"{0:.0}\" y=\"12\" text-anchor=\"middle\">p{process}</text><path class=\"grid\" d=\"M{0:.0} 16V{height:.0}\"/>",
                x(process)
            );
        }
        for (place, step) in steps.iter().enumerate() {
            let y = top + row * place as f64 + 9.0;
            let (from, to) = (x(step.from), x(step.to));
            let tip = if to > from { to - 5.0 } else { to + 5.0 };
            let _ = write!(
                out,
                "<path class=\"line s{}\" d=\"M{from:.0} {y:.0}H{to:.0}M{tip:.0} {:.0}L{to:.0} {y:.0}L{tip:.0} {:.0}\"/><text x=\"140\" y=\"{:.0}\">{}</text>",
                if place < shown { 3 } else { 0 },
                y - 4.0,
                y + 4.0,
                y + 4.0,
                escape(&brief(&step.message))
            );
        }
        out.push_str("</svg></div>");
    }
    out.push_str("</div><figcaption>Who hears what from whom, downward. The shaded part repeats for ever, with higher numbers.</figcaption></figure>");
    out
}

/// So many messages before the loop are drawn.
const PREFIX_MAX: usize = 8;

/// A message without what takes no part in the story.
fn brief(message: &str) -> String {
    let mut short = message
        .replace("slot: ", "")
        .replace("ballot: ", "")
        .replace("round: ", "")
        .replace("value: ", "")
        .replace("accepted: ", "")
        .replace("{ ", "(")
        .replace(" }", ")")
        .replace(" (", "(")
        .replace("Some(", "(")
        .replace("false", "0")
        .replace("true", "1");
    if short.chars().count() > 28 {
        short = short.chars().take(27).collect::<String>() + "…";
    }
    short
}
