//! Decides which deletions get an [audit line](crate::audit).
//!
//! An application that deletes prefixes all day must neither flood the log nor hide a mistake. So
//! each client, which is a user at a host, gets a few lines in an interval for each top-level
//! prefix, and one for each deletion that is much larger than its others. The rest is summed up in
//! one line at the end of the interval.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_kv::op::{DeleteRange, Op, OpReply, Txn, TxnOp, TxnOpReply, TxnReply};

/// A request that deletes at least this many keys gets an audit line.
pub(crate) const MANY_KEYS: u64 = 10;
/// The duration for which a client's lines are counted.
const INTERVAL: Duration = Duration::from_secs(600);
/// Audit lines in ten minutes for one client's deletions under one top-level prefix; further
/// deletions are summed up.
const PREFIX_LINES_MAX: usize = 5;
/// Audit lines in ten minutes for all deletions of one client; further ones are summed up.
const CLIENT_LINES_MAX: usize = 20;
/// Clients whose deletions are counted apart; further ones share the address `other`.
const DELETING_CLIENTS_MAX: usize = 256;
/// The bytes of a key that can belong to its top-level prefix.
const TOP_LEVEL_BYTES: usize = 64;

/// The deletions that a request contains, in both branches of a transaction.
pub(crate) fn deletions_in(op: &Op) -> Vec<&DeleteRange> {
    fn gather<'a>(txn: &'a Txn, found: &mut Vec<&'a DeleteRange>) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::DeleteRange(delete) => found.push(delete),
                TxnOp::Txn(inner) => gather(inner, found),
                TxnOp::Range(_) | TxnOp::Put(_) | TxnOp::Empty => {}
            }
        }
    }
    let mut found = Vec::new();
    match op {
        Op::DeleteRange(delete) => found.push(delete),
        Op::Txn(txn) => gather(txn, &mut found),
        _ => {}
    }
    found
}

/// Whether a request can delete [`MANY_KEYS`]. It allocates nothing, because every write asks.
pub(crate) fn may_delete_many(op: &Op) -> bool {
    fn keys_at_most(delete: &DeleteRange) -> u64 {
        if delete.range_end.is_empty() { 1 } else { MANY_KEYS }
    }
    fn sum(txn: &Txn) -> u64 {
        let of_op = |op: &TxnOp| match op {
            TxnOp::DeleteRange(delete) => keys_at_most(delete),
            TxnOp::Txn(inner) => sum(inner),
            TxnOp::Range(_) | TxnOp::Put(_) | TxnOp::Empty => 0,
        };
        txn.success.iter().chain(&txn.failure).map(of_op).sum()
    }
    match op {
        Op::DeleteRange(delete) => keys_at_most(delete) >= MANY_KEYS,
        Op::Txn(txn) => sum(txn) >= MANY_KEYS,
        _ => false,
    }
}

/// The deletions that a request has executed, each with its number of deleted keys.
pub(crate) fn executed<'a>(op: &'a Op, reply: &OpReply) -> Vec<(&'a DeleteRange, u64)> {
    fn gather<'a>(txn: &'a Txn, reply: &TxnReply, found: &mut Vec<(&'a DeleteRange, u64)>) {
        let branch = if reply.succeeded { &txn.success } else { &txn.failure };
        for pair in branch.iter().zip(&reply.responses) {
            match pair {
                (TxnOp::DeleteRange(delete), TxnOpReply::DeleteRange(reply)) => {
                    found.push((delete, reply.deleted.unsigned_abs()));
                }
                (TxnOp::Txn(inner), TxnOpReply::Txn(reply)) => gather(inner, reply, found),
                _ => {}
            }
        }
    }
    let mut found = Vec::new();
    match (op, reply) {
        (Op::DeleteRange(delete), OpReply::DeleteRange(reply)) => {
            found.push((delete, reply.deleted.unsigned_abs()));
        }
        (Op::Txn(txn), OpReply::Txn(reply)) => gather(txn, reply, &mut found),
        _ => {}
    }
    found
}

/// A user at a host. The port is left out, because a client may connect for each request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Deleter {
    pub(crate) user: Arc<str>,
    pub(crate) host: Arc<str>,
}

