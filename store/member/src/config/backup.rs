//! The flags of the continuous backup.

use std::time::Duration;

use synod_backup::{Key, Options};
use synod_front::values::ConfigError;

use super::values::Values;
use crate::protocol::{Chosen, Job, Served, ServedProtocol};

/// Reads the flags; `None` without `--backup-url`.
pub(super) fn read(
    values: &Values,
    protocol: &ServedProtocol,
    flags: &Chosen,
) -> Result<Option<Options>, ConfigError> {
    let url = values.get("backup-url");
    if url.is_empty() {
        let is_given = |flag: &&str| values.is_set(flag) && !values.get(flag).is_empty();
        return match ["backup-retention", "backup-key-file"].into_iter().find(is_given) {
            Some(flag) => Err(ConfigError::new(format!("--{flag} needs --backup-url"))),
            None => Ok(None),
        };
    }
    if let Some(why) = protocol.run(BackupObstacle(flags)) {
        return Err(ConfigError::new(format!(
            "--backup-url does not work with --protocol={}: {why}; use `synod snapshot save`",
            protocol.row.name
        )));
    }
    let location = url.parse().map_err(|why| ConfigError::new(format!("--backup-url: {why}")))?;
    let key = values.path("backup-key-file").map(|path| {
        Key::read(&path)
            .map_err(|why| ConfigError::new(format!("--backup-key-file={}: {why}", path.display())))
    });
    Ok(Some(Options { location, retention: retention(values)?, key: key.transpose()? }))
}

fn retention(values: &Values) -> Result<Duration, ConfigError> {
    let period = match values.get("backup-retention").strip_suffix('d').map(str::parse::<u32>) {
        Some(Ok(days)) => Duration::from_secs(24 * 3600) * days,
        _ => values.duration("backup-retention")?,
    };
    Ok(if period.is_zero() { Duration::MAX } else { period })
}

/// Why a protocol has no single, final history to upload.
struct BackupObstacle<'a>(&'a Chosen);

impl Job for BackupObstacle<'_> {
    type Output = Option<&'static str>;

    fn run<P: Served>(self) -> Self::Output {
        if P::COORDINATOR == synod_core::Coordinator::Anyone {
            return Some("its members do not agree on one final order of writes");
        }
        let is_async = self.0.has("replication") && self.0.text("replication") == "async";
        is_async.then_some("with --replication=async a failover can roll back writes")
    }
}
