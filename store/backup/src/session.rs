//! What one leader uploads to one directory: changes at a fixed interval, and beside them bases,
//! audits and the retention.
//!
//! `lib.rs` defines the terms: base, changes, marker, run, chain and tip.
//!
//! No lock and no conditional write is needed, and no object is replaced. Only committed commands
//! are uploaded, an object's name states its content, and the log index decides what is newest. So
//! a deposed leader can only add a second copy of the same history.

use std::cell::{Cell, RefCell};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_core::{Index, Machine, mutant};
use synod_kv::Store;
use synod_kv::snapshot::FrozenStore;
use tokio::sync::{Notify, watch};

use crate::audit::{self, Audit};
use crate::base::BasePause;
use crate::catalog::Scope;
use crate::chain::Chain;
use crate::envelope::{Compression, Metadata};
use crate::health::Activity;
use crate::host::{Source, timeout};
use crate::journal::Cut;
use crate::ledger::BackupLedger;
use crate::mutants::Mutant;
use crate::names::{Kind, Object};
use crate::tracker::Tracker;
use crate::{Backup, Bucket, Catalog, Error, QUIET, base, place, retention};

/// The longest time until the backup's uploader looks for new changes.
const POLL_MAX: Duration = Duration::from_secs(1);
/// After writes have paused for this long beyond the interval, a marker follows the last changes.
const MARKER_AFTER: Duration = Duration::from_secs(5);
/// The longest time between two deletions of a backup's expired objects.
const RETENTION_INTERVAL_MAX: Duration = Duration::from_secs(1800);

/// The uploads of one leader under one backup ID.
///
/// The four activities in [`Session::run`] take turns on one thread, and share these cells. No
/// borrow of `chain` may be held across an `await`.
pub(crate) struct Session<'a, S> {
    tracker: &'a Tracker<'a, S>,
    backup: &'a Backup,
    /// The backup ID that the directory is named after.
    id: u64,
    bucket: Bucket,
    chain: RefCell<Chain>,
    /// Why the chain cannot be continued. While this is set, no changes are uploaded, and a new run
    /// must begin.
    broken: Cell<Option<&'static str>>,
    /// The next base, on its way to `upload_bases`.
    pending_base: Cell<Option<PendingBase>>,
    base_wanted: Notify,
    is_base_in_progress: Cell<bool>,
    /// The host's uptime when the last periodic upload of changes began.
    uploaded_at: Cell<Option<Duration>>,
    /// Whether the last uploaded changes have writes, and no marker follows them yet; see
    /// `upload_marker`.
    needs_marker: Cell<bool>,
}

/// The store, frozen between two batches.
struct FrozenState {
    store: FrozenStore,
    /// The position in the journal that belongs to this state.
    cut: Cut,
    metadata: Metadata,
}

/// A base that waits for its upload.
struct PendingBase {
    store: FrozenStore,
    object: Object,
    metadata: Metadata,
}

impl<'a, S: Source> Session<'a, S> {
    /// Starts a session where the previous leader has stopped, as far as the bucket allows that.
    pub(crate) async fn resume(tracker: &'a Tracker<'a, S>) -> Result<Self, Error> {
        let Tracker { backup, source, .. } = *tracker;
        let client = backup.client.clone()?;
        let id = register(backup, source).await?;
        let cluster = format!("{:016x}-{id:016x}", source.cluster());
        backup.health.lock().cluster.clone_from(&cluster);
        let session = Session {
            tracker,
            backup,
            id,
            bucket: Bucket { client, cluster, key: backup.options.key.clone() },
            chain: RefCell::default(),
            broken: Cell::new(None),
            pending_base: Cell::new(None),
            base_wanted: Notify::new(),
            is_base_in_progress: Cell::new(false),
            uploaded_at: Cell::new(None),
            needs_marker: Cell::new(false),
        };
        session.check_ledger()?;
        place::mark(backup, &session.bucket.client, source).await?;
        session.check_place().await?;
        let mut catalog = Catalog::read_scope(&session.bucket, Scope::newest(0), QUIET).await?;
        if catalog.stranded().is_some() {
            // The newest base does not lead to the newest changes, but the base before it may.
            catalog = Catalog::read_scope(&session.bucket, Scope::newest(1), QUIET).await?;
        }
        if catalog.is_encrypted {
            record_encryption(backup, source).await?;
        }
        // The read barrier in this check also makes this member apply all that the previous leader
        // has uploaded.
        audit::check_history(tracker, &session.bucket, &catalog.objects).await?;
        session.broken.set(session.adopt(&catalog).err());
        Ok(session)
    }

