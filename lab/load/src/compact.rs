//! Compaction during a load, as Kubernetes does it: every period, up to the revision of one period
//! earlier.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::ServerAddress;

use crate::connect::call;

/// The compactions of a run.
#[derive(Clone, Debug, Default)]
pub struct Compactions {
    /// The number that succeeded.
    pub count: u64,
    /// Failures, by message.
    pub errors: BTreeMap<String, u64>,
    /// The revision at the last step.
    previous: Option<i64>,
    compacted: i64,
}

/// The current revision, by a linearizable read.
pub(crate) async fn revision(endpoint: ServerAddress, key: &str) -> Result<i64> {
    let range =
        pb::RangeRequest { key: key.to_owned().into(), count_only: true, ..Default::default() };
    let answer: pb::RangeResponse = call(endpoint, Method::Range, &range).await?;
    Ok(answer.header.map_or(0, |header| header.revision))
}

impl Compactions {
    /// Compacts up to the revision of the previous step. The first step only reads the revision.
    pub(crate) async fn step(&mut self, endpoints: &[ServerAddress]) {
        let mut failure = None;
        for endpoint in endpoints {
            match self.step_at(*endpoint).await {
                Ok(()) => return,
                Err(error) => failure = Some(format!("{error:#}")),
            }
        }
        *self.errors.entry(failure.unwrap_or_default()).or_default() += 1;
    }

    async fn step_at(&mut self, endpoint: ServerAddress) -> Result<()> {
        let now = revision(endpoint, "0").await?;
        if let Some(revision) = self.previous.filter(|previous| *previous > self.compacted) {
            let request = pb::CompactionRequest { revision, physical: false };
            match call::<pb::CompactionResponse>(endpoint, Method::Compact, &request).await {
                Ok(_) => self.count += 1,
                // By an earlier run, or by the server itself.
                Err(error) if error.to_string().contains("has been compacted") => {}
                Err(error) => return Err(error),
            }
            self.compacted = revision;
        }
        self.previous = Some(now);
        Ok(())
    }

    /// Compacts every period, if there is one, until it is dropped.
    pub(crate) async fn repeat(
        &mut self,
        endpoints: &[ServerAddress],
        period: Option<Duration>,
    ) -> ! {
        let Some(period) = period else { std::future::pending::<!>().await };
        let mut ticks = tokio::time::interval(period);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.step(endpoints).await;
        }
    }
}
