//! The stops that compare costs: Multi-Paxos against Raft on a bad network, and proof of work
//! against spam.

use anyhow::Result;
use synod_chart::group_digits;

use super::answer::{Answer, counted, findings, yes_or_no};
use super::pictures;
use crate::command::sheet::time;
use crate::command::slots::{BUSY, winner};
use crate::slots::{self, Comparison, Links};
use crate::spam::{self, Outcome, SPAM_REQUESTS, Tactic, Trial, USER_REQUESTS};

pub(super) fn disturb_the_network(seed: u64) -> Result<[Comparison; 3]> {
    // Few messages are lost to both followers at once, so one run alone would depend too much on
    // its luck.
    let seeds = [0, 1, 2].map(|offset| seed.wrapping_add(offset));
    let compare = |links| slots::compare(links, BUSY, &seeds);
    Ok([compare(Links::Reordering)?, compare(Links::Lossy(0.05))?, compare(Links::Healthy)?])
}

pub(super) fn slots(runs: &[Comparison; 3]) -> Answer {
    let setups = [
        "Messages overtake each other",
        "5 % of the messages are lost",
        "All messages arrive in order",
    ];
    let describe = |run: &Comparison| {
        format!(
            "{}. On average, a command took {} and {:.0} bytes under Multi-Paxos, and {} and {:.0} bytes \
             under Raft.",
            winner(run),
            time(run.multipaxos.mean_ms),
            run.multipaxos.bytes,
            time(run.raft.mean_ms),
            run.raft.bytes
        )
    };
    let reply = |run: &Comparison| if run.multipaxos_wins() { "Yes" } else { "No" };
    let cards = setups.iter().zip(runs).map(|(setup, run)| {
        pictures::bars(setup, ["Multi-Paxos", "Raft"], [run.multipaxos.mean_ms, run.raft.mean_ms])
    });
    Answer {
        reply: format!(
            "{} when they are reordered. {} when they are lost.",
            reply(&runs[0]),
            reply(&runs[1])
        ),
        findings: findings(setups, runs, describe),
        sketch_key: "",
        picture: pictures::cards(
            cards,
            "Milliseconds for a command; shorter is better. Each card has its own scale.",
            &[],
        ),
    }
}

pub(super) fn demand_stamps(seed: u64) -> Result<[Outcome; 3]> {
    let run = |bits, tactic| spam::run(Trial { bits, tactic, budget: 100_000, seed });
    Ok([run(10, Tactic::Pay), run(10, Tactic::Guess), run(0, Tactic::Pay)])
}

pub(super) fn spam(runs: &[Outcome; 3]) -> Answer {
    let setups =
        ["Stamps, and the spammer pays", "Stamps, and the spammer guesses them", "No stamps"];
    let describe = |Outcome { user, spammer, server_hashes, .. }: &Outcome| {
        let spam = group_digits(&spammer.accepted.to_string());
        if user.hashes + spammer.hashes + server_hashes == 0 {
            return format!(
                "nobody computed a hash. The spammer got {spam} requests through, and the user {}.",
                user.accepted
            );
        }
        format!(
            "the spammer got {spam} of {} through, for {}. The user got {} of {USER_REQUESTS} through, for {} \
             each. The server computed {} for each request.",
            counted(SPAM_REQUESTS, "request"),
            counted(spammer.hashes, "hash"),
            user.accepted,
            counted(user.hashes / user.sent, "hash"),
            counted(server_hashes / (user.sent + spammer.sent), "hash"),
        )
    };
    let [stamped, _, control] = runs;
    let checked = stamped.user.sent + stamped.spammer.sent;
    let hashes = [stamped.user.hashes / stamped.user.sent, stamped.server_hashes / checked];
    let cards = [
        pictures::bars(
            "Spam requests accepted",
            setups,
            runs.map(|run| run.spammer.accepted as f64),
        ),
        pictures::bars(
            "Hashes for one stamp",
            ["To find it", "To check it"],
            hashes.map(|count| count as f64),
        ),
    ];
    let stops_spam = stamped.spammer.accepted * 2 < control.spammer.accepted;
    Answer {
        reply: yes_or_no(stops_spam && stamped.user.accepted == USER_REQUESTS),
        findings: findings(setups, runs, describe),
        sketch_key: "",
        picture: pictures::cards(cards, "", &[]),
    }
}
