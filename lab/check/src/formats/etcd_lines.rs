//! Parses the requests, replies and watch streams of etcd's store in our JSON lines.
//!
//! ```text
//! {"process":1,"start":5,"end":9,"request":{"put":{"key":"a","value":"1"}},"reply":{"revision":2}}
//! {"watch":{"key":"a"},"responses":[{"events":[{"type":"put","key":"a","revision":2}]}]}
//! ```
//!
//! [`super::lines`] reads the process and the times, and calls this file for the rest. The names
//! follow etcd's API; `docs/reference/history-format.md` lists every field.
//!
//! What a missing number means depends on where it is missing:
//!
//! - In a request it is 0, as in etcd: no lease, no limit, the current revision.
//! - In the body of a reply it becomes [`UNRECORDED`], and is not checked. 0 cannot serve for that,
//!   because it is a valid count and a valid lease.
//! - The `revision` of a reply or a watch response becomes 0. Revisions start at 1, so there 0 does
//!   mean "not recorded".
//!
//! `fields::check` refuses an object in which the name of a field looks misspelt, because that
//! field would otherwise count as missing.

use super::fields::{self, UNKNOWN_IN_REQUEST, UNKNOWN_IN_WATCH};
use super::form::{Form, Malformed, datum};
use super::times::TimeScale;
use crate::builder::Builder;
use crate::etcd::*;
use crate::history::{Datum, Key, Value};

const EXPECTED_REQUEST: &str = "a request: {\"range\"|\"put\"|\"delete\"|\"txn\"|\"lease_grant\"|\
    \"lease_revoke\"|\"keep_alive\"|\"compact\"|\"other\": {..}}";

const EXPECTED_IN_TXN: &str = "{\"range\"|\"put\"|\"delete\": {..}}";

/// Parses the `request` of an operation.
pub(super) fn request(builder: &mut Builder, form: &Form<'_>) -> Result<Request, Malformed> {
    let (name, body) = single_entry(form, EXPECTED_REQUEST)?;
    Ok(match name {
        "range" => Request::Range(range(builder, body)?),
        "put" => Request::Put(put(builder, body)?),
        "delete" => Request::Delete(delete(builder, body)?),
        "txn" => Request::Txn(txn(builder, body)?),
        "lease_grant" => {
            fields::check_request(builder, &fields::LEASE_GRANT, body, UNKNOWN_IN_REQUEST)?;
            Request::LeaseGrant { id: number(body, "id", 0)?, ttl: number(body, "ttl", 0)? }
        }
        "lease_revoke" => Request::LeaseRevoke { id: lease_id(builder, body)? },
        "keep_alive" => Request::LeaseKeepAlive { id: lease_id(builder, body)? },
        "compact" => {
            fields::check_request(builder, &fields::COMPACT, body, UNKNOWN_IN_REQUEST)?;
            Request::Compact { revision: number(body, "revision", 0)? }
        }
        // Only the revision in the reply to such a request is checked, so its body is not read.
        "other" => Request::Other,
        _ => return Err(form.expected(EXPECTED_REQUEST)),
    })
}

/// The ID of the lease in a revocation or a keep-alive.
fn lease_id(builder: &mut Builder, object: &Form<'_>) -> Result<i64, Malformed> {
    fields::check_request(builder, &fields::LEASE_ID, object, UNKNOWN_IN_REQUEST)?;
    number(object, "id", 0)
}

fn range(builder: &mut Builder, object: &Form<'_>) -> Result<Range, Malformed> {
    fields::check_request(builder, &fields::RANGE, object, UNKNOWN_IN_REQUEST)?;
    Ok(Range {
        key: key(builder, object)?,
        end: range_end(builder, object),
        revision: number(object, "revision", 0)?,
        limit: number(object, "limit", 0)?,
        serializable: is_set(object, "serializable")?,
    })
}

fn put(builder: &mut Builder, object: &Form<'_>) -> Result<Put, Malformed> {
    fields::check_request(builder, &fields::PUT, object, UNKNOWN_IN_REQUEST)?;
    Ok(Put {
        key: key(builder, object)?,
        value: value(builder, object),
        lease: number(object, "lease", 0)?,
    })
}

fn delete(builder: &mut Builder, object: &Form<'_>) -> Result<DeleteRange, Malformed> {
    fields::check_request(builder, &fields::DELETE, object, UNKNOWN_IN_REQUEST)?;
    Ok(DeleteRange { key: key(builder, object)?, end: range_end(builder, object) })
}

