//! Packets and configurations in words, for scripts, recorded runs and pictures.

use synod_core::Members;
use synod_node::{Beat, Envelope};
use synod_replica::{Packet, RepairMessage};

/// One line for a packet, without the bytes of snapshots.
#[must_use]
pub fn show_packet(packet: &Packet) -> String {
    match packet {
        Packet::Protocol(message) => format!("{message:?}"),
        Packet::Chunk(chunk) => {
            let end = if chunk.end.is_some() { ", the last" } else { "" };
            format!(
                "Chunk {{ of {:?}, bytes {}..{}/{}{end} }}",
                chunk.at,
                chunk.offset,
                chunk.offset + chunk.data.len() as u64,
                chunk.total
            )
        }
        Packet::Held { upto, .. } => format!("Held {{ upto: {upto} }}"),
        Packet::Repair(RepairMessage::Survey { .. }) => "Survey".to_owned(),
        Packet::Repair(RepairMessage::Inventory { inventory, .. }) => format!("{inventory:?}"),
        Packet::Repair(message) => format!("{message:?}"),
        Packet::Arrived { .. } => "Arrived".to_owned(),
        Packet::Rejected { .. } => "Rejected".to_owned(),
    }
}

/// Returns the kind of a formatted message or record, which is its first word: `Vote` for
/// `Vote { .. }`.
#[must_use]
pub fn kind_of(shown: &str) -> &str {
    shown.split([' ', '{', '(']).next().unwrap_or_default()
}

/// One line for a message between members.
#[must_use]
pub fn show_envelope(envelope: &Envelope) -> String {
    match envelope {
        Envelope::Packet(packet) => show_packet(packet),
        Envelope::Request(_, request) => format!("Request {{ {request:?} }}"),
        Envelope::Reply(_, reply) => format!("Response {{ {reply:?} }}"),
        Envelope::Lease(message) => format!("{message:?}"),
        Envelope::Progress(progress) => format!("{progress:?}"),
        Envelope::Witness(note, proof) => format!("{note:?} {proof:?}"),
        Envelope::Claim(claim) => claim.to_string(),
        Envelope::Service(_) => "Service".to_owned(),
        Envelope::Beat(Beat { term, leader, unreachable, .. }) => {
            format!("Beat {{ term: {term}, leader: {leader:?}, unreachable: {unreachable:?} }}")
        }
    }
}

/// Formats a configuration as `voters 1 2 3, outgoing 1 2, learners 4`, without the empty sets.
pub(crate) fn show_members(members: &Members) -> String {
    let sets = [
        ("voters", &members.voters),
        ("outgoing", &members.outgoing),
        ("learners", &members.learners),
        ("learners next", &members.learners_next),
    ];
    let shown = sets.iter().filter(|(_, set)| !set.is_empty()).map(|(name, set)| {
        let nodes: Vec<String> = set.iter().map(ToString::to_string).collect();
        format!("{name} {}", nodes.join(" "))
    });
    shown.collect::<Vec<_>>().join(", ")
}
