//! Reports to the operator that a leader contradicts a committed entry. Correct replicas of one
//! cluster never do that, so the two have different histories. The caller discards the leader's
//! entries or snapshot.

use synod_core::{Index, NodeId, Output, Protocol};

/// The last leader that was reported. A leader repeats its messages, and one report is enough.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Contradictions(Option<NodeId>);

impl Contradictions {
    /// Notifies the operator that `leader` contradicts the committed entry `at`.
    pub(crate) fn report<P: Protocol>(&mut self, leader: NodeId, at: Index, out: &mut Output<P>) {
        if self.0 != Some(leader) {
            self.0 = Some(leader);
            out.note(format!("leader {leader} contradicts the committed entry {at}: one of the two members is on another history, and must be replaced"));
        }
    }
}