fn txn(builder: &mut Builder, object: &Form<'_>) -> Result<Txn, Malformed> {
    fields::check_request(builder, &fields::TXN, object, UNKNOWN_IN_REQUEST)?;
    Ok(Txn {
        compares: array(builder, object, "compare", compare)?,
        then: array(builder, object, "then", txn_op)?,
        otherwise: array(builder, object, "else", txn_op)?,
    })
}

/// One operation in the `then` or the `else` of a transaction.
fn txn_op(builder: &mut Builder, form: &Form<'_>) -> Result<TxnOp, Malformed> {
    let (name, body) = single_entry(form, EXPECTED_IN_TXN)?;
    Ok(match name {
        "range" => TxnOp::Range(range(builder, body)?),
        "put" => TxnOp::Put(put(builder, body)?),
        "delete" => TxnOp::Delete(delete(builder, body)?),
        _ => return Err(form.expected(EXPECTED_IN_TXN)),
    })
}

/// One condition of a transaction, such as `{"key":"a","target":"mod","result":"=","to":0}`.
fn compare(builder: &mut Builder, object: &Form<'_>) -> Result<Compare, Malformed> {
    fields::check_request(builder, &fields::COMPARE, object, UNKNOWN_IN_REQUEST)?;
    let key = key(builder, object)?;
    let to = object.get("to").ok_or_else(|| object.expected("\"to\": what is compared with"))?;
    // `to` must be a number for every target but `value`, so it is converted only on demand.
    let to_number = || to.whole_number().ok_or_else(|| to.expected("a whole number"));
    let target = match object.get("target").and_then(Form::name) {
        Some("version") => CompareTarget::Version(to_number()?),
        Some("create") => CompareTarget::Create(to_number()?),
        Some("mod") => CompareTarget::Mod(to_number()?),
        Some("lease") => CompareTarget::Lease(to_number()?),
        Some("value") => CompareTarget::Value(builder.value(datum(to))),
        _ => return Err(object.expected("\"target\": version, create, mod, value or lease")),
    };
    let result = match object.get("result").and_then(Form::name) {
        // As in etcd's API, equality is the default.
        None | Some("=") => CompareResult::Equal,
        Some("!=") => CompareResult::NotEqual,
        Some(">") => CompareResult::Greater,
        Some("<") => CompareResult::Less,
        Some(_) => return Err(object.expected("\"result\": =, !=, > or <")),
    };
    Ok(Compare { key, target, result })
}

/// Parses the `reply` of an operation. It does not name its own kind, so `request` must show that.
/// A read whose reply has only a count is marked in `request` with [`COUNT_ONLY`].
pub(super) fn reply(
    builder: &mut Builder,
    object: &Form<'_>,
    request: &mut Request,
) -> Result<Reply, Malformed> {
    let compared: &[&str] = match request {
        _ if object.get_some("error").is_some() => &["revision", "error"],
        Request::Range(_) => &["revision", "pairs", "count"],
        Request::Delete(_) => &["revision", "deleted"],
        Request::Txn(_) => &["revision", "succeeded", "replies"],
        _ => &["revision"],
    };
    fields::check_reply(builder, object, compared)?;
    let revision = number(object, "revision", 0)?;
    if let Some(error) = object.get_some("error") {
        // These three errors are definite answers, which can be checked: the revision was
        // compacted, the revision is in the future, or the lease does not exist (for a grant,
        // exists already). After any other error, such as a timeout, the outcome is unknown, and
        // the line must have `"type":"info"` instead.
        let body = match error.name() {
            Some("compacted") => ReplyBody::Compacted,
            Some("future") => ReplyBody::FutureRevision,
            Some("lease") => ReplyBody::LeaseRefused,
            _ => return Err(error.expected("\"compacted\", \"future\" or \"lease\" as the error")),
        };
        return Ok(Reply { revision, body });
    }
    let body = match request {
        Request::Range(range) => {
            range_reply(builder, object, Some(range))?.map_or(ReplyBody::Nothing, ReplyBody::Range)
        }
        Request::Delete(_) => ReplyBody::Deleted(number(object, "deleted", UNRECORDED)?),
        Request::Txn(txn) => {
            let succeeded = flag(object, "succeeded")?;
            let branch = if succeeded == Some(false) { &mut txn.otherwise } else { &mut txn.then };
            let mut steps = branch.iter_mut();
            let replies = array(builder, object, "replies", |builder, reply| {
                txn_reply(builder, reply, steps.next())
            })?;
            ReplyBody::Txn { succeeded, replies }
        }
        // The other replies have only a revision.
        _ => ReplyBody::Nothing,
    };
    Ok(Reply { revision, body })
}

