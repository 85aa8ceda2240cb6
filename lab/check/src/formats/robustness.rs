//! Reads the reports of etcd's robustness tests.
//!
//! A run has a directory for each client, with the files `operations.json` and `watch.json`. Each
//! file is a series of JSON objects. All files of a run make one history, so [`Robustness`] takes
//! several inputs.
//!
//! An operation has the fields of Porcupine, the checker that these tests use: `ClientId`, the
//! request as `Input`, the response as `Output`, and their times as `Call` and `Return`. A watch
//! has a `Request` and its `Responses`. The types inside are those of `model/types.go` and
//! `report/client.go` in etcd's `tests/robustness`, with embedded Go structs flattened. A program
//! wrote these files, so only the fields that give an object its structure are required. Any other
//! missing field stands for Go's zero value, or for `UNRECORDED`, a number that is not checked.
//!
//! `int(object, name, default)`, `text`, `flag` and `list` read optional fields.

use std::io::BufRead;

use super::error::{ImportError, Place};
use super::form::{Form, Malformed, Notation, parse};
use super::interpretation::default_key;
use super::options::{Format, OPERATIONS_MAX};
use super::split::{Piece, Splitter};
use crate::builder::Builder;
use crate::etcd::*;
use crate::history::{
    Call, Datum, History, Key, ModelKind, NEVER, Operation, Outcome, Reply as AnyReply, Value,
};
use crate::model::store::{Changes, changes};

const NAME: &str = "robustness";

/// Builds one history from all files of a run of etcd's robustness tests.
pub struct Robustness {
    builder: Builder,
    /// The number of operations and watches in all files so far.
    object_count: usize,
    /// The client of the next watches, which do not name one themselves.
    client: i64,
}

impl Robustness {
    /// Starts an empty history with this name.
    pub fn new(name: &str) -> Robustness {
        debug_assert_eq!(NAME, Format::Robustness.name());
        let builder = Builder::new(name, NAME, ModelKind::Etcd);
        Robustness { builder, object_count: 0, client: 0 }
    }

    /// Sets the client to which the watches in the next files belong. It is 0 at first.
    pub fn set_client(&mut self, client: i64) {
        self.client = client;
    }

    /// Adds the operations or watches of one file. An empty file is an error.
    pub fn read(&mut self, input: impl BufRead) -> Result<(), ImportError> {
        let mut splitter = Splitter::new(input, Notation::Json, NAME);
        let mut is_empty = true;
        while let Some(piece) = splitter.next_piece()? {
            is_empty = false;
            self.object_count += 1;
            if self.object_count > OPERATIONS_MAX {
                return Err(ImportError::too_many_operations(NAME, piece.place));
            }
            self.add_object(&piece).map_err(|malformed| piece.error(NAME, malformed))?;
        }
        if is_empty {
            return Err(ImportError::new(NAME, Place::START, "operations, but there are none"));
        }
        Ok(())
    }

    /// Returns the history of all files that were read.
    pub fn finish(self) -> History {
        self.builder.finish()
    }

    fn add_object(&mut self, piece: &Piece<'_>) -> Result<(), Malformed> {
        let object = parse(piece.text, Notation::Json)?;
        match object.get("Input") {
            Some(input) => self.add_operation(&object, input, piece.place.line),
            None => self.add_watch(&object, piece.place.line),
        }
    }

    fn add_operation(
        &mut self,
        object: &Form<'_>,
        input: &Form<'_>,
        line: u32,
    ) -> Result<(), Malformed> {
        let client = required_int(object, "ClientId")?;
        let output = required(object, "Output")?;
        let invoked = required_int(object, "Call")?;
        let returned = required_int(object, "Return")?;
        let request = self.request(input)?;
        let outcome = self.outcome(&request, output);
        // A request that timed out may take effect after its call has returned. `NEVER`, the
        // greatest time, is reserved for such requests.
        let completed = if outcome == Outcome::Unknown { NEVER } else { returned.min(NEVER - 1) };
        let process = self.builder.process(Datum::Int(client));
        // The request names its own keys, so the key of the operation is a placeholder.
        let key = default_key(&mut self.builder);
        // The files have no IDs, so the builder numbers the operations.
        let id = self.builder.id(None);
        let call = Call::Etcd(Box::new(request));
        self.builder.push(Operation { process, key, call, outcome, invoked, completed, id, line });
        Ok(())
    }

