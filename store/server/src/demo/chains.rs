//! The members' chains under proof of work, as the dashboard draws them.
//!
//! A member reports only its best chain. So the demo remembers the blocks that it has seen, and
//! can still show a branch after all members have abandoned it. A *tip* is the last block of a branch.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::future::join_all;
use serde_json::{Value, json};
use synod_core::CommandId;
use synod_kv::op::Op;

use super::catch_up::chain;
use super::cluster::Cluster;
use super::faults::name;
use super::history::shown;

/// The demo remembers the blocks of this many heights, which is one page of `/chain`.
const HEIGHTS_MAX: u64 = 1024;
/// The dashboard draws this many heights with writes, the latest ones.
const WRITE_COLUMNS_MAX: usize = 8;
/// The dashboard names this many writes of a block, or of an abandoned branch.
const WRITES_NAMED_MAX: usize = 3;
/// The dashboard draws this many abandoned branches, the latest ones.
const ABANDONED_BRANCHES_MAX: usize = 2;

/// A block's height and hash.
type BlockId = (u64, String);

/// The blocks of a branch, by height.
type Branch<'a> = BTreeMap<u64, (&'a BlockId, &'a SeenBlock)>;

struct SeenBlock {
    parent: BlockId,
    /// The member ID of its miner.
    miner: u64,
    /// The commands that change keys, each with its description.
    writes: Vec<(CommandId, String)>,
}

/// The recent blocks of all branches.
#[derive(Default)]
pub(super) struct BlockTree {
    blocks: BTreeMap<BlockId, SeenBlock>,
    /// The last known tip of each member. A stopped member keeps its branch.
    tips: BTreeMap<usize, BlockId>,
    /// The members' names by their IDs.
    names: BTreeMap<u64, String>,
    /// The confirmations that a write needs: its own block, and the blocks after it.
    confirmations: u64,
}

/// Adds the present chain of each running member to the tree.
pub(super) async fn observe(cluster: &Cluster, tree: &tokio::sync::Mutex<BlockTree>) {
    // The lock keeps an older answer from replacing a newer one.
    let mut tree = tree.lock().await;
    let ask = async |member| (chain(cluster, member).await, cluster.observe(member).await);
    let answers = join_all((0..cluster.size()).map(ask)).await;
    for (member, (page, observation)) in answers.into_iter().enumerate() {
        tree.names.extend(observation.map(|seen| (seen.id, name(member))));
        let Some(page) = page else { continue };
        tree.confirmations = page.options.confirmations;
        for block in &page.blocks {
            let id = (block.height, block.header.hash().to_string());
            if block.height == page.height {
                tree.tips.insert(member, id.clone());
            }
            // The blocks come newest first, and the ancestors of a known block are known.
            if tree.blocks.contains_key(&id) {
                break;
            }
            let commands = block.batch.iter();
            let writes = commands.filter_map(|it| Some((it.id, describe(it.payload.clone())?)));
            let parent = (block.height.saturating_sub(1), block.header.previous.to_string());
            let seen = SeenBlock { parent, miner: block.miner.0, writes: writes.collect() };
            tree.blocks.insert(id, seen);
        }
    }
    let highest = tree.tips.values().map(|(height, _)| *height).max().unwrap_or(0);
    tree.blocks.retain(|(height, _), _| height + HEIGHTS_MAX > highest);
}

/// A command in a few words; `None` if it changes no key.
fn describe(payload: Bytes) -> Option<String> {
    match <Op as synod_core::Wire>::decode_all(payload).ok()? {
        Op::Put(put) => Some(format!("{} = {}", shown(&put.key), shown(&put.value))),
        Op::DeleteRange(range) => Some(format!("delete {}", shown(&range.key))),
        Op::Txn(_) => Some("a transaction".to_owned()),
        _ => None,
    }
}

