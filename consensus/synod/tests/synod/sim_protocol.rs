//! A protocol that is not ours runs in the simulator, which finds a bug in it.

use std::collections::BTreeMap;
use std::time::Duration;

use synod::protocol::{
    Batch, Config, Described, Index, Input, Members, NodeId, Output, Protocol, Recovered, Refusal,
    Role, Status, Time, wire_enum,
};
use synod::sim::{FailureKind, Rng, Simulate, Simulation};
use synod::{BoxError, StateMachine};

const LEADER: NodeId = NodeId(1);
const TICK: Duration = Duration::from_millis(50);

/// A fixed leader copies its log to all replicas, and commits what all of them have. So every log
/// holds every committed entry, and any replica can serve reads. The bug: it commits what one of
/// them has.
struct WriteAll<const HAS_BUG: bool> {
    id: NodeId,
    members: Members,
    log: Vec<Batch>,
    delivered: u64,
    /// At the leader: the length of each follower's log.
    matched: BTreeMap<NodeId, u64>,
    next_tick: Time,
}

#[derive(Clone, Debug)]
enum Message {
    Forward { batch: Batch },
    Append { after: u64, entries: Vec<Batch>, committed: u64 },
    Appended { length: u64 },
}

wire_enum!(Message { 1 Forward { batch }, 2 Append { after, entries, committed }, 3 Appended { length } });

impl<const HAS_BUG: bool> WriteAll<HAS_BUG> {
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
                for batch in entries.into_iter().skip((self.length() - after) as usize) {
                    self.append(batch, out);
                }
                self.deliver(committed, out);
                out.send(from, Message::Appended { length: self.length() });
            }
            Message::Appended { length } => {
                self.matched.entry(from).and_modify(|known| *known = length.max(*known));
                let lengths = self.matched.values().copied();
                let committed = if HAS_BUG { lengths.max() } else { lengths.min() };
                self.deliver(committed.unwrap_or(0), out);
            }
        }
    }
}

impl<const HAS_BUG: bool> Protocol for WriteAll<HAS_BUG> {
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
            Input::Read(read) => out.serve(read, Index(self.length())),
            Input::Timeout if self.id == LEADER => {
                self.next_tick = now + TICK;
                for (&follower, &after) in &self.matched {
                    let entries = self.log[after as usize..].to_vec();
                    out.send(
                        follower,
                        Message::Append { after, entries, committed: self.delivered },
                    );
                }
            }
            Input::Reconfigure(_) | Input::Transfer(_) => {
                out.decline(Refusal::Unsupported("changes"))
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

impl<const HAS_BUG: bool> Described for WriteAll<HAS_BUG> {
    const NAME: &'static str = "write-all";
    const ABOUT: &'static str = "A fixed leader that waits for every replica";
    const CHANGES_MEMBERS: bool = false;

    fn losses_max(_members: usize) -> usize {
        0
    }

    fn set_option((): &mut (), _name: &str, _value: &str) -> bool {
        false
    }

    fn mutants() -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }
}

impl<const HAS_BUG: bool> Simulate for WriteAll<HAS_BUG> {
    const NODES: std::ops::RangeInclusive<u64> = 2..=4;

    fn timeout((): &()) -> Duration {
        TICK * 6
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Counter(u64);

impl StateMachine for Counter {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().to_vec()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0 = u64::from_le_bytes(snapshot.try_into()?);
        Ok(())
    }
}

fn simulation() -> Simulation<Counter> {
    Simulation::new(Counter::default, |rng: &mut Rng| rng.below(10))
}

#[test]
fn a_correct_protocol_passes() {
    let summary = simulation().check_with::<WriteAll<false>>();
    assert!(summary.commands > 100 && summary.faults > 100, "{summary}");
}

#[test]
fn an_early_commit_is_found_by_a_stale_read() {
    let failure = simulation().run_with::<WriteAll<true>>().expect_err("the protocol has a bug");
    assert_eq!(failure.kind, FailureKind::NotLinearizable, "{failure}");
    assert!(failure.is_reproducible, "{failure}");
}
