//! The stops on Paxos: the three properties of consensus, the purpose of the first phase, and the
//! stable leader.

use anyhow::{Context as _, Result};
use synod_chart::{Axis, Chart, Color, page};
use synod_core::{Index, NodeId};
use synod_protocols::{multipaxos, paxos};
use synod_sim::families::{MultiPaxosFamily, PaxosFamily};
use synod_simulate::messages::one_at_a_time;

use super::answer::{Answer, findings, yes_or_no};
use super::pictures::{self, Drawn, answer_with_diagrams};
use super::recording::{Ending, Event, Label, Recording, value_words, words};

const PROPOSALS: [&str; 2] = ["tea", "coffee"];

pub(super) fn propose_two_values(seed: u64) -> Result<[Ending; 2]> {
    let [one, other] = PROPOSALS;
    let run = |crashes| {
        let script = format!(
            "cluster 5 seed={seed}; {crashes}; submit n1 {one}; submit n2 {other}; run 10s"
        );
        Recording::after::<PaxosFamily>(&script)?.ending()
    };
    Ok([run("crash n4; crash n5")?, run("crash n3; crash n4; crash n5")?])
}

/// The first decision of each replica that has one.
fn decisions(run: &Ending) -> Vec<&str> {
    run.logs.iter().filter_map(|(_, log)| log.first()).map(String::as_str).collect()
}

/// Whether termination, agreement and validity hold.
fn verdicts(run: &Ending) -> [bool; 3] {
    let decided = decisions(run);
    [
        decided.len() == run.logs.len(),
        decided.iter().all(|value| *value == decided[0]),
        decided.iter().all(|value| PROPOSALS.contains(value)),
    ]
}

pub(super) fn properties(runs: &[Ending; 2]) -> Answer {
    let setups = ["Two of five Paxos replicas have crashed", "Three of five have crashed"];
    let describe = |run: &Ending| {
        let [termination, agreement, validity] =
            verdicts(run).map(|holds| if holds { "holds" } else { "fails" });
        let mut values = decisions(run);
        let running = run.logs.len();
        let decided = if values.is_empty() {
            format!("none of the {running} running replicas decided")
        } else {
            let count = values.len();
            values.dedup();
            format!("{count} of the {running} running replicas decided on {}", values.join(" or "))
        };
        format!(
            "{decided}. Termination {termination}, agreement {agreement}, and validity {validity}."
        )
    };
    let cards =
        setups.iter().zip(runs).map(|(setup, run)| page::card(setup, "", &decision_chart(run)));
    Answer {
        reply: yes_or_no(verdicts(&runs[0]) == [true; 3]),
        findings: findings(setups, runs, describe),
        sketch_key: "",
        picture: pictures::cards(
            cards,
            "The decision of each running replica, ten seconds after the proposals.",
            &[],
        ),
    }
}

fn decision_chart(run: &Ending) -> Chart {
    let y = Axis::rows(run.logs.iter().map(|(id, _)| format!("{id:?}")));
    let mut chart =
        Chart::new("decisions", pictures::size(run.logs.len()), Axis::linear(0.0..2.0), y);
    for (row, (_, log)) in run.logs.iter().enumerate() {
        let top = row as f64;
        let (color, decision) = match log.first() {
            Some(value) => (Color::Teal, value.as_str()),
            None => (Color::Gray, "undecided"),
        };
        chart.bars(color, 0.3, [(0.0..1.0, top + 0.15..top + 0.85)]);
        chart.label((0.0, top + 0.5), decision);
    }
    chart
}

fn paxos_words(value: &paxos::Value) -> String {
    match value {
        paxos::Value::Batch(batch) => words(batch),
        paxos::Value::Members { .. } => "new members".to_owned(),
    }
}

/// What the second proposer learned in its first phase, and what the replicas then decided.
pub(super) struct SecondProposal {
    reported: Option<String>,
    ending: Ending,
}

pub(super) fn propose_after_a_crash(seed: u64) -> Result<[Drawn<SecondProposal>; 2]> {
    Ok([interrupt_a_proposer(seed, "heal")?, interrupt_a_proposer(seed, "cut n3 -> n2")?])
}

/// n3 proposes tea and crashes in its second phase; then n1 proposes coffee. `before_accept` may
/// cut a further link.
fn interrupt_a_proposer(seed: u64, before_accept: &str) -> Result<Drawn<SecondProposal>> {
    let [first, second] = PROPOSALS;
    let mut recording = Recording::after::<PaxosFamily>(&format!("cluster 3 seed={seed}; settle"))?;
    recording.note(NodeId(3), Color::Gray, &format!("proposes {first}"));
    recording.run(&format!("cut n3 -> n1; submit n3 {first}"))?;
    // The three rounds deliver Prepare, Promise and Accept.
    recording.round()?;
    recording.round()?;
    recording.run(&format!("{before_accept}; cut n3 -> n1"))?;
    recording.round()?;
    recording.run("sync all")?;
    recording.crash(NodeId(3))?;
    recording.note(NodeId(1), Color::Gray, &format!("proposes {second}"));
    recording.run_and_settle(&format!("submit n1 {second}"))?;

    let reported = recording.events.iter().find_map(|event| match event.message()? {
        paxos::Message::Promise { accepted: Some(proposal), .. } => {
            Some(paxos_words(&proposal.value))
        }
        _ => None,
    });
    let outcome = SecondProposal { reported, ending: recording.ending()? };
    Ok(Drawn { outcome, diagram: recording.diagram(label_first_slot)? })
}

