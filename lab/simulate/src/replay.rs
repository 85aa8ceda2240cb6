//! Replays a script under the protocol with a given name.

use synod_sim::script::{self, Runner, ScriptError};
use synod_store_sim::protocols;

/// Returns the effects of a script under a known protocol, and their hash.
pub(crate) fn replay(protocol: &str, text: &str) -> Result<(String, u64), ScriptError> {
    let simulator = protocols::find(protocol).expect("the caller has checked the protocol's name");
    script::replay_with_hash(text, Runner::of_family(simulator.family()))
}
