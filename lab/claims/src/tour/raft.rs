//! The stops on Raft: the election, the repair of a follower's log, and log compaction.

use anyhow::Result;
use synod_chart::Color;
use synod_core::NodeId;
use synod_protocols::multipaxos;
use synod_protocols::raft::{Entry, Message, Raft};
use synod_replica::Packet;
use synod_sim::families::{MultiPaxosFamily, RaftFamily};

use super::answer::{Answer, counted};
use super::pictures::{Drawn, answer_with_diagrams};
use super::recording::{Ending, Event, Label, Recording, value_words};

/// Lets the election timeouts of n2 and n3 expire while both are paused, so that the script picks
/// who notices first.
const EXPIRE_TIMEOUTS: &str = "heal; pause n2; pause n3; tick 3s; resume n2; resume n3";

/// A Raft cluster that n1 leads. It runs without pre-votes, as in the paper, which halves the
/// arrows of an election.
fn raft_cluster(seed: u64, options: &str) -> Result<Recording> {
    Recording::after::<RaftFamily>(&format!(
        "cluster 3 seed={seed} pre_vote=off {options}; timeout n1; settle"
    ))
}

pub(super) fn elect_a_lagging_replica(seed: u64) -> Result<[Drawn<Ending>; 2]> {
    let multipaxos = Recording::after::<MultiPaxosFamily>(&format!(
        "cluster 3 seed={seed}; timeout n1; settle"
    ))?;
    Ok([elect(raft_cluster(seed, "")?, label_election)?, elect(multipaxos, label_takeover)?])
}

fn elect(mut recording: Recording, label: fn(&Event) -> Label) -> Result<Drawn<Ending>> {
    recording.run_and_settle("partition n1 n2 / n3; submit n1 x")?;
    recording.crash(NodeId(1))?;
    recording.run(EXPIRE_TIMEOUTS)?;
    for candidate in [NodeId(3), NodeId(2)] {
        if recording.ending()?.leader.is_none() {
            recording.note(candidate, Color::Gray, "times out, and becomes a candidate");
            recording.run_and_settle(&format!("timeout {candidate:?}"))?;
        }
    }
    // The diagram ends with the election. What follows is the subject of the next stop.
    if let Some(elected) =
        recording.events.iter().position(|event| matches!(event, Event::Elected { .. }))
    {
        recording.events.truncate(elected + 1);
    }
    Ok(Drawn { outcome: recording.ending()?, diagram: recording.diagram(label)? })
}

/// The events that the diagrams of both protocols show in the same way.
fn label_outcome(event: &Event) -> Label {
    match event {
        Event::Elected { replica } => Some((Color::Teal, format!("{replica:?} is the leader"))),
        Event::Applied { replica: NodeId(1), command, .. } => {
            Some((Color::Teal, format!("n1 commits {command}")))
        }
        _ => None,
    }
}

fn label_election(event: &Event) -> Label {
    let Some(message) = event.message() else { return label_outcome(event) };
    Some(match message {
        Message::Append { previous, entries, .. } => (
            Color::Purple,
            format!("AppendEntries: {} is entry {}", entry_words(entries), previous.index.0 + 1),
        ),
        Message::Appended { .. } => (Color::Purple, "stored".to_owned()),
        Message::RequestVote { term, last, .. } => (
            Color::Blue,
            format!("RequestVote, term {}: my log ends at entry {}", term.0, last.index.0),
        ),
        Message::Vote { granted: true, .. } => (Color::Teal, "vote granted".to_owned()),
        Message::Vote { granted: false, .. } => (Color::Red, "vote refused".to_owned()),
        _ => return None,
    })
}

