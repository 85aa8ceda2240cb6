//! Performs one of the node's requests at a store.

use std::sync::Arc;

use synod_node::{WitnessAnswer, WitnessOperation, WitnessRequest};

use super::race::{self, Lane, RaceError};
use super::store::{Store, SwapOutcome, in_time};
use crate::BoxError;

/// Performs a request. A store that could not be opened fails it like any other error.
pub(crate) async fn perform(
    store: Result<Arc<dyn Store>, BoxError>,
    request: &WitnessRequest,
) -> Result<WitnessAnswer, RaceError> {
    let store = &*store?;
    let name = request.object_name();
    Ok(match &request.operation {
        WitnessOperation::Read => match in_time(store.read(&name)).await? {
            Some(object) => {
                WitnessAnswer::Found { version: object.version.into(), bytes: object.bytes.into() }
            }
            None => WitnessAnswer::Missing,
        },
        WitnessOperation::Swap { expected, bytes } => {
            let expected = expected.as_deref().map(String::from_utf8_lossy);
            match in_time(store.swap(&name, expected.as_deref(), bytes.to_vec())).await? {
                SwapOutcome::Written(version) => WitnessAnswer::Written { version: version.into() },
                SwapOutcome::Conflict => WitnessAnswer::Conflict,
            }
        }
        WitnessOperation::Verify { is_first } => {
            race::run(store, &name, if *is_first { Lane::First } else { Lane::Second }).await?;
            WitnessAnswer::Verified
        }
    })
}
