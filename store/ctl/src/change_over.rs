//! The steps of `migrate --from`: copy the running cluster (the source), follow its writes, and
//! change over.
//!
//! The change-over stops the source's writes with an alarm, applies the last events to the copy,
//! writes the destination, and checks that both sides have the same hash.
//!
//! Several processes can follow one source, one for each member of the new cluster. The alarm that
//! stops writes makes all of them change over at the same revision, so the data directories that
//! they prepare belong to one cluster.
//!
//! A copy that cannot be brought up to date is replaced by a new one. While writes are stopped, a
//! new copy is exact.

use std::io::IsTerminal;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, anyhow, bail, ensure};
use synod_api::etcdserverpb::HashKvResponse;
use synod_api::etcdserverpb::alarm_request::AlarmAction;
use synod_api::mvccpb::Event;
use synod_etcd_files::contents::Auth;
use synod_etcd_files::follow::Follower;
use synod_kv::Store;
use synod_kv::hash::HashKv;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::connection::Connection;
use super::destination::Destination;
use super::print::{self, say};
use super::signals::StopSignals;
use super::source::{self, AuthComparison, Outdated, Source};

/// The interval of status requests to the source. Another process's alarm is noticed this late.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// A busy source is always a little ahead. The copy is up to date once it has the revision that the
/// source had up to this many status requests ago.
const POLLS_PER_TARGET: u32 = 5;
/// Leases and compactions are read, and progress is printed, after this many status requests.
const POLLS_PER_ROUND: u32 = 50;
/// After writes were stopped, the watch must deliver missing events within this time; otherwise a
/// new copy is made.
const EVENTS_WAIT: Duration = Duration::from_secs(10);
/// Snapshots that one `migrate` takes before it gives up.
const COPIES_MAX: u32 = 6;

/// What begins the change-over, unless another process does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Trigger {
    /// The copy is up to date (`--now`).
    Now,
    /// The user presses Enter.
    Prompt,
    /// Nothing: its steps are only timed, while the source accepts writes (`--dry-run`).
    Rehearsal,
}

/// One run of `migrate --from`.
struct Migration<'a> {
    connection: &'a Connection,
    source: Source<'a>,
    destination: Arc<Destination>,
    trigger: Trigger,
    /// Whether the user has requested the change-over from this process, with `--now` or Enter.
    is_requested: watch::Receiver<bool>,
    /// Once the source refuses writes: the last moment at which it was known to accept them.
    stopped_at: Option<Instant>,
    /// Whether the source refused writes already when this process began to copy.
    is_late: bool,
    /// Whether this process has raised the alarm, or tried to. If so, it disarms the alarm after a
    /// failure.
    owns_alarm: bool,
    /// The number of copies started so far, including the current one.
    copies: u32,
}

/// The copy, and the events that are still to be applied to it.
struct Replica {
    follower: Follower,
    /// The users and roles in the snapshot. A watch does not report their changes.
    auth: Auth,
    events: UnboundedReceiver<Vec<Event>>,
    /// Whether the source's writes were stopped before the snapshot was taken, so that there is
    /// nothing to follow.
    is_final: bool,
}

/// Copies and follows the source, and changes over when requested. `disarm` is the command that
/// resumes the source's writes.
pub(super) async fn follow(
    connection: &Connection,
    trigger: Trigger,
    destination: Destination,
    disarm: &str,
) -> Result<()> {
    let mut source = Source::connect(connection).await?;
    destination.check_member(&source.members().await?).await?;
    let mut signals = StopSignals::new()?;
    let mut migration = Migration {
        connection,
        source,
        destination: Arc::new(destination),
        trigger,
        is_requested: request(trigger),
        stopped_at: None,
        is_late: false,
        owns_alarm: false,
        copies: 0,
    };
    let outcome = tokio::select! {
        outcome = migration.run() => outcome,
        _ = signals.recv() => Err(anyhow!("interrupted before the change-over; the source is unchanged")),
    };
    if outcome.is_ok() && trigger != Trigger::Rehearsal {
        say(&format!(
            "next: {}; then point the clients at the new cluster",
            migration.destination.next_step()
        ));
        say(&format!(
            "to roll back: `{disarm}`; the source then continues without what was written to the new cluster"
        ));
        say(
            "to keep those writes too, migrate the new cluster with --into FILE, and restore that file with etcdutl",
        );
        return Ok(());
    }
    // Roll back, also after a rehearsal: leave no unverified copy that could be served, and let the source accept writes.
    migration.destination.abandon();
    if migration.owns_alarm {
        let resumed = tokio::select! {
            resumed = migration.source.stop_writes(AlarmAction::Deactivate) => resumed,
            _ = signals.recv() => Err(anyhow!("interrupted")),
        };
        match resumed {
            Ok(()) => say("the source accepts writes again"),
            Err(error) => print::complain(
                &error.context(format!("the source still refuses writes; run `{disarm}`")),
            ),
        }
    }
    outcome
}

