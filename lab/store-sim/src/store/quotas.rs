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

/// The prefix of a quota that the store's last revision has exceeded with a put. That must be the
/// last command.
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
        let has_too_many_bytes =
            has_put && (1..usage.live_bytes + usage.history_bytes).contains(&quota.limits.bytes);
        let has_too_many_keys =
            usage.keys > *keys_before && (1..usage.keys).contains(&quota.limits.keys);
        (has_too_many_bytes || has_too_many_keys).then(|| quota.prefix.clone())
    })
}