fn label_takeover(event: &Event) -> Label {
    use multipaxos::Message::{Accept, Accepted, Prepare, Promise};
    let Some(message) = event.message() else { return label_outcome(event) };
    Some(match message {
        Accept { first, values, .. } => {
            let values: Vec<String> = values.iter().map(value_words).collect();
            (Color::Purple, format!("Accept {} in slot {}", values.join(", "), first.0))
        }
        Accepted { .. } => (Color::Purple, "Accepted".to_owned()),
        Prepare { ballot, .. } => (Color::Blue, format!("Prepare ballot {}", ballot.round)),
        Promise { accepted, .. } if accepted.is_empty() => (Color::Teal, "Promise".to_owned()),
        Promise { accepted, .. } => {
            let slots = accepted
                .iter()
                .map(|slot| format!("slot {} holds {}", slot.at.0, value_words(&slot.value)));
            (Color::Amber, format!("Promise: {}", slots.collect::<Vec<_>>().join(", ")))
        }
        _ => return None,
    })
}

fn entry_words(entries: &[Entry]) -> String {
    let words: Vec<String> = entries.iter().map(|entry| value_words(&entry.body)).collect();
    words.join(", ")
}

/// The number of replicas that have applied x.
fn holders(ending: &Ending) -> usize {
    ending.logs.iter().filter(|(_, log)| *log == ["x"]).count()
}

pub(super) fn election(runs: &[Drawn<Ending>; 2]) -> Answer {
    let describe = |run: &Ending| {
        let winner = run.leader.map_or("no replica".to_owned(), |leader| format!("{leader:?}"));
        format!(
            "{winner} became the leader, and {} of {} running replicas applied x.",
            holders(run),
            run.logs.len()
        )
    };
    let caption = "Look at how n2 answers the candidate n3. Under Raft, n2 compares the end of n3's log \
                   with its own, which ends with x. Under Multi-Paxos, n2's promise carries x to n3.";
    answer_with_diagrams(
        runs[0].outcome.leader == Some(NodeId(3)),
        ["Raft", "Multi-Paxos"],
        runs,
        describe,
        caption,
    )
}

pub(super) fn replace_the_leader(seed: u64) -> Result<[Drawn<Ending>; 2]> {
    let run = |partition| {
        let mut recording = raft_cluster(seed, "")?;
        recording.run_and_settle(&format!("partition {partition}; submit n1 x"))?;
        note_log(&mut recording, NodeId(1))?;
        recording.crash(NodeId(1))?;
        recording.run_and_settle(&format!("{EXPIRE_TIMEOUTS}; timeout n2"))?;
        recording.note(NodeId(1), Color::Gray, "restarts");
        // The next timeout of the leader n2 is its heartbeat, by which it finds out what n1 lacks.
        recording.run_and_settle("restart n1; timeout n2")?;
        note_log(&mut recording, NodeId(1))?;
        anyhow::Ok(Drawn {
            outcome: recording.ending()?,
            diagram: recording.diagram(label_replication)?,
        })
    };
    Ok([run("n1 / n2 n3")?, run("n1 n2 / n3")?])
}

fn note_log(recording: &mut Recording, id: NodeId) -> Result<()> {
    let entries = recording.replica(id)?.protocol().typed::<Raft>().entries();
    let entries: Vec<String> = entries.map(|(_, entry)| value_words(&entry.body)).collect();
    recording.note(id, Color::Amber, &format!("has the log [{}]", entries.join(", ")));
    Ok(())
}

fn label_replication(event: &Event) -> Label {
    if let Event::Elected { replica } = event {
        return Some((Color::Teal, format!("{replica:?} is elected")));
    }
    Some(match event.message()? {
        Message::Append { previous, entries, .. } => (
            Color::Purple,
            format!("AppendEntries [{}] after entry {}", entry_words(entries), previous.index.0),
        ),
        Message::Appended { matched, .. } => {
            (Color::Blue, format!("stored up to entry {}", matched.0))
        }
        Message::Rejected { probe, .. } => {
            (Color::Red, format!("rejected: no such entry {}", probe.0))
        }
        _ => return None,
    })
}

