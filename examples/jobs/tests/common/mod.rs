//! Random commands for the queue, and a model of it.

use jobs::{Command, Reply};
use synod::sim::Rng;

/// Commands with a clock that advances. Completions guess a job and its attempt, so that some
/// succeed.
pub fn commands() -> impl FnMut(&mut Rng) -> Command + Clone {
    let (mut now, mut jobs) = (0, 0);
    move |rng| {
        now += rng.below(100);
        match rng.below(8) {
            0 => {
                jobs += 1;
                Command::Enqueue { payload: format!("job {jobs}") }
            }
            1..=3 => Command::Claim { now, timeout: rng.between(100, 1500) },
            _ => Command::Complete { id: rng.between(0, jobs), attempt: rng.below(4) },
        }
    }
}

/// Every job ever enqueued, at the position of its ID less one.
pub type Model = Vec<ModelJob>;

#[derive(Clone)]
pub struct ModelJob {
    payload: String,
    /// The end of each claim.
    deadlines: Vec<u64>,
    is_done: bool,
}

pub fn model(jobs: &mut Model, command: Command) -> Reply {
    match command {
        Command::Enqueue { payload } => {
            jobs.push(ModelJob { payload, deadlines: Vec::new(), is_done: false });
            Reply::Enqueued { id: jobs.len() as u64 }
        }
        Command::Claim { now, timeout } => {
            for (id, job) in (1..).zip(jobs) {
                if !job.is_done && job.deadlines.last().is_none_or(|deadline| *deadline <= now) {
                    job.deadlines.push(now + timeout);
                    return Reply::Claimed {
                        id,
                        attempt: job.deadlines.len() as u64,
                        payload: job.payload.clone(),
                    };
                }
            }
            Reply::Empty
        }
        Command::Complete { id, attempt } => match jobs.get_mut((id as usize).wrapping_sub(1)) {
            Some(job) if !job.is_done && attempt > 0 && job.deadlines.len() as u64 == attempt => {
                job.is_done = true;
                Reply::Completed
            }
            _ => Reply::NotClaimed,
        },
    }
}
