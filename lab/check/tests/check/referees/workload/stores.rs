//! Small simulated stores whose consistency level is known by construction. The parent module runs
//! clients against them to generate histories.
//!
//! Keys and processes are indexes. Every key starts with the value 0, and each write has a value
//! of its own.

use std::ops::Range;

use super::super::generate::Random;

/// A store of registers that serves one operation at a time.
pub(super) trait SimulatedStore {
    /// Does the background work, such as replication, that precedes an operation of `process`.
    /// `served` is the number of operations so far. It is called once before each read or write.
    fn advance(&mut self, served: usize, process: usize, random: &mut Random);

    fn read(&self, process: usize, key: usize) -> i64;

    fn write(&mut self, process: usize, key: usize, value: i64);
}

/// One copy of the data, which is linearizable. During a split brain, the second half of the
/// processes use a second copy, whose writes are lost afterwards.
pub(super) struct SingleCopy {
    processes: usize,
    /// The value of each key in the main copy, and in the second copy.
    copies: [Vec<i64>; 2],
    /// The numbers of the operations that are served during the split brain. It may be empty.
    split_during: Range<usize>,
    is_split: bool,
}

impl SingleCopy {
    pub(super) fn new(processes: usize, keys: usize, split_during: Range<usize>) -> SingleCopy {
        let copies = [vec![0; keys], vec![0; keys]];
        SingleCopy { processes, copies, split_during, is_split: false }
    }

    /// The index of the copy that a process uses.
    fn copy_of(&self, process: usize) -> usize {
        usize::from(self.is_split && process >= self.processes / 2)
    }
}

impl SimulatedStore for SingleCopy {
    fn advance(&mut self, served: usize, _process: usize, _random: &mut Random) {
        let should_be_split = self.split_during.contains(&served);
        if should_be_split && !self.is_split {
            // The split begins, and both halves start from the same state. When it ends, all
            // processes return to the main copy. Nothing is merged, so the other writes are lost.
            self.copies[1] = self.copies[0].clone();
        }
        self.is_split = should_be_split;
    }

    fn read(&self, process: usize, key: usize) -> i64 {
        self.copies[self.copy_of(process)][key]
    }

    fn write(&mut self, process: usize, key: usize, value: i64) {
        let copy = self.copy_of(process);
        self.copies[copy][key] = value;
    }
}

/// One log of writes, of which each process reads a prefix that only grows. The order of the log
/// explains every read, so this is sequentially consistent; a short prefix makes reads stale.
pub(super) struct LaggingLog {
    /// The number of writes in the log.
    length: usize,
    /// The writes of each key, as pairs of log index (from 1) and value.
    writes_by_key: Vec<Vec<(usize, i64)>>,
    /// For each process, the length of the prefix that its replica has applied.
    applied: Vec<usize>,
}

/// A replica lags by fewer log entries than this number times the number of processes. The number
/// is arbitrary; with a smaller lag, fewer reads are stale.
const LAG_PER_PROCESS: usize = 3;

impl LaggingLog {
    pub(super) fn new(processes: usize, keys: usize) -> LaggingLog {
        LaggingLog { length: 0, writes_by_key: vec![Vec::new(); keys], applied: vec![0; processes] }
    }
}

impl SimulatedStore for LaggingLog {
    fn advance(&mut self, _served: usize, process: usize, random: &mut Random) {
        let processes = self.applied.len();
        let lag = random.below(LAG_PER_PROCESS * processes);
        // Early in the run, the lag can exceed the length of the log.
        let target = self.length.saturating_sub(lag);
        // A replica never goes back, or its process could see an older state after a newer one.
        self.applied[process] = self.applied[process].max(target);
    }

    fn read(&self, process: usize, key: usize) -> i64 {
        let writes = &self.writes_by_key[key];
        let visible = writes.partition_point(|&(index, _)| index <= self.applied[process]);
        // If the replica has applied no write of the key, the key still has its initial 0.
        writes[..visible].last().map_or(0, |&(_, value)| value)
    }

