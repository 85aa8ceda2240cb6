//! What release 0.4 added to the top level of `synod`.

use std::fmt::Debug;
use std::hash::Hash;
use std::io::Read;
use std::marker::PhantomData;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::PathBuf;
use std::time::Duration;

use futures_util::stream::FusedStream;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod::witness::Store;
use synod::{
    BoxError, Commit, Comparison, Config, DiskStateMachine, Error, ErrorKind, Follower, Member,
    Node, Position, RequestId, StateView, Status, StatusChanges, Transport, WitnessStatus,
};
use tokio::io::{AsyncRead, AsyncWrite};

use super::AutoTraits;

fn config_traits(value: Config) -> impl UnwindSafe + RefUnwindSafe {
    value
}

fn config_join<A: Into<String>>(
    data_dir: impl Into<PathBuf>,
    address: impl Into<String>,
    members: impl IntoIterator<Item = A>,
) -> Config {
    Config::join::<A>(data_dir, address, members)
}

fn config_methods() {
    let _: fn(Config) -> Config = Config::accept_joins;
    let _: fn(Config) -> Config = Config::auto_replace;
    let _: fn(Config, Transport) -> Config = Config::transport;
    let _: fn(Config, Duration) -> Config = Config::witness_stop_timeout;
}

fn config_witness(this: Config, url: impl Into<String>) -> Config {
    Config::witness(this, url)
}

fn config_witness_store(this: Config, name: &str, store: impl Store) -> Config {
    Config::witness_store(this, name, store)
}

fn config_witness_tls(
    this: Config,
    certificate: impl Into<PathBuf>,
    key: impl Into<PathBuf>,
    ca: impl Into<PathBuf>,
) -> Config {
    Config::witness_tls(this, certificate, key, ca)
}

fn commit_traits(value: Commit) -> impl PartialEq + Eq {
    value
}

struct OwnDiskStateMachine<T, ItsCommand, ItsReply>(PhantomData<(T, ItsCommand, ItsReply)>);

impl<T, ItsCommand, ItsReply> DiskStateMachine for OwnDiskStateMachine<T, ItsCommand, ItsReply>
where
    Self: Send + 'static,
    ItsCommand: Serialize + DeserializeOwned,
    ItsReply: Serialize + DeserializeOwned + Send + 'static,
{
    type Command = ItsCommand;
    type Reply = ItsReply;

    fn applied_position(&self) -> Result<Position, BoxError> {
        unreachable!("this code is only compiled")
    }

    fn stored_reply(&self, _: u64) -> Result<Option<Vec<u8>>, BoxError> {
        unreachable!("this code is only compiled")
    }

    fn sync_commits(&mut self) -> Result<(), BoxError> {
        unreachable!("this code is only compiled")
    }

    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
        unreachable!("this code is only compiled")
    }

    fn install_snapshot(&mut self, _: Position, _: &mut dyn Read) -> Result<(), BoxError> {
        unreachable!("this code is only compiled")
    }
}

fn disk_state_machine_provided_items<T: DiskStateMachine>() {
    let _: fn(&T) -> Result<Option<bool>, BoxError> = <T as DiskStateMachine>::has_data;
    let _: fn(&mut T, u64, Vec<T::Command>) -> Result<Vec<T::Reply>, BoxError> =
        <T as DiskStateMachine>::apply_batch;
    let _: fn(&mut T, &Commit) -> Result<(), BoxError> = <T as DiskStateMachine>::commit_batch;
}

fn disk_state_machine_apply_transaction<T: DiskStateMachine>(
    this: &mut T,
    index: u64,
    commands: Vec<T::Command>,
    finish: impl FnOnce(Vec<T::Reply>) -> Result<Commit, BoxError>,
) -> Result<(), BoxError> {
    <T as DiskStateMachine>::apply_transaction(this, index, commands, finish)
}

fn position_traits(value: Position) -> impl Hash {
    value
}

fn state_view_provided_items<T: StateView>() {
    let _: fn(&T) -> Option<u64> = <T as StateView>::size;
}

fn error_traits(value: Error) -> impl Hash {
    value
}

fn error_methods() {
    let _: fn(&Error) -> ErrorKind = Error::kind;
    let _: fn(&Error) -> bool = Error::may_have_applied;
}

fn error_kind_variants() {
    let _: ErrorKind = ErrorKind::Retry;
    let _: ErrorKind = ErrorKind::Never;
    let _: ErrorKind = ErrorKind::Removed;
    let _: ErrorKind = ErrorKind::Disk;
    let _: ErrorKind = ErrorKind::Application;
}

fn error_kind_traits(
    value: ErrorKind,
) -> impl Clone + Copy + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn comparison_traits(value: Comparison) -> impl Hash + Serialize + DeserializeOwned {
    value
}

fn follower_fields(value: Follower) {
    let _: Option<String> = value.snapshot_error;
}

fn follower_traits(value: Follower) -> impl Hash + Serialize + DeserializeOwned {
    value
}

fn member_traits(value: Member) -> impl Hash + Serialize + DeserializeOwned {
    value
}

fn node_try_read_stale<S: DiskStateMachine, R>(
    this: &Node<S>,
    query: impl FnOnce(&S) -> R,
) -> Result<R, Error> {
    Node::<S>::try_read_stale::<R>(this, query)
}

fn node_demote<S: DiskStateMachine>(
    this: &Node<S>,
    id: u64,
) -> impl Future<Output = Result<(), Error>> + Send {
    Node::<S>::demote(this, id)
}

fn status_fields(value: Status) {
    let _: Option<WitnessStatus> = value.witness;
}

fn status_traits(value: Status) -> impl Hash + Serialize + DeserializeOwned {
    value
}

fn status_changes_traits(value: StatusChanges) -> impl Debug + FusedStream {
    value
}

fn witness_status_fields(value: WitnessStatus) {
    let _: bool = value.can_lose_member;
    let _: Option<u64> = value.holder;
    let _: bool = value.is_reachable;
    let _: String = value.summary;
}

fn witness_status_traits(
    value: WitnessStatus,
) -> impl Clone + Debug + PartialEq + Eq + Hash + Serialize + DeserializeOwned + AutoTraits {
    value
}

fn request_id_traits(value: RequestId) -> impl PartialOrd + Ord {
    value
}

fn transport_traits(value: Transport) -> impl Clone + Debug + Send + Sync + Unpin {
    value
}

fn transport_new<F, T>(dial: impl Fn(String) -> F + Send + Sync + 'static) -> Transport
where
    F: Future<Output = Result<T, BoxError>> + Send + 'static,
    T: AsyncRead + AsyncWrite + Send + 'static,
{
    Transport::new::<F, T>(dial)
}

fn transport_accept(this: &Transport, stream: impl AsyncRead + AsyncWrite + Send + 'static) {
    Transport::accept(this, stream)
}
