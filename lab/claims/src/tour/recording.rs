//! A [scripted](synod_sim::script) cluster that records its messages, so that a stop can draw what
//! really happened.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use synod_chart::{Color, Delivery, Sequence};
use synod_core::{Command, Index, NodeId};
use synod_replica::{Packet, Replica};
use synod_sim::Tally;
use synod_sim::family::Family;
use synod_sim::script::{Cluster, Runner};

/// The tour's scripts settle within a few rounds, so a script that needs more than these never
/// will.
const SETTLE_ROUNDS: usize = 1000;

/// Something that happened during a recording.
pub(super) enum Event {
    /// A packet reached a running replica, or was lost on its way there.
    Packet { from: NodeId, to: NodeId, packet: Packet, delivery: Delivery, is_lie: bool },
    /// A replica applied a command at this position.
    Applied { replica: NodeId, at: Index, command: String },
    /// A replica became the leader.
    Elected { replica: NodeId },
    /// The experiment did or observed something, which every diagram shows.
    Note { replica: NodeId, color: Color, text: String },
}

impl Event {
    /// Whether the event is a message of the protocol.
    pub(super) fn is_message(&self) -> bool {
        matches!(self, Event::Packet { packet: Packet::Protocol(_), .. })
    }

    /// The protocol's message, if the event is one.
    pub(super) fn message<M: 'static>(&self) -> Option<&M> {
        match self {
            Event::Packet { packet: Packet::Protocol(message), .. } => Some(message.typed()),
            _ => None,
        }
    }
}

/// How an event is drawn: its color and its words. `None` leaves it out.
pub(super) type Label = Option<(Color, String)>;

/// A cluster at the end of a script.
pub(super) struct Ending {
    /// The commands that each honest, running replica has applied.
    pub(super) logs: Vec<(NodeId, Vec<String>)>,
    /// The one of these replicas that is the leader.
    pub(super) leader: Option<NodeId>,
}

impl Ending {
    /// The log of all replicas, if they have the same.
    pub(super) fn common_log(&self) -> Option<&[String]> {
        let (_, first) = self.logs.first()?;
        self.logs.iter().all(|(_, log)| log == first).then_some(first)
    }
}

pub(super) struct Recording {
    runner: Runner,
    pub(super) events: Vec<Event>,
    /// For each replica, the number of commands that it had applied at the last look.
    applied: BTreeMap<NodeId, usize>,
    leader: Option<NodeId>,
}

impl Recording {
    /// Runs a script that starts a cluster. The recording begins after that script.
    pub(super) fn after<F: Family>(script: &str) -> Result<Recording> {
        let mut recording = Recording {
            runner: Runner::of::<F>(),
            events: Vec::new(),
            applied: BTreeMap::new(),
            leader: None,
        };
        recording.run(script)?;
        recording.events.clear();
        Ok(recording)
    }

    pub(super) fn cluster(&self) -> Result<&Cluster> {
        self.runner.cluster().context("the script starts no cluster")
    }

    pub(super) fn replica(&self, id: NodeId) -> Result<&Replica<Tally>> {
        let node = self.cluster()?.nodes.get(&id);
        node.and_then(|node| node.replica.as_ref())
            .with_context(|| format!("{id:?} is not running"))
    }

    /// Runs commands that are separated by semicolons, and returns whether they had any effect.
    ///
    /// Packets that these commands deliver are not recorded; [`Recording::round`] records packets.
    pub(super) fn run(&mut self, script: &str) -> Result<bool> {
        let mut effects = String::new();
        for (number, command) in (1..).zip(script.split(';')) {
            self.runner.line(number, command.trim(), &mut effects)?;
            self.record_changes();
        }
        Ok(!effects.is_empty())
    }

    fn record_changes(&mut self) {
        let Some(cluster) = self.runner.cluster() else { return };
        for running in cluster.nodes.values().flat_map(|node| &node.replica) {
            let replica = running.id();
            if running.status().leader == Some(replica) && self.leader != Some(replica) {
                self.leader = Some(replica);
                self.events.push(Event::Elected { replica });
            }
            let applied = &running.machine().applied;
            let seen = self.applied.insert(replica, applied.len()).unwrap_or(0);
            for (at, _, payload) in applied.iter().skip(seen) {
                let command = String::from_utf8_lossy(payload).into_owned();
                self.events.push(Event::Applied { replica, at: *at, command });
            }
        }
    }