/// The reply to one operation of a transaction.
fn txn_reply(
    builder: &mut Builder,
    form: &Form<'_>,
    step: Option<&mut TxnOp>,
) -> Result<TxnReply, Malformed> {
    let (name, body) = single_entry(form, EXPECTED_IN_TXN)?;
    let compared: &[&str] = match name {
        "range" => &["pairs", "count"],
        "delete" => &["deleted"],
        _ => &[],
    };
    fields::check_reply(builder, body, compared)?;
    Ok(match name {
        "range" => {
            let range = match step {
                Some(TxnOp::Range(range)) => Some(range),
                _ => None,
            };
            // `Put` is the only reply without a result, so it also stands for an unrecorded read.
            range_reply(builder, body, range)?.map_or(TxnReply::Put, TxnReply::Range)
        }
        "put" => TxnReply::Put,
        "delete" => TxnReply::Deleted(number(body, "deleted", UNRECORDED)?),
        _ => return Err(form.expected(EXPECTED_IN_TXN)),
    })
}

/// The result of a read; `None` if it was not recorded. Taken for an empty range, such a reply
/// would claim that the keys do not exist.
fn range_reply(
    builder: &mut Builder,
    object: &Form<'_>,
    request: Option<&mut Range>,
) -> Result<Option<RangeReply>, Malformed> {
    let count = number(object, "count", UNRECORDED)?;
    // A count of 0 shows that there were no pairs.
    if object.get("pairs").is_none() && count != 0 {
        match request {
            Some(range) if count != UNRECORDED => range.limit = COUNT_ONLY,
            _ => return Ok(None),
        }
    }
    Ok(Some(RangeReply { pairs: array(builder, object, "pairs", key_value)?, count }))
}

fn key_value(builder: &mut Builder, object: &Form<'_>) -> Result<KeyValue, Malformed> {
    fields::check(builder, &fields::PAIR, object)?;
    let key = key(builder, object)?;
    state_of_key(builder, key, object)
}

/// The value of `key` with its revisions, its version and its lease. The key is a parameter,
/// because the `previous` state in a watch event does not repeat it.
fn state_of_key(builder: &mut Builder, key: Key, object: &Form<'_>) -> Result<KeyValue, Malformed> {
    Ok(KeyValue {
        key,
        value: value(builder, object),
        create: number(object, "create", UNRECORDED)?,
        modified: number(object, "mod", UNRECORDED)?,
        version: number(object, "version", UNRECORDED)?,
        lease: number(object, "lease", UNRECORDED)?,
    })
}

/// Parses a line with a watch request and all its responses, and adds it to the history.
pub(super) fn add_watch(
    builder: &mut Builder,
    time_scale: TimeScale,
    object: &Form<'_>,
    line: u32,
) -> Result<(), Malformed> {
    fields::check(builder, &fields::WATCH_LINE, object)?;
    let request = object.get("watch").ok_or_else(|| object.expected("\"watch\""))?;
    fields::check_request(builder, &fields::WATCH_REQUEST, request, UNKNOWN_IN_WATCH)?;
    // The client appears only in messages, so it may be left out.
    let client = number(request, "client", 0)?;
    let key = key(builder, request)?;
    let end = range_end(builder, request);
    let revision = number(request, "revision", 0)?;
    // A watch may ask for progress notifications, and for each key's state before its change.
    let progress =
        if is_set(request, "progress")? { Progress::Wanted } else { Progress::NotWanted };
    let previous =
        if is_set(request, "previous")? { Previous::Wanted } else { Previous::NotWanted };
    let responses = array(builder, object, "responses", |builder, response| {
        watch_response(builder, time_scale, response)
    })?;
    let stream = WatchStream { client, key, end, revision, progress, previous, responses, line };
    builder.history_mut().watches.push(stream);
    Ok(())
}

fn watch_response(
    builder: &mut Builder,
    time_scale: TimeScale,
    object: &Form<'_>,
) -> Result<WatchResponse, Malformed> {
    fields::check(builder, &fields::WATCH_RESPONSE, object)?;
    let is_progress = is_set(object, "progress")?;
    let kind = if is_progress { ResponseKind::Progress } else { ResponseKind::Events };
    let events = array(builder, object, "events", watch_event)?;
    let revision = number(object, "revision", 0)?;
    // A response may lack its time. The checks that use times skip a response with the time 0.
    let time = match object.get_some("time") {
        Some(time) => time_scale.ticks(time, "time")?,
        None => 0,
    };
    // The error that ended the stream. The empty text means that there was none.
    let error = object.get_some("error").map(|error| datum(error).to_string()).unwrap_or_default();
    Ok(WatchResponse { events, revision, kind, time, error: error.into() })
}

