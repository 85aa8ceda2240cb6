//! The flags of the continuous backup, and of a start from one.

use std::path::Path;
use std::time::Duration;

use synod_backup::host::Host;
use synod_backup::{Key, Location, Options, System, Target, Timestamp};
use synod_front::flag_values::{self, ConfigError};

use super::values::Values;
use crate::layout::{has_member, is_vacant};
use crate::protocol::{Chosen, ServedProtocol};
use crate::revisions::Revisions;

/// The longest `--backup-interval`.
const INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// The shortest `--backup-interval`.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The flags that decide which state is restored.
const SELECTORS: [&str; 5] = [
    "restore-revision",
    "restore-time",
    "restore-cluster",
    "restore-branch",
    "restore-bump-revision",
];

/// The `--backup-...` flags.
#[derive(Clone, Debug)]
pub struct BackupOptions {
    pub(crate) location: Location,
    pub(crate) options: Options,
}

/// The `--restore-...` flags.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    pub(crate) location: Location,
    pub(crate) key: Option<Key>,
    pub(crate) target: Target,
    /// A part of the name of the cluster's directory at the URL; empty matches all clusters.
    pub(crate) cluster: String,
    pub(crate) branch: Option<String>,
    /// A flag that is set, and that has no meaning for a snapshot file.
    pub(crate) backup_only_flag: Option<&'static str>,
    pub(crate) revisions: Revisions,
    /// A hash of the `SELECTORS`, which all members must share. It is never zero, so that mixing it
    /// into a cluster ID always distinguishes a restore from a start without one.
    pub(crate) digest: u64,
}

/// Reads the `--backup-...` flags; `None` without `--backup-url`. A member with data starts despite
/// invalid flags, and reports a failing backup: it gets the error as `Ok(Some(Err(_)))`.
pub(super) fn read(
    values: &Values,
    data_dir: &Path,
    protocol: &ServedProtocol,
    flags: &Chosen,
) -> Result<Option<Result<BackupOptions, ConfigError>>, ConfigError> {
    match read_backup(values, protocol, flags) {
        Err(wrong) if !has_member(data_dir) => Err(wrong),
        outcome => Ok(outcome.transpose()),
    }
}

fn read_backup(
    values: &Values,
    protocol: &ServedProtocol,
    flags: &Chosen,
) -> Result<Option<BackupOptions>, ConfigError> {
    // --backup-key-file needs no --backup-url if it is the key for --restore-url.
    let key_file = values.get("restore-url").is_empty().then_some("backup-key-file");
    let dependents = ["backup-interval", "backup-retention"].into_iter().chain(key_file);
    let Some(location) = location(values, "backup-url", dependents)? else { return Ok(None) };
    if let Some(why) = backup_obstacle(protocol, flags) {
        return Err(ConfigError::new(format!(
            "--backup-url does not work with --protocol={}: {why}; use `synod snapshot save`",
            protocol.row.name
        )));
    }
    let interval = parsed(values, "backup-interval", |text| {
        let interval =
            age(text).ok().filter(|interval| (INTERVAL_MIN..=INTERVAL_MAX).contains(interval));
        interval.ok_or_else(|| "expected a duration from 100ms to 1h, such as 1s".to_owned())
    })?;
    let retention = parsed(values, "backup-retention", age)?;
    // A retention of zero keeps everything.
    let retention = if retention.is_zero() { Duration::MAX } else { retention };
    if values.is_set("backup-key-file") && values.get("backup-key-file").is_empty() {
        return Err(ConfigError::new(
            "--backup-key-file is empty, so the backup would not be encrypted: name a file, or \
             remove the flag",
        ));
    }
    let options = Options {
        url: location.to_string(),
        interval,
        retention,
        key: key(values, "backup-key-file")?,
    };
    Ok(Some(BackupOptions { location, options }))
}

