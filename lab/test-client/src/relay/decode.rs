//! Turns the protobuf messages of one call into events.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use bytes::Bytes;
use prost::{DecodeError, Message};
use synod_api::etcdserverpb::compare::TargetUnion;
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::response_op::Response;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::{Method, etcdserverpb as pb, v3electionpb, v3lockpb};

use super::wire::CallError;
use crate::event::{CallId, Event, LeaseId, NewWatch, Write, WriteKind};
use crate::keys::KeyRange;

/// The watch ID of a progress notification for all watches of a call.
const ALL_WATCHES: i64 = -1;

/// Pairs the responses of one call with its requests.
pub(super) struct Decoder {
    call: CallId,
    method: Method,
    member: usize,
    /// The request of a call that has only one.
    request: Bytes,
    /// The watches that wait for "created". The store confirms them in order.
    requested_watches: VecDeque<pb::WatchCreateRequest>,
}

impl Decoder {
    pub(super) fn new(call: CallId, method: Method, member: usize) -> Decoder {
        Decoder { call, method, member, request: Bytes::new(), requested_watches: VecDeque::new() }
    }

    /// Notes a request. Most requests become an event only together with their response.
    pub(super) fn request(&mut self, message: Bytes) -> Option<Event> {
        match self.method {
            Method::Watch => match pb::WatchRequest::decode(message).ok()?.request_union? {
                RequestUnion::CreateRequest(create) => self.requested_watches.push_back(create),
                RequestUnion::CancelRequest(cancel) => {
                    return Some(Event::WatchClosed {
                        call: self.call,
                        watch: Some(cancel.watch_id),
                    });
                }
                RequestUnion::ProgressRequest(_) => {}
            },
            Method::LeaseKeepAlive => {
                let request = pb::LeaseKeepAliveRequest::decode(message).ok()?;
                return Some(Event::KeepAlive { lease: LeaseId(request.id) });
            }
            _ => self.request = message,
        }
        None
    }

    /// The events of a response. If it has a write, that comes first.
    pub(super) fn response(&mut self, message: Bytes) -> Result<Vec<Event>, DecodeError> {
        // Decoding a slice copies the keys, so that a recorded key does not keep its value in memory.
        let request = &self.request[..];
        let event = match self.method {
            Method::Range => {
                let header = pb::RangeResponse::decode(message)?.header;
                read(&Message::decode(request)?, revision(header))
            }
            Method::RangeStream => {
                let part = pb::RangeStreamResponse::decode(message)?.range_response;
                read(&Message::decode(request)?, revision(part.and_then(|part| part.header)))
            }
            Method::Put => {
                let request = pb::PutRequest::decode(request)?;
                Some(put(request.key, request.lease, pb::PutResponse::decode(message)?.header))
            }
            Method::DeleteRange => {
                let response = pb::DeleteRangeResponse::decode(message)?;
                let deletes = Vec::from_iter(deleted(&Message::decode(request)?, &response));
                let revision = revision(response.header);
                Some(Event::Write(Write { deletes, revision, ..Write::default() }))
            }
            Method::Txn => {
                return Ok(transaction(&Message::decode(request)?, &Message::decode(message)?));
            }
            Method::Lock => {
                let lease = v3lockpb::LockRequest::decode(request)?.lease;
                let response = v3lockpb::LockResponse::decode(message)?;
                Some(put(response.key, lease, response.header))
            }
            Method::Campaign => {
                let response = v3electionpb::CampaignResponse::decode(message)?;
                response.leader.map(|leader| put(leader.key, leader.lease, response.header))
            }
            Method::Watch => self.watch_response(Message::decode(message)?),
            Method::LeaseGrant => {
                let pb::LeaseGrantResponse { id, ttl, .. } = Message::decode(message)?;
                Some(Event::LeaseGranted { lease: LeaseId(id), ttl: seconds(ttl) })
            }
            Method::LeaseKeepAlive => {
                let pb::LeaseKeepAliveResponse { id, ttl, .. } = Message::decode(message)?;
                Some(Event::KeepAliveResponse { lease: LeaseId(id), ttl: seconds(ttl) })
            }
            _ => None,
        };
        Ok(vec![event.unwrap_or(Event::Other { method: self.method, error: None })])
    }

    /// The event for a call that has ended with an error.
    pub(super) fn error(&self, error: CallError) -> Event {
        let call = self.call;
        match self.method {
            Method::Watch if error.is_requested() => Event::WatchClosed { call, watch: None },
            Method::Watch => Event::WatchCanceled { call, watch: None, reason: error.message },
            method => Event::Other { method, error: Some(error.message) },
        }
    }

