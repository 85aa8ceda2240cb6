//! The register workload: reads, writes and transactions on a few keys that all clients share,
//! lists of them at old revisions, and compactions. The checker requires their history to be
//! linearizable.
//!
//! A key's *mod revision* is the revision of its last write, or 0 if the key does not exist. Each
//! client remembers the last one that it saw, and makes some of its writes conditional on it, as a
//! compare-and-set.

use std::sync::atomic::Ordering::Relaxed;

use synod_api::etcdserverpb::request_op::Request::{RequestDeleteRange, RequestPut, RequestRange};
use synod_api::etcdserverpb::{CompactionRequest, RangeRequest, TxnRequest};
use synod_api::mvccpb::KeyValue;

use super::client::Failure;
use super::requests::{delete, get, list, modified_at, pairs_read, put, revision, txn};
use super::session::Session;

/// The keys are `register/0`, `register/1` and so on.
pub(super) const DIRECTORY: &str = "register";
/// There are few keys, so that the clients' operations often conflict.
const KEYS: usize = 5;
/// The keys in one page of a list.
const PAGE_KEYS: i64 = 2;
/// The chance that a list is followed by a compaction, which gives about one in a second. More would
/// cancel most watches that start in the past.
const COMPACTION_CHANCE: f64 = 0.1;

fn key(number: usize) -> String {
    format!("{DIRECTORY}/{number}")
}

/// Runs one client until it has no more rounds.
pub(super) fn run(session: &mut Session<'_>) {
    // `process` is the client's number. Clients 2, 5, 8 and so on only read, from members 0, 1, 2
    // and so on. By default there are three clients for each member, so each member has a reader.
    let is_reader = session.process % 3 == 2;
    if is_reader {
        let member = session.process / 3 % session.load.cluster.size();
        read_from_one_member(session, member);
        return;
    }
    // At first no key exists, and the mod revision of a missing key is 0.
    let mut known_revisions = [0; KEYS];
    while session.next_round() {
        let number = session.rng.below(KEYS as u64) as usize;
        // A failure is in the history already, and tells the client nothing new. A known revision
        // that is out of date only makes a later comparison fail.
        if let Ok(revision) = operate(session, number, known_revisions[number]) {
            known_revisions[number] = revision;
            session.complete_round();
        }
    }
}

/// Reads all registers from one member, again and again.
///
/// A member is most likely to be stale just after a restart, a pause or a partition. By then the
/// other clients have moved to other members, because their requests failed. This client never
/// moves, so it has a read waiting for the member at that moment.
fn read_from_one_member(session: &mut Session<'_>, member: usize) {
    session.member = member;
    session.is_pinned = true;
    while session.next_round() {
        if session.execute(&list(DIRECTORY)).is_ok() {
            session.complete_round();
        }
    }
}

/// Executes a random operation on the key with this number, and returns the revision to expect in
/// the key's next comparison. `known_revision` is the result of this client's last successful
/// operation on the key.
fn operate(session: &mut Session<'_>, number: usize, known_revision: i64) -> Result<i64, Failure> {
    let name = key(number);
    // No value is written by two operations, so a read shows which write it saw.
    let value = session.load.unique_number();
    let if_unchanged = Some(modified_at(&name, known_revision));
    // After a failed comparison the client learns the current revision, so its next can succeed.
    let else_read = Some(RequestRange(get(&name)));
    // Nearly half of the operations only read, and the others change something for them to see. The
    // exact shares are arbitrary.
    match session.rng.below(20) {
        0..8 => {
            let response = session.execute(&get(&name))?;
            Ok(mod_revision(response.kvs.first()))
        }
        // All keys at once: this read would see it if a write of two keys were not atomic.
        8 => {
            let response = session.execute(&list(DIRECTORY))?;
            read_the_past(session, &response.kvs)?;
            Ok(mod_revision(response.kvs.iter().find(|pair| pair.key == name)))
        }
        // A put's response has the store's new revision, which is the key's new mod revision.
        9..13 => {
            let response = session.execute(&put(&name, value))?;
            Ok(revision(&response.header))
        }
        // Two keys at once: no read and no watcher may see only one of the writes.
        13..15 => {
            let neighbor = key((number + 1) % KEYS);
            let writes = [RequestPut(put(&name, value)), RequestPut(put(&neighbor, value))];
            transact(session, &txn(None, writes, None))
        }
        // A compare-and-set.
        15..18 => transact(session, &txn(if_unchanged, [RequestPut(put(&name, value))], else_read)),
        // Every deletion has a condition. A timed-out deletion without one could take effect at any
        // later time, and the checker would have to consider that for the rest of the run. With the
        // condition, it can take effect only while the key has this mod revision.
        _ => transact(session, &txn(if_unchanged, [RequestDeleteRange(delete(&name))], else_read)),
    }
}

/// Lists the keys at the oldest revision that wrote one of these pairs, and sometimes compacts the
/// store there first. That revision deleted no key: old releases of etcd omit such a deletion from a
/// watch that starts at the compacted revision.
fn read_the_past(session: &mut Session<'_>, pairs: &[KeyValue]) -> Result<(), Failure> {
    let Some(revision) = pairs.iter().map(|pair| pair.mod_revision).min() else { return Ok(()) };
    // The history would not explain the refusals of members that also compact by themselves.
    if session.load.cluster.compacts_itself {
        return Ok(());
    }
    if revision <= session.load.watched.load(Relaxed) && session.rng.chance(COMPACTION_CHANCE) {
        session.execute(&CompactionRequest { revision, physical: false })?;
        // The checker will require a refusal.
        let _ = session.execute(&RangeRequest { revision: revision - 1, ..list(DIRECTORY) });
    }
    let mut page = RangeRequest { revision, limit: PAGE_KEYS, ..list(DIRECTORY) };
    // A wrong store may report further pages for ever.
    for _ in 0..KEYS {
        let response = session.execute(&page)?;
        let Some(last) = response.kvs.last().filter(|_| response.more) else { break };
        page.key = [&last.key[..], b"\0"].concat().into();
        session.switch_member();
    }
    Ok(())
}

/// Executes a transaction that changes a key, or reads it if the condition does not hold. Returns
/// the revision of the change, or the mod revision that was read.
///
/// After a deletion the result is wrong, because a deleted key has the mod revision 0. That is
/// harmless: the client's next comparison fails, and its read finds the right revision.
fn transact(session: &mut Session<'_>, transaction: &TxnRequest) -> Result<i64, Failure> {
    let response = session.execute(transaction)?;
    if response.succeeded {
        return Ok(revision(&response.header));
    }
    Ok(mod_revision(pairs_read(&response).next()))
}

fn mod_revision(pair: Option<&KeyValue>) -> i64 {
    pair.map_or(0, |pair| pair.mod_revision)
}
