//! A protocol that is not ours runs on real nodes, and in the simulator, which finds bugs in it.

use std::time::Duration;

use synod::protocol::{
    Batch, Config, Described, Input, NodeId, Output, Protocol, Recovered, Status, Time,
};
use synod::sim::{FailureKind, Promise, Simulate, Simulation};

use crate::site::Site;
use crate::versions::{Old, OldCommand};
use crate::write_all::{Message, WriteAll};

/// The leader takes one follower's acknowledgement for that of all followers.
const COMMITS_EARLY: u8 = 0;
/// A follower acknowledges entries before they are durable.
const SENDS_EARLY: u8 = 1;

/// [`WriteAll`] with a bug. Without `HAS_PROMISES`, it lacks the optional methods of `Simulate`.
struct Buggy<const BUG: u8, const HAS_PROMISES: bool = false>(WriteAll);

impl<const BUG: u8, const HAS_PROMISES: bool> Buggy<BUG, HAS_PROMISES> {
    fn pass_on(effects: Output<WriteAll>, out: &mut Output<Self>) {
        for record in effects.records {
            out.record(record);
        }
        for sent in effects.messages {
            if BUG == SENDS_EARLY && matches!(sent.message, Message::Appended { .. }) {
                out.send_early(sent.to, sent.message);
            } else {
                out.send(sent.to, sent.message);
            }
        }
        out.deliveries.extend(effects.deliveries);
        out.answers.extend(effects.answers);
    }
}

impl<const BUG: u8, const HAS_PROMISES: bool> Protocol for Buggy<BUG, HAS_PROMISES> {
    type Message = Message;
    type Record = Batch;
    type Options = ();

    fn open(
        config: &Config<()>,
        found: Recovered<Batch>,
        now: Time,
        out: &mut Output<Self>,
    ) -> Self {
        let mut effects = Output::default();
        let replica = Buggy(WriteAll::open(config, found, now, &mut effects));
        Self::pass_on(effects, out);
        replica
    }

    fn step(&mut self, now: Time, input: Input<Message>, out: &mut Output<Self>) {
        let mut effects = Output::default();
        match input {
            Input::Message { message: message @ Message::Appended { .. }, .. }
                if BUG == COMMITS_EARLY =>
            {
                for from in Vec::<NodeId>::from_iter(self.status().members.all()) {
                    self.0.step(
                        now,
                        Input::Message { from, message: message.clone() },
                        &mut effects,
                    );
                }
            }
            input => self.0.step(now, input, &mut effects),
        }
        Self::pass_on(effects, out);
    }

    fn deadline(&self) -> Option<Time> {
        self.0.deadline()
    }

    fn checkpoint(&self, records: &mut Vec<Batch>) {
        self.0.checkpoint(records);
    }

    fn status(&self) -> Status {
        self.0.status()
    }
}

impl<const BUG: u8, const HAS_PROMISES: bool> Described for Buggy<BUG, HAS_PROMISES> {
    const NAME: &'static str = "buggy";
    const CHANGES_MEMBERS: bool = false;

    fn losses_max(members: usize) -> usize {
        WriteAll::losses_max(members)
    }
}

impl<const BUG: u8, const HAS_PROMISES: bool> Simulate for Buggy<BUG, HAS_PROMISES> {
    const NODES: std::ops::RangeInclusive<u64> = WriteAll::NODES;

    fn timeout(options: &()) -> Duration {
        WriteAll::timeout(options)
    }

    fn promise(message: &Message, sender: &Self) -> Option<Promise> {
        WriteAll::promise(message, &sender.0).filter(|_| HAS_PROMISES)
    }

    fn forgot(promised: &Promise, replica: &Self) -> Option<String> {
        WriteAll::forgot(promised, &replica.0)
    }
}

fn simulation() -> Simulation<Old> {
    Simulation::new(Old::default, |rng| OldCommand::Add { amount: rng.below(10) as i64 })
}

#[tokio::test]
async fn a_correct_protocol_runs_on_real_nodes() {
    let site = Site::with_founders(2);
    let nodes = site.start_each::<WriteAll, _>(|config| config, |_| Old(0)).await;
    assert_eq!(nodes[1].propose(OldCommand::Add { amount: 5 }).await, Ok(5));
    assert_eq!(nodes[0].read(|sum| sum.0).await, Ok(5));
}

#[test]
fn a_correct_protocol_passes() {
    let summary = simulation().check_with::<WriteAll>();
    assert!(summary.commands > 100 && summary.faults > 100, "{summary}");
}

#[test]
fn an_early_commit_is_found_by_a_stale_read() {
    let failure = simulation().run_with::<Buggy<COMMITS_EARLY>>().expect_err("a bug");
    assert_eq!(failure.kind, FailureKind::NotLinearizable, "{failure}");
    assert!(failure.is_reproducible, "{failure}");
}

#[test]
fn the_default_seeds_find_a_message_that_is_sent_before_it_is_durable() {
    let failure = simulation().run_with::<Buggy<SENDS_EARLY, true>>().expect_err("a bug");
    println!("with promises: {failure}");
    assert!(failure.message.contains("has forgotten a promise"), "{failure}");
    let failure = simulation().run_with::<Buggy<SENDS_EARLY>>().expect_err("a bug");
    println!("without promises: {failure}");
}
