//! `synod simulate attack`: double-spend races against the honest chain, compared with the
//! published probabilities (Nakamoto, 2008, section 11; Rosenfeld, 2012).
//!
//! A race is drawn block by block (`synod_protocols::pow::Race`). The first races of each row are
//! repeated with real blocks and a real replica, which must deliver the payment, and revert it in
//! exactly the races that the attacker wins.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use serde_json::json;
use synod_chart::text::{COLUMNS, hanging, paragraph};
use synod_chart::{markdown, progress};
use synod_core::Rng;
use synod_protocols::pow::{Race, exact, nakamoto};

use super::into;

/// Race an attacker with a share of all hashing power against the honest chain
#[derive(Args)]
pub(crate) struct Options {
    /// The attacker's shares of all hashing power, between 0 and 0.5 [default: the paper's 0.1 and
    /// 0.3]
    #[arg(long, value_name = "Q,Q", value_delimiter = ',')]
    share: Vec<String>,

    /// Numbers of confirmations that the merchant waits for [default: those of the paper's tables]
    #[arg(long, value_name = "Z,Z", value_delimiter = ',')]
    confirmations: Vec<String>,

    /// Races for each row
    #[arg(long, default_value_t = 100_000)]
    trials: u64,

    /// Number of these races that are repeated with real blocks and a real replica
    #[arg(long, default_value_t = 100)]
    replays: u64,

    /// The seed
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Print the rows as JSON
    #[arg(long)]
    json: bool,

    /// File for the page; `-` for standard output
    #[arg(long, default_value = "-")]
    into: PathBuf,
}

const TRIALS_MAX: u64 = 10_000_000;
const CONFIRMATIONS_MAX: u32 = 1000;

/// The accepted deviation from the exact probability, in standard deviations.
const SIGMAS_MAX: f64 = 5.0;

/// The races for one share and one number of confirmations.
struct Row {
    share: f64,
    confirmations: u32,
    trials: u64,
    won: u64,
    replays: u64,
    /// The races in which the replica behaved as expected.
    agreed: u64,
}

impl Row {
    fn race(share: f64, confirmations: u32, options: &Options) -> Row {
        let seed = options.seed ^ share.to_bits() ^ u64::from(confirmations) << 32;
        let mut rng = Rng::new(seed);
        let mut row =
            Row { share, confirmations, trials: options.trials, won: 0, replays: 0, agreed: 0 };
        for trial in 0..options.trials {
            if trial % 1024 == 0 {
                let label =
                    format!("races with a share of {share} and {confirmations} confirmations");
                progress::step(trial as usize, options.trials as usize, &label);
            }
            let race = Race::run(share, confirmations, &mut rng);
            row.won += u64::from(race.is_won);
            // Without confirmations, the payment is accepted before there is a block.
            if trial < options.replays && confirmations > 0 {
                row.replays += 1;
                row.agreed += u64::from(race.replay() == (true, race.is_won));
            }
        }
        row
    }

    fn rate(&self) -> f64 {
        self.won as f64 / self.trials as f64
    }

    /// The deviation of the rate from a probability, in standard deviations.
    fn sigmas(&self, chance: f64) -> f64 {
        let sigma = (chance * (1.0 - chance) / self.trials as f64).sqrt();
        if sigma > 0.0 { (self.rate() - chance) / sigma } else { (self.rate() - chance) * 1e9 }
    }

    fn is_right(&self) -> bool {
        self.agreed == self.replays
            && self.sigmas(exact(self.share, self.confirmations)).abs() <= SIGMAS_MAX
    }
}