/// Reads the `--restore-...` flags. Returns `None` without `--restore-url`, and for a member that
/// has data or joins a cluster.
pub(super) fn read_restore(
    values: &Values,
    data_dir: &Path,
    remarks: &mut Vec<String>,
) -> Result<Option<RestoreOptions>, ConfigError> {
    // The remains of an interrupted restore do not count as data.
    let has_data = has_member(data_dir) && !is_vacant(data_dir);
    if has_data || values.get("initial-cluster-state") == "existing" {
        if !values.get("restore-url").is_empty() {
            remarks.push(String::from(
                "ignoring --restore-url: it needs an empty data directory and \
                 --initial-cluster-state=new",
            ));
        }
        return Ok(None);
    }
    let dependents = SELECTORS.into_iter().chain(["restore-key-file"]);
    let forces = values.boolean("force-new-cluster")?;
    let needs_url = |flag: &&str| !(forces && *flag == "restore-bump-revision");
    let Some(location) = location(values, "restore-url", dependents.clone().filter(needs_url))?
    else {
        return Ok(None);
    };
    let [revision, at, cluster, branch, _] = SELECTORS.map(|flag| values.get(flag).trim());
    let target = match (revision, at) {
        ("", "") => Target::Newest,
        (_, "") => {
            Target::Revision(values.integer("restore-revision", 1, i64::MAX)?.unsigned_abs())
        }
        ("", _) => Target::Time(parsed(values, "restore-time", time)?),
        _ => {
            return Err(ConfigError::new(
                "use either --restore-revision or --restore-time".to_owned(),
            ));
        }
    };
    let key = match values.get("restore-key-file") {
        "" => key(values, "backup-key-file")?,
        "none" => None,
        _ => key(values, "restore-key-file")?,
    };
    let backup_only_flag = dependents
        .filter(|flag| *flag != "restore-bump-revision")
        .find(|flag| !values.get(flag).is_empty());
    Ok(Some(RestoreOptions {
        location,
        key,
        target,
        cluster: cluster.to_owned(),
        branch: (!branch.is_empty()).then(|| branch.to_owned()),
        backup_only_flag,
        revisions: read_revisions(values)?,
        digest: 1 + u64::from(crc32c::crc32c(
            SELECTORS.map(|flag| values.get(flag).trim()).join("\n").as_bytes(),
        )),
    }))
}

/// Reads `--restore-bump-revision`.
pub(super) fn read_revisions(values: &Values) -> Result<Revisions, ConfigError> {
    if values.get("restore-bump-revision").is_empty() {
        return Ok(Revisions::Skip);
    }
    Ok(Revisions::Bump(values.integer("restore-bump-revision", 0, i64::MAX)?.unsigned_abs()))
}

/// A digest of `--restore-url` and the flags that select a state, also for a member that ignores
/// them.
pub(super) fn restore_digest(values: &Values) -> u32 {
    let flags = ["restore-url"].into_iter().chain(SELECTORS);
    crc32c::crc32c(Vec::from_iter(flags.map(|flag| values.get(flag).trim())).join("\n").as_bytes())
}

/// Reads the URL in `flag`. If it is empty, refuses the `dependents`, which would have no effect.
fn location(
    values: &Values,
    flag: &str,
    mut dependents: impl Iterator<Item = &'static str>,
) -> Result<Option<Location>, ConfigError> {
    if values.get(flag).is_empty() {
        return match dependents.find(|name| values.is_set(name) && !values.get(name).is_empty()) {
            Some(dependent) => Err(ConfigError::new(format!("--{dependent} needs --{flag}"))),
            None => Ok(None),
        };
    }
    // The message omits the URL, which may hold a password.
    let wrong = |why: String| ConfigError::new(format!("--{flag}: {why}"));
    let location: Location = values.get(flag).parse().map_err(wrong)?;
    location.open().map_err(|why| wrong(why.to_string()))?;
    Ok(Some(location))
}

fn parsed<T>(
    values: &Values,
    flag: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<T, ConfigError> {
    parse(values.get(flag))
        .map_err(|why| ConfigError::new(format!("--{flag}={}: {why}", values.get(flag))))
}

fn key(values: &Values, flag: &str) -> Result<Option<Key>, ConfigError> {
    values.path(flag).map(|path| parsed(values, flag, |_| Key::read(&path))).transpose()
}

/// Parses a duration such as `1d12h`, which may have spaces.
///
/// # Errors
/// What was expected.
pub fn age(text: &str) -> Result<Duration, String> {
    let text: String = text.split_whitespace().collect();
    flag_values::duration("", &text)
        .map_err(|_| "expected a duration such as 90s, 10m, 1h30m or 7d".to_owned())
}

/// Parses a time, or an age such as `10m ago`.
///
/// # Errors
/// What was expected.
pub fn time(text: &str) -> Result<Timestamp, String> {
    let Some(ago) = text.trim().strip_suffix("ago") else { return text.parse() };
    Ok(System
        .now()
        .minus(age(ago).map_err(|_| "expected an age such as 90s ago, 1h30m ago or 2d ago")?))
}

/// Why a protocol has no single, final history to upload; `None` if it can be backed up.
fn backup_obstacle(protocol: &ServedProtocol, flags: &Chosen) -> Option<&'static str> {
    if protocol.row.coordinator == synod_core::Coordinator::Anyone {
        return Some("its members do not agree on one final order of writes");
    }
    let is_async = flags.has("replication") && flags.text("replication") == "async";
    is_async.then_some("with --replication=async a failover can roll back writes")
}
