//! Five typical bugs, planted in the queue. The simulator must find each, and name its kind.
//!
//! `cargo test --test planted_bugs -- --nocapture` prints the reports.

mod common;

use std::collections::HashSet;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use jobs::{Command, Queue, Reply};
use synod::sim::{Failure, FailureKind, Simulation};
use synod::{BoxError, StateMachine};

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Bug {
    /// Claims the first job of a hash set.
    #[default]
    HashOrder,
    /// Takes the time from the node's clock, and not from the command.
    WallClock,
    /// Leaves the number of completed jobs out of the snapshot.
    MissingField,
    /// Lets a worker complete a job that another has claimed since.
    WrongAnswer,
    /// Assumes that a completed job still exists.
    Panic,
}

#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
struct BuggyQueue {
    #[serde(skip)]
    bug: Bug,
    queue: Queue,
}

impl StateMachine for BuggyQueue {
    type Command = Command;
    type Reply = Reply;

    fn apply(&mut self, command: Command) -> Reply {
        let queue = &mut self.queue;
        match (self.bug, command) {
            (Bug::HashOrder, Command::Claim { now, timeout }) => {
                let visible: HashSet<u64> = queue.visible(now).collect();
                visible.into_iter().next().map_or(Reply::Empty, |id| queue.claim(id, now + timeout))
            }
            (Bug::WallClock, Command::Claim { timeout, .. }) => {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970");
                queue.apply(Command::Claim { now: now.as_millis() as u64, timeout })
            }
            (Bug::WrongAnswer, Command::Complete { id, attempt }) if attempt > 0 => {
                let latest = queue.jobs.get(&id).map_or(attempt, |job| job.attempt);
                queue.apply(Command::Complete { id, attempt: attempt.max(latest) })
            }
            (Bug::Panic, Command::Complete { id, attempt })
                if (1..=queue.enqueued).contains(&id) =>
            {
                let job = queue.jobs.get(&id).expect("an enqueued job exists");
                if job.attempt == attempt {
                    queue.apply(Command::Complete { id, attempt })
                } else {
                    Reply::NotClaimed
                }
            }
            (_, command) => queue.apply(command),
        }
    }

    fn snapshot(&self) -> Vec<u8> {
        match self.bug {
            Bug::MissingField => Queue { completed: 0, ..self.queue.clone() }.snapshot(),
            _ => self.queue.snapshot(),
        }
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.queue.restore(snapshot)
    }
}

fn simulation(bug: Bug) -> Simulation<BuggyQueue> {
    Simulation::new(move || BuggyQueue { bug, queue: Queue::default() }, common::commands())
}

fn find(simulation: Simulation<BuggyQueue>, kind: FailureKind) -> Failure {
    let start = Instant::now();
    let failure = simulation.run().expect_err("the bug is found");
    println!("{failure}\nfound and shrunk in {:.1?}\n", start.elapsed());
    assert_eq!(failure.kind, kind);
    assert!(failure.page.as_ref().is_some_and(|page| page.is_file()));
    failure
}

#[test]
fn the_order_of_a_hash_map() {
    find(simulation(Bug::HashOrder), FailureKind::Divergence);
}

#[test]
fn reading_the_wall_clock() {
    find(simulation(Bug::WallClock), FailureKind::Divergence);
}

#[test]
fn a_field_missing_from_the_snapshot() {
    let failure = find(simulation(Bug::MissingField), FailureKind::SnapshotLosesState);
    assert!(failure.message.contains("completed: 0") && failure.is_reproducible);
}

/// All replicas agree on the wrong answer, so only a model shows it.
#[test]
fn a_wrong_answer() {
    let failure = find(
        simulation(Bug::WrongAnswer).model(Vec::new(), common::model),
        FailureKind::NotLinearizable,
    );
    assert!(failure.message.contains("model: NotClaimed") && failure.is_reproducible);
}

#[test]
fn a_panic() {
    let failure = find(simulation(Bug::Panic), FailureKind::Panic);
    assert!(
        failure.message.contains("an enqueued job exists") && failure.message.contains(file!())
    );
}
