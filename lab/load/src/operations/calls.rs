//! The calls of each operation that is measured.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::future::{try_join, try_join_all};
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::{Client, ServerAddress};

use super::collection::Collection;
use crate::compact::revision;
use crate::connect::snapshot;
use crate::workload::guarded;

/// The clients of an operation on single keys, and the watchers of events. Each has a connection.
const CLIENTS: u64 = 16;
/// The time for watchers to open before their events begin. A later one catches up, and loses none.
const WATCHERS_OPEN: Duration = Duration::from_millis(20);

/// An operation. The numbers are the keys of a page.
#[derive(Clone, Copy)]
pub(super) enum Operation {
    Put,
    Txn,
    Get,
    Pages(i64),
    PodPages(i64),
    KeysOnly(i64),
    RangeStream,
    Count,
    Events,
    CatchUp,
    Renewal,
    Snapshot,
    Compaction,
    Deletion,
}

/// A filled store.
pub(super) struct Target {
    pub(super) endpoint: ServerAddress,
    objects: Collection,
    pods: Collection,
}

impl Target {
    pub(super) async fn fill(endpoint: ServerAddress, keys: u64) -> Result<Target> {
        let objects = Collection::new("/objects/", keys, 700);
        let target =
            Target { endpoint, objects, pods: Collection::new("/pods/", keys / 10, 10_000) };
        let mut client = target.connect().await?;
        target.pods.write_all(&mut client).await?;
        target.objects.write_all(&mut client).await?;
        Ok(target)
    }

    /// The events of one watch, and the renewals of one stream: enough to hide the cost of opening it,
    /// except in a store so small that it only checks the setup.
    fn messages(&self) -> u64 {
        (self.objects.count / 50).min(500)
    }

    async fn connect(&self) -> Result<Client> {
        Client::connect(&[self.endpoint], Vec::new()).await
    }

    /// Gives a compaction one old version of each object to remove, and a deletion all objects.
    pub(super) async fn prepare(&self, operation: Operation) -> Result<()> {
        let mut client = self.connect().await?;
        match operation {
            Operation::Compaction => {
                // The revision must be above that of the last compaction.
                client.call::<()>(Method::Put, &self.objects.next_put()).await?;
                self.compact(&mut client).await?;
                self.objects.write_all(&mut client).await
            }
            Operation::Deletion => self.objects.write_all(&mut client).await,
            _ => Ok(()),
        }
    }

    /// Runs an operation, and repeats it until `end` if it can be repeated. Returns the number of
    /// its units: calls, keys or events.
    pub(super) async fn run(&self, operation: Operation, end: Instant) -> Result<u64> {
        let clients = match operation {
            Operation::Compaction | Operation::Deletion => {
                return self.once(operation, &mut self.connect().await?).await;
            }
            Operation::Put | Operation::Txn | Operation::Get | Operation::Renewal => CLIENTS,
            _ => 1,
        };
        let repeat = async |_| {
            let mut client = self.connect().await?;
            let mut units = self.once(operation, &mut client).await?;
            while Instant::now() < end {
                units += self.once(operation, &mut client).await?;
            }
            anyhow::Ok(units)
        };
        Ok(try_join_all((0..clients).map(repeat)).await?.into_iter().sum())
    }

    async fn once(&self, operation: Operation, client: &mut Client) -> Result<u64> {
        let Target { objects, pods, .. } = self;
        let all = objects.range();
        match operation {
            Operation::Put => {
                client.call::<()>(Method::Put, &objects.next_put()).await?;
                Ok(1)
            }
            Operation::Txn => {
                let response: pb::TxnResponse =
                    client.call(Method::Txn, &guarded(objects.next_put())).await?;
                ensure!(response.succeeded, "the comparison has failed");
                Ok(1)
            }
            Operation::Get => {
                let request = pb::RangeRequest { key: objects.next_key(), ..Default::default() };
                let response: pb::RangeResponse = client.call(Method::Range, &request).await?;
                ensure!(response.kvs.len() == 1, "a key is missing");
                Ok(1)
            }
            Operation::Pages(limit) => {
                objects.list(client, pb::RangeRequest { limit, ..all }).await
            }
            Operation::PodPages(limit) => {
                pods.list(client, pb::RangeRequest { limit, ..pods.range() }).await
            }
            Operation::KeysOnly(limit) => {
                objects.list(client, pb::RangeRequest { limit, keys_only: true, ..all }).await
            }
            Operation::RangeStream => objects.stream(client).await,
            Operation::Count => {
                let request = pb::RangeRequest { count_only: true, ..all };
                let response: pb::RangeResponse = client.call(Method::Range, &request).await?;
                objects.check(response.count as u64)?;
                Ok(1)
            }
            Operation::Events => self.events(client).await,
            Operation::CatchUp => objects.watch(&mut self.connect().await?, 1, objects.count).await,
            Operation::Renewal => renew(client, self.messages()).await,
            Operation::Snapshot => {
                snapshot(self.endpoint).await?;
                Ok(objects.count + pods.count)
            }
            Operation::Compaction => {
                self.compact(client).await?;
                Ok(objects.count)
            }
            Operation::Deletion => {
                let request = pb::DeleteRangeRequest {
                    key: all.key,
                    range_end: all.range_end,
                    prev_kv: false,
                };
                let response: pb::DeleteRangeResponse =
                    client.call(Method::DeleteRange, &request).await?;
                objects.check(response.deleted as u64)
            }
        }
    }

    async fn compact(&self, client: &mut Client) -> Result<()> {
        let request =
            pb::CompactionRequest { revision: revision(self.endpoint, "0").await?, physical: true };
        Ok(client.call(Method::Compact, &request).await?)
    }

    /// Updates watched objects one by one, and returns the number of events of all watchers.
    async fn events(&self, client: &mut Client) -> Result<u64> {
        let next = revision(self.endpoint, "0").await? + 1;
        let watch =
            async |_| self.objects.watch(&mut self.connect().await?, next, self.messages()).await;
        let write = async {
            tokio::time::sleep(WATCHERS_OPEN).await;
            for _ in 0..self.messages() {
                client.call::<()>(Method::Put, &self.objects.next_put()).await?;
            }
            Ok(())
        };
        let (events, ()) = try_join(try_join_all((0..CLIENTS).map(watch)), write).await?;
        Ok(events.into_iter().sum())
    }
}

/// Renews a new lease on one stream, each time after the last response. Returns how often.
async fn renew(client: &mut Client, times: u64) -> Result<u64> {
    let lease: pb::LeaseGrantResponse =
        client.call(Method::LeaseGrant, &pb::LeaseGrantRequest { ttl: 600, id: 0 }).await?;
    let request = pb::LeaseKeepAliveRequest { id: lease.id };
    let (sender, mut more) = tokio::sync::mpsc::unbounded_channel::<pb::LeaseKeepAliveRequest>();
    let mut renewed = 0;
    let again = |response: pb::LeaseKeepAliveResponse| {
        renewed += 1;
        if renewed == times || response.ttl <= 0 {
            return ControlFlow::Break(());
        }
        sender.send(request).expect("the receiver outlives the call");
        ControlFlow::Continue(())
    };
    client.converse(Method::LeaseKeepAlive, &request, &mut more, again).await?;
    ensure!(renewed == times, "the lease was lost after {renewed} renewals");
    client.call::<()>(Method::LeaseRevoke, &pb::LeaseRevokeRequest { id: lease.id }).await?;
    Ok(renewed)
}
