//! The configuration, the errors, the encoding and the other values at the top level of release 0.3.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod::{BoxError, Commit, Config, Error, Position, RequestId};

use super::AutoTraits;

fn synod_decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
    synod::decode::<T>(bytes)
}

fn synod_encode(value: &impl Serialize) -> Vec<u8> {
    synod::encode(value)
}

fn config_traits(value: Config) -> impl Clone + Debug + Send + Sync + Unpin {
    value
}

fn config_methods() {
    let _: fn(Config, SocketAddr) -> Config = Config::listen;
    let _: fn(Config, Duration) -> Config = Config::election_timeout;
    let _: fn(Config, Duration) -> Config = Config::request_timeout;
    let _: fn(Config, u64) -> Config = Config::leader_priority;
    let _: fn(Config, u64) -> Config = Config::snapshot_bytes;
    let _: fn(Config) -> Config = Config::force_new_cluster;
    let _: fn(Config, u64, Duration) -> Config = Config::scrub;
}

fn config_new<A: Into<String>>(
    id: u64,
    data_dir: impl Into<PathBuf>,
    founders: impl IntoIterator<Item = (u64, A)>,
) -> Config {
    Config::new::<A>(id, data_dir, founders)
}

fn config_join_as(this: Config, address: impl Into<String>) -> Config {
    Config::join_as(this, address)
}

fn config_cluster_name(this: Config, name: impl Into<String>) -> Config {
    Config::cluster_name(this, name)
}

fn config_tls(
    this: Config,
    certificate: impl Into<PathBuf>,
    key: impl Into<PathBuf>,
    ca: impl Into<PathBuf>,
) -> Config {
    Config::tls(this, certificate, key, ca)
}

fn config_moved<A: Into<String>>(
    this: Config,
    addresses: impl IntoIterator<Item = (u64, A)>,
) -> Config {
    Config::moved::<A>(this, addresses)
}

fn config_restore_from(this: Config, backup: impl Into<PathBuf>) -> Config {
    Config::restore_from(this, backup)
}

fn commit_fields(value: Commit) {
    let _: Position = value.position;
    let _: Vec<(u64, Option<Vec<u8>>)> = value.replies;
}

fn commit_traits(value: Commit) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn position_traits(
    value: Position,
) -> impl Clone + Copy + Debug + Default + PartialEq + Eq + DeserializeOwned + Serialize + AutoTraits
{
    value
}

fn position_methods() {
    let _: fn(Position) -> u64 = Position::index;
    let _: fn(Position) -> [u8; 24] = Position::to_bytes;
    let _: fn([u8; 24]) -> Position = Position::from_bytes;
}

fn box_error_alias(value: BoxError) -> Box<dyn std::error::Error + Send + Sync> {
    value
}

fn error_variants() {
    let _: Error = Error::Unavailable;
    let _: Error = Error::Busy;
    let _: Error = Error::Timeout;
    let _: fn(String) -> Error = Error::Start;
    let _: fn(String) -> Error = Error::Refused;
    let _: fn(String) -> Error = Error::ReplyLost;
    let _: fn(String) -> Error = Error::Snapshot;
    let _: fn(String) -> Error = Error::Stopped;
}

fn error_traits(
    value: Error,
) -> impl Clone + Debug + Display + PartialEq + Eq + std::error::Error + AutoTraits {
    value
}

fn request_id_fields(client: u64, sequence: u64) -> RequestId {
    RequestId { client, sequence }
}

fn request_id_traits(
    value: RequestId,
) -> impl Clone + Copy + Debug + PartialEq + Eq + Hash + DeserializeOwned + Serialize + AutoTraits {
    value
}
