//! What one leader uploads to one directory: changes at a fixed interval, and beside them bases,
//! audits and the retention.
//!
//! No lock and no conditional write is needed, and no object is replaced. Only committed commands
//! are uploaded, an object's name states its content, and the log index decides what is newest. So
//! a deposed leader can only add a second copy of the same history.

use std::cell::{Cell, RefCell};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_core::{Index, Machine};
use synod_kv::Store;
use synod_kv::snapshot::FrozenStore;
use tokio::sync::{Notify, watch};

use crate::audit::{self, Audit};
use crate::catalog::Scope;
use crate::chain::Chain;
use crate::envelope::{Compression, Metadata};
use crate::health::Activity;
use crate::host::{Source, timeout};
use crate::journal::Cut;
use crate::mutants::Mutant;
use crate::names::{Kind, Object};
use crate::tracker::Tracker;
use crate::{Backup, Bucket, Catalog, Error, QUIET, base, ledger, retention};

/// The longest time until the backup's uploader looks for new changes.
const POLL_MAX: Duration = Duration::from_secs(1);
/// After such a pause in the writes, a marker follows the last changes, so that their loss shows.
const MARKER_AFTER: Duration = Duration::from_secs(5);
/// The longest time between two deletions of a backup's expired objects.
const RETENTION_INTERVAL_MAX: Duration = Duration::from_secs(1800);

pub(crate) struct Session<'a, S> {
    tracker: &'a Tracker<'a, S>,
    backup: &'a Backup,
    id: u64,
    bucket: Bucket,
    chain: RefCell<Chain>,
    /// Why the run cannot be continued.
    broken: Cell<Option<&'static str>>,
    /// The state for the next base, on its way to `upload_bases`.
    frozen: Cell<Option<(FrozenStore, Object, Metadata)>>,
    base_wanted: Notify,
    is_base_in_progress: Cell<bool>,
    /// When the last upload of changes or of a marker began.
    uploaded_at: Cell<Option<Duration>>,
    /// Whether the last object has writes, and so needs a successor.
    needs_marker: Cell<bool>,
    /// Kept for its allocation.
    body: Cell<Vec<u8>>,
}

