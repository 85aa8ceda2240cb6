//! The calls that a member would answer from its store.
//!
//! A read is ordered by the members like a write, so it is linearizable even if a weaker level was
//! requested. Writes take the usual way through the services ([`super::backend`] sends them to the
//! members). Calls that concern a single member are refused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::{Method, etcdserverpb as pb};
use synod_front::backend::{HubStream, SharedStore};
use synod_front::call::payload::Payload;
use synod_front::call::stream::{Inbox, Outbox};
use synod_front::convert::reply::{self, Header, Watched};
use synod_front::convert::request;
use synod_front::options::Options;
use synod_front::service::{decode, watch_request};
use synod_front::status::{self, Code, Status};
use synod_kv::OpError;
use synod_kv::once::ClientRequest;
use synod_kv::op::{Op, OpReply, RangeRequest, Txn, TxnOp, TxnOpReply};
use synod_kv::range::RangeSummary;
use synod_kv::watch::{WatchOutput, WatchRequest};

use crate::event_queue::{EventReceiver, EventSender, WatchEvent, event_queue};
use crate::state::{Proxy, ProxyWatch};
use crate::vote::News;

/// The interval of progress requests to the members while a client waits for progress.
const PROGRESS_EVERY: Duration = Duration::from_millis(100);

/// The error for a method that only a member can answer.
fn refused(method: Method) -> Status {
    let sentence = format!(
        "synod: the proxy does not support {}/{}: it concerns a single member or needs a store; connect to a member",
        method.service(),
        method.name()
    );
    Status::new(Code::FailedPrecondition, sentence)
}

/// A client's watch, and whether it asked for progress notifications.
struct ClientWatch {
    watch: ProxyWatch,
    notify: bool,
}

/// A progress notification that waits until all watches of the stream have reached its revision.
#[derive(Clone, Copy)]
struct PendingProgress {
    revision: i64,
    /// A periodic notification goes to each watch that subscribed to it. A requested one goes to
    /// the stream as a whole.
    is_periodic: bool,
}

/// The watch id of a response that concerns no particular watch.
const NO_WATCH_ID: i64 = -1;

/// Whether a unary call goes to `Proxy::unary`, which answers or refuses it. The other calls go to
/// the services: the request handlers of `synod_front` that a member uses too.
pub(crate) fn answers(method: Method, body: &Bytes, options: &Options) -> bool {
    match method {
        Method::Put
        | Method::DeleteRange
        | Method::Compact
        | Method::LeaseGrant
        | Method::LeaseRevoke
        | Method::HealthCheck
        | Method::Downgrade => false,
        // The services refuse an invalid request with etcd's error.
        Method::Txn => {
            request::txn(body.clone(), options.txn_ops_max).is_ok_and(|txn| txn.is_read_only())
        }
        _ => true,
    }
}

impl Proxy {
    /// The header of a response. It names no member or term, because no single member has answered.
    fn header(&self, revision: i64) -> Header {
        Header { cluster: self.cluster(), member: 0, revision, term: 0 }
    }

    /// Has the members order and execute a read-only transaction, and returns the agreed result.
    async fn ordered(&self, txn: Txn) -> Result<OpReply, Status> {
        let reply = self.execute(&ClientRequest::Op(Op::Txn(txn))).await?;
        Ok(reply.result?)
    }

    /// Handles a unary call.
    pub(crate) async fn unary(
        &self,
        options: &Options,
        method: Method,
        body: Bytes,
    ) -> Result<Payload, Status> {
        match method {
            Method::Range => self.range(body).await,
            Method::Txn if body.len() > options.request_bytes_max => {
                Err(status::request_too_large())
            }
            Method::Txn => match self.ordered(request::txn(body, options.txn_ops_max)?).await? {
                OpReply::Txn(reply) => Ok(reply::txn(&self.header(reply.revision), &reply)),
                other => Err(status::mismatched(&other)),
            },
            Method::LeaseTimeToLive => self.lease_time(body).await,
            Method::LeaseLeases => {
                let _: pb::LeaseLeasesRequest = decode(body)?;
                let reply = self.execute(&ClientRequest::Leases).await?;
                let OpReply::Leases(ids) = reply.result? else { return Err(status::timed_out()) };
                let leases = ids.into_iter().map(|id| pb::LeaseStatus { id }).collect();
                let header = Some(self.header(reply.revision).message());
                Ok(Payload::encode(&pb::LeaseLeasesResponse { header, leases }))
            }
            Method::Status => {
                let _: pb::StatusRequest = decode(body)?;
                let revision = self.read_revision().await?;
                Ok(Payload::encode(&pb::StatusResponse {
                    header: Some(self.header(revision).message()),
                    version: options.version.to_owned(),
                    ..pb::StatusResponse::default()
                }))
            }
            // Members refuse a proxy while authentication is enabled. So if an empty transaction
            // succeeds, here or for `Authenticate`, authentication is disabled.
            Method::AuthStatus => {
                let _: pb::AuthStatusRequest = decode(body)?;
                let OpReply::Txn(reply) = self.ordered(Txn::default()).await? else {
                    return Err(status::timed_out());
                };
                let header = Some(self.header(reply.revision).message());
                Ok(Payload::encode(&pb::AuthStatusResponse { header, ..Default::default() }))
            }
            Method::Authenticate => {
                self.ordered(Txn::default()).await?;
                Err(OpError::AuthNotEnabled.into())
            }
            _ => Err(refused(method)),
        }
    }

