//! The rules on which safety rests. They know no clock and no failure detector: a caller may try
//! any step at any time, and the bounded search does exactly that.
//!
//! Invariants of one registration:
//!
//! 1. While a member has the grant, the object says `Alone` with that member, and no write in
//!    flight can change that.
//! 2. While the object says `Both`, both members have every committed entry on disk.
//! 3. While any member can have the grant, every quorum includes that member.
//!
//! They hold only for one object. A read that lacks a known write has found a *copy*: a clone of
//! the carrier, or an older state that was put back. The member then claims no more.

use bytes::Bytes;
use synod_core::{Change, Grant, Members, NodeId, PairRole, PairStatus, mutant};

use super::carrier::{WitnessAnswer, WitnessOperation};
use super::object::{Claimants, WitnessObject};
use super::status::{WitnessFault, WitnessObstacle, WitnessState};
use crate::mutants::Mutant;
use crate::runs::PeerRecord;

/// One member's dealings with one object. It awaits at most one answer: a new request abandons the
/// request before it. The caller numbers the requests, and never repeats a number.
#[derive(Clone, Debug, Hash)]
pub struct WitnessRules {
    me: NodeId,
    id: u64,
    /// The object with the highest counter that this member has seen.
    newest: Option<WitnessObject>,
    stored: Stored,
    awaited: Option<AwaitedRequest>,
    /// This member's last write, unless it is known to have succeeded.
    unconfirmed: Option<WitnessObject>,
    /// The most that the peer has reported to have seen.
    reported: Sighting,
    /// Whether either member has found a copy. That lasts, because the next request may reach the
    /// original again.
    knows_copy: bool,
}

/// The state of the object that a member has seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Sighting {
    pub(super) counter: u64,
    /// That member's own stamp.
    pub(super) stamp: u64,
    pub(super) member: NodeId,
}

impl Sighting {
    fn is_in(&self, object: &WitnessObject) -> bool {
        object.counter >= self.counter && object.stamp_of(self.member) >= self.stamp
    }
}

/// What the carrier had at its last answer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Stored {
    /// The object has not been read since the start, or since a write without success.
    Unknown,
    /// The carrier had `newest`, under this version.
    Newest(Bytes),
    /// The carrier had a copy that lacks a write, under this version.
    Older(Bytes),
    /// The object is missing, damaged or foreign.
    Invalid,
}

#[derive(Clone, Debug, Hash)]
struct AwaitedRequest {
    number: u64,
    /// For a read, what the peer had reported when it was sent. `None` for a write.
    must_find: Option<Sighting>,
}

/// The rules for the object.
impl WitnessRules {
    /// The rules of the member `me`, which has applied the registration of the object `id`.
    #[must_use]
    pub fn new(me: NodeId, id: u64) -> WitnessRules {
        WitnessRules {
            me,
            id,
            newest: None,
            stored: Stored::Unknown,
            awaited: None,
            unconfirmed: None,
            reported: Sighting::default(),
            knows_copy: false,
        }
    }

    /// Creates the object `id`, before it is registered. This must be sent only once for an ID: a
    /// second request could land after a deletion, and say `Both` while there is a holder.
    #[must_use]
    pub fn creation(id: u64, runs: Vec<(NodeId, PeerRecord)>) -> WitnessOperation {
        let object = WitnessObject { runs, ..WitnessObject::new(id, 1, Claimants::Both) };
        WitnessOperation::Swap { expected: None, bytes: object.seal() }
    }

    /// What an object with this content allows, for checks from outside a member.
    #[must_use]
    pub fn state_in(bytes: &Bytes) -> WitnessState {
        match WitnessObject::open(bytes).map(|object| object.claimants) {
            Some(Claimants::Both) => WitnessState::Both,
            Some(Claimants::Alone(holder)) => WitnessState::Alone(holder),
            Some(Claimants::Nobody) | None => WitnessState::Unused(WitnessObstacle::Invalid),
        }
    }

    /// Reads the object.
    pub fn read(&mut self, number: u64) -> WitnessOperation {
        self.awaited = Some(AwaitedRequest { number, must_find: Some(self.reported) });
        WitnessOperation::Read
    }

    /// Asks for the grant, if the object allows that. `runs` replace those in the object.
    pub fn claim(
        &mut self,
        number: u64,
        pair: &PairStatus,
        runs: &[(NodeId, PeerRecord)],
    ) -> Option<WitnessOperation> {
        let alone = Claimants::Alone(self.me);
        let is_open = self.claimants() == Some(Claimants::Both) || self.claimants() == Some(alone);
        if is_open && !pair.has_grant && !self.knows_copy {
            self.swap(number, alone, runs)
        } else {
            None
        }
    }

    /// Writes the object without changing who may claim. That shows that this member can write, and
    /// as the holder, that it lives.
    pub fn renew(&mut self, number: u64, pair: &PairStatus) -> Option<WitnessOperation> {
        let claimants = if pair.has_grant { Claimants::Alone(self.me) } else { Claimants::Both };
        // An older copy may say `Both`, so the holder overwrites it before the peer finds it.
        let overwrites_copy = pair.has_grant && matches!(self.stored, Stored::Older(_));
        if overwrites_copy || self.claimants() == Some(claimants) {
            self.swap(number, claimants, &[])
        } else {
            None
        }
    }

