//! The interface between a workload and the clients that run it: requests, replies, final reads.

use std::time::Duration;

use serde_json::{Value, json};

use crate::message::Object;
use crate::outcome::{Figure, TrialVerdict};

/// A request, and its invocation in the history.
#[derive(Debug)]
pub(crate) struct Request {
    /// The message's `type`.
    pub(crate) kind: &'static str,
    /// The message's body; null for an operation that the client performs by itself.
    pub(crate) body: Value,
    /// The operation's name in the history; `None` if the checker has no use for it.
    pub(crate) function: Option<&'static str>,
    pub(crate) key: Option<u64>,
    pub(crate) value: Value,
    /// Its success is an acknowledgement that a fault can be aimed at.
    pub(crate) is_update: bool,
    /// Its reply shows stored data.
    pub(crate) is_query: bool,
    pub(crate) is_final: bool,
}

impl Request {
    /// A request with these fields that is not part of the history.
    pub(crate) fn new(kind: &'static str, mut body: Value) -> Request {
        body["type"] = kind.into();
        Request {
            kind,
            body,
            function: None,
            key: None,
            value: Value::Null,
            is_update: false,
            is_query: false,
            is_final: false,
        }
    }

    /// An operation that changes nothing.
    pub(super) fn query(kind: &'static str, fields: Value) -> Request {
        Request { function: Some(kind), is_query: true, ..Request::new(kind, fields) }
    }

    /// An operation that is invoked with `value` in the history.
    pub(super) fn update(kind: &'static str, fields: Value, value: Value) -> Request {
        Request { value, is_update: true, is_query: false, ..Request::query(kind, fields) }
    }
}

/// A successful reply.
pub(crate) struct Reply<'a> {
    pub(crate) body: &'a Object<'a>,
    /// The client's name in the history.
    pub(crate) process: &'a str,
    pub(crate) sent: Duration,
    pub(crate) received: Duration,
}

/// What a malformed reply lacks, such as `an integer "offset"`.
pub(super) type Missing = &'static str;

/// The clients' side of a workload. Clients are numbered; the first ones, one for each node, make
/// the final reads.
pub(crate) trait Workload {
    /// The request that each node gets after `init`.
    fn setup(&self, _nodes: &[String]) -> Option<Request> {
        None
    }

    /// A client's next request during the load.
    fn next(&mut self, client: usize) -> Request;

    /// The next request of a client that only reads; `None` if there is nothing to read.
    fn next_read(&mut self, _client: usize) -> Option<Request> {
        Some(Request::query("read", json!({})))
    }

    /// The value with which the operation completes in the history.
    fn result(
        &mut self,
        client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing>;

    /// A request that a client sends right after its last one.
    fn follow_up(&mut self, _client: usize) -> Option<Request> {
        None
    }

    /// A client continues under a new name, without its state.
    fn forget(&mut self, _client: usize) {}

    /// A client's next final read; `None` when it is done.
    fn final_read(&mut self, _client: usize) -> Option<Request> {
        None
    }

    /// Lets the final reads start again. Only workloads whose final reads may be stale need it.
    fn repeat_final_reads(&mut self) {}

    /// Which of these nodes have the data that some final read lacks, if one lacks any.
    fn locate_missing(&self, _nodes: &[String]) -> Option<String> {
        None
    }

    /// What speaks against the run, besides its history.
    fn objection(&self) -> Option<TrialVerdict> {
        None
    }

    fn figure(&self) -> Option<Figure> {
        None
    }

    fn warning(&self) -> Option<String> {
        None
    }
}
