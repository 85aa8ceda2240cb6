//! The port that the program calls: an HTTP proxy that records each message, and injects faults.
//!
//! The relay and the scenario share one thread. So no message passes between a scenario's check of
//! its trigger and the start of its fault.
//!
//! | file | contents |
//! |---|---|
//! | `control` | the faults that are switched on |
//! | `call` | forwards one call |
//! | `wire` | splits gRPC and JSON bodies into messages |
//! | `decode` | turns those messages into events |

mod call;
mod control;
mod decode;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::{TcpListener, TcpStream};

use self::call::Connection;
pub(crate) use self::control::{Relay, Route};

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// Serves the program's connections until the runtime is dropped.
pub(crate) async fn serve(relay: Arc<Relay>, listener: TcpListener, route: Route) {
    loop {
        let socket = match listener.accept().await {
            Ok((socket, _)) => socket,
            Err(error) => {
                relay.abort(anyhow!("cannot accept a connection of the program: {error}"));
                return;
            }
        };
        // A refusal would only add the client's backoff to the duration of the test.
        relay.wait_until(|switches| !switches.holds_connections).await;
        let relay = relay.clone();
        let breaks = relay.switches().breaks;
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = relay.wait_until(|switches| switches.breaks != breaks) => {}
                // A program may end its connection in any way, so an error is not reported.
                _ = serve_connection(&relay, socket, route) => {}
            }
        });
    }
}

async fn serve_connection(relay: &Arc<Relay>, socket: TcpStream, route: Route) -> Result<()> {
    socket.set_nodelay(true)?;
    let mut start = [0; 2];
    while socket.peek(&mut start).await? == 1 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    if start[0] == TLS_HANDSHAKE {
        relay.abort(anyhow!("the program uses TLS, but the test's store has none; use http://"));
        return Ok(());
    }
    // The preface of HTTP/2 begins with "PRI".
    let version = if start == *b"PR" { http::Version::HTTP_2 } else { http::Version::HTTP_11 };
    let connection = Arc::new(Connection::new(relay.clone(), version, route));
    let service = hyper::service::service_fn(|request| call::forward(connection.clone(), request));
    let socket = TokioIo::new(socket);
    if version == http::Version::HTTP_2 {
        // Like etcd, the relay does not limit the number of calls on a connection.
        let mut server = http2::Builder::new(TokioExecutor::new());
        server.max_concurrent_streams(None).serve_connection(socket, service).await?;
    } else {
        http1::Builder::new().title_case_headers(true).serve_connection(socket, service).await?;
    }
    Ok(())
}
