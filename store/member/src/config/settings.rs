//! The settings of a member, each validated alone and together.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_front::flag_values::ConfigError;

use super::backup;
use super::directories;
use super::founding::Founding;
use super::logs::Logging;
use super::ports::Ports;
use super::root_password::RootPassword;
use super::serving::{Observability, Serving};
use super::tls::{self, Tls};
use super::upkeep::Upkeep;
use super::values::Values;
use super::witness::WitnessOptions;
use crate::layout::has_member;
use crate::protocol::{self, Chosen, ServedProtocol};
use crate::revisions::Revisions;

/// The settings of one member.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The member's name.
    pub name: String,
    /// The data directory.
    pub data_dir: PathBuf,
    /// Without `--data-dir`, the default directory under the program's other name.
    pub other_default_dir: Option<PathBuf>,
    /// The directories that may hold the member's record outside its volume, the best one first.
    pub record_places: Vec<PathBuf>,
    /// The directory of the log; `None`: `member/wal` in the data directory.
    pub wal_dir: Option<PathBuf>,
    /// The `--initial-...` flags; irrelevant if the data directory belongs to a member already.
    pub founding: Founding,
    /// Whether the member starts a cluster of its own with its data.
    pub force_new_cluster: bool,
    /// Whether a forced start keeps its revision and its history, for a drill.
    pub force_keeps_revisions: bool,
    /// Whether a member that lost its data replaces itself.
    pub auto_replace: bool,
    /// Whether learners that have caught up are promoted.
    pub auto_promote: bool,
    /// Whether new members are admitted, and `synod scale` is obeyed.
    pub auto_scale: bool,
    /// Whether the member stops without transferring leadership or finishing requests. Only the
    /// demo sets this.
    pub stops_abruptly: bool,
    /// The continuous backup, if any; for a member with data, possibly why its flags are invalid.
    pub backup: Option<Result<backup::BackupOptions, ConfigError>>,
    /// The backup that a member without data starts from.
    pub restore: Option<backup::RestoreOptions>,
    /// Identifies the `--restore-...` flags, so that a later start can tell whether they are new.
    pub restore_digest: u32,
    /// The witness of a cluster of two members.
    pub witness: WitnessOptions,
    /// The replication protocol.
    pub protocol: &'static ServedProtocol,
    /// The values of the protocol's own flags.
    pub protocol_flags: Chosen,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// When snapshots are taken.
    pub snapshots: SnapshotSpacing,
    /// The URLs that the member listens on and advertises.
    pub ports: Ports,
    /// TLS with clients and members.
    pub tls: Tls,
    /// The limits and access rules for clients.
    pub serving: Serving,
    /// The password with which the member enables authentication before it serves clients.
    pub root_password: Option<RootPassword>,
    /// The quota, compaction, and checks for damage.
    pub upkeep: Upkeep,
    /// Metrics, traces and remarks on slowness.
    pub observing: Observability,
    /// The level, format and outputs of log messages.
    pub logging: Logging,
    /// Remarks about the flags, for the log.
    pub remarks: Vec<String>,
    /// The name of the planted bug to run with, or empty.
    #[cfg(feature = "mutants")]
    pub mutant: String,
}

/// Heartbeats and elections.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The leader's heartbeat interval.
    pub heartbeat: Duration,
    /// The election timeout.
    pub election_timeout: Duration,
    /// Whether the operator has set `--election-timeout`. If not, the failure detector may suspect
    /// the leader sooner.
    pub is_election_timeout_set: bool,
}

/// When the state is saved, and the log restarted.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotSpacing {
    /// The least number of commands between snapshots.
    pub commands: u64,
    /// The least number of bytes of commands between snapshots; `None` for the protocol's default.
    pub bytes: Option<u64>,
}

/// The longest `--election-timeout`, as in etcd.
const ELECTION_MS_MAX: i64 = 50_000;

