//! Quotas in the workload, and their oracle, which counts with the usage report instead of the
//! quotas' own sums.

use bytes::Bytes;
use synod_core::Rng;
use synod_kv::Store;
use synod_kv::quota::QuotaLimits;
use synod_kv::usage::{UsageOptions, UsageOrder, UsageScope};

use super::ask::Ask;

/// Keys are named by their digits, so the first of these prefixes contains the other two.
const PREFIXES: [u64; 3] = [70, 700, 701];

/// A key under two of the prefixes.
pub(super) fn key(rng: &mut Rng) -> u64 {
    7000 + 10 * rng.below(2) + rng.below(3)
}

/// Sets or removes a quota that a few writes fill.
pub(super) fn change(rng: &mut Rng) -> Ask {
    let prefix = PREFIXES[rng.below(PREFIXES.len() as u64) as usize];
    Ask::Quota { prefix, limits: QuotaLimits { bytes: 700 * rng.below(3), keys: rng.below(3) } }
}

/// Returns the prefix of a quota that a put has just exceeded. Call it right after a command that
/// created a revision; `keys_before` has each quota's number of keys before that command.
pub(super) fn exceeded(store: &Store, keys_before: &[u64]) -> Option<Bytes> {
    let options =
        UsageOptions { separator: b'/', depth: 0, top: 0, order: UsageOrder::Size, recent: 1 };
    store.prefix_quotas().zip(keys_before).find_map(|(quota, keys_before)| {
        let usage = store
            .view()
            .usage(&UsageScope::of(quota.prefix.clone()), options, || false)?
            .total
            .usage;
        // No request of the workload both puts and deletes.
        let has_put = usage.writes > 0 && usage.keys >= *keys_before;
        let bytes = usage.live_bytes + usage.history_bytes;
        let has_too_many_bytes = has_put && is_over_limit(bytes, quota.limits.bytes);
        let has_too_many_keys =
            usage.keys > *keys_before && is_over_limit(usage.keys, quota.limits.keys);
        (has_too_many_bytes || has_too_many_keys).then(|| quota.prefix.clone())
    })
}

/// A limit of zero means that there is none.
fn is_over_limit(amount: u64, limit: u64) -> bool {
    limit > 0 && amount > limit
}
