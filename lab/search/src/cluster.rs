//! The state of the searched cluster, and its small steps.
//!
//! Each small step does what one command of a script does (see `synod_sim::script`), and can write
//! that command down. So replaying a schedule with a script attached produces the counter-example.

use std::cell::RefCell;
use std::fmt::{self, Write as _};
use std::hash::{Hash as _, Hasher as _};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::{
    Change, Command, CommandId, Config, Grant, Hint, Index, Input, Lsn, Members, NodeId, ReadId,
    Status, Time,
};

use crate::bounds::Bounds;
use crate::fingerprint::{ELECTION_TIMEOUT, Fingerprint};
use crate::member::Member;
use crate::oracle::Oracle;
use crate::protocol::Searchable;

/// The timing of every search. Without jitter, all deadlines are multiples of the heartbeat, so
/// that few different times occur. Without a margin for drift, a lease lasts as long as it safely
/// can.
const TIMING: &str = "election_timeout=1s election_jitter=0s heartbeat=500ms clock_drift_max=0s disk_stuck_after=3600s";

/// The round trips that a leader gets to bring a follower up to date. The longest log of a search
/// has about ten entries, so only a protocol that sends messages for ever reaches this limit.
pub(crate) const EXCHANGES_MAX: usize = 100;

/// A cluster between two steps. A copy shares the members with the original until it changes them.
#[derive(Clone)]
pub(crate) struct Cluster<P: Searchable> {
    /// The members and the spare node, starting with `n1`.
    nodes: Vec<ClusterMember<P>>,
    /// The messages in flight, oldest first. On each link they arrive in that order.
    in_flight: Vec<Rc<Packet<P>>>,
    /// The messages that were set aside.
    delayed: Vec<Rc<Packet<P>>>,
    now: Time,
    pub(crate) oracle: Oracle<P>,
    /// The number of messages, writes and reads so far. They only provide names, and are not in the
    /// fingerprint.
    sent: u64,
    writes: u8,
    reads: u64,
    /// The commands so far, if this schedule is being written down.
    script: Option<Rc<RefCell<String>>>,
}

/// A member's state, which copies of the cluster share, and its progress in applying the log.
#[derive(Clone)]
struct ClusterMember<P: Searchable> {
    member: Rc<Member<P>>,
    /// The last position that the member has applied since it started.
    applied: Index,
}

struct Packet<P: Searchable> {
    from: NodeId,
    to: NodeId,
    message: P::Message,
    /// Its place among all messages of the schedule, by which a script can name it.
    number: u64,
}

/// The direction of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Link {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
}

impl Link {
    pub(crate) fn reversed(self) -> Link {
        Link { from: self.to, to: self.from }
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} -> {:?}", self.from, self.to)
    }
}

impl<P: Searchable> Packet<P> {
    fn link(&self) -> Link {
        Link { from: self.from, to: self.to }
    }
}

/// Starting and inspecting a cluster.
impl<P: Searchable> Cluster<P> {
    /// Starts a cluster without a leader. If there is a `script`, every step appends its command to
    /// it.
    ///
    /// # Panics
    /// If the protocol has no such option, or no such mutant.
    pub(crate) fn new(
        bounds: &Bounds,
        mutant: Option<&str>,
        script: Option<Rc<RefCell<String>>>,
    ) -> Cluster<P> {
        let mut settings = vec![TIMING.to_owned()];
        if !bounds.options.is_empty() {
            settings.push(bounds.options.to_owned());
        }
        if let Some(mutant) = mutant {
            settings.push(format!("mutant={mutant}"));
        }
        let settings = settings.join(" ");
        let mut options = P::Options::default();
        for setting in settings.split(' ') {
            let (name, value) =
                setting.split_once('=').expect("an option is written as name=value");
            assert!(
                P::set_option(&mut options, name, value),
                "{} has no option {setting}",
                P::NAME
            );
        }

        let mut cluster = Cluster {
            nodes: Vec::new(),
            in_flight: Vec::new(),
            delayed: Vec::new(),
            now: Time::ZERO,
            oracle: Oracle::new(),
            sent: 0,
            writes: 0,
            reads: 0,
            script,
        };
        cluster.write_down(format_args!("cluster {} {settings}", bounds.voters));
        let founders = Members::of((1..=bounds.voters).map(NodeId));
        for id in founders.all() {
            cluster.start(Config {
                id,
                members: founders.clone(),
                seed: 1,
                options: options.clone(),
            });
        }
        if bounds.has_spare {
            let id = NodeId(bounds.voters + 1);
            cluster.write_down(format_args!("add {id:?}"));
            cluster.start(Config { id, members: Members::default(), seed: 1, options });
        }
        cluster
    }

