//! `--restore-url`: a new cluster starts from a continuous backup, or from a snapshot file.
//!
//! The bucket may still be written, so only the member whose name sorts first decides which state
//! the flags mean. The others read that *choice* from a peer port, and all download it at the same
//! time. Nothing is written to the bucket. The cluster ID depends on the restored state, so members
//! that differ nevertheless refuse each other. For a snapshot file the choice is the digest of its
//! store, so the first member reads the file before the others do.

#![expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]

use std::cell::Cell;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use synod_backup::host::OBJECT_AT_URL;
use synod_backup::{
    Bucket, Client, Error, Progress, Restore, RestorePoint, Restored, System, Target,
};
use synod_engine::joining::question::{QUESTION_STEP_MAX, REPORT, fetch};
use synod_engine::joining::survey::Survey;
use synod_kv::Store;
use synod_net::PeerSecurity;
use synod_node::start::RestoredState;
use tokio::sync::oneshot;

use super::from_snapshot;
use crate::config::{RestoreOptions, Settings};
use crate::error::{DataDirError, MemberError};
use crate::identity_file::Membership;
use crate::layout::{LayoutLock, Paths};
use crate::node::cluster_page::{RESTORE_FILE, RESTORE_PAGE};
use crate::restore;

/// Stands for the cluster's directory in the published choice of a snapshot file.
const SNAPSHOT_WIRE_TEXT: &str = "snapshot";

/// The state that all members restore.
pub(super) enum Choice {
    /// A point of a continuous backup. `cluster` is the name of its directory at the URL.
    Backup { cluster: String, point: RestorePoint },
    /// The snapshot file whose store has this digest.
    Snapshot { digest: u64 },
    /// The store that this member has read from a snapshot file, in order to choose it.
    OwnSnapshot(Box<Store>),
}

impl Choice {
    /// Formats the choice for peers. The text begins with the digest of the flags, so that a peer
    /// with other flags ignores it.
    fn text(&self, options: &RestoreOptions) -> String {
        let state = match self {
            Choice::Backup { cluster, point } => format!("{cluster} {point}"),
            Choice::Snapshot { digest } => format!("{SNAPSHOT_WIRE_TEXT} {digest}"),
            Choice::OwnSnapshot(store) => format!("{SNAPSHOT_WIRE_TEXT} {}", store.digest()),
        };
        format!("{:x} {state}\n", options.digest)
    }

    fn parse(text: &str, options: &RestoreOptions) -> Option<Choice> {
        let (cluster, point) =
            text.trim().strip_prefix(&format!("{:x} ", options.digest))?.split_once(' ')?;
        if cluster == SNAPSHOT_WIRE_TEXT {
            return Some(Choice::Snapshot { digest: point.parse().ok()? });
        }
        Some(Choice::Backup { cluster: cluster.to_owned(), point: RestorePoint::parse(point)? })
    }
}

fn options(settings: &Settings) -> &RestoreOptions {
    settings.restore.as_ref().expect("only --restore-url leads to a restore")
}

/// Returns the state to restore, unless another founder has yet to publish it.
pub(super) async fn find(
    settings: &Settings,
    state: RestoredState,
    founders: &Survey,
    security: &PeerSecurity,
) -> Result<Option<Choice>, MemberError> {
    let options = options(settings);
    match peers_choice(founders, options, security).await {
        None if state == RestoredState::OwnChoice => choose(settings).await.map(Some),
        published => Ok(published),
    }
}

/// Publishes the choice, and creates the data directory from it.
///
/// # Errors
/// If the backup does not have the state, or the bucket or the disk fails.
pub(super) async fn restore(
    settings: &Settings,
    choice: Choice,
    published: &OnceLock<String>,
    lock: &LayoutLock,
) -> Result<(), MemberError> {
    let options = options(settings);
    let text = published.get_or_init(|| choice.text(options));
    let (store, time) = match choice {
        Choice::Backup { cluster, point } => {
            let Restored { store, time, warnings } = download(settings, cluster, point).await?;
            for warning in &warnings {
                tracing::warn!("{warning}");
            }
            (store, Some(tracing::field::display(time)))
        }
        Choice::Snapshot { digest } => (read_snapshot(settings, Some(digest)).await?, None),
        Choice::OwnSnapshot(store) => (*store, None),
    };
    let revision = store.revision();
    let membership = Membership::find(settings)?;
    restore::lay_out(settings, lock, membership, |_| Ok(store), options.revisions)?;
    // The running member keeps serving the choice, for peers that restart before their download is
    // complete.
    let path = Paths::of(&settings.data_dir).state.join(RESTORE_FILE);
    let written = std::fs::write(&path, text).and_then(|()| std::fs::File::open(&path)?.sync_all());
    written.map_err(|source| DataDirError::Io { path, action: "writing", source })?;
    tracing::info!(revision, time, "restored the backup");
    Ok(())
}

