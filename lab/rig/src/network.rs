//! The network between members: a TCP relay on loopback in front of each peer port.
//!
//! A cut link holds back its data, and the end of its connections, until it is healed. As in a real
//! partition, neither side is notified. Unlike a real one, data flows again at once, without TCP's
//! retransmission backoff.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use synod_core::Rng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::dialer::Socket;

/// The direction from one member to another, by their numbers.
pub type Link = (usize, usize);

const ANY_PORT: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 0);
const BUFFER_BYTES: usize = 32 << 10;
/// The reads of one direction of a connection that wait for their delay to pass.
const CHUNKS_IN_FLIGHT_MAX: usize = 1024;

/// How long data takes from one member to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    /// The average, in each direction.
    pub delay: Duration,
    /// The largest deviation from it, uniformly distributed. Data never overtakes earlier data.
    pub jitter: Duration,
}

/// The relays of one cluster, on a thread of their own.
pub(crate) struct Network {
    routes: Arc<Routes>,
    runtime: Handle,
    /// Dropping it stops the thread.
    _running: oneshot::Sender<()>,
}

/// What the relays share.
struct Routes {
    latency: Latency,
    /// Links among the members with numbers below this one have no latency.
    local_members: AtomicUsize,
    cuts: watch::Sender<BTreeSet<Link>>,
    /// The process of each member.
    pids: Mutex<BTreeMap<usize, u32>>,
    /// How often a connection was stalled by a cut.
    stalls: AtomicU64,
}

impl Network {
    pub(crate) fn new(latency: Latency) -> Result<Network> {
        check_proc()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (running, stopped) = oneshot::channel();
        std::thread::Builder::new()
            .name("relays".to_owned())
            .spawn(move || runtime.block_on(stopped))?;
        let routes = Routes {
            latency,
            local_members: 0.into(),
            cuts: watch::Sender::default(),
            pids: Mutex::default(),
            stalls: 0.into(),
        };
        Ok(Network { routes: Arc::new(routes), runtime: handle, _running: running })
    }

