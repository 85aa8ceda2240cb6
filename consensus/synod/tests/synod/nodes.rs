//! Nodes in one process, with real sockets and files.

use std::net::TcpListener;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use synod::protocol::{Described, MultiPaxos, Paxos, PrimaryBackup, Raft};
use synod::{Config, Error, Node, Refusal, StateMachine, Stop};

use crate::site::{Site, until};

/// A list of numbers; the reply is its length.
#[derive(Default, Serialize, Deserialize)]
struct List(Vec<u64>);

#[derive(Serialize, Deserialize)]
enum Command {
    Push(u64),
    Panic,
    #[serde(skip_deserializing)]
    Unreadable,
}

impl StateMachine for List {
    type Command = Command;
    type Reply = usize;

    fn apply(&mut self, command: Command) -> usize {
        let Command::Push(number) = command else { panic!("a planted bug") };
        self.0.push(number);
        self.0.len()
    }
}

impl Site {
    async fn start<P: Described + Send + 'static>(
        &self,
        change: impl Fn(Config) -> Config,
    ) -> Vec<Node<List>> {
        self.start_each::<P, _>(change, |_| List::default()).await
    }
}

async fn refusal(config: Config) -> String {
    Node::start(config, List::default()).await.unwrap_err().to_string()
}

async fn replicates_and_restarts<P: Described + Send + 'static>() {
    let site = Site::with_founders(3);
    let nodes = site.start::<P>(|config| config.snapshot_bytes(2000)).await;
    let replies =
        join_all((0..300).map(|number| nodes[number as usize % 3].propose(Command::Push(number))))
            .await;
    let list = nodes[0].read(|list| list.0.clone()).await.unwrap();
    assert_eq!(list.len(), 300, "{}: {replies:?}", P::NAME);
    for (number, reply) in (0..).zip(replies) {
        assert_eq!(list[reply.unwrap() - 1], number);
    }
    for node in nodes {
        node.shutdown().await.unwrap();
        assert_eq!(node.propose(Command::Push(0)).await, Err(Error::Stopped(Stop::ShutDown)));
    }
    for node in &site.start::<P>(|config| config).await {
        assert_eq!(node.read(|list| list.0.clone()).await.unwrap(), list, "{}", P::NAME);
    }
}

#[tokio::test]
async fn every_protocol_replicates_and_restarts() {
    tokio::join!(
        replicates_and_restarts::<Raft>(),
        replicates_and_restarts::<MultiPaxos>(),
        replicates_and_restarts::<Paxos>(),
        replicates_and_restarts::<PrimaryBackup>(),
    );
}

/// Dropping a node stops it without a handover, as a crash would.
async fn proposals_outlive_the_leader<P: Described + Send + 'static>() {
    let site = Site::with_founders(3);
    // A proposal is in doubt if the failover takes half of this timeout, as it can on a busy machine.
    let mut nodes = site.start::<P>(|config| config.election_timeout(Duration::from_secs(8))).await;
    drop(nodes.remove(nodes[0].status().leader.unwrap() as usize - 1));
    let replies =
        join_all((0..100).map(|number| nodes[number as usize % 2].propose(Command::Push(number))))
            .await;
    assert!(replies.iter().all(Result::is_ok), "{}: {replies:?}", P::NAME);
    let mut list = nodes[0].read(|list| list.0.clone()).await.unwrap();
    list.sort_unstable();
    assert_eq!(list, Vec::from_iter(0..100));

    let last = nodes.swap_remove(0);
    nodes.clear();
    until(async || last.read(|_| ()).await == Err(Error::Unavailable)).await;
    assert_eq!(last.propose(Command::Push(0)).await, Err(Error::Unavailable));
    assert_eq!(last.read_stale(|list| list.0.len()).await.unwrap(), 100);
}

#[tokio::test]
async fn proposals_are_applied_once_through_a_failover() {
    tokio::join!(
        proposals_outlive_the_leader::<Raft>(),
        proposals_outlive_the_leader::<MultiPaxos>(),
        proposals_outlive_the_leader::<PrimaryBackup>(),
    );
}

