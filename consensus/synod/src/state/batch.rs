//! Applies committed commands as one transaction of the state machine, each request at most once.

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet};

use super::jobs::CommittedProposal;
use super::position::PositionRecord;
use super::replies::Results;
use super::sessions::{NO_REPLY, RequestStatus, Sessions};
use crate::disk_machine::Records;
use crate::encoding::Format;
use crate::{Batch, BoxError, Cause, DiskStateMachine, Error, Key, RequestId, decode};

/// What becomes of a command with a request ID.
enum Request {
    /// The command is applied.
    New(RequestId),
    /// The command is a retry. This holds the reply that was stored before this batch.
    Repeated(RequestId, Vec<u8>),
    /// The command is not applied, and has no reply.
    Failed(Error),
}

/// The place of a command in a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
struct CommandPlace {
    /// The index of its proposal in the batch.
    proposal: usize,
    /// Its index in that proposal.
    number: usize,
}

/// A batch after the sessions have filtered out the requests that are not new.
struct BatchPlan<C> {
    /// The decoded commands to apply.
    commands: Vec<C>,
    /// All commands that have a request ID, in the order of the batch.
    requests: Vec<(CommandPlace, Request)>,
    /// The clients whose sessions this batch changes or evicts.
    clients: BTreeSet<u64>,
}

/// Applies a batch whose commands all have one format, and stores `record` with it. Returns the
/// results of each proposal.
pub(super) fn apply<S: DiskStateMachine>(
    machine: &mut S,
    sessions: &mut Sessions,
    batch: &[CommittedProposal],
    record: PositionRecord,
) -> Result<Vec<Results<S::Reply>>, BoxError> {
    let format = batch.last().expect("a batch is not empty").commands.format;
    let BatchPlan { commands, requests, clients } = plan::<S>(sessions, batch, format)?;
    let finish = |replies| {
        let results = assign_replies::<S>(sessions, batch, format, requests, replies);
        if S::IS_IN_MEMORY {
            return (results, Records::new());
        }
        // The replies are committed with the commands' effects. After a restart these commands are
        // skipped, so their replies cannot be computed again.
        let replies =
            clients.into_iter().map(|client| (Key::Reply(client), sessions.stored(client)));
        (results, replies.chain([(Key::Position, Some(record.to_bytes()))]).collect())
    };
    format.scope(|| transact(machine, commands, finish)).map_err(|error| {
        let index = record.position.index;
        let what = format!("`{}` cannot apply the log up to index {index}", type_name::<S>());
        Cause::new(what, error).into()
    })
}

/// Runs one transaction. `finish` turns the replies into the result, and the records to store.
pub(crate) fn transact<S: DiskStateMachine, R>(
    machine: &mut S,
    commands: Vec<S::Command>,
    finish: impl FnOnce(Vec<S::Reply>) -> (R, Records),
) -> Result<R, BoxError> {
    let mut outcome = None;
    machine.apply_transaction(Batch::new(commands, |replies| {
        let (result, records) = finish(replies);
        outcome = Some(result);
        records
    }))?;
    Ok(outcome.ok_or("`apply_transaction` has returned without a successful `Batch::run`")?)
}

/// Decodes the commands to apply. Each new request is recorded in `sessions` at once, so that a
/// retry within the same batch is recognized.
fn plan<S: DiskStateMachine>(
    sessions: &mut Sessions,
    batch: &[CommittedProposal],
    format: Format,
) -> Result<BatchPlan<S::Command>, BoxError> {
    let count = batch.iter().map(|committed| committed.commands.count).sum();
    let mut commands = Vec::with_capacity(count);
    let mut requests = Vec::new();
    let mut clients = BTreeSet::new();
    for (proposal, committed) in batch.iter().enumerate() {
        for (number, (id, bytes)) in committed.commands.iter().enumerate() {
            if let Some(id) = id {
                let checksum = format.checksum(bytes);
                let request = match sessions.look_up(id, checksum) {
                    RequestStatus::New => Request::New(id),
                    RequestStatus::Applied(reply) => Request::Repeated(id, reply.to_vec()),
                    RequestStatus::Failed(error) => Request::Failed(error),
                };
                let is_new = matches!(request, Request::New(_));
                requests.push((CommandPlace { proposal, number }, request));
                if !is_new {
                    continue;
                }
                let evicted = sessions.record(id, checksum);
                clients.extend(evicted);
                clients.insert(id.client);
            }
            commands.push(format.command(bytes).map_err(|error| unreadable(committed, &error))?);
        }
    }
    Ok(BatchPlan { commands, requests, clients })
}

/// Gives each command of the batch its result, and stores the replies to new requests in
/// `sessions`. `replies` has one reply for each command that was applied.
fn assign_replies<S: DiskStateMachine>(
    sessions: &mut Sessions,
    batch: &[CommittedProposal],
    format: Format,
    requests: Vec<(CommandPlace, Request)>,
    replies: Vec<S::Reply>,
) -> Vec<Results<S::Reply>> {
    let mut requests = requests.into_iter().peekable();
    let mut replies = replies.into_iter();
    let mut next_reply = || replies.next().expect("a batch gives one reply for each command");
    // The replies to this batch's new requests, for retries that are in the same batch.
    let mut fresh = BTreeMap::new();
    let mut all = Vec::with_capacity(batch.len());
    for (proposal, committed) in batch.iter().enumerate() {
        let mut results = Vec::with_capacity(committed.commands.count);
        for number in 0..committed.commands.count {
            let here = CommandPlace { proposal, number };
            let request = requests.next_if(|(place, _)| *place == here).map(|(_, request)| request);
            let result = match request {
                None => Ok(next_reply()),
                Some(Request::New(id)) => {
                    let reply = next_reply();
                    let stored = format.encode(&reply).unwrap_or_else(|_| NO_REPLY.to_vec());
                    sessions.set_reply(id, &stored);
                    fresh.insert((id.client, id.sequence), stored);
                    Ok(reply)
                }
                Some(Request::Repeated(id, stored)) => {
                    stored_reply(fresh.get(&(id.client, id.sequence)).unwrap_or(&stored))
                }
                Some(Request::Failed(error)) => Err(error),
            };
            results.push(Some(result));
        }
        all.push(results);
    }
    all
}

/// Decodes the reply that a session holds for a retry.
fn stored_reply<R: serde::de::DeserializeOwned>(stored: &[u8]) -> Result<R, Error> {
    let cause = match (stored, decode(stored)) {
        (NO_REPLY, _) => Cause::text(format_args!(
            "the `{}` could not be encoded, or `record` has not returned it",
            type_name::<R>()
        )),
        (_, Ok(reply)) => return Ok(reply),
        (_, Err(error)) => Cause::text(error),
    };
    Err(Error::ReplyLost { cause })
}

/// The error for a committed command that this program cannot decode.
fn unreadable(committed: &CommittedProposal, error: &BoxError) -> String {
    format!(
        "the command at index {} was not applied: {error}. Run the version of this program that wrote it; or give new \
         fields `#[serde(default)]`, keep old ones, and use `#[serde(alias)]` for what was renamed",
        committed.position.index
    )
}
