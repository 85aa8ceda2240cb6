//! Clusters in one process, with real sockets and files.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use synod::protocol::Described;
use synod::{Config, DiskStateMachine, Node};
use tempfile::TempDir;
use tokio::net::TcpSocket;

/// The addresses of four nodes, and a directory for their data.
pub(crate) struct Site(
    pub(crate) Vec<String>,
    pub(crate) TempDir,
    usize,
    #[expect(dead_code, reason = "they reserve the ports")] [TcpSocket; 4],
    /// Whether node 1 is known to have created the cluster.
    AtomicBool,
);

/// Binds a port without listening. Linux lets a node bind it too, but gives it to no other test and
/// to no outgoing connection, even while that node is down.
fn reserve_port() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    socket
}

impl Site {
    pub(crate) fn with_founders(founders: usize) -> Site {
        let ports = [(); 4].map(|()| reserve_port());
        let addresses = ports.iter().map(|port| port.local_addr().unwrap().to_string()).collect();
        Site(addresses, tempfile::tempdir().unwrap(), founders, ports, AtomicBool::new(false))
    }

    /// Whether node 1 has ever started. Call it before deleting that node's directory.
    pub(crate) fn is_created(&self) -> bool {
        self.4.fetch_or(self.1.path().join("1/node.json").exists(), Relaxed);
        self.4.load(Relaxed)
    }

    /// The configuration of a founder. That of node 1 has `create_new` until that node has started.
    pub(crate) fn config(&self, id: u64) -> Config {
        self.config_in(id, &self.1.path().join(id.to_string()))
    }

    pub(crate) fn config_in(&self, id: u64, directory: &Path) -> Config {
        let founders = (1..).zip(self.0[..self.2].to_vec());
        self.named(Config::new(id, directory, founders).create_new(id == 1 && !self.is_created()))
    }

    /// The configuration of a node that is added later, at the address with this number.
    pub(crate) fn joiner(&self, number: usize) -> Config {
        let directory = self.1.path().join(number.to_string());
        self.named(Config::join(directory, &self.0[number - 1], &self.0[..self.2]))
    }

    fn named(&self, config: Config) -> Config {
        // Another test may get a port that this one has used.
        config
            .cluster_name(self.1.path().to_string_lossy())
            .request_timeout(Duration::from_secs(30))
    }

    pub(crate) async fn start_each<P: Described + Send + 'static, S: DiskStateMachine>(
        &self,
        change: impl Fn(Config) -> Config,
        machine: impl Fn(u64) -> S,
    ) -> Vec<Node<S>> {
        let starts = (1..=self.2 as u64)
            .map(|id| Node::start_with::<P>(change(self.config(id)), machine(id)));
        let nodes: Vec<_> = join_all(starts).await.into_iter().map(Result::unwrap).collect();
        for node in &nodes {
            until(async || node.read(|_| ()).await.is_ok()).await;
        }
        nodes
    }
}

pub(crate) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    for _ in 0..1200 {
        if holds().await {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("not within a minute");
}

/// The leader's place among these nodes.
pub(crate) async fn leader<S: DiskStateMachine>(nodes: &[Node<S>]) -> usize {
    let mut found = None;
    until(async || {
        found = nodes.iter().map(Node::status).position(|status| status.leader == Some(status.id));
        found.is_some()
    })
    .await;
    found.unwrap()
}

/// Runs a future on a thread without a runtime.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

#[track_caller]
pub(crate) fn fails_with<T>(result: Result<T, impl ToString>, words: &[&str]) {
    let error = result.err().expect("it must fail").to_string();
    assert!(words.iter().all(|word| error.contains(word)), "{error}");
}
