//! The member's end of a proxy's stream: it executes the proxy's requests, and sends back signed
//! results and watch events.
//!
//! All items that have accumulated are sent in one message, so under load many results share the
//! cost of one signature.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use synod_api::{etcdserverpb as pb, synod as extension};
use synod_core::Wire as _;
use synod_front::backend::{Backend, HubStream, awaits_values};
use synod_front::call::payload::Payload;
use synod_front::call::stream::{Inbox, Outbox, no_request};
use synod_front::intercept::Interceptor;
use synod_front::options::Options;
use synod_front::status::{Code, Status};
use synod_kv::OpError;
use synod_kv::once::{ClientId, ClientRequest, Once};
use synod_kv::op::Op;
use synod_kv::watch::{StreamId, WatchOutput};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::testimony::messages::{Ask, Item};
use crate::testimony::signer::{AnswerSigner, AnswerStream};

/// Bytes of events that a member signs at a time.
const SAID_BYTES_MAX: usize = 1 << 20;

/// Requests of one proxy that a member works on at a time; further ones are not read.
const TESTIFY_REQUESTS_MAX: usize = 4096;

/// A proxy's stream at a member.
struct ProxySession<B> {
    backend: Arc<B>,
    request_bytes_max: usize,
    signer: Arc<AnswerSigner>,
    client: ClientId,
    /// Carries the outcomes of spawned tasks back to the stream's loop.
    outcomes: mpsc::UnboundedSender<Item>,
}

/// The error of a member whose protocol has no keys.
#[must_use]
pub fn refused_without_keys(protocol: &str) -> Status {
    let sentence = format!(
        "synod: protocol {protocol} does not give signed answers: its members have no keys; a proxy needs --protocol=pbft"
    );
    Status::new(Code::FailedPrecondition, sentence)
}

/// Handles `Testify` until the proxy disconnects.
///
/// # Errors
/// If the proxy violates the protocol.
pub async fn testify<B: Backend>(
    backend: Arc<B>,
    signer: Arc<AnswerSigner>,
    options: Options,
    mut inbox: Inbox,
    outbox: Outbox,
) -> Result<(), Status> {
    let Some(first) = inbox.next().await? else { return Err(no_request()) };
    let Ask::Hello { client, nonce } = decode_request(first)? else { return Err(malformed()) };
    let mut answers = signer.listen(client);
    let opened = HubStream::open(backend.store());
    let stream = opened.id;
    let waker = backend.wakers().register(stream);
    let (outcomes, mut finished) = mpsc::unbounded_channel();
    let session = ProxySession {
        backend,
        request_bytes_max: options.request_bytes_max,
        signer,
        client,
        outcomes,
    };
    let in_flight = Arc::new(Semaphore::new(TESTIFY_REQUESTS_MAX));
    // The first message has no items: its signature authenticates this member to the proxy.
    let mut items = Vec::new();
    for place in 0.. {
        if let Some(interceptor) = &options.interceptor {
            intercept(&**interceptor, &mut items);
        }
        let testimony = session.signer.say(client, nonce, place, &items);
        outbox.send(Payload::encode(&extension::Words { words: testimony.to_bytes() })).await;
        items.clear();
        loop {
            session.gather(&mut answers, stream, &mut items);
            if !items.is_empty() {
                break;
            }
            tokio::select! {
                biased;
                Some(item) = finished.recv() => items.push(item),
                asked = next_request(&mut inbox, &in_flight) => match asked? {
                    Some((ask, permit)) => session.on_request(stream, ask, permit, &mut items),
                    None => return Ok(()),
                },
                () = waker.woken() => {}
                () = answers.changed.notified() => {}
            }
            while let Ok(item) = finished.try_recv() {
                items.push(item);
            }
        }
    }
    Ok(())
}

/// Lets the demo replace the results, before the member signs them.
fn intercept(interceptor: &dyn Interceptor, items: &mut [Item]) {
    for item in items {
        if let Item::Answer { bytes, .. } = item {
            *bytes = interceptor.reply_to_sign(bytes.clone());
        }
    }
}

