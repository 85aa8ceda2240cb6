//! The encoding of Multi-Paxos' messages and records.

use synod_core::{wire_enum, wire_struct};

use super::message::{Purpose, Pvalue, Range, Record};

wire_struct!(Pvalue { at, ballot, value });
wire_struct!(Range { first, last });
wire_enum!(Purpose { 0 Election, 1 Transfer });

wire_enum!(Record {
    1 Promised(ballot),
    2 Accepted(pvalue),
    3 Decided(upto),
    4 Base { at, members },
    5 Life(life),
});
