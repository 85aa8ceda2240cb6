//! While members run different programs, each is asked whether it can read a command before that is
//! proposed.
//!
//! A member that cannot read a committed command must stop, so this turns an outage into a refusal.
//! A member that would read it as another command causes a refusal, too. A member that does not
//! answer is passed over.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_core::{NodeId, Time};

use super::application::Application;
use super::message::{Message, Readings};
use super::outbox::Proposal;
use super::shared::Shared;
use crate::engine::entropy;
use crate::state::payload::Commands;
use crate::state::version::Version;

/// A question is repeated at this interval: once for a member that is not connected, and otherwise
/// so often.
const INTERVAL: Duration = Duration::from_millis(100);
const REPEATS: u32 = 10;

struct Preview {
    number: u64,
    proposal: Proposal,
    awaited: Vec<NodeId>,
    repeat_at: Time,
    repeats: u32,
    refusal: Option<String>,
}

#[derive(Default)]
pub(super) struct Previews {
    open: VecDeque<Preview>,
    /// They are asked, but not waited for until they answer again.
    silent: BTreeSet<NodeId>,
}

impl Previews {
    /// The members that run another program. Nodes of 0.2 cannot be asked.
    pub(super) fn others(shared: &Shared) -> Vec<(NodeId, Version)> {
        let members = shared.state.members.lock();
        let versions =
            members.iter().filter_map(|(id, member)| Some((NodeId(*id), Version::of(member)?)));
        versions
            .filter(|(_, it)| it.build != 0 && it.build != shared.application.version.build)
            .collect()
    }

    pub(super) fn begin(
        &mut self,
        shared: &Shared,
        now: Time,
        proposal: Proposal,
        others: &[(NodeId, Version)],
    ) {
        let level = Commands::of(&proposal.payload).map_or(0, |commands| commands.level);
        // For the others, the log refuses the command.
        let mut awaited: Vec<_> =
            others.iter().filter(|(_, it)| it.level >= level).map(|(id, _)| *id).collect();
        let number = entropy();
        ask(shared, &awaited, number, &proposal);
        awaited.retain(|id| !self.silent.contains(id));
        self.open.push_back(Preview {
            number,
            proposal,
            awaited,
            repeat_at: now + INTERVAL,
            repeats: 0,
            refusal: None,
        });
    }

    pub(super) fn on_answer(
        &mut self,
        application: &Application,
        from: NodeId,
        number: u64,
        answer: Readings,
    ) {
        self.silent.remove(&from);
        let Some(preview) = self.open.iter_mut().find(|it| it.number == number) else { return };
        preview.awaited.retain(|id| *id != from);
        if let Err(why) =
            answer.and_then(|readings| check_readings(application, &preview.proposal, &readings))
        {
            preview.refusal = Some(format!(
                "node {} runs another version of this program, and {why}; upgrade all nodes first",
                from.0
            ));
        }
    }

    /// The next proposal that waits for nobody, with the reason if it is refused.
    pub(super) fn take(
        &mut self,
        shared: &Shared,
        now: Time,
    ) -> Option<(Proposal, Option<String>)> {
        let first = self.open.front_mut()?;
        if now >= first.repeat_at {
            let peers = shared.engine.peer_numbers();
            let is_connected =
                |id| peers.iter().any(|(peer, it)| *peer == id && it.connected.load(Relaxed));
            let is_silent =
                |id: &&NodeId| first.repeats >= if is_connected(**id) { REPEATS } else { 1 };
            self.silent.extend(first.awaited.iter().filter(is_silent));
            (first.repeat_at, first.repeats) = (now + INTERVAL, first.repeats + 1);
            ask(shared, &first.awaited, first.number, &first.proposal);
        }
        let done =
            self.open.pop_front_if(|it| it.awaited.iter().all(|id| self.silent.contains(id)))?;
        Some((done.proposal, done.refusal))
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
        // The reading of a later version may have names that this one does not know.
        if let Some(Ok(theirs)) = reading.as_deref().map(application.reread)
            && (application.reread)(command).is_ok_and(|own| own != theirs)
        {
            return Err("would drop a field of the command, or change its value".to_owned());
        }
    }
    Ok(())
}

fn ask(shared: &Shared, members: &[NodeId], number: u64, proposal: &Proposal) {
    members.iter().for_each(|id| {
        shared.engine.send(*id, Message::Preview(number, &proposal.payload).to_bytes())
    });
}
