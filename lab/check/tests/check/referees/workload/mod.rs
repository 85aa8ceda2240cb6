//! Generates large histories with small simulated stores of a known level, and plants violations
//! into them.
//!
//! Brute force cannot verify a verdict on a million operations, so such a history must have its
//! level by construction. A [`Workload`] defines the numbers of processes, operations and keys, and
//! the [`Store`]; the same workload always gives the same history. A [`Plant`] breaks it in one
//! place near the middle, as a faulty store would.
//!
//! This file simulates the clients and their timing. `stores` has the stores, and `plants` changes
//! the finished run.

mod plants;
mod stores;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use self::plants::Event;
use self::stores::{Gossip, LaggingLog, SimulatedStore, SingleCopy, Winner};
use super::generate::Random;
use synod_check::builder::Builder;
use synod_check::history::{Call, Datum, History, ModelKind, Operation, Outcome, Reply, Time};

/// The longest delay of a request or a reply, in ticks, the simulation's unit of time. The number
/// is arbitrary; only its ratio to `LONGEST_PAUSE` matters.
const LONGEST_DELAY: usize = 20;

/// The longest pause of a process between a reply and its next call, in ticks. It is shorter than
/// the delays, so that most processes have a call in flight and operations overlap.
const LONGEST_PAUSE: usize = 10;

/// In a *split brain*, two halves of the processes use separate copies of the store. It lasts for
/// this number of operations times the number of processes. The longer it is, the more certain it
/// is that one half misses a write of the other.
const SPLIT_OPERATIONS_PER_PROCESS: usize = 40;

/// The simulated store, which determines the level of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Store {
    /// One copy; every operation takes effect at one moment between call and answer.
    Linearizable,
    /// One log of writes; each process reads from a replica of its own that lags behind it, but
    /// never behind the process's own writes.
    Sequential,
    /// Each process has a replica, and replicas exchange writes in causal order. Of two concurrent
    /// writes, every replica keeps the one with the later Lamport timestamp: causal convergence.
    Convergent,
    /// Like `Convergent`, but the write that arrives last wins: causal memory without convergence.
    CausalMemory,
}

/// The planted violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plant {
    /// The history stays as the store produced it.
    Nothing,
    /// A process reads a value again that it had seen overwritten.
    StaleRead,
    /// Two compare-and-sets from the same value both succeed, so one of the updates is lost.
    LostUpdate,
    /// For a while the processes are in two halves, each with a copy of the store of its own; then
    /// one copy is thrown away. It affects only [`Store::Linearizable`].
    SplitBrain,
    /// A process sees the writes of another one out of order. The writer sets x and then y; the
    /// reader gets the new y, and after that the old x.
    ReorderedSession,
}

/// The parameters of a history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    /// The number of concurrent clients; at least 2.
    pub(crate) processes: usize,
    /// The number of registers; at least 1.
    pub(crate) keys: usize,
    /// The number of operations of all processes together.
    pub(crate) operations: usize,
    /// The percentage of operations that write. The others read.
    pub(crate) write_percent: usize,
    /// The store that answers the operations.
    pub(crate) store: Store,
    /// The violation to plant. A short history may have no suitable place, and then stays correct.
    pub(crate) plant: Plant,
    /// The seed of all random choices.
    pub(crate) seed: u64,
}

impl Workload {
    /// Ten processes, a hundred keys, half of the operations writes, nothing broken.
    pub(crate) fn new(store: Store, operations: usize, seed: u64) -> Workload {
        Workload {
            processes: 10,
            keys: 100,
            operations,
            write_percent: 50,
            store,
            plant: Plant::Nothing,
            seed,
        }
    }

    /// This workload with a planted violation.
    pub(crate) fn with(self, plant: Plant) -> Workload {
        Workload { plant, ..self }
    }

    /// Makes the history.
    pub(crate) fn history(&self) -> History {
        // A split brain, a lost update and a reordered session each need two processes.
        assert!(self.processes > 1 && self.keys > 0, "a workload needs two processes and a key");
        let mut events = self.simulate();
        match self.plant {
            // A split brain happens inside the store, during the simulation.
            Plant::Nothing | Plant::SplitBrain => {}
            Plant::StaleRead => plants::stale_read(&mut events),
            Plant::LostUpdate => plants::lost_update(&mut events),
            Plant::ReorderedSession => plants::reordered_session(&mut events),
        }
        self.build(&events)
    }

