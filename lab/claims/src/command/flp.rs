//! `synod experiment flp`: finds an endless fair schedule for deterministic protocols, and measures
//! three remedies.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use synod_chart::{Axis, Chart, Color, page, progress};

use super::flags::Common;
use super::sheet::{Claim, Sheet, Table};
use crate::flp::ways::{self, BALLOTS_MAX, Coin, Duel};
use crate::flp::{self, Lasso, NotFound, Step};

const CLAIM: Claim = Claim {
    title: "FLP: some schedule never ends",
    text: "No deterministic protocol decides in every schedule of an asynchronous network, even if only one \
           process may crash.",
    tables: &[],
};

/// The flags of `synod experiment flp`.
#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    pub(super) common: Common,

    /// Number of times to repeat the cycle of each endless schedule
    #[arg(long, default_value_t = 1_000)]
    laps: usize,

    /// Number of decisions to measure per cluster size; competing proposers run a quarter as often
    #[arg(long, default_value_t = 400)]
    runs: usize,

    /// Largest cluster size for Ben-Or's randomized protocol, 3 to 15
    #[arg(long, default_value_t = 15)]
    replicas: usize,
}

type Search = fn(usize) -> Result<Lasso, NotFound>;

const SEARCHES: [(&str, Search); 2] =
    [("Ben-Or without its coin", flp::coinless), ("Basic Paxos without random waits", flp::paxos)];

pub(super) fn run(options: &Options) -> anyhow::Result<Sheet> {
    let (laps, runs, replicas) = (options.laps, options.runs, options.replicas);
    anyhow::ensure!((1..=1_000_000).contains(&laps), "--laps {laps}: expected 1 to 1000000");
    anyhow::ensure!((10..=1_000_000).contains(&runs), "--runs {runs}: expected 10 to 1000000");
    anyhow::ensure!((3..=15).contains(&replicas), "--replicas {replicas}: expected 3 to 15");
    options.common.announce(&CLAIM);
    let steps = 3 + replicas.div_ceil(2);
    let mut found = Vec::new();
    for (done, (name, search)) in SEARCHES.iter().enumerate() {
        progress::step(done, steps, &format!("schedules of {name}"));
        found.push((*name, search(laps)));
    }
    let mut coins = Vec::new();
    for count in (3..=replicas).step_by(2) {
        progress::step(2 + coins.len(), steps, &format!("Ben-Or with {count} replicas"));
        coins.push(ways::coin(count, runs, options.common.seed));
    }
    progress::step(steps - 1, steps, "random backoff and a leader");
    let (seed, few) = (options.common.seed, (runs / 4) as u64);
    let duels: Vec<Duel> =
        REACHES_MS.map(|reach| ways::duel(Duration::from_millis(reach), few, seed)).into();
    progress::step(steps, steps, "measured");
    Ok(sheet(options, &found, &coins, &duels))
}

/// The longest delay of a message.
const REACHES_MS: [u64; 4] = [2, 10, 50, 250];