pub(super) fn replication(runs: &[Drawn<Ending>; 2]) -> Answer {
    let setups = ["Only n1 has stored x", "n1 and n2, a majority, have stored x"];
    let describe = |run: &Ending| {
        format!("in the end, {} of {} replicas had applied x.", holders(run), run.logs.len())
    };
    let caption = "Compare n1's log before its crash and at the end. Where a majority has x, also follow \
                   the red rejection: n3 lacks an entry, so the leader steps back by one entry and sends \
                   again.";
    answer_with_diagrams(holders(&runs[0].outcome) > 0, setups, runs, describe, caption)
}

/// The commands that a follower misses.
const MISSED: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];

/// How a follower caught up after a long absence.
pub(super) struct CatchUp {
    /// The entries that the leader had written, and how many of them it still kept.
    written: u64,
    kept: usize,
    got_snapshot: bool,
    /// The commands that the follower has applied in the end.
    applied: usize,
}

pub(super) fn miss_many_entries(seed: u64) -> Result<[Drawn<CatchUp>; 2]> {
    let run = |options| {
        let mut recording = raft_cluster(seed, options)?;
        recording.crash(NodeId(3))?;
        for command in MISSED {
            recording.run(&format!("submit n1 {command}; settle"))?;
        }
        let leader = recording.replica(NodeId(1))?;
        let written = leader.status().last.0;
        let kept = leader.protocol().typed::<Raft>().entries().count();
        let first = leader.protocol().typed::<Raft>().first().0;
        recording.note(NodeId(1), Color::Amber, &format!("keeps entries {first} to {written}"));
        recording.note(NodeId(3), Color::Gray, "restarts");
        recording.run_and_settle("restart n3; timeout n1")?;
        let applied = recording.replica(NodeId(3))?.machine().applied.len();
        recording.note(
            NodeId(3),
            Color::Teal,
            &format!("has applied {}", counted(applied, "command")),
        );
        let is_snapshot =
            |event: &Event| matches!(event, Event::Packet { packet: Packet::Chunk(_), .. });
        let outcome = CatchUp {
            written,
            kept,
            got_snapshot: recording.events.iter().any(is_snapshot),
            applied,
        };
        anyhow::Ok(Drawn { outcome, diagram: recording.diagram(label_catch_up)? })
    };
    // The small limit on memory makes the leader drop entries after a few commands, instead of
    // after megabytes.
    Ok([run("snapshot-every=5 log_bytes_max=300")?, run("")?])
}

fn label_catch_up(event: &Event) -> Label {
    if let Event::Packet { packet: Packet::Chunk(chunk), .. } = event {
        return Some((
            Color::Amber,
            format!("InstallSnapshot: the state after entry {}", chunk.at.0),
        ));
    }
    Some(match event.message()? {
        Message::Append { previous, entries, .. } => {
            let last = previous.index.0 + entries.len() as u64;
            (Color::Purple, format!("AppendEntries: entries {} to {last}", previous.index.0 + 1))
        }
        Message::Appended { matched, .. } => {
            (Color::Blue, format!("stored up to entry {}", matched.0))
        }
        _ => return None,
    })
}

pub(super) fn compaction(runs: &[Drawn<CatchUp>; 2]) -> Answer {
    let setups = ["With a snapshot every five entries", "Without compaction"];
    let describe = |run: &CatchUp| {
        format!(
            "the leader kept {} of its {}. n3 received {}, and then had {} of the {} commands.",
            run.kept,
            counted(run.written, "entry"),
            if run.got_snapshot { "a snapshot" } else { "only entries" },
            run.applied,
            MISSED.len()
        )
    };
    let caption = "Look at which entries n1 still keeps, and at the first thing that it sends to n3. \
                   Heartbeats and the messages during n3's absence are left out.";
    let run = &runs[0].outcome;
    answer_with_diagrams(
        run.got_snapshot && run.applied == MISSED.len(),
        setups,
        runs,
        describe,
        caption,
    )
}