/// The deletions of one client that got no line of their own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Omitted {
    pub(crate) requests: u64,
    pub(crate) keys: u64,
    /// The revision of the first confirmed one, if any.
    pub(crate) first_revision: Option<i64>,
    /// The revision of the last confirmed one, if any.
    pub(crate) last_revision: Option<i64>,
}

/// One client's deletions in its current interval.
struct Interval {
    start: Instant,
    /// The number of lines for each top-level prefix.
    lines: BTreeMap<Bytes, usize>,
    /// The most keys that a line has reported.
    largest: u64,
    omitted: Omitted,
}

/// The recent deletions of all clients.
#[derive(Default)]
pub(crate) struct RecentDeletions(BTreeMap<Deleter, Interval>);

impl RecentDeletions {
    /// Counts a deletion of `keys` keys from `first_key` on. Returns whether it gets its own line.
    pub(crate) fn admit(
        &mut self,
        now: Instant,
        mut client: Deleter,
        first_key: &[u8],
        keys: u64,
        revision: Option<i64>,
    ) -> bool {
        if self.0.len() >= DELETING_CLIENTS_MAX && !self.0.contains_key(&client) {
            client = Deleter { user: "".into(), host: "other".into() };
        }
        let interval = self.0.entry(client).or_insert_with(|| Interval {
            start: now,
            lines: BTreeMap::new(),
            largest: 0,
            omitted: Omitted::default(),
        });
        let prefix = top_level(first_key);
        let has_lines_left = interval.lines.values().sum::<usize>() < CLIENT_LINES_MAX
            && interval.lines.get(prefix).is_none_or(|lines| *lines < PREFIX_LINES_MAX);
        // Each such line doubles the threshold, so there are few of them.
        let is_unusually_large = keys >= 2 * interval.largest;
        if has_lines_left || is_unusually_large {
            *interval.lines.entry(Bytes::copy_from_slice(prefix)).or_default() += 1;
            interval.largest = interval.largest.max(keys);
            return true;
        }
        let omitted = &mut interval.omitted;
        omitted.requests += 1;
        omitted.keys += keys;
        omitted.first_revision = omitted.first_revision.or(revision);
        omitted.last_revision = revision.or(omitted.last_revision);
        false
    }

    /// Ends the intervals that are over, and returns the deletions that got no line in them.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<(Deleter, Omitted)> {
        let ended = self.0.extract_if(.., |_, interval| now - interval.start >= INTERVAL);
        let sums = ended.map(|(client, interval)| (client, interval.omitted));
        sums.filter(|(_, omitted)| omitted.requests > 0).collect()
    }
}

/// The part of a key before its first separator. A leading slash does not count as one.
fn top_level(key: &[u8]) -> &[u8] {
    let key = &key[..key.len().min(TOP_LEVEL_BYTES)];
    let separator = key.iter().skip(1).position(|byte| matches!(byte, b'/' | b':'));
    separator.map_or(key, |place| &key[..=place])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(user: &str) -> Deleter {
        Deleter { user: user.into(), host: "10.0.0.7".into() }
    }

    /// A flood gets a few lines and a sum. It hides neither another client, nor another prefix, nor
    /// a much larger deletion.
    #[test]
    fn a_flood_hides_no_mistake() {
        let start = Instant::now();
        let mut recent = RecentDeletions::default();
        let mut admit = |user, key: &str, keys, revision| {
            recent.admit(start, client(user), key.as_bytes(), keys, Some(revision))
        };
        let lines = (1..=1000).filter(|n| admit("app", &format!("/jobs/{n}/"), 20, *n)).count();
        assert_eq!(lines, PREFIX_LINES_MAX);
        assert!(admit("anna", "/jobs/7/", 20, 1001));
        assert!(admit("app", "/routes/", 20, 1002));
        assert!(admit("app", "/jobs/", 40, 1003));
        let lines = (1..=1000).filter(|n| admit("other", &format!("job-{n}"), 20, *n)).count();
        assert_eq!(lines, CLIENT_LINES_MAX);

        assert_eq!(recent.expire(start + INTERVAL / 2), []);
        let sum = Omitted {
            requests: 995,
            keys: 19_900,
            first_revision: Some(6),
            last_revision: Some(1000),
        };
        assert_eq!(recent.expire(start + INTERVAL)[0], (client("app"), sum));
        assert!(recent.admit(start + INTERVAL, client("app"), b"/jobs/1/", 20, None));
    }
}