    /// Writes `Both`, if that is safe. A leader also does so to record a member's new run.
    pub fn release(
        &mut self,
        number: u64,
        pair: &PairStatus,
        runs: &[(NodeId, PeerRecord)],
    ) -> Option<WitnessOperation> {
        // The peer may claim as soon as the write lands, however late its answer comes.
        let has_dropped_grant = !pair.has_grant;
        mutant!(WitnessReleasesWithGrant => let has_dropped_grant = true);
        // The peer needs all that this member has committed alone. It also needs this member's
        // term, or it could elect itself in the same term. A peer that leads has both.
        let is_peer_current = pair.leads_current_peer() || pair.role == PairRole::Follower;
        mutant!(WitnessReleasesEarly => let is_peer_current = true);
        let is_due = match self.claimants()? {
            Claimants::Alone(holder) => holder == self.me,
            Claimants::Both => pair.leads_current_peer() && self.lacks_any_of(runs),
            Claimants::Nobody => false,
        };
        if !is_due || !has_dropped_grant || !is_peer_current {
            return None;
        }
        self.swap(number, Claimants::Both, runs)
    }

    /// Ends all claims, because this member has continued without its peer permanently.
    pub(super) fn close(&mut self, number: u64) -> Option<WitnessOperation> {
        self.swap(number, Claimants::Nobody, &[])
    }

    /// Notes what the peer has seen. Every read from now on must find at least that.
    pub(super) fn on_report(&mut self, sighting: Sighting) {
        mutant!(WitnessTrustsCopy => return);
        self.reported = self.reported.max(sighting);
    }

    /// Notes that the peer uses a copy, or has found one.
    pub(super) fn on_copy(&mut self) {
        self.knows_copy = true;
    }

    /// Processes an answer, and returns what becomes of the grant, if that changes. The caller may
    /// pass on [`Grant::Held`] only if [`WitnessRules::usable`] still holds.
    pub fn on_answer(&mut self, number: u64, answer: WitnessAnswer) -> Option<Grant> {
        // This member may have written `Both` since it abandoned an earlier claim.
        let Some(request) = self.awaited.take_if(|awaited| awaited.number == number) else {
            mutant!(WitnessTakesLateAnswer => return grant_if_written(&answer));
            return None;
        };
        match (request.must_find, answer) {
            (None, WitnessAnswer::Written { version }) => {
                let object = self.unconfirmed.take().expect("the awaited write is the last one");
                let is_claim = object.claimants == Claimants::Alone(self.me);
                self.newest = Some(object);
                self.stored = Stored::Newest(version);
                (is_claim && !self.knows_copy).then_some(Grant::Held)
            }
            (Some(must_find), WitnessAnswer::Found { version, bytes }) => {
                self.on_found(version, &bytes, must_find)
            }
            (Some(_), WitnessAnswer::Missing) => {
                // A holder keeps its grant, because a missing object grants the peer nothing.
                self.stored = Stored::Invalid;
                None
            }
            _ => None,
        }
    }

    /// Notes what a read has found. A read never grants: a release of this member may still be in
    /// flight, and only a write makes that release fail.
    fn on_found(&mut self, version: Bytes, bytes: &Bytes, must_find: Sighting) -> Option<Grant> {
        let Some(object) = WitnessObject::open(bytes).filter(|object| object.id == self.id) else {
            self.stored = Stored::Invalid;
            return None;
        };
        self.knows_copy |= !must_find.is_in(&object);
        if let Some(newest) = self.newest.as_ref().filter(|newest| !object.includes(newest)) {
            self.knows_copy = true;
            self.stored = Stored::Older(version);
            // If somebody has claimed the copy since, overwriting it would leave two holders.
            let is_written_since = object.counter >= newest.counter || !newest.includes(&object);
            let is_claimed = matches!(object.claimants, Claimants::Alone(_));
            return (is_written_since && is_claimed).then_some(Grant::Dropped);
        }
        // Only an accident lets another process write beside a holder. Closing the object grants
        // nothing, and must not stop a holder: a copy of a member may have been forced as a test.
        let is_own =
            [&self.newest, &self.unconfirmed].into_iter().flatten().any(|own| *own == object);
        let is_overtaken = !is_own && object.claimants != Claimants::Nobody;
        self.newest = Some(object);
        self.stored = Stored::Newest(version);
        mutant!(WitnessGrantsOnRead => if self.names_me() { return Some(Grant::Held) });
        is_overtaken.then_some(Grant::Dropped)
    }

