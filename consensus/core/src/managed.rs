//! What a node needs of a replicated state, beyond applying commands: a table of the members, and
//! optionally leases.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::space::{Room, SpaceAlarm, SpaceStatus};
use crate::{Lineage, NodeId, Time, Vector};

/// A replicated state that a node can manage.
pub trait Managed {
    /// The members' attributes, by node ID.
    fn member_table(&self) -> &BTreeMap<u64, MemberAttributes>;

    /// [`Managed::member_table`] as a shared value. The node looks for changes at every flush,
    /// which costs nothing if it gets the same allocation again.
    fn shared_member_table(&self) -> Arc<BTreeMap<u64, MemberAttributes>> {
        Arc::new(self.member_table().clone())
    }

    /// Encodes a command of the node itself as a payload that this state machine can apply.
    fn encode(command: NodeCommand) -> Bytes;

    /// The identity and the digest of the state's history. A state that returns `None` never gets a
    /// [`NodeCommand::Mark`].
    fn lineage(&self) -> Option<&Lineage> {
        None
    }

    /// The highest level of a command that has changed this state.
    fn level_in_use(&self) -> Level {
        Level::UNANNOUNCED
    }

    /// The level that the command with this payload needs.
    fn level_needed(_payload: &[u8]) -> Level {
        Level::UNANNOUNCED
    }

    /// The commands that delete what else the state holds about a removed member.
    fn cleanup_after(&self, _removed: NodeId) -> Vec<Bytes> {
        Vec::new()
    }

    /// Called after each flush, for at most `budget` units of work that is not replicated. Returns
    /// whether more is left.
    fn background_work(&mut self, _now: Time, _budget: usize) -> bool {
        false
    }

    /// The free space on the volume of the state's own files, as last measured. Called with each
    /// flush.
    fn space(&self) -> SpaceStatus {
        SpaceStatus::default()
    }

    /// Whether a client's command may be proposed with this much room left. Commands that free
    /// space must always fit, or a full volume could never be emptied.
    fn fits(_payload: &Bytes, _room: Room) -> bool {
        true
    }

    /// The command that sets a member's space alarm to the wanted state. `None` if the alarm is in
    /// that state already, or if this state machine has no alarms.
    fn space_alarm_command(&self, _member: NodeId, _wanted: SpaceAlarm) -> Option<Bytes> {
        None
    }

    /// The vector clock of everything applied, for protocols without a total order.
    fn applied_vector(&self) -> Option<&Vector> {
        None
    }

    /// The expiry of leases, if the state has any.
    fn lease_keeper(&mut self) -> Option<&mut dyn LeaseKeeper> {
        None
    }
}

/// A command that a node proposes by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeCommand {
    /// Changes nothing.
    Noop,
    /// Stores a member's attributes.
    Publish(NodeId, MemberAttributes),
    /// Deletes a member's attributes.
    Forget(NodeId),
    /// Adds a mark with this random number to the [`Lineage`].
    Mark(u64),
}

/// The timers of leases. Only the leader's clock decides when a lease expires. A follower keeps a
/// *bound* for each lease: the latest time at which it may end. Timers are not replicated.
pub trait LeaseKeeper {
    /// Whether this replica decides when leases expire.
    fn is_leading(&self) -> bool;
    /// Makes this replica decide when leases expire. Each lease ends no earlier than `extension`
    /// after its bound, or after `now` if the bound has passed.
    fn promote(&mut self, now: Time, extension: Duration);
    /// Stops this replica from deciding when leases expire.
    fn demote(&mut self);
    /// Raises all bounds, because any lease may have been renewed until `now` without this
    /// replica's knowledge.
    fn assume_renewed(&mut self, now: Time);
    /// Raises the bound of a lease that the leader has renewed at or before `now`.
    fn note_renewed(&mut self, lease: i64, now: Time);
    /// As leader, the IDs and remaining times of at most `count_max` leases.
    fn times_left(&self, now: Time, count_max: usize) -> Vec<(i64, Duration)>;
    /// Notes that the leader lets this lease expire by `end`, unless it is renewed.
    fn note_end(&mut self, lease: i64, end: Time);
    /// Renews a lease here; `None` if it has expired or does not exist.
    fn renew(&mut self, lease: i64, now: Time) -> Option<Renewal>;
    /// The command that shows every replica that these leases were renewed.
    fn renewal_command(&self, leases: &[i64]) -> Bytes;
    /// The remaining time of a lease, and its TTL in seconds; `None` if it does not exist.
    fn time_left(&self, lease: i64, now: Time) -> Option<(Duration, i64)>;
    /// The commands that revoke expired leases or checkpoint remaining times, for at most
    /// `count_max` leases. A revocation comes with the ID of its lease.
    fn due_commands(&mut self, now: Time, count_max: usize) -> Vec<(Option<i64>, Bytes)>;
    /// When the next command is due.
    fn deadline(&self) -> Option<Time>;
}

/// A renewed lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// The lease's TTL in seconds.
    pub ttl: i64,
    /// Whether the log may hold a shorter remaining time, which the renewal command resets.
    pub has_checkpoint: bool,
}

/// A feature level: what a release understands. Each level includes the lower ones.
///
/// Members announce their level when they connect, and a peer below [`Level::FLOOR`] is refused. A
/// command is proposed only when all members know its level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(pub u64);

impl Level {
    /// The commands that every member knows; also the level of a peer that announces none.
    pub const UNANNOUNCED: Level = Level(0);
    /// Users and roles.
    pub const USERS: Level = Level(1);
    /// The identity and the digest of a history.
    pub const HISTORIES: Level = Level(3);
    /// Quotas by key prefix.
    pub const QUOTAS: Level = Level(4);
    /// The library's commands in groups, with the names of their fields.
    pub const NAMED: Level = Level(5);
    /// The lowest level of a peer. Data of lower levels still opens.
    pub const FLOOR: Level = Level(7);
    /// This release.
    pub const CURRENT: Level = Level(7);
}

/// The attributes that a member publishes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberAttributes {
    /// The name that the operator has given the member.
    pub name: String,
    /// The URLs at which the member serves clients; empty until its first start.
    pub client_urls: Vec<String>,
    /// The URLs at which other members dial the member.
    pub peer_urls: Vec<String>,
}

impl MemberAttributes {
    /// Whether the member has run: it publishes its client URLs at its first start.
    #[must_use]
    pub fn has_started(&self) -> bool {
        !self.client_urls.is_empty()
    }

    /// Whether these attributes mark a removed member. The mark is the absence of URLs, because
    /// every release can store that.
    #[must_use]
    pub fn is_tombstone(&self) -> bool {
        self.peer_urls.is_empty() && self.client_urls.is_empty()
    }
}
