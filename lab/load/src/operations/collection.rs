//! The objects under one prefix: writing them in random order, and reading all of them.
//!
//! Each read checks the number of its results, so that a server gains nothing by returning less.

use std::cell::{Cell, RefCell};
use std::ops::ControlFlow;

use anyhow::{Result, ensure};
use bytes::Bytes;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_client::Client;

use crate::objects::{Objects, prefix_end};
use crate::shuffle::shuffled;

/// The puts in one transaction. A hundred pods stay below the default limit of a request.
const BATCH: u64 = 100;

pub(super) struct Collection {
    prefix: &'static str,
    pub(super) count: u64,
    objects: RefCell<Objects>,
    /// The number of objects that were chosen so far.
    chosen: Cell<u64>,
}

impl Collection {
    pub(super) fn new(prefix: &'static str, count: u64, bytes: usize) -> Collection {
        let objects = Objects::new(prefix.to_owned(), bytes, false).into();
        Collection { prefix, count, objects, chosen: Cell::new(0) }
    }

    /// Chooses each object once, and then each again in another order.
    fn next_id(&self) -> u64 {
        let chosen = self.chosen.replace(self.chosen.get() + 1);
        shuffled(chosen % self.count, self.count, chosen / self.count)
    }

    pub(super) fn next_key(&self) -> Bytes {
        self.objects.borrow().key(self.next_id())
    }

    pub(super) fn next_put(&self) -> pb::PutRequest {
        let id = self.next_id();
        let mut objects = self.objects.borrow_mut();
        let value = objects.value(id, self.chosen.get() as i64);
        pb::PutRequest { key: objects.key(id), value, ..Default::default() }
    }

    /// Writes every object once.
    pub(super) async fn write_all(&self, client: &mut Client) -> Result<()> {
        self.chosen.set(self.chosen.get().next_multiple_of(self.count));
        for first in (0..self.count).step_by(BATCH as usize) {
            let put = |_| pb::RequestOp { request: Some(Request::RequestPut(self.next_put())) };
            let success = (first..self.count.min(first + BATCH)).map(put).collect();
            client
                .call::<()>(Method::Txn, &pb::TxnRequest { success, ..Default::default() })
                .await?;
        }
        Ok(())
    }

    /// The request for all objects.
    pub(super) fn range(&self) -> pb::RangeRequest {
        pb::RangeRequest {
            key: self.prefix.into(),
            range_end: prefix_end(self.prefix),
            ..Default::default()
        }
    }

    /// Returns `found` if it is the number of objects.
    pub(super) fn check(&self, found: u64) -> Result<u64> {
        ensure!(found == self.count, "the server has found {found} keys, not {}", self.count);
        Ok(found)
    }

    /// Reads the page of `request`, and all further ones at the same revision.
    pub(super) async fn list(
        &self,
        client: &mut Client,
        mut request: pb::RangeRequest,
    ) -> Result<u64> {
        let mut found = 0;
        loop {
            let page: pb::RangeResponse = client.call(Method::Range, &request).await?;
            found += page.kvs.len() as u64;
            let Some(last) = page.kvs.last().filter(|_| page.more) else {
                return self.check(found);
            };
            request.key = [&last.key[..], b"\0"].concat().into();
            if request.revision == 0 {
                request.revision = page.header.map_or(0, |header| header.revision);
            }
        }
    }

    pub(super) async fn stream(&self, client: &mut Client) -> Result<u64> {
        let mut found = 0;
        let count = |part: pb::RangeStreamResponse| {
            found += part.range_response.map_or(0, |range| range.kvs.len() as u64);
            ControlFlow::Continue(())
        };
        client.stream(Method::RangeStream, &self.range(), count).await?;
        self.check(found)
    }

    /// Watches from a revision until `events` events have come.
    pub(super) async fn watch(
        &self,
        client: &mut Client,
        start_revision: i64,
        events: u64,
    ) -> Result<u64> {
        let pb::RangeRequest { key, range_end, .. } = self.range();
        let create =
            pb::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut seen = 0;
        let count = |response: pb::WatchResponse| {
            seen += response.events.len() as u64;
            if seen >= events || response.canceled {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        client.stream(Method::Watch, &request, count).await?;
        ensure!(seen == events, "the watch has had {seen} events, not {events}");
        Ok(seen)
    }
}
