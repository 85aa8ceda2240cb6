//! The messages of a repair. None is a vote or an acknowledgement, so none waits for a disk.

use std::sync::Arc;

use bytes::BytesMut;
use synod_core::outline::{Entry, Layout, Outline, Span};
use synod_core::repair::Rules;
use synod_core::wire::{Reader, bounded};
use synod_core::{Index, Members, Wire, WireError, mutant, wire_enum, wire_struct};

use crate::mutants::Mutant;

/// Bytes of entries in one response to a member that repairs its log; a larger entry travels alone.
const COPIES_BYTES_MAX: usize = 1 << 20;

/// A message between a damaged replica and a peer.
#[derive(Clone, Debug)]
pub enum RepairMessage {
    /// Asks for an inventory.
    Survey {
        /// A number that no earlier survey of the sender had.
        round: u64,
    },
    /// Answers a survey.
    Inventory {
        /// As in the survey.
        round: u64,
        /// What the sender holds.
        inventory: Box<Inventory>,
    },
    /// Asks for these entries.
    Fetch(Vec<Span>),
    /// Answers a fetch with the requested entries that the sender has, as many as fit.
    Copies(Vec<Entry>),
    /// Asks for a snapshot at this index or later.
    FetchSnapshot(Index),
}

/// What a replica holds, or should hold.
#[derive(Clone, Debug)]
pub struct Inventory {
    pub(crate) outline: Outline,
    /// Whether the outline has all that the replica has promised and acknowledged.
    pub(crate) is_complete: bool,
    /// Whether the outline is incomplete only because the replica has an intact, older copy of its
    /// files.
    pub(crate) is_older_copy: bool,
    /// Whether the replica is the leader, and has every entry that an earlier leader may have
    /// decided.
    pub(crate) is_leader: bool,
    /// The number of the asking peer's last incarnation that the replica has seen. A replica in
    /// repair sends zero or `OLDER_COPY_MARK`.
    pub(crate) peer_life: u64,
    /// The highest index at which the replica can supply a snapshot. It may have to take that
    /// snapshot first.
    pub(crate) state: Index,
    pub(crate) electorate: Electorate,
}

/// The configurations that may still decide, as far as one replica knows. Their positions are
/// indexes or views.
#[derive(Clone, Debug)]
pub(crate) struct Electorate {
    /// The last position known to be decided.
    pub(crate) decided: u64,
    /// The configuration at `decided`.
    pub(crate) in_force: Arc<Members>,
    /// The configurations in the log after `decided`, each with its index.
    pub(crate) proposed: Vec<(Index, Arc<Members>)>,
}

wire_enum!(RepairMessage {
    0 Survey { round },
    1 Inventory { round, inventory },
    2 Fetch(spans),
    3 Copies(entries),
    4 FetchSnapshot(at),
});
wire_struct!(Electorate { decided, in_force, proposed });

/// The value of `peer_life` on the wire that marks an older copy. Other incomplete inventories
/// have zero there.
const OLDER_COPY_MARK: u64 = 1;

impl Wire for Inventory {
    fn encode(&self, out: &mut BytesMut) {
        let peer_life = if self.is_older_copy { OLDER_COPY_MARK } else { self.peer_life };
        self.outline.encode(out);
        self.is_complete.encode(out);
        self.is_leader.encode(out);
        peer_life.encode(out);
        self.state.encode(out);
        self.electorate.encode(out);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let outline = Outline::decode(from)?;
        let is_complete = bool::decode(from)?;
        let is_leader = bool::decode(from)?;
        let peer_life = bounded(from)?;
        Ok(Inventory {
            outline,
            is_complete,
            is_older_copy: !is_complete && peer_life == OLDER_COPY_MARK,
            is_leader,
            peer_life,
            state: Index::decode(from)?,
            electorate: Electorate::decode(from)?,
        })
    }
}

impl Electorate {
    /// Reads the configurations from an outline. The `founders` are in force if it names none.
    pub(crate) fn of(rules: &Rules, outline: &Outline, founders: &Arc<Members>) -> Electorate {
        let terms = (rules.terms)(outline);
        if let Some(in_force) = terms.members {
            return Electorate { decided: terms.current.number, in_force, proposed: Vec::new() };
        }
        let in_force = outline.base_at(outline.decided).and_then(|base| base.members);
        let proposed = outline.configurations.iter().filter(|(at, _)| *at > outline.decided);
        Electorate {
            decided: outline.decided.0,
            in_force: in_force.unwrap_or_else(|| founders.clone()),
            proposed: proposed.cloned().collect(),
        }
    }
}

/// Builds the response to a [`RepairMessage::Fetch`] from the entries that a replica with this
/// outline holds. Returns `None` if it holds none of the `wanted` entries.
///
/// In Paxos, a value of a higher ballot may replace an accepted one, and so may the decided value:
/// if the lost value was chosen, both are equal to it.
pub(crate) fn copies(
    layout: Layout,
    wanted: &[Span],
    outline: &Outline,
    held: impl Iterator<Item = Entry>,
) -> Option<RepairMessage> {
    let mut entries = Vec::new();
    let mut bytes = 0;
    for mut entry in held {
        let Some(wanted_epoch) = Span::find(wanted, entry.at) else { continue };
        let is_decided = entry.at <= outline.decided
            && Span::find(&outline.spans, entry.at) == Some(entry.epoch);
        let is_copy = match layout {
            // An entry of another term at the same index may hold other commands.
            Layout::Chain => entry.epoch == wanted_epoch,
            Layout::Slots => entry.epoch >= wanted_epoch || is_decided,
        };
        mutant!(RepairCopiesByIndex => let is_copy = true);
        if !is_copy {
            continue;
        }
        let is_first = bytes == 0;
        bytes += entry.value.bytes();
        if !is_first && bytes > COPIES_BYTES_MAX {
            break;
        }
        entry.epoch = match layout {
            Layout::Chain => wanted_epoch,
            Layout::Slots => wanted_epoch.max(entry.epoch),
        };
        entries.push(entry);
    }
    (!entries.is_empty()).then_some(RepairMessage::Copies(entries))
}
