//! The node with one rule left out; see [`synod_core::thread_mutants!`].

synod_core::thread_mutants! {
    /// A cluster founded by one member elects after two heartbeats for life, whatever the election timeout.
    FounderShortensTimeout,
    /// A peer that this member's own log does not name yet is refused.
    RefusesUnknownPeers,
    /// A command is proposed although some members do not know it.
    IgnoresOlderMembers,
    /// A membership change is checked when it is requested, and not where changes are ordered.
    ChecksChangesEarly,
    /// A member add that times out deletes the address, although the member may still be added.
    TimeoutForgetsAddress,
    /// Removed members are remembered in memory alone, so nobody tells them after a restart.
    ForgetsRemovedMembers,
}
