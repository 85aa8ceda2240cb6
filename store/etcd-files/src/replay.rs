//! Applying the log's entries to what the storage file holds, as a member does that starts again.
//!
//! The store is Synod's own, whose rules for transactions, leases and compaction are etcd's. What
//! it does not know is looked after here: who may do what (`auth`), who is a member, and that etcd
//! carries a write out that goes over the quota and raises the alarm afterwards.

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

const NORMAL: i32 = 0;
const CONF_CHANGE: i32 = 1;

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
        carry_out(&mut store, Op::SetQuota { bytes: 0 });
        Replay { store, contents, cluster }
    }

    /// What became of it.
    pub(crate) fn end(self) -> (Store, Contents) {
        let Replay { mut store, contents, .. } = self;
        carry_out(&mut store, Op::SetQuota { bytes: synod_kv::store::QUOTA_BYTES_DEFAULT });
        store.set_auth((&contents.auth).into());
        let of_store = Contents::of(&store);
        let Contents { revision, compacted, leases, alarms, .. } = of_store;
        (store, Contents { revision, compacted, leases, alarms, ..contents })
    }

    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<(), Error> {
        let wrong =
            |what: String| Error::unfit(format!("entry {} of the log: {what}", entry.index));
        match entry.kind {
            // A leader begins its term with an empty one.
            NORMAL if entry.data.is_empty() => {}
            NORMAL => match Request::decode(entry.data.clone()) {
                Ok(Request { old: Some(old), .. }) => self.apply_old(&old),
                Ok(request) => self.apply_request(entry.index, &request),
                // Up to 3.4 the old interface's requests stood there as they were.
                Err(error) => match OldRequest::decode(entry.data.clone()) {
                    Ok(old) => self.apply_old(&old),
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
        (self.contents.index, self.contents.term) = (entry.index, entry.term);
        Ok(())
    }

    fn apply_request(&mut self, index: u64, request: &Request) {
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
        let mut op = |op: Op| carry_out(&mut self.store, op);
        if let Some(it) = &request.put {
            op(Op::Put(request::put(it)));
        } else if let Some(it) = &request.delete_range {
            op(Op::DeleteRange(request::delete_range(it)));
        } else if let Some(it) = &request.txn {
            op(Op::Txn(request::txn(it)));
        } else if let Some(it) = &request.compaction {
            op(Op::Compact { revision: it.revision });
        } else if let Some(it) = &request.lease_grant {
            op(Op::LeaseGrant { id: it.id, ttl: it.ttl.max(LEASE_TTL_MIN) });
        } else if let Some(it) = &request.lease_revoke {
            op(Op::LeaseRevoke { id: it.id });
        } else if let Some(it) = &request.lease_checkpoint {
            op(Op::LeaseCheckpoint {
                remaining: it.checkpoints.iter().map(|it| (it.id, it.remaining)).collect(),
            });
        } else if let Some(it) = &request.alarm {
            let alarm = kind_of(it.alarm).map(|kind| Alarm { member: it.member_id, kind });
            match (alarm, Action::try_from(it.action)) {
                (Some(alarm), Ok(Action::Activate)) => op(Op::Alarm(AlarmAction::Activate(alarm))),
                (Some(alarm), Ok(Action::Deactivate)) => {
                    op(Op::Alarm(AlarmAction::Deactivate(alarm)))
                }
                _ => {}
            }
        }
        if let Some(it) = &request.cluster_version {
            self.contents.cluster_version.clone_from(&it.version);
        }
        if let Some(it) = &request.downgrade {
            self.contents.downgrade = it.enabled.then(|| it.version.clone());
        }
        if let Some(it) = &request.member_attributes
            && let Some(member) = self.contents.members.get_mut(&it.member)
        {
            let attributes = it.attributes.clone().unwrap_or_default();
            (member.name, member.client_urls) = (attributes.name, attributes.client_urls);
        }
    }

    /// Of the old interface, members and their common version count; its keys were another store's.
    fn apply_old(&mut self, old: &OldRequest) {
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
            (member.name, member.client_urls) = (attributes.name, attributes.client_urls);
        }
    }

    /// A change that does not fit the members has no effect, as there.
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

/// An operation that is refused has no effect here either, and its proposer was told long ago.
fn carry_out(store: &mut Store, op: Op) {
    // Who asked was judged before, by the users and roles in `contents`.
    let op = store.by_member(op);
    let _ = store.apply_op(&op, NodeId(0), Audience::None);
}
