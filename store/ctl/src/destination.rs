//! Where `migrate` puts the contents: a snapshot, the data directory of a new member, or both.

#![expect(clippy::disallowed_methods, reason = "commands serve no clients")]

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use anyhow::{Context, Result, bail, ensure};
use synod_api::etcdserverpb as pb;
use synod_core::Machine;
use synod_etcd_files::image::{Image, rename_durably};
use synod_kv::Store;
use synod_member::config::{Invocation, Settings};
use synod_member::{migration, restore};

use super::address::Endpoint;
use super::command_line;
use super::split::{self, FewerMembers};
use super::usage::Usage;
use crate::member_flags;

/// The outputs of a migration. At least one of `file` and `member` is set.
pub(super) struct Destination {
    /// The snapshot file to write (`--into`).
    file: Option<PathBuf>,
    /// The settings of the new member whose data directory is prepared.
    member: Option<Settings>,
    /// That member's flags as typed, for the `synod serve` command that is printed at the end.
    flags: Vec<String>,
    fewer_members: FewerMembers,
    /// The files and directories that [`Destination::fill`] has created; `None` after
    /// [`Destination::abandon`].
    created: Mutex<Option<Vec<PathBuf>>>,
}

impl Destination {
    /// Checks everything that can be checked before the work begins; `None` if the flags ask for
    /// help.
    pub(super) fn new(
        file: Option<&Path>,
        flags: &[String],
        fewer_members: FewerMembers,
    ) -> Result<Option<Destination>> {
        let member = if flags.is_empty() {
            None
        } else {
            match member_flags::read(flags)? {
                Invocation::Check(_) => {
                    return Err(Usage(
                        "--check is a flag of `synod serve`; use --dry-run".to_owned(),
                    )
                    .into());
                }
                Invocation::Run(values) => {
                    split::check_flags(&values)?;
                    Some(Settings::from_values(&values, member_flags::DIRECTORY_SUFFIX)?)
                }
                Invocation::Help | Invocation::Version => return Ok(None),
            }
        };
        // A temporary file proves that a directory is writable, before the source's writes are
        // stopped.
        if let Some(settings) = &member {
            restore::check(settings)?;
            scratch_in(settings.data_dir.ancestors().find(|path| path.exists()))?;
        }
        if let Some(file) = file {
            ensure!(
                !file.is_dir(),
                "--into {}: this is a directory; give the name of a file",
                file.display()
            );
            synod_output::check(file, synod_output::Kind::Snapshot, &[])
                .with_context(|| format!("--into {}", file.display()))?;
            scratch_in(file.parent())?;
        }
        if member.is_none() && file.is_none() {
            let why = "no destination: give --into FILE for a snapshot, or the flags of the new member after --";
            return Err(Usage(why.to_owned()).into());
        }
        Ok(Some(Destination {
            file: file.map(Path::to_owned),
            member,
            flags: flags.to_owned(),
            fewer_members,
            created: Mutex::new(Some(Vec::new())),
        }))
    }

    /// Fails if the new member could not start. Fails or warns if its member list could split the
    /// source into several clusters.
    pub(super) async fn check_member(&self, source: &[pb::Member]) -> Result<()> {
        let Some(settings) = &self.member else { return Ok(()) };
        split::check_members(source, &settings.founding.cluster, self.fewer_members)?;
        let urls =
            source.iter().flat_map(|member| member.client_urls.iter().chain(&member.peer_urls));
        let ports: Vec<u16> = urls.filter_map(|url| Endpoint::parse(url).ok()?.port()).collect();
        // The error's text has its causes already.
        match synod_member::check(settings, &ports).await {
            Ok(_) => Ok(()),
            Err(wrong) => bail!("the new member could not start, so nothing was changed: {wrong}"),
        }
    }

    /// Creates a temporary file on the destination's disk. It is inside the data directory if that
    /// exists, because a service's user may have no write access to the parent.
    pub(super) fn scratch(&self) -> Result<File> {
        scratch_in(match &self.member {
            Some(settings) => settings.data_dir.ancestors().find(|path| path.exists()),
            None => self.file.as_deref().and_then(Path::parent),
        })
    }