/// Becomes true when the change-over is requested: at once, or when Enter is pressed. Without a
/// terminal, another process that follows the same source must request it.
fn request(trigger: Trigger) -> watch::Receiver<bool> {
    let (sender, is_requested) = watch::channel(trigger != Trigger::Prompt);
    if trigger == Trigger::Prompt && std::io::stdin().is_terminal() {
        // A thread of its own, because a read from a terminal cannot be cancelled.
        std::thread::spawn(move || {
            // The end of the input is not a request.
            let read = std::io::stdin().read_line(&mut String::new());
            sender.send_replace(read.is_ok_and(|bytes| bytes > 0));
        });
    }
    is_requested
}

impl Migration<'_> {
    /// Attempts the migration, and starts again with a new copy whenever the copy is outdated.
    async fn run(&mut self) -> Result<()> {
        loop {
            self.copies += 1;
            match self.attempt().await {
                Err(error) if error.is::<Outdated>() && self.copies < COPIES_MAX => {
                    say(&format!("copying again: {error}"));
                    self.destination.clear();
                }
                outcome => return outcome,
            }
        }
    }

    /// Takes one copy, and changes over with it.
    async fn attempt(&mut self) -> Result<()> {
        let began = Instant::now();
        if self.source.status().await?.is_stopped && self.stopped_at.is_none() {
            self.is_late = true;
            self.stopped_at = Some(began);
        }
        let is_final = self.stopped_at.is_some();
        let (follower, auth) = self.source.copy(self.destination.scratch()?).await?;
        let copy_time = began.elapsed();
        let revision = follower.store().revision();
        say(&format!("copied {} keys at revision {revision}", follower.store().keys_held()));
        let (sender, events) = unbounded_channel();
        let mut replica = Replica { follower, auth, events, is_final };
        let watching = source::watch(self.connection, revision + 1, sender);
        let following = async {
            if !is_final {
                self.follow(&mut replica, began).await?;
            }
            let followed_until = Instant::now();
            self.complete(&mut replica).await.map(|()| followed_until)
        };
        let followed_until = tokio::select! {
            error = watching => return Err(error),
            followed = following => followed?,
        };
        if self.trigger == Trigger::Rehearsal {
            return self.finish_rehearsal(replica, followed_until, copy_time).await;
        }
        self.write_and_verify(replica.follower, &replica.auth).await?;
        let pause = self.stopped_at.map(|at| at.elapsed()).unwrap_or_default().as_secs_f64();
        let at_least = if self.is_late { "at least " } else { "" };
        say(&format!(
            "the source has refused writes for {at_least}{pause:.1} s; the pause lasts until the new cluster serves"
        ));
        Ok(())
    }

    /// Follows the source until its writes are stopped: by another process, or by this one when the
    /// change-over is requested and the copy is up to date. The source is known to have accepted
    /// writes at `writable_at`.
    async fn follow(&mut self, replica: &mut Replica, mut writable_at: Instant) -> Result<()> {
        let mut polls = interval(POLL_EVERY);
        polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut poll_count = 0u32;
        // `i64::MAX` keeps the copy from counting as current at the first poll.
        let mut target = i64::MAX;
        let mut has_announced = false;
        loop {
            tokio::select! {
                Some(events) = replica.events.recv() => {
                    self.source.apply(&mut replica.follower, events).await?;
                    continue;
                }
                _ = polls.tick() => {}
            }
            let revision = replica.follower.store().revision();
            let is_current = revision >= target;
            let asked_at = Instant::now();
            let status = self.source.status().await?;
            if status.is_stopped {
                self.stopped_at = Some(writable_at);
                return Ok(());
            }
            writable_at = asked_at;
            if poll_count.is_multiple_of(POLLS_PER_TARGET) {
                target = status.revision;
            }
            if poll_count.is_multiple_of(POLLS_PER_ROUND) {
                let ahead = (status.revision - revision).max(0);
                say(&format!("at revision {revision}; the source is {ahead} ahead"));
                self.source.prune_leases(&mut replica.follower).await?;
                self.source.compact(&mut replica.follower).await?;
            }
            poll_count += 1;
            if is_current && *self.is_requested.borrow() {
                return self.stop_source_writes(&replica.auth).await;
            }
            if is_current && !std::mem::replace(&mut has_announced, true) {
                say(if std::io::stdin().is_terminal() {
                    "up to date. Press Enter to change over: the source will refuse writes from then on"
                } else {
                    "up to date; waiting for another `migrate` to change over"
                });
            }
        }
    }

    /// Begins the change-over by raising the alarm. `auth` holds the users and roles of the copy.
    async fn stop_source_writes(&mut self, auth: &Auth) -> Result<()> {
        // Look for changed users first, while a new copy causes no downtime. Later attempts skip
        // this: if users change all the time, only a copy taken with writes stopped can succeed.
        if self.copies <= COPIES_MAX / 2 {
            check_auth(self.source.compare_auth(auth).await?)?;
        }
        if self.trigger == Trigger::Rehearsal {
            return Ok(());
        }
        self.stopped_at = Some(Instant::now());
        // Set before the request, which may raise the alarm even if it fails or is interrupted.
        self.owns_alarm = true;
        self.source.stop_writes(AlarmAction::Activate).await
    }

    /// Applies the last changes of a source whose writes are stopped.
    async fn complete(&mut self, replica: &mut Replica) -> Result<()> {
        match self.source.compare_auth(&replica.auth).await? {
            AuthComparison::Unknown if !replica.is_final && self.trigger != Trigger::Rehearsal => {
                bail!(Outdated(
                    "this version of etcd does not report changes of users and roles".to_owned()
                ))
            }
            comparison => check_auth(comparison)?,
        }
        let last = self.source.last_revision().await?;
        let follower = &mut replica.follower;
        while follower.store().revision() < last {
            let Ok(Some(events)) = timeout(EVENTS_WAIT, replica.events.recv()).await else {
                bail!(Outdated("the last writes did not arrive in time".to_owned()))
            };
            self.source.apply(follower, events).await?;
        }
        if !replica.is_final {
            self.source.refresh_leases(follower, self.destination.scratch()?).await?;
        }
        // HashKV covers the history too, so the copy must be compacted exactly as the source is.
        self.source.compact(follower).await?;
        if self.source.status().await?.drops_compacted_deletions {
            follower.drop_compacted_deletions()?;
        }
        Ok(())
    }

    /// Writes the destination while both sides compute their hashes. Returns the copy's hash and
    /// the source's.
    async fn write_and_hash(&mut self, mut store: Store) -> Result<(HashKv, HashKvResponse)> {
        let last = store.revision();
        let view = store.freeze_view();
        let destination = self.destination.clone();
        let stopped_at = self.stopped_at.map(|at| SystemTime::now() - at.elapsed());
        let ours = spawn_blocking(move || view.hash_kv(last));
        let filling = spawn_blocking(move || destination.fill(store, stopped_at));
        let theirs = self.source.hash_kv().await;
        filling.await??;
        Ok((ours.await??, theirs?))
    }

    /// Runs the last steps of a rehearsal, and prints the forecast. A real pause would have begun at
    /// `began`. The hashes are not compared, because the source has continued to write.
    async fn finish_rehearsal(
        &mut self,
        replica: Replica,
        began: Instant,
        copy_time: Duration,
    ) -> Result<()> {
        self.write_and_hash(replica.follower.finish()).await?;
        let mut pause = began.elapsed();
        if self.source.compare_auth(&replica.auth).await? == AuthComparison::Unknown {
            // The real change-over would have to copy again.
            pause += copy_time;
        }
        say(&format!(
            "the rehearsal has succeeded, and changed nothing. The source would refuse writes for about {:.1} s, \
             and then until the new cluster serves",
            pause.as_secs_f64()
        ));
        Ok(())
    }

    /// Writes the destination, and commits it if the hashes of both sides are equal and the source
    /// is still stopped. Different hashes give an `Outdated` error.
    async fn write_and_verify(&mut self, follower: Follower, auth: &Auth) -> Result<()> {
        let store = follower.finish();
        let last = store.revision();
        let keys = store.keys_held();
        let leases = store.leases().len();
        let (ours, theirs) = self.write_and_hash(store).await?;
        // The process that stopped the writes may have failed, and resumed them.
        ensure!(
            self.source.last_revision().await? == last && self.source.status().await?.is_stopped,
            "the source accepts writes again, because its alarm was disarmed during the change-over; start again"
        );
        // The alarm does not stop changes of users and roles, and the hash does not cover them.
        check_auth(self.source.compare_auth(auth).await?)?;
        // A compaction at revision 1 removes nothing, and no read shows it.
        let is_equally_compacted = ours.compact_revision.max(1) == theirs.compact_revision.max(1);
        if ours.hash != theirs.hash || !is_equally_compacted {
            bail!(Outdated(format!(
                "HashKV differs at revision {last}: {} here, {} at the source (compacted at {} and {})",
                ours.hash, theirs.hash, ours.compact_revision, theirs.compact_revision
            )));
        }
        // Nothing is awaited after this, so a signal cannot roll back a committed migration.
        self.destination.commit()?;
        say(&format!(
            "changed over at revision {last}: {keys} keys, {leases} leases; HashKV is {} on both sides",
            ours.hash
        ));
        Ok(())
    }
}

/// Fails with [`Outdated`], which leads to a new copy, if users or roles are known to have changed.
fn check_auth(comparison: AuthComparison) -> Result<()> {
    if comparison == AuthComparison::Changed {
        bail!(Outdated(
            "users or roles have changed, and only a snapshot contains passwords".to_owned()
        ));
    }
    Ok(())
}
