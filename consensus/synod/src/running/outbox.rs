//! Collects the callers' commands into groups, until the protocol's thread takes them. Each group
//! becomes one proposal, so its commands share the protocol's work.

use bytes::Bytes;
use synod_core::Time;

use crate::state::payload::{Commands, GroupBuilder};
use crate::state::replies::{Replies, Ticket};
use crate::{Error, Refusal, RequestId};
use synod_engine::PAYLOAD_BYTES_MAX;

/// Commands in one group of a library node; their replies arrive together.
const GROUP_COMMANDS_MAX: u32 = 256;
/// Bytes of one group of commands in a library node; a larger command is a group of its own.
const GROUP_BYTES_MAX: usize = 64 << 10;
/// The memory of commands that a library node holds back; further ones fail with `Busy`.
const WAITING_BYTES_MAX: usize = 64 << 20;

/// A payload, and the channel to the callers that wait for its replies.
pub(crate) struct Proposal {
    pub(super) payload: Bytes,
    pub(super) replies: Replies,
    /// The number of the application's commands in the payload.
    pub(super) count: usize,
    /// The estimated memory of the payload's commands, in bytes.
    pub(super) load: usize,
    /// When the proposal fails, if it still has no replies. `new` leaves it at zero, so set it before
    /// holding a proposal back.
    pub(super) deadline: Time,
}

impl Proposal {
    pub(crate) fn new(payload: Bytes, replies: Replies) -> Proposal {
        let (count, load) =
            Commands::of(&payload).map_or((0, 0), |commands| (commands.count, commands.load()));
        Proposal { payload, replies, count, load, deadline: Time::ZERO }
    }

    /// Makes each command a proposal of its own.
    pub(super) fn split(self) -> Vec<Proposal> {
        let commands = Commands::of(&self.payload).expect("only commands are split");
        let mut singles = Vec::new();
        for ((id, command), replies) in commands.iter().zip(self.replies.split(self.count)) {
            let payload = GroupBuilder::single(commands.level, id, command);
            singles.push(Proposal { deadline: self.deadline, ..Proposal::new(payload, replies) });
        }
        singles
    }
}

/// The commands that callers have submitted since the last iteration of the event loop.
#[derive(Default)]
pub(super) struct Outbox {
    pub(super) groups: Vec<(GroupBuilder, Replies)>,
    /// The bytes of `groups`, plus those of the proposals that the protocol's thread holds back.
    pub(super) load: usize,
    /// The number of commands in `groups`.
    pub(super) count: usize,
    /// While the protocol's thread waits for the end of a burst: the `count` that wakes it.
    pub(super) awaited: Option<usize>,
    pub(super) is_closed: bool,
}

impl Outbox {
    /// Adds an encoded command to the last group, or begins a new group. Returns `None` if the node
    /// has stopped.
    pub(super) fn push(
        &mut self,
        level: u64,
        id: Option<RequestId>,
        command: &[u8],
    ) -> Result<Option<Ticket>, Error> {
        let bytes = command.len();
        if bytes > PAYLOAD_BYTES_MAX {
            return Err(Error::Refused(Refusal::TooLarge { bytes, limit: PAYLOAD_BYTES_MAX }));
        }
        if self.is_closed {
            return Ok(None);
        }
        if self.load > WAITING_BYTES_MAX {
            return Err(Error::Busy);
        }
        // A group is refused as a whole for its feature level, so levels are not mixed.
        let fits = |group: &GroupBuilder| {
            group.level == level
                && group.count < GROUP_COMMANDS_MAX
                && group.body.len() + bytes <= GROUP_BYTES_MAX
        };
        if !self.groups.last().is_some_and(|(group, _)| fits(group)) {
            self.groups.push((
                GroupBuilder { level, body: Vec::with_capacity(512), ..GroupBuilder::default() },
                Replies::new(),
            ));
        }
        let (group, replies) = self.groups.last_mut().expect("it was just added");
        group.push(id, command);
        self.load += bytes;
        self.count += 1;
        Ok(Some(replies.ticket(group.count as usize - 1)))
    }
}
