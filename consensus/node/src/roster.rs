//! The members and their addresses, and which peers are admitted.
//!
//! A member's log may be too old to name the present members, who alone can bring it up to date. So
//! every peer of the same cluster is admitted, at the address that it gives, unless it is known to
//! be removed. A removed member has a tombstone in the store, which survives restarts and travels
//! with snapshots.
//!
//! An admitted peer that the configuration does not name is a *guest*. A peer of an older release
//! is *barred*, and gets no connection, if it could be sent a command that it does not know.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use synod_core::link::{Greeting, LinkEvent, Rejection};
use synod_core::{Level, MemberAttributes, Members, NodeId, Time, mutant};

use crate::mutants::Mutant;
use crate::witness::registration::WITNESS_KEY;
use crate::{Quorum, Settings};

/// Peers that this member's configuration does not name; further ones are refused.
const GUESTS_MAX: usize = 64;
/// A guest is forgotten when it has not responded for this many times [`Settings::steady_after`].
const GUEST_STEADIES: u32 = 12;
/// A link counts as down when its peer has not responded for this many times
/// [`Settings::steady_after`].
const LINK_STEADIES: u32 = 3;

/// What a member remembers of the others between runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownPeers {
    /// The peer URLs of each peer, and of the member itself.
    pub addresses: BTreeMap<NodeId, Vec<String>>,
    /// The feature level that each peer has announced. A member with a witness has one more entry,
    /// under a key that no member has, with a number above all levels.
    pub levels: BTreeMap<NodeId, Level>,
}

/// An open connection.
#[derive(Clone, Copy, Debug)]
struct Link {
    /// When the uninterrupted contact began.
    since: Time,
    /// When the peer last responded.
    heard: Time,
    /// The round trip of the last ping; zero before the first answer.
    round_trip: Duration,
}

/// What a node knows of the members.
pub(crate) struct Roster {
    me: NodeId,
    /// What this member's release understands.
    level: Level,
    steady_after: Duration,
    /// False under a protocol whose members never change.
    admits_guests: bool,
    /// The configuration with which the cluster began.
    founders: Members,
    in_force: Members,
    latest: Members,
    /// The store's table of members, as of the last status.
    table: Arc<BTreeMap<u64, MemberAttributes>>,
    /// Whether `table` may be older than `known`, because the node is still replaying the log.
    is_replaying: bool,
    /// The highest level of a command that has changed the state.
    level_in_use: Level,
    /// The members of every configuration that was in force during this run.
    former: BTreeSet<NodeId>,
    /// The peers that the host dials, and stores for the next start.
    known: KnownPeers,
    /// See [`Settings::moved`].
    moved: BTreeMap<NodeId, Vec<String>>,
    /// When each peer outside the configuration was last heard of.
    guests: BTreeMap<NodeId, Time>,
    links: BTreeMap<NodeId, Link>,
    /// The levels announced during this run, also by barred peers.
    announced: BTreeMap<NodeId, Level>,
    barred: BTreeSet<NodeId>,
    /// Whether `known` and `barred` must be derived again.
    is_dirty: bool,
    /// Whether the host has the present `known` and `barred`.
    is_host_current: bool,
}

/// The facts about a node that decide who is barred or forgotten.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Context {
    /// Whether the node has been up to date at some time in this run.
    pub(crate) has_caught_up: bool,
    /// The node's coordinator, which is the leader if the protocol has one.
    pub(crate) leader: Option<NodeId>,
}

impl Roster {
    pub(crate) fn new(
        me: NodeId,
        founders: Members,
        known: KnownPeers,
        settings: &Settings,
        admits_guests: bool,
    ) -> Roster {
        Roster {
            me,
            level: settings.level,
            steady_after: settings.steady_after,
            admits_guests,
            founders,
            in_force: Members::default(),
            latest: Members::default(),
            table: Arc::default(),
            is_replaying: false,
            level_in_use: Level::UNANNOUNCED,
            former: BTreeSet::new(),
            known,
            moved: settings.moved.clone(),
            guests: BTreeMap::new(),
            links: BTreeMap::new(),
            announced: BTreeMap::new(),
            barred: BTreeSet::new(),
            is_dirty: true,
            is_host_current: false,
        }
    }

