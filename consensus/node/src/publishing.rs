//! Publishes this member's name and URLs in the store, once the cluster works.

use synod_core::Time;
use synod_core::{Managed as _, MemberAttributes, NodeCommand};

use crate::waiters::{Reader, Writer};
use crate::{Application, Failure, Host, Node, Report, Settings};

/// The progress of the publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Publishing {
    /// The next attempt begins at this time.
    Due(Time),
    /// An attempt waits for its barrier or its command.
    Waiting,
    Done,
}

impl Publishing {
    pub(crate) fn new(settings: &Settings) -> Publishing {
        if settings.attributes.is_some() { Publishing::Due(Time::ZERO) } else { Publishing::Done }
    }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// A member publishes only once it belongs to the configuration: attributes outside it mark one
    /// that was removed.
    pub(crate) fn publishing_deadline(&self) -> Option<Time> {
        match self.publishing {
            Publishing::Due(at) if self.roster.in_force().contains(self.id()) => Some(at),
            _ => None,
        }
    }

    /// Only an up-to-date state shows whether publishing is necessary, so an attempt begins with a
    /// barrier.
    pub(crate) fn publish_if_due(&mut self, now: Time) {
        if self.publishing_deadline().is_some_and(|due| due <= now) {
            self.publishing = Publishing::Waiting;
            self.readers.push(Reader::Publish);
        }
    }

    pub(crate) fn on_publish_barrier(&mut self, now: Time, outcome: Result<(), Failure>) {
        let me = self.id();
        match outcome {
            _ if !self.roster.in_force().contains(me) => {
                return self.on_published(now, Err(Failure::NoMember));
            }
            // Without barriers the local state must do.
            Ok(()) | Err(Failure::Unsupported(_)) => {}
            failed => return self.on_published(now, failed),
        }
        let Some(flags) = self.settings.attributes.clone() else { return };
        let stored = self.with_state(|state| state.member_table().get(&me.0).cloned());
        // Peer URLs in the store take precedence over the flags: they may have been updated since.
        let updated =
            stored.as_ref().map(|stored| stored.peer_urls.clone()).filter(|urls| !urls.is_empty());
        let updated = self.settings.moved.get(&me).cloned().or(updated);
        let attributes =
            MemberAttributes { peer_urls: updated.unwrap_or(flags.peer_urls), ..flags };
        if stored.as_ref() == Some(&attributes) {
            return self.on_published(now, Ok(()));
        }
        self.has_proposed_attributes = true;
        self.submit_own(
            now,
            M::State::encode(NodeCommand::Publish(me, attributes)),
            Some(Writer::Publish),
        );
    }

    pub(crate) fn on_published(&mut self, now: Time, outcome: Result<(), Failure>) {
        self.publishing = match outcome {
            Ok(()) => {
                self.outside.host.report(Report::Published);
                Publishing::Done
            }
            Err(failure) => {
                if matches!(failure, Failure::TimedOut(_)) {
                    tracing::warn!(?failure, "cannot publish this member yet; retrying");
                }
                Publishing::Due(now + self.settings.heartbeat)
            }
        };
    }
}
