//! Faults in plain words, for traces and reports.

use synod_core::NodeId;

use crate::disk::{Call, Effect, Loss, Trap};
use crate::faults::Packets;

/// Describes the data that a power failure loses.
pub(super) fn loss(loss: Loss) -> &'static str {
    match loss {
        Loss::Nothing => "no data",
        Loss::Everything => "all unsynced data",
        Loss::Suffix => "the end of the unsynced data",
        Loss::Sectors => "some unsynced sectors",
        Loss::Reordered => "some unsynced writes",
        Loss::Names => "the unsynced file names",
    }
}

/// Describes a power failure or an error that is planned for a future disk call.
pub(super) fn trap(Trap { skip, only, effect }: Trap) -> String {
    let call = match only {
        Some(Call::Write) => "write",
        Some(Call::Read) => "read",
        Some(Call::Rename) => "rename",
        Some(Call::Remove) => "file deletion",
        Some(Call::Create) => "file creation",
        Some(Call::SyncDir) => "directory sync",
        Some(Call::SyncData | Call::SyncAll | Call::Settle) => "sync",
        Some(Call::Preallocate | Call::Shrink) => "change of a file's size",
        Some(Call::List | Call::Open) | None => "disk operation",
    };
    let call = coming(call, skip);
    match effect {
        Effect::CutBefore => format!("will lose its power during {call}"),
        Effect::CutAfter => format!("will lose its power right after {call}"),
        Effect::FailOnce => format!("its disk will fail once, at {call}"),
        Effect::FailForEver => format!("its disk will keep failing, beginning with {call}"),
    }
}

/// Describes a crash that is planned at a send, after `skip` matching packets.
pub(super) fn last_packet(packets: Packets, skip: u64) -> String {
    let message =
        if packets == Packets::Rare { "rare message (such as a vote)" } else { "message" };
    format!("will crash at {}", coming(message, skip))
}

/// Names the occurrence of `event` that follows `skip` others.
fn coming(event: &str, skip: u64) -> String {
    if skip == 0 {
        format!("its next {event}")
    } else {
        format!("{event} number {} from now", skip + 1)
    }
}

/// Describes directed links. Two opposite directions are named once, as "between n1 and n2".
pub(super) fn links(links: &[(NodeId, NodeId)]) -> String {
    let mut named = Vec::new();
    for &(from, to) in links {
        if !links.contains(&(to, from)) {
            named.push(format!("from {from:?} to {to:?}"));
        } else if from < to {
            named.push(format!("between {from:?} and {to:?}"));
        }
    }
    if named.is_empty() { "no links".to_owned() } else { format!("the links {}", named.join(", ")) }
}