#[tokio::test]
async fn a_new_member_gets_the_state_and_the_sessions() {
    let site = Site::with_founders(3);
    let nodes = site.start::<Raft>(|config| config.snapshot_bytes(1)).await;
    let first = nodes[0].new_client();
    assert_eq!(nodes[0].propose_once(first, Command::Push(1)).await, Ok(1));
    let mut second = first;
    second.advance();
    assert_eq!(nodes[1].propose_once(second, Command::Push(2)).await, Ok(2));
    assert_eq!(nodes[2].propose_once(second, Command::Push(2)).await, Ok(2));
    assert_eq!(nodes[2].propose_once(first, Command::Push(1)).await, Err(Error::Expired));

    assert_eq!(
        nodes[0].add_learner(4, &site.0[1]).await,
        Err(Error::Refused(Refusal::AddressTaken))
    );
    assert!(matches!(nodes[0].add_learner(2, &site.0[3]).await, Err(Error::Refused(_))));
    nodes[0].add_learner(4, &site.0[3]).await.unwrap();
    let new = Node::start(site.joiner(4).leader_priority(1), List::default()).await.unwrap();
    nodes[1].promote(4).await.unwrap();
    until(async || new.status().leader == Some(4)).await;
    new.remove(1).await.unwrap();
    assert!(nodes[0].stopped().await.unwrap_err().to_string().contains("removed"));
    let members: Vec<_> =
        new.status().members.into_iter().map(|member| (member.id, member.address)).collect();
    assert_eq!(members, Vec::from_iter((2..).zip(site.0[1..].to_vec())));

    new.shutdown().await.unwrap();
    // Its directory is not taken for that of a node at another address.
    let mistaken = Config::join(site.1.path().join("4"), &site.0[0], &site.0[1..2]);
    let error = Node::start(mistaken, List::default()).await.err().unwrap().to_string();
    assert!(error.contains("belongs to node 4 at"), "{error}");
    // An added member's directory also opens with the list of founders.
    let new = Node::start(site.config(4), List::default()).await.unwrap();
    assert_eq!(new.propose_once(second, Command::Push(2)).await, Ok(2));
    assert_eq!(new.read(|list| list.0.clone()).await.unwrap(), [1, 2]);
}

/// Writes a certificate, its key and its CA, and returns their paths.
fn certificates(site: &Site, name: &str) -> [std::path::PathBuf; 3] {
    let mut ca = rcgen::CertificateParams::default();
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    ca.distinguished_name.push(rcgen::DnType::CommonName, name);
    let ca = rcgen::CertifiedIssuer::self_signed(ca, rcgen::KeyPair::generate().unwrap()).unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    let leaf = rcgen::CertificateParams::new(["127.0.0.1".to_owned()])
        .unwrap()
        .signed_by(&key, &ca)
        .unwrap();
    [("pem", leaf.pem()), ("key", key.serialize_pem()), ("ca", ca.pem())].map(|(kind, text)| {
        let path = site.1.path().join(format!("{name}.{kind}"));
        std::fs::write(&path, text).unwrap();
        path
    })
}

/// Nodes that have stored their addresses without TLS use it as soon as it is configured.
#[tokio::test]
async fn stored_addresses_do_not_turn_tls_off() {
    let site = Site::with_founders(2);
    let nodes = site.start::<Raft>(|config| config).await;
    assert_eq!(nodes[0].propose(Command::Push(1)).await, Ok(1));
    for node in &nodes {
        node.shutdown().await.unwrap();
    }
    let [certificate, key, ca] = certificates(&site, "ours");
    let nodes = site.start::<Raft>(|config| config.tls(&certificate, &key, &ca)).await;
    assert_eq!(nodes[0].propose(Command::Push(2)).await, Ok(2));
}

#[tokio::test]
async fn tls_keeps_out_a_node_of_another_ca() {
    let site = Site::with_founders(3);
    let ours = certificates(&site, "ours");
    let theirs = certificates(&site, "theirs");
    let start = async |id, [certificate, key, ca]: [_; 3], timeout| {
        let config = site
            .config(id)
            .create_new(id != 2)
            .tls(certificate, key, ca)
            .request_timeout(Duration::from_secs(timeout));
        Node::start(config, List::default()).await.unwrap()
    };
    let nodes =
        [start(1, ours.clone(), 30).await, start(2, ours, 30).await, start(3, theirs, 1).await];
    assert_eq!(nodes[0].propose(Command::Push(1)).await, Ok(1));
    assert!(nodes[2].read(|_| ()).await.is_err());
    assert_eq!(nodes[2].read_stale(|list| list.0.len()).await.unwrap(), 0);
}