    /// Starts a relay for the peer port of a member, and returns its address.
    pub(crate) fn add_relay(&self, member: usize, port: SocketAddr) -> io::Result<SocketAddr> {
        let listener = std::net::TcpListener::bind(ANY_PORT)?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let _context = self.runtime.enter();
        let listener = TcpListener::from_std(listener)?;
        let routes = self.routes.clone();
        self.runtime.spawn(async move {
            loop {
                match listener.accept().await {
                    Ok((caller, _)) => {
                        drop(tokio::spawn(serve(caller, member, port, routes.clone())))
                    }
                    // Usually out of file descriptors: the pause avoids a busy loop.
                    Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
        });
        Ok(address)
    }

    /// Connections that this process opens belong to this member.
    pub(crate) fn set_process(&self, member: usize, pid: u32) {
        self.routes.pids.lock().insert(member, pid);
    }

    /// Exempts new connections among the first `count` members from the latency.
    pub(crate) fn set_local_members(&self, count: usize) {
        self.routes.local_members.store(count, Relaxed);
    }

    /// Cuts these links, and heals all others.
    pub(crate) fn set_cuts(&self, cuts: BTreeSet<Link>) {
        self.routes.cuts.send_replace(cuts);
    }

    /// How often a connection was stalled by a cut so far.
    pub(crate) fn stalls(&self) -> u64 {
        self.routes.stalls.load(Relaxed)
    }
}

/// Fails early where no connection could be attributed to a member.
fn check_proc() -> Result<()> {
    ensure!(cfg!(target_os = "linux"), "--cluster needs Linux");
    let listener = std::net::TcpListener::bind(ANY_PORT).context("cannot listen on 127.0.0.1")?;
    let stream = std::net::TcpStream::connect(listener.local_addr()?)
        .context("cannot connect to 127.0.0.1")?;
    let socket = Socket::find(stream.local_addr()?, listener.local_addr()?);
    ensure!(
        socket.is_some_and(|socket| socket.is_open_in(std::process::id())),
        "cannot route peers: /proc/net/tcp and /proc/PID/fd do not show this process's connections; --cluster needs Linux with /proc mounted"
    );
    Ok(())
}

impl Routes {
    /// The member that opened a connection.
    fn dialer(&self, source: SocketAddr, relay: SocketAddr) -> Option<usize> {
        let socket = Socket::find(source, relay)?;
        let pids = self.pids.lock().clone();
        let direct = pids.iter().find(|(_, pid)| socket.is_open_in(**pid));
        // A member's program may be a wrapper, whose descendant has the socket.
        let (member, _) =
            direct.or_else(|| pids.iter().find(|(_, pid)| socket.is_open_below(**pid)))?;
        Some(*member)
    }
}

/// Serves one connection to the member `to`. One that no member of this cluster opened is closed.
async fn serve(
    mut caller: TcpStream,
    to: usize,
    port: SocketAddr,
    routes: Arc<Routes>,
) -> io::Result<()> {
    // Connect before looking for the dialer, which takes milliseconds: a member that is down is
    // dialed often, and then this fails at once.
    let mut callee = TcpStream::connect(port).await?;
    let source = caller.peer_addr()?;
    let relay = caller.local_addr()?;
    let lookup = routes.clone();
    let Some(from) = tokio::task::spawn_blocking(move || lookup.dialer(source, relay)).await?
    else {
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

/// The bytes of one read; none at the end of the stream.
struct Chunk {
    bytes: Vec<u8>,
    due: Instant,
}

/// Copies one direction of a connection. It reads while earlier data is delayed, so that delays do
/// not add up.
async fn forward(
    from: ReadHalf<'_>,
    to: WriteHalf<'_>,
    link: Link,
    routes: &Routes,
) -> io::Result<()> {
    let is_local = link.0.max(link.1) < routes.local_members.load(Relaxed);
    let latency = if is_local { Latency::default() } else { routes.latency };
    // Without a delay there is no reason to read ahead: during a cut the data waits in the kernel's
    // buffers.
    let capacity = if latency == Latency::default() { 1 } else { CHUNKS_IN_FLIGHT_MAX };
    let (sender, receiver) = mpsc::channel(capacity);
    tokio::try_join!(read_chunks(from, sender, latency), write_chunks(receiver, to, link, routes))?;
    Ok(())
}

/// Reads until the stream ends or fails, and gives each chunk the time at which it is due.
async fn read_chunks(
    mut from: ReadHalf<'_>,
    chunks: mpsc::Sender<Chunk>,
    latency: Latency,
) -> io::Result<()> {
    let mut rng = Rng::new(RandomState::new().hash_one(()));
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let length = from.read(&mut buffer).await.unwrap_or(0);
        let delay =
            rng.span(latency.delay.saturating_sub(latency.jitter), latency.delay + latency.jitter);
        let chunk = Chunk { bytes: buffer[..length].to_vec(), due: Instant::now() + delay };
        let is_writer_gone = chunks.send(chunk).await.is_err();
        if is_writer_gone || length == 0 {
            return Ok(());
        }
    }
}

/// Writes each chunk once it is due and the link is not cut.
async fn write_chunks(
    mut chunks: mpsc::Receiver<Chunk>,
    mut to: WriteHalf<'_>,
    link: Link,
    routes: &Routes,
) -> io::Result<()> {
    let mut cuts = routes.cuts.subscribe();
    while let Some(chunk) = chunks.recv().await {
        // A timer would round a time that has passed up to the next millisecond.
        if chunk.due > Instant::now() {
            tokio::time::sleep_until(chunk.due).await;
        }
        if cuts.borrow().contains(&link) {
            routes.stalls.fetch_add(1, Relaxed);
            cuts.wait_for(|cuts| !cuts.contains(&link)).await.map_err(io::Error::other)?;
        }
        to.write_all(&chunk.bytes).await?;
    }
    to.shutdown().await
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpListener, TcpStream};

    use super::*;
    use crate::port::Port;
    use crate::wait::wait_for;

    /// A network in which this process is member 0.
    fn network(latency: Latency) -> Network {
        let network = Network::new(latency).expect("a network");
        network.set_process(0, std::process::id());
        network
    }

    /// Both ends of a connection from this process to member 1, through its relay.
    fn connect(network: &Network) -> (TcpStream, TcpStream) {
        let port = Port::reserve().expect("a port");
        let listener =
            TcpListener::bind(port.address()).expect("a member can bind its reserved port");
        let relay = network.add_relay(1, port.address()).expect("a relay");
        let caller = TcpStream::connect(relay).expect("it listens");
        (caller, listener.accept().expect("the relay connects").0)
    }

    /// The next byte; `None` at the end of the stream.
    fn receive(stream: &mut TcpStream) -> Option<u8> {
        let mut byte = [0];
        let length = stream.read(&mut byte).expect("it is open");
        (length == 1).then_some(byte[0])
    }

    fn is_silent(stream: &mut TcpStream) -> bool {
        stream.set_nonblocking(true).expect("a socket");
        let result = stream.read(&mut [0]);
        stream.set_nonblocking(false).expect("a socket");
        result.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    fn await_stalls(network: &Network, count: u64) {
        wait_for("a stall", || (network.stalls() == count).then_some(()))
            .expect("the cut takes effect");
    }

    /// A cut holds back the data of one direction only, and healing delivers it.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it needs Linux's /proc")]
    fn a_cut_holds_back_one_direction() {
        let network = network(Latency::default());
        network.set_cuts([(0, 1)].into());
        let (mut caller, mut callee) = connect(&network);
        caller.write_all(b"a").expect("it is open");
        await_stalls(&network, 1);
        callee.write_all(b"b").expect("it is open");
        assert_eq!(receive(&mut caller), Some(b'b'));
        assert!(is_silent(&mut callee));
        network.set_cuts(BTreeSet::new());
        assert_eq!(receive(&mut callee), Some(b'a'));
    }

    /// A member that is cut off does not learn that a connection was closed.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it needs Linux's /proc")]
    fn a_cut_holds_back_the_end_of_a_connection() {
        let network = network(Latency::default());
        network.set_cuts([(0, 1), (1, 0)].into());
        let (mut caller, mut callee) = connect(&network);
        caller.write_all(b"a").expect("it is open");
        callee.shutdown(Shutdown::Write).expect("it is open");
        await_stalls(&network, 2);
        assert!(is_silent(&mut caller) && is_silent(&mut callee));
        network.set_cuts(BTreeSet::new());
        assert_eq!(receive(&mut callee), Some(b'a'));
        assert_eq!(receive(&mut caller), None);
    }

    /// Data between members that are not cut off arrives late, and in order.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it needs Linux's /proc")]
    fn other_links_are_only_delayed() {
        let network = network(Latency {
            delay: Duration::from_millis(150),
            jitter: Duration::from_millis(50),
        });
        network.set_cuts([(0, 2), (2, 0), (1, 2), (2, 1)].into());
        let (mut caller, mut callee) = connect(&network);
        let sent = Instant::now();
        for byte in 0..100 {
            caller.write_all(&[byte]).expect("it is open");
        }
        assert_eq!(receive(&mut callee), Some(0));
        assert!(sent.elapsed() >= Duration::from_millis(100));
        for byte in 1..100 {
            assert_eq!(receive(&mut callee), Some(byte));
        }
        assert_eq!(network.stalls(), 0);
    }

    /// A process that is not a member cannot reach a member through its relay.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it needs Linux's /proc")]
    fn other_processes_are_refused() {
        let network = Network::new(Latency::default()).expect("a network");
        let (mut caller, mut callee) = connect(&network);
        // The relay may have closed the connection already.
        let _ = caller.write_all(b"a");
        assert_eq!(receive(&mut callee), None);
    }
}