fn watch_event(builder: &mut Builder, object: &Form<'_>) -> Result<WatchEvent, Malformed> {
    fields::check(builder, &fields::WATCH_EVENT, object)?;
    let key = key(builder, object)?;
    let change = match object.get("type").and_then(Form::name) {
        Some("put") => Change::Put(value(builder, object)),
        Some("delete") => Change::Delete,
        _ => return Err(object.expected("\"type\": put or delete")),
    };
    // The key's state before the change. Here a missing field and `null` differ.
    let previous = match object.get("previous") {
        // The state was not recorded, and is not checked.
        None => None,
        // `null` claims that the key did not exist. Any other value that is not an object has no
        // state to compare either, and is read like `null`.
        Some(previous) if previous.map().is_none() => Some(None),
        Some(previous) => {
            fields::check(builder, &fields::PAIR, previous)?;
            Some(Some(state_of_key(builder, key, previous)?))
        }
    };
    let revision = number(object, "revision", 0)?;
    Ok(WatchEvent { key, change, revision, created: flag(object, "created")?, previous })
}

/// The name and the value of an object with exactly one field, such as `{"put": {..}}`.
fn single_entry<'f, 'a>(
    object: &'f Form<'a>,
    expected: &'static str,
) -> Result<(&'f str, &'f Form<'a>), Malformed> {
    match object.map() {
        // A name that is not a text becomes "", which the callers refuse like any unknown name.
        Some([(name, body)]) => Ok((name.name().unwrap_or_default(), body)),
        _ => Err(object.expected(expected)),
    }
}

/// The field `key`. Even a number becomes a text, because etcd orders its keys as bytes.
fn key(builder: &mut Builder, object: &Form<'_>) -> Result<Key, Malformed> {
    let key = object.get_some("key").ok_or_else(|| object.expected("a \"key\""))?;
    Ok(builder.key(Datum::text(datum(key).to_string())))
}

/// The field `value`, or nil without one.
fn value(builder: &mut Builder, object: &Form<'_>) -> Value {
    builder.value(object.get("value").map_or(Datum::Nil, datum))
}

/// The field `end`. As in etcd, an empty end means just the key, and a zero byte means no end.
fn range_end(builder: &mut Builder, object: &Form<'_>) -> RangeEnd {
    let Some(end) = object.get_some("end") else { return RangeEnd::Single };
    let end = datum(end).to_string();
    match end.as_str() {
        "" => RangeEnd::Single,
        "\0" => RangeEnd::Open,
        _ => RangeEnd::Until(builder.key(Datum::text(end))),
    }
}

/// A field with a whole number, or `default` if it is missing.
fn number(object: &Form<'_>, name: &str, default: i64) -> Result<i64, Malformed> {
    let Some(field) = object.get_some(name) else { return Ok(default) };
    field.whole_number().ok_or_else(|| field.expected(format!("a whole number as \"{name}\"")))
}

/// A boolean field, or `None` if it is missing. This is for what the store claimed, which must not
/// be checked if it was not recorded.
fn flag(object: &Form<'_>, name: &str) -> Result<Option<bool>, Malformed> {
    let Some(field) = object.get_some(name) else { return Ok(None) };
    match field.bool() {
        Some(flag) => Ok(Some(flag)),
        None => Err(field.expected(format!("true or false as \"{name}\""))),
    }
}

/// A boolean field that is false if it is missing.
fn is_set(object: &Form<'_>, name: &str) -> Result<bool, Malformed> {
    Ok(flag(object, name)? == Some(true))
}

/// Parses each member of the array in a field. A missing field is an empty array.
fn array<T, Members: FromIterator<T>>(
    builder: &mut Builder,
    object: &Form<'_>,
    name: &str,
    mut parse_member: impl FnMut(&mut Builder, &Form<'_>) -> Result<T, Malformed>,
) -> Result<Members, Malformed> {
    let members = match object.get_some(name) {
        None => &[],
        Some(field) => {
            field.seq().ok_or_else(|| field.expected(format!("an array as \"{name}\"")))?
        }
    };
    members.iter().map(|member| parse_member(builder, member)).collect()
}
