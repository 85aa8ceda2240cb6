//! A job queue as a replicated state machine.
//!
//! A worker claims the oldest visible job, which hides it for a while. If the worker does not
//! complete it in that time, another worker may claim it. So every job is done at least once.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use synod::StateMachine;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Queue {
    /// The jobs that are not completed, by ID.
    pub jobs: BTreeMap<u64, Job>,
    /// The number of jobs ever enqueued, which is also the last ID.
    pub enqueued: u64,
    pub completed: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Job {
    pub payload: String,
    /// When it may be claimed, in milliseconds since 1970.
    pub visible_at: u64,
    /// The number of claims so far.
    pub attempt: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    Enqueue {
        payload: String,
    },
    /// The time is part of the command, because every node must apply it with the same result. Both
    /// are milliseconds.
    Claim {
        now: u64,
        timeout: u64,
    },
    /// Only the latest claim of a job can complete it.
    Complete {
        id: u64,
        attempt: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    Enqueued { id: u64 },
    Claimed { id: u64, attempt: u64, payload: String },
    Empty,
    Completed,
    NotClaimed,
}

impl Queue {
    /// The IDs of the jobs that may be claimed, oldest first.
    pub fn visible(&self, now: u64) -> impl Iterator<Item = u64> {
        self.jobs.iter().filter(move |(_, job)| job.visible_at <= now).map(|(id, _)| *id)
    }

    /// Hides a job until a time.
    pub fn claim(&mut self, id: u64, until: u64) -> Reply {
        let Some(job) = self.jobs.get_mut(&id) else { return Reply::Empty };
        job.visible_at = until;
        job.attempt += 1;
        Reply::Claimed { id, attempt: job.attempt, payload: job.payload.clone() }
    }
}

impl StateMachine for Queue {
    type Command = Command;
    type Reply = Reply;

    fn apply(&mut self, command: Command) -> Reply {
        match command {
            Command::Enqueue { payload } => {
                self.enqueued += 1;
                self.jobs.insert(self.enqueued, Job { payload, visible_at: 0, attempt: 0 });
                Reply::Enqueued { id: self.enqueued }
            }
            Command::Claim { now, timeout } => {
                let oldest = self.visible(now).next();
                oldest.map_or(Reply::Empty, |id| self.claim(id, now.saturating_add(timeout)))
            }
            Command::Complete { id, attempt } => match self.jobs.get(&id) {
                Some(job) if attempt > 0 && job.attempt == attempt => {
                    self.jobs.remove(&id);
                    self.completed += 1;
                    Reply::Completed
                }
                _ => Reply::NotClaimed,
            },
        }
    }
}