    fn start(&mut self, config: Config<P::Options>) {
        let id = config.id;
        let member = Rc::new(Member::new(config, self.now));
        self.nodes.push(ClusterMember { member, applied: Index::ZERO });
        self.finish_input(id);
    }

    /// The IDs of all nodes, whether they are members at present or not.
    pub(crate) fn ids(&self) -> impl Iterator<Item = NodeId> + use<P> {
        (1..=self.nodes.len() as u64).map(NodeId)
    }

    pub(crate) fn member(&self, id: NodeId) -> &Member<P> {
        &self.nodes[id.0 as usize - 1].member
    }

    pub(crate) fn status(&self, id: NodeId) -> Status {
        self.member(id).replica().status()
    }

    /// The number of messages in flight on `link`.
    pub(crate) fn count(&self, link: Link) -> usize {
        self.in_flight.iter().filter(|packet| packet.link() == link).count()
    }

    /// The links with a message in flight.
    pub(crate) fn busy_links(&self) -> Vec<Link> {
        let mut links: Vec<Link> = self.in_flight.iter().map(|packet| packet.link()).collect();
        links.sort_unstable();
        links.dedup();
        links
    }

    /// The link of each delayed message.
    pub(crate) fn delayed_links(&self) -> Vec<Link> {
        self.delayed.iter().map(|packet| packet.link()).collect()
    }

    /// Returns the fingerprint of everything that can influence the rest of the schedule.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut hasher = Fingerprint::new(self.now, Lsn::ZERO);
        for node in &self.nodes {
            node.member.fingerprint(self.now).hash(&mut hasher);
            node.member.is_stalled.hash(&mut hasher);
        }
        // Only the order on each link matters. The sort is stable, so it keeps that order.
        let mut in_flight: Vec<&Rc<Packet<P>>> = self.in_flight.iter().collect();
        in_flight.sort_by_key(|packet| packet.link());
        in_flight.len().hash(&mut hasher);
        for packet in in_flight.into_iter().chain(&self.delayed) {
            (packet.from, packet.to, &packet.message).hash(&mut hasher);
        }
        self.oracle.hash_state(&mut hasher);
        hasher.finish()
    }

    /// Appends a line to the script, if there is one. A script ends with the command that violates
    /// a property.
    pub(crate) fn write_down(&self, line: fmt::Arguments<'_>) {
        if let Some(script) = &self.script
            && self.oracle.violation.is_none()
        {
            writeln!(script.borrow_mut(), "{line}").expect("a string takes any text");
        }
    }
}

/// The small steps of clients and operators.
impl<P: Searchable> Cluster<P> {
    /// Submits a new write. The writes of a schedule are named `a`, `b` and so on.
    pub(crate) fn write(&mut self, id: NodeId) {
        let name = b'a' + self.writes;

        self.write_down(format_args!("submit {id:?} {}", char::from(name)));
        self.propose(id, vec![name].into());
    }

    pub(crate) fn propose(&mut self, id: NodeId, payload: Bytes) {
        self.writes += 1;
        let command_id = CommandId { origin: id, number: u64::from(self.writes) };
        let command = Command { id: command_id, payload };
        self.input(id, Input::Propose(Arc::from([command])));
    }

