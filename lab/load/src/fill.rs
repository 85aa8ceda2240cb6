//! Writes the keys for a run's reads in advance, in random order.

use std::future::poll_fn;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Poll;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use bytes::Bytes;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::ServerAddress;
use synod_core::Rng;

use crate::connection::Connection;
use crate::shuffle::shuffled;
use crate::wire::{Received, Wants};
use crate::workload::{Ask, drawn, framed, key_name};

/// How long the server may send no response.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Writes keys 0 to `keys` with values of one length.
///
/// # Errors
/// As for [`fill_with`].
pub async fn fill(
    endpoint: ServerAddress,
    keys: u64,
    key_bytes: usize,
    value_bytes: usize,
) -> Result<()> {
    fill_with(endpoint, keys, key_bytes, value_bytes..=value_bytes).await
}

/// Writes keys 0 to `keys`, up to a hundred per transaction, over a few connections; the length of
/// values is uniformly distributed.
///
/// # Errors
/// The first failure, or no response for half a minute.
pub async fn fill_with(
    endpoint: ServerAddress,
    keys: u64,
    key_bytes: usize,
    lengths: RangeInclusive<usize>,
) -> Result<()> {
    const LINES: u64 = 4;
    const UNDER_WAY: usize = 8;
    let mut rng = Rng::new(7);
    let value: Bytes = (0..*lengths.end()).map(|_| rng.below(256) as u8).collect::<Vec<_>>().into();
    let per = (500_000 / (value.len() + 64)).clamp(1, 100) as u64;
    let batches = Arc::new(AtomicU64::new(0));
    let answered = Arc::new(AtomicU64::new(0));
    let tasks = tokio::task::LocalSet::new();
    let mut running = tokio::task::JoinSet::new();
    for _ in 0..LINES {
        let batches = batches.clone();
        let answered = answered.clone();
        let value = value.clone();
        let lengths = lengths.clone();
        let filling = async move {
            let mut connection = Connection::connect(endpoint).await?;
            let mut failed = None;
            let mut exhausted = false;
            poll_fn(|context| -> Poll<Result<()>> {
                loop {
                    while connection.wire.in_flight() < UNDER_WAY && !exhausted {
                        let first = batches.fetch_add(1, Relaxed) * per;
                        exhausted = first >= keys;
                        if !exhausted {
                            let ask = several(
                                first..keys.min(first + per),
                                keys,
                                key_bytes,
                                &value,
                                &lengths,
                            );
                            connection.wire.begin(&ask, 0, Wants::End);
                        }
                    }
                    if let Err(error) = connection.poll_write(context) {
                        return Poll::Ready(Err(error));
                    }
                    let read = connection.poll_read(context, &mut |received| {
                        if let Received::Ended { failure, .. } = received {
                            failed = failed.take().or(failure);
                            answered.fetch_add(1, Relaxed);
                        }
                    });
                    if let Some(why) = failed.take() {
                        return Poll::Ready(Err(anyhow!("cannot fill the store: {why}")));
                    }
                    match read {
                        Err(error) => return Poll::Ready(Err(error)),
                        Ok(_) if exhausted && connection.wire.in_flight() == 0 => {
                            return Poll::Ready(Ok(()));
                        }
                        Ok(true) => {}
                        Ok(false) => return Poll::Pending,
                    }
                }
            })
            .await
        };
        running.spawn_local_on(filling, &tasks);
    }
    tasks
        .run_until(async {
            let mut before = 0;
            loop {
                match tokio::time::timeout(SILENCE_MAX, running.join_next()).await {
                    Ok(None) => return Ok(()),
                    Ok(Some(ended)) => ended??,
                    Err(_) if answered.load(Relaxed) > before => before = answered.load(Relaxed),
                    Err(_) => bail!(
                        "cannot fill the store: no response from {endpoint} for {SILENCE_MAX:?}"
                    ),
                }
            }
        })
        .await
}

/// A transaction that puts the keys at these positions of the random order.
fn several(
    positions: Range<u64>,
    keys: u64,
    key_bytes: usize,
    value: &Bytes,
    lengths: &RangeInclusive<usize>,
) -> Ask {
    let mut rng = Rng::new(positions.start);
    let op = |position| {
        let key = shuffled(position, keys, 0);
        let value = value.slice(..drawn(lengths, &mut rng));
        let put =
            pb::PutRequest { key: key_name(key, key_bytes), value, ..pb::PutRequest::default() };
        pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }
    };
    framed(
        Method::Txn,
        &pb::TxnRequest { success: positions.map(op).collect(), ..pb::TxnRequest::default() },
    )
}
