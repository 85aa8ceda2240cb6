//! The Tenants service, which etcd does not have: quotas by key prefix, and the busiest clients.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use synod_api::synod as pb;
use synod_kv::Store;
use synod_kv::op::Op;
use synod_kv::quota::{QUOTA_PREFIX_BYTES_MAX, Quota, QuotaLimits, kubernetes};

use super::caller::Requester;
use super::{Service, decode};
use crate::audit::AuditLine;
use crate::background::{failed, run_short};
use crate::call::clients::INTERVAL;
use crate::call::origin::Origin;
use crate::call::payload::Payload;
use crate::call::record::printable;
use crate::call::watch_holders;
use crate::metrics::{Kind, Page};
use crate::status::{Code, Status};

impl Service {
    /// Creates or replaces the quota of a prefix, and returns it with its usage.
    pub(super) async fn quota_set(
        &self,
        who: &Requester,
        origin: &Origin,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let pb::QuotaSetRequest { prefix, max_bytes, max_keys } = decode(body)?;
        if prefix.len() > QUOTA_PREFIX_BYTES_MAX {
            let why = format!(
                "synod: the prefix has {} bytes; expected at most {QUOTA_PREFIX_BYTES_MAX}",
                prefix.len()
            );
            return Err(Status::new(Code::InvalidArgument, why));
        }
        // A limit of 0 means none, and a quota without any limit is how a removal is encoded.
        let has_limit = max_bytes > 0 || max_keys > 0;
        if max_bytes < 0 || max_keys < 0 || !has_limit {
            let why =
                "synod: a quota needs max_bytes or max_keys above 0, and neither may be negative";
            return Err(Status::new(Code::InvalidArgument, why));
        }
        let limits = QuotaLimits { bytes: max_bytes as u64, keys: max_keys as u64 };
        self.change_quota(who, origin, &prefix, limits).await?;
        Ok(Payload::encode(&self.quotas(|quota| quota.prefix == prefix)))
    }

    /// Removes a quota, and returns it as it was before.
    pub(super) async fn quota_remove(
        &self,
        who: &Requester,
        origin: &Origin,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let pb::QuotaRemoveRequest { prefix } = decode(body)?;
        self.read_barrier_if_any().await?;
        let response = self.quotas(|quota| quota.prefix == prefix);
        if response.quotas.is_empty() {
            return Err(Status::new(
                Code::NotFound,
                "synod: this prefix has no quota; `synod quota list` shows all",
            ));
        }
        self.change_quota(who, origin, &prefix, QuotaLimits::NONE).await?;
        Ok(Payload::encode(&response))
    }

    pub(super) async fn quota_list(&self, body: Bytes) -> Result<Payload, Status> {
        let pb::QuotaListRequest {} = decode(body)?;
        self.read_barrier_if_any().await?;
        Ok(Payload::encode(&self.quotas(|_| true)))
    }

    /// Replicates the new limits of a prefix, and logs them. `QuotaLimits::NONE` removes the quota.
    async fn change_quota(
        &self,
        who: &Requester,
        origin: &Origin,
        prefix: &Bytes,
        limits: QuotaLimits,
    ) -> Result<(), Status> {
        let op = Op::PrefixQuota { prefix: prefix.clone(), limits };
        self.backend.store().read().precheck(&op)?;
        let line = AuditLine::of_quota(prefix, limits).by_client(origin);
        line.around_proposal(self.propose(who, op)).await?;
        if let Some(warning) = kubernetes::warning(prefix, limits) {
            tracing::warn!(prefix = printable(prefix), "{warning}");
        }
        Ok(())
    }

    /// Whether a write would raise the NOSPACE alarm if it were applied to this member's state.
    pub(super) fn would_raise_alarm(&self, op: &Op) -> bool {
        self.backend.has_store() && self.backend.store().read().would_raise_alarm(op)
    }

    /// Keeps a write that would raise the NOSPACE alarm out of the log if it would fail anyway, for
    /// example at the quota of its prefix. Otherwise one tenant's refused write would stop the puts
    /// of all.
    pub(super) async fn refuse_without_alarm(&self, op: &Op) -> Result<(), Status> {
        self.read_barrier_if_any().await?;
        Ok(self.backend.store().write().refuse_without_alarm(op)?)
    }

