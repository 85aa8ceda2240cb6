//! The public items of `synod_check::etcd` in release 0.3.

use std::fmt::Debug;
use std::hash::Hash;

use synod_check::etcd;
use synod_check::etcd::{
    Change, Compare, CompareResult, CompareTarget, DeleteRange, KeyValue, Previous, Progress, Put,
    Range, RangeEnd, RangeReply, Reply, ReplyBody, Request, ResponseKind, Txn, TxnOp, TxnReply,
    WatchEvent, WatchResponse, WatchStream,
};
use synod_check::history::{Key, Time, Value};

use super::AutoTraits;

const _: i64 = etcd::UNRECORDED;

fn request_variants(value: Request) {
    match value {
        Request::Range(..)
        | Request::Put(..)
        | Request::Delete(..)
        | Request::Txn(..)
        | Request::LeaseGrant { .. }
        | Request::LeaseRevoke { .. }
        | Request::LeaseKeepAlive { .. }
        | Request::Compact { .. }
        | Request::Other => {}
    }
    let _: fn(Range) -> Request = Request::Range;
    let _: fn(Put) -> Request = Request::Put;
    let _: fn(DeleteRange) -> Request = Request::Delete;
    let _: fn(Txn) -> Request = Request::Txn;
    let _ = |id: i64, ttl: i64| Request::LeaseGrant { id, ttl };
    let _ = |id: i64| Request::LeaseRevoke { id };
    let _ = |id: i64| Request::LeaseKeepAlive { id };
    let _ = |revision: i64| Request::Compact { revision };
}

fn request_traits(value: Request) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn range_end_variants(value: RangeEnd) {
    match value {
        RangeEnd::Single | RangeEnd::Until(..) | RangeEnd::Open => {}
    }
    let _: fn(Key) -> RangeEnd = RangeEnd::Until;
}

fn range_end_traits(
    value: RangeEnd,
) -> impl Clone + Copy + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn range_fields(key: Key, end: RangeEnd, revision: i64, limit: i64, serializable: bool) -> Range {
    Range { key, end, revision, limit, serializable }
}

fn range_traits(value: Range) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn put_fields(key: Key, value: Value, lease: i64) -> Put {
    Put { key, value, lease }
}

fn put_traits(value: Put) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn delete_range_fields(key: Key, end: RangeEnd) -> DeleteRange {
    DeleteRange { key, end }
}

fn delete_range_traits(
    value: DeleteRange,
) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn txn_fields(compares: Box<[Compare]>, then: Box<[TxnOp]>, otherwise: Box<[TxnOp]>) -> Txn {
    Txn { compares, then, otherwise }
}

fn txn_traits(value: Txn) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn compare_fields(key: Key, target: CompareTarget, result: CompareResult) -> Compare {
    Compare { key, target, result }
}

fn compare_traits(value: Compare) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn compare_target_variants(value: CompareTarget) {
    match value {
        CompareTarget::Version(..)
        | CompareTarget::Create(..)
        | CompareTarget::Mod(..)
        | CompareTarget::Value(..)
        | CompareTarget::Lease(..) => {}
    }
    let _: fn(i64) -> CompareTarget = CompareTarget::Version;
    let _: fn(i64) -> CompareTarget = CompareTarget::Create;
    let _: fn(i64) -> CompareTarget = CompareTarget::Mod;
    let _: fn(Value) -> CompareTarget = CompareTarget::Value;
    let _: fn(i64) -> CompareTarget = CompareTarget::Lease;
}

fn compare_target_traits(
    value: CompareTarget,
) -> impl Clone + Copy + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn compare_result_variants(value: CompareResult) {
    match value {
        CompareResult::Equal
        | CompareResult::NotEqual
        | CompareResult::Greater
        | CompareResult::Less => {}
    }
}

fn compare_result_traits(
    value: CompareResult,
) -> impl Clone + Copy + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn txn_op_variants(value: TxnOp) {
    match value {
        TxnOp::Range(..) | TxnOp::Put(..) | TxnOp::Delete(..) => {}
    }
    let _: fn(Range) -> TxnOp = TxnOp::Range;
    let _: fn(Put) -> TxnOp = TxnOp::Put;
    let _: fn(DeleteRange) -> TxnOp = TxnOp::Delete;
}

fn txn_op_traits(value: TxnOp) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn key_value_fields(
    key: Key,
    value: Value,
    create: i64,
    modified: i64,
    version: i64,
    lease: i64,
) -> KeyValue {
    KeyValue { key, value, create, modified, version, lease }
}

fn key_value_traits(value: KeyValue) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn reply_fields(revision: i64, body: ReplyBody) -> Reply {
    Reply { revision, body }
}

fn reply_traits(value: Reply) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn reply_body_variants(value: ReplyBody) {
    match value {
        ReplyBody::Nothing
        | ReplyBody::Range(..)
        | ReplyBody::Deleted(..)
        | ReplyBody::Txn { .. }
        | ReplyBody::Compacted
        | ReplyBody::FutureRevision
        | ReplyBody::LeaseRefused => {}
    }
    let _: fn(RangeReply) -> ReplyBody = ReplyBody::Range;
    let _: fn(i64) -> ReplyBody = ReplyBody::Deleted;
    let _ =
        |succeeded: Option<bool>, replies: Box<[TxnReply]>| ReplyBody::Txn { succeeded, replies };
}

fn reply_body_traits(value: ReplyBody) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn range_reply_fields(pairs: Box<[KeyValue]>, count: i64) -> RangeReply {
    RangeReply { pairs, count }
}

fn range_reply_traits(
    value: RangeReply,
) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn txn_reply_variants(value: TxnReply) {
    match value {
        TxnReply::Range(..) | TxnReply::Put | TxnReply::Deleted(..) => {}
    }
    let _: fn(RangeReply) -> TxnReply = TxnReply::Range;
    let _: fn(i64) -> TxnReply = TxnReply::Deleted;
}

fn txn_reply_traits(value: TxnReply) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn watch_stream_fields(
    client: i64,
    key: Key,
    end: RangeEnd,
    revision: i64,
    progress: Progress,
    previous: Previous,
    responses: Vec<WatchResponse>,
    line: u32,
) -> WatchStream {
    WatchStream { client, key, end, revision, progress, previous, responses, line }
}

fn watch_stream_traits(value: WatchStream) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn progress_variants(value: Progress) {
    match value {
        Progress::Wanted | Progress::NotWanted => {}
    }
}

fn progress_traits(value: Progress) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn previous_variants(value: Previous) {
    match value {
        Previous::Wanted | Previous::NotWanted => {}
    }
}

fn previous_traits(value: Previous) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn watch_response_fields(
    events: Vec<WatchEvent>,
    revision: i64,
    kind: ResponseKind,
    time: Time,
    error: Box<str>,
) -> WatchResponse {
    WatchResponse { events, revision, kind, time, error }
}

fn watch_response_traits(value: WatchResponse) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn response_kind_variants(value: ResponseKind) {
    match value {
        ResponseKind::Events | ResponseKind::Progress => {}
    }
}

fn response_kind_traits(
    value: ResponseKind,
) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn watch_event_fields(
    key: Key,
    change: Change,
    revision: i64,
    created: Option<bool>,
    previous: Option<Option<KeyValue>>,
) -> WatchEvent {
    WatchEvent { key, change, revision, created, previous }
}

fn watch_event_traits(value: WatchEvent) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn change_variants(value: Change) {
    match value {
        Change::Put(..) | Change::Delete => {}
    }
    let _: fn(Value) -> Change = Change::Put;
}

fn change_traits(value: Change) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}