    /// The configuration that is decided and in use.
    pub(crate) fn in_force(&self) -> &Members {
        &self.in_force
    }

    /// The newest configuration, which may not be decided yet.
    pub(crate) fn latest(&self) -> &Members {
        &self.latest
    }

    /// Whether a change of the configuration is in progress.
    pub(crate) fn is_changing(&self) -> bool {
        self.latest.is_joint() || self.latest != self.in_force
    }

    /// Whether the cluster began with this member as its only voter.
    pub(crate) fn is_only_founder(&self) -> bool {
        self.founders.is_only_voter(self.me)
    }

    /// Whether the configuration in force or the newest configuration has this member.
    pub(crate) fn is_member(&self, id: NodeId) -> bool {
        self.latest.contains(id) || self.in_force.contains(id)
    }

    /// What the store holds of a member, a member that is being added, or a removed one.
    pub(crate) fn attributes(&self, id: NodeId) -> Option<&MemberAttributes> {
        self.table.get(&id.0)
    }

    /// All entries of the store's table, which also has tombstones and vacancies.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &MemberAttributes> {
        self.table.values()
    }

    /// Whether the member `id` has published its client URLs, which it does at its first start.
    pub(crate) fn has_started(&self, id: NodeId) -> bool {
        self.attributes(id).is_some_and(MemberAttributes::has_started)
    }

    /// A member's peer URLs: from the operator if it has moved, else from the store, else those
    /// that this member has known before.
    pub(crate) fn addresses(&self, id: NodeId) -> &[String] {
        let stored =
            self.attributes(id).map(|stored| &stored.peer_urls).filter(|urls| !urls.is_empty());
        let known = self.known.addresses.get(&id);
        // A replay passes through the former URLs of the members, such as those from before TLS.
        let newest = if self.is_replaying { known.or(stored) } else { stored.or(known) };
        self.moved.get(&id).or(newest).map_or(&[], Vec::as_slice)
    }

    /// Whether the member `id` has a tombstone, so that it may stop.
    pub(crate) fn is_removed(&self, id: NodeId) -> bool {
        mutant!(ForgetsRemovedMembers => if !self.former.contains(&id) { return false });
        !self.is_member(id) && self.has_tombstone(id)
    }

    fn has_tombstone(&self, id: NodeId) -> bool {
        self.attributes(id).is_some_and(MemberAttributes::is_tombstone)
    }

    /// Whether the table shows that `id` has started or was removed. An address alone may be left
    /// from an addition that failed.
    fn has_started_or_tombstone(&self, id: NodeId) -> bool {
        self.attributes(id).is_some_and(|stored| stored.has_started() || stored.is_tombstone())
    }

    /// Whether `id` was a member once, and is not a member now.
    pub(crate) fn has_left(&self, id: NodeId) -> bool {
        let was_member = self.former.contains(&id)
            || self.founders.contains(id)
            || self.has_started_or_tombstone(id);
        was_member && !self.is_member(id)
    }

    /// The members that have left, and have no tombstone yet.
    pub(crate) fn lacking_tombstones(&self) -> BTreeSet<NodeId> {
        let stored =
            self.table.iter().filter(|(_, entry)| !entry.is_tombstone()).map(|(id, _)| NodeId(*id));
        let all =
            stored.chain(self.former.iter().copied()).chain(self.founders.voters.iter().copied());
        all.filter(|id| self.has_left(*id) && !self.has_tombstone(*id)).collect()
    }

    /// Whether this member has the address of `id`, and so dials it unless it is barred.
    pub(crate) fn is_known(&self, id: NodeId) -> bool {
        self.known.addresses.contains_key(&id)
    }

    /// Whether this peer is disconnected because of its release.
    pub(crate) fn bars(&self, id: NodeId) -> bool {
        self.barred.contains(&id)
    }

    /// All IDs with a known address, including guests and this member itself.
    pub(crate) fn known_peers(&self) -> impl Iterator<Item = NodeId> {
        self.known.addresses.keys().copied()
    }

    /// The feature level that a peer has announced, in this run or before; `None` if it is unknown.
    pub(crate) fn level_of(&self, id: NodeId) -> Option<Level> {
        self.known.levels.get(&id).copied()
    }

    /// Whether this peer has ever been connected, in this run or before.
    pub(crate) fn has_met(&self, id: NodeId) -> bool {
        self.known.levels.contains_key(&id)
    }

    /// This member's *consent* to a witness: a random number that a registration must repeat.
    ///
    /// It is stored among the peers' levels, where a program without witnesses erases it. Such a
    /// program may change the voters, so a registration from before must not be used afterwards.
    pub(crate) fn consent(&self) -> Option<u64> {
        self.level_of(WITNESS_KEY).map(|stored| stored.0)
    }

    pub(crate) fn store_consent(&mut self, random: u64) {
        // The high bit keeps the entry from looking like a peer's level.
        self.known.levels.insert(WITNESS_KEY, Level(random | 1 << 63));
        self.is_dirty = true;
        self.is_host_current = false;
    }

    /// A member that may not know commands of this level, if there is one.
    pub(crate) fn member_below(&self, needed: Level) -> Option<NodeId> {
        if self.level < needed {
            return Some(self.me);
        }
        // `is_barred` disconnects every peer below the level in use, so none can get the command.
        if self.level_in_use >= needed {
            return None;
        }
        let may_be_below = |id: NodeId| match self.level_of(id) {
            Some(level) => level < needed,
            // A member that has yet to join will know the level, or it will be barred.
            None => !self.is_joining(id),
        };
        let mut members = self.latest.all().chain(self.in_force.all());
        members.find(|id| *id != self.me && may_be_below(*id))
    }

    /// Whether all members know this level, and none is barred. A barred member may only seem not
    /// to have started: the publication of its attributes may be in flight.
    pub(crate) fn is_upgraded_to(&self, level: Level) -> bool {
        self.member_below(level).is_none() && !self.barred.iter().any(|id| self.is_member(*id))
    }

    /// A barred member that does not know this level. A peer that lags may not bar that member yet,
    /// and may send it the first command of the level, which would stop it.
    pub(crate) fn barred_below(&self, needed: Level) -> Option<NodeId> {
        mutant!(GateIgnoresBarred => return None);
        let is_below = |id: &NodeId| {
            self.is_member(*id) && self.announced.get(id).is_some_and(|level| *level < needed)
        };
        self.barred.iter().copied().find(is_below)
    }

    /// Whether a member has not started yet, although the cluster has.
    fn is_joining(&self, id: NodeId) -> bool {
        if !self.founders.contains(id) {
            return self.attributes(id).is_some_and(|stored| !stored.has_started());
        }
        // A founder that never starts must not keep the others from using a new level.
        let has_run = |id| self.has_started_or_tombstone(id);
        !has_run(id) && Quorum::majority_among(&self.founders.voters).is_met_by(has_run)
    }

    /// Whether a peer that has announced this level must be disconnected.
    fn is_barred(&self, id: NodeId, announced: Level, context: Context) -> bool {
        mutant!(IgnoresOlderMembers => return false);
        if announced < self.level_in_use {
            return true;
        }
        // `member_below` does not wait for joining members, so they must not be older. But to a
        // member that is catching up, any peer may seem to be joining, even the leader.
        context.has_caught_up
            && context.leader != Some(id)
            && announced < self.level
            && self.is_joining(id)
    }

    /// Decides whether a peer may connect, and notes its address and level. The caller must call
    /// `update` afterwards, also after a refusal.
    pub(crate) fn admit(
        &mut self,
        now: Time,
        greeting: Greeting,
        context: Context,
    ) -> Result<(), Rejection> {
        let Greeting { from, addresses, level, .. } = greeting;
        if self.is_removed(from) {
            return Err(Rejection::Removed(from));
        }
        let is_named = self.is_member(from) || self.attributes(from).is_some();
        let is_known = self.known.addresses.contains_key(&from);
        let has_room = self.admits_guests && self.guests.len() < GUESTS_MAX;
        mutant!(RefusesUnknownPeers => let has_room = false);
        if !is_known {
            let has_place = is_named || has_room;
            if !has_place || addresses.is_empty() {
                return Err(Rejection::Unknown(from));
            }
            self.known.addresses.insert(from, most_secure(addresses));
            self.is_host_current = false;
        }
        if let Some(heard) = self.guests.get_mut(&from) {
            *heard = now;
        }
        self.announced.insert(from, level);
        self.is_dirty = true;
        if self.is_barred(from, level, context) { Err(Rejection::Older(from)) } else { Ok(()) }
    }

    /// Tracks since when a peer is connected, and when it last responded.
    pub(crate) fn on_link(&mut self, now: Time, peer: NodeId, event: LinkEvent) {
        match event {
            LinkEvent::Up(level) => {
                self.links
                    .insert(peer, Link { since: now, heard: now, round_trip: Duration::ZERO });
                let previous = self.announced.insert(peer, level);
                self.is_dirty |= previous != Some(level);
            }
            LinkEvent::Answered => {
                // An answer after a long silence begins a new period of contact.
                let steady =
                    self.links.get(&peer).filter(|link| now.since(link.heard) <= self.steady_after);
                let since = steady.map_or(now, |link| link.since);
                self.links
                    .insert(peer, Link { since, heard: now, round_trip: self.round_trip(peer) });
            }
            LinkEvent::Down
            | LinkEvent::Gone
            | LinkEvent::Removed
            | LinkEvent::Duplicate
            | LinkEvent::Superseded => {
                self.links.remove(&peer);
            }
        }
    }

    pub(crate) fn set_round_trip(&mut self, peer: NodeId, round_trip: Duration) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.round_trip = round_trip;
        }
    }

    /// The round trip to the member `id`; zero if there is no connection.
    pub(crate) fn round_trip(&self, id: NodeId) -> Duration {
        self.links.get(&id).map_or(Duration::ZERO, |link| link.round_trip)
    }

    /// Whether this member can send to the member `id`. It always can to itself.
    pub(crate) fn is_connected(&self, now: Time, id: NodeId) -> bool {
        id == self.me
            || self
                .links
                .get(&id)
                .is_some_and(|link| now.since(link.heard) <= self.steady_after * LINK_STEADIES)
    }

    /// How long a member has been connected; `None` if it is not, or does not respond. This member
    /// itself has always been connected: `Duration::MAX`.
    pub(crate) fn connected_for(&self, now: Time, id: NodeId) -> Option<Duration> {
        if id == self.me {
            return Some(Duration::MAX);
        }
        let link = self.links.get(&id).filter(|link| now.since(link.heard) <= self.steady_after)?;
        Some(now.since(link.since))
    }

    pub(crate) fn steady_after(&self) -> Duration {
        self.steady_after
    }

    /// Takes the present configurations; returns whether they have changed.
    pub(crate) fn set_members(&mut self, in_force: Members, latest: Members) -> bool {
        let has_changed = in_force != self.in_force || latest != self.latest;
        if has_changed {
            assert!(
                in_force.is_sound() && latest.is_sound(),
                "voters and learners are distinct: {latest:?}"
            );
            self.former.extend(in_force.all());
            self.in_force = in_force;
            self.latest = latest;
            self.is_dirty = true;
        }
        has_changed
    }

    /// Takes the store's table of members, and the level of its state.
    pub(crate) fn set_table(
        &mut self,
        table: Arc<BTreeMap<u64, MemberAttributes>>,
        level_in_use: Level,
    ) {
        // The table grows with every member that is ever removed, so compare the pointers first.
        let is_same = Arc::ptr_eq(&table, &self.table) || table == self.table;
        self.is_dirty |= !is_same || level_in_use != self.level_in_use;
        self.table = table;
        self.level_in_use = level_in_use;
    }

    /// Takes whether the table may still be older than the addresses that the node started with.
    pub(crate) fn set_replaying(&mut self, is_replaying: bool) {
        self.is_dirty |= is_replaying != self.is_replaying;
        self.is_replaying = is_replaying;
    }

    /// The peers and the barred ones among them, if they have changed since the last call.
    pub(crate) fn update(
        &mut self,
        now: Time,
        context: Context,
    ) -> Option<(&KnownPeers, &BTreeSet<NodeId>)> {
        self.forget_silent_guests(now, context);
        // Whether an older peer is barred also depends on the context, which may change any time.
        let has_older = self.announced.values().any(|level| *level < self.level);
        if !self.is_dirty && !has_older {
            return None;
        }
        self.is_dirty = false;
        let addresses = self.addresses_to_keep();
        self.announced.retain(|id, _| addresses.contains_key(id));
        let is_barred = |(id, level): &(&NodeId, &Level)| self.is_barred(**id, **level, context);
        let barred: BTreeSet<NodeId> =
            self.announced.iter().filter(is_barred).map(|(id, _)| *id).collect();
        let mut levels = self.levels_to_keep(&barred);
        levels.retain(|id, _| addresses.contains_key(id) || *id == WITNESS_KEY);

        let outside = addresses.keys().filter(|id| **id != self.me && !self.is_member(**id));
        self.guests =
            outside.map(|id| (*id, self.guests.get(id).copied().unwrap_or(now))).collect();
        // The host has connections only to peers with an address, and keeps them if that changes.
        self.links.retain(|id, _| {
            addresses.contains_key(id) == self.known.addresses.contains_key(id)
                && !barred.contains(id)
        });
        for id in barred.difference(&self.barred) {
            tracing::error!(peer = %id, "disconnecting a peer whose release is older than the cluster needs: upgrade it");
        }
        assert!(
            addresses.keys().all(|id| *id == self.me || !self.is_removed(*id)),
            "a removed member is no peer"
        );
        let known = KnownPeers { addresses, levels };
        let has_changed = !self.is_host_current || known != self.known || barred != self.barred;
        self.is_host_current = true;
        self.known = known;
        self.barred = barred;
        has_changed.then_some((&self.known, &self.barred))
    }

    /// The addresses of this member, and of all members and guests that are not removed.
    fn addresses_to_keep(&self) -> BTreeMap<NodeId, Vec<String>> {
        let can_be_dialled = |id| !self.is_removed(id) && !self.addresses(id).is_empty();
        let everybody = self.known_peers().chain(self.latest.all()).chain(self.in_force.all());
        let kept = everybody.filter(|id| *id == self.me || can_be_dialled(*id));
        kept.map(|id| (id, self.addresses(id).to_vec())).collect()
    }

    /// The levels that the peers have announced, in this run or before.
    fn levels_to_keep(&self, barred: &BTreeSet<NodeId>) -> BTreeMap<NodeId, Level> {
        let mut levels = self.known.levels.clone();
        // A barred peer keeps its earlier level.
        levels.extend(self.announced.iter().filter(|(id, _)| !barred.contains(id)));
        // A joining member that is barred must not count in `member_below`.
        levels.retain(|id, _| !(barred.contains(id) && self.is_joining(*id)));
        levels
    }

    /// Stops dialling guests that do not respond. A member that has not caught up, or has no
    /// leader, keeps them: they may be its only way to the cluster.
    fn forget_silent_guests(&mut self, now: Time, context: Context) {
        let silence_max = self.steady_after * GUEST_STEADIES;
        for (id, heard) in &mut self.guests {
            *heard = self.links.get(id).map_or(*heard, |link| link.heard.max(*heard));
            let is_needed = !context.has_caught_up
                || !self.latest.contains(self.me)
                || context.leader.is_none();
            if now.since(*heard) > silence_max && !is_needed {
                self.known.addresses.remove(id);
                self.is_dirty = true;
                self.is_host_current = false;
            }
        }
    }
}

