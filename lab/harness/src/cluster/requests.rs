//! Builds the etcd requests that the workloads send, and describes requests and responses as JSON
//! for the history (docs/reference/history-format.md).
//!
//! The descriptions cover only what the functions here can build. A field of a request that no
//! workload sets, such as the order of a read, would not reach the history.
//!
//! Each response reports the store's revision, and each key-value *pair* has the revisions of its
//! creation and of its last write. The history keeps all of them, because the checker's model of
//! the store predicts them too.

use bytes::Bytes;
use prost::Message;
use serde_json::{Value, json};
use synod_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_api::etcdserverpb::{request_op, response_op};
use synod_api::{Method, etcdserverpb as pb, mvccpb};

/// A request that the checker's model of the store knows, and that can therefore be recorded as it
/// is. Other calls, such as Lock, are recorded by their workloads as requests with the same effect.
pub(super) trait Request: Message {
    const METHOD: Method;
    type Response: Message + Default;

    /// The field `request` of the operation's line in the history.
    fn describe(&self) -> Value;

    /// The field `reply` of the operation's line in the history.
    fn describe_response(response: &Self::Response) -> Value;
}

pub(super) fn get(key: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: bytes(key), ..Default::default() }
}

/// Reads all keys below `directory/`.
pub(super) fn list(directory: &str) -> pb::RangeRequest {
    // '0' is the byte after '/', so this is the first key that does not start with `directory/`.
    let range_end = bytes(&format!("{directory}0"));
    pb::RangeRequest { range_end, ..get(&format!("{directory}/")) }
}

pub(super) fn put(key: &str, value: i64) -> pb::PutRequest {
    pb::PutRequest { key: bytes(key), value: value.to_string().into(), ..Default::default() }
}

pub(super) fn delete(key: &str) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: bytes(key), ..Default::default() }
}

/// The condition that the key was last written at this revision. With 0, the key must not exist.
/// The relation is left at its default, which is equality.
pub(super) fn modified_at(key: &str, revision: i64) -> pb::Compare {
    pb::Compare {
        key: bytes(key),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Default::default()
    }
}

/// The condition that the key exists, which is that its last write has a revision above 0.
pub(super) fn exists(key: &str) -> pb::Compare {
    pb::Compare { result: CompareResult::Greater.into(), ..modified_at(key, 0) }
}

/// A transaction that executes `then` if the condition holds or is `None`, and else `otherwise`.
pub(super) fn txn(
    condition: Option<pb::Compare>,
    then: impl IntoIterator<Item = request_op::Request>,
    otherwise: Option<request_op::Request>,
) -> pb::TxnRequest {
    let step = |request| pb::RequestOp { request: Some(request) };
    pb::TxnRequest {
        compare: condition.into_iter().collect(),
        success: then.into_iter().map(step).collect(),
        failure: otherwise.into_iter().map(step).collect(),
    }
}

/// The pairs that the reads of a transaction returned.
pub(super) fn pairs_read(response: &pb::TxnResponse) -> impl Iterator<Item = &mvccpb::KeyValue> {
    response.responses.iter().flat_map(|step| match &step.response {
        Some(response_op::Response::ResponseRange(range)) => &range.kvs[..],
        _ => &[],
    })
}

