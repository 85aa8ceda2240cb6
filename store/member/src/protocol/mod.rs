//! The protocols that `synod serve` offers: each has an entry in [`PROTOCOLS`] and a file in this
//! directory.
//!
//! A member runs any [`synod_core::Protocol`]. [`Served`] adds what a
//! server needs to run a protocol: its name, its own flags, the possible cluster sizes, and the
//! guarantees that it lacks. The rest of this crate works with any protocol, except for `chain.rs`,
//! which serves a page for proof of work.

mod causal;
mod chosen;
mod multipaxos;
mod paxos;
mod pbft;
mod pow;
mod primary_backup;
mod raft;

use std::path::Path;
use std::time::Duration;

pub use synod_core::Coordinator;
use synod_core::{AnyOptions, AnyRecord, Described, Members, NodeId, Properties, ProtocolType};
use synod_front::contract::Offer;
use synod_front::flag_values::{Address, ConfigError};
use synod_proxy::testimony::signer::Signing;

pub use self::chosen::Chosen;
use crate::flag::Flag;
pub use crate::memory::LogBudget;

/// A protocol that `synod serve` can run.
pub trait Served: Described + Send + 'static {
    /// The protocol's own flags. Two protocols may share a flag; those of others are refused.
    const FLAGS: &'static [Flag] = &[];
    /// The possible sizes of a new cluster.
    const SIZES: Sizes = Sizes::ANY;
    /// The settings that `synod contract` lists separately; empty if there is only one.
    const VARIANTS: &'static [Variant] = &[];
    /// Whether a member that lost its disk may start again.
    const DISK_LOSS: DiskLoss = DiskLoss::Forbidden;

    /// Checks the protocol's own flags together, before anything is opened.
    ///
    /// # Errors
    /// One sentence for the first error.
    fn check(flags: &Chosen) -> Result<(), ConfigError> {
        leader_priority(flags).map(drop)
    }

    /// The protocol's options, from the member's settings.
    ///
    /// # Errors
    /// One sentence: what is wrong or missing (a key, an identity), where, and what is allowed.
    fn options(from: &OptionSources<'_>) -> Result<Self::Options, ConfigError>;

    /// Checks that these options are compatible with those under which the log was written, before
    /// the replica is opened.
    ///
    /// # Errors
    /// One sentence with the difference.
    fn check_found(_options: &Self::Options, _records: &[AnyRecord]) -> Result<(), ConfigError> {
        Ok(())
    }

    /// The key that signs this member's answers to a proxy, in a protocol with keys.
    fn signing(_options: &Self::Options) -> Option<Signing> {
        None
    }

    /// The timeout of proposals and read barriers, in addition to two election timeouts.
    fn patience(_flags: &Chosen) -> Duration {
        PATIENCE
    }

    /// The guarantees for clients with these flags.
    fn offer(flags: &Chosen) -> Offer;
}

/// The usual timeout of proposals and read barriers, in addition to two election timeouts.
const PATIENCE: Duration = Duration::from_secs(5);

/// The description of a protocol.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// Its name on command lines, in the data directory, in the peers' handshake, and in
    /// `consensus/protocols`.
    pub name: &'static str,
    /// One line for `--help`.
    pub about: &'static str,
    /// The protocol's own flags. Two protocols may share a flag; those of others are refused.
    pub flags: &'static [Flag],
    /// The possible sizes of a new cluster.
    pub sizes: Sizes,
    /// How many of `members` may fail permanently while the others keep serving.
    pub losses_max: fn(members: usize) -> usize,
    /// Which member is the coordinator, which expires leases, sets the quota and compacts.
    pub coordinator: Coordinator,
    /// The settings that `synod contract` lists separately; empty if there is only one.
    pub variants: &'static [Variant],
}

/// For protocols whose leader can know that no other one exists.
const LEASE_READS: Flag = Flag::honoured(
    "lease-reads",
    "false",
    "Serve linearizable reads under the leader's lease; clock rates must differ by at most 10%",
);

/// For protocols whose leader can hand over to any member.
const LEADER_PRIORITY: Flag = Flag::honoured(
    "leader-priority",
    "0",
    "Leadership moves to the healthy member with the highest priority, from 0 to 1000000",
);

