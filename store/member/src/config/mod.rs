//! Configuration: etcd's flags and `ETCD_*` variables, validated before anything starts.
//!
//! [`parse`] reads the command line into [`Values`], and [`Settings::from_values`] converts them.
//! An error is one sentence: the flag, the fault, and the allowed values.

pub(crate) mod auth;
mod backup;
mod cluster;
mod directories;
mod file;
mod flags;
mod founding;
mod gates;
mod help;
mod keys;
mod logs;
mod parse;
mod ports;
mod protection;
mod root_password;
mod serving;
mod settings;
#[cfg(test)]
mod tests;
pub(crate) mod tls;
mod unsupported;
mod upkeep;
mod values;
mod witness;

pub use crate::flag::{Flag, Kind, Support};
pub use backup::{BackupOptions, RestoreOptions, age, time};
pub use cluster::{DEFAULT_TOKEN, InitialCluster};
pub use directories::data_dir;
pub use flags::{all as all_flags, variable};
pub use founding::{ClusterState, Founding};
pub use help::{CHECK_HELP, usage};
pub use logs::{LogFormat, LogOutput, LogOutputs, Logging, Rotation};
pub use parse::{Invocation, parse};
pub use ports::Ports;
pub use protection::is_protecting_variable;
pub use root_password::RootPassword;
pub use serving::{Observability, Serving};
pub use settings::{Settings, SnapshotSpacing, Timing};
pub use upkeep::{AutoCompaction, CorruptionChecks, Upkeep};
pub use values::Values;
pub use witness::WitnessOptions;

pub use synod_front::flag_values::{Address, ConfigError};
