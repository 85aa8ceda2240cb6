//! Types that change, or cannot be read back, on real nodes.

use std::assert_matches;
use std::marker::PhantomData;

use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod::protocol::Raft;
use synod::{BoxError, Config, Error, Node, Refusal, StateMachine};

use crate::on_disk::once;
use crate::site::{Site, fails_with, until};
use crate::versions::{New, NewCommand, Old, OldCommand};

#[tokio::test]
async fn a_command_is_refused_until_all_nodes_can_read_it() {
    let site = Site::with_founders(3);
    let mut old = site.start_each::<Raft, _>(|config| config, |_| Old(0)).await;
    for node in &old {
        node.propose(OldCommand::Add { amount: 10 }).await.unwrap();
    }
    old.pop();
    let new = Node::start(site.config(3), New(0)).await.unwrap();
    let mut outcomes =
        join_all([0, 5].map(|fee| new.propose(NewCommand::Add { amount: 1, fee }))).await;
    fails_with(outcomes.remove(1), &["refused", "OldCommand", "`fee`"]);
    fails_with(
        new.propose(NewCommand::Negate).await,
        &["refused", "feature level 1", "raise `FEATURE_LEVEL`"],
    );
    assert_eq!((outcomes.remove(0), old[0].read(|it| it.0).await), (Ok(31), Ok(31)));

    old.clear();
    let _others = join_all([1, 2].map(|id| Node::start(site.config(id), New(0)))).await;
    until(async || new.status().feature_level == 1 && new.read(|_| ()).await.is_ok()).await;
    assert_eq!(new.propose(NewCommand::Negate).await, Ok(-31));
    drop(new);
    fails_with(
        Node::start(site.config(3), Old(0)).await,
        &["feature level 1", "versions::Old", "upgrade"],
    );
}

/// It can read neither its snapshots nor its replies.
#[derive(Default, Serialize, Deserialize)]
struct WriteOnly(u64);

#[derive(Debug, Serialize, Deserialize)]
enum Reply {
    #[serde(skip_deserializing)]
    Unreadable,
}

impl StateMachine for WriteOnly {
    type Command = ();
    type Reply = Reply;

    fn apply(&mut self, (): ()) -> Reply {
        self.0 += 1;
        Reply::Unreadable
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), BoxError> {
        Err("not written yet".into())
    }
}

#[tokio::test]
async fn an_unreadable_snapshot_or_reply_loses_nothing() {
    let site = Site::with_founders(1);
    let node = Node::start(site.config(1), WriteOnly(0)).await.unwrap();
    node.propose_once(once(), ()).await.unwrap();
    assert!(matches!(node.propose_once(once(), ()).await, Err(Error::ReplyLost { .. })));
    for _ in 0..2 {
        fails_with(node.snapshot().await, &["WriteOnly", "the log is kept", "not written yet"]);
    }
    drop(node);
    assert_eq!(
        Node::start(site.config(1), WriteOnly(0)).await.unwrap().read(|it| it.0).await,
        Ok(1)
    );
}

/// It reads the snapshots of `Old`, but not its commands.
#[derive(Default, Serialize, Deserialize)]
struct OtherCommands(i64);

impl StateMachine for OtherCommands {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): ()) {}
}

#[tokio::test]
async fn the_start_reports_what_the_program_cannot_read() {
    let site = Site::with_founders(3);
    let nodes = site.start_each::<Raft, _>(|config| config, |_| Old(0)).await;
    nodes[0].propose(OldCommand::Add { amount: 1 }).await.unwrap();
    nodes[1].snapshot().await.unwrap();
    drop(nodes);
    fails_with(
        Node::start(site.config(1), WriteOnly(0)).await,
        &["WriteOnly", "initial state", "not written yet"],
    );
    fails_with(
        Node::start(site.config(1), OtherCommands(0)).await,
        &["cannot decode a `()`", "serde(default)"],
    );
    fails_with(
        Node::start(site.config(2), WriteOnly(0)).await,
        &["WriteOnly", "intact", "not written yet"],
    );
}

/// Adds up commands of any type.
#[derive(Serialize, Deserialize)]
struct Sum<C>(i64, PhantomData<C>);

impl<C> Default for Sum<C> {
    fn default() -> Self {
        Sum(0, PhantomData)
    }
}