/// The value of `--leader-priority`; 0 for a protocol without it.
pub(crate) fn leader_priority(flags: &Chosen) -> Result<u64, ConfigError> {
    if !flags.has(LEADER_PRIORITY.name) {
        return Ok(0);
    }
    flags.integer(LEADER_PRIORITY.name, 0, 1_000_000).map(i64::unsigned_abs)
}

/// A setting of a protocol's flags that changes its guarantees.
#[derive(Clone, Copy, Debug)]
pub struct Variant {
    /// Its name in tables, after the protocol's name.
    pub name: &'static str,
    /// The flags of this setting.
    pub flags: &'static [(&'static str, &'static str)],
}

/// The possible sizes of a new cluster.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// The size of the cluster that `synod demo` starts.
    pub usual: usize,
    /// Whether this size is possible.
    pub possible: fn(usize) -> bool,
    /// The rule for error messages: `3f + 1, that is 4, 7, 10, ...`.
    pub rule: &'static str,
}

impl Sizes {
    /// Any size from one; usually three.
    pub const ANY: Sizes = Sizes { usual: 3, possible: |count| count >= 1, rule: "one or more" };
}

/// Whether a member may restart with an empty directory under its old id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskLoss {
    /// No: its votes and promises are lost, and it could contradict them.
    Forbidden,
    /// Yes: it has made no promises, and catches up.
    Harmless,
}

/// The sources of a protocol's options.
#[derive(Clone, Copy, Debug)]
pub struct OptionSources<'a> {
    /// The values of its own flags.
    pub flags: &'a Chosen,
    /// `--heartbeat-interval`.
    pub heartbeat: Duration,
    /// `--election-timeout`.
    pub election_timeout: Duration,
    /// The least number of commands between snapshots.
    pub snapshot_commands: u64,
    /// The least number of bytes of commands between snapshots; `None` for the protocol's default.
    pub snapshot_bytes: Option<u64>,
    /// The memory that the log may take.
    pub memory: LogBudget,
    /// The data directory, which is locked. A protocol's own files there, such as a key, need names
    /// of their own.
    pub data_dir: &'a Path,
    /// The cluster's id, to be included in signatures.
    pub cluster: u64,
    /// This member.
    pub me: NodeId,
    /// The initial configuration, which is the same after a restart.
    pub founders: &'a Members,
    /// The initial members with their names and original peer URLs.
    pub founding: &'a [(NodeId, String, Vec<Address>)],
    /// The Unix time at the replica's time zero, for protocols that need the time of day.
    pub zero: Duration,
}

/// An entry in the table of protocols: the items of [`Served`] as values, so that the rest of the
/// member is compiled once for all protocols.
#[derive(Clone, Copy)]
pub struct ServedProtocol {
    /// The protocol's description.
    pub row: Row,
    /// See [`Served::DISK_LOSS`].
    pub disk_loss: DiskLoss,
    /// See [`Served::check`].
    pub check: fn(&Chosen) -> Result<(), ConfigError>,
    /// See [`Served::offer`].
    pub offer: fn(&Chosen) -> Offer,
    /// The protocol itself, as the replica and the log use it.
    pub(crate) consensus: &'static ProtocolType,
    /// See [`Served::options`].
    pub(crate) options: fn(&OptionSources<'_>) -> Result<AnyOptions, ConfigError>,
    /// See [`Served::check_found`].
    pub(crate) check_found: fn(&AnyOptions, &[AnyRecord]) -> Result<(), ConfigError>,
    /// See [`Served::signing`].
    pub(crate) signing: fn(&AnyOptions) -> Option<Signing>,
    /// See [`Served::patience`].
    pub(crate) patience: fn(&Chosen) -> Duration,
}

impl ServedProtocol {
    /// Returns the constants of the protocol.
    pub(crate) fn properties(&self) -> &'static Properties {
        &self.consensus.properties
    }
}

macro_rules! protocols {
    ($($module:ident: $protocol:ident,)*) => {
        &[$(served::<synod_protocols::$module::$protocol>(),)*]
    };
}

/// All protocols; the first is the default.
pub static PROTOCOLS: &[ServedProtocol] = synod_protocols::each_protocol!(protocols);

