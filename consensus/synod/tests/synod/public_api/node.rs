//! `Node` and the types that it returns, as release 0.3 has them.
//!
//! Users pass these futures to `tokio::spawn`, so each must stay `Send` whenever its arguments are.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::Stream;
use synod::protocol::Described;
use synod::{
    Comparison, Config, DiskStateMachine, Error, Follower, Member, Node, RequestId, Status,
    StatusChanges,
};

use super::AutoTraits;

fn comparison_fields(value: Comparison) {
    let _: BTreeMap<u64, u32> = value.digests;
    let _: BTreeMap<u64, String> = value.missing;
}

fn comparison_traits(value: Comparison) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn comparison_methods() {
    let _: fn(&Comparison) -> bool = Comparison::differs;
}

fn follower_fields(value: Follower) {
    let _: u64 = value.id;
    let _: u64 = value.lag;
    let _: Option<Duration> = value.silent_for;
    let _: bool = value.receives_snapshot;
}

fn follower_traits(value: Follower) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn member_fields(value: Member) {
    let _: u64 = value.id;
    let _: String = value.address;
    let _: bool = value.is_learner;
}

fn member_traits(value: Member) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn node_traits<S: DiskStateMachine>(value: Node<S>) -> impl Clone + Debug + Send + Sync + Unpin {
    value
}

fn node_methods<S: DiskStateMachine>() {
    let _: fn(&Node<S>) -> Status = Node::<S>::status;
    let _: fn(&Node<S>) -> StatusChanges = Node::<S>::status_changes;
}

fn node_start<S: DiskStateMachine>(
    config: Config,
    machine: S,
) -> impl Future<Output = Result<Node<S>, Error>> + Send {
    Node::<S>::start(config, machine)
}

fn node_start_with<S: DiskStateMachine, P: Described + Send + 'static>(
    config: Config,
    machine: S,
) -> impl Future<Output = Result<Node<S>, Error>> + Send {
    Node::<S>::start_with::<P>(config, machine)
}

fn node_propose<S: DiskStateMachine>(
    this: &Node<S>,
    command: S::Command,
) -> impl Future<Output = Result<S::Reply, Error>> + Send + use<S> {
    Node::<S>::propose(this, command)
}

fn node_propose_once<S: DiskStateMachine>(
    this: &Node<S>,
    id: RequestId,
    command: S::Command,
) -> impl Future<Output = Result<S::Reply, Error>> + Send + use<S> {
    Node::<S>::propose_once(this, id, command)
}

async fn node_read<S: DiskStateMachine, R>(
    this: &Node<S>,
    query: impl FnOnce(&S) -> R,
) -> Result<R, Error> {
    Node::<S>::read::<R>(this, query).await
}

fn node_read_is_send<S: DiskStateMachine, R>(
    this: &Node<S>,
    query: impl FnOnce(&S) -> R + Send,
) -> impl Send {
    Node::<S>::read::<R>(this, query)
}

fn node_read_stale<S: DiskStateMachine, R>(this: &Node<S>, query: impl FnOnce(&S) -> R) -> R {
    Node::<S>::read_stale::<R>(this, query)
}

fn node_shutdown<S: DiskStateMachine>(
    this: &Node<S>,
) -> impl Future<Output = Result<(), Error>> + Send {
    Node::<S>::shutdown(this)
}

fn node_stopped<S: DiskStateMachine>(
    this: &Node<S>,
) -> impl Future<Output = Result<(), Error>> + Send {
    Node::<S>::stopped(this)
}

fn node_add_learner<S: DiskStateMachine>(
    this: &Node<S>,
    id: u64,
    address: &str,
) -> impl Future<Output = Result<(), Error>> + Send {
    Node::<S>::add_learner(this, id, address)
}

fn node_promote<S: DiskStateMachine>(
    this: &Node<S>,
    id: u64,
) -> impl Future<Output = Result<(), Error>> + Send {
    Node::<S>::promote(this, id)
}

fn node_remove<S: DiskStateMachine>(
    this: &Node<S>,
    id: u64,
) -> impl Future<Output = Result<(), Error>> + Send {
    Node::<S>::remove(this, id)
}

fn node_set_address<S: DiskStateMachine>(
    this: &Node<S>,
    id: u64,
    address: &str,
) -> impl Future<Output = Result<(), Error>> + Send {
    Node::<S>::set_address(this, id, address)
}

fn node_transfer_leadership<S: DiskStateMachine>(
    this: &Node<S>,
    id: u64,
) -> impl Future<Output = Result<(), Error>> + Send {
    Node::<S>::transfer_leadership(this, id)
}

fn node_followers<S: DiskStateMachine>(
    this: &Node<S>,
) -> impl Future<Output = Vec<Follower>> + Send {
    Node::<S>::followers(this)
}

fn node_metrics<S: DiskStateMachine>(this: &Node<S>) -> impl Future<Output = String> + Send {
    Node::<S>::metrics(this)
}

async fn node_while_leader<S: DiskStateMachine, F: Future<Output = ()>>(
    this: &Node<S>,
    task: impl FnMut(u64) -> F,
) -> Result<(), Error> {
    Node::<S>::while_leader::<F>(this, task).await
}

fn node_while_leader_is_send<S: DiskStateMachine, F: Future<Output = ()> + Send>(
    this: &Node<S>,
    task: impl FnMut(u64) -> F + Send,
) -> impl Send {
    Node::<S>::while_leader::<F>(this, task)
}

fn node_snapshot<S: DiskStateMachine>(
    this: &Node<S>,
) -> impl Future<Output = Result<u64, Error>> + Send {
    Node::<S>::snapshot(this)
}

async fn node_backup<S: DiskStateMachine>(
    this: &Node<S>,
    path: impl Into<PathBuf>,
) -> Result<(), Error> {
    Node::<S>::backup(this, path).await
}

fn node_backup_is_send<S: DiskStateMachine>(
    this: &Node<S>,
    path: impl Into<PathBuf> + Send,
) -> impl Send {
    Node::<S>::backup(this, path)
}

async fn node_backup_stale<S: DiskStateMachine>(
    this: &Node<S>,
    path: impl Into<PathBuf>,
) -> Result<(), Error> {
    Node::<S>::backup_stale(this, path).await
}

fn node_backup_stale_is_send<S: DiskStateMachine>(
    this: &Node<S>,
    path: impl Into<PathBuf> + Send,
) -> impl Send {
    Node::<S>::backup_stale(this, path)
}

fn node_compare_states<S: DiskStateMachine>(
    this: &Node<S>,
) -> impl Future<Output = Result<Comparison, Error>> + Send {
    Node::<S>::compare_states(this)
}

fn status_fields(value: Status) {
    let _: u64 = value.id;
    let _: Option<u64> = value.leader;
    let _: u64 = value.term;
    let _: u64 = value.applied;
    let _: Vec<Member> = value.members;
    let _: u64 = value.feature_level;
    let _: Option<String> = value.stopped;
}

fn status_traits(value: Status) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn status_changes_traits(value: StatusChanges) -> impl Stream<Item = Status> + Send + Unpin {
    value
}

fn status_changes_next(this: &mut StatusChanges) -> impl Future<Output = Option<Status>> + Send {
    StatusChanges::next(this)
}
