//! A client that reads all keys again and again, to see how long the others wait.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use synod_api::Method;
use synod_api::etcdserverpb as pb;

use crate::connect::call;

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
    pub(crate) fn start(endpoint: SocketAddr, form: Form, keys: u64) -> Result<Reader> {
        let stopped = Arc::new(AtomicBool::new(false));
        let stop = stopped.clone();
        let thread = thread::Builder::new().name("greedy".to_owned()).spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let began = Instant::now();
            let mut read = 0;
            while !stop.load(Ordering::Relaxed) {
                match form {
                    Form::Grpc => runtime.block_on(by_grpc(endpoint))?,
                    Form::Json => as_json(endpoint)?,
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

async fn by_grpc(endpoint: SocketAddr) -> Result<()> {
    let everything = Bytes::from_static(b"\0");
    let request =
        pb::RangeRequest { key: everything.clone(), range_end: everything, ..pb::RangeRequest::default() };
    // The pairs are skipped: only the server's work counts.
    call::<()>(endpoint, Method::Range, &request).await
}

fn as_json(endpoint: SocketAddr) -> Result<()> {
    let mut stream = TcpStream::connect(endpoint)?;
    let body = r#"{"key":"AA==","range_end":"AA=="}"#;
    let length = body.len();
    write!(
        stream,
        "POST /v3/kv/range HTTP/1.1\r\nHost: {endpoint}\r\nContent-Type: application/json\r\n\
         Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    )?;
    let mut piece = vec![0; 1 << 18];
    let mut first = true;
    loop {
        let length = stream.read(&mut piece)?;
        if first {
            let answer = String::from_utf8_lossy(&piece[..length.min(40)]);
            ensure!(answer.starts_with("HTTP/1.1 200"), "the gateway answered: {answer}");
            first = false;
        }
        if length == 0 {
            return Ok(());
        }
    }
}