impl BlockTree {
    /// The branch that ends with this block, as far back as its blocks are known.
    fn branch(&self, tip: &BlockId) -> Branch<'_> {
        let parent = |(_, block): &(_, &SeenBlock)| self.blocks.get_key_value(&block.parent);
        let blocks = std::iter::successors(self.blocks.get_key_value(tip), parent);
        blocks.map(|(id, block)| (id.0, (id, block))).collect()
    }

    /// The branches that no member follows, the latest first, without the blocks that they share
    /// with a member's chain. Miners often find single blocks at the same time; those are left out
    /// unless they have writes.
    fn abandoned(&self, chains: &[Branch<'_>]) -> Vec<Branch<'_>> {
        let parents: BTreeSet<&BlockId> = self.blocks.values().map(|block| &block.parent).collect();
        let is_followed = |id: &BlockId| chains.iter().any(|chain| has_block(chain, id));
        let mut branches = Vec::new();
        for tip in self.blocks.keys().rev().filter(|id| !parents.contains(id) && !is_followed(id)) {
            let mut branch = self.branch(tip);
            branch.retain(|_, (id, _)| !is_followed(id));
            // Without a rival, these blocks may be old ones that the members no longer report.
            let has_rival = |height| chains.iter().any(|chain| chain.contains_key(height));
            let matters = branch.len() > 1 || writes_of(&branch).next().is_some();
            if matters && branch.keys().any(has_rival) {
                branches.push(branch);
            }
        }
        // A branch with writes is the one that the user looks for.
        branches.sort_by_key(|branch| writes_of(branch).next().is_none());
        branches.truncate(ABANDONED_BRANCHES_MAX);
        branches
    }

    /// The rows of blocks and the sentences that `chains.js` shows.
    pub(super) fn view(&self) -> Value {
        let chains: Vec<Branch<'_>> = self.tips.values().map(|tip| self.branch(tip)).collect();
        let abandoned = self.abandoned(&chains);
        let fork = fork_height(&chains);
        let heights = drawn_heights(&chains, &abandoned, fork);
        let undone: BTreeSet<CommandId> =
            abandoned.iter().flat_map(writes_of).map(|(_, id, _)| id).collect();

        let mut rows = Vec::new();
        for (member, chain) in self.tips.keys().zip(&chains) {
            // The members on one side of the fork get the same number, and so the same colour.
            let first = fork.and_then(|height| chain.get(&height)).map(|(id, _)| *id);
            let side = first.and_then(|id| chains.iter().position(|other| has_block(other, id)));
            let blocks = self.blocks_json(chain, &heights, &undone);
            rows.push(json!({ "member": name(*member), "side": side, "blocks": blocks }));
        }
        let mut story = vec![self.describe_fork(&chains, fork)];
        for branch in &abandoned {
            rows.push(json!({ "blocks": self.blocks_json(branch, &heights, &BTreeSet::new()) }));
            story.push(self.describe_abandoned(branch, &chains));
        }
        json!({
            "confirmations": self.confirmations,
            "fork": fork,
            "heights": heights,
            "rows": rows,
            "story": story,
        })
    }

    /// The blocks of a branch at the drawn heights. `undone` are the writes of abandoned blocks.
    fn blocks_json(
        &self,
        branch: &Branch<'_>,
        heights: &BTreeSet<u64>,
        undone: &BTreeSet<CommandId>,
    ) -> Value {
        let drawn = branch.values().filter(|((height, _), _)| heights.contains(height));
        Value::from_iter(drawn.map(|((height, hash), block)| {
            let writes = block.writes.iter().take(WRITES_NAMED_MAX);
            let writes = writes
                .map(|(id, text)| json!({ "text": text, "isMinedAgain": undone.contains(id) }));
            json!({
                "height": height,
                "hash": hash,
                "miner": self.names.get(&block.miner),
                "writes": Value::from_iter(writes),
                "moreWrites": block.writes.len().saturating_sub(WRITES_NAMED_MAX),
            })
        }))
    }

    fn describe_fork(&self, chains: &[Branch<'_>], fork: Option<u64>) -> String {
        let Some(fork) = fork else { return "All members follow one chain.".to_owned() };
        let tips = self.tips.keys().zip(chains).filter_map(|(member, chain)| {
            Some(format!("{} is at block {}", name(*member), chain.last_key_value()?.0))
        });
        format!(
            "The chain has forked after block {}: {}. When the sides meet, the branch with more work wins.",
            fork.saturating_sub(1),
            tips.collect::<Vec<_>>().join(", ")
        )
    }

    /// Says which branch has won, and what has become of the loser's writes.
    fn describe_abandoned(&self, branch: &Branch<'_>, chains: &[Branch<'_>]) -> String {
        let first = branch.keys().next().copied().unwrap_or_default();
        let last = branch.keys().next_back().copied().unwrap_or_default();
        let winners = chains.iter().flat_map(|chain| chain.range(first..=last).map(|(_, it)| it));
        let mut text = format!(
            "At block {first}, the branch of {} has won, and the branch of {} is abandoned.",
            self.miners(winners),
            self.miners(branch.values())
        );
        for (height, id, write) in writes_of(branch).take(WRITES_NAMED_MAX) {
            let again = chains.iter().flat_map(writes_of).find(|(_, other, _)| *other == id);
            text += &match again {
                Some((again, ..)) => format!(
                    " The write {write} of block {height} was undone, and is mined again in block {again}."
                ),
                None => {
                    format!(" The write {write} of block {height} is undone, and in no block now.")
                }
            };
        }
        text
    }

    /// The names of the members that have mined these blocks.
    fn miners<'a, 'b: 'a>(
        &self,
        blocks: impl Iterator<Item = &'a (&'b BlockId, &'b SeenBlock)>,
    ) -> String {
        let name = |block: &SeenBlock| self.names.get(&block.miner).map_or("?", String::as_str);
        let names: BTreeSet<&str> = blocks.map(|(_, block)| name(block)).collect();
        Vec::from_iter(names).join(" and ")
    }
}