/// The proxy's next request, once there is room for it; `None` at the end of the stream.
/// Cancel-safe.
async fn next_request(
    inbox: &mut Inbox,
    in_flight: &Arc<Semaphore>,
) -> Result<Option<(Ask, OwnedSemaphorePermit)>, Status> {
    let permit = in_flight.clone().acquire_owned().await.expect("the semaphore is never closed");
    let Some(body) = inbox.next().await? else { return Ok(None) };
    Ok(Some((decode_request(body)?, permit)))
}

impl<B: Backend> ProxySession<B> {
    /// Appends the new results for this proxy, and the pending output of its watches, to `items`.
    fn gather(&self, answers: &mut AnswerStream, stream: StreamId, items: &mut Vec<Item>) {
        self.signer.hear(answers, items);
        let mut bytes = 0;
        let mut outputs = Vec::new();
        let lagging = {
            let mut store = self.backend.store().write();
            let hub = store.hub();
            while bytes < SAID_BYTES_MAX
                && !awaits_values(hub, stream, self.backend.wakers())
                && let Some(output) = hub.poll(stream)
            {
                if let WatchOutput::Events { batches, .. } = &output {
                    bytes += batches.iter().map(|batch| batch.bytes.len()).sum::<usize>();
                }
                outputs.push(output);
            }
            // The size limit has left events in the hub, so the stream needs another turn.
            if hub.has_more(stream) && !awaits_values(hub, stream, self.backend.wakers()) {
                self.backend.wakers().wake([stream]);
            }
            hub.is_lagging()
        };
        // Watches that are behind catch up only when the node runs, so wake it.
        if lagging {
            self.backend.nudge();
        }
        for output in outputs {
            match output {
                WatchOutput::Created { watch_id, .. } => items.push(Item::Watching(watch_id)),
                WatchOutput::Compacted { watch_id, compact_revision } => {
                    items.push(Item::Compacted { watch: watch_id, revision: compact_revision });
                }
                // The proxy knows no other end of a watch, and its client recovers in the same way.
                WatchOutput::TooLarge { watch_id, revision } => {
                    items.push(Item::Compacted { watch: watch_id, revision: revision + 1 });
                }
                WatchOutput::Progress { revision, .. } => items.push(Item::Progress(revision)),
                WatchOutput::Events { watch_id, batches, .. } => {
                    for batch in &batches {
                        split_by_revision(watch_id, &batch.bytes, &batch.ends, items);
                    }
                }
                // The proxy has validated the request, and PBFT never reverts a commit.
                WatchOutput::Refused { .. }
                | WatchOutput::Canceled { .. }
                | WatchOutput::TakenBack { .. }
                | WatchOutput::Revoked { .. } => {}
            }
        }
    }

    /// Handles a proxy's request. A request that takes time keeps `permit` until it is done.
    fn on_request(
        &self,
        stream: StreamId,
        ask: Ask,
        permit: OwnedSemaphorePermit,
        items: &mut Vec<Item>,
    ) {
        match ask {
            Ask::Hello { .. } => {}
            Ask::Request { number, request } => self.propose(number, request, permit, items),
            Ask::Lacking(numbers) => {
                // A number that is repeated must not multiply its answer, which may be large.
                for number in BTreeSet::from_iter(numbers) {
                    items.extend(self.signer.recall(self.client, number));
                }
            }
            Ask::Renew { number, lease } => {
                let backend = self.backend.clone();
                let outcomes = self.outcomes.clone();
                tokio::spawn(async move {
                    let _permit = permit;
                    let outcome = backend.renew_lease(lease).await;
                    // The proxy may have disconnected.
                    let _ = outcomes.send(seconds(number, outcome.map_err(Status::from)));
                });
            }
            Ask::TimeLeft { number, lease } => {
                let backend = self.backend.clone();
                let outcomes = self.outcomes.clone();
                tokio::spawn(async move {
                    let _permit = permit;
                    let outcome = backend.lease_time(lease).await.map_err(Status::from);
                    let left = outcome.map(|time| time.map(|time| time.remaining.as_secs() as i64));
                    let _ = outcomes.send(seconds(number, left));
                });
            }
            Ask::Watch(request) => self.backend.store().write().hub().create(stream, &request),
            Ask::Unwatch(watch) => self.backend.store().write().hub().cancel(stream, watch),
            Ask::Progress => self.backend.store().write().hub().progress(stream),
        }
    }