/// The URLs with TLS, or all URLs if none has it. A peer also greets with the URLs of its flags,
/// which may be from before its move to TLS.
fn most_secure(mut urls: Vec<String>) -> Vec<String> {
    let has_tls = |url: &String| url.starts_with("https://") || url.starts_with("unixs://");
    if urls.iter().any(has_tls) {
        urls.retain(has_tls);
    }
    urls
}

#[cfg(test)]
mod tests {
    use super::*;

    const CURRENT: Context = Context { has_caught_up: true, leader: Some(NodeId(1)) };

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    /// Member 1 of the founders 1 and 2.
    fn roster() -> Roster {
        let (founders, settings) =
            (Members::of([1, 2].map(NodeId)), Settings::timed(Duration::ZERO, Duration::ZERO));
        let addresses = founders.all().map(|id| (id, vec![format!("url {id}")])).collect();
        let known = KnownPeers { addresses, ..KnownPeers::default() };
        let mut roster = Roster::new(NodeId(1), founders.clone(), known, &settings, true);
        roster.set_members(founders.clone(), founders);
        roster
    }

    fn greet(roster: &mut Roster, id: u64, level: Level) -> Result<(), Rejection> {
        let greeting = Greeting {
            from: NodeId(id),
            addresses: vec![format!("url {id}")],
            level,
            credentials: None,
        };
        let admitted = roster.admit(at(0), greeting, CURRENT);
        roster.update(at(0), CURRENT);
        admitted
    }

