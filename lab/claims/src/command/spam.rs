//! `synod experiment spam`: what proof of work for each request costs a spammer, an ordinary user
//! and the server.

use clap::Args;
use serde_json::json;
use synod_chart::{Axis, Chart, Color, group_digits, page, progress};

use super::flags::Common;
use super::sheet::{Claim, Sheet, Table};
use crate::spam::{self, Outcome, SPAM_REQUESTS, Tactic, Trial, USER_REQUESTS};

const CLAIM: Claim = Claim {
    title: "Proof of work against spam",
    text: "If every request needs a stamp that is hard to find and easy to check, a spammer can send only \
           as many requests as he can pay for. An ordinary user's few requests still get through.",
    tables: &[],
};

/// The flags of `synod experiment spam`.
#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    pub(super) common: Common,

    /// Zero bits that a stamp needs, 1 to 20; each further bit doubles the sender's work
    #[arg(long, default_value_t = 12)]
    bits: u32,

    /// Hashes that the spammer can afford, at most 100000000
    #[arg(long, default_value_t = 1_000_000, value_name = "HASHES")]
    budget: u64,
}

pub(super) fn run(options: &Options) -> anyhow::Result<Sheet> {
    let Options { bits, budget, .. } = *options;
    let seed = options.common.seed;
    anyhow::ensure!((1..=20).contains(&bits), "--bits {bits}: expected 1 to 20");
    anyhow::ensure!(
        (1..=100_000_000).contains(&budget),
        "--budget {budget}: expected 1 to 100000000"
    );
    options.common.announce(&CLAIM);
    let setups =
        [(0, Tactic::Pay), (bits, Tactic::Pay), (bits, Tactic::Guess), (bits, Tactic::Replay)];
    let mut runs = Vec::new();
    for (bits, tactic) in setups {
        progress::step(runs.len(), setups.len(), "hashing");
        runs.push(spam::run(Trial { bits, tactic, budget, seed }));
    }
    Ok(Sheet {
        claim: CLAIM,
        verdict: verdict(&runs[0], &runs[1..]),
        tables: vec![table(&runs)],
        notes: vec![
            format!(
                "The spammer wants to send {SPAM_REQUESTS} requests, and can afford {budget} hashes. The \
                 user sends {USER_REQUESTS} requests. A stamp is a number that gives the request's double \
                 SHA-256 hash {bits} leading zero bits, which takes {} tries on average. Every hash is \
                 really computed.",
                1_u64 << bits
            ),
            "The server remembers accepted stamps, so a copy is refused. A guessed stamp is valid as rarely \
             as any other try. The price is the same for everybody: a spammer with enough hardware can still \
             pay it (`--budget`), and a higher price also slows the user (`--bits`)."
                .to_owned(),
        ],
        picture: picture(&runs),
        command: format!("synod experiment spam --bits {bits} --budget {budget} --seed {seed}"),
        data: json!({ "runs": runs }),
    })
}

/// The claim holds if the stamps stop most of the spam under every tactic, and none of the user's
/// requests.
fn verdict(control: &Outcome, stamped: &[Outcome]) -> Result<String, String> {
    if stamped.iter().any(|run| run.user.accepted < USER_REQUESTS) {
        return Err("the server refused a request of the ordinary user".to_owned());
    }
    let most_spam = stamped.iter().map(|run| run.spammer.accepted).max().unwrap_or(0);
    if most_spam * 2 > control.spammer.accepted {
        return Err(format!(
            "the stamps were too cheap for this spammer: {most_spam} of his {SPAM_REQUESTS} requests were \
             accepted"
        ));
    }
    let run = &stamped[0];
    Ok(format!(
        "stamps cut the accepted spam from {} requests to at most {most_spam}. All {USER_REQUESTS} requests \
         of the user were accepted. On average, a request cost the user {} hashes, and the server {}.",
        control.spammer.accepted,
        run.user.hashes / run.user.sent,
        run.server_hashes / (run.user.sent + run.spammer.sent)
    ))
}

fn name(trial: &Trial) -> &'static str {
    match trial.tactic {
        _ if trial.bits == 0 => "no stamps (control)",
        Tactic::Pay => "the spammer pays",
        Tactic::Guess => "he guesses stamps",
        Tactic::Replay => "he reuses a stamp",
    }
}

fn table(runs: &[Outcome]) -> Table {
    let head = [
        "run",
        "spam sent",
        "spam accepted",
        "spammer's hashes",
        "user's requests accepted",
        "user's hashes",
        "server's hashes",
    ];
    let mut table = Table::new("", &head);
    for Outcome { trial, user, spammer, server_hashes } in runs {
        table.row([
            name(trial).to_owned(),
            spammer.sent.to_string(),
            spammer.accepted.to_string(),
            spammer.hashes.to_string(),
            format!("{} of {}", user.accepted, user.sent),
            user.hashes.to_string(),
            server_hashes.to_string(),
        ]);
    }
    table
}

fn picture(runs: &[Outcome]) -> String {
    let cards = runs.iter().map(|run| {
        let counts =
            format!("{} spam requests accepted", group_digits(&run.spammer.accepted.to_string()));
        let x = Axis::linear(0.0..SPAM_REQUESTS as f64).title(&counts);
        let mut chart = Chart::new(&counts, (300.0, 50.0), x, Axis::linear(0.0..1.0));
        chart.bar(Color::Teal, 0.0..SPAM_REQUESTS as f64, 0.0..1.0);
        chart.bar(Color::Red, 0.0..run.spammer.accepted as f64, 0.0..1.0);
        page::card(name(&run.trial), "", &chart)
    });
    page::figure(
        &page::grid(272, cards),
        "",
        &[(Color::Red, "spam accepted"), (Color::Teal, "spam prevented")],
    )
}