/// Returns the choice that a peer with the same flags has published, if there is one.
async fn peers_choice(
    survey: &Survey,
    options: &RestoreOptions,
    security: &PeerSecurity,
) -> Option<Choice> {
    let asked = survey.0.iter().map(|(at, _)| fetch(at, RESTORE_PAGE, security, QUESTION_STEP_MAX));
    let outcomes = futures_util::future::join_all(asked).await;
    outcomes.into_iter().find_map(|outcome| Choice::parse(&outcome.answer().ok()??, options))
}

/// Reads the bucket to decide which state the flags mean.
async fn choose(settings: &Settings) -> Result<Choice, MemberError> {
    let options = options(settings);
    // A WebDAV directory can be downloaded too, so a backup takes precedence. A plain web server
    // refuses the listing, or answers it with something else.
    let is_snapshot = async |client: &Client| match Bucket::all(client, None, "").await {
        Ok(_) => Ok(false),
        Err(unreachable @ (Error::Unreachable(_) | Error::Unavailable(_))) => Err(unreachable),
        Err(no_backup) => match client.size(OBJECT_AT_URL).await {
            Ok(1..) => Ok(true),
            Ok(0) | Err(Error::Missing(_)) => {
                Err(Error::Other(format!("no snapshot file, and {no_backup}")))
            }
            Err(error) => Err(Error::Other(format!("{no_backup}; as a snapshot file: {error}"))),
        },
    };
    if with_client(options, is_snapshot).await? {
        return Ok(Choice::OwnSnapshot(Box::new(read_snapshot(settings, None).await?)));
    }
    let target = options.target;
    let branch = options.branch.clone();
    let work = async move |bucket: &Bucket, progress: Progress<'_>| {
        let point =
            Restore { bucket, target, branch: branch.as_deref(), progress }.choose().await?;
        Ok(Choice::Backup { cluster: bucket.cluster.clone(), point })
    };
    with_bucket(options, options.cluster.clone(), work).await
}

/// Reads the snapshot file. Its store must have the `digest` that a peer has published.
async fn read_snapshot(settings: &Settings, digest: Option<u64>) -> Result<Store, MemberError> {
    let options = options(settings).clone();
    let data_dir = settings.data_dir.clone();
    tracing::info!(url = %options.location, "restoring the snapshot file");
    with_client(&options.clone(), async move |client: &Client| {
        from_snapshot::read(client, &options, &data_dir, digest).await
    })
    .await
}

async fn download(
    settings: &Settings,
    cluster: String,
    point: RestorePoint,
) -> Result<Restored, MemberError> {
    let options = options(settings);
    let revision = point.revision;
    tracing::info!(url = %options.location, cluster, revision, "restoring the backup");
    let scratch = settings.data_dir.clone();
    let target = Target::Point(point);
    let work = async move |bucket: &Bucket, progress: Progress<'_>| {
        Restore { bucket, target, branch: None, progress }.run(&scratch).await
    };
    with_bucket(options, cluster, work).await
}

/// As [`with_client`], for work on the backup of one cluster.
async fn with_bucket<T: Send + 'static>(
    options: &RestoreOptions,
    cluster: String,
    work: impl AsyncFnOnce(&Bucket, Progress<'_>) -> Result<T, Error> + Send + 'static,
) -> Result<T, MemberError> {
    let key = options.key.clone();
    let read = async move |client: &Client| {
        let bucket =
            Bucket::only(Bucket::all(client, key.as_ref(), &cluster).await?, "--restore-cluster")?;
        let logged_at = Cell::new(Instant::now());
        let progress = |stage, done, total| {
            if logged_at.get().elapsed() >= REPORT {
                logged_at.set(Instant::now());
                tracing::info!(stage, done, total, "restoring the backup");
            }
        };
        work(&bucket, &progress).await
    };
    with_client(options, read).await
}

/// Opens the URL and runs `work` on another thread, so that the peer port and signals are served
/// meanwhile. Dropping the future cancels the work.
async fn with_client<T: Send + 'static>(
    options: &RestoreOptions,
    work: impl AsyncFnOnce(&Client) -> Result<T, Error> + Send + 'static,
) -> Result<T, MemberError> {
    let location = options.location.clone();
    let (mut sender, outcome) = oneshot::channel();
    let read = async move || {
        let client = Client::new(location.open()?, Arc::new(System));
        let client =
            client.on_retry(|error| tracing::warn!(%error, "cannot read the backup; retrying"));
        work(&client).await
    };
    let failed = |error: Error| {
        // The error names flags of `synod backup restore`. The member's flags begin with
        // `--restore-`.
        let rename =
            |text: String, flag| text.replace(&format!(" --{flag}"), &format!(" --restore-{flag}"));
        let text = ["revision", "branch", "key-file"].into_iter().fold(error.to_string(), rename);
        MemberError::Founding(format!("--restore-url={}: {text}", options.location))
    };
    let until_cancelled = async move || {
        tokio::select! {
            result = read() => drop(sender.send(result)),
            () = sender.closed() => {}
        }
    };
    System::start("restore", until_cancelled).map_err(failed)?;
    outcome.await.unwrap_or(Err(Error::Panicked)).map_err(failed)
}
