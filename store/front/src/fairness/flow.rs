//! The flow of a request: its user, its connection, and the first levels of its key. Under
//! overload, capacity is divided equally at each of these levels.

use std::hash::{BuildHasher, Hash};
use std::sync::LazyLock;

use foldhash::quality::RandomState;
use synod_kv::op::{Op, Txn, TxnOp};

/// Levels of a key that get a share of their own, as in `/registry/events/NAMESPACE/`.
const PREFIX_LEVELS: usize = 3;

/// Bytes of a key in which fair admission looks for prefixes.
const PREFIX_BYTES_MAX: usize = 256;

/// The index of the connection in a `Flow`. The user comes before it, and the prefixes after it.
pub(super) const CONNECTION_LEVEL: usize = 1;

fn hash(value: impl Hash) -> u64 {
    // Random, so that no client can choose to share another's flow.
    static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::default);
    HASHER.hash_one(value)
}

/// A user on a connection, as two hashes. The default, in which both are 0, is the member itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientId {
    user: u64,
    connection: u64,
}

/// The path of a request in the tree of shares: its user, its connection, and its key prefixes.
///
/// Each level is a hash that includes the levels above it. The same prefix on two connections
/// therefore has two IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow(pub(super) [u64; 2 + PREFIX_LEVELS]);

impl ClientId {
    pub(crate) fn new(user: &str, connection: u64) -> ClientId {
        ClientId { user: hash(user), connection: hash((user, connection)) }
    }

    /// Returns the flow of a request for this key. A prefix ends at `/` or `:`. For example,
    /// `/a/b/x` and `/a/b/y` share a flow, with the prefixes `/a` and `/a/b`.
    pub(crate) fn flow(self, key: &[u8]) -> Flow {
        // The search starts at 1, so that a leading `/` does not use up a level.
        let mut ends =
            (1..key.len().min(PREFIX_BYTES_MAX)).filter(|at| matches!(key[*at], b'/' | b':'));
        let mut levels = [self.user; 2 + PREFIX_LEVELS];
        levels[CONNECTION_LEVEL] = self.connection;
        for level in CONNECTION_LEVEL + 1..levels.len() {
            let prefix = ends.next().map(|end| &key[..end]);
            // Requests without a key, such as lease grants, do not share the flow of keys without a
            // prefix.
            levels[level] = hash((levels[level - 1], key.is_empty(), prefix));
        }
        Flow(levels)
    }

    /// The flow of a transaction, by its first key.
    pub(crate) fn txn_flow(self, txn: &Txn) -> Flow {
        match (txn.success.first().or(txn.failure.first()), txn.compare.first()) {
            (Some(TxnOp::Put(put)), _) => self.flow(&put.key),
            (Some(TxnOp::Range(range)), _) => self.flow(&range.key),
            (Some(TxnOp::DeleteRange(delete)), _) => self.flow(&delete.key),
            (Some(TxnOp::Txn(inner)), _) => self.txn_flow(inner),
            (_, compare) => self.flow(compare.map_or(&[], |compare| &compare.key)),
        }
    }

    /// The flow of a write.
    #[must_use]
    pub fn write_flow(self, op: &Op) -> Flow {
        match op {
            Op::Put(put) => self.flow(&put.key),
            Op::DeleteRange(delete) => self.flow(&delete.key),
            Op::Txn(txn) => self.txn_flow(txn),
            Op::Signed(signed) => self.write_flow(&signed.op),
            _ => self.flow(&[]),
        }
    }
}