impl Settings {
    /// Validates the values. Without `--data-dir`, the data directory is `NAME.suffix`.
    ///
    /// # Errors
    /// One sentence for the first error.
    pub fn from_values(values: &Values, suffix: &str) -> Result<Settings, ConfigError> {
        let name = values.get("name").to_owned();
        if name.is_empty() || name.contains([',', '=']) || name.chars().any(char::is_control) {
            return Err(ConfigError::new(format!(
                "--name='{name}': expected a non-empty name without commas, equals signs and \
                 control characters"
            )));
        }
        let ports = Ports::read(values)?;
        let mut remarks = tls::remarks(values, &ports.clients, &ports.peers);
        let data_dir = directories::data_dir(values, suffix);
        // A member with data ignores the `--initial-...` flags, so errors in them must not stop it.
        let founding = if has_member(&data_dir) {
            Founding::read_beside_data(values, &name)
        } else {
            Founding::read(values, &name)?
        };
        let restore = backup::read_restore(values, &data_dir, &mut remarks)?;
        let tls = Tls::read(values, &data_dir, &ports)?;
        let timing = Timing::read(values)?;
        let (protocol, protocol_flags) = protocol(values)?;
        let contract = crate::contract::of(protocol, &protocol_flags);
        Ok(Settings {
            root_password: RootPassword::read(values, &contract)?,
            snapshots: SnapshotSpacing::read(values)?,
            upkeep: Upkeep::read(values)?,
            serving: Serving::read(values, timing.election_timeout)?,
            observing: Observability::read(values)?,
            logging: Logging::read(values)?,
            force_new_cluster: values.boolean("force-new-cluster")?,
            auto_replace: values.boolean("auto-replace")?,
            auto_promote: values.boolean("auto-promote")?,
            auto_scale: values.boolean("auto-scale")?,
            backup: backup::read(values, &data_dir, protocol, &protocol_flags)?,
            restore,
            restore_digest: backup::restore_digest(values),
            force_keeps_revisions: backup::read_revisions(values)
                .is_ok_and(|read| read == Revisions::KEEP),
            other_default_dir: values.path("data-dir").is_none().then(|| {
                format!("{name}.{}", if suffix == "etcd" { "synod" } else { "etcd" }).into()
            }),
            record_places: record_places(values, &data_dir),
            witness: WitnessOptions::read(values, protocol, &mut remarks)?,
            stops_abruptly: false,
            wal_dir: directories::wal_dir(values),
            #[cfg(feature = "mutants")]
            mutant: values.get("mutant").to_owned(),
            name,
            data_dir,
            founding,
            protocol,
            protocol_flags,
            timing,
            ports,
            tls,
            remarks,
        })
    }
}

/// The writable directories that a member is likely to have outside its volume.
fn record_places(values: &Values, data_dir: &Path) -> Vec<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    // systemd lists all state directories of the unit, usually also the one with the data.
    let of_unit = variable("STATE_DIRECTORY").unwrap_or_default();
    let mut places = Vec::from_iter(std::env::split_paths(&of_unit));
    places.retain(|place| place.is_absolute() && !data_dir.starts_with(place));
    // kubeadm mounts this directory writable, and `kubeadm reset` empties it.
    let peer_key = values.path("peer-key-file").and_then(|file| std::path::absolute(file).ok());
    places.extend(peer_key.as_deref().and_then(Path::parent).map(PathBuf::from));
    let in_home = || Some(PathBuf::from(variable("HOME")?).join(".local/state"));
    let of_user = variable("XDG_STATE_HOME").map(PathBuf::from).or_else(in_home);
    places.extend(of_user.map(|directory| directory.join("synod")));
    places
}

impl Timing {
    fn read(values: &Values) -> Result<Timing, ConfigError> {
        let heartbeat =
            values.time_in(Duration::from_millis(1), "heartbeat-interval", ELECTION_MS_MAX)?;
        let election =
            values.time_in(Duration::from_millis(1), "election-timeout", ELECTION_MS_MAX)?;
        if election < 5 * heartbeat {
            return Err(ConfigError::new(format!(
                "--election-timeout[{election}ms] should be at least as 5 times as \
                 --heartbeat-interval[{heartbeat}ms]"
            )));
        }
        let span = |ms: i64| Duration::from_millis(ms.unsigned_abs());
        Ok(Timing {
            heartbeat: span(heartbeat),
            election_timeout: span(election),
            is_election_timeout_set: values.is_set("election-timeout"),
        })
    }
}

impl SnapshotSpacing {
    fn read(values: &Values) -> Result<SnapshotSpacing, ConfigError> {
        if values.integer("max-snapshots", 0, i64::MAX)? == 1 {
            return Err(ConfigError::new(
                "--max-snapshots=1: expected 0 (unlimited) or at least 2, because one may be in \
                 progress",
            ));
        }
        let commands = values.integer("snapshot-count", 1, i64::MAX)?.unsigned_abs();
        let bytes = match values.get("snapshot-bytes") {
            "" => None,
            _ => Some(values.size("snapshot-bytes", 1, i64::MAX)?.unsigned_abs()),
        };
        Ok(SnapshotSpacing { commands, bytes })
    }
}

/// The protocol and its own flags; another protocol's flags are refused.
fn protocol(values: &Values) -> Result<(&'static ServedProtocol, Chosen), ConfigError> {
    let served = protocol::find(values.get("protocol"))?;
    let set: BTreeSet<_> =
        protocol::flags().map(|flag| flag.name).filter(|name| values.is_set(name)).collect();
    let stranger = |name: &&str| !served.row.flags.iter().any(|flag| flag.name == *name);
    if let Some(flag) = set.iter().copied().find(stranger) {
        return Err(ConfigError::new(format!(
            "--{flag} is a flag of --protocol={}, and does not apply to --protocol={}",
            protocol::owners(flag).join(", "),
            served.row.name
        )));
    }
    let given: Vec<_> = set.into_iter().map(|name| (name, values.get(name))).collect();
    let chosen = Chosen::of(&served.row, &given)?;
    (served.check)(&chosen)?;
    Ok((served, chosen))
}
