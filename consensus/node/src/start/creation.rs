//! Founders that create a cluster only when they are told to, as in the library.
//!
//! An empty directory proves nothing: its disk may be lost while all peers are down. So only the
//! *creator*, which has an explicit request, may start alone. Every other founder needs a running
//! member that lists it as one that has never run.

use synod_core::mutant;

use super::Start;
use super::evidence::{Evidence, Panel};
use super::inputs::{Entry, Restore, StateFiles};
use super::steps::{Decision, Obstacle, Refusal, RestoredState, Step};
use crate::mutants::Mutant;
use crate::timers::LONG_SILENCE_MAX;

impl Start {
    /// Decides for a founder of which no peer knows an earlier run. Returns `None` if it is to
    /// create the cluster.
    pub(super) fn follow_creator(&self, evidence: &Evidence) -> Option<Decision> {
        if !matches!(self.request.entry, Entry::Create | Entry::AwaitCreator) {
            return None;
        }
        let founders = Panel::listed(evidence, LONG_SILENCE_MAX);
        let Some((peer, view)) = founders.find(|view| self.is_own_cluster(view)) else {
            let may_create = self.request.entry == Entry::Create;
            mutant!(FoundsUnasked => let may_create = true);
            return (!may_create).then(|| self.await_creator(&founders, evidence));
        };
        // Another founder has been first, so a request to create the cluster no longer counts.
        let restores = self.request.restore == Restore::File;
        Some(if view.is_incompatible {
            Err(Refusal::Incompatible(peer))
        } else if self.files == StateFiles::OwnData {
            Err(Refusal::ForeignFiles)
        } else if view.is_restored != restores {
            Err(Refusal::OtherBeginning(peer))
        } else if restores {
            Ok(Step::Restore(RestoredState::OwnChoice))
        } else {
            Ok(Step::Enter { peer, id: self.request.identity.id })
        })
    }

    fn await_creator(&self, founders: &Panel, evidence: &Evidence) -> Decision {
        if founders.is_empty() {
            return Err(Refusal::NobodyToAsk);
        }
        // A cluster that lists this address is no stranger, so the configurations differ.
        match founders.find(|view| view.is_incompatible && view.at_address.is_some()) {
            Some((peer, _)) => Err(Refusal::Incompatible(peer)),
            None => self.wait_or_give_up(Obstacle::FirstFounderMissing, evidence),
        }
    }
}
