//! Quotas by key prefix, in bytes and in keys.
//!
//! The bytes of a prefix are those that the store's own quota counts: all versions and tombstones
//! that are not compacted. So rewriting one key fills its prefix and not the store, and a deletion
//! frees bytes at the next compaction.
//!
//! Only the limits are stored. The usage follows from the versions: it is counted when a quota is
//! set or a snapshot is read, and every write updates it (`ledger`). `check` decides whether a
//! write fits. [`kubernetes`] warns of quotas that can stop a Kubernetes cluster.

pub(crate) mod check;
pub mod kubernetes;
pub(crate) mod ledger;

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use synod_core::Wire;
use synod_core::wire::{Reader, WireError, put_bytes, put_u64};

/// Prefixes with a quota; a further one is refused.
pub const QUOTAS_MAX: usize = 1024;

/// Bytes of a prefix with a quota; a longer one is refused.
pub const QUOTA_PREFIX_BYTES_MAX: usize = 512;

/// The room that a put needs beyond its key and value: more than any version's numbers and
/// overhead.
pub const PUT_OVERHEAD_BYTES: u64 = 100;

/// The limits of a prefix; 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuotaLimits {
    /// The size of live data and history.
    pub bytes: u64,
    /// The number of keys that exist.
    pub keys: u64,
}

impl QuotaLimits {
    /// Setting these removes a quota.
    pub const NONE: QuotaLimits = QuotaLimits { bytes: 0, keys: 0 };
}

/// A quota and its usage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    /// The prefix; empty for all keys.
    pub prefix: Bytes,
    /// The limits of the prefix.
    pub limits: QuotaLimits,
    /// The size of the live data and history under the prefix.
    pub bytes: u64,
    /// The number of existing keys with the prefix.
    pub keys: u64,
    /// Writes that the quota has refused since this replica loaded its state. Not replicated.
    pub refusals: u64,
}

/// The stored part of all quotas: the limits by prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuotaTable(pub BTreeMap<Bytes, QuotaLimits>);

impl Wire for QuotaLimits {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, self.bytes);
        put_u64(out, self.keys);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(QuotaLimits { bytes: from.u64("quota of bytes")?, keys: from.u64("quota of keys")? })
    }
}

impl Wire for QuotaTable {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, self.0.len() as u64);
        for (prefix, limits) in &self.0 {
            put_bytes(out, prefix);
            limits.encode(out);
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let mut table = BTreeMap::new();
        for _ in 0..from.count("quotas", QUOTAS_MAX as u64)? {
            table.insert(from.bytes("prefix")?, QuotaLimits::decode(from)?);
        }
        Ok(QuotaTable(table))
    }
}
