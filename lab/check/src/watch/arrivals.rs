//! Compares the arrival of watch events with the requests that began later.
//!
//! An event shows that its change has taken effect, even if the reply to its write is slow or never
//! comes. So a request that begins after the event has arrived must find the store at the event's
//! revision, or at a later one. The check sorts the events by their arrival, and makes one pass
//! over the operations.

use crate::describe::words;
use crate::etcd::{ReplyBody, Request, TxnOp, TxnReply, WatchEvent};
use crate::evidence::evidence;
use crate::history::{Call, Clock, History, Operation, Reply, Time};
use crate::verdict::Evidence;

/// The first request that found the store before an event that had already arrived.
pub(crate) fn missed_event(history: &History) -> Option<Evidence> {
    if history.clock != Clock::Shared {
        return None;
    }
    let mut arrivals: Vec<(Time, &WatchEvent, u32)> = Vec::new();
    for stream in &history.watches {
        // The time 0 means that none was recorded.
        for response in stream.responses.iter().filter(|response| response.time != 0) {
            let newest = response.events.iter().max_by_key(|event| event.revision);
            arrivals.extend(newest.map(|event| (response.time, event, stream.line)));
        }
    }
    arrivals.sort_by_key(|(time, ..)| *time);
    let mut arrivals = arrivals.into_iter().peekable();
    let mut newest: Option<(Time, &WatchEvent, u32)> = None;
    for (position, operation) in (0..).zip(&history.operations) {
        while let Some(arrival) = arrivals.next_if(|(time, ..)| *time < operation.invoked) {
            if newest.is_none_or(|(_, event, _)| event.revision < arrival.1.revision) {
                newest = Some(arrival);
            }
        }
        if let Some((time, event, line)) = newest
            && let Some(found) = revision_found(operation)
            && found < event.revision
        {
            let reason = format!(
                "{} found the store at revision {found}, after the watch in line {line} had \
                 received the change of {} at revision {} (time {time})",
                words::who(history, operation),
                history.key(event.key),
                event.revision
            );
            return Some(evidence([position], reason));
        }
    }
    None
}

/// The store's revision just before a read or a write took effect, if the reply shows it.
fn revision_found(operation: &Operation) -> Option<i64> {
    let (Call::Etcd(request), Some(Reply::Etcd(reply))) = (&operation.call, operation.reply())
    else {
        return None;
    };
    if reply.revision <= 0 || reply.body.is_refusal() {
        return None;
    }
    let has_written = match (&**request, &reply.body) {
        (Request::Put(_), _) | (Request::Delete(_), ReplyBody::Deleted(1..)) => true,
        (Request::Txn(txn), ReplyBody::Txn { succeeded: Some(succeeded), replies }) => {
            txn.branch(*succeeded).iter().any(|step| matches!(step, TxnOp::Put(_)))
                || replies.iter().any(|reply| matches!(reply, TxnReply::Deleted(1..)))
        }
        (Request::Range(range), _) if range.revision == 0 => false,
        (Request::Delete(_) | Request::Txn(_), _) => false,
        // A member may answer the other requests from its own state.
        _ => return None,
    };
    Some(reply.revision - i64::from(has_written))
}