    /// Takes over the newest chain in the bucket. An error is the reason why it cannot be
    /// continued.
    fn adopt(&self, catalog: &Catalog) -> Result<(), &'static str> {
        let mut chain = self.chain.borrow_mut();
        let path =
            catalog.reachable().last().and_then(|last| catalog.path_to(last)).unwrap_or_default();
        let Some((base, changes)) = path.split_first() else {
            // The next run must get a higher number than any in the bucket.
            chain.run = catalog.objects.iter().map(|object| object.run).max().unwrap_or(0);
            return Err("the bucket has no complete base");
        };
        *chain = Chain::new(base.run, base.to);
        for object in changes {
            // A listing has only the compressed size, which stands in for the size of the body.
            let bytes = catalog.size(object);
            chain.push(*object, bytes, bytes);
        }
        if catalog.losses.keys().any(|lost| lost.to.index > chain.tip.index) {
            tracing::error!(
                problems = catalog.problems().join("; "),
                "the backup has lost an object"
            );
            self.backup.health.lock().losses += 1;
        }
        let base = &catalog.bases[base];
        // A restore takes one key, which must open the base and all changes after it.
        if base.key != self.bucket.key.as_ref().map(|key| key.id) {
            return Err("the key has changed");
        }
        // An earlier audit may have found damage that the listing does not show. The chain then
        // continues without a base, which makes a new one due.
        if base.object.to.index >= self.tracker.hole.get() {
            chain.set_base(base.clone());
        }
        Ok(())
    }

    /// Checks that this member may upload the state that it has applied so far.
    fn check_ledger(&self) -> Result<(), Error> {
        // Otherwise one member that was started without the key would upload the cluster's data in
        // plain text, as soon as it is elected.
        let lacks_key = self.bucket.key.is_none();
        mutant!(PlainWithoutKey => let lacks_key = false);
        self.tracker.source.read(|store| {
            let ledger = BackupLedger::of(store);
            if lacks_key && ledger.is_encrypted(&self.backup.options.url) {
                return Err(Error::Key(
                    "the backup is encrypted, but this member has no --backup-key-file: restart it with the key, or \
                     use another --backup-url"
                        .to_owned(),
                ));
            }
            // The cluster has moved to another directory, and this one may now belong to a copy.
            if ledger.id() != Some(self.id) {
                return Err(Error::Other("the backup ID has changed".to_owned()));
            }
            Ok(())
        })
    }

    /// A share can be unmounted at any time, so this precedes each round of uploads.
    async fn check_place(&self) -> Result<(), Error> {
        place::check(self.backup, &self.bucket.client, self.tracker.source).await
    }

    /// Runs all activities until `ending` is set and the last changes are uploaded. After an error
    /// the caller starts a new session.
    pub(crate) async fn run(self, ending: watch::Receiver<bool>) -> Result<(), Error> {
        let audit = Audit::new(self.tracker, &self.bucket, &self.chain);
        tokio::select! {
            biased;
            outcome = self.upload_until(ending) => outcome,
            outcome = self.upload_bases() => outcome,
            outcome = audit.run() => outcome,
            outcome = self.delete_expired(&audit) => outcome,
        }
    }

    /// Uploads changes at the configured interval, and a last time when `ending` is set.
    async fn upload_until(&self, mut ending: watch::Receiver<bool>) -> Result<(), Error> {
        let Backup { host, options, journal, .. } = self.backup;
        while !*ending.borrow() {
            self.check_ledger()?;
            self.check_place().await?;
            let started = host.uptime();
            self.backup.record(Activity::Changes, self.step(started).await);
            let due =
                self.uploaded_at.get().map(|at| at + options.interval).filter(|due| *due > started);
            let next = due.unwrap_or(started + options.interval).min(started + POLL_MAX);
            timeout(&**host, next.saturating_sub(host.uptime()), ending.changed()).await;
        }

        self.check_place().await?;
        let cut = journal.cut();
        self.upload_changes(cut).await?;
        self.upload_marker(cut).await?;
        // Changes cannot be restored without a base, so a missing one is worth waiting for. The
        // caller limits the time.
        while self.is_base_in_progress.get() && self.chain.borrow().base.is_none() {
            host.sleep(POLL_MAX / 20).await;
        }
        Ok(())
    }

    /// Does what is due at the uptime `started`: changes, a new run, a marker, or a base.
    async fn step(&self, started: Duration) -> Result<(), Error> {
        let Backup { options, journal, .. } = self.backup;
        let cut = journal.cut();
        let pause = self.uploaded_at.get().map_or(Duration::MAX, |at| started - at);
        let is_idle = cut.at.index <= self.chain.borrow().tip.index;
        // A burst of writes is uploaded early. Otherwise followers would drop changes that are not
        // in the bucket yet, and a change of the leader would leave a gap.
        let is_upload_due = || pause >= options.interval || journal.is_filling();
        if !is_idle && is_upload_due() {
            self.upload_changes(cut).await?;
            self.uploaded_at.set(Some(started));
        }
        if let Some(reason) = self.broken.get() {
            // The base in progress is finished first. A bucket that is slower than the writes would
            // otherwise never get a whole base.
            if self.is_base_in_progress.get() {
                return Ok(());
            }
            return self.begin_run(reason).await;
        }
        self.report_restorable(cut, started);
        if is_idle && self.needs_marker.get() && pause >= options.interval + MARKER_AFTER {
            self.upload_marker(cut).await?;
        }

        let is_base_due = self.chain.borrow().is_base_due(self.tracker.age(), options);
        // The hole is where an audit has found an object lost. A base before it would be useless.
        let is_past_hole = cut.at.index >= self.tracker.hole.get();
        if self.is_base_in_progress.get() {
            return Ok(());
        }
        if !is_base_due {
            // A base that was reported as failed may have reached the bucket after all.
            self.backup.record(Activity::Base, Ok(()));
        } else if is_past_hole && started >= self.tracker.base_pause.get().until {
            let state = self.freeze().await?;
            // An object of changes must end exactly at the base, so that the next one continues
            // both the old chain and the new base.
            self.upload_changes(state.cut).await?;
            if self.broken.get().is_none() {
                self.begin_base(state);
            }
        }
        Ok(())
    }

    /// Reports the chain's tip as restorable. `newest` was the newest state at the uptime
    /// `started`.
    fn report_restorable(&self, newest: Cut, started: Duration) {
        let chain = self.chain.borrow();
        // If the cluster were lost before the base is complete, the changes would restore nothing.
        let has_base = chain.base.is_some();
        mutant!(ReportsWithoutBase => let has_base = true);
        if has_base {
            let complete_at = (chain.tip.index >= newest.at.index).then_some(started);
            self.backup.health.lock().set_restorable(chain.tip.revision, complete_at);
        }
    }

    /// Uploads the changes from the chain's tip up to `until`, in one or more objects. Sets
    /// `broken` if the journal does not have them.
    async fn upload_changes(&self, until: Cut) -> Result<(), Error> {
        let journal = &self.backup.journal;
        let mut body = Vec::new();
        while self.broken.get().is_none() {
            let Chain { run, tip: from, links, .. } = *self.chain.borrow();
            journal.set_uploaded(Some(from.index));
            if from.index >= until.at.index {
                break;
            }
            let Some(Cut { at: to, head }) = journal.read(&from, &until.at, &mut body) else {
                self.broken
                    .set(Some("this member does not have the changes since the last upload"));
                break;
            };
            let changes = Object { run, to, kind: Kind::Changes { from } };
            let bytes =
                self.put(changes, &Metadata { links, head, ..Metadata::default() }, &body).await?;
            self.chain.borrow_mut().push(changes, bytes, body.len() as u64);
            self.needs_marker.set(to.revision != from.revision);
        }
        Ok(())
    }

    /// Uploads a marker after the last writes, if the chain ends at this cut.
    ///
    /// The loss of an object shows only through the link in a later one. Without a marker, the
    /// bucket could lose the last changes, and a restore would silently return an older state.
    async fn upload_marker(&self, Cut { at, head }: Cut) -> Result<(), Error> {
        let Chain { run, tip, links, .. } = *self.chain.borrow();
        if tip.matches(&at) && self.needs_marker.get() {
            let marker = Object { run, to: tip, kind: Kind::Marker };
            self.put(marker, &Metadata { links, head, ..Metadata::default() }, &[]).await?;
            self.needs_marker.set(false);
        }
        Ok(())
    }

    /// Uploads changes or a marker. Returns the object's size in the bucket.
    async fn put(&self, object: Object, metadata: &Metadata, body: &[u8]) -> Result<u64, Error> {
        self.check_ledger()?;
        let name = object.name();
        let sealed = self.bucket.seal(&name, metadata, body, Compression::Fast);
        let bytes = self.bucket.put(&name, &sealed).await?;
        self.backup.health.lock().uploaded_bytes += bytes;
        Ok(bytes)
    }

    /// Freezes the store, and cuts the journal at the same position.
    async fn freeze(&self) -> Result<FrozenState, Error> {
        let journal = self.backup.journal.clone();
        let freeze = move |store: &Store| {
            journal.end_batch(store);
            FrozenState { store: store.freeze(), cut: journal.cut(), metadata: Metadata::of(store) }
        };
        self.tracker.source.between_batches(freeze).await
    }

    /// Begins a new run with a new base, because the old chain cannot be continued.
    async fn begin_run(&self, reason: &str) -> Result<(), Error> {
        // A deposed leader must not begin a run from its stale state.
        self.tracker.source.barrier().await?;
        let Chain { run: last_run, tip: last, .. } = *self.chain.borrow();
        let start = self.backup.journal.start();
        let has_whole_history = start.index == Index::ZERO;
        let is_new_backup = last_run == 0 && self.tracker.hole.get() == Index::ZERO;
        let state = if is_new_backup && has_whole_history {
            // With the empty store as the base, the very first writes of a new cluster can be
            // restored one by one, too.
            let cut = Cut { at: start, head: None };
            FrozenState { store: Store::new().freeze(), cut, metadata: Metadata::default() }
        } else {
            self.freeze().await?
        };
        let cut = state.cut;
        // A run is numbered by its start time, but the numbers rise even if the clock was set back.
        let run = self.backup.host.now().0.max(last_run + 1);
        // The cluster may be lost before the base is complete. This marker then shows a restore
        // that the old run does not end with the newest state.
        let marker = Object { run, to: cut.at, kind: Kind::Marker };
        self.put(marker, &Metadata { head: cut.head, ..Metadata::default() }, &[]).await?;
        if last_run != 0 {
            let after = last.revision;
            let before = cut.at.revision;
            tracing::warn!(
                reason,
                after,
                before,
                "the backup has a gap; continuing with a new base"
            );
            self.backup.health.lock().gaps += 1;
        }
        // The old chain is no longer audited, so no revision is known to be restorable.
        self.backup.health.lock().revision = 0;
        self.chain.replace(Chain::new(run, cut.at));
        self.broken.set(None);
        self.needs_marker.set(false);
        self.begin_base(state);
        Ok(())
    }

    /// Hands a state to `upload_bases`, so that changes are still uploaded meanwhile.
    fn begin_base(&self, FrozenState { store, cut, metadata }: FrozenState) {
        let Chain { run, tip, links, .. } = *self.chain.borrow();
        assert!(tip.matches(&cut.at), "a base is the state at the tip");
        let kind = Kind::Base { nonce: self.backup.host.random(), bytes: 0 };
        let object = Object { run, to: tip, kind };
        let age_ms = Some(self.tracker.age().as_millis() as u64);
        let metadata = Metadata { links, age_ms, ..metadata };
        self.pending_base.set(Some(PendingBase { store, object, metadata }));
        self.is_base_in_progress.set(true);
        self.base_wanted.notify_one();
    }

    /// Uploads each pending base, and makes it the base of the chain. Never returns.
    async fn upload_bases(&self) -> Result<(), Error> {
        loop {
            self.base_wanted.notified().await;
            let PendingBase { store, object, metadata } =
                self.pending_base.take().expect("a state comes with the notification");
            let outcome = base::upload(self.backup, &self.bucket, object, metadata, store).await;
            let uploaded_bytes = self.backup.health.lock().end_base();
            let now = self.backup.host.uptime();
            self.tracker.base_pause.update(|pause| match outcome {
                Ok(_) => BasePause::default(),
                Err(_) => pause.after_failure(now, uploaded_bytes),
            });
            match self.backup.record(Activity::Base, outcome) {
                Some(base) if base.object.to.index >= self.tracker.hole.get() => {
                    let revision = base.object.to.revision;
                    let bytes = base.stored_bytes();
                    tracing::info!(
                        cluster = self.bucket.cluster,
                        revision,
                        bytes,
                        "uploaded a backup base"
                    );
                    let mut chain = self.chain.borrow_mut();
                    chain.set_base(base);
                    self.backup.health.lock().set_restorable(chain.tip.revision, None);
                }
                // Changes after this base were lost meanwhile, so it does not lead to the tip.
                Some(_) => {}
                None => {}
            }
            self.is_base_in_progress.set(false);
        }
    }

    /// Runs the retention, but only right after an audit has passed. Otherwise it could delete the
    /// last restorable states while the newest chain is broken, or the objects of another writer.
    async fn delete_expired(&self, audit: &Audit<'_, S>) -> Result<(), Error> {
        let Backup { host, options, .. } = self.backup;
        if options.retention == Duration::MAX {
            return std::future::pending().await;
        }
        loop {
            let (current, bucket_time) = audit.passed().await;
            let clocks =
                retention::Clocks { wall: host.now().min(bucket_time), age: self.tracker.age() };
            let outcome = retention::run(&self.bucket, current, clocks, options.retention).await;
            let has_succeeded = self.backup.record(Activity::Retention, outcome).is_some();
            if has_succeeded {
                host.sleep(RETENTION_INTERVAL_MAX.min(options.retention / 8)).await;
            }
        }
    }
}

/// Records in the cluster what must be known before the first upload. Returns the backup ID.
async fn register(backup: &Backup, source: &impl Source) -> Result<u64, Error> {
    if backup.options.key.is_some() {
        record_encryption(backup, source).await?;
    }
    let stored_id = || source.read(|store| BackupLedger::of(store).id());
    if backup.needs_new_id.load(Relaxed) || stored_id().is_none() {
        let op = source.read(|store| BackupLedger::of(store).set_id_op(backup.host.random()));
        source.commit(op).await?;
        backup.needs_new_id.store(false, Relaxed);
    }
    stored_id().ok_or_else(|| Error::Other("the cluster has refused a backup ID".to_owned()))
}

/// Records in the cluster that the backup is encrypted. A leader without the key then refuses to
/// upload, even if the bucket was emptied.
async fn record_encryption(backup: &Backup, source: &impl Source) -> Result<(), Error> {
    let url = &backup.options.url;
    let is_recorded = source.read(|store| BackupLedger::of(store).is_encrypted(url));
    if !is_recorded {
        source.commit(BackupLedger::set_encrypted_op(url)).await?;
    }
    Ok(())
}