    fn swap(
        &mut self,
        number: u64,
        claimants: Claimants,
        runs: &[(NodeId, PeerRecord)],
    ) -> Option<WitnessOperation> {
        let (Stored::Newest(version) | Stored::Older(version)) = &self.stored else { return None };
        let mut object = self.newest.clone().expect("a version comes with an object");
        object.claimants = claimants;
        object.counter += 1;
        object.stamps.insert(self.me, object.counter);
        object.runs.retain(|(id, _)| runs.iter().all(|(replaced, _)| replaced != id));
        object.runs.extend_from_slice(runs);
        mutant!(WitnessRepeatsBytes => object = WitnessObject { claimants, ..self.newest.clone()? });
        let swap = WitnessOperation::Swap { expected: Some(version.clone()), bytes: object.seal() };
        self.stored = Stored::Unknown;
        self.awaited = Some(AwaitedRequest { number, must_find: None });
        self.unconfirmed = Some(object);
        Some(swap)
    }

    /// Who may claim; `None` unless the carrier is known to have the newest object.
    fn claimants(&self) -> Option<Claimants> {
        let object = self.newest.as_ref()?;
        let is_current = matches!(self.stored, Stored::Newest(_)) && !self.needs_read();
        is_current.then_some(object.claimants)
    }

    fn lacks_any_of(&self, runs: &[(NodeId, PeerRecord)]) -> bool {
        let stored_run = |id| Some(self.newest.as_ref()?.run_of(id)?.run);
        runs.iter().any(|(id, record)| stored_run(*id) != Some(record.run))
    }

    /// Whether the object names this member as the holder.
    pub(super) fn names_me(&self) -> bool {
        self.claimants() == Some(Claimants::Alone(self.me))
    }

    /// The run that the object records for this member.
    pub(super) fn own_run(&self) -> Option<&PeerRecord> {
        self.newest.as_ref()?.run_of(self.me)
    }

    pub(super) fn newest(&self) -> Option<&WitnessObject> {
        self.newest.as_ref()
    }

    /// The highest counter seen; zero before the first read.
    pub(super) fn counter(&self) -> u64 {
        self.newest.as_ref().map_or(0, |object| object.counter)
    }

    /// The newest stamp of this member; zero if there is none.
    pub(super) fn stamp_of(&self, member: NodeId) -> u64 {
        self.newest.as_ref().map_or(0, |object| object.stamp_of(member))
    }

    /// Whether this member does not know what the carrier has.
    pub(super) fn needs_read(&self) -> bool {
        match (&self.stored, &self.newest) {
            (Stored::Unknown, _) => true,
            (Stored::Newest(_), Some(newest)) => !self.knows_copy && !self.reported.is_in(newest),
            _ => false,
        }
    }

    /// Whether a claim of this member may have landed since its last read.
    pub(super) fn may_have_claimed(&self) -> bool {
        let last_write = self.unconfirmed.as_ref().map(|object| object.claimants);
        self.stored == Stored::Unknown && last_write == Some(Claimants::Alone(self.me))
    }

    /// Why the stored object grants nothing to anybody, if that is so.
    pub(super) fn fault(&self) -> Option<WitnessFault> {
        if self.newest.as_ref().is_some_and(|object| object.claimants == Claimants::Nobody) {
            Some(WitnessFault::Closed)
        } else if self.knows_copy {
            Some(WitnessFault::Copied)
        } else {
            (self.stored == Stored::Invalid).then_some(WitnessFault::Missing)
        }
    }
}

/// The rules for the registration.
impl WitnessRules {
    /// Returns `pair` if its member may use the registration that it has applied. `is_retiring`
    /// says whether the rest of its log has a retirement: the peer may know that to be committed,
    /// and may have changed the voters or the witness since.
    #[must_use]
    pub fn usable(pair: PairStatus, is_retiring: bool) -> Option<PairStatus> {
        mutant!(WitnessIgnoresRetirement => let is_retiring = false);
        (!is_retiring).then_some(pair)
    }

    /// Whether this member may append a retirement or a registration. Without the grant, the entry
    /// is committed only when it is on both disks. A peer that lags would hold it up for long.
    #[must_use]
    pub fn may_register_or_retire(pair: &PairStatus) -> bool {
        !pair.has_grant && pair.leads_current_peer()
    }

    /// Whether a leader may make this change while a witness is registered. Other voters could form
    /// a quorum without the peer, which may hold the grant and never hear of the change.
    #[must_use]
    pub fn allows_change(members: &Members, pair: Option<PairStatus>, change: Change) -> bool {
        match change {
            Change::AddVoter(_) => {
                mutant!(WitnessAllowsThirdVoter => return true);
                false
            }
            Change::Remove(id) | Change::AddLearner(id) if members.is_voter(id) => {
                mutant!(WitnessAllowsAnyRemoval => return true);
                // The peer of a holder cannot claim, and nobody will write `Both` again.
                pair.is_some_and(|pair| pair.has_grant && pair.peer == id)
            }
            Change::Remove(_) | Change::AddLearner(_) => true,
        }
    }
}

/// Takes any successful write for a claim. Only a mutant does that.
fn grant_if_written(answer: &WitnessAnswer) -> Option<Grant> {
    matches!(answer, WitnessAnswer::Written { .. }).then_some(Grant::Held)
}
