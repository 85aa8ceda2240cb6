//! The work of each period: a compaction, then a list of all pods in pages.

use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;

use super::plan::{Clock, GRACE, Plan};
use crate::compact::Compactions;
use crate::connection::Connection;
use crate::objects::prefix_end;
use crate::wire::{Received, Wants};
use crate::workload::framed;

/// Objects in a page: the default of kubectl and client-go.
const PAGE: i64 = 500;

/// The lists and compactions of a run.
#[derive(Default)]
pub(super) struct Lister {
    pub(super) compactions: Compactions,
    /// The durations of the complete lists.
    pub(super) times: Vec<Duration>,
    pub(super) errors: Vec<String>,
}

impl Lister {
    /// Runs until it is dropped. A list that outlasts its period delays the next compaction, which
    /// would abort it.
    pub(super) async fn run(&mut self, plan: &Plan, clock: &Clock) -> ! {
        let end = clock.begin + plan.duration;
        let mut due = clock.begin + plan.period;
        if plan.compacts {
            self.compactions.step(&plan.endpoints).await;
        }
        while due < end {
            tokio::time::sleep_until(due.into()).await;
            if plan.compacts {
                self.compactions.step(&plan.endpoints).await;
            }
            let started = Instant::now();
            if started >= end {
                break;
            }
            clock.end.set(end + plan.overtime);
            clock.list_end.set(Some(end + plan.overtime + GRACE));
            clock.listed.set(Some(0));
            match self.list(plan, clock).await {
                Ok(()) => self.times.push(started.elapsed()),
                Err(error) => self.errors.push(format!("{error:#}")),
            }
            let now = Instant::now();
            clock.end.set(now.clamp(end, end + plan.overtime));
            clock.list_end.set(Some(now));
            clock.listed.set(None);
            due = now.max(due + plan.period);
        }
        std::future::pending().await
    }

    async fn list(&self, plan: &Plan, clock: &Clock) -> Result<()> {
        let turn = self.times.len() + self.errors.len();
        let mut connection =
            Connection::connect(plan.endpoints[turn % plan.endpoints.len()]).await?;
        let prefix = plan.pods_prefix();
        let mut request = pb::RangeRequest {
            range_end: prefix_end(&prefix),
            key: prefix.into(),
            limit: PAGE,
            ..Default::default()
        };
        let mut count = 0;
        loop {
            let page = page(&mut connection, &request).await?;
            count += page.kvs.len() as u64;
            clock.listed.set(Some(count));
            let Some(last) = page.kvs.last().filter(|_| page.more) else { break };
            request.key = [&last.key[..], b"\0"].concat().into();
            if request.revision == 0 {
                request.revision = page.header.map_or(0, |header| header.revision);
            }
        }
        ensure!(count == plan.pods, "{count} pods were listed, not {}", plan.pods);
        Ok(())
    }
}

async fn page(
    connection: &mut Connection,
    request: &pb::RangeRequest,
) -> Result<pb::RangeResponse> {
    connection.wire.begin(&framed(Method::Range, request), 0, Wants::Answer);
    let mut answer = None;
    let message = poll_fn(|context| {
        connection.poll_turn(context, &mut |received| {
            if let Received::Ended { failure, message, .. } = received {
                answer = Some(failure.map_or(Ok(message), |why| Err(anyhow!(why))));
            }
        })?;
        answer.take().map_or(Poll::Pending, Poll::Ready)
    });
    Ok(pb::RangeResponse::decode(Bytes::from(message.await?))?)
}
