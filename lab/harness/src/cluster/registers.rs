//! The register workload: reads, writes and transactions on a few keys that all clients share.

use synod_api::etcdserverpb::request_op::Request::{RequestDeleteRange, RequestPut, RequestRange};
use synod_api::mvccpb::KeyValue;

use super::client::Failure;
use super::requests::{delete, get, list, modified_at, pairs_read, put, revision, txn};
use super::session::Session;

/// The directory of the keys.
pub(super) const DIRECTORY: &str = "register";
const KEYS: usize = 5;

fn key(number: usize) -> String {
    format!("{DIRECTORY}/{}", number % KEYS)
}

/// Runs one client until the load ends.
pub(super) fn run(session: &mut Session<'_>) {
    if session.process % 3 == 2 {
        return read_from_one_member(session);
    }
    // The revision of each key's last write, as far as this client knows.
    let mut known = [0; KEYS];
    while session.next_round() {
        let number = session.rng.below(KEYS as u64) as usize;
        if let Ok(modified) = operate(session, number, known[number]) {
            known[number] = modified;
            session.complete_round();
        }
    }
}

/// A member is most likely to be stale just after a restart, a pause or a partition, when the other
/// clients have left it. This client has a read waiting for it then.
fn read_from_one_member(session: &mut Session<'_>) {
    (session.member, session.is_pinned) = (session.process / 3 % session.load.cluster.size(), true);
    while session.next_round() {
        if session.execute(&list(DIRECTORY)).is_ok() {
            session.complete_round();
        }
    }
}

/// One random operation on a key that was last seen at revision `known`. Returns the key's revision
/// after it.
fn operate(session: &mut Session<'_>, number: usize, known: i64) -> Result<i64, Failure> {
    let (name, value) = (key(number), session.load.unique());
    let modified = |pair: Option<&KeyValue>| pair.map_or(0, |pair| pair.mod_revision);
    let (unchanged, read) = (Some(modified_at(&name, known)), Some(RequestRange(get(&name))));
    let transaction = match session.rng.below(20) {
        0..8 => return Ok(modified(session.execute(&get(&name))?.kvs.first())),
        8 => {
            return Ok(modified(
                session.execute(&list(DIRECTORY))?.kvs.iter().find(|pair| pair.key == name),
            ));
        }
        9..13 => return Ok(revision(&session.execute(&put(&name, value))?.header)),
        13..15 => txn(None, [&name, &key(number + 1)].map(|key| RequestPut(put(key, value))), None),
        15..18 => txn(unchanged, [RequestPut(put(&name, value))], read),
        // With a condition, so that the checker need not consider a timed-out deletion for the rest
        // of the run.
        _ => txn(unchanged, [RequestDeleteRange(delete(&name))], read),
    };
    let response = session.execute(&transaction)?;
    Ok(if response.succeeded {
        revision(&response.header)
    } else {
        modified(pairs_read(&response).next())
    })
}