fn sheet(
    options: &Options,
    found: &[(&str, Result<Lasso, NotFound>)],
    coins: &[Coin],
    duels: &[Duel],
) -> Sheet {
    let mut wrong: Vec<String> = Vec::new();
    let mut schedules = Table::new(
        "Endless schedules",
        &[
            "protocol",
            "inputs",
            "before the loop",
            "loop",
            "received per process",
            "repeated",
            "longest wait",
            "crashed",
        ],
    );
    for (name, lasso) in found {
        let lasso = match lasso {
            Ok(lasso) => lasso,
            Err(error) => {
                wrong.push(format!("{name}: {error}"));
                continue;
            }
        };
        if lasso.heard.len() < lasso.inputs.len() {
            wrong.push(format!(
                "{name}: a process receives nothing in the loop, as if it had crashed"
            ));
        }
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
        "Remedy: randomization (Ben-Or). Rounds until the first decision",
        &["replicas", "measured", "expected", "runs: most rounds"],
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
        "Remedies: random backoff, or a leader. Ballots until Basic Paxos decides, against a scheduler that delays \
         messages",
        &[
            "longest delay",
            "two proposers, no backoff",
            "with backoff: median, worst",
            "one leader",
        ],
    );
    let ballots = |ballots: Option<usize>| {
        ballots.map_or(format!("none in {BALLOTS_MAX}"), |ballots| ballots.to_string())
    };
    for duel in duels {
        let [fought, endless] = duel.patient;
        let ended =
            duel.ballots.map_or("none".to_owned(), |[median, worst]| format!("{median}, {worst}"));
        let endless = if endless > 0 {
            format!("; {endless} of {fought} undecided after {BALLOTS_MAX}")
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
    let lacks_contrast =
        |duel: &Duel| duel.eager.is_some() || duel.ballots.is_none() || duel.led.is_none();
    // Against the longer delays, a few runs may need more ballots than are tried.
    if duels.iter().any(lacks_contrast) || duels.first().is_some_and(|duel| duel.patient[1] > 0) {
        wrong.push("random backoff made no difference, or a leader did not decide".to_owned());
    }
    let verdict = if wrong.is_empty() {
        Ok("both deterministic protocols have a schedule in which every message arrives, no process crashes, and \
         none ever decides. With randomization, random backoff or a leader, they decide.".to_owned())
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
        claim: CLAIM,
        verdict,
        tables: vec![schedules, rounds, others],
        notes: vec![
            "The search follows the proof: it picks the oldest message. Before that message, it delivers as few others as needed to keep \
             both decisions possible. It stops when a configuration repeats, apart from its round numbers. Every \
             message arrives, so the schedule is fair. `--json` and the page list each step."
                .to_owned(),
        ],
        picture: picture(found),
        command: format!("synod experiment flp --laps {} --runs {} --replicas {} --seed {}", options.laps, options.runs, options.replicas, options.common.seed),
        data: json!({ "schedules": lassos, "coins": coins, "duels": duels }),
    }
}

/// Each schedule as a message diagram: the end of its prefix, and its loop.
fn picture(found: &[(&str, Result<Lasso, NotFound>)]) -> String {
    let cards = found.iter().filter_map(|(name, lasso)| {
        let lasso = lasso.as_ref().ok()?;
        let shown = lasso.prefix.len().min(PREFIX_MAX);
        let steps: Vec<&Step> =
            lasso.prefix[lasso.prefix.len() - shown..].iter().chain(&lasso.cycle).collect();
        let (processes, rows) = (lasso.inputs.len(), steps.len() as f64);
        // The messages' texts take the width of five processes.
        let x = Axis::linear(0.6..processes as f64 + 5.0)
            .ticks((1..=processes).map(|id| (id as f64, format!("n{id}"))));
        let size = (340.0, 17.0 * rows + 30.0);
        let mut chart = Chart::new(
            "the last messages before the loop, and the loop",
            size,
            x,
            Axis::linear(rows..0.0),
        );
        chart.band(Color::Teal, shown as f64..rows);
        for (row, step) in steps.iter().enumerate() {
            let (color, y) =
                (if row < shown { Color::Gray } else { Color::Teal }, row as f64 + 0.5);
            chart.arrow(color, step.from as f64, step.to as f64, y);
            chart.label((processes as f64 + 0.2, y), &brief(&step.message));
        }
        let inputs: Vec<String> = lasso.inputs.iter().map(ToString::to_string).collect();
        let subtitle =
            format!("inputs {}; loop of {} messages", inputs.join(", "), lasso.cycle.len());
        Some(page::card(name, &subtitle, &chart))
    });
    let caption = "Messages in delivery order, from the top. The shaded part repeats forever with higher round numbers. \
         In Paxos, b5n2 is ballot 5 of n2, and @1 is the slot to be decided; a value chosen for a later slot must wait for it.";
    page::figure(&page::grid(340, cards), caption, &[])
}

/// The most messages that are drawn before the loop.
const PREFIX_MAX: usize = 8;

/// A message without its field names.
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
