//! A snapshot that takes long stops no proposals, as the checkpoint above it is taken in advance.

use std::sync::Arc;

use bytes::Bytes;
use synod_core::{
    Command, CommandId, Config, Described, Input, Members, NodeId, Output, Protocol, Recovered,
    Time,
};
use synod_protocols::{backup::PrimaryBackup, multipaxos::MultiPaxos, paxos::Paxos, raft::Raft};

/// Proposals of 100 bytes: several times what may stay in memory.
const PROPOSALS: u64 = 5000;

/// The only replica of a cluster, with a disk that takes no time.
struct Alone<P: Protocol> {
    replica: P,
    out: Output<P>,
    now: Time,
    proposed: u64,
}

impl<P: Described> Alone<P> {
    fn new() -> Alone<P> {
        let mut options = P::Options::default();
        assert!(P::set_option(&mut options, "log_bytes_max", "10000"));
        assert!(P::set_option(&mut options, "backlog_bytes_max", "160000"));
        let config = Config { id: NodeId(1), members: Members::of([NodeId(1)]), seed: 7, options };
        let mut out = Output::default();
        let replica = P::open(&config, Recovered::default(), Time(1), &mut out);
        let mut alone = Alone { replica, out, now: Time(10_000_000_000), proposed: 0 };
        alone.step(Input::Timeout);
        alone
    }

    /// Takes an input, and then the disk's reports until nothing more is written.
    fn step(&mut self, mut input: Input<P::Message>) {
        loop {
            self.replica.step(self.now, input, &mut self.out);
            self.replica.flush(self.now, &mut self.out);
            if std::mem::take(&mut self.out.records).is_empty() {
                return;
            }
            input = Input::Durable(self.out.written());
        }
    }

    /// Proposes many commands, one by one; returns how many are decided.
    fn decide(&mut self) -> u64 {
        let before = self.replica.status().decided;
        for _ in 0..PROPOSALS {
            self.proposed += 1;
            let id = CommandId { origin: NodeId(1), number: self.proposed };
            self.step(Input::Propose(Arc::from([Command {
                id,
                payload: Bytes::from_static(&[0; 100]),
            }])));
        }
        self.replica.status().decided.0 - before.0
    }
}

fn goes_on<P: Described>() {
    let mut alone = Alone::<P>::new();
    assert_eq!(alone.decide(), PROPOSALS, "{}", P::NAME);
    alone.step(Input::Freezing(alone.replica.status().decided));
    assert!(alone.replica.checkpoint_ahead(&mut Vec::new()), "{}", P::NAME);
    alone.replica.checkpoint_begun();
    assert_eq!(alone.decide(), PROPOSALS, "{}", P::NAME);
}

#[test]
fn proposals_go_on_while_a_snapshot_is_written() {
    goes_on::<Raft>();
    goes_on::<MultiPaxos>();
    goes_on::<Paxos>();
    goes_on::<PrimaryBackup>();
}
