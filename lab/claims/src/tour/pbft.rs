//! The stop on PBFT: its three phases with an honest primary, with a primary that lies, and with
//! too few replicas.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use synod_chart::Color;
use synod_core::{Index, NodeId};
use synod_protocols::pbft::{Digest, Message, Proposal, Sealed, View};
use synod_sim::families::PbftFamily;

use super::answer::{Answer, counted};
use super::pictures::{Drawn, answer_with_diagrams};
use super::recording::{Ending, Event, Label, Recording, words};

/// The diagrams follow the first sequence number under the first primary.
const FIRST: Index = Index(1);
const FIRST_VIEW: View = View(0);

/// A liar's choices are random. Within this many seeds, it tells its backups different things.
const SEEDS_TO_TRY: u64 = 100;

/// How a run ended, and whether its primary told the backups different things.
pub(super) struct Outcome {
    ending: Ending,
    has_equivocated: bool,
}

pub(super) fn let_the_primary_lie(seed: u64) -> Result<[Drawn<Outcome>; 3]> {
    let honest = request(start(seed)?)?;
    let mut too_few = start(seed)?;
    too_few.crash(NodeId(3))?;
    too_few.crash(NodeId(4))?;
    too_few.run_and_settle("submit n2 north")?;
    Ok([finish(equivocate(seed)?)?, finish(honest)?, finish(too_few)?])
}

fn start(seed: u64) -> Result<Recording> {
    Recording::after::<PbftFamily>(&format!(
        "cluster 4 seed={seed} view_timeout=400ms heartbeat=100ms; run 50ms"
    ))
}

fn request(mut recording: Recording) -> Result<Recording> {
    recording.run_and_settle("submit n2 north; submit n3 south")?;
    Ok(recording)
}

/// The first run, from this seed on, in which the primary gives the first sequence number to
/// different requests.
fn equivocate(seed: u64) -> Result<Recording> {
    for attempt in 0..SEEDS_TO_TRY {
        let mut recording = start(seed.wrapping_add(attempt))?;
        recording.run("liar n1")?;
        let recording = request(recording)?;
        if first_proposals(&recording).len() > 1 {
            return Ok(recording);
        }
    }
    bail!("the primary did not contradict itself in {SEEDS_TO_TRY} runs")
}

/// The different proposals that the first primary has sent for the first sequence number.
fn first_proposals(recording: &Recording) -> Vec<(Digest, String)> {
    let mut proposals = Vec::new();
    for sealed in recording.events.iter().filter_map(Event::message::<Sealed>) {
        if let Message::PrePrepare { view: FIRST_VIEW, at: FIRST, proposal } = &sealed.message {
            let named = (proposal.digest(), proposal_words(proposal));
            if !proposals.contains(&named) {
                proposals.push(named);
            }
        }
    }
    proposals
}

fn proposal_words(proposal: &Proposal) -> String {
    let commands: Vec<_> =
        proposal.requests.iter().flat_map(|request| request.batch.iter().cloned()).collect();
    words(&commands)
}

/// Lets five seconds pass, which is enough for a view change, and draws the run.
fn finish(mut recording: Recording) -> Result<Drawn<Outcome>> {
    let proposals = first_proposals(&recording);
    let first_exchange = recording.events.len();
    for _ in 0..100 {
        recording.run_and_settle("tick 50ms")?;
    }
    let ending = recording.ending()?;
    for (replica, log) in &ending.logs {
        match log.first() {
            Some(command) => {
                recording.note(*replica, Color::Teal, &format!("applies {command} first"))
            }
            None => recording.note(*replica, Color::Gray, "applies nothing"),
        }
    }
    let mut position = 0;
    let mut drawn = BTreeSet::new();
    let diagram = recording.diagram(|event| {
        position += 1;
        let Event::Packet { from, to, .. } = event else { return None };
        let (color, text) = if position <= first_exchange {
            label_phases(event, &proposals)?
        } else {
            label_view_change(event)?
        };
        // Replicas repeat their messages while they wait. One arrow is enough.
        drawn.insert((*from, *to, text.clone())).then_some((color, text))
    })?;
    Ok(Drawn { outcome: Outcome { ending, has_equivocated: proposals.len() > 1 }, diagram })
}

fn label_phases(event: &Event, proposals: &[(Digest, String)]) -> Label {
    let name = |digest: &Digest| match proposals.iter().find(|(known, _)| known == digest) {
        Some((_, name)) => name.as_str(),
        None => "something else",
    };
    Some(match &event.message::<Sealed>()?.message {
        Message::PrePrepare { view: FIRST_VIEW, at: FIRST, proposal } => {
            (Color::Amber, format!("PrePrepare {}", proposal_words(proposal)))
        }
        Message::Prepare { view: FIRST_VIEW, at: FIRST, digest } => {
            (Color::Blue, format!("Prepare {}", name(digest)))
        }
        Message::Commit { view: FIRST_VIEW, at: FIRST, digest } => {
            (Color::Purple, format!("Commit {}", name(digest)))
        }
        _ => return None,
    })
}

/// Shows how the honest replicas replace the first primary, and what the next primary proposes.
fn label_view_change(event: &Event) -> Label {
    if matches!(event, Event::Packet { from: NodeId(1), .. }) {
        return None;
    }
    Some(match &event.message::<Sealed>()?.message {
        Message::ViewChange(change) if change.view == View(1) => {
            (Color::Gray, "ViewChange: replace n1".to_owned())
        }
        Message::NewView(new) if new.view == View(1) => {
            (Color::Gray, "NewView: I am the primary".to_owned())
        }
        Message::PrePrepare { view: View(1), at: FIRST, proposal } => {
            (Color::Amber, format!("PrePrepare {}; all phases run again", proposal_words(proposal)))
        }
        _ => return None,
    })
}

pub(super) fn agreement(runs: &[Drawn<Outcome>; 3]) -> Answer {
    let setups = ["The primary n1 lies", "Nobody lies", "Two replicas fail: more than f"];
    let describe = |run: &Outcome| {
        let applied = match run.ending.common_log() {
            None => "ended with different logs".to_owned(),
            Some([]) => "decided nothing".to_owned(),
            Some(log) => format!("all applied {}", log.join(", then ")),
        };
        let primary = match run.ending.leader {
            Some(primary) => format!(" Their primary was {primary:?} in the end."),
            None => String::new(),
        };
        format!("the {} {applied}.{primary}", counted(run.ending.logs.len(), "correct replica"))
    };
    let caption = "The diagrams show only the messages about the first position of the log. Count who sends \
                   a purple Commit, and for which request: a replica needs three matching Commits, its own \
                   included. The red arrows are the primary's lies.";
    let run = &runs[0].outcome;
    let agrees = run.has_equivocated && run.ending.common_log().is_some_and(|log| !log.is_empty());
    answer_with_diagrams(agrees, setups, runs, describe, caption)
}
