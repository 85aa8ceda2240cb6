//! The entry point for fuzzing everything that reads a backup.

use bytes::Bytes;
use synod_core::{Index, Wire};
use synod_kv::Store;

use crate::envelope::{Envelope, checksum};
use crate::journal::Batch;
use crate::ledger::BackupLedger;
use crate::names::{self, Format1Head, Object};
use crate::replay::Replay;
use crate::{Key, Location, Position, RestorePoint, Timestamp};

/// Passes any bytes to each of the crate's parsers, and to a replay. As an object, the bytes get a
/// valid checksum, so that the fuzzer reaches the code behind that check.
pub fn object(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = Object::parse(&text);
    let _ = text.parse::<Timestamp>();
    let _ = text.parse::<Location>();
    let _ = Key::parse(bytes);
    let _ = names::parse_horizon(&text);
    let _ = names::parse_part(&text);
    let _ = BackupLedger::parse_checkpoint(&text);
    let _ = RestorePoint::parse(&text);
    let _ = crate::system::connection_string(&text);
    let envelope = Envelope::parse(String::new(), [bytes, &checksum("", bytes)].concat().into());
    let body = envelope.and_then(|envelope| {
        envelope.open(None).or_else(|_| envelope.open(Key::parse(&[0; 32]).as_ref()))
    });
    let body = body.unwrap_or_else(|_| Bytes::copy_from_slice(bytes));
    let _ = Format1Head::decode_all(body.clone());
    for recorded in Batch::all(body.clone()).flatten().flat_map(|batch| batch.commands) {
        let _ = BackupLedger::checkpoint_in(&recorded.command);
    }
    let mut replay = Replay {
        store: Store::new(),
        time: Timestamp(0),
        is_time_exact: true,
        index: Index(u64::MAX),
        revision: u64::MAX,
    };
    let _ = replay.apply("", body, Position { index: Index(u64::MAX), ..Position::default() });
}
