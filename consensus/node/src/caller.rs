//! What a member that dials this process proves about it.
//!
//! The caller may belong to this process's earlier cluster, which a lost disk or a restore has left
//! behind. Or it is a *stranger*: a member of an unrelated cluster, which dials a name whose IP
//! address this process has got since. Two installations of one manifest have the same member names
//! and the same token, so only the peer URL that the caller dials tells the two apart.

use synod_core::link::{Call, DialledUrl, Greeting};
use synod_core::{NodeId, mutant};

use crate::mutants::Mutant;

/// What answers at another member's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerReport {
    /// Nothing, or nothing that can vouch for this process.
    Unknown,
    /// A process that has never had data, and would create the same cluster.
    Empty,
    /// A member whose cluster expects this process as an initial member that has never run.
    AwaitsFounder,
    /// A member whose cluster expects this process, because an operator has added it.
    AwaitsAdded,
    /// A member that knows no member at this process's address.
    NotListed,
    /// A member that knows that a member has run at this process's address, or is being replaced
    /// there.
    HasRun,
}

/// A [`Call`], with the rules that judge it.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The caller's cluster ID.
    pub cluster: u64,
    /// The member that the caller expects at this address.
    pub to: NodeId,
    /// What the caller says of itself.
    pub greeting: Greeting,
    /// Whether the caller means a member at this process's peer URL.
    pub dialled: DialledUrl,
}

impl From<Call> for Caller {
    fn from(Call { cluster, to, greeting, dialled }: Call) -> Caller {
        Caller { cluster, to, greeting, dialled }
    }
}

/// The identity of a starting process. The only founder of a cluster compares it with its callers.
#[derive(Clone, Copy, Debug)]
pub struct LoneFounder {
    /// The founder's member ID.
    pub id: NodeId,
    /// The ID of the cluster that the founder would create.
    pub cluster: u64,
    /// See [`Settings::founders_digest`](crate::Settings::founders_digest).
    pub founders_digest: u64,
    /// The founder's [`name_digest`](crate::name_digest); zero if it has no name.
    pub name: u64,
}

impl Caller {
    /// Whether the caller has another cluster ID than `cluster`, and dials a foreign URL.
    #[must_use]
    pub fn is_stranger(&self, cluster: u64) -> bool {
        self.cluster != cluster && self.dials_foreign_url()
    }

    pub(crate) fn dials_foreign_url(&self) -> bool {
        mutant!(BelievesStrangers => return false);
        self.dialled == DialledUrl::Foreign
    }

    /// Whether the caller has known a member with this ID or this name digest at this address. A
    /// `name` of zero stands for no name, and matches nothing.
    pub(crate) fn has_known(&self, id: NodeId, name: u64) -> bool {
        let Some(theirs) = self.greeting.credentials else { return false };
        let expects_name = name != 0 && theirs.expected_name == name;
        let has_met_member = theirs.expected_directory.is_some();
        if expects_name {
            theirs.has_history || has_met_member
        } else {
            self.to == id && has_met_member
        }
    }

    /// Whether the caller belongs to a cluster that has data. A node that starts before its founder
    /// does not.
    pub(crate) fn has_data(&self) -> bool {
        let Some(theirs) = self.greeting.credentials else { return false };
        theirs.has_history || theirs.is_restored || theirs.expected_directory.is_some()
    }

    /// What the call proves to a lone founder. It has no other founder to ask, so only a caller can
    /// show that it has run before.
    #[must_use]
    pub fn report(&self, founder: LoneFounder) -> PeerReport {
        mutant!(AsksOnlyFounders => return PeerReport::Unknown);
        if self.expects(founder) { PeerReport::HasRun } else { PeerReport::Unknown }
    }