    fn write(&mut self, process: usize, key: usize, value: i64) {
        self.length += 1;
        self.writes_by_key[key].push((self.length, value));
        // The process must see its own write. Its replica holds a prefix of the log, so it has to
        // apply all earlier writes too.
        self.applied[process] = self.length;
    }
}

/// A replica for each process. Now and then a replica fetches all writes that another one has, and
/// so never gets a write without those that causally precede it. Two writes are *concurrent* if
/// neither precedes the other.
pub(super) struct Gossip {
    winner: Winner,
    /// The writes that each process made, in order.
    writes_by_process: Vec<Vec<Write>>,
    replicas: Vec<Replica>,
}

/// Which of two concurrent writes of a key a replica keeps.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Winner {
    /// The write with the later stamp. All replicas choose alike, which is causal convergence.
    LaterStamp,
    /// The write that arrives last. Replicas may differ permanently, which is causal memory.
    LastToArrive,
}

/// The percentage of operations before which a replica fetches writes. The number is arbitrary;
/// with more gossip, fewer writes are concurrent.
const GOSSIP_PERCENT: usize = 30;

/// A Lamport timestamp, with the writer to break ties. A write gets a higher `clock` than all
/// writes that its replica has, so its stamp is later than those of the writes that precede it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Stamp {
    clock: u64,
    process: usize,
}

#[derive(Clone, Copy, Default)]
struct Write {
    key: usize,
    value: i64,
    stamp: Stamp,
}

#[derive(Clone)]
struct Replica {
    /// The Lamport clock: the largest clock of a write that this replica has.
    clock: u64,
    /// How many writes of each process this replica has. A count suffices, because they are always
    /// the first writes of that process.
    received: Vec<usize>,
    /// The winning write of each key.
    current: Vec<Write>,
}

impl Gossip {
    pub(super) fn new(processes: usize, keys: usize, winner: Winner) -> Gossip {
        // Each key starts with a write of 0 at clock 0, which loses against every real write.
        let current = (0..keys).map(|key| Write { key, ..Write::default() }).collect();
        let replica = Replica { clock: 0, received: vec![0; processes], current };
        Gossip {
            winner,
            writes_by_process: vec![Vec::new(); processes],
            replicas: vec![replica; processes],
        }
    }

    /// Gives the replica `to` every write that the replica `from` has.
    fn transfer(&mut self, from: usize, to: usize) {
        let mut missing: Vec<Write> = Vec::new();
        for (writer, writes) in self.writes_by_process.iter().enumerate() {
            let available = self.replicas[from].received[writer];
            let received = &mut self.replicas[to].received[writer];
            if *received < available {
                missing.extend(&writes[*received..available]);
                *received = available;
            }
        }
        // Apply the writes in the order of their stamps, which agrees with causality. Otherwise,
        // under `LastToArrive`, a write could replace one that causally follows it.
        missing.sort_by_key(|write| write.stamp);
        let replica = &mut self.replicas[to];
        for write in missing {
            replica.clock = replica.clock.max(write.stamp.clock);
            let current = &mut replica.current[write.key];
            if self.winner == Winner::LastToArrive || current.stamp < write.stamp {
                *current = write;
            }
        }
    }
}

impl SimulatedStore for Gossip {
    fn advance(&mut self, _served: usize, process: usize, random: &mut Random) {
        if random.percent(GOSSIP_PERCENT) {
            // The peer may be the process itself, and then nothing is transferred.
            let peer = random.below(self.replicas.len());
            self.transfer(peer, process);
        }
    }

    fn read(&self, process: usize, key: usize) -> i64 {
        self.replicas[process].current[key].value
    }

    fn write(&mut self, process: usize, key: usize, value: i64) {
        let replica = &mut self.replicas[process];
        replica.clock += 1;
        let write = Write { key, value, stamp: Stamp { clock: replica.clock, process } };
        replica.received[process] += 1;
        // The new stamp is later than all that this replica has, so the write wins under either
        // rule.
        replica.current[key] = write;
        self.writes_by_process[process].push(write);
    }
}
