//! Applies the log's entries to the state of the storage file, as etcd does at a restart.
//!
//! The store is Synod's own, whose rules for transactions, leases and compaction are etcd's. Three
//! things are handled outside the store: permissions (`auth`), the membership, and the quota. etcd
//! applies a write that exceeds its quota, and raises the alarm afterwards.

use prost::Message;
use sha2::{Digest, Sha256};
use synod_api::etcdserverpb::alarm_request::AlarmAction as Action;
use synod_core::{Audience, NodeId};
use synod_kv::Store;
use synod_kv::op::{Alarm, AlarmAction, Op};

use crate::contents::Contents;
use crate::error::Error;
use crate::proto::{ConfChange, Entry, OldRequest, Request};
use crate::request;
use crate::schema::{MemberJson, kind_of};

// The values of `raftpb.EntryType`.
const NORMAL: i32 = 0;
const CONF_CHANGE: i32 = 1;

// The values of `raftpb.ConfChangeType`.
const ADD_NODE: i32 = 0;
const REMOVE_NODE: i32 = 1;
const UPDATE_NODE: i32 = 2;
const ADD_LEARNER: i32 = 3;

/// The shortest lease with etcd's default timing: one and a half election timeouts, in whole
/// seconds.
const LEASE_TTL_MIN: i64 = 2;

/// A member's state between two entries of its log.
pub(crate) struct Replay {
    pub(crate) store: Store,
    pub(crate) contents: Contents,
    cluster: u64,
}

impl Replay {
    /// Begins with what the storage file holds.
    pub(crate) fn new(mut store: Store, contents: Contents, cluster: u64) -> Replay {
        // etcd applies a write that exceeds its quota, so the replay runs without one.
        apply_to_store(&mut store, Op::SetQuota { bytes: 0 });
        Replay { store, contents, cluster }
    }

    /// Ends the replay, and returns the store and the contents, each updated from the other.
    pub(crate) fn end(self) -> (Store, Contents) {
        let Replay { mut store, contents, .. } = self;
        apply_to_store(&mut store, Op::SetQuota { bytes: synod_kv::store::QUOTA_BYTES_DEFAULT });
        store.set_auth((&contents.auth).into());
        let of_store = Contents::of(&store);
        let Contents { revision, compacted, leases, alarms, .. } = of_store;
        (store, Contents { revision, compacted, leases, alarms, ..contents })
    }

    /// Applies the next entry. It fails only if the entry cannot be decoded.
    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<(), Error> {
        let wrong =
            |what: String| Error::unfit(format!("entry {} of the log: {what}", entry.index));
        match entry.kind {
            // A leader begins its term with an empty entry.
            NORMAL if entry.data.is_empty() => {}
            NORMAL => match Request::decode(entry.data.clone()) {
                Ok(Request { old: Some(old), .. }) => self.apply_v2(&old),
                Ok(request) => self.apply_request(entry.index, &request),
                // Up to 3.4, requests of the v2 API were logged without an envelope.
                Err(error) => match OldRequest::decode(entry.data.clone()) {
                    Ok(old) => self.apply_v2(&old),
                    Err(_) => return Err(wrong(error.to_string())),
                },
            },
            CONF_CHANGE => {
                let change = ConfChange::decode(entry.data.clone())
                    .map_err(|error| wrong(error.to_string()))?;
                self.apply_change(&change).map_err(|error| wrong(error.to_string()))?;
            }
            other => return Err(wrong(format!("it is of unknown kind {other}"))),
        }
        self.contents.index = entry.index;
        self.contents.term = entry.term;
        Ok(())
    }

    fn apply_request(&mut self, index: u64, request: &Request) {
        // The salt is deterministic, so that all members that import this log get the same password
        // hashes.
        let salt = || {
            let hash = Sha256::new()
                .chain_update(self.cluster.to_be_bytes())
                .chain_update(index.to_be_bytes());
            *hash.finalize().first_chunk().expect("it has 32 bytes")
        };
        self.contents.auth.apply(request, salt);
        if !self.contents.auth.allows_request(&self.store, request) {
            return;
        }
        self.change_store(request);
        self.change_cluster(request);
    }