    fn new_store(&self) -> Box<dyn SimulatedStore> {
        let Workload { processes, keys, .. } = *self;
        match self.store {
            Store::Linearizable => {
                let middle = self.operations / 2;
                let split_length = match self.plant {
                    Plant::SplitBrain => SPLIT_OPERATIONS_PER_PROCESS * processes,
                    // With an empty range, the store never splits.
                    _ => 0,
                };
                Box::new(SingleCopy::new(processes, keys, middle..middle + split_length))
            }
            Store::Sequential => Box::new(LaggingLog::new(processes, keys)),
            Store::Convergent => Box::new(Gossip::new(processes, keys, Winner::LaterStamp)),
            Store::CausalMemory => Box::new(Gossip::new(processes, keys, Winner::LastToArrive)),
        }
    }

    /// Runs the clients. The store serves each request at the moment of its arrival, which lies
    /// between invocation and completion. The events are in that order.
    fn simulate(&self) -> Vec<Event> {
        let mut random = Random::new(self.seed);
        let mut store = self.new_store();
        let mut events: Vec<Event> = Vec::with_capacity(self.operations);
        // Each process has exactly one request here. `Reverse` makes the earliest arrival the top.
        let mut in_flight = BinaryHeap::new();
        for process in 0..self.processes {
            // The processes start at slightly different times.
            let invoked = random.below(LONGEST_DELAY) as Time;
            in_flight.push(Reverse(Request::sent(process, invoked, &mut random)));
        }
        while events.len() < self.operations {
            let Reverse(Request { arrival, process, invoked }) =
                in_flight.pop().expect("every process is always in the queue");
            let completed = arrival + ticks_up_to(LONGEST_DELAY, &mut random);
            let key = random.below(self.keys);
            // The store first does its background work, such as replication.
            store.advance(events.len(), process, &mut random);
            let mut event = Event { process, key, read: None, write: None, invoked, completed };
            if random.percent(self.write_percent) {
                // Each value is written once, and differs from the initial 0. So the checker and
                // the plants can tell from a value which write a read saw.
                let value = events.len() as i64 + 1;
                store.write(process, key, value);
                event.write = Some(value);
            } else {
                event.read = Some(store.read(process, key));
            }
            events.push(event);
            let next_invoked = completed + ticks_up_to(LONGEST_PAUSE, &mut random);
            in_flight.push(Reverse(Request::sent(process, next_invoked, &mut random)));
        }
        events
    }

    fn build(&self, events: &[Event]) -> History {
        let name = format!("{:?} {} operations, seed {}", self.store, self.operations, self.seed);
        let mut builder = Builder::new(name, "generated", ModelKind::Register);
        // Every key of the simulated stores starts as 0, so a read of 0 needs no write.
        let initial = builder.value(Datum::Int(0));
        builder.history_mut().initial = initial;
        for event in events {
            let process = builder.process(Datum::Int(event.process as i64));
            let key = builder.key(Datum::text(format!("k{}", event.key)));
            let read = event.read.map(|value| builder.value(Datum::Int(value)));
            let write = event.write.map(|value| builder.value(Datum::Int(value)));
            let (call, reply) = match (read, write) {
                // Only `Plant::LostUpdate` makes an event both read and write.
                (Some(expected), Some(new)) => (Call::Cas { expected, new }, Reply::Flag(true)),
                (Some(value), None) => (Call::Read, Reply::Value(value)),
                (None, Some(value)) => (Call::Write(value), Reply::Done),
                // This does not occur: every event reads or writes.
                (None, None) => continue,
            };
            // A generated operation comes from no file. So the builder assigns its ID, and its line
            // is 0.
            let id = builder.id(None);
            builder.push(Operation {
                process,
                key,
                call,
                outcome: Outcome::Ok(reply),
                invoked: event.invoked,
                completed: event.completed,
                id,
                line: 0,
            });
        }
        builder.finish()
    }
}

/// A request on its way to the store. The derived order compares `arrival` first, so that field
/// must stay the first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Request {
    arrival: Time,
    process: usize,
    invoked: Time,
}

impl Request {
    fn sent(process: usize, invoked: Time, random: &mut Random) -> Request {
        Request { arrival: invoked + ticks_up_to(LONGEST_DELAY, random), process, invoked }
    }
}

/// A random duration from 1 to `longest`. It is never 0, because operations with equal times count
/// as concurrent, and those of one process must not overlap.
fn ticks_up_to(longest: usize, random: &mut Random) -> Time {
    1 + random.below(longest) as Time
}