impl<C: Into<i64> + Serialize + DeserializeOwned + Send + 'static> StateMachine for Sum<C> {
    type Command = C;
    type Reply = i64;

    fn apply(&mut self, command: C) -> i64 {
        self.0 += command.into();
        self.0
    }
}

#[derive(Serialize, Deserialize)]
struct Amount {
    amount: i64,
}

#[derive(Serialize, Deserialize)]
struct Signed {
    amount: i64,
    #[serde(default = "yes")]
    is_positive: bool,
}

fn yes() -> bool {
    true
}

impl From<Amount> for i64 {
    fn from(command: Amount) -> i64 {
        command.amount
    }
}

impl From<Signed> for i64 {
    fn from(command: Signed) -> i64 {
        if command.is_positive { command.amount } else { -command.amount }
    }
}

#[tokio::test]
async fn a_false_is_not_dropped_where_the_default_is_true() {
    let site = Site::with_founders(2);
    let old = Node::start(site.config(1), Sum::<Amount>(0, PhantomData)).await.unwrap();
    let new = Node::start(site.config(2), Sum::<Signed>(0, PhantomData)).await.unwrap();
    until(async || old.read(|_| ()).await.is_ok()).await;
    assert_eq!(old.propose(Amount { amount: 5 }).await, Ok(5));
    assert_eq!(new.read(|it| it.0).await, Ok(5));
    fails_with(
        new.propose(Signed { amount: 1, is_positive: false }).await,
        &["node 1", "drop a field"],
    );
    assert_eq!(old.propose(Amount { amount: 1 }).await, Ok(6));
}

/// The member that is down would ignore the `false`, and read `true` after its upgrade.
#[tokio::test]
async fn a_false_is_not_dropped_by_a_member_that_is_down() {
    let site = Site::with_founders(3);
    let old = site.start_each::<Raft, _>(|config| config, |_| Sum::<Amount>::default()).await;
    for node in &old {
        node.propose(Amount { amount: 5 }).await.unwrap();
    }
    drop(old);
    let start = async |id| Node::start(site.config(id), Sum::<Signed>::default()).await.unwrap();
    let (new, _second) = tokio::join!(start(1), start(2));
    new.ready().await.unwrap();

    let negative = || Signed { amount: 1, is_positive: false };
    let refused = new.propose(negative()).await;
    assert_matches!(refused, Err(Error::Refused(Refusal::MemberSilent { .. })));
    fails_with(refused, &["`is_positive`"]);
    // An empty field without a default is no risk.
    assert_eq!(new.propose(Signed { amount: 0, is_positive: true }).await, Ok(15));

    let third = start(3).await;
    until(async || new.propose(negative()).await == Ok(14)).await;
    assert_eq!(third.read(|sum| sum.0).await, Ok(14));
}

/// The counter example of release 0.2 wrote the directory, with the commands 1, 2 and 4. As `i64`
/// they would be -1, 1 and 2.
#[tokio::test]
async fn a_new_node_with_other_types_gets_no_log_of_release_0_2() {
    let site = Site::with_founders(1);
    let directory = |id: u64| site.1.path().join(id.to_string());
    std::fs::create_dir(directory(1)).unwrap();
    let fixture =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/release-0.2/library/counter");
    for file in std::fs::read_dir(fixture).unwrap().flatten() {
        std::fs::copy(file.path(), directory(1).join(file.file_name())).unwrap();
    }
    // The repository has the segment without its preallocated zeros.
    let segment =
        std::fs::File::options().write(true).open(directory(1).join("log-0000000000000001"));
    segment.unwrap().set_len(4_194_432).unwrap();
    let config = Config::new(1, directory(1), [(1, "127.0.0.1:7001")]).moved([(1, &site.0[0])]);
    let first = Node::start(config, Sum::<u32>(0, PhantomData)).await.unwrap();
    first.snapshot().await.unwrap();
    first.add_learner(2, &site.0[1]).await.unwrap();
    let config = Config::join(directory(2), &site.0[1], [&site.0[0]]);
    let second = Node::start(config, Sum::<i64>(0, PhantomData)).await.unwrap();
    until(async || second.read(|_| ()).await.is_ok()).await;
    assert_eq!((first.read(|it| it.0).await, second.read(|it| it.0).await), (Ok(7), Ok(7)));
}