    /// Answers `Range` with a transaction of one read, which the members order.
    async fn range(&self, body: Bytes) -> Result<Payload, Status> {
        let range: RangeRequest = request::range(body)?;
        range.validate()?;
        let reply =
            self.ordered(Txn { success: vec![TxnOp::Range(range)], ..Txn::default() }).await?;
        let OpReply::Txn(mut txn) = reply else { return Err(status::mismatched(&reply)) };
        let Some(TxnOpReply::Range(range)) = txn.responses.pop() else {
            return Err(status::mismatched(&OpReply::Txn(txn)));
        };
        let mut writer = reply::RangeWriter::new(&self.header(range.revision));
        writer.pairs().buffer().extend_from_slice(range.kvs.fields());
        let summary = RangeSummary {
            revision: range.revision,
            more: range.more,
            count: range.count,
            pairs: range.kvs.len(),
        };
        Ok(writer.finish(&summary))
    }

    /// Answers `LeaseTimeToLive` with two requests: the granted TTL and the keys are replicated
    /// state, but the remaining time comes from a clock.
    async fn lease_time(&self, body: Bytes) -> Result<Payload, Status> {
        let request: pb::LeaseTimeToLiveRequest = decode(body)?;
        let reply = self.execute(&ClientRequest::Lease(request.id)).await?;
        let OpReply::Lease(lease) = reply.result? else { return Err(status::timed_out()) };
        let header = Some(self.header(reply.revision).message());
        // In etcd's API, a TTL of -1 in this response means that the lease does not exist.
        let mut response =
            pb::LeaseTimeToLiveResponse { header, id: request.id, ttl: -1, ..Default::default() };
        if let Some((granted, keys)) = lease
            && let Some(left) = self.lease_seconds(request.id, false).await?
        {
            response.ttl = left;
            response.granted_ttl = granted;
            if request.keys {
                response.keys = keys;
            }
        }
        Ok(Payload::encode(&response))
    }

    /// Handles a streaming call.
    pub(crate) async fn stream(
        self: Arc<Self>,
        store: SharedStore,
        options: Options,
        method: Method,
        mut inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        match method {
            Method::Watch => self.watch_stream(store, &options, inbox, outbox).await,
            Method::LeaseKeepAlive => {
                while let Some(body) = inbox.next().await? {
                    let request: pb::LeaseKeepAliveRequest = decode(body)?;
                    let header = Some(self.header(self.revision()).message());
                    // A TTL of 0 reports that the lease does not exist.
                    let ttl = self.lease_seconds(request.id, true).await?.unwrap_or(0);
                    let response = pb::LeaseKeepAliveResponse { header, id: request.id, ttl };
                    outbox.send(Payload::encode(&response)).await;
                }
                Ok(())
            }
            _ => Err(refused(method)),
        }
    }

