//! The encoding of Raft's messages and records.

use synod_core::wire_enum;

use super::message::{Purpose, Record};

wire_enum!(Purpose { 0 Probe, 1 Election, 2 Transfer });

wire_enum!(Record {
    1 Vote { term, voted_for },
    2 Entry { at, entry },
    3 SnapshotBase { last, members },
    4 Life(life),
});