#[tokio::test]
async fn a_node_without_its_data_does_not_start() {
    let site = Site::with_founders(3);
    let nodes = site.start::<Raft>(|config| config).await;
    // Until node 1 has published itself, a twin without data gets as far as the port, which is
    // taken.
    until(async || {
        let empty = tempfile::tempdir().unwrap();
        refusal(site.config_in(1, empty.path())).await.contains("has run before")
    })
    .await;
    assert!(refusal(site.config(1)).await.contains("in use"));
    nodes[0].shutdown().await.unwrap();

    let directory = site.1.path().join("1");
    assert!(
        refusal(Config::new(2, &directory, (1..).zip(site.0[..3].to_vec())))
            .await
            .contains("belongs to node 1")
    );
    assert!(refusal(site.config(1).cluster_name("other")).await.contains("another name"));
    for file in std::fs::read_dir(&directory)
        .unwrap()
        .flatten()
        .filter(|file| file.file_name() != "node.json")
    {
        std::fs::remove_file(file.path()).unwrap();
    }
    assert!(refusal(site.config(1)).await.contains("has run before"));
    std::fs::remove_dir_all(&directory).unwrap();
    assert!(refusal(site.config(1)).await.contains("has run before"));
}

#[tokio::test]
async fn a_bad_configuration_is_named() {
    let site = Site::with_founders(1);
    let with =
        |founders: &[(u64, &str)]| Config::new(1, site.1.path(), founders.to_vec()).insecure();
    let _taken = TcpListener::bind(&site.0[0]).unwrap();
    for (config, cause) in [
        (with(&[]), "1 to 31 founders"),
        (with(&[(1, "localhost")]), "host:port"),
        (with(&[(1, "a:1"), (1, "a:2")]), "another founder"),
        (with(&[(0, "a:1")]), "must not be 0"),
        (with(&[(2, "a:1")]), "Config::join"),
        (site.config(1).election_timeout(Duration::ZERO), "between 50 ms"),
        (site.config(1).tls("no.pem", "no.key", "no.ca"), "no."),
        (site.config(1), "cannot listen"),
    ] {
        let refusal = refusal(config).await;
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[tokio::test]
async fn a_bad_command_is_refused_and_a_panic_stops_the_node() {
    let site = Site::with_founders(1);
    let node = site.start::<Raft>(|config| config).await.remove(0);
    assert!(matches!(node.propose(Command::Unreadable).await, Err(Error::Refused(_))));
    let error = node.propose(Command::Panic).await.unwrap_err();
    assert!(error.to_string().contains("a planted bug"), "{error}");
    let Error::InDoubt { stop: Some(stop) } = error else { panic!("{error:?}") };
    assert_eq!(node.read(|_| ()).await, Err(Error::Stopped(stop.clone())));
    assert_eq!(node.propose(Command::Push(1)).await, Err(Error::Stopped(stop)));
    assert_eq!(node.status().leader, None);
}

/// A node on an older copy of its directory is repaired, applies nothing twice, and gets the
/// replies of its own commands.
#[tokio::test]
async fn an_older_copy_is_repaired() {
    let site = Site::with_founders(3);
    let (nodes, copy) = (site.start::<Raft>(|config| config).await, site.1.path().join("copy"));
    nodes[0].propose(Command::Push(1)).await.unwrap();
    nodes[0].shutdown().await.unwrap();
    let copied =
        std::process::Command::new("cp").arg("-a").args([&site.1.path().join("1"), &copy]).status();
    assert!(copied.unwrap().success());
    for (number, config) in [(2, site.config(1)), (3, site.config_in(1, &copy))] {
        let node = Node::start(config, List::default()).await.unwrap();
        until(async || node.read(|_| ()).await.is_ok()).await;
        assert_eq!(node.propose(Command::Push(number)).await, Ok(number as usize));
        node.shutdown().await.unwrap();
    }
    assert_eq!(nodes[1].read(|list| list.0.clone()).await.unwrap(), [1, 2, 3]);
}

/// A new cluster with the same name and IDs takes over the address of a node that never ran; each
/// keeps its own commands.
#[tokio::test]
async fn clusters_at_one_address_refuse_each_other() {
    let site = Site::with_founders(3);
    let mut other = Site::with_founders(3);
    other.0[2].clone_from(&site.0[2]);
    let name = site.1.path().to_string_lossy();
    let mut nodes = Vec::new();
    for (site, id) in [(&site, 1), (&site, 2), (&other, 1), (&other, 3)] {
        nodes.push(
            Node::start(site.config(id).cluster_name(name.clone()), List::default()).await.unwrap(),
        );
    }
    for (node, number) in [(&nodes[0], 1), (&nodes[2], 2)] {
        until(async || node.read(|_| ()).await.is_ok()).await;
        assert_eq!(node.propose(Command::Push(number)).await, Ok(1));
    }
}
