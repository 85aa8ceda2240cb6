//! A whole protocol that needs only `synod::protocol`: the example of `docs/reference/own-protocol.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use synod::protocol::{
    Batch, Config, Described, Index, Input, Members, NodeId, Output, Protocol, Recovered, Refusal,
    Role, Status, Time, wire_enum,
};
use synod::sim::{Promise, Simulate};

const LEADER: NodeId = NodeId(1);
const TICK: Duration = Duration::from_millis(50);

pub(crate) struct WriteAll {
    id: NodeId,
    members: Members,
    log: Vec<Batch>,
    delivered: u64,
    /// At the leader: the length of each follower's log.
    matched: BTreeMap<NodeId, u64>,
    next_tick: Time,
}

#[derive(Clone, Debug)]
pub(crate) enum Message {
    Forward { batch: Batch },
    Append { after: u64, entries: Vec<Batch>, committed: u64 },
    Appended { length: u64 },
}

wire_enum!(Message { 1 Forward { batch }, 2 Append { after, entries, committed }, 3 Appended { length } });

impl WriteAll {
    fn length(&self) -> u64 {
        self.log.len() as u64
    }

    fn append(&mut self, batch: Batch, out: &mut Output<Self>) {
        out.record(batch.clone());
        self.log.push(batch);
    }

    fn deliver(&mut self, committed: u64, out: &mut Output<Self>) {
        while self.delivered < committed.min(self.length()) {
            out.deliver(Index(self.delivered + 1), self.log[self.delivered as usize].clone());
            self.delivered += 1;
        }
    }

    fn receive(&mut self, from: NodeId, message: Message, out: &mut Output<Self>) {
        match message {
            // The network may duplicate it.
            Message::Forward { batch }
                if self.log.iter().any(|known| known[0].id == batch[0].id) => {}
            Message::Forward { batch } => self.append(batch, out),
            Message::Append { after, entries, committed } => {
                let Some(known) = self.length().checked_sub(after) else { return };
                for batch in entries.into_iter().skip(known as usize) {
                    self.append(batch, out);
                }
                self.deliver(committed, out);
                // `send` waits until the records are durable.
                out.send(from, Message::Appended { length: self.length() });
            }
            Message::Appended { length } => {
                self.matched.entry(from).and_modify(|known| *known = length.max(*known));
                self.deliver(self.matched.values().copied().min().unwrap_or(0), out);
            }
        }
    }
}

impl Protocol for WriteAll {
    type Message = Message;
    type Record = Batch;
    type Options = ();

    fn open(
        config: &Config<()>,
        found: Recovered<Batch>,
        now: Time,
        out: &mut Output<Self>,
    ) -> Self {
        let mut replica = WriteAll {
            id: config.id,
            members: config.members.clone(),
            log: found.records,
            delivered: found.snapshot.map_or(0, |snapshot| snapshot.at.0),
            matched: config.members.all().filter(|id| *id != LEADER).map(|id| (id, 0)).collect(),
            next_tick: now,
        };
        replica.deliver(found.applied.0, out);
        replica
    }

    fn step(&mut self, now: Time, input: Input<Message>, out: &mut Output<Self>) {
        match input {
            Input::Message { from, message } => self.receive(from, message, out),
            Input::Propose(batch) if self.id == LEADER => self.append(batch, out),
            Input::Propose(batch) => out.send(LEADER, Message::Forward { batch }),
            // Every log holds every committed entry.
            Input::Read(read) => out.serve(read, Index(self.length())),
            Input::Timeout if self.id == LEADER => {
                self.next_tick = now + TICK;
                for (&follower, &after) in &self.matched {
                    let entries = self.log[after as usize..].to_vec();
                    let committed = self.delivered;
                    out.send(follower, Message::Append { after, entries, committed });
                }
            }
            Input::Reconfigure(_) | Input::Transfer(_) => {
                out.decline(Refusal::Unsupported("write-all has a fixed leader and fixed members"));
            }
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Time> {
        (self.id == LEADER).then_some(self.next_tick)
    }

    fn checkpoint(&self, records: &mut Vec<Batch>) {
        records.extend(self.log.iter().cloned());
    }

    fn status(&self) -> Status {
        Status {
            role: if self.id == LEADER { Role::Leader } else { Role::Follower },
            leader: Some(LEADER),
            term: 1,
            decided: Index(self.delivered),
            last: Index(self.length()),
            members: self.members.clone(),
            peers: Vec::new(),
        }
    }
}

impl Described for WriteAll {
    const NAME: &'static str = "write-all";
    const CHANGES_MEMBERS: bool = false;

    fn losses_max(_members: usize) -> usize {
        0
    }
}

impl Simulate for WriteAll {
    const NODES: std::ops::RangeInclusive<u64> = 2..=4;

    fn timeout((): &()) -> Duration {
        TICK * 6
    }

    fn promise(message: &Message, _sender: &Self) -> Option<Promise> {
        let Message::Appended { length } = message else { return None };
        Some(Promise { place: None, term: 1, holds: Some((Index(*length), 0)) })
    }

    fn forgot(promised: &Promise, replica: &Self) -> Option<String> {
        let (Index(length), _) = promised.holds?;
        (replica.length() < length).then(|| format!("it has acknowledged {length} entries"))
    }
}
