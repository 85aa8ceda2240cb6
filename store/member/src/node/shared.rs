//! What the node's task and the services share.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use synod_net::PeerNumbers;
use parking_lot::{Mutex, RwLock};
use synod_core::{Members, NodeId};
use synod_front::backend::{Identity, MemberInfo, SharedStore, Standing};
use synod_front::call::admission::Admission;
use synod_front::call::wakers::WatchWakers;
use synod_front::contract::Contract;
use synod_kv::Store;
use synod_proxy::witness::signer::WitnessSigner;
use tokio::sync::watch;

use super::clock::Clock;
use super::inbox::Inbox;
use crate::disk::DiskNumbers;

/// The state shared by the node's task and the services.
pub(crate) struct Shared {
    pub(crate) identity: Identity,
    pub(crate) clock: Clock,
    pub(crate) contract: Contract,
    pub(crate) store: SharedStore,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) standing: Mutex<Standing>,
    pub(crate) members: RwLock<Members>,
    /// Members whose addition is in progress: the protocol may need them to commit it.
    pub(crate) joining: RwLock<Vec<NodeId>>,
    /// The initial members, used until they have published their names and URLs.
    pub(crate) founders: Vec<MemberInfo>,
    pub(crate) coordinator: watch::Sender<Option<NodeId>>,
    pub(crate) stopping: watch::Sender<bool>,
    /// Whether clients may read this member's state ([`Opening`](synod_replica::Opening)).
    pub(crate) opened: watch::Sender<bool>,
    /// Whether the cluster knows this member's name and URLs.
    pub(crate) published: watch::Sender<bool>,
    pub(crate) is_disk_stalled: AtomicBool,
    /// The last compaction whose memory has been freed.
    pub(crate) scrubbed: watch::Sender<i64>,
    pub(crate) wakers: Arc<WatchWakers>,
    /// Set once, for a protocol with keys.
    pub(crate) signer: OnceLock<Arc<WitnessSigner>>,
    pub(crate) disk: Arc<DiskNumbers>,
    pub(crate) peers: RwLock<Vec<(NodeId, Arc<PeerNumbers>)>>,
    pub(crate) leader_changes: AtomicU64,
    pub(crate) leases_expired: AtomicU64,
    pub(crate) slow_applies: AtomicU64,
}

impl Shared {
    /// A member's name and URLs: those in the store, or those of the founding flags until it has published them.
    pub(super) fn describe(&self, store: &Store, id: NodeId, is_learner: bool) -> MemberInfo {
        let Some(stored) = store.members().get(&id.0).cloned() else {
            let founder = self.founders.iter().find(|founder| founder.id == id).cloned();
            let (name, peer_urls) =
                founder.map(|founder| (founder.name, founder.peer_urls)).unwrap_or_default();
            return MemberInfo { id, name, peer_urls, client_urls: Vec::new(), is_learner };
        };
        MemberInfo {
            id,
            name: stored.name,
            peer_urls: stored.peer_urls,
            client_urls: stored.client_urls,
            is_learner,
        }
    }
}