    /// Completes all disk writes, and delivers the packets in flight but not their replies. Returns
    /// whether anything happened.
    pub(super) fn round(&mut self) -> Result<bool> {
        let has_synced = self.run("sync all")?;
        let flights = self.cluster()?.flights.clone();
        for flight in &flights {
            // Arrows to a crashed replica would only clutter a diagram.
            if self.replica(flight.to).is_ok() {
                let is_cut = self.cluster()?.cut.contains(&(flight.from, flight.to));
                self.events.push(Event::Packet {
                    from: flight.from,
                    to: flight.to,
                    packet: flight.packet.clone(),
                    delivery: if is_cut { Delivery::Lost } else { Delivery::Arrived },
                    is_lie: flight.truth.is_some(),
                });
            }
            self.run(&format!("deliver #{}", flight.number))?;
        }
        Ok(has_synced || !flights.is_empty())
    }

    /// Runs commands as [`Recording::run`] does, and then records rounds until nothing is in
    /// flight.
    pub(super) fn run_and_settle(&mut self, script: &str) -> Result<()> {
        self.run(script)?;
        for _ in 0..SETTLE_ROUNDS {
            if !self.round()? {
                return Ok(());
            }
        }
        bail!("the cluster does not settle after `{script}`")
    }

    /// Adds a note about a replica. The text follows the replica's name.
    pub(super) fn note(&mut self, replica: NodeId, color: Color, text: &str) {
        self.events.push(Event::Note { replica, color, text: format!("{replica:?} {text}") });
    }

    pub(super) fn crash(&mut self, replica: NodeId) -> Result<()> {
        self.note(replica, Color::Red, "crashes");
        self.run(&format!("crash {replica:?}"))?;
        Ok(())
    }

    pub(super) fn ending(&self) -> Result<Ending> {
        let cluster = self.cluster()?;
        let mut ending = Ending { logs: Vec::new(), leader: None };
        for replica in cluster.nodes.values().flat_map(|node| &node.replica) {
            if cluster.liars.nodes.contains(&replica.id()) {
                continue;
            }
            let applied = replica.machine().applied.iter();
            let log = applied
                .map(|(.., payload)| String::from_utf8_lossy(payload).into_owned())
                .collect();
            ending.logs.push((replica.id(), log));
            if replica.status().leader == Some(replica.id()) {
                ending.leader = Some(replica.id());
            }
        }
        Ok(ending)
    }

    /// Draws all notes, and the other events for which `label` has words.
    pub(super) fn diagram(&self, mut label: impl FnMut(&Event) -> Label) -> Result<Sequence> {
        let mut diagram = Sequence::new(self.cluster()?.nodes.keys().map(|id| format!("{id:?}")));
        // A script numbers its replicas from 1.
        let column = |id: &NodeId| id.0 as usize - 1;
        for event in &self.events {
            match (event, label(event)) {
                (Event::Note { replica, color, text }, _) => {
                    diagram.note(column(replica), *color, text)
                }
                (_, None) => {}
                (Event::Packet { from, to, delivery, is_lie: true, .. }, Some((_, text))) => {
                    diagram.message(
                        column(from),
                        column(to),
                        *delivery,
                        Color::Red,
                        &format!("{text} (a lie)"),
                    );
                }
                (Event::Packet { from, to, delivery, .. }, Some((color, text))) => {
                    diagram.message(column(from), column(to), *delivery, color, &text);
                }
                (
                    Event::Applied { replica, .. } | Event::Elected { replica },
                    Some((color, text)),
                ) => {
                    diagram.note(column(replica), color, &text);
                }
            }
        }
        Ok(diagram)
    }
}

/// The commands of a batch in words. A batch without commands is a no-op.
pub(super) fn words(batch: &[Command]) -> String {
    if batch.is_empty() {
        return "no-op".to_owned();
    }
    let words: Vec<_> =
        batch.iter().map(|command| String::from_utf8_lossy(&command.payload)).collect();
    words.join(", ")
}

/// The content of a log entry or a slot in words.
pub(super) fn value_words(value: &synod_core::Value) -> String {
    match value {
        synod_core::Value::Batch(batch) => words(batch),
        synod_core::Value::Members(_) => "new members".to_owned(),
    }
}
