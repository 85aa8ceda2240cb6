//! Previews: while members run different programs, each is asked whether it can read a command
//! before the command is proposed.
//!
//! A member that cannot read a committed command must stop, so this turns an outage into a refusal.
//! A member that would read it as another command causes a refusal, too. A member that does not
//! answer is passed over, unless it might [drop a field](crate::encoding::defaults) without an error.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_core::{NodeId, Time};

use super::application::Application;
use super::message::{Message, Readings};
use super::outbox::Proposal;
use super::shared::Shared;
use crate::state::payload::Commands;
use crate::state::version::Version;
use crate::{Cause, Refusal};
use synod_engine::entropy;

/// The interval at which an unanswered question is repeated.
const INTERVAL: Duration = Duration::from_millis(100);
/// The unanswered repeats after which a connected member counts as silent. For a disconnected
/// member, one is enough.
const REPEATS: u32 = 10;

/// A proposal that waits for the answers of members that run another program.
struct Preview {
    /// A random number that matches the answers to the question.
    number: u64,
    proposal: Proposal,
    /// The members that have not answered yet.
    awaited: Vec<NodeId>,
    repeat_at: Time,
    repeats: u32,
    /// Why the proposal must be refused, once an answer has shown that.
    refusal: Option<Refusal>,
}

/// The previews in progress. They end in the order in which they began.
#[derive(Default)]
pub(crate) struct Previews {
    open: VecDeque<Preview>,
    /// The members that have failed to answer. They are still asked, but not waited for until they
    /// answer again, so that a member that is down does not delay every command.
    silent: BTreeSet<NodeId>,
}

impl Previews {
    /// The members that run another program. A member that has published no build is left out.
    pub(crate) fn others(shared: &Shared) -> Vec<(NodeId, Version)> {
        let members = shared.state.members.lock();
        let versions =
            members.iter().filter_map(|(id, member)| Some((NodeId(*id), Version::of(member)?)));
        versions
            .filter(|(_, version)| {
                version.build != 0 && version.build != shared.application.version.build
            })
            .collect()
    }

    /// Asks `others` how they would read the proposal's commands.
    pub(super) fn begin(
        &mut self,
        shared: &Shared,
        now: Time,
        proposal: Proposal,
        others: &[(NodeId, Version)],
    ) {
        let level = Commands::of(&proposal.payload).map_or(0, |commands| commands.level);
        // A member that lacks the feature level need not be asked: the replicated state refuses the
        // command then.
        let awaited: Vec<_> = others
            .iter()
            .filter(|(_, version)| version.level >= level)
            .map(|(id, _)| *id)
            .collect();
        let number = entropy();
        ask(shared, &awaited, number, &proposal);
        self.open.push_back(Preview {
            number,
            proposal,
            awaited,
            repeat_at: now + INTERVAL,
            repeats: 0,
            refusal: None,
        });
    }

    /// Records a member's answer to the preview `number`. Even a late answer ends the member's
    /// silence.
    pub(super) fn on_answer(
        &mut self,
        application: &Application,
        from: NodeId,
        number: u64,
        answer: Readings,
    ) {
        self.silent.remove(&from);
        let Some(preview) = self.open.iter_mut().find(|preview| preview.number == number) else {
            return;
        };
        preview.awaited.retain(|id| *id != from);
        if let Err(why) =
            answer.and_then(|readings| check_readings(application, &preview.proposal, &readings))
        {
            preview.refusal =
                Some(Refusal::OtherVersion { member: from.0, cause: Cause::text(why) });
        }
    }

    /// Takes the oldest proposal if it waits for nobody, with the reason if it is refused. Also
    /// repeats that proposal's question when due.
    pub(super) fn take(
        &mut self,
        shared: &Shared,
        now: Time,
    ) -> Option<(Proposal, Option<Refusal>)> {
        let first = self.open.front_mut()?;
        if now >= first.repeat_at {
            let peers = shared.engine.peer_numbers();
            for id in &first.awaited {
                let is_connected =
                    peers.iter().any(|(peer, link)| peer == id && link.connected.load(Relaxed));
                let repeats_max = if is_connected { REPEATS } else { 1 };
                if first.repeats >= repeats_max {
                    self.silent.insert(*id);
                }
            }
            first.repeat_at = now + INTERVAL;
            first.repeats += 1;
            ask(shared, &first.awaited, first.number, &first.proposal);
        }
        let done = self
            .open
            .pop_front_if(|preview| preview.awaited.iter().all(|id| self.silent.contains(id)))?;
        let refusal = done.refusal.or_else(|| {
            check_defaults(&shared.application, &done.proposal, *done.awaited.first()?).err()
        });
        Some((done.proposal, refusal))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }
}

/// Fails if a peer has lost a part of a command, such as a `false` for a new field whose default is
/// `true`.
fn check_readings(
    application: &Application,
    proposal: &Proposal,
    readings: &[Option<Vec<u8>>],
) -> Result<(), String> {
    let commands = Commands::of(&proposal.payload);
    for ((_, command), reading) in commands.iter().flat_map(Commands::iter).zip(readings) {
        if let Some(reading) = reading
            && (application.is_misread)(command, reading)
        {
            return Err("would drop a field of the command, or change its value".to_owned());
        }
    }
    Ok(())
}

/// Fails if a member that has not answered might lose a part of a command.
fn check_defaults(
    application: &Application,
    proposal: &Proposal,
    silent: NodeId,
) -> Result<(), Refusal> {
    let commands = Commands::of(&proposal.payload);
    for (_, command) in commands.iter().flat_map(Commands::iter) {
        (application.check_defaults)(command)
            .map_err(|why| Refusal::MemberSilent { member: silent.0, cause: Cause::text(why) })?;
    }
    Ok(())
}

fn ask(shared: &Shared, members: &[NodeId], number: u64, proposal: &Proposal) {
    for id in members {
        shared.engine.send(*id, Message::Preview(number, &proposal.payload).to_bytes());
    }
}