impl<'a, S: Source> Session<'a, S> {
    /// Finds where the last leader stopped.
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
            frozen: Cell::new(None),
            base_wanted: Notify::new(),
            is_base_in_progress: Cell::new(false),
            uploaded_at: Cell::new(None),
            needs_marker: Cell::new(false),
            body: Cell::default(),
        };
        session.check_ledger()?;
        let mut catalog = Catalog::read_scope(&session.bucket, Scope::newest(0), QUIET).await?;
        if catalog.stranded().is_some() {
            catalog = Catalog::read_scope(&session.bucket, Scope::newest(1), QUIET).await?;
        }
        if catalog.is_encrypted && !source.read(|it| ledger::is_encrypted(it, &backup.options.url))
        {
            source.commit(ledger::set_encrypted(&backup.options.url)).await?;
        }
        // Also applies what the last leader has uploaded.
        audit::check_history(tracker, &session.bucket, &catalog.objects).await?;
        session.broken.set(session.adopt(&catalog).err());
        Ok(session)
    }

    /// Takes over the newest chain; returns why it cannot be continued.
    fn adopt(&self, catalog: &Catalog) -> Result<(), &'static str> {
        let mut chain = self.chain.borrow_mut();
        let path =
            catalog.reachable().last().and_then(|last| catalog.path_to(last)).unwrap_or_default();
        let Some((base, changes)) = path.split_first() else {
            chain.run = catalog.objects.iter().map(|it| it.run).max().unwrap_or(0);
            return Err("the bucket has no complete base");
        };
        *chain = Chain::new(base.run, base.to);
        changes.iter().for_each(|it| chain.push(*it, catalog.size(it), catalog.size(it)));
        if catalog.losses.keys().any(|lost| lost.to.index > chain.tip.index) {
            tracing::error!(
                problems = catalog.problems().join("; "),
                "the backup has lost an object"
            );
            self.backup.health.lock().losses += 1;
        }
        let base = &catalog.bases[base];
        if base.key != self.bucket.key.as_ref().map(|key| key.id) {
            return Err("the key has changed");
        }
        if base.object.to.index >= self.tracker.hole.get() {
            chain.set_base(base.clone());
        }
        Ok(())
    }

    /// Whether this member may upload the state that it has applied so far.
    fn check_ledger(&self) -> Result<(), Error> {
        let lacks_key = self.bucket.key.is_none() && !Mutant::PlainWithoutKey.is_on();
        self.tracker.source.read(|store| {
            if lacks_key && ledger::is_encrypted(store, &self.backup.options.url) {
                return Err(Error::Key(
                    "the backup is encrypted, but this member has no --backup-key-file: restart it with the key, or \
                     use another --backup-url"
                        .to_owned(),
                ));
            }
            let has_same_id = ledger::id(store) == Some(self.id);
            has_same_id.then_some(()).ok_or_else(|| Error::Other("the backup ID has changed".to_owned()))
        })
    }

    /// Uploads until `ending`, and once more.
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

    async fn upload_until(&self, mut ending: watch::Receiver<bool>) -> Result<(), Error> {
        let Backup { host, options, journal, .. } = self.backup;
        while !*ending.borrow() {
            self.check_ledger()?;
            let started = host.uptime();
            self.backup.record(Activity::Changes, self.step(started).await);
            let due =
                self.uploaded_at.get().map(|at| at + options.interval).filter(|due| *due > started);
            let next = due.unwrap_or(started + options.interval).min(started + POLL_MAX);
            timeout(&**host, next.saturating_sub(host.uptime()), ending.changed()).await;
        }
        let cut = journal.cut();
        self.upload_changes(cut).await?;
        self.upload_marker(cut).await?;
        while self.is_base_in_progress.get() && self.chain.borrow().base.is_none() {
            host.sleep(POLL_MAX / 20).await;
        }
        Ok(())
    }

    async fn step(&self, started: Duration) -> Result<(), Error> {
        let Backup { options, journal, health, .. } = self.backup;
        let (cut, pause) =
            (journal.cut(), self.uploaded_at.get().map_or(Duration::MAX, |at| started - at));
        let is_idle = cut.at.index <= self.chain.borrow().tip.index;
        if !is_idle && (pause >= options.interval || journal.is_filling()) {
            self.upload_changes(cut).await?;
            self.uploaded_at.set(Some(started));
        }
        if let Some(reason) = self.broken.get() {
            // A bucket that is slower than the writes would otherwise never get a whole base.
            return if self.is_base_in_progress.get() {
                Ok(())
            } else {
                self.begin_run(reason).await
            };
        }
        let tip = self.chain.borrow().tip;
        if self.chain.borrow().base.is_some() || Mutant::ReportsWithoutBase.is_on() {
            health
                .lock()
                .set_restorable(tip.revision, (tip.index >= cut.at.index).then_some(started));
        }
        if is_idle && self.needs_marker.get() && pause >= options.interval + MARKER_AFTER {
            self.upload_marker(cut).await?;
        }
        let is_due = self.chain.borrow().is_base_due(self.tracker.age(), options);
        if is_due && !self.is_base_in_progress.get() && cut.at.index >= self.tracker.hole.get() {
            let (state, cut, metadata) = self.freeze().await?;
            self.upload_changes(cut).await?;
            if self.broken.get().is_none() {
                self.begin_base(state, cut, metadata);
            }
        }
        Ok(())
    }

    async fn upload_changes(&self, until: Cut) -> Result<(), Error> {
        let (journal, mut body) = (&self.backup.journal, self.body.take());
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
        self.body.set(body);
        Ok(())
    }

    async fn upload_marker(&self, Cut { at, head }: Cut) -> Result<(), Error> {
        let Chain { run, tip, links, .. } = *self.chain.borrow();
        if tip.matches(&at) && self.needs_marker.get() {
            let marker = Object { run, to: tip, kind: Kind::Marker };
            self.put(marker, &Metadata { links, head, ..Metadata::default() }, &[]).await?;
            self.needs_marker.set(false);
        }
        Ok(())
    }

    async fn put(&self, object: Object, metadata: &Metadata, body: &[u8]) -> Result<u64, Error> {
        self.check_ledger()?;
        let name = object.name();
        let bytes = self
            .bucket
            .put(&name, &self.bucket.seal(&name, metadata, body, Compression::Fast))
            .await?;
        self.backup.health.lock().uploaded_bytes += bytes;
        Ok(bytes)
    }

    async fn freeze(&self) -> Result<(FrozenStore, Cut, Metadata), Error> {
        let journal = self.backup.journal.clone();
        let freeze = move |store: &Store| {
            journal.end_batch(store);
            (store.freeze(), journal.cut(), Metadata::of(store))
        };
        self.tracker.source.between_batches(freeze).await
    }

    /// Starts again from the current state.
    async fn begin_run(&self, reason: &str) -> Result<(), Error> {
        self.tracker.source.barrier().await?;
        let Chain { run: last_run, tip: last, .. } = *self.chain.borrow();
        let start = self.backup.journal.start();
        let (state, cut, metadata) =
            match last_run == 0 && start.index.max(self.tracker.hole.get()) == Index::ZERO {
                // The very first writes of a new cluster can be restored one by one, too.
                true => (Store::new().freeze(), Cut { at: start, head: None }, Metadata::default()),
                false => self.freeze().await?,
            };
        let run = self.backup.host.now().0.max(last_run + 1);
        // Until the base is complete, this shows a restore that the older ones are not the newest
        // state.
        let marker = Object { run, to: cut.at, kind: Kind::Marker };
        self.put(marker, &Metadata { head: cut.head, ..Metadata::default() }, &[]).await?;
        if last_run != 0 {
            let (after, before) = (last.revision, cut.at.revision);
            tracing::warn!(
                reason,
                after,
                before,
                "the backup has a gap; continuing with a new base"
            );
            self.backup.health.lock().gaps += 1;
        }
        // The old chain is no longer audited.
        self.backup.health.lock().revision = 0;
        self.chain.replace(Chain::new(run, cut.at));
        self.broken.set(None);
        self.needs_marker.set(false);
        self.begin_base(state, cut, metadata);
        Ok(())
    }

    fn begin_base(&self, state: FrozenStore, cut: Cut, metadata: Metadata) {
        let Chain { run, tip, links, .. } = *self.chain.borrow();
        assert!(tip.matches(&cut.at), "a base is the state at the tip");
        let base = Object {
            run,
            to: tip,
            kind: Kind::Base { nonce: self.backup.host.random(), bytes: 0 },
        };
        let age_ms = Some(self.tracker.age().as_millis() as u64);
        self.frozen.set(Some((state, base, Metadata { links, age_ms, ..metadata })));
        self.is_base_in_progress.set(true);
        self.base_wanted.notify_one();
    }

    async fn upload_bases(&self) -> Result<(), Error> {
        loop {
            self.base_wanted.notified().await;
            let (state, base, metadata) =
                self.frozen.take().expect("a state comes with the notification");
            let outcome = base::upload(self.backup, &self.bucket, base, metadata, state).await;
            match self.backup.record(Activity::Base, outcome) {
                Some(base) if base.object.to.index >= self.tracker.hole.get() => {
                    let (revision, bytes) = (base.object.to.revision, base.stored_bytes());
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
                // Changes after it were lost meanwhile.
                Some(_) => {}
                None => self.backup.host.sleep(POLL_MAX).await,
            }
            self.backup.health.lock().base_bytes = None;
            self.is_base_in_progress.set(false);
        }
    }

    /// Deletes only after an audit has found the newest state restorable, and no other writer.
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
            if self.backup.record(Activity::Retention, outcome).is_some() {
                host.sleep(RETENTION_INTERVAL_MAX.min(options.retention / 8)).await;
            }
        }
    }
}

/// Records in the cluster what must be known before the first upload. Returns the backup ID.
async fn register(backup: &Backup, source: &impl Source) -> Result<u64, Error> {
    let url = &backup.options.url;
    if backup.options.key.is_some() && !source.read(|store| ledger::is_encrypted(store, url)) {
        source.commit(ledger::set_encrypted(url)).await?;
    }
    if backup.needs_new_id.load(Relaxed) || source.read(ledger::id).is_none() {
        source.commit(source.read(|store| ledger::set_id(store, backup.host.random()))).await?;
        backup.needs_new_id.store(false, Relaxed);
    }
    source
        .read(ledger::id)
        .ok_or_else(|| Error::Other("the cluster has refused a backup ID".to_owned()))
}