    /// Writes the store to each output, and records the new paths so that they can be removed
    /// again. The snapshot has a temporary name until [`Destination::commit`]. `stopped_at` is when
    /// the writes of a running source were stopped.
    pub(super) fn fill(&self, store: Store, stopped_at: Option<SystemTime>) -> Result<()> {
        // The lock is held throughout, so that `abandon` waits and then sees every new path.
        let mut created = self.created();
        let created = created.as_mut().context("the migration was interrupted")?;
        if let Some(file) = &self.file {
            let staged = staging_path(file);
            // The 0 is the term. A restored cluster begins a new log, so any term will do.
            let saved = Image::of(store.freeze(), 0).save(&staged);
            saved.with_context(|| format!("cannot write {}", file.display()))?;
            created.push(staged);
        }
        let Some(settings) = &self.member else { return Ok(()) };
        let directories = std::iter::once(&settings.data_dir).chain(&settings.wal_dir);
        let before: Vec<_> = directories.map(|directory| (directory, entries(directory))).collect();
        let revision = store.revision();
        // No write is missing, so clients can continue where they were.
        let founded = restore::found(settings, store, restore::Revisions::KEEP);
        // Record new entries after a failure too. Entries that existed before are not ours to
        // remove.
        for (directory, before) in before {
            let after = entries(directory).unwrap_or_default();
            match before {
                Some(before) => {
                    created.extend(after.into_iter().filter(|path| !before.contains(path)))
                }
                None => created.push(directory.clone()),
            }
        }
        founded?;
        let Some(stopped_at) = stopped_at else { return Ok(()) };
        migration::mark(&settings.data_dir, stopped_at, revision)
            .with_context(|| format!("cannot write in {}", settings.data_dir.display()))
    }

    /// Gives the snapshot its final name, replacing any earlier file. This is the last step of a
    /// migration, so that a failure of another step leaves the earlier file intact.
    pub(super) fn commit(&self) -> Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        rename_durably(&staging_path(file), file)
            .with_context(|| format!("cannot write {}", file.display()))
    }

    /// Removes what [`Destination::fill`] wrote. A data directory that existed before keeps its
    /// owner and mode.
    pub(super) fn clear(&self) {
        remove(self.created().as_mut().map(std::mem::take));
    }

    /// As [`Destination::clear`], but final: it waits for a `fill` on another thread, and makes any
    /// later `fill` fail.
    pub(super) fn abandon(&self) {
        remove(self.created().take());
    }

    fn created(&self) -> MutexGuard<'_, Option<Vec<PathBuf>>> {
        self.created.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the command that the user should run after the migration.
    pub(super) fn next_step(&self) -> String {
        if self.member.is_some() {
            return command_line::serve(&self.flags);
        }
        let Some(file) = &self.file else { return String::new() };
        let file = command_line::quote(&file.to_string_lossy());
        format!(
            "synod snapshot restore {file} --bump-revision 0 FLAGS, for each member of the new cluster (for an etcd cluster, use etcd's own `etcdutl snapshot restore`)"
        )
    }
}

/// Returns the path at which the snapshot for `file` is kept until the migration has succeeded.
fn staging_path(file: &Path) -> PathBuf {
    let mut path = file.as_os_str().to_owned();
    path.push(".part");
    PathBuf::from(path)
}

/// Creates a private temporary file in `directory`, or else in the working directory. The file is
/// unlinked at once, so a later crash cannot leave it behind.
fn scratch_in(directory: Option<&Path>) -> Result<File> {
    let directory = directory.filter(|path| !path.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let path = directory.join(format!(".synod-migrate-{}", std::process::id()));
    let created = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path);
    let unlinked = created.and_then(|file| fs::remove_file(&path).map(|()| file));
    unlinked.with_context(|| format!("cannot write in the directory {}", directory.display()))
}

/// The entries of a directory; `None` if it does not exist or cannot be read.
fn entries(directory: &Path) -> Option<Vec<PathBuf>> {
    Some(fs::read_dir(directory).ok()?.flatten().map(|entry| entry.path()).collect())
}

fn remove(paths: Option<Vec<PathBuf>>) {
    for path in paths.into_iter().flatten() {
        let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A retry or a failure leaves an earlier file as it was, and a success replaces it.
    #[test]
    fn only_a_success_replaces_an_earlier_file() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("saved.db");
        let earlier = [0; 512 + 32];
        fs::write(&file, earlier).expect("a file");
        let migrate = |finish: fn(&Destination)| {
            let destination = Destination::new(Some(file.as_path()), &[], FewerMembers::Refused)
                .expect("a writable directory")
                .expect("a destination");
            destination.fill(Store::new(), None).expect("a snapshot");
            finish(&destination);
            assert_eq!(entries(directory.path()), Some(vec![file.clone()]));
            fs::read(&file).expect("the file")
        };
        assert_eq!(migrate(Destination::clear), earlier);
        assert_eq!(migrate(Destination::abandon), earlier);
        assert_ne!(migrate(|destination| destination.commit().expect("a rename")), earlier);
    }
}