    /// Serves one client's stream of watches. `store` is the proxy's empty store: its watch
    /// registry (the hub) only validates requests and assigns ids.
    async fn watch_stream(
        self: &Arc<Self>,
        store: SharedStore,
        options: &Options,
        mut inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        let (sender, mut events) = event_queue();
        let mut stream = WatchStream {
            proxy: self,
            outbox: &outbox,
            sender,
            watches: BTreeMap::new(),
            ids: HubStream::open(&store),
            progress: None,
        };
        let mut is_inbox_open = true;
        let mut ticks = tokio::time::interval(PROGRESS_EVERY);
        let mut notices = tokio::time::interval(options.progress_interval);
        // An interval's first tick would be immediate.
        notices.reset();
        loop {
            tokio::select! {
                biased;
                Some(event) = events.next() => stream.on_event(event?).await,
                request = inbox.next(), if is_inbox_open => match request? {
                    Some(body) => stream.on_request(body).await?,
                    // The client sends no more requests, but its watches continue.
                    None => is_inbox_open = false,
                },
                _ = ticks.tick(), if stream.progress.is_some() => {
                    stream.send_progress_if_reached(&mut events).await?;
                }
                _ = notices.tick(), if stream.wants_periodic_progress() => {
                    let revision = self.read_revision().await?;
                    stream.progress = Some(PendingProgress { revision, is_periodic: true });
                    self.ask_progress();
                }
            }
        }
    }
}

/// One client's stream of watches.
struct WatchStream<'a> {
    proxy: &'a Arc<Proxy>,
    outbox: &'a Outbox,
    /// The queue into which all watches of this stream put their agreed events.
    sender: EventSender,
    /// The open watches, by the client's id. Queued events for other ids are dropped.
    watches: BTreeMap<i64, ClientWatch>,
    /// A stream of the empty local store, which assigns ids and refuses requests as a member would.
    ids: HubStream,
    progress: Option<PendingProgress>,
}

impl WatchStream<'_> {
    async fn respond(&self, revision: i64, watched: Watched, events: Vec<Bytes>) {
        let response = reply::watch(&self.proxy.header(revision), &watched, events);
        self.outbox.send(response).await;
    }

    /// Forwards agreed events, or an agreed compaction, to the client.
    async fn on_event(&mut self, event: WatchEvent) {
        let watch_id = event.local;
        if !self.watches.contains_key(&watch_id) {
            return;
        }
        let watched = Watched { watch_id, ..Watched::default() };
        match event.news {
            News::Events(revision, bytes) => self.respond(revision, watched, vec![bytes]).await,
            News::Compacted(compact_revision) => {
                self.close(watch_id);
                let canceled = Watched { canceled: true, compact_revision, ..watched };
                self.respond(0, canceled, Vec::new()).await;
            }
        }
    }

    async fn on_request(&mut self, body: Bytes) -> Result<(), Status> {
        let request: pb::WatchRequest = decode(body)?;
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(watch_request(create)).await?,
            Some(RequestUnion::CancelRequest(cancel))
                if self.watches.contains_key(&cancel.watch_id) =>
            {
                self.close(cancel.watch_id);
                let canceled =
                    Watched { watch_id: cancel.watch_id, canceled: true, ..Watched::default() };
                self.respond(self.proxy.revision(), canceled, Vec::new()).await;
            }
            Some(RequestUnion::ProgressRequest(_)) if !self.watches.is_empty() => {
                let revision = self.proxy.read_revision().await?;
                self.progress = Some(PendingProgress { revision, is_periodic: false });
                self.proxy.ask_progress();
            }
            _ => {}
        }
        Ok(())
    }

    /// Opens a watch at all members, or sends the client the reason why the request is invalid.
    async fn create(&mut self, request: WatchRequest) -> Result<(), Status> {
        let revision = self.proxy.read_revision().await?;
        let watch_id = match assign_id(&self.ids, &request) {
            Ok(watch_id) => watch_id,
            Err(reason) => {
                let refused = Watched {
                    watch_id: NO_WATCH_ID,
                    created: true,
                    canceled: true,
                    reason,
                    ..Watched::default()
                };
                self.respond(revision, refused, Vec::new()).await;
                return Ok(());
            }
        };
        let created = Watched { watch_id, created: true, ..Watched::default() };
        self.respond(revision, created, Vec::new()).await;
        // "From now on" can be another revision at each member. Their events are comparable only if
        // all start at the same revision.
        let start_revision = match request.start_revision {
            0 => revision + 1,
            given => given,
        };
        let notify = request.flags.progress_notify;
        let request = WatchRequest { start_revision, ..request };
        let watch = self.proxy.watch(watch_id, request, self.sender.clone())?;
        self.watches.insert(watch_id, ClientWatch { watch, notify });
        Ok(())
    }

    /// Cancels a watch at all members, and frees its id.
    fn close(&mut self, watch_id: i64) {
        self.watches.remove(&watch_id);
        release_id(&self.ids, watch_id);
    }

    fn wants_periodic_progress(&self) -> bool {
        self.progress.is_none() && self.watches.values().any(|open| open.notify)
    }

    /// Sends the pending progress notification if all watches have reached its revision. Otherwise
    /// asks the members again.
    async fn send_progress_if_reached(&mut self, events: &mut EventReceiver) -> Result<(), Status> {
        let Some(PendingProgress { revision, is_periodic }) = self.progress else { return Ok(()) };
        if self.watches.values().any(|open| open.watch.agreed() < revision) {
            self.proxy.ask_progress();
            return Ok(());
        }
        self.progress = None;
        // The notification promises that the client has all events up to its revision, so the
        // queued events go first. So does a compaction, which ends a watch that lacks events.
        while let Some(event) = events.try_next() {
            self.on_event(event?).await;
        }
        let watch_ids: Vec<i64> = if is_periodic {
            self.watches.iter().filter(|(_, open)| open.notify).map(|(id, _)| *id).collect()
        } else {
            vec![NO_WATCH_ID]
        };
        for watch_id in watch_ids {
            self.respond(revision, Watched { watch_id, ..Watched::default() }, Vec::new()).await;
        }
        Ok(())
    }
}