    pub(crate) fn read(&mut self, id: NodeId) {
        self.write_down(format_args!("read {id:?}"));
        self.reads += 1;
        self.oracle.on_read(id, ReadId(self.reads));
        self.input(id, Input::Read(ReadId(self.reads)));
    }

    /// Gives or takes the grant of a witness. Scripts have no command for that.
    pub(crate) fn set_grant(&mut self, id: NodeId, grant: Grant) {
        let now = self.now;
        self.member_mut(id).set_grant(now, grant);
        self.finish_input(id);
    }

    pub(crate) fn transfer(&mut self, id: NodeId, successor: NodeId) {
        self.write_down(format_args!("transfer {id:?} {successor:?}"));
        self.input(id, Input::Transfer(successor));
    }

    pub(crate) fn reconfigure(&mut self, id: NodeId, changes: Vec<Change>) {
        let in_script = |change: &Change| match change {
            Change::AddLearner(node) => format!(" add-learner={node:?}"),
            Change::AddVoter(node) => format!(" add-voter={node:?}"),
            Change::Remove(node) => format!(" remove={node:?}"),
        };
        let words: String = changes.iter().map(in_script).collect();
        self.write_down(format_args!("reconfigure {id:?}{words}"));
        self.input(id, Input::Reconfigure(changes));
    }
}

/// The small steps of the network.
impl<P: Searchable> Cluster<P> {
    /// Delivers the oldest message on `link`.
    pub(crate) fn deliver(&mut self, link: Link) {
        self.write_down(format_args!("deliver {link} max=1"));
        let packet = self.take_oldest(link);
        self.receive(&packet);
    }

    /// Delivers the messages on `link`, but not the replies.
    pub(crate) fn deliver_all(&mut self, link: Link) {
        while self.count(link) > 0 {
            self.deliver(link);
        }
    }

    /// Delivers the messages on `link`, their replies, and so on.
    pub(crate) fn exchange_until_quiet(&mut self, link: Link) {
        for _ in 0..EXCHANGES_MAX {
            if self.count(link) == 0 || self.oracle.violation.is_some() {
                return;
            }
            self.deliver_all(link);
            self.deliver_all(link.reversed());
        }
        panic!("the messages on the link {link} never stop");
    }

    /// Loses all messages on `link`.
    pub(crate) fn lose(&mut self, link: Link) {
        if self.count(link) > 0 {
            self.write_down(format_args!("drop {link}"));
            self.in_flight.retain(|packet| packet.link() != link);
        }
    }

    pub(crate) fn lose_all(&mut self) {
        if !self.in_flight.is_empty() {
            self.write_down(format_args!("drop"));
            self.in_flight.clear();
        }
    }

    /// Sets the oldest message on `link` aside.
    pub(crate) fn delay(&mut self, link: Link) {
        self.write_down(format_args!("delay {link} max=1 3600s"));
        let packet = self.take_oldest(link);
        self.delayed.push(packet);
    }

    /// Delivers the message at this place among the delayed ones.
    pub(crate) fn deliver_delayed(&mut self, place: usize) {
        let packet = self.delayed.remove(place);
        self.write_down(format_args!("deliver #{}", packet.number));
        self.receive(&packet);
    }

    fn take_oldest(&mut self, link: Link) -> Rc<Packet<P>> {
        let place = self.in_flight.iter().position(|packet| packet.link() == link);
        self.in_flight.remove(place.expect("a message is in flight on the link"))
    }

    fn receive(&mut self, packet: &Packet<P>) {
        self.input(
            packet.to,
            Input::Message { from: packet.from, message: packet.message.clone() },
        );
    }
}

/// The small steps of clocks and failure detectors.
impl<P: Searchable> Cluster<P> {
    /// Lets time pass until the member's deadline, which only that member notices. Returns false if
    /// it has none.
    pub(crate) fn time_out(&mut self, id: NodeId) -> bool {
        let Some(deadline) = self.member(id).replica().deadline() else { return false };
        self.write_down(format_args!("timeout {id:?}"));
        self.now = self.now.max(deadline);
        self.input(id, Input::Timeout);
        true
    }