    fn peers(roster: &Roster) -> Vec<u64> {
        roster.known.addresses.keys().map(|id| id.0).collect()
    }

    /// An unknown peer is admitted and dialled, forgotten when it stays silent, and refused once it
    /// has a tombstone.
    #[test]
    fn unknown_peers_are_guests() {
        let mut roster = roster();
        assert_eq!(
            (greet(&mut roster, 7, Level::CURRENT), peers(&roster)),
            (Ok(()), vec![1, 2, 7])
        );
        assert!(
            roster.update(at(100), Context::default()).is_none(),
            "it may lead the way to the cluster"
        );
        assert!(roster.update(at(100), CURRENT).is_some() && peers(&roster) == [1, 2]);
        roster.set_table(
            BTreeMap::from([(7, MemberAttributes::default())]).into(),
            Level::UNANNOUNCED,
        );
        assert_eq!(greet(&mut roster, 7, Level::CURRENT), Err(Rejection::Removed(NodeId(7))));
        let refused =
            (100..200).filter(|id| greet(&mut roster, *id, Level::CURRENT).is_err()).count();
        assert_eq!(refused, 100 - GUESTS_MAX);
    }

    /// Neither a guest's old flags nor a replay of the log bring back a URL from before TLS.
    #[test]
    fn former_urls_are_not_dialled() {
        let mut roster = roster();
        let addresses = vec!["https://guest:1".to_owned(), "http://guest:1".to_owned()];
        let greeting =
            Greeting { from: NodeId(7), addresses, level: Level::CURRENT, credentials: None };
        assert_eq!(roster.admit(at(0), greeting, CURRENT), Ok(()));
        assert_eq!(roster.addresses(NodeId(7)), ["https://guest:1"]);

        let stored =
            MemberAttributes { peer_urls: vec!["stored".to_owned()], ..Default::default() };
        roster.set_table(BTreeMap::from([(2, stored)]).into(), Level::UNANNOUNCED);
        for (is_replaying, dialled) in [(true, "url 2"), (false, "stored")] {
            roster.set_replaying(is_replaying);
            let (known, _) = roster.update(at(0), CURRENT).expect("a change");
            assert_eq!(known.addresses[&NodeId(2)], [dialled]);
        }
    }

