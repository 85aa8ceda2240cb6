//! Applies committed commands as one transaction of the state machine, each request at most once.

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet};

use super::jobs::Committed;
use super::replies::Results;
use super::sessions::{NO_REPLY, RequestId, Seen, Sessions};
use crate::{BoxError, Commit, DiskStateMachine, Error, decode};

/// What becomes of a command with a request ID.
enum Request {
    New(RequestId),
    /// With the reply that was stored before this batch.
    Repeated(RequestId, Vec<u8>),
    Superseded,
}

/// Returns the results of each proposal.
pub(super) fn apply<S: DiskStateMachine>(
    machine: &mut S,
    sessions: &mut Sessions,
    batch: &[Committed],
) -> Result<Vec<Results<S::Reply>>, BoxError> {
    let last = batch.last().expect("a batch is not empty");
    let (position, format) = (last.position, last.commands.format);
    let mut commands = Vec::with_capacity(batch.iter().map(|it| it.commands.count).sum());
    let (mut requests, mut clients) = (Vec::new(), BTreeSet::new());
    for (proposal, committed) in batch.iter().enumerate() {
        for (number, (id, bytes)) in committed.commands.iter().enumerate() {
            if let Some(id) = id {
                let request = match sessions.look_up(id) {
                    Seen::New => Request::New(id),
                    Seen::Applied(reply) => Request::Repeated(id, reply.to_vec()),
                    Seen::Superseded => Request::Superseded,
                };
                let is_new = matches!(request, Request::New(_));
                requests.push(((proposal, number), request));
                if !is_new {
                    continue;
                }
                clients.extend(sessions.record(id).into_iter().chain([id.client]));
            }
            commands.push(format.command(bytes).map_err(|error| unreadable(committed, &error))?);
        }
    }

    let failed = |error| {
        format!(
            "`{}` cannot apply the log up to index {}: {error}",
            type_name::<S>(),
            position.index
        )
    };
    let count = commands.len();
    let replies = format.scope(|| machine.apply_batch(position.index, commands)).map_err(failed)?;
    if replies.len() != count {
        return Err(failed(
            format!("it has returned {} replies to {count} commands", replies.len()).into(),
        )
        .into());
    }

    let (mut replies, mut requests) = (replies.into_iter(), requests.into_iter().peekable());
    let mut next_reply = || replies.next().expect("they were counted");
    let (mut all, mut fresh) = (Vec::with_capacity(batch.len()), BTreeMap::new());
    for (proposal, committed) in batch.iter().enumerate() {
        let results = (0..committed.commands.count).map(|number| {
            Some(
                match requests
                    .next_if(|(place, _)| *place == (proposal, number))
                    .map(|(_, request)| request)
                {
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
                    Some(Request::Superseded) => {
                        Err(Error::Refused("this client has sent a later request since".to_owned()))
                    }
                },
            )
        });
        all.push(results.collect());
    }
    if !S::IS_IN_MEMORY {
        let replies = clients.into_iter().map(|client| (client, sessions.stored(client))).collect();
        machine.commit_batch(&Commit { position, replies }).map_err(failed)?;
    }
    Ok(all)
}

fn stored_reply<R: serde::de::DeserializeOwned>(stored: &[u8]) -> Result<R, Error> {
    match stored {
        NO_REPLY => Err(Error::ReplyLost(format!(
            "the `{}` could not be encoded, or `stored_reply` has not returned it",
            type_name::<R>()
        ))),
        _ => decode(stored).map_err(|error| Error::ReplyLost(error.to_string())),
    }
}

fn unreadable(committed: &Committed, error: &BoxError) -> String {
    format!(
        "the command at index {} was not applied: {error}. Run the version of this program that wrote it; or give new \
         fields `#[serde(default)]`, keep old ones, and use `#[serde(alias)]` for what was renamed",
        committed.position.index
    )
}
