//! The table of the playground's protocols.
//!
//! The code that plays a script is generic over the protocol, but a request names its protocol by a
//! string. The table leads from that name to the code for that protocol.

use synod_core::Described as _;
use synod_sim::families::Simulated;

use crate::game::{ScriptResult, play};
use crate::picture::Shown;
use crate::whys::Whys;

/// A protocol in the playground.
pub(crate) struct PlayableProtocol {
    /// The name in requests and in `--protocol`, such as `raft`.
    pub(crate) name: &'static str,
    /// The protocol's description for the user.
    pub(crate) about: &'static str,
    /// The script with which the page begins when the user picks this protocol instead of a lesson.
    pub(crate) first_script: &'static str,
    /// [`play`] for this protocol, which runs a script and returns the cluster's state after each
    /// command. Its arguments are the script, the number of initial commands whose results the page
    /// does not need, and the explanations to show beside each command.
    pub(crate) play: fn(&str, usize, &Whys) -> ScriptResult,
    /// Runs a script as `synod simulate script` does, and returns the output and the run's hash. A
    /// test compares that hash with the hash from `play`, to show that both run a script alike.
    #[cfg(test)]
    pub(crate) replay: fn(&str) -> Result<(String, u64), synod_sim::script::ScriptError>,
}

impl PlayableProtocol {
    const fn of<S: Shown>() -> PlayableProtocol {
        PlayableProtocol {
            name: S::NAME,
            about: S::Protocol::ABOUT,
            first_script: S::FIRST_SCRIPT,
            play: play::<S>,
            #[cfg(test)]
            replay: |script| {
                synod_sim::script::replay_with_hash(script, synod_sim::script::Runner::of::<S>())
            },
        }
    }
}

/// Makes the table from a list of the form `raft: Raft, paxos: Paxos,`, with which `each_protocol!`
/// calls this macro. `Simulated<Raft>` is the simulator's type for Raft, and implements `Shown`.
macro_rules! protocol_table {
    ($($module:ident: $protocol:ident,)*) => {
        &[$(PlayableProtocol::of::<Simulated<synod_protocols::$module::$protocol>>()),*]
    };
}

/// All of Synod's protocols. A new one does not compile here until it implements [`Shown`].
pub(crate) const PROTOCOLS: &[PlayableProtocol] = synod_protocols::each_protocol!(protocol_table);

/// Returns the protocol with this name, if there is one.
pub(crate) fn find(name: &str) -> Option<&'static PlayableProtocol> {
    PROTOCOLS.iter().find(|protocol| protocol.name == name)
}