/// The store's revision in a response. It is 0 if the header is missing, which the checker takes as
/// not recorded.
pub(super) fn revision(header: &Option<pb::ResponseHeader>) -> i64 {
    header.as_ref().map_or(0, |header| header.revision)
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// A pair as the history has it. `version` counts the writes since the key was created, and `lease`
/// is the ID of the lease whose end deletes the key, or 0 if there is none.
pub(super) fn describe_pair(pair: &mvccpb::KeyValue) -> Value {
    json!({
        "key": text(&pair.key),
        "value": text(&pair.value),
        "create": pair.create_revision,
        "mod": pair.mod_revision,
        "version": pair.version,
        "lease": pair.lease,
    })
}

fn describe_pairs(response: &pb::RangeResponse) -> Value {
    let pairs: Value = response.kvs.iter().map(describe_pair).collect();
    json!({ "count": response.count, "pairs": pairs })
}

/// Adds the store's revision to the description of a response.
fn with_revision(mut reply: Value, header: &Option<pb::ResponseHeader>) -> Value {
    reply["revision"] = revision(header).into();
    reply
}

impl Request for pb::RangeRequest {
    const METHOD: Method = Method::Range;
    type Response = pb::RangeResponse;

    fn describe(&self) -> Value {
        let mut range = json!({ "key": text(&self.key) });
        // In etcd an empty end means a single key, which the history writes without `end`.
        if !self.range_end.is_empty() {
            range["end"] = text(&self.range_end).into();
        }
        for (name, number) in [("revision", self.revision), ("limit", self.limit)] {
            if number != 0 {
                range[name] = number.into();
            }
        }
        json!({ "range": range })
    }

    fn describe_response(response: &Self::Response) -> Value {
        with_revision(describe_pairs(response), &response.header)
    }
}

impl Request for pb::PutRequest {
    const METHOD: Method = Method::Put;
    type Response = pb::PutResponse;

    fn describe(&self) -> Value {
        json!({ "put": { "key": text(&self.key), "value": text(&self.value), "lease": self.lease } })
    }

    fn describe_response(response: &Self::Response) -> Value {
        with_revision(json!({}), &response.header)
    }
}

impl Request for pb::DeleteRangeRequest {
    const METHOD: Method = Method::DeleteRange;
    type Response = pb::DeleteRangeResponse;

    fn describe(&self) -> Value {
        // Unlike reads, the workloads' deletions never have a range.
        json!({ "delete": { "key": text(&self.key) } })
    }

    fn describe_response(response: &Self::Response) -> Value {
        with_revision(json!({ "deleted": response.deleted }), &response.header)
    }
}

impl Request for pb::CompactionRequest {
    const METHOD: Method = Method::Compact;
    type Response = pb::CompactionResponse;

    fn describe(&self) -> Value {
        json!({ "compact": { "revision": self.revision } })
    }

    fn describe_response(response: &Self::Response) -> Value {
        with_revision(json!({}), &response.header)
    }
}

impl Request for pb::LeaseGrantRequest {
    const METHOD: Method = Method::LeaseGrant;
    type Response = pb::LeaseGrantResponse;

    fn describe(&self) -> Value {
        json!({ "lease_grant": { "id": self.id, "ttl": self.ttl } })
    }

    fn describe_response(response: &Self::Response) -> Value {
        with_revision(json!({}), &response.header)
    }
}

impl Request for pb::LeaseRevokeRequest {
    const METHOD: Method = Method::LeaseRevoke;
    type Response = pb::LeaseRevokeResponse;

    fn describe(&self) -> Value {
        json!({ "lease_revoke": { "id": self.id } })
    }

    fn describe_response(response: &Self::Response) -> Value {
        with_revision(json!({}), &response.header)
    }
}

impl Request for pb::TxnRequest {
    const METHOD: Method = Method::Txn;
    type Response = pb::TxnResponse;

    fn describe(&self) -> Value {
        let conditions: Value = self.compare.iter().map(describe_condition).collect();
        let then: Value = self.success.iter().map(describe_step).collect();
        let otherwise: Value = self.failure.iter().map(describe_step).collect();
        json!({ "txn": { "compare": conditions, "then": then, "else": otherwise } })
    }

    fn describe_response(response: &Self::Response) -> Value {
        let replies: Value = response.responses.iter().map(describe_step_response).collect();
        let reply = json!({ "succeeded": response.succeeded, "replies": replies });
        with_revision(reply, &response.header)
    }
}

/// Describes a condition from [`modified_at`] or [`exists`]. The workloads use no others.
fn describe_condition(condition: &pb::Compare) -> Value {
    let Some(TargetUnion::ModRevision(revision)) = condition.target_union else {
        unreachable!("clients compare only the revision of the last write")
    };
    // `exists` asks for a greater revision, and `modified_at` for an equal one.
    let relation = if condition.result() == CompareResult::Greater { ">" } else { "=" };
    json!({ "key": text(&condition.key), "target": "mod", "result": relation, "to": revision })
}

fn describe_step(step: &pb::RequestOp) -> Value {
    match &step.request {
        Some(request_op::Request::RequestRange(range)) => range.describe(),
        Some(request_op::Request::RequestPut(put)) => put.describe(),
        Some(request_op::Request::RequestDeleteRange(delete)) => delete.describe(),
        _ => unreachable!("clients do not nest transactions"),
    }
}

/// Describes the response to one step of a transaction. Unlike `describe_step`, this cannot reuse
/// the descriptions of single requests: those have a revision, and in a transaction only the whole
/// response has one.
fn describe_step_response(step: &pb::ResponseOp) -> Value {
    match &step.response {
        Some(response_op::Response::ResponseRange(range)) => {
            json!({ "range": describe_pairs(range) })
        }
        Some(response_op::Response::ResponseDeleteRange(delete)) => {
            json!({ "delete": { "deleted": delete.deleted } })
        }
        // Clients do not nest transactions, so only a put is left.
        _ => json!({ "put": {} }),
    }
}
