//! Carries the node's requests to its witness, each in a task of its own and at most once.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use synod_node::{WitnessAnswer, WitnessOperation, WitnessPurpose, WitnessRequest};

use super::inbox::Event;
use super::shared::Shared;
use crate::witness::Stores;
use crate::witness::race::RaceError;
use crate::witness::request::perform;

/// Starts a request. Its answer arrives in the inbox.
pub(super) fn send<W: Send + 'static>(
    shared: Arc<Shared<W>>,
    stores: &mut Stores,
    request: WitnessRequest,
) {
    // If both members stop at once, the slower one must not become the holder: the other could then
    // not start alone. To the node, this is a request that was lost.
    if shared.is_stopping.load(Relaxed) {
        return;
    }
    let store = stores.open(&request.location);
    let counters = &shared.counters;
    match request.operation {
        WitnessOperation::Read => _ = counters.witness_reads.fetch_add(1, Relaxed),
        WitnessOperation::Swap { .. } => _ = counters.witness_writes.fetch_add(1, Relaxed),
        WitnessOperation::Verify { .. } => {}
    }
    tokio::spawn(async move {
        let outcome = perform(store, &request).await;
        record(&shared, &request, outcome.as_ref().err());
        let answer = match outcome {
            Ok(answer) => answer,
            Err(RaceError::Refused(_)) => WitnessAnswer::Refused,
            Err(RaceError::Failed(_)) => WitnessAnswer::Failed,
        };
        // The node may have stopped.
        let _ = shared.inbox.push(Event::Witness(request.number, Box::new(answer)));
    });
}

/// Keeps a request's error for the status, and logs the start and the end of an outage.
fn record<W>(shared: &Shared<W>, request: &WitnessRequest, error: Option<&RaceError>) {
    shared.counters.witness_failures.fetch_add(error.is_some().into(), Relaxed);
    let url = &request.location;
    let mut outcomes = shared.witness_outcomes.lock();
    let (kind, last) = match (request.purpose, &request.operation) {
        (WitnessPurpose::Setup, _) => ("test", &mut outcomes.setup),
        (WitnessPurpose::Use, WitnessOperation::Read) => ("read", &mut outcomes.read),
        (WitnessPurpose::Use, _) => ("write", &mut outcomes.write),
    };
    // A request that times out must not hide the outcome of a later one.
    if request.number < last.number {
        return;
    }
    match (error, &last.error) {
        (Some(error @ RaceError::Refused(_)), _) => {
            tracing::error!(url, %error, "refusing the witness")
        }
        (Some(error), None) => {
            tracing::warn!(url, kind, %error, "a request to the witness has failed")
        }
        (None, Some(_)) => tracing::info!(url, kind, "the witness answers again"),
        _ => {}
    }
    last.number = request.number;
    last.location.clone_from(url);
    last.error = error.map(RaceError::to_string);
}