pub(super) fn run(options: &Options) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(
        (1..=TRIALS_MAX).contains(&options.trials),
        "--trials {}: 1 to {TRIALS_MAX} are possible",
        options.trials
    );
    let mut rows = Vec::new();
    for share in shares(options)? {
        for confirmations in confirmations(options, share)? {
            rows.push(Row::race(share, confirmations, options));
        }
    }
    progress::clear();
    let page = if options.json { as_json(&rows) } else { as_page(&rows, options) };
    into::write(&options.into, &page)?;
    Ok(if rows.iter().all(Row::is_right) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn shares(options: &Options) -> anyhow::Result<Vec<f64>> {
    if options.share.is_empty() {
        return Ok(vec![0.1, 0.3]);
    }
    let parse = |text: &String| {
        let share = text.parse::<f64>().ok().filter(|share| *share > 0.0 && *share < 0.5);
        share.ok_or_else(|| {
            anyhow::anyhow!("--share {text}: a number between 0 and 0.5 expected, both excluded")
        })
    };
    options.share.iter().map(parse).collect()
}

fn confirmations(options: &Options, share: f64) -> anyhow::Result<Vec<u32>> {
    if options.confirmations.is_empty() {
        // The paper's own rows: every number up to ten, or every fifth up to fifty for a strong
        // attacker.
        return Ok(if share < 0.2 { (0..=10).collect() } else { (0..=50).step_by(5).collect() });
    }
    let parse = |text: &String| {
        let number = text.parse::<u32>().ok().filter(|number| *number <= CONFIRMATIONS_MAX);
        number.ok_or_else(|| {
            anyhow::anyhow!(
                "--confirmations {text}: a whole number from 0 to {CONFIRMATIONS_MAX} expected"
            )
        })
    };
    options.confirmations.iter().map(parse).collect()
}

/// The fewest confirmations with a probability below one in a thousand.
fn fewest(chance: fn(f64, u32) -> f64, share: f64) -> Option<u32> {
    (0..=CONFIRMATIONS_MAX).find(|z| chance(share, *z) < 0.001)
}

/// The shares of the paper's last table.
const LAST_TABLE: [f64; 8] = [0.1, 0.15, 0.2, 0.25, 0.3, 0.35, 0.4, 0.45];

fn as_json(rows: &[Row]) -> String {
    let rows: Vec<_> = rows
        .iter()
        .map(|row| {
            let (q, z) = (row.share, row.confirmations);
            json!({
                "share": q,
                "confirmations": z,
                "trials": row.trials,
                "won": row.won,
                "simulated": row.rate(),
                "exact": exact(q, z),
                "nakamoto": nakamoto(q, z),
                "sigmas_from_exact": row.sigmas(exact(q, z)),
                "sigmas_from_nakamoto": row.sigmas(nakamoto(q, z)),
                "replays": row.replays,
                "agreed": row.agreed,
            })
        })
        .collect();
    let last: Vec<_> = LAST_TABLE
        .iter()
        .map(
            |q| json!({ "share": q, "exact": fewest(exact, *q), "nakamoto": fewest(nakamoto, *q) }),
        )
        .collect();
    format!("{:#}\n", json!({ "rows": rows, "confirmations_for_one_in_a_thousand": last }))
}

/// What the races showed, in plain words.
fn summary(rows: &[Row]) -> String {
    let mut sentences = Vec::new();
    for same_share in rows.chunk_by(|one, other| one.share == other.share) {
        // Without a confirmation the attacker always wins, which says nothing about his share.
        let mut telling: Vec<&Row> =
            same_share.iter().filter(|row| row.confirmations > 0).collect();
        telling.sort_by_key(|row| row.confirmations);
        let (Some(fewest), Some(most)) = (telling.first(), telling.last()) else { continue };
        let mut sentence = format!(
            "An attacker with {} of the hashing power undid {} of the payments that had {} confirmation{}",
            percent(fewest.share),
            percent(fewest.rate()),
            fewest.confirmations,
            if fewest.confirmations == 1 { "" } else { "s" }
        );
        if most.confirmations > fewest.confirmations {
            sentence +=
                &format!(", and {} of those that had {}", percent(most.rate()), most.confirmations);
        }
        sentences.push(sentence + ".");
    }
    sentences.push(match rows.iter().filter(|row| !row.is_right()).count() {
        0 => "All results agree with the exact formula.".to_owned(),
        wrong => {
            format!("**In {wrong} of the rows, the races contradict the exact formula or their replay.**")
        }
    });
    paragraph(&sentences.join(" "))
}

/// A share in percent, without trailing zeros.
fn percent(share: f64) -> String {
    let digits = if share >= 0.01 { 1 } else { 5 };
    let number = format!("{:.digits$}", share * 100.0);
    format!("{} %", number.trim_end_matches('0').trim_end_matches('.'))
}

/// The results as Markdown, which also fits a terminal.
fn as_page(rows: &[Row], options: &Options) -> String {
    let mut page = format!("# An attacker's race\n\n{}\n", summary(rows));
    page += &paragraph(&format!(
        "Each row shows what happened in {} races (`synod simulate attack`, seed {}). In a race, an \
         attacker pays a merchant, and secretly mines a chain without that payment. He undoes the payment if \
         his chain is the longer one at any time after the merchant has delivered.",
        options.trials, options.seed
    ));
    page += "\n";
    for item in [
        "**q** is the attacker's share of all hashing power.",
        "**z** is the number of confirmations for which the merchant waits.",
        "**races** is the share of the races that the attacker won.",
        "**exact** is his chance by Rosenfeld's formula (a negative binomial distribution).",
        "**the paper's** is his chance by section 11 of Nakamoto's paper. That formula assumes that the \
         honest blocks take exactly their average time, so it is too low for more than a few confirmations.",
        "**σ** is the distance between the races and the formula on its left, in standard deviations.",
        "**replayed** counts the races that were repeated with real blocks and a real replica. The first \
         number says in how many of them the replica kept or undid the payment as the race predicted.",
    ] {
        page += &hanging("- ", item, COLUMNS);
    }
    page += "\n";
    page +=
        &markdown::header(&["q", "z", "races", "exact", "σ", "the paper's", "σ", "replayed"], &[]);
    for row in rows {
        let (q, z) = (row.share, row.confirmations);
        let (exact, paper) = (exact(q, z), nakamoto(q, z));
        let sigmas = |chance: f64| {
            if chance > 1.0 - 1e-12 {
                "0.0".to_owned()
            } else {
                format!("{:+.1}", row.sigmas(chance))
            }
        };
        // Writing to a string cannot fail.
        let _ = writeln!(
            page,
            "| {q} | {z} | {:.7} | {exact:.7} | {} | {paper:.7} | {} | {} of {} |",
            row.rate(),
            sigmas(exact),
            sigmas(paper),
            row.agreed,
            row.replays
        );
    }
    page += "\nThe confirmations needed to bring the attacker's chance below 1 in 1000:\n\n";
    page += &markdown::header(&["q", "exact", "the paper's"], &[]);
    let shown = |fewest: Option<u32>| fewest.map_or("over 1000".to_owned(), |z| z.to_string());
    for q in LAST_TABLE {
        page +=
            &markdown::row(&[q.to_string(), shown(fewest(exact, q)), shown(fewest(nakamoto, q))]);
    }
    page
}
