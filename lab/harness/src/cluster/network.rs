//! The network between members: a TCP proxy on loopback in front of each peer port.
//!
//! A cut link holds back its data, and the end of its connections, until it is healed. As in a real partition, neither
//! side is notified. Unlike a real one, data flows again at once, without TCP's retransmission backoff.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

use super::dialer::Socket;

/// The direction from one member to another, by their numbers.
pub type Link = (usize, usize);

const ANY_PORT: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 0);
const BUFFER_BYTES: usize = 32 << 10;

/// The proxies of one cluster, on a thread of their own, and the ports of its members.
pub(super) struct Network {
    routes: Arc<Routes>,
    runtime: Handle,
    reserved: Mutex<Vec<TcpSocket>>,
    /// Dropping it stops the thread.
    _running: oneshot::Sender<()>,
}

/// What the proxies share.
struct Routes {
    cuts: watch::Sender<BTreeSet<Link>>,
    /// The process of each member.
    pids: Mutex<BTreeMap<usize, u32>>,
    /// How often a connection was stalled by a cut.
    stalls: AtomicU64,
}

impl Network {
    pub(super) fn new() -> Result<Network> {
        check_proc()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (running, stopped) = oneshot::channel();
        std::thread::Builder::new().name("proxies".to_owned()).spawn(move || runtime.block_on(stopped))?;
        let routes = Routes { cuts: watch::Sender::default(), pids: Mutex::default(), stalls: 0.into() };
        Ok(Network {
            routes: Arc::new(routes),
            runtime: handle,
            reserved: Mutex::default(),
            _running: running,
        })
    }