    /// Parses an `Input`. Puts and deletes occur only inside transactions.
    fn request(&mut self, input: &Form<'_>) -> Result<Request, Malformed> {
        let Some(request_type) = input.get("Type") else {
            return Err(input.expected("\"Type\": the kind of request"));
        };
        Ok(match request_type.name() {
            Some("range") => Request::Range(self.range(required(input, "Range")?)),
            Some("txn") => Request::Txn(self.txn(required(input, "Txn")?)?),
            Some("leaseGrant") => {
                let id = int(required(input, "LeaseGrant")?, "LeaseID", 0);
                // The files do not record the lease's time to live. A `ttl` of 0 says so, and the
                // checker then does not test whether the lease expired early.
                Request::LeaseGrant { id, ttl: 0 }
            }
            Some("leaseRevoke") => {
                Request::LeaseRevoke { id: int(required(input, "LeaseRevoke")?, "LeaseID", 0) }
            }
            Some("compact") => {
                Request::Compact { revision: int(required(input, "Compact")?, "Revision", 0) }
            }
            // A defragmentation changes no key, so the model has no request for it.
            Some("defragment") => Request::Other,
            _ => {
                let known = "range, txn, leaseGrant, leaseRevoke, compact or defragment";
                return Err(request_type.expected(known));
            }
        })
    }

    fn range(&mut self, object: &Form<'_>) -> Range {
        let key = self.key(object, "Start");
        // As in etcd, an empty end means just the key, and a zero byte means no end.
        let end = match text(object, "End") {
            "" => RangeEnd::Single,
            "\0" => RangeEnd::Open,
            end => RangeEnd::Until(self.builder.key(Datum::text(end))),
        };
        // As in etcd, a revision of 0 reads the current state, and a limit of 0 means no limit.
        let revision = int(object, "Revision", 0);
        // The tests read the current state only with linearizable reads.
        Range { key, end, revision, limit: int(object, "Limit", 0), serializable: false }
    }

    fn txn(&mut self, object: &Form<'_>) -> Result<Txn, Malformed> {
        let compares = list(object, "Conditions").iter().map(|form| self.condition(form)).collect();
        let then = self.txn_ops(list(object, "OperationsOnSuccess"))?;
        let otherwise = self.txn_ops(list(object, "OperationsOnFailure"))?;
        Ok(Txn { compares, then, otherwise })
    }

    /// A condition compares the key's version if `ExpectedVersion` is not 0, and otherwise the
    /// revision of the key's last modification.
    fn condition(&mut self, object: &Form<'_>) -> Compare {
        let target = match int(object, "ExpectedVersion", 0) {
            0 => CompareTarget::Mod(int(object, "ExpectedRevision", 0)),
            version => CompareTarget::Version(version),
        };
        Compare { key: self.key(object, "Key"), target, result: CompareResult::Equal }
    }

