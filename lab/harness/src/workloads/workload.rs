//! The interface between a workload and the clients that run it.
//!
//! A [`Workload`] does no I/O. The module `nodes` asks it for a client's next [`Request`], sends
//! that, and handles errors and timeouts. A successful [`Reply`] goes back to the workload, which
//! extracts the operation's result for the history.

use std::time::Duration;

use serde_json::{Value, json};

use crate::message::Object;
use crate::outcome::{Figure, TrialVerdict};

/// A request: the message to a node, and the operation that stands for it in the history.
#[derive(Debug)]
pub(crate) struct Request {
    /// The message's `type`.
    pub(crate) kind: &'static str,
    /// The message's body. It is null if there is no message: the operation then concerns only the
    /// client, and succeeds at once. An example is a Kafka consumer that chooses its logs itself.
    pub(crate) body: Value,
    /// The operation's name in the history, which is usually `kind`. It is `None` for a request
    /// that the checker does not judge and that is not recorded, such as a setup.
    pub(crate) function: Option<&'static str>,
    /// The register of a lin-kv operation. Other workloads have their keys in `value`.
    pub(crate) key: Option<u64>,
    /// The operation's argument in the history; null if it has none.
    pub(crate) value: Value,
    /// Whether it counts as a write. Its success is an *acknowledgement*, and a fault can be set to
    /// strike the node right after one.
    pub(crate) is_update: bool,
    /// Whether its reply shows stored data. Its success then proves that reads work again after a
    /// fault. A transaction can be both an update and a query.
    pub(crate) is_query: bool,
    /// Whether it is a final read, which is sent after the load to see what data has survived.
    pub(crate) is_final: bool,
}

impl Request {
    /// A request that is not recorded in the history. `body` lacks only its `type`.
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
    pub(super) fn query(kind: &'static str, body: Value) -> Request {
        Request { function: Some(kind), is_query: true, ..Request::new(kind, body) }
    }

    /// The read of a workload that has only one object: a set, a counter or a bank.
    pub(super) fn read_all() -> Request {
        Request::query("read", json!({}))
    }

    /// An operation that counts as a write, with `value` as its argument in the history.
    pub(super) fn update(kind: &'static str, body: Value, value: Value) -> Request {
        Request { function: Some(kind), value, is_update: true, ..Request::new(kind, body) }
    }
}

/// A successful reply. Its times count from the start of the run.
pub(crate) struct Reply<'a> {
    pub(crate) body: &'a Object<'a>,
    /// The client's name in the history, such as `c7@n2`.
    pub(crate) process: &'a str,
    /// When the request was sent.
    pub(crate) sent: Duration,
    pub(crate) received: Duration,
}

/// What a malformed reply lacks, such as `an integer "offset"`. It continues the sentence
/// "n1 answered send without ".
pub(super) type Missing = &'static str;

/// The clients' side of a workload in one run.
///
/// Clients are numbered from 0, and each has at most one request in flight. The first clients, one
/// for each node, make the final reads, so there a client's number is also that of its node.
pub(crate) trait Workload {
    /// The request that each node gets after `init`, the first message to a new process, if the
    /// workload needs one. A restarted node may have forgotten its setup, and so gets it again.
    fn setup(&self, _nodes: &[String]) -> Option<Request> {
        None
    }

    /// A client's next request during the load.
    fn next(&mut self, client: usize) -> Request;

    /// The next request of a client that only reads; `None` if there is nothing to read. Such
    /// clients look for stale reads during a fault, when the others may all hang in a write. The
    /// default suits a set, a counter and a bank. Echo and unique-ids have no such clients.
    fn next_read(&mut self, _client: usize) -> Option<Request> {
        Some(Request::read_all())
    }

    /// Handles the successful reply to a request, and returns the operation's result for the
    /// history. An error means that the node has violated the protocol.
    fn result(
        &mut self,
        client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing>;

    /// A request that a client sends right after its last one, without the pause that `--rate`
    /// imposes. A Kafka consumer uses it to commit what it has just polled.
    fn follow_up(&mut self, _client: usize) -> Option<Request> {
        None
    }

    /// Drops a client's state. It is called when the client continues under a new name, for example
    /// after a timeout. To the checker it is then a new process, which knows nothing of the old
    /// one.
    fn forget(&mut self, _client: usize) {}

    /// A client's next final read; `None` when it is done. The caller repeats a read that fails.
    fn final_read(&mut self, _client: usize) -> Option<Request> {
        None
    }

    /// Lets the final reads start again, because they lacked a write that may still appear. Only
    /// workloads whose final reads may be stale need it.
    fn repeat_final_reads(&mut self) {}

    /// Says which of these nodes have the data that some final read lacks; `None` if none lacks
    /// any. That tells a write that was lost from one that was not replicated.
    fn locate_missing(&self, _nodes: &[String]) -> Option<String> {
        None
    }

    /// An invalid or unknown verdict for a reason that the history does not show.
    fn objection(&self) -> Option<TrialVerdict> {
        None
    }

    /// A measurement for the report that only this workload can make.
    fn figure(&self) -> Option<Figure> {
        None
    }

    /// Advice for the report that does not change the verdict.
    fn warning(&self) -> Option<String> {
        None
    }
}
