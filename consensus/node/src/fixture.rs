//! A node's surroundings for the tests of its parts: everything in a [`View`], as plain fields.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{
    Index, Level, Lineage, LineageHead, Lsn, MemberAttributes, Members, NodeCommand, NodeId,
    PairStatus, Peer, Properties, Role, Time,
};
use synod_protocols::raft::Raft;

use crate::disk_watch::DiskWatch;
use crate::effects::Effects;
use crate::machine_watch::MachineWatch;
use crate::roster::{Context, Roster};
use crate::view::{ReplicaView, View};
use crate::witness::registration::{Registration, WITNESS_KEY};
use crate::{KnownPeers, LinkEvent, NodeStatus, PromisedPosition, Settings};

pub(crate) const A: NodeId = NodeId(1);
pub(crate) const B: NodeId = NodeId(2);
pub(crate) const C: NodeId = NodeId(3);
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(100);
pub(crate) const ELECTION: Duration = Duration::from_secs(1);

pub(crate) fn urls(id: NodeId) -> Vec<String> {
    vec![format!("url {id}")]
}

/// The attributes of a member that has started.
pub(crate) fn attributes(id: NodeId) -> MemberAttributes {
    MemberAttributes { name: format!("m{id}"), client_urls: urls(id), peer_urls: urls(id) }
}

pub(crate) struct Fixture {
    pub(crate) now: Time,
    pub(crate) me: NodeId,
    pub(crate) settings: Settings,
    pub(crate) protocol: Properties,
    pub(crate) roster: Roster,
    pub(crate) status: NodeStatus,
    pub(crate) followers: Vec<Peer>,
    pub(crate) machines: MachineWatch,
    pub(crate) last_index: u64,
    pub(crate) lineage: Lineage,
    pub(crate) is_repairing: bool,

    /// When the only lease ends. Its TTL is 10 s.
    pub(crate) lease_end: Option<Time>,
    table: BTreeMap<u64, MemberAttributes>,
}

impl Fixture {
    /// One of the connected Raft voters A, B and C. A leads term 1.
    pub(crate) fn member(me: NodeId) -> Fixture {
        let now = Time::ZERO + ELECTION;
        let settings = Settings::timed(HEARTBEAT, ELECTION);
        let members = Members::of([A, B, C]);
        let addresses = members.all().map(|id| (id, urls(id))).collect();
        let known = KnownPeers { addresses, ..KnownPeers::default() };
        let mut roster = Roster::new(me, members.clone(), known, &settings, true);
        for peer in members.all().filter(|id| *id != me) {
            roster.on_link(now, peer, LinkEvent::Up(Level::CURRENT));
        }
        roster.set_members(members.clone(), members);
        roster.update(now, Context::default());
        let mut fixture = Fixture {
            now,
            me,
            settings,
            protocol: Properties::of::<Raft>(),
            roster,
            status: NodeStatus::default(),
            followers: Vec::new(),
            machines: MachineWatch::default(),
            last_index: 0,
            lineage: Lineage::default(),
            is_repairing: false,

            lease_end: None,
            table: BTreeMap::new(),
        };
        fixture.elect(A);
        fixture
    }

    /// Begins the next term, under this leader.
    pub(crate) fn elect(&mut self, leader: NodeId) {
        self.status.term += 1;
        self.status.leader = Some(leader);
        self.status.coordinator = Some(leader);
        self.status.role = if leader == self.me { Role::Leader } else { Role::Follower };
    }

    pub(crate) fn wait(&mut self, duration: Duration) {
        self.now = self.now + duration;
    }

    /// Applies a command to the table of members.
    pub(crate) fn apply(&mut self, command: NodeCommand) {
        match command {
            NodeCommand::Publish(id, attributes) => self.table.insert(id.0, attributes),
            NodeCommand::Forget(id) => self.table.remove(&id.0),
            other => panic!("{other:?} does not change the table"),
        };
        self.roster.set_table(self.table.clone().into(), Level::CURRENT);
    }

    /// Calls a part, and returns its result and its effects.
    pub(crate) fn ask<R>(&self, call: impl FnOnce(&View, &mut Effects) -> R) -> (R, Effects) {
        let view = View {
            now: self.now,
            me: self.me,
            settings: &self.settings,
            protocol: &self.protocol,
            roster: &self.roster,
            status: &self.status,
            followers: &self.followers,
            last_index: self.last_index,
            disk: &DiskWatch::default(),
            machines: &self.machines,
            replica: self,
            is_reorganizing: false,
            is_leaving: false,
            has_proposed_attributes: false,
        };
        let mut effects = Effects::new();
        let result = call(&view, &mut effects);
        (result, effects)
    }

    /// Calls a part, and returns its effects.
    pub(crate) fn drive(&self, call: impl FnOnce(&View, &mut Effects)) -> Effects {
        self.ask(call).1
    }
}

impl ReplicaView for Fixture {
    fn applied(&self) -> Index {
        Index(self.status.applied)
    }
    fn has_applied_all(&self) -> bool {
        true
    }
    fn awaits_repair(&self) -> bool {
        false
    }
    fn is_open(&self) -> bool {
        true
    }
    fn is_repairing(&self) -> bool {
        self.is_repairing
    }
    fn log_marks(&self) -> (Lsn, Lsn) {
        (Lsn::ZERO, Lsn::ZERO)
    }
    fn read_wait(&self, _: Time) -> Duration {
        Duration::ZERO
    }
    fn may_lose_decisions(&self) -> bool {
        false
    }
    fn decides_alone(&self) -> bool {
        false
    }
    fn uses_leases(&self) -> bool {
        false
    }
    fn has_durable_acknowledgements(&self) -> bool {
        true
    }
    fn pair_status(&self) -> Option<PairStatus> {
        None
    }

    fn is_retiring(&self) -> bool {
        false
    }

    fn registration(&self) -> Option<Registration> {
        Registration::read(self.table.get(&WITNESS_KEY.0)?)
    }

    fn log_end(&self) -> PromisedPosition {
        PromisedPosition { term: self.status.term, index: Index(self.last_index) }
    }
    fn is_leader(&self) -> bool {
        self.status.is_led_by(self.me)
    }
    fn knows_leader(&self) -> bool {
        self.status.leader.is_some()
    }
    fn head(&self) -> Option<LineageHead> {
        self.lineage.head()
    }
    fn contradicts(&self, other: &LineageHead) -> bool {
        self.lineage.contradicts(other)
    }
    fn lacks_mark(&self, number: u64) -> bool {
        !self.lineage.has_mark(number)
    }
    fn lease_deadline(&self) -> Option<Time> {
        self.lease_end
    }
    fn lease_time(&self, now: Time, _: i64) -> Option<(Duration, i64)> {
        Some((self.lease_end?.since(now), 10))
    }
    fn lease_times(&self, _: Time, _: usize) -> Vec<(i64, Duration)> {
        Vec::new()
    }
}