    /// Lets an election timeout pass while no member runs.
    pub(crate) fn lapse(&mut self) {
        for id in self.ids() {
            self.write_down(format_args!("pause {id:?}"));
        }
        self.write_down(format_args!("tick {ELECTION_TIMEOUT:?}"));
        for id in self.ids() {
            self.write_down(format_args!("resume {id:?}"));
        }
        self.now = self.now + ELECTION_TIMEOUT;
    }

    /// Tells a member that its leader is gone, which may be false. Returns false if it follows no
    /// leader.
    pub(crate) fn suspect_leader(&mut self, id: NodeId) -> bool {
        let Status { leader: Some(leader), term, .. } = self.status(id) else { return false };
        if leader == id {
            return false;
        }
        self.write_down(format_args!("suspect {id:?}"));
        let now = self.now;
        self.member_mut(id).step(now, Input::Hint(Hint::Unreachable(leader)));
        self.input(id, Input::Hint(Hint::LeaderLost { leader, term }));
        true
    }

    /// Tells a member that it is its turn to replace the suspected leader.
    pub(crate) fn campaign(&mut self, id: NodeId) {
        self.write_down(format_args!("campaign {id:?}"));
        let term = self.status(id).term;
        self.input(id, Input::Hint(Hint::Campaign { term }));
    }
}

/// The small steps of disks and processes.
impl<P: Searchable> Cluster<P> {
    pub(crate) fn stall_disk(&mut self, id: NodeId) {
        self.member_mut(id).is_stalled = true;
    }

    pub(crate) fn resume_disk(&mut self, id: NodeId) {
        self.member_mut(id).is_stalled = false;
        self.sync(id);
    }

    /// Crashes a member, which loses its memory and its unsynced records, and starts it again.
    pub(crate) fn restart(&mut self, id: NodeId) {
        self.write_down(format_args!("restart {id:?}"));
        self.oracle.on_crash(id);
        let member = Rc::new(self.member(id).restarted(self.now));
        self.nodes[id.0 as usize - 1] = ClusterMember { member, applied: Index::ZERO };
        self.finish_input(id);
    }

    fn member_mut(&mut self, id: NodeId) -> &mut Member<P> {
        Rc::make_mut(&mut self.nodes[id.0 as usize - 1].member)
    }

    fn input(&mut self, id: NodeId, input: Input<P::Message>) {
        let now = self.now;
        self.member_mut(id).step(now, input);
        self.finish_input(id);
    }

    fn finish_input(&mut self, id: NodeId) {
        self.flush(id);
        self.sync(id);
    }

    /// Completes the member's writes, and the writes that follow from them, unless its disk is
    /// stalled.
    fn sync(&mut self, id: NodeId) {
        while self.member(id).has_unsynced_records() && !self.member(id).is_stalled {
            self.write_down(format_args!("sync {id:?}"));
            let now = self.now;
            self.member_mut(id).sync(now);
            self.flush(id);
        }
    }

    /// Sends the member's messages, and shows the oracle what the member did.
    fn flush(&mut self, id: NodeId) {
        let now = self.now;
        let effects = self.member_mut(id).flush(now);
        for (to, message) in effects.messages {
            self.sent += 1;
            self.in_flight.push(Rc::new(Packet { from: id, to, message, number: self.sent }));
        }

        let node = &mut self.nodes[id.0 as usize - 1];
        if node.member.is_leader() {
            self.oracle.on_leader(id, node.member.term());
        }
        for delivery in effects.deliveries {
            node.applied = self.oracle.on_delivery(id, node.applied, delivery);
        }
        for answer in &effects.answers {
            self.oracle.on_answer(id, answer);
        }
        self.oracle.serve_reads(id, node.applied);
    }
}