    /// Applies a request that concerns keys, leases or alarms.
    fn change_store(&mut self, request: &Request) {
        let mut op = |op: Op| apply_to_store(&mut self.store, op);
        if let Some(put) = &request.put {
            op(Op::Put(request::put(put)));
        } else if let Some(delete) = &request.delete_range {
            op(Op::DeleteRange(request::delete_range(delete)));
        } else if let Some(txn) = &request.txn {
            op(Op::Txn(request::txn(txn)));
        } else if let Some(compaction) = &request.compaction {
            op(Op::Compact { revision: compaction.revision });
        } else if let Some(grant) = &request.lease_grant {
            op(Op::LeaseGrant { id: grant.id, ttl: grant.ttl.max(LEASE_TTL_MIN) });
        } else if let Some(revoke) = &request.lease_revoke {
            op(Op::LeaseRevoke { id: revoke.id });
        } else if let Some(batch) = &request.lease_checkpoint {
            op(Op::LeaseCheckpoint {
                remaining: batch
                    .checkpoints
                    .iter()
                    .map(|lease| (lease.id, lease.remaining))
                    .collect(),
            });
        } else if let Some(change) = &request.alarm {
            let alarm = kind_of(change.alarm).map(|kind| Alarm { member: change.member_id, kind });
            match (alarm, Action::try_from(change.action)) {
                (Some(alarm), Ok(Action::Activate)) => op(Op::Alarm(AlarmAction::Activate(alarm))),
                (Some(alarm), Ok(Action::Deactivate)) => {
                    op(Op::Alarm(AlarmAction::Deactivate(alarm)))
                }
                _ => {}
            }
        }
    }

    /// Applies a request that concerns the cluster's version or a member's attributes.
    fn change_cluster(&mut self, request: &Request) {
        if let Some(update) = &request.cluster_version {
            self.contents.cluster_version.clone_from(&update.version);
        }
        if let Some(downgrade) = &request.downgrade {
            self.contents.downgrade = downgrade.enabled.then(|| downgrade.version.clone());
        }
        if let Some(update) = &request.member_attributes
            && let Some(member) = self.contents.members.get_mut(&update.member)
        {
            let attributes = update.attributes.clone().unwrap_or_default();
            member.name = attributes.name;
            member.client_urls = attributes.client_urls;
        }
    }

    /// Applies a v2 request that sets the cluster's version or a member's attributes. Other v2 keys
    /// belonged to a separate store, which is not imported.
    fn apply_v2(&mut self, old: &OldRequest) {
        if old.method != "PUT" {
            return;
        }
        if old.path == "/0/version" {
            self.contents.cluster_version.clone_from(&old.value);
            return;
        }
        let id =
            old.path.strip_prefix("/0/members/").and_then(|rest| rest.strip_suffix("/attributes"));
        let id = id.and_then(|id| u64::from_str_radix(id, 16).ok());
        if let Some(member) = id.and_then(|id| self.contents.members.get_mut(&id))
            && let Ok(attributes) = serde_json::from_str::<MemberJson>(&old.value)
        {
            member.name = attributes.name;
            member.client_urls = attributes.client_urls;
        }
    }

    /// Applies a membership change. As in etcd, a change that does not fit the current members has
    /// no effect.
    fn apply_change(&mut self, change: &ConfChange) -> Result<(), serde_json::Error> {
        let Contents { members, removed, .. } = &mut self.contents;
        let id = change.node;
        if removed.contains(&id) {
            return Ok(());
        }
        if change.kind == REMOVE_NODE {
            if members.remove(&id).is_some() {
                removed.insert(id);
            }
            return Ok(());
        }
        let given: MemberJson = serde_json::from_slice(&change.context)?;
        match (change.kind, members.get_mut(&id)) {
            (ADD_NODE, Some(member)) if given.is_promotion => member.is_learner = false,
            (ADD_NODE | ADD_LEARNER, None) if !given.is_promotion => {
                members.insert(id, given.member());
            }
            (UPDATE_NODE, Some(member)) => member.peer_urls = given.peer_urls,
            _ => {}
        }
        Ok(())
    }
}

/// Applies an operation and ignores the result: an operation that fails here had no effect in etcd
/// either.
fn apply_to_store(store: &mut Store, op: Op) {
    // Permissions were checked already, against the users and roles in `contents`.
    let op = store.by_member(op);
    // `NodeId(0)` is a placeholder for the member that proposed the operation.
    let _ = store.apply_op(&op, NodeId(0), Audience::None);
}