    /// The event for a stream that the program no longer reads.
    pub(super) fn closed(&self) -> Option<Event> {
        (self.method == Method::Watch)
            .then_some(Event::WatchClosed { call: self.call, watch: None })
    }

    fn watch_response(&mut self, response: pb::WatchResponse) -> Option<Event> {
        let call = self.call;
        let watch = response.watch_id;
        let revision = revision(response.header);
        if response.created {
            let request = self.requested_watches.pop_front()?;
            if response.canceled {
                return Some(Event::Other {
                    method: self.method,
                    error: Some(response.cancel_reason),
                });
            }
            return Some(Event::WatchCreated(NewWatch {
                call,
                watch,
                member: self.member,
                range: KeyRange::new(&request.key, &request.range_end),
                start_revision: request.start_revision,
                store_revision: revision,
            }));
        }
        if response.canceled {
            let reason = match response.compact_revision {
                0 if response.cancel_reason.is_empty() => "as requested".to_owned(),
                0 => response.cancel_reason,
                compacted => format!("compacted at revision {compacted}"),
            };
            return Some(Event::WatchCanceled { call, watch: Some(watch), reason });
        }
        let watch = (watch != ALL_WATCHES).then_some(watch);
        Some(Event::WatchAdvanced { call, watch, events: response.events.len(), revision })
    }
}

fn revision(header: Option<pb::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(ttl.try_into().unwrap_or(0))
}

/// A count is no read, because it does not show which keys have changed.
fn read(request: &pb::RangeRequest, store_revision: i64) -> Option<Event> {
    if request.count_only {
        return None;
    }
    let revision = if request.revision > 0 { request.revision } else { store_revision };
    Some(Event::Read { range: KeyRange::new(&request.key, &request.range_end), revision })
}

fn put(key: Bytes, lease: i64, header: Option<pb::ResponseHeader>) -> Event {
    let puts = vec![(key, LeaseId(lease))];
    Event::Write(Write { puts, revision: revision(header), ..Write::default() })
}

fn deleted(
    request: &pb::DeleteRangeRequest,
    response: &pb::DeleteRangeResponse,
) -> Option<KeyRange> {
    (response.deleted > 0).then(|| KeyRange::new(&request.key, &request.range_end))
}

fn transaction(request: &pb::TxnRequest, response: &pb::TxnResponse) -> Vec<Event> {
    let mut hasher = DefaultHasher::new();
    pb::TxnRequest { failure: Vec::new(), ..request.clone() }.encode_to_vec().hash(&mut hasher);
    let mut write = Write {
        fingerprint: hasher.finish(),
        has_failed_comparison: !response.succeeded,
        revision: revision(response.header),
        ..Write::default()
    };
    let mut events = Vec::new();
    add_branch(request, response, &mut write, &mut events);
    let is_plain_read = write.kind == WriteKind::Plain && !write.is_applied();
    if !is_plain_read {
        events.insert(0, Event::Write(write));
    }
    events
}

/// Adds the comparisons of a transaction, and the operations of the branch that it has executed.
fn add_branch(
    request: &pb::TxnRequest,
    response: &pb::TxnResponse,
    write: &mut Write,
    reads: &mut Vec<Event>,
) {
    for compare in &request.compare {
        let kind = match compare.target_union {
            None
            | Some(
                TargetUnion::Version(0)
                | TargetUnion::CreateRevision(0)
                | TargetUnion::ModRevision(0),
            ) => WriteKind::Create,
            Some(_) => WriteKind::Update,
        };
        write.kind = write.kind.max(kind);
        write.compared.push(KeyRange::new(&compare.key, &compare.range_end));
    }
    let branch = if response.succeeded { &request.success } else { &request.failure };
    for (operation, result) in branch.iter().zip(&response.responses) {
        match (&operation.request, &result.response) {
            (Some(Request::RequestRange(range)), _) => reads.extend(read(range, write.revision)),
            (Some(Request::RequestPut(put)), _) => {
                write.puts.push((put.key.clone(), LeaseId(put.lease)));
            }
            (
                Some(Request::RequestDeleteRange(delete)),
                Some(Response::ResponseDeleteRange(result)),
            ) => {
                write.deletes.extend(deleted(delete, result));
            }
            (Some(Request::RequestTxn(nested)), Some(Response::ResponseTxn(result))) => {
                add_branch(nested, result, write, reads);
            }
            _ => {}
        }
    }
}
