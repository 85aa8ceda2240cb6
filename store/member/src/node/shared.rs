//! What the node's task and the services share.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use synod_core::{NodeId, Order};
use synod_engine::Engine;
use synod_front::backend::{Identity, MemberInfo, SharedStore};
use synod_front::call::wakers::WatchWakers;
use synod_front::contract::Contract;
use synod_front::diagnosis::CertificateRefusal;
use synod_kv::Store;
use synod_net::PeerSecurity;
use synod_proxy::testimony::signer::AnswerSigner;
use tokio::sync::{Notify, watch};

use super::proposals::{Proposal, Proposals};

/// The state shared by the event loop and the services.
pub(crate) struct Shared {
    pub(crate) engine: Engine<Proposal>,
    pub(crate) identity: Identity,
    pub(crate) order: Order,
    pub(crate) contract: Contract,
    pub(crate) store: SharedStore,
    pub(crate) proposals: Proposals,
    /// The initial members, used until they have published their names and URLs.
    pub(crate) founders: Vec<MemberInfo>,
    pub(crate) peer_security: Arc<PeerSecurity>,
    pub(super) peer_findings: Mutex<PeerFindings>,
    /// Set by the [gate](crate::gate).
    pub(crate) admits_clients: watch::Sender<bool>,
    pub(crate) stopping: watch::Sender<bool>,
    /// Whether the log's disk has completed no write for longer than a client waits.
    pub(crate) is_disk_hung: AtomicBool,
    /// The revision of the last compaction whose memory has been freed. This is unrelated to the
    /// scrub that looks for damage in files.
    pub(crate) scrubbed: watch::Sender<i64>,
    /// Wakes the task that disarms a needless NOSPACE alarm of this member.
    pub(crate) needless_alarm: Notify,
    /// The number of damaged values of which no member has supplied a copy.
    pub(crate) values_lost: AtomicU64,
    /// Whether a peer that may have those values has not answered.
    pub(crate) repair_awaits_peers: AtomicBool,
    pub(crate) wakers: Arc<WatchWakers>,
    /// Signs this member's answers to a proxy; set only under a protocol with keys.
    pub(crate) signer: OnceLock<Arc<AnswerSigner>>,
    /// The continuous backup, if there is one.
    pub(crate) backup: OnceLock<Arc<synod_backup::Backup>>,
}

/// The results of the last check of the peers' certificates and clocks.
#[derive(Clone, Default)]
pub(super) struct PeerFindings {
    pub(super) refusals: BTreeMap<NodeId, CertificateRefusal>,
    pub(super) clock_offset_millis: Option<i64>,
}

impl Shared {
    /// A member's name and URLs: those in the store, or those of the founding flags until it has
    /// published them.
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