    /// Whether the caller's cluster has data, and expects the founder at this address.
    ///
    /// Otherwise the caller is a stranger, such as a cluster that still dials the address of a dead
    /// member.
    fn expects(&self, founder: LoneFounder) -> bool {
        let Some(theirs) = self.greeting.credentials else {
            // A caller that compares no histories says nothing about its data.
            return self.cluster == founder.cluster;
        };
        if !self.has_data() || theirs.founders_digest != founder.founders_digest {
            return false;
        }
        if self.cluster == founder.cluster {
            return true;
        }
        if self.dials_foreign_url() {
            return false;
        }
        mutant!(FoundsBesideRestoredCluster => return self.has_known(founder.id, founder.name));
        // A restore changes the cluster ID, and a replacement changes the member ID. So only a name
        // can show that the caller expects another member. A member that was added, and has not
        // started, has no name yet.
        let are_both_named = theirs.expected_name != 0 && founder.name != 0;
        let expects_another_name =
            are_both_named && !is_same_name(theirs.expected_name, founder.name);
        self.to == founder.id || !expects_another_name
    }
}

/// Whether two [name digests](crate::name_digest) are of one name, whatever their tokens.
///
/// Members that join later are often started without the token, and a restore often gets a new one.
fn is_same_name(one: u64, other: u64) -> bool {
    // The upper 32 bits of a digest are the checksum of the cluster token.
    const NAME_BITS: u64 = 0xffff_ffff;
    one & NAME_BITS == other & NAME_BITS
}

#[cfg(test)]
mod tests {
    use super::PeerReport::{HasRun, Unknown};
    use super::*;
    use crate::{Credentials, name_digest};

    const FOUNDER_ID: NodeId = NodeId(1);
    const OTHER_ID: NodeId = NodeId(9);

    /// A member with data, of another cluster ID, that has never met the member that it dials.
    fn caller(to: NodeId, expected_name: u64) -> Caller {
        let credentials = Credentials {
            process: 1,
            directory: 1,
            has_history: true,
            is_restored: false,
            founders_digest: 0,
            expected_directory: None,
            expected_name,
            has_quorum: true,
            exchanges: None,
            is_out_of_touch: false,
        };
        let greeting = Greeting {
            from: NodeId(2),
            addresses: Vec::new(),
            level: synod_core::Level::CURRENT,
            credentials: Some(credentials),
        };
        Caller { cluster: 8, to, greeting, dialled: DialledUrl::Own }
    }

    fn founder() -> LoneFounder {
        LoneFounder {
            id: FOUNDER_ID,
            cluster: 7,
            founders_digest: 0,
            name: name_digest("token", "m1"),
        }
    }

    /// A cluster with another ID keeps a founder from starting, unless it expects a member of
    /// another name and ID.
    #[test]
    fn only_a_stranger_lets_the_founder_start() {
        for (to, expected_name, report) in [
            (OTHER_ID, 0, HasRun),
            (OTHER_ID, name_digest("token", "m1"), HasRun),
            (OTHER_ID, name_digest("new token", "m1"), HasRun),
            (FOUNDER_ID, name_digest("token", "renamed"), HasRun),
            (OTHER_ID, name_digest("token", "m7"), Unknown),
        ] {
            assert_eq!(
                caller(to, expected_name).report(founder()),
                report,
                "{to} {expected_name:x}"
            );
        }
    }

    /// A caller without data does not keep a founder from starting, but a restored one does, even
    /// before its first leader.
    #[test]
    fn a_caller_needs_data() {
        for (is_restored, report) in [(false, Unknown), (true, HasRun)] {
            let mut caller = caller(FOUNDER_ID, 0);
            let credentials = caller.greeting.credentials.as_mut().expect("it has credentials");
            credentials.has_history = false;
            credentials.is_restored = is_restored;
            assert_eq!(caller.report(founder()), report);
        }
    }

    /// A cluster with the same names and token does not keep a founder from starting, if it dials
    /// another URL. With the founder's own cluster ID it does: the URL may have been updated.
    #[test]
    fn a_foreign_url_shows_a_stranger() {
        let mut caller = caller(OTHER_ID, founder().name);
        caller.dialled = DialledUrl::Foreign;
        assert_eq!(caller.report(founder()), Unknown);
        caller.cluster = founder().cluster;
        assert_eq!(caller.report(founder()), HasRun);
    }
}
