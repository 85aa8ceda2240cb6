//! Connections between nodes that the application supplies.

use std::sync::Arc;

use synod_net::{SuppliedStream, Supplier};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::error::{BoxError, StartError};

/// Your own connections between nodes, for [`Config::transport`](crate::Config::transport). With
/// it, a node opens no port: it shares the port, the TLS and the authentication of your service.
///
/// You dial a peer when the node asks, and hand over the connections that peers have opened. The
/// node checks the cluster and node IDs on each. **It does not authenticate the peer:** anyone who
/// reaches [`accept`](Transport::accept) can change the state.
///
/// Clones share the transport. It serves one node at a time, so each group in a process needs a
/// transport of its own, and a [name](crate::Config::cluster_name) of its own.
///
/// ```no_run
/// use synod::{Config, Transport};
/// use tokio::net::{TcpListener, TcpStream};
///
/// # async fn example() -> Result<(), synod::BoxError> {
/// let transport = Transport::new(|address| async move {
///     let stream = TcpStream::connect(address).await?;
///     stream.set_nodelay(true)?;
///     Ok(stream)
/// });
/// let config = Config::new(1, "data", [(1, "127.0.0.1:8080")]).transport(transport.clone());
///
/// // Accept connections before you start the node.
/// let listener = TcpListener::bind("127.0.0.1:8080").await?;
/// tokio::spawn(async move {
///     while let Ok((stream, _)) = listener.accept().await {
///         transport.accept(stream);
///     }
/// });
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Transport {
    pub(crate) supplier: Arc<Supplier>,
    /// Locked while a node uses the transport.
    in_use: Arc<Mutex<()>>,
}

impl Transport {
    /// A transport that connects with `dial`. Its argument is a node's `host:port` as you have
    /// configured it, which the node never resolves itself. The other end of the returned stream
    /// must be passed to [`accept`](Transport::accept) on that node's transport.
    ///
    /// `dial` runs on the node's own Tokio runtime, and must not block. It is cancelled after two
    /// seconds at first, gets up to ten if that was too short, and is called again after a failure.
    /// An error means that the peer is down, unless its cause is a timeout or an unreachable host.
    /// A node keeps up to three connections to each peer, and closes one that is silent for 5 s.
    pub fn new<F, T>(dial: impl Fn(String) -> F + Send + Sync + 'static) -> Transport
    where
        F: Future<Output = Result<T, BoxError>> + Send + 'static,
        T: AsyncRead + AsyncWrite + Send + 'static,
    {
        let dial = Arc::new(dial);
        let supplier = Supplier::new(move |address| {
            let dial = dial.clone();
            Box::pin(async move { Ok(Box::pin(dial(address).await?) as SuppliedStream) })
        });
        Transport { supplier: Arc::new(supplier), in_use: Arc::default() }
    }

    /// Hands over a connection that a peer's `dial` has opened, and returns at once. While no node
    /// uses this transport, the connection is closed, and the peer dials again.
    ///
    /// If you have read your own greeting through a buffer, pass the buffered stream: it may hold
    /// the peer's first bytes. The runtime that has accepted the connection must keep running.
    pub fn accept(&self, stream: impl AsyncRead + AsyncWrite + Send + 'static) {
        self.supplier.accept(Box::pin(stream));
    }

    /// Reserves the transport for one node. A second node would take the first one's connections.
    pub(crate) fn reserve(&self) -> Result<OwnedMutexGuard<()>, StartError> {
        self.in_use.clone().try_lock_owned().map_err(|_| {
            StartError::config("another node uses this `Transport`; create one for each node")
        })
    }
}