    /// Proposes a proxy's command, unless its result is already stored, clients may not request it,
    /// or it is too large. In those cases the result or the refusal is appended to `items` at once.
    fn propose(
        &self,
        number: u64,
        request: Bytes,
        permit: OwnedSemaphorePermit,
        items: &mut Vec<Item>,
    ) {
        if let Some(known) = self.signer.recall(self.client, number) {
            items.push(known);
            return;
        }
        let bytes = request.len();
        let request = match ClientRequest::decode_all(request) {
            Ok(request) if request.is_a_clients() => request,
            _ => {
                items.push(refused(number, "clients may not request this operation"));
                return;
            }
        };
        if bytes > self.request_bytes_max + synod_front::grpc::OVERHEAD {
            items.push(refused(number, "it is larger than --max-request-bytes"));
            return;
        }
        let backend = self.backend.clone();
        let outcomes = self.outcomes.clone();
        let signer = self.signer.clone();
        let client = self.client;
        tokio::spawn(async move {
            let _permit = permit;
            let command = Op::Once(Box::new(Once { client, number, request }));
            let item = match backend.propose(command).await {
                Err(failure) => refused(number, &Status::from(failure).message),
                // The result's values are being read from disk. `gather` picks it up afterwards.
                Ok(_) if signer.is_reading(client, number) => return,
                Ok(reply) => match signer.recall(client, number) {
                    Some(known) => known,
                    // An earlier attempt was executed, and this member does not have its result.
                    None if reply.result == Err(OpError::AlreadyDone) => {
                        refused(number, &OpError::AlreadyDone.to_string())
                    }
                    None => return,
                },
            };
            // The proxy may have disconnected.
            let _ = outcomes.send(item);
        });
    }
}

fn refused(number: u64, why: &str) -> Item {
    Item::Refused { number, why: why.to_owned() }
}

/// Builds the answer to a lease request. It holds the seconds plus one, so that 0 can mean that
/// there is no such lease. An error becomes a refusal.
fn seconds(number: u64, outcome: Result<Option<i64>, Status>) -> Item {
    match outcome {
        Ok(seconds) => {
            let bytes =
                Bytes::copy_from_slice(&seconds.map_or(0, |seconds| seconds + 1).to_le_bytes());
            Item::Answer { number, bytes }
        }
        Err(status) => refused(number, &status.message),
    }
}

fn malformed() -> Status {
    Status::new(Code::InvalidArgument, "synod: not a valid message from a proxy of this version")
}

fn decode_request(body: Bytes) -> Result<Ask, Status> {
    let words = extension::Words::decode(body).map_err(|_| malformed())?;
    Ask::decode_all(words.words).map_err(|_| malformed())
}

/// Splits a batch of events by revision: batches differ between members, revisions do not.
/// `ends` has the offset in `bytes` at which each event ends.
fn split_by_revision(watch: i64, bytes: &Bytes, ends: &[u32], items: &mut Vec<Item>) {
    let Ok(response) = pb::WatchResponse::decode(bytes.clone()) else { return };
    let mut start = 0;
    for (place, event) in response.events.iter().enumerate() {
        let revision =
            |event: &synod_api::mvccpb::Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        let current = revision(event);
        let is_last_of_revision = response.events.get(place + 1).map(revision) != Some(current);
        if is_last_of_revision {
            let end = ends[place] as usize;
            items.push(Item::Event { watch, revision: current, bytes: bytes.slice(start..end) });
            start = end;
        }
    }
}
