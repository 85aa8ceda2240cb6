//! A client that reads all keys again and again, to see how long the others wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::ServerAddress;
use synod_net::PeerSecurity;
use synod_net::http::{Connection, Request};

use crate::connect::call;

/// The timeout of one read of all keys as JSON.
const READ_TIMEOUT: Duration = Duration::from_secs(600);

/// How the client reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// By gRPC.
    Grpc,
    /// As JSON, by HTTP/1.1.
    Json,
}

/// The client, on a thread of its own, so that the others are measured without its work.
pub(crate) struct Reader {
    stopped: Arc<AtomicBool>,
    thread: JoinHandle<Result<(u64, Duration)>>,
}

impl Reader {
    /// Starts to read `keys` keys at a time.
    pub(crate) fn start(endpoint: ServerAddress, form: Form, keys: u64) -> Result<Reader> {
        let stopped = Arc::new(AtomicBool::new(false));
        let stop = stopped.clone();
        let thread = thread::Builder::new().name("greedy".to_owned()).spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let began = Instant::now();
            let mut read = 0;
            while !stop.load(Ordering::Relaxed) {
                match form {
                    Form::Grpc => runtime.block_on(by_grpc(endpoint))?,
                    Form::Json => runtime.block_on(as_json(endpoint))?,
                }
                read += keys;
            }
            Ok((read, began.elapsed()))
        })?;
        Ok(Reader { stopped, thread })
    }

    /// Ends after the present read; returns how many keys came in which time.
    pub(crate) fn stop(self) -> Result<(u64, Duration)> {
        self.stopped.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow!("the reader panicked"))?
    }
}

async fn by_grpc(endpoint: ServerAddress) -> Result<()> {
    let everything = Bytes::from_static(b"\0");
    let request = pb::RangeRequest {
        key: everything.clone(),
        range_end: everything,
        ..pb::RangeRequest::default()
    };
    // The pairs are skipped: only the server's work counts.
    call::<()>(endpoint, Method::Range, &request).await
}

async fn as_json(endpoint: ServerAddress) -> Result<()> {
    let body = Bytes::from_static(br#"{"key":"AA==","range_end":"AA=="}"#);
    let request =
        Request::post("/v3/kv/range").header("content-type", "application/json").body(body)?;
    let mut connection =
        Connection::open(&endpoint.into(), &PeerSecurity::default(), READ_TIMEOUT).await?;
    let status = connection.stream(request, |_| Ok(())).await?.status();
    ensure!(status.is_success(), "the gateway answered with HTTP status {status}");
    Ok(())
}
