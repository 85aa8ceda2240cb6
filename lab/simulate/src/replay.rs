//! Replays a script under the protocol with a given name. The runner of each protocol is compiled
//! here, once.

use synod_sim::families::Simulated;
use synod_sim::family::Family;
use synod_sim::script::{self, Runner, ScriptError};

macro_rules! runner {
    ($($module:ident: $protocol:ident,)*) => {
        /// The effects of a script under a known protocol, and their hash.
        pub(crate) fn replay(protocol: &str, text: &str) -> Result<(String, u64), ScriptError> {
            $({
                type Chosen = Simulated<synod_protocols::$module::$protocol>;
                if protocol == Chosen::NAME {
                    return script::replay_with_hash(text, Runner::of::<Chosen>());
                }
            })*
            unreachable!("{protocol} is not in the table")
        }
    };
}

synod_protocols::each_protocol!(runner);