/// Shows one instance of Paxos. A proposer whose value lost tries the next slot, which is left out.
fn label_first_slot(event: &Event) -> Label {
    use paxos::Message::{Accept, Accepted, Prepare, Promise};
    const FIRST: Index = Index(1);
    if let Event::Applied { replica: NodeId(1), at: FIRST, command } = event {
        return Some((Color::Teal, format!("n1 learns that {command} is chosen")));
    }
    Some(match event.message()? {
        Prepare { slot: FIRST, ballot } => {
            (Color::Blue, format!("Prepare ballot {}", ballot.round))
        }
        Promise { slot: FIRST, accepted: None, .. } => {
            (Color::Blue, "Promise: I have accepted nothing".to_owned())
        }
        Promise { slot: FIRST, accepted: Some(earlier), .. } => {
            let value = paxos_words(&earlier.value);
            (
                Color::Amber,
                format!("Promise: I accepted {value} in ballot {}", earlier.ballot.round),
            )
        }
        Accept { slot: FIRST, ballot, value } => {
            (Color::Purple, format!("Accept {} in ballot {}", paxos_words(value), ballot.round))
        }
        Accepted { slot: FIRST, .. } => (Color::Purple, "Accepted".to_owned()),
        _ => return None,
    })
}

pub(super) fn first_phase(runs: &[Drawn<SecondProposal>; 2]) -> Answer {
    let setups = ["n2 has accepted tea", "The Accept for tea reached nobody"];
    let chosen =
        |run: &SecondProposal| run.ending.common_log().and_then(<[String]>::first).cloned();
    let describe = |run: &SecondProposal| {
        format!(
            "n2's promise reported {}, and {} was chosen.",
            run.reported.as_deref().unwrap_or("no value"),
            chosen(run).as_deref().unwrap_or("no value")
        )
    };
    let caption = "In both runs, find the promise that n2 sends to n1, and look at the value in n1's next \
                   Accept. Phase 1 is blue, and phase 2 is purple.";
    let is_replaced = chosen(&runs[0].outcome).is_some_and(|value| value == PROPOSALS[1]);
    answer_with_diagrams(is_replaced, setups, runs, describe, caption)
}

/// What a decision costs once the cluster has made its first one.
pub(super) struct DecisionCost {
    messages: usize,
    syncs: f64,
}

pub(super) fn decide_twice(seed: u64) -> Result<[Drawn<DecisionCost>; 2]> {
    let script = format!("cluster 3 seed={seed}; settle");
    let mut with_leader = Recording::after::<MultiPaxosFamily>(&script)?;
    with_leader.run_and_settle("timeout n1")?;
    let without_leader = Recording::after::<PaxosFamily>(&script)?;
    Ok([
        count_messages(with_leader, label_multipaxos)?,
        count_messages(without_leader, label_paxos)?,
    ])
}

fn count_messages(
    mut recording: Recording,
    label: fn(&Event) -> Label,
) -> Result<Drawn<DecisionCost>> {
    let mut messages = 0;
    for value in PROPOSALS {
        recording.note(NodeId(1), Color::Gray, &format!("proposes {value}"));
        let before = recording.events.len();
        recording.run_and_settle(&format!("submit n1 {value}"))?;
        messages = recording.events[before..].iter().filter(|event| event.is_message()).count();
    }
    let name = recording.cluster()?.protocol.properties.name;
    let syncs = one_at_a_time(name, 3).with_context(|| format!("{} did not commit", name))?.syncs;
    Ok(Drawn { outcome: DecisionCost { messages, syncs }, diagram: recording.diagram(label)? })
}

fn label_paxos(event: &Event) -> Label {
    use paxos::Message::{Accept, Accepted, Chosen, Prepare, Promise};
    Some(match event.message()? {
        Prepare { slot, .. } => (Color::Blue, format!("Prepare slot {}", slot.0)),
        Promise { .. } => (Color::Blue, "Promise".to_owned()),
        Accept { slot, value, .. } => {
            (Color::Purple, format!("Accept {} in slot {}", paxos_words(value), slot.0))
        }
        Accepted { .. } => (Color::Purple, "Accepted".to_owned()),
        Chosen { slot, .. } => (Color::Teal, format!("slot {} is chosen", slot.0)),
        _ => return None,
    })
}

fn label_multipaxos(event: &Event) -> Label {
    use multipaxos::Message::{Accept, Accepted, Decided, Prepare, Promise};
    Some(match event.message()? {
        Prepare { from, .. } => (Color::Blue, format!("Prepare all slots from {} on", from.0)),
        Promise { .. } => (Color::Blue, "Promise".to_owned()),
        Accept { first, values, .. } => {
            let values: Vec<String> = values.iter().map(value_words).collect();
            (Color::Purple, format!("Accept {} in slot {}", values.join(", "), first.0))
        }
        Accepted { .. } => (Color::Purple, "Accepted".to_owned()),
        Decided { upto, .. } => (Color::Teal, format!("slot {} is chosen", upto.0)),
        _ => return None,
    })
}

pub(super) fn stable_leader(runs: &[Drawn<DecisionCost>; 2]) -> Answer {
    let describe = |cost: &DecisionCost| {
        format!(
            "the second decision took {} messages. A decision needs {:.0} disk syncs.",
            cost.messages, cost.syncs
        )
    };
    let caption = "Look at what follows \"n1 proposes coffee\". Basic Paxos repeats the blue phase 1 for \
                   every slot, while the Multi-Paxos leader starts with the purple phase 2.";
    let is_cheaper = runs[0].outcome.messages < runs[1].outcome.messages;
    answer_with_diagrams(is_cheaper, ["Multi-Paxos", "Basic Paxos"], runs, describe, caption)
}
