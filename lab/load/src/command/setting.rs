//! What `synod bench` needs from the rest of the program, which passes it in, so that this crate
//! compiles without the store and the simulator.

use anyhow::Result;
use synod_client::ServerAddress;

/// The cluster of the command line, and the protocols of this build.
pub struct Setting<'a> {
    /// Resolves `--endpoints`, and registers the TLS settings and the user for them.
    pub endpoints: &'a dyn Fn() -> Result<Vec<ServerAddress>>,
    /// `--command-timeout`, in seconds.
    pub timeout_seconds: f64,
    /// The protocols that `synod serve` offers.
    pub protocols: Vec<Protocol>,
    /// Counts the cost of a single commit under a protocol, with this number of members; `None` if
    /// time must pass.
    pub commit_cost: fn(&str, u64) -> Option<CommitCost>,
}

/// A protocol of `synod serve`.
pub struct Protocol {
    /// The value of `--protocol`.
    pub name: &'static str,
    /// Whether a cluster may have this size.
    pub is_possible: fn(usize) -> bool,
    /// The names of its own flags.
    pub flags: Vec<&'static str>,
    /// The settings that change its guarantees, by name; empty if there is only one.
    pub variants: Vec<(&'static str, Flags)>,
}

/// Flags of `synod serve`, with their values.
type Flags = &'static [(&'static str, &'static str)];

/// The average cost of a commit.
pub struct CommitCost {
    /// Messages between members.
    pub messages: f64,
    /// The bytes of those messages.
    pub bytes: f64,
    /// Syncs of logs.
    pub syncs: f64,
}