/// The id for a new watch on this stream, or the reason for its refusal.
fn assign_id(ids: &HubStream, request: &WatchRequest) -> Result<i64, String> {
    // The hub's own watch starts at a revision that is never reached, so it stays silent. A
    // negative revision stays negative, so that the hub rejects it as a member would.
    let start_revision = if request.start_revision < 0 { -1 } else { i64::MAX };
    let mut store = ids.store().write();
    store.hub().create(ids.id, &WatchRequest { start_revision, ..request.clone() });
    loop {
        match store.hub().poll(ids.id) {
            Some(WatchOutput::Created { watch_id, .. }) => return Ok(watch_id),
            Some(WatchOutput::Refused { reason, .. }) => return Err(reason.to_string()),
            Some(_) => {}
            None => return Err("etcdserver: watch canceled".to_owned()),
        }
    }
}

/// Frees a watch's id, and discards the hub's confirmation.
fn release_id(ids: &HubStream, watch: i64) {
    let mut store = ids.store().write();
    store.hub().cancel(ids.id, watch);
    while store.hub().poll(ids.id).is_some() {}
}

#[cfg(test)]
mod tests {
    use parking_lot::RwLock;
    use synod_kv::Store;
    use synod_kv::once::ClientId;
    use synod_protocols::pbft::Keys;

    use super::*;
    use crate::settings::Settings;

    fn unconnected_proxy() -> Arc<Proxy> {
        let keys: BTreeMap<_, _> =
            (1..=4u8).map(|n| (format!("n{n}"), Keys::public_of([n; 32]))).collect();
        let settings = Settings {
            endpoints: Vec::new(),
            members_tls: None,
            keys: "pbft.keys".into(),
            listen: Vec::new(),
            clients_tls: None,
            access: synod_front::http::Access::new(Vec::new(), Vec::new()),
            patience: Duration::ZERO,
            retry: Duration::ZERO,
            interceptor: None,
        };
        Proxy::new(ClientId(1), &keys, &settings).expect("the keys are valid")
    }

    #[tokio::test]
    async fn a_queued_compaction_goes_before_progress() {
        let proxy = unconnected_proxy();
        let store: SharedStore = Arc::new(RwLock::new(Store::new()));
        let outbox = Outbox::default();
        let (sender, mut events) = event_queue();
        let create = pb::WatchCreateRequest { start_revision: 2, ..Default::default() };
        let watch = proxy.watch(0, watch_request(create), sender.clone()).expect("there is room");
        sender.send(WatchEvent { local: 0, news: News::Compacted(9) }).expect("there is room");
        let mut stream = WatchStream {
            proxy: &proxy,
            outbox: &outbox,
            sender,
            watches: BTreeMap::from([(0, ClientWatch { watch, notify: true })]),
            ids: HubStream::open(&store),
            progress: Some(PendingProgress { revision: 1, is_periodic: true }),
        };
        assert!(stream.send_progress_if_reached(&mut events).await.is_ok());
        let sent = outbox.take().expect("a response").message();
        let response: pb::WatchResponse = decode(sent).expect("it is valid");
        assert!(response.canceled);
        assert_eq!(response.compact_revision, 9);
        assert!(outbox.is_empty(), "an ended watch makes no progress");
    }
}