fn has_block(branch: &Branch<'_>, id: &BlockId) -> bool {
    branch.get(&id.0).is_some_and(|(own, _)| *own == id)
}

/// The writes of a branch, oldest first: the height, the command and its description.
fn writes_of<'a>(branch: &'a Branch<'_>) -> impl Iterator<Item = (u64, CommandId, &'a str)> {
    branch.iter().flat_map(|(height, (_, block))| {
        block.writes.iter().map(|(id, text)| (*height, *id, text.as_str()))
    })
}

/// The lowest height at which two members have different blocks.
fn fork_height(chains: &[Branch<'_>]) -> Option<u64> {
    let differs = |id: &BlockId| {
        chains.iter().any(|other| other.contains_key(&id.0) && !has_block(other, id))
    };
    let blocks = chains.iter().flat_map(Branch::values);
    blocks.filter(|(id, _)| differs(id)).map(|(id, _)| id.0).min()
}

/// The heights that are worth a column: both sides of each fork, the tips, and the latest writes.
/// Most blocks are empty, and would soon push those out of sight.
fn drawn_heights(
    chains: &[Branch<'_>],
    abandoned: &[Branch<'_>],
    fork: Option<u64>,
) -> BTreeSet<u64> {
    let branches = || chains.iter().chain(abandoned);
    let written: BTreeSet<u64> =
        branches().flat_map(writes_of).map(|(height, ..)| height).collect();
    let mut heights: BTreeSet<u64> = written.into_iter().rev().take(WRITE_COLUMNS_MAX).collect();
    heights.extend(branches().filter_map(|branch| branch.keys().next_back()));
    let forks = abandoned.iter().filter_map(|branch| branch.keys().next().copied()).chain(fork);
    heights.extend(forks.flat_map(|height| [height.saturating_sub(1), height]));
    // The first block is built into the program, and no member reports it.
    heights.remove(&0);
    heights
}