    fn quotas(&self, is_wanted: impl Fn(&&Quota) -> bool) -> pb::QuotaResponse {
        let header = Some(self.header_now().message());
        let store = self.backend.store().read();
        let quotas = store.prefix_quotas().filter(is_wanted).map(quota_message).collect();
        pb::QuotaResponse { header, quotas }
    }

    /// Returns the recent load of this member's busiest clients, and who holds its watches.
    pub(super) async fn busiest_clients(&self, body: Bytes) -> Result<Payload, Status> {
        let pb::ClientsRequest {} = decode(body)?;
        let table = self.clients.clone();
        let streams = self.watch_streams.count(self.backend.store().write().hub());
        let ranking = move || (table.busiest(), watch_holders::largest(streams));
        let ((rows, covered), watch_holders) = run_short(ranking).await.map_err(failed)?;
        let clients = rows.into_iter().map(|(name, load)| pb::ClientLoad {
            user: name.user.to_string(),
            address: name.address.to_string(),
            calls: load.calls as i64,
            received_bytes: load.received_bytes as i64,
            sent_bytes: load.sent_bytes as i64,
            refusals: load.refusals as i64,
        });
        Ok(Payload::encode(&pb::ClientsResponse {
            header: Some(self.header_now().message()),
            clients: clients.collect(),
            watch_holders,
            milliseconds: covered.as_millis().max(1) as i64,
        }))
    }

    /// Forgets the clients' older load, and logs full quotas and the sums of deletions, as long as
    /// the service lives.
    pub(super) fn spawn_tenant_monitor(self: &Arc<Self>) {
        let service = Arc::downgrade(self);
        tokio::spawn(async move {
            let mut refusals = BTreeMap::new();
            loop {
                tokio::time::sleep(INTERVAL).await;
                let Some(service) = service.upgrade() else { return };
                service.clients.rotate();
                service.tend_audit();
                log_full_quotas(&service.backend.store().read(), &mut refusals);
            }
        });
    }
}

/// Logs the quotas that have refused writes since the last call. `known` holds each prefix's number
/// of refusals at that call, and is updated. Only this log names the quota, because the client must
/// get etcd's error.
fn log_full_quotas(store: &Store, known: &mut BTreeMap<Bytes, u64>) {
    let before = std::mem::take(known);
    for Quota { prefix, limits, bytes, keys, refusals } in store.prefix_quotas() {
        if refusals > before.get(prefix).unwrap_or(&0) {
            tracing::warn!(
                prefix = printable(prefix),
                bytes,
                max_bytes = limits.bytes,
                keys,
                max_keys = limits.keys,
                "a quota has refused writes"
            );
        }
        known.insert(prefix.clone(), *refusals);
    }
}

pub(super) fn quota_message(quota: &Quota) -> pb::Quota {
    pb::Quota {
        prefix: quota.prefix.clone(),
        max_bytes: quota.limits.bytes as i64,
        max_keys: quota.limits.keys as i64,
        used_bytes: quota.bytes as i64,
        used_keys: quota.keys as i64,
        refusals: quota.refusals as i64,
    }
}

/// Writes the usage and the limits of each quota. A limit that is not set has no sample, so that
/// the ratio of usage and limit has none either.
pub(super) fn write_quota_metrics(store: &Store, page: &mut Page) {
    let mut family = |name, kind, help, value: fn(&Quota) -> Option<u64>| {
        page.family(name, kind, help);
        for quota in store.prefix_quotas() {
            if let Some(value) = value(quota) {
                page.sample(name, &[("prefix", &printable(&quota.prefix))], value);
            }
        }
    };
    family("synod_quota_used_bytes", Kind::Gauge, "Live data and history of a prefix.", |quota| {
        Some(quota.bytes)
    });
    family("synod_quota_used_keys", Kind::Gauge, "Keys with a prefix.", |quota| Some(quota.keys));
    family("synod_quota_max_bytes", Kind::Gauge, "The quota of a prefix in bytes.", |quota| {
        Some(quota.limits.bytes).filter(|max| *max > 0)
    });
    family("synod_quota_max_keys", Kind::Gauge, "The quota of a prefix in keys.", |quota| {
        Some(quota.limits.keys).filter(|max| *max > 0)
    });
    family("synod_quota_refusals_total", Kind::Counter, "Writes that a quota refused.", |quota| {
        Some(quota.refusals)
    });
}
