//! `synod simulate generals`: runs the algorithms of "The Byzantine Generals Problem" (Lamport,
//! Shostak and Pease, 1982) once, many times or exhaustively; see `crate::generals`.
//!
//! Without `--generals` it writes a page on the paper's theorems: how many generals tolerate how
//! many traitors, with and without signatures, counterexamples beyond that, and the number of
//! messages.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use serde_json::json;

use super::generals_games::{
    Replay, Which, as_json, as_text, command, name, outcome_as_text, play, story_as_text,
};
use super::generals_page::{SEEDS, Theorems};
use super::into;
use crate::generals::{self, Game, Plot, Rules, Space};

/// Run the Byzantine generals' algorithms, with oral or signed messages
#[derive(Args)]
pub struct Options {
    /// Number of generals, including the commander, 2 to 10 [default: a table of the paper's
    /// theorems]
    #[arg(long, value_name = "N")]
    generals: Option<usize>,

    /// Number of traitors [default: 1]
    #[arg(long, value_name = "M", requires = "generals")]
    traitors: Option<usize>,

    /// Rounds of relaying, the m of OM(m) and SM(m) [default: the number of traitors, or the
    /// possible maximum]
    #[arg(long, value_name = "M", requires = "generals")]
    rounds: Option<usize>,

    /// Whether messages are signed
    #[arg(long, value_enum, default_value = "oral", requires = "generals")]
    algorithm: Algorithm,

    /// The seed that selects the traitors and their messages, or the first of several
    #[arg(long, default_value_t = 1, conflicts_with = "exhaustive")]
    seed: u64,

    /// Number of seeds [default: 1, and 10000 for each row of the table]
    #[arg(long, value_name = "K", conflicts_with = "exhaustive")]
    seeds: Option<u64>,

    /// Run every choice of traitors, every order, and every possible message
    #[arg(long, requires = "generals")]
    exhaustive: bool,

    /// Run only the game with this number (printed for a violation)
    #[arg(long, value_name = "N", requires = "exhaustive")]
    game: Option<u64>,

    /// Print the results as JSON
    #[arg(long)]
    json: bool,

    /// File for the page; `-` for standard output
    #[arg(long, value_name = "FILE", default_value = "-")]
    into: PathBuf,
}

#[derive(Clone, Copy, ValueEnum)]
enum Algorithm {
    /// Oral messages: a receiver knows only the immediate sender
    Oral,
    /// Signed messages: a receiver can verify every signer
    Signed,
}

/// Seeds of one run.
const SEEDS_MAX: u64 = 10_000_000;

pub(super) fn run(options: &Options) -> anyhow::Result<ExitCode> {
    if let Some(seeds) = options.seeds {
        anyhow::ensure!(
            (1..=SEEDS_MAX).contains(&seeds),
            "--seeds {seeds}: 1 to {SEEDS_MAX} are possible"
        );
    }
    let usual = if options.generals.is_some() { 1 } else { SEEDS };
    let last = options.seed.checked_add(options.seeds.unwrap_or(usual));
    anyhow::ensure!(last.is_some(), "--seed and --seeds together are beyond 2^64");
    let (text, code) = match options.generals {
        Some(generals) => games(options, generals)?,
        None => theorems(options)?,
    };
    into::write(&options.into, &text)?;
    Ok(code)
}

/// Checks all theorems.
fn theorems(options: &Options) -> anyhow::Result<(String, ExitCode)> {
    let theorems = Theorems::play(options.seed, options.seeds.unwrap_or(SEEDS))?;
    let text = if options.json { theorems.as_json() } else { theorems.as_page() };
    Ok((text, if theorems.hold() { ExitCode::SUCCESS } else { ExitCode::FAILURE }))
}

/// Runs the games that the options select.
fn games(options: &Options, generals: usize) -> anyhow::Result<(String, ExitCode)> {
    let traitors = options.traitors.unwrap_or(1);
    let rounds = options.rounds.unwrap_or_else(|| traitors.min(generals.saturating_sub(2)));
    let algorithm = match options.algorithm {
        Algorithm::Oral => generals::Algorithm::Oral,
        Algorithm::Signed => generals::Algorithm::Signed,
    };
    let rules = Rules::new(generals, traitors, rounds, algorithm);
    let rules = rules.map_err(|error| anyhow::anyhow!("--{error}"))?;
    let seeds = options.seeds.unwrap_or(1);
    if let Some(number) = options.game {
        let plot = Space::new(&rules).plot(number);
        let plot = plot.ok_or_else(|| anyhow::anyhow!("--game {number}: {}", numbers(&rules)))?;
        return Ok(one(options, &rules, &plot, &command(&rules, Replay::Number(number))));
    }
    if !options.exhaustive && seeds == 1 {
        let plot = Plot::drawn(&rules, options.seed);
        return Ok(one(options, &rules, &plot, &command(&rules, Replay::Seed(options.seed))));
    }
    let which = if options.exhaustive {
        Which::All
    } else {
        Which::Seeds { first: options.seed, count: seeds }
    };
    let found = play(&rules, which)?;
    let text = if options.json { format!("{:#}\n", as_json(&found)) } else { as_text(&found) };
    Ok((text, if found.breaks.is_any { ExitCode::FAILURE } else { ExitCode::SUCCESS }))
}

/// The valid game numbers, for the error message.
fn numbers(rules: &Rules) -> String {
    let count = Space::new(rules).count().expect("where 2^64 games are, each number is one");
    format!("0 to {} are possible with {rules}", count - 1)
}

/// Runs and describes one game.
fn one(options: &Options, rules: &Rules, plot: &Plot, replay: &str) -> (String, ExitCode) {
    let mut game = Game::new(*rules);
    let (outcome, story) = (game.play(plot.clone()), game.tell(plot.clone()));
    let holds = outcome.agrees() && outcome.obeys();
    let text = if options.json {
        let object = json!({
            "generals": rules.generals(),
            "traitors": rules.traitors(),
            "rounds": rules.rounds(),
            "algorithm": name(rules),
            "promised": rules.is_promised(),
            "ic1": outcome.agrees(),
            "ic2": outcome.obeys(),
            "messages": outcome.messages,
            "story": story.lines().collect::<Vec<_>>(),
            "replay": replay,
        });
        format!("{object:#}\n")
    } else {
        format!("{}\n{}", story_as_text(&story), outcome_as_text(&outcome))
    };
    (text, if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
