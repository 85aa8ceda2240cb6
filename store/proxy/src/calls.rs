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

use crate::event_queue::event_queue;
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

/// Whether the proxy answers this call itself; the services answer the others.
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
    fn header(&self, revision: i64) -> Header {
        Header { cluster: self.cluster(), member: 0, revision, term: 0 }
    }

    /// Sends a read to be ordered; returns its result with the store's revision.
    async fn ordered(&self, txn: Txn) -> Result<OpReply, Status> {
        let reply = self.carry_out(&ClientRequest::Op(Op::Txn(txn))).await?;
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
                let reply = self.carry_out(&ClientRequest::Leases).await?;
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
            // Members refuse proxies while authentication is enabled, and say so.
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

    async fn lease_time(&self, body: Bytes) -> Result<Payload, Status> {
        let request: pb::LeaseTimeToLiveRequest = decode(body)?;
        let reply = self.carry_out(&ClientRequest::Lease(request.id)).await?;
        let OpReply::Lease(lease) = reply.result? else { return Err(status::timed_out()) };
        let header = Some(self.header(reply.revision).message());
        let mut response =
            pb::LeaseTimeToLiveResponse { header, id: request.id, ttl: -1, ..Default::default() };
        if let Some((granted, keys)) = lease
            && let Some(left) = self.seconds(request.id, false).await?
        {
            (response.ttl, response.granted_ttl) = (left, granted);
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
                    let ttl = self.seconds(request.id, true).await?.unwrap_or(0);
                    let response = pb::LeaseKeepAliveResponse { header, id: request.id, ttl };
                    outbox.send(Payload::encode(&response)).await;
                }
                Ok(())
            }
            _ => Err(refused(method)),
        }
    }

    /// Handles a stream of watches. A hub without events checks their ids and ranges.
    async fn watch_stream(
        self: &Arc<Self>,
        store: SharedStore,
        options: &Options,
        mut inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        let names = HubStream::open(&store);
        let mut mine: BTreeMap<i64, ClientWatch> = BTreeMap::new();
        let (sender, mut news) = event_queue();
        let mut asking = true;
        // A requested progress notification: the revision to wait for, and whether it must list
        // each watch.
        let mut wanted: Option<(i64, bool)> = None;
        let mut ticks = tokio::time::interval(PROGRESS_EVERY);
        let mut notices = tokio::time::interval(options.progress_interval);
        notices.reset();
        let say = |revision: i64, watched: Watched, events: Vec<Bytes>| {
            outbox.send(reply::watch(&self.header(revision), &watched, events))
        };
        loop {
            tokio::select! {
                biased;
                Some(event) = news.next() => {
                    let event = event?;
                    let watched = Watched { watch_id: event.local, ..Watched::default() };
                    match event.news {
                        News::Events(revision, bytes) if mine.contains_key(&event.local) => {
                            say(revision, watched, vec![bytes]).await;
                        }
                        News::Compacted(compact_revision) if mine.remove(&event.local).is_some() => {
                            forget(&names, event.local);
                            say(0, Watched { canceled: true, compact_revision, ..watched }, Vec::new()).await;
                        }
                        News::Events(..) | News::Compacted(_) => {}
                    }
                }
                asked = inbox.next(), if asking => match asked? {
                    None => asking = false,
                    Some(body) => {
                        let request: pb::WatchRequest = decode(body)?;
                        match request.request_union {
                            Some(RequestUnion::CreateRequest(create)) => {
                                let create = watch_request(create);
                                let revision = self.read_revision().await?;
                                match name(&names, &create) {
                                    Ok(local) => {
                                        say(revision, Watched { watch_id: local, created: true, ..Watched::default() }, Vec::new()).await;
                                        let start_revision = match create.start_revision {
                                            0 => revision + 1,
                                            given => given,
                                        };
                                        let notify = create.flags.progress_notify;
                                        let request = WatchRequest { start_revision, ..create };
                                        let watch = self.watch(local, request, sender.clone())?;
                                        mine.insert(local, ClientWatch { watch, notify });
                                    }
                                    Err(reason) => {
                                        let refused = Watched { watch_id: -1, created: true, canceled: true, reason, ..Watched::default() };
                                        say(revision, refused, Vec::new()).await;
                                    }
                                }
                            }
                            Some(RequestUnion::CancelRequest(cancel)) if mine.remove(&cancel.watch_id).is_some() => {
                                forget(&names, cancel.watch_id);
                                let canceled = Watched { watch_id: cancel.watch_id, canceled: true, ..Watched::default() };
                                say(self.revision(), canceled, Vec::new()).await;
                            }
                            Some(RequestUnion::ProgressRequest(_)) if !mine.is_empty() => {
                                let revision = self.read_revision().await?;
                                wanted = Some((revision, false));
                                self.ask_progress();
                            }
                            _ => {}
                        }
                    }
                },
                _ = ticks.tick(), if wanted.is_some() => {
                    let Some((revision, each)) = wanted else { continue };
                    if mine.values().any(|it| it.watch.agreed() < revision) {
                        self.ask_progress();
                        continue;
                    }
                    wanted = None;
                    // Agreed events are in the channel and are sent first.
                    while let Some(event) = news.try_next() {
                        let event = event?;
                        if let News::Events(revision, bytes) = event.news && mine.contains_key(&event.local) {
                            say(revision, Watched { watch_id: event.local, ..Watched::default() }, vec![bytes]).await;
                        }
                    }
                    let named: Vec<i64> = match each {
                        true => mine.iter().filter(|(_, it)| it.notify).map(|(local, _)| *local).collect(),
                        false => vec![-1],
                    };
                    for watch_id in named {
                        say(revision, Watched { watch_id, ..Watched::default() }, Vec::new()).await;
                    }
                }
                _ = notices.tick(), if wanted.is_none() && mine.values().any(|it| it.notify) => {
                    let revision = self.read_revision().await?;
                    wanted = Some((revision, true));
                    self.ask_progress();
                }
            }
        }
    }
}

/// The id for a new watch on this stream, or the reason for its refusal.
fn name(names: &HubStream, request: &WatchRequest) -> Result<i64, String> {
    // The hub's own watch starts at a revision that is never reached, so it stays silent.
    let start_revision = if request.start_revision < 0 { -1 } else { i64::MAX };
    let mut store = names.store().write();
    store.hub().create(names.id, &WatchRequest { start_revision, ..request.clone() });
    loop {
        match store.hub().poll(names.id) {
            Some(WatchOutput::Created { watch_id, .. }) => return Ok(watch_id),
            Some(WatchOutput::Refused { reason, .. }) => return Err(reason.to_string()),
            Some(_) => {}
            None => return Err("etcdserver: watch canceled".to_owned()),
        }
    }
}

fn forget(names: &HubStream, watch: i64) {
    let mut store = names.store().write();
    store.hub().cancel(names.id, watch);
    while store.hub().poll(names.id).is_some() {}
}