const fn served<P: Served>() -> ServedProtocol {
    ServedProtocol {
        row: Row {
            name: P::NAME,
            about: P::ABOUT,
            flags: P::FLAGS,
            sizes: P::SIZES,
            losses_max: P::losses_max,
            coordinator: P::COORDINATOR,
            variants: P::VARIANTS,
        },
        disk_loss: P::DISK_LOSS,
        check: P::check,
        offer: P::offer,
        consensus: ProtocolType::of::<P>(),
        options: |sources| P::options(sources).map(AnyOptions::new),
        check_found: |options, records| P::check_found(options.typed(), records),
        signing: |options| P::signing(options.typed()),
        patience: P::patience,
    }
}

impl std::fmt::Debug for ServedProtocol {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.row.name)
    }
}

/// Whether a user who typed `typed` means the protocol or variant called `name`.
///
/// Letter case, hyphens, underscores and spaces do not matter: `Multi-Paxos` means `multipaxos`.
#[must_use]
pub fn is_spelling_of(typed: &str, name: &str) -> bool {
    let letters = |text: &str| text.to_lowercase().replace(['-', '_', ' '], "");
    let typed = letters(typed);
    let meant = match typed.as_str() {
        "proofofwork" => "pow",
        "basicpaxos" => "paxos",
        "causalbroadcast" => "causal",
        other => other,
    };
    meant == letters(name)
}

/// The protocol with this name, in any spelling.
///
/// # Errors
/// One sentence with the list of protocols.
pub fn find(name: &str) -> Result<&'static ServedProtocol, ConfigError> {
    PROTOCOLS.iter().find(|served| is_spelling_of(name, served.row.name)).ok_or_else(|| {
        let names: Vec<_> = PROTOCOLS.iter().map(|served| served.row.name).collect();
        // The laboratory has a name of its own for this mode.
        let hint = if name == "primary-backup-async" {
            "; use --protocol primary-backup --replication async"
        } else {
            ""
        };
        ConfigError::new(format!("--protocol={name}: expected {}{hint}", names.join(", ")))
    })
}

/// The flags of all protocols.
pub(crate) fn flags() -> impl Iterator<Item = &'static Flag> {
    PROTOCOLS.iter().flat_map(|served| served.row.flags)
}

/// The protocols that have a flag of this name.
#[must_use]
pub fn owners(flag: &str) -> Vec<&'static str> {
    let owns = |served: &&ServedProtocol| served.row.flags.iter().any(|own| own.name == flag);
    PROTOCOLS.iter().filter(owns).map(|served| served.row.name).collect()
}

impl Row {
    /// Checks that a cluster of this size can be created.
    ///
    /// # Errors
    /// One sentence with the rule.
    pub fn check_size(&self, members: usize) -> Result<(), ConfigError> {
        if (self.sizes.possible)(members) {
            return Ok(());
        }
        Err(ConfigError::new(format!(
            "--protocol={} cannot be started with {members} member{}: expected {}",
            self.name,
            if members == 1 { "" } else { "s" },
            self.sizes.rule
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every protocol supports its usual size and tolerates fewer failures than members; its
    /// defaults and variants are valid.
    #[test]
    fn rows_make_sense() {
        for served in PROTOCOLS {
            let (row, flags) = (&served.row, Chosen::defaults(&served.row));
            assert!((row.sizes.possible)(row.sizes.usual), "{}", row.name);
            assert!((row.losses_max)(row.sizes.usual) < row.sizes.usual, "{}", row.name);
            assert!(!(row.sizes.possible)(0), "{}", row.name);
            (served.check)(&flags).expect("the defaults are good");
            for flag in row.flags {
                let mut same = flags_named(flag.name);
                assert!(
                    same.all(|other| other.kind == flag.kind),
                    "--{} is of two kinds",
                    flag.name
                );
            }
            for variant in row.variants {
                let flags = Chosen::of(row, variant.flags)
                    .expect("a variant's flags are the protocol's own");
                (served.check)(&flags).expect("variants are good");
            }
        }
    }

    fn flags_named(name: &'static str) -> impl Iterator<Item = &'static Flag> {
        flags().filter(move |flag| flag.name == name)
    }

    /// An unknown name is refused with the list of protocols.
    #[test]
    fn unknown_names_are_refused_with_the_list() {
        assert_eq!(find("raft").expect("it exists").row.name, "raft");
        assert!(find("zab").expect_err("no such").to_string().contains("expected raft"));
    }
}