    /// A free port for a member. It stays bound here without listening, so the member can bind it as well, and the
    /// kernel gives it to nobody else while the member is down.
    pub(super) fn reserve_port(&self) -> io::Result<SocketAddr> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(ANY_PORT.into())?;
        let address = socket.local_addr()?;
        self.reserved.lock().push(socket);
        Ok(address)
    }

    /// Starts a proxy for the peer port of a member, and returns its address.
    pub(super) fn add_proxy(&self, member: usize, port: SocketAddr) -> io::Result<SocketAddr> {
        let listener = std::net::TcpListener::bind(ANY_PORT)?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let _context = self.runtime.enter();
        let (listener, routes) = (TcpListener::from_std(listener)?, self.routes.clone());
        self.runtime.spawn(async move {
            loop {
                match listener.accept().await {
                    Ok((caller, _)) => drop(tokio::spawn(relay(caller, member, port, routes.clone()))),
                    // Usually out of file descriptors: the pause avoids a busy loop.
                    Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
        });
        Ok(address)
    }

    /// Connections that this process opens belong to this member.
    pub(super) fn set_process(&self, member: usize, pid: u32) {
        self.routes.pids.lock().insert(member, pid);
    }

    /// Cuts these links, and heals all others.
    pub(super) fn set_cuts(&self, cuts: BTreeSet<Link>) {
        self.routes.cuts.send_replace(cuts);
    }

    /// How often a connection was stalled by a cut so far.
    pub(super) fn stalls(&self) -> u64 {
        self.routes.stalls.load(Relaxed)
    }
}

/// Fails early where no connection could be attributed to a member.
fn check_proc() -> Result<()> {
    let listener = std::net::TcpListener::bind(ANY_PORT).context("cannot listen on 127.0.0.1")?;
    let stream =
        std::net::TcpStream::connect(listener.local_addr()?).context("cannot connect to 127.0.0.1")?;
    let socket = Socket::find(stream.local_addr()?, listener.local_addr()?);
    ensure!(
        socket.is_some_and(|socket| socket.is_open_in(std::process::id())),
        "cannot route peers: /proc/net/tcp and /proc/PID/fd do not show this process's connections; --cluster needs Linux with /proc mounted"
    );
    Ok(())
}

impl Routes {
    /// The member that opened a connection.
    fn dialer(&self, source: SocketAddr, proxy: SocketAddr) -> Option<usize> {
        let socket = Socket::find(source, proxy)?;
        let pids = self.pids.lock().clone();
        let direct = pids.iter().find(|(_, pid)| socket.is_open_in(**pid));
        direct.or_else(|| pids.iter().find(|(_, pid)| socket.is_open_below(**pid))).map(|(member, _)| *member)
    }
}

/// Serves one connection to the member `to`. One that no member of this cluster opened is closed.
async fn relay(mut caller: TcpStream, to: usize, port: SocketAddr, routes: Arc<Routes>) -> io::Result<()> {
    // First, because a member that is down is dialed often, and finding the dialer takes milliseconds.
    let mut callee = TcpStream::connect(port).await?;
    let (source, proxy, lookup) = (caller.peer_addr()?, caller.local_addr()?, routes.clone());
    let Some(from) = tokio::task::spawn_blocking(move || lookup.dialer(source, proxy)).await? else {
        return Ok(());
    };
    caller.set_nodelay(true)?;
    callee.set_nodelay(true)?;
    let ((requests, to_caller), (responses, to_callee)) = (caller.split(), callee.split());
    tokio::try_join!(
        forward(requests, to_callee, (from, to), &routes),
        forward(responses, to_caller, (to, from), &routes)
    )?;
    Ok(())
}

/// Copies one direction of a connection. During a cut nothing more is read, so the data waits in the kernel's buffers.
async fn forward(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    link: Link,
    routes: &Routes,
) -> io::Result<()> {
    let mut cuts = routes.cuts.subscribe();
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let length = from.read(&mut buffer).await.unwrap_or(0);
        if cuts.borrow().contains(&link) {
            routes.stalls.fetch_add(1, Relaxed);
            cuts.wait_for(|cuts| !cuts.contains(&link)).await.map_err(io::Error::other)?;
        }
        if length == 0 {
            return to.shutdown().await;
        }
        to.write_all(&buffer[..length]).await?;
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// Both ends of a connection from this process to member 1, through its proxy.
    fn connect(network: &Network) -> (TcpStream, TcpStream) {
        let port = network.reserve_port().expect("a port");
        let listener = TcpListener::bind(port).expect("a member can bind its reserved port");
        let caller = TcpStream::connect(network.add_proxy(1, port).expect("a proxy")).expect("it listens");
        (caller, listener.accept().expect("the proxy connects").0)
    }

    fn receive(stream: &mut TcpStream) -> io::Result<u8> {
        let mut byte = [0];
        stream.read_exact(&mut byte).map(|()| byte[0])
    }

    /// A cut holds back the data of one direction only, and healing delivers it.
    #[test]
    fn a_cut_holds_back_one_direction() {
        let network = Network::new().expect("a network");
        network.set_process(0, std::process::id());
        network.set_cuts([(0, 1)].into());
        let (mut caller, mut callee) = connect(&network);
        caller.write_all(b"a").expect("it is open");
        while network.stalls() == 0 {
            std::thread::yield_now();
        }
        callee.write_all(b"b").expect("it is open");
        assert_eq!(receive(&mut caller).expect("the other direction works"), b'b');
        callee.set_nonblocking(true).expect("a socket");
        assert_eq!(receive(&mut callee).expect_err("it is held back").kind(), io::ErrorKind::WouldBlock);
        callee.set_nonblocking(false).expect("a socket");
        network.set_cuts(BTreeSet::new());
        assert_eq!(receive(&mut callee).expect("it is delivered"), b'a');
    }

    /// A process that is not a member cannot reach a member through its proxy.
    #[test]
    fn other_processes_are_refused() {
        let network = Network::new().expect("a network");
        let (mut caller, mut callee) = connect(&network);
        // The proxy may have closed the connection already.
        let _ = caller.write_all(b"a");
        assert_eq!(receive(&mut callee).expect_err("nothing arrives").kind(), io::ErrorKind::UnexpectedEof);
    }
}
