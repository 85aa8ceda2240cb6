//! Code that the protocols share for opening a replica, and for passing each input to its handler.

use synod_core::{Config, Index, Lsn, NodeId, Output, Protocol, Recovered, Rng, SnapshotRef, Time};

/// What a replica starts from.
pub(crate) struct Start<'a, P: Protocol> {
    pub(crate) config: &'a Config<P::Options>,
    pub(crate) now: Time,
    /// Every record since the last checkpoint.
    pub(crate) records: Vec<P::Record>,
    /// The newest snapshot, from which the state machine has been restored.
    pub(crate) snapshot: Option<SnapshotRef>,
    /// The last position that the snapshot covers; zero without a snapshot.
    pub(crate) state: Index,
    /// Everything up to here is known to be decided.
    pub(crate) applied: Index,
    /// Whether the disk holds anything of an earlier incarnation.
    pub(crate) is_restart: bool,
}

impl<'a, P: Protocol> Start<'a, P> {
    pub(crate) fn new(
        config: &'a Config<P::Options>,
        found: Recovered<P::Record>,
        now: Time,
    ) -> Self {
        let Recovered { records, snapshot, applied, .. } = found;
        let state = snapshot.as_ref().map_or(Index::ZERO, |snapshot| snapshot.at);
        let is_restart = !records.is_empty();
        Start { config, now, records, snapshot, state, applied, is_restart }
    }
}

/// An incarnation of a replica, from one start to the next. Counters restart after a crash, so
/// messages carry this number too, and cannot be confused with messages from before the crash.
#[derive(Clone, Copy, Hash)]
pub(crate) struct Life {
    pub(crate) number: u64,
    /// The record that stores `number`. Until that record is durable, a restart would reuse the
    /// number.
    pub(crate) lsn: Lsn,
}

impl Life {
    /// Begins and records the incarnation after number `last`. The returned generator differs for
    /// each replica and incarnation, so that replicas with one seed do not draw the same timeouts.
    /// `last` is zero at the first start, and `record` creates the protocol's record for the new
    /// number.
    pub(crate) fn begin<P: Protocol>(
        last: u64,
        config: &Config<P::Options>,
        out: &mut Output<P>,
        record: fn(u64) -> P::Record,
    ) -> (Life, Rng) {
        let number = last + 1;
        let life = Life { number, lsn: out.record(record(number)) };
        (life, Rng::new(config.seed ^ config.id.0.rotate_left(32) ^ number.rotate_left(48)))
    }
}

/// A message that came with a whole, verified snapshot.
pub(crate) struct Installed<M> {
    pub(crate) from: NodeId,
    pub(crate) message: M,
    pub(crate) snapshot: SnapshotRef,
}

/// Writes the associated types of [`Protocol`] and its `open`, which checks the options and calls
/// the protocol's `recover` with a [`Start`].
macro_rules! opens {
    ($message:ty) => {
        type Message = $message;
        type Record = Record;
        type Options = Options;

        fn open(
            config: &synod_core::Config<Options>,
            found: synod_core::Recovered<Record>,
            now: synod_core::Time,
            out: &mut synod_core::Output<Self>,
        ) -> Self {
            if let Err(error) = config.options.check() {
                panic!("the caller checks options before it opens a replica: {error}");
            }
            Self::recover($crate::opening::Start::new(config, found, now), out)
        }
    };
}

/// Writes `step`, `flush` and `checkpoint` of [`Protocol`]. They pass each kind of input to a
/// method of its own, and keep the replica's time from running backwards.
macro_rules! steps {
    ($message:ty) => {
        fn step(
            &mut self,
            now: synod_core::Time,
            input: synod_core::Input<$message>,
            out: &mut synod_core::Output<Self>,
        ) {
            use synod_core::Input;
            self.now = self.now.max(now);
            match input {
                Input::Message { from, message } => self.on_message(from, message, out),
                Input::Installed { from, message, snapshot } => {
                    self.on_installed($crate::opening::Installed { from, message, snapshot }, out);
                }
                Input::Propose(batch) => self.propose(batch, out),
                Input::Read(read) => self.read(read, out),
                Input::Reconfigure(changes) => self.reconfigure(&changes, out),
                Input::Transfer(to) => self.transfer(to, out),
                Input::Durable(lsn) => self.on_durable(lsn, out),
                Input::Freezing(at) => self.freezing(at),
                Input::Snapshot(snapshot) => self.snapshot_saved(snapshot, out),
                Input::TransferFailed(peer) => self.snapshot_failed(peer),
                Input::Hint(hint) => self.on_hint(hint, out),
                Input::Timeout => self.on_timeout(out),
            }
        }

        fn flush(&mut self, now: synod_core::Time, out: &mut synod_core::Output<Self>) {
            self.now = self.now.max(now);
            self.flush_inputs(out);
        }

        fn checkpoint(&self, records: &mut Vec<Record>) {
            self.write_checkpoint(records);
        }
    };
}

pub(crate) use {opens, steps};
