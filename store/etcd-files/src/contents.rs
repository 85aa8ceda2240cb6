//! The state of an etcd member apart from the versions of its keys.
//!
//! Versions are streamed as [`synod_kv::history::Written`], by ascending revision, so that neither
//! reader nor writer has to hold them all. Everything else is small, and is here. Users, roles and
//! members use the messages of etcd's API.

use std::collections::{BTreeMap, BTreeSet};

use synod_api::authpb::{Role, User};
use synod_api::etcdserverpb::Member;
use synod_core::Machine;
use synod_kv::Store;
use synod_kv::history::Rest;
use synod_kv::op::{Alarm, MemberAttributes};
use synod_kv::quota::QuotaTable;

/// The storage version in the files that Synod writes. etcd 3.6 and 3.7 accept it, and older
/// versions do not check it. With a higher version, 3.6 would not start.
const STORAGE_VERSION: &str = "3.6.0";

/// Everything in a storage file except the versions of keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Contents {
    /// The revision of the store.
    pub revision: i64,
    /// The revision that was compacted last; 0: none.
    pub compacted: i64,
    /// The leases, by ID.
    pub leases: BTreeMap<i64, Lease>,
    /// The active alarms.
    pub alarms: BTreeSet<Alarm>,
    /// The users and roles.
    pub auth: Auth,
    /// The quotas of prefixes, which etcd ignores.
    pub quotas: Option<QuotaTable>,
    /// The cluster's members, by their id.
    pub members: BTreeMap<u64, Member>,
    /// The IDs of removed members, which must not be used again.
    pub removed: BTreeSet<u64>,
    /// The index of the last applied log entry: etcd's consistent index.
    pub index: u64,
    /// The term of that entry; 0: not known (etcd 3.4).
    pub term: u64,
    /// The etcd version that all members support, such as `3.6.0`; empty if unknown.
    pub cluster_version: String,
    /// The version that members are being rolled back to, if any.
    pub downgrade: Option<String>,
    /// The version of the file's schema, such as `3.6.0`; empty for etcd 3.5 and older.
    pub storage_version: String,
}

/// A lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    /// The time to live in seconds, as granted.
    pub ttl: i64,
    /// The seconds that were left at the last checkpoint; 0: none was noted since it was renewed.
    pub remaining: i64,
}

/// Users and roles.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Auth {
    /// Whether requests are checked.
    pub enabled: bool,
    /// The auth revision, which each change of users or roles raises.
    pub revision: u64,
    /// The users, by name. Passwords are bcrypt hashes.
    pub users: BTreeMap<String, User>,
    /// The roles, by name.
    pub roles: BTreeMap<String, Role>,
}

impl Contents {
    /// Collects the contents of a store. The log position stays 0, and no member is marked as a
    /// learner.
    #[must_use]
    pub fn of(store: &Store) -> Contents {
        let (_, rest, members) = store.freeze().into_parts();
        Contents::from_parts(rest, members)
    }

    /// As [`Contents::of`], from the parts of a frozen store.
    pub(crate) fn from_parts(rest: Rest, members: BTreeMap<u64, MemberAttributes>) -> Contents {
        let member = |(id, attributes): (u64, MemberAttributes)| {
            let MemberAttributes { name, client_urls, peer_urls } = attributes;
            (id, Member { id, name, peer_urls, client_urls, is_learner: false })
        };
        Contents {
            revision: rest.revision,
            compacted: rest.compacted.max(0),
            leases: rest
                .leases
                .into_iter()
                .map(|(id, ttl, remaining)| (id, Lease { ttl, remaining }))
                .collect(),
            alarms: rest.alarms,
            auth: rest.auth.into(),
            quotas: rest.quotas.filter(|quotas| !quotas.0.is_empty()),
            members: members
                .into_iter()
                .filter(|(_, attributes)| !attributes.is_tombstone())
                .map(member)
                .collect(),
            storage_version: STORAGE_VERSION.to_owned(),
            ..Contents::default()
        }
    }

    /// The part of the contents that a store is built from, together with the versions.
    #[must_use]
    pub fn rest(&self) -> Rest {
        Rest {
            revision: self.revision,
            compacted: self.compacted,
            leases: self
                .leases
                .iter()
                .map(|(id, lease)| (*id, lease.ttl, lease.remaining))
                .collect(),
            alarms: self.alarms.clone(),
            auth: (&self.auth).into(),
            quotas: self.quotas.clone(),
        }
    }
}