    fn txn_ops(&mut self, objects: &[Form<'_>]) -> Result<Box<[TxnOp]>, Malformed> {
        objects.iter().map(|object| self.txn_op(object)).collect()
    }

    fn txn_op(&mut self, object: &Form<'_>) -> Result<TxnOp, Malformed> {
        match text(object, "Type") {
            "range-operation" => Ok(TxnOp::Range(self.range(required(object, "Range")?))),
            "put-operation" => {
                let put = required(object, "Put")?;
                let key = self.key(put, "Key");
                let value = self.value(put);
                Ok(TxnOp::Put(Put { key, value, lease: int(put, "LeaseID", 0) }))
            }
            "delete-operation" => {
                let key = self.key(required(object, "Delete")?, "Key");
                Ok(TxnOp::Delete(DeleteRange { key, end: RangeEnd::Single }))
            }
            _ => {
                Err(object.expected("\"Type\": range-operation, put-operation or delete-operation"))
            }
        }
    }

    /// Parses an `Output`, which may report an error in two fields. `Error` means that the request
    /// failed without a usable response, as in a timeout. `ClientError` is part of a response: the
    /// store answered, but with an error such as "compacted".
    fn outcome(&mut self, request: &Request, output: &Form<'_>) -> Outcome {
        let error = text(output, "Error");
        let client_error = text(output, "ClientError");
        // Some errors are definite answers of the store, which can be checked. The files have
        // errors only as texts, so etcd's messages for those are searched for in both fields.
        let errors = format!("{error} {client_error}");
        // After any other error, such as a timeout, the request may or may not have taken effect.
        // The exception is a request that only reads and has just a `ClientError`. The store did
        // answer it, and it has no effect to be in doubt about. Only what the output records is
        // checked: a missing result becomes `ReplyBody::Nothing`, and not an empty result.
        let is_in_doubt = || !error.is_empty() || (!client_error.is_empty() && may_write(request));
        let body = if errors.contains("has been compacted") {
            ReplyBody::Compacted
        } else if errors.contains("future rev") {
            ReplyBody::FutureRevision
        } else if errors.contains("lease not found") || errors.contains("lease already exists") {
            ReplyBody::LeaseRefused
        } else if is_in_doubt() {
            return Outcome::Unknown;
        } else {
            self.reply_body(request, output)
        };
        // The tests record -1 as the revision of a response that is not linearizable, such as the
        // response to a defragmentation. It becomes 0, which means that no revision was recorded.
        let revision = int(output, "Revision", 0).max(0);
        Outcome::Ok(AnyReply::Etcd(Box::new(Reply { revision, body })))
    }

    fn reply_body(&mut self, request: &Request, output: &Form<'_>) -> ReplyBody {
        match (request, output.get_some("Range"), output.get_some("Txn")) {
            (Request::Range(_), Some(response), _) => ReplyBody::Range(self.range_reply(response)),
            (Request::Txn(txn), _, Some(response)) => self.txn_reply(txn, response),
            // The other requests return nothing but a revision. A range or a transaction gets here
            // if its result was not recorded, which must not count as an empty result.
            _ => ReplyBody::Nothing,
        }
    }

    /// A transaction's results do not name their kinds, so they are paired with the operations of
    /// the branch that ran.
    fn txn_reply(&mut self, txn: &Txn, response: &Form<'_>) -> ReplyBody {
        let succeeded = !flag(response, "Failure");
        let branch = if succeeded { &txn.then } else { &txn.otherwise };
        let replies = branch.iter().zip(list(response, "Results")).map(|(op, result)| match op {
            TxnOp::Range(_) => TxnReply::Range(self.range_reply(result)),
            TxnOp::Put(_) => TxnReply::Put,
            TxnOp::Delete(_) => TxnReply::Deleted(int(result, "Deleted", 0)),
        });
        ReplyBody::Txn { replies: replies.collect(), succeeded: Some(succeeded) }
    }

    fn range_reply(&mut self, response: &Form<'_>) -> RangeReply {
        let pairs = list(response, "KVs").iter().map(|object| {
            let key = self.key(object, "Key");
            self.state_of_key(key, object)
        });
        RangeReply { pairs: pairs.collect(), count: int(response, "Count", UNRECORDED) }
    }

    fn state_of_key(&mut self, key: Key, object: &Form<'_>) -> KeyValue {
        KeyValue {
            key,
            value: self.value(object),
            // The tests record neither the revision that created a key, nor its lease.
            create: UNRECORDED,
            modified: int(object, "ModRevision", UNRECORDED),
            version: int(object, "Version", UNRECORDED),
            lease: UNRECORDED,
        }
    }

    fn add_watch(&mut self, object: &Form<'_>, line: u32) -> Result<(), Malformed> {
        let Some(request) = object.get_some("Request") else {
            return Err(object.expected("\"Input\" (an operation) or \"Request\" (a watch)"));
        };
        let key = self.key(request, "Key");
        let end = if flag(request, "WithPrefix") {
            self.prefix_end(text(request, "Key"))
        } else {
            RangeEnd::Single
        };
        let mut responses = Vec::new();
        // A watch that received nothing may have no list.
        for response in list(object, "Responses") {
            responses.push(self.watch_response(response)?);
        }
        let wants_progress = flag(request, "WithProgressNotify");
        let wants_previous = flag(request, "WithPrevKV");
        let stream = WatchStream {
            client: self.client,
            key,
            end,
            // A revision of 0 starts the watch at the time of its creation.
            revision: int(request, "Revision", 0),
            progress: if wants_progress { Progress::Wanted } else { Progress::NotWanted },
            previous: if wants_previous { Previous::Wanted } else { Previous::NotWanted },
            responses,
            line,
        };
        self.builder.history_mut().watches.push(stream);
        Ok(())
    }

    fn watch_response(&mut self, response: &Form<'_>) -> Result<WatchResponse, Malformed> {
        let events = list(response, "Events").iter().map(|event| self.watch_event(event));
        let is_progress = flag(response, "IsProgressNotify");
        // A revision or a time of 0 means that it was not recorded.
        Ok(WatchResponse {
            events: events.collect::<Result<_, _>>()?,
            revision: int(response, "Revision", 0),
            kind: if is_progress { ResponseKind::Progress } else { ResponseKind::Events },
            time: int(response, "Time", 0),
            error: text(response, "Error").into(),
        })
    }

    fn watch_event(&mut self, event: &Form<'_>) -> Result<WatchEvent, Malformed> {
        let key = self.key(event, "Key");
        let change = match text(event, "Type") {
            "put-operation" => Change::Put(self.value(event)),
            "delete-operation" => Change::Delete,
            _ => return Err(event.expected("\"Type\": put-operation or delete-operation")),
        };
        // `previous` has two levels of `Option`: `None` means not recorded, and `Some(None)` that
        // the key did not exist before. A missing `PrevValue` does not show which, so it gives
        // `None`.
        let previous = event.get_some("PrevValue").map(|state| Some(self.state_of_key(key, state)));
        let created = event.get("IsCreate").and_then(Form::bool);
        Ok(WatchEvent { key, change, revision: int(event, "Revision", 0), created, previous })
    }

    /// The first key after all keys that begin with `prefix`: `ac` for `ab`.
    fn prefix_end(&mut self, prefix: &str) -> RangeEnd {
        let mut end = prefix.to_string();
        while let Some(last) = end.pop() {
            // `nth(1)` is the next valid character. The greatest character has none, so it is
            // dropped, and the character before it is raised instead.
            if let Some(successor) = (last..=char::MAX).nth(1) {
                end.push(successor);
                return RangeEnd::Until(self.builder.key(Datum::text(end)));
            }
        }
        // The prefix is empty, or has only greatest characters, so no key comes after its range.
        RangeEnd::Open
    }

    fn key(&mut self, object: &Form<'_>, name: &str) -> Key {
        self.builder.key(Datum::text(text(object, name)))
    }

    /// The field `Value` of an object. It is `{"Value": "2"}`, or `{"Hash": 123}` for a value of
    /// more than 20 bytes. The checker only compares values, so the text `#123` can stand for the
    /// value with that hash. A missing field is the empty text, which is Go's zero value.
    fn value(&mut self, object: &Form<'_>) -> Value {
        let Some(value) = object.get("Value") else { return self.builder.value(Datum::text("")) };
        let datum = match value.get("Hash").and_then(Form::int) {
            // A hash of 0 is Go's zero value, and means that the value was not hashed.
            None | Some(0) => Datum::text(text(value, "Value")),
            Some(hash) => Datum::text(format!("#{hash}")),
        };
        self.builder.value(datum)
    }
}

/// Whether a request can change the store, so that an error leaves its effect in doubt.
fn may_write(request: &Request) -> bool {
    changes(request) != Changes::Never
}

/// A field that must be present and not null.
fn required<'f, 'a>(object: &'f Form<'a>, name: &str) -> Result<&'f Form<'a>, Malformed> {
    object.get_some(name).ok_or_else(|| object.expected(format!("\"{name}\"")))
}

fn required_int(object: &Form<'_>, name: &str) -> Result<i64, Malformed> {
    let field = object.get(name).ok_or_else(|| object.expected(format!("\"{name}\"")))?;
    field.whole_number().ok_or_else(|| field.expected(format!("a whole number as \"{name}\"")))
}

/// An optional number. Here and in the three functions below, a field of the wrong type counts as
/// missing. That includes `null`, which Go may write for an empty list.
fn int(object: &Form<'_>, name: &str, default: i64) -> i64 {
    object.get(name).and_then(Form::whole_number).unwrap_or(default)
}

fn flag(object: &Form<'_>, name: &str) -> bool {
    object.get(name).and_then(Form::bool).unwrap_or(false)
}

fn text<'f>(object: &'f Form<'_>, name: &str) -> &'f str {
    object.get(name).and_then(Form::name).unwrap_or_default()
}

fn list<'f, 'a>(object: &'f Form<'a>, name: &str) -> &'f [Form<'a>] {
    object.get(name).and_then(Form::seq).unwrap_or_default()
}
