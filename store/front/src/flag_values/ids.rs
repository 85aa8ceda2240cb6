//! Ids of members and clusters: the first eight bytes of a hash over their URLs and names.

use sha2::{Digest, Sha256};
use synod_core::NodeId;

use super::Address;

/// Returns the ID of a member that is added at run time. `nanos` is the current time, so a member
/// that is added again with the same URLs gets a new ID.
#[must_use]
pub fn added_member_id(urls: &[Address], cluster: u64, nanos: u128) -> NodeId {
    let mut hash = Sha256::new();
    hash.update(b"synod added member");
    for address in urls {
        hash.update(address.to_string());
        hash.update([0]);
    }
    hash.update(cluster.to_be_bytes());
    hash.update(nanos.to_be_bytes());
    NodeId(first_eight(hash))
}

/// The first eight bytes of a hash as a number, never 0.
#[must_use]
pub fn first_eight(hash: impl Digest) -> u64 {
    let digest = hash.finalize();
    let mut first = [0; 8];
    first.copy_from_slice(&digest[..8]);
    // 0 stands for "no member".
    u64::from_be_bytes(first).max(1)
}
