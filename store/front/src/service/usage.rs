//! The Usage call: what fills the store, by key prefix.
//!
//! It reads the member's local data without a read barrier, so that it also works without a quorum.

use bytes::Bytes;
use synod_api::synod as pb;
use synod_api::synod::usage_request::Order;
use synod_kv::usage::{UsageOptions, UsageOrder, UsageRow, UsageScope};
use synod_kv::{OpError, Store};
use tokio::sync::oneshot;

use super::Service;
use super::caller::Requester;
use super::tenants::quota_message;
use crate::background::{failed, run_long};
use crate::call::payload::Payload;
use crate::status::{Code, Status};

/// Levels of a usage report; a request for more is refused.
pub const USAGE_DEPTH_MAX: u32 = 16;
/// Rows in each list of a usage report; a request for more is refused.
pub const USAGE_ROWS_MAX: u32 = 1000;
/// Usage reports that are computed at a time; further ones wait.
pub(super) const USAGE_SCANS_MAX: usize = 1;

/// The levels of a usage report by default.
pub const USAGE_DEPTH: u32 = 2;
/// The default number of rows in each list of a usage report.
pub const USAGE_ROWS: u32 = 20;
/// The default number of recent revisions in which a usage report counts writes.
pub const USAGE_RECENT: u64 = 10_000;

impl Service {
    /// Scans the keys below a prefix on a background thread, as far as the user may read them.
    pub(super) async fn usage(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        self.check_size(&body)?;
        let request: pb::UsageRequest = super::decode(body)?;
        let options = options(&request)?;
        let _turn = self.usage_scans.acquire().await;
        // Permissions and data are of the same moment, after the wait.
        let mut scope = UsageScope::of(request.prefix.clone());
        let (view, quotas) = {
            let mut store = self.backend.store().write();
            who.check(&store, |auth, caller| {
                scope = auth.usage_scope(caller, request.prefix.clone())?;
                Ok(())
            })?;
            (store.freeze_view(), visible_quotas(&store, who, &request.prefix))
        };
        let header = Some(self.header(view.revision()).message());
        // A cancelled call releases its permit, so its scan must stop too. Nothing is sent on this
        // channel: it closes when the call is dropped.
        let (call, _waiting) = oneshot::channel::<()>();
        let scan = move || {
            let report = view.usage(&scope, options, || call.is_closed())?;
            Some(Payload::encode(&pb::UsageResponse {
                header,
                total: Some(row(report.total)),
                largest: report.largest.into_iter().map(row).collect(),
                busiest: report.busiest.into_iter().map(row).collect(),
                recent: report.recent as i64,
                is_partial: scope.is_partial(),
                quotas,
            }))
        };
        run_long(scan).await?.ok_or_else(|| failed("the scan was canceled"))
    }
}

/// Returns the quotas within or around a prefix. A quota's usage reveals something about all its
/// keys, so the user must be allowed to read all of them.
fn visible_quotas(store: &Store, who: &Requester, prefix: &[u8]) -> Vec<pb::Quota> {
    let may_read = |prefix: &Bytes| {
        who.check(store, |auth, caller| {
            let scope = auth.usage_scope(caller, prefix.clone())?;
            if scope.is_partial() { Err(OpError::PermissionDenied) } else { Ok(()) }
        })
    };
    let related = store
        .prefix_quotas()
        .filter(|quota| quota.prefix.starts_with(prefix) || prefix.starts_with(&quota.prefix));
    related.filter(|quota| may_read(&quota.prefix).is_ok()).map(quota_message).collect()
}

/// Validates a request's options. A field that is 0 or empty gets its default.
fn options(request: &pb::UsageRequest) -> Result<UsageOptions, Status> {
    let invalid = |why: String| Status::new(Code::InvalidArgument, format!("synod: {why}"));
    let bounded = |name: &str, value: u32, default: u32, max: u32| match value {
        0 => Ok(default as usize),
        _ if value <= max => Ok(value as usize),
        _ => Err(invalid(format!("{name} is {value}; expected at most {max}"))),
    };
    let separator = match request.separator[..] {
        [] => b'/',
        [byte] => byte,
        _ => return Err(invalid("the separator must be one byte".to_owned())),
    };
    let order = match Order::try_from(request.order) {
        Ok(Order::Size) => UsageOrder::Size,
        Ok(Order::Live) => UsageOrder::Live,
        Ok(Order::History) => UsageOrder::History,
        Ok(Order::Keys) => UsageOrder::Keys,
        Err(_) => return Err(invalid(format!("unknown order {}", request.order))),
    };
    Ok(UsageOptions {
        separator,
        depth: bounded("depth", request.depth, USAGE_DEPTH, USAGE_DEPTH_MAX)?,
        top: bounded("top", request.top, USAGE_ROWS, USAGE_ROWS_MAX)?,
        order,
        recent: if request.recent == 0 { USAGE_RECENT } else { request.recent },
    })
}

fn row(UsageRow { prefix, depth, is_key, is_truncated, usage }: UsageRow) -> pb::PrefixUsage {
    pb::PrefixUsage {
        prefix,
        depth: depth as u32,
        is_key,
        is_truncated,
        keys: usage.keys as i64,
        live_bytes: usage.live_bytes as i64,
        history_versions: usage.history_versions as i64,
        history_bytes: usage.history_bytes as i64,
        writes: usage.writes as i64,
        written_bytes: usage.written_bytes as i64,
    }
}
