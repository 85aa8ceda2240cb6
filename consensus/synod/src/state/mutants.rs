//! Planted defects of the applier, which `synod::sim` must find.

synod_core::mutants! {
    /// After a restart, commands that the state machine's files hold are applied again.
    AppliesAgain,
    /// The log is dropped before the state machine has synced its files.
    DropsLogBeforeSync,
    /// The requests that the state machine's files hold are not entered into the sessions.
    SkipsSessions,
    /// Their replies are not read from those files.
    ForgetsStoredReplies,
    /// A command is applied although a member does not know its feature level.
    IgnoresFeatureLevels,
    /// A new member gets the log from its beginning, which lacks the imported data.
    NewMemberReplaysLog,
    /// A copy of the state from before the first command is not installed.
    SkipsInitialState,
    /// A peer's notice of congestion holds commands back permanently.
    CongestionNeverEnds,
    /// A node counts as caught up while its state machine still installs a snapshot.
    ReportsLogAsProgress,
    /// A state in memory keeps the value that its process was started with.
    KeepsOwnInitialState,
    /// The first leader's value becomes the initial state, in place of the creator's.
    LeaderFounds,
    /// A snapshot lacks the parts of a large initial state that the log had so far.
    SnapshotDropsParts,
}

thread_local! {
    static ACTIVE: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

impl Mutant {
    /// Activates a mutant for the simulations on this thread, or none. A real node is not affected,
    /// because it runs on threads of its own.
    pub fn activate(mutant: Option<Mutant>) {
        ACTIVE.set(mutant);
    }

    pub(crate) fn is_on(self) -> bool {
        cfg!(feature = "sim") && ACTIVE.get() == Some(self)
    }
}
