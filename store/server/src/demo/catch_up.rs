//! Waits until members have each other's writes.
//!
//! The applied index cannot show that. Under causal broadcast it counts writes, and two sides of a
//! partition may have the same number of different writes. Under proof of work it is the height of
//! a branch that may be abandoned. So the demo uses what a client would use: session tokens, or the
//! chain where there are no sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_core::CommandId;
use synod_front::call::session;
use synod_front::contract::{Cell, Level};
use synod_member::chain::ChainPage;

use super::cluster::{CALL_MAX, Cluster, LEVEL_HEADER};
use super::faults::name;

/// The writes that some members had at one moment.
#[derive(Default)]
pub(super) struct Goal {
    /// A session token of each member.
    tokens: Vec<String>,
    /// Under proof of work: the commands in the members' recent blocks, with the block's height.
    commands: BTreeMap<CommandId, u64>,
}

impl Goal {
    /// The writes that these members have now. A member that does not answer adds none.
    pub(super) async fn of(cluster: &Cluster, members: &[usize]) -> Goal {
        let mut goal = Goal::default();
        for &member in members {
            if !cluster.has_chain() {
                goal.tokens.extend(probe(cluster, member, Level::Eventual, &[]).await);
            } else if let Some(chain) = chain(cluster, member).await {
                for block in &chain.blocks {
                    let commands = block.batch.iter().map(|command| (command.id, block.height));
                    goal.commands.extend(commands);
                }
            }
        }
        goal
    }

    /// Waits until all these members have the writes. Returns whether that happened in time.
    pub(super) async fn reach(
        &self,
        cluster: &Cluster,
        members: &[usize],
        patience: Duration,
    ) -> bool {
        let all_have_writes = async || {
            let answers = members.iter().map(|member| self.is_reached_by(cluster, *member));
            !join_all(answers).await.contains(&false)
        };
        cluster.wait_until(patience, all_have_writes).await
    }

    async fn is_reached_by(&self, cluster: &Cluster, member: usize) -> bool {
        if !cluster.has_chain() {
            return probe(cluster, member, Level::Causal, &self.tokens).await.is_some();
        }
        let Some(chain) = chain(cluster, member).await else { return false };
        let Some(observation) = cluster.observe(member).await else { return false };
        let confirmed = (chain.height + 1).saturating_sub(chain.options.confirmations);
        let applied: BTreeSet<CommandId> = chain
            .blocks
            .iter()
            .filter(|block| block.height <= confirmed.min(observation.applied))
            .flat_map(|block| block.batch.iter().map(|command| command.id))
            .collect();
        // A page has only the recent blocks. Older commands are settled.
        let oldest = chain.blocks.last().map_or(chain.height + 1, |block| block.height);
        self.commands.iter().all(|(id, height)| *height < oldest || applied.contains(id))
    }
}

/// Waits until each running one of these members has the writes that any member on its side of the
/// partition has now. Returns whether that happened in time.
pub(super) async fn with_side(cluster: &Cluster, members: &[usize], patience: Duration) -> bool {
    let faults = cluster.current_faults();
    let sides: BTreeSet<usize> =
        members.iter().map(|member| faults.members[*member].side).collect();
    for side in sides {
        let mut running = faults.running_on(side);
        let goal = Goal::of(cluster, &running).await;
        running.retain(|member| members.contains(member));
        if !goal.reach(cluster, &running, patience).await {
            return false;
        }
    }
    true
}

/// Waits until every member has every write, and notes that in the history. No fault may be in
/// force. `before` has the writes from before the faults ended: by now a member may have rolled
/// some of them back, to mine them again.
pub(super) async fn everybody(cluster: &Cluster, before: &Goal, patience: Duration) -> bool {
    let began_at = cluster.history.lock().now();
    let all: Vec<usize> = (0..cluster.size()).collect();
    if !before.reach(cluster, &all, patience).await {
        return false;
    }
    // After a restart, the last committed writes may be applied nowhere yet.
    if cluster.contract.offer.linearizable == Cell::Yes {
        let has_read = async || probe(cluster, 0, Level::Linearizable, &[]).await.is_some();
        if !cluster.wait_until(patience, has_read).await {
            return false;
        }
    }
    // This second round covers the members that were stopped. It also covers a former asynchronous
    // primary, which reaches its own position without having dropped its lost writes.
    if !with_side(cluster, &all, patience).await {
        return false;
    }
    let mut revisions = BTreeMap::new();
    for (member, observation) in cluster.observe_all().await.into_iter().enumerate() {
        revisions.extend(observation.map(|seen| (name(member), seen.revision)));
    }
    cluster.history.lock().note_sync_point(began_at, revisions);
    true
}

/// Reads at a member, which first waits for the writes that the tokens cover. Returns the member's
/// own token; `None` if the read fails.
async fn probe(
    cluster: &Cluster,
    member: usize,
    level: Level,
    tokens: &[String],
) -> Option<String> {
    let reading = async {
        let mut client = cluster.connect(member).await.ok()?;
        let mut metadata = client.metadata().to_vec();
        metadata.push((LEVEL_HEADER.to_owned(), level.name().to_owned()));
        metadata.push((session::HEADER.to_owned(), tokens.join(",")));
        client.set_metadata(metadata);
        let request =
            pb::RangeRequest { key: "any".into(), count_only: true, ..Default::default() };
        let _: pb::RangeResponse = client.call(Method::Range, &request).await.ok()?;
        client.session_token().map(str::to_owned)
    };
    tokio::time::timeout(CALL_MAX, reading).await.ok()?
}

/// The newest blocks of a member's best chain.
pub(super) async fn chain(cluster: &Cluster, member: usize) -> Option<ChainPage> {
    ChainPage::from_json(&cluster.page(member, &format!("/chain?height={}", u64::MAX)).await?)
}