    /// A level is usable when all members have announced it; after its use, a downgraded member is
    /// barred.
    #[test]
    fn levels_need_all_members() {
        let mut roster = roster();
        assert_eq!(roster.member_below(Level::USERS), Some(NodeId(2)));
        for (level, missing) in
            [(Level::USERS, None), (Level::UNANNOUNCED, Some(NodeId(2))), (Level::USERS, None)]
        {
            assert_eq!(
                (greet(&mut roster, 2, level), roster.member_below(Level::USERS)),
                (Ok(()), missing)
            );
        }
        roster.set_table(BTreeMap::new().into(), Level::USERS);
        assert_eq!(greet(&mut roster, 2, Level::UNANNOUNCED), Err(Rejection::Older(NodeId(2))));
        assert_eq!((greet(&mut roster, 2, Level::USERS), roster.barred.len()), (Ok(()), 0));
    }

    /// A founder that has never started does not delay a level, once a majority has; it must then
    /// know the level.
    #[test]
    fn a_late_founder_joins() {
        let mut roster = roster();
        let founders = Members::of([1, 2, 3].map(NodeId));
        roster.founders = founders.clone();
        roster.set_members(founders.clone(), founders);
        greet(&mut roster, 2, Level::USERS).expect("a founder");
        assert_eq!(roster.member_below(Level::USERS), Some(NodeId(3)));
        let started =
            MemberAttributes { client_urls: vec!["url".to_owned()], ..MemberAttributes::default() };
        roster.set_table(
            BTreeMap::from([(1, started.clone()), (2, started)]).into(),
            Level::UNANNOUNCED,
        );
        assert_eq!(roster.member_below(Level::USERS), None);
        assert_eq!(greet(&mut roster, 3, Level::UNANNOUNCED), Err(Rejection::Older(NodeId(3))));
    }
}
