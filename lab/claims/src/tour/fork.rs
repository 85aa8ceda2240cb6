//! The stop on the finality of proof of work: many races against an attacker, and the blocks of one
//! race.
//!
//! A race only draws who finds each block. The race that is shown is then mined by two real
//! replicas, and the tree is drawn from the blocks on the honest replica's disk.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use synod_chart::{Color, Tree, page};
use synod_core::{NodeId, Rng};
use synod_protocols::pow::{Pow, Race, Record, Side, exact};
use synod_sim::families::PowFamily;

use super::answer::{Answer, counted, sketched_findings, yes_or_no};
use super::pictures;
use super::recording::{Recording, words};

const ATTACKER_SHARE: f64 = 0.2;
const RACES: usize = 10_000;

/// The replica that mines for all honest miners, and the attacker's replica.
const HONEST: NodeId = NodeId(1);
const ATTACKER: NodeId = NodeId(2);

/// The transactions of the two chains. They stand for two ways of spending the same coin.
const PAYMENT: &str = "pay-the-shop";
const DOUBLE_SPEND: &str = "pay-myself";

/// Attempts to undo a payment.
pub(super) struct Attacks {
    won: usize,
    /// By Rosenfeld's formula.
    expected: f64,
    /// One of the races.
    fork: Fork,
}

/// The blocks of a race, after the attacker has published his chain.
struct Fork {
    tree: Tree,
    is_undone: bool,
}

impl Fork {
    fn verdict(&self) -> &'static str {
        if self.is_undone {
            "In this race, the payment is undone."
        } else {
            "In this race, the payment stands."
        }
    }
}

pub(super) fn race(seed: u64) -> Result<[Attacks; 2]> {
    let mut rng = Rng::new(seed);
    let mut attack = |confirmations, shown: fn(&Race) -> Option<&[Side]>| {
        let races: Vec<Race> =
            (0..RACES).map(|_| Race::run(ATTACKER_SHARE, confirmations, &mut rng)).collect();
        let example = races.iter().find_map(|race| Some((race, shown(race)?)));
        let (example, miners) = example.context("no race is short enough to draw")?;
        let fork = mine(seed, confirmations, miners)?;
        ensure!(fork.is_undone == example.is_won, "the replica contradicts the race");
        let won = races.iter().filter(|race| race.is_won).count();
        Ok(Attacks { won, expected: exact(ATTACKER_SHARE, confirmations) * RACES as f64, fork })
    };
    Ok([attack(6, failed_attack)?, attack(1, successful_attack)?])
}

/// The miners of a race that the attacker lost although he found a block or two, until the shop
/// delivered.
fn failed_attack(race: &Race) -> Option<&[Side]> {
    let mut honest = (0..race.found.len()).filter(|block| race.found[*block] == Side::Honest);
    let miners = &race.found[..=honest.nth(race.z as usize - 1)?];
    let attacker_blocks = miners.len() - race.z as usize;
    (!race.is_won && (1..=2).contains(&attacker_blocks)).then_some(miners)
}

/// The miners of a short race that the attacker won.
fn successful_attack(race: &Race) -> Option<&[Side]> {
    (race.is_won && (3..=6).contains(&race.found.len())).then_some(&race.found)
}

/// Lets two replicas mine in this order without hearing each other, and then delivers all their
/// blocks.
fn mine(seed: u64, confirmations: u32, miners: &[Side]) -> Result<Fork> {
    // Gossip is so rare that each timeout of a replica is the discovery of a block.
    let mut recording = Recording::after::<PowFamily>(&format!(
        "cluster 2 seed={seed} spacing=1s drawn=10s gossip_every=10000s retarget_blocks=1000 \
         confirmations={confirmations}; run 2ms; submit {HONEST:?} {PAYMENT}; submit {ATTACKER:?} \
         {DOUBLE_SPEND}; drop"
    ))?;
    // In every race, the attacker has mined one block before he pays.
    for side in [Side::Attacker].iter().chain(miners) {
        let miner = if *side == Side::Honest { HONEST } else { ATTACKER };
        recording.run(&format!("timeout {miner:?}; sync all"))?;
    }
    recording.run("settle")?;
    let is_undone = !recording.ending()?.logs[0].1.iter().any(|command| command == PAYMENT);
    Ok(Fork { tree: draw(&recording)?, is_undone })
}

fn draw(recording: &Recording) -> Result<Tree> {
    let chain = recording.replica(HONEST)?.protocol().typed::<Pow>();
    let mut tree = Tree::new("last common block");
    let mut nodes = BTreeMap::from([(chain.options().genesis().hash(), 0)]);
    for record in &recording.cluster()?.nodes[&HONEST].disk.records {
        let Record::Block(block) = record.typed() else { continue };
        let hash = block.header.hash();
        let parent = *nodes.get(&block.header.previous).context("a block has no parent")?;
        let miner = if block.miner == HONEST { "honest" } else { "attacker" };
        let mut lines = vec![format!("{miner} #{} ({hash:?})", block.height)];
        if !block.batch.is_empty() {
            lines.push(words(&block.batch).replace('-', " "));
        }
        let is_on_best_chain = chain.block_at(block.height) == Some(hash);
        let color = if is_on_best_chain { Color::Teal } else { Color::Gray };
        nodes.insert(hash, tree.add(parent, color, lines));
    }
    Ok(tree)
}

pub(super) fn finality(runs: &[Attacks; 2]) -> Answer {
    let setups = ["The shop waits for six confirmations", "The shop waits for one confirmation"];
    let describe = |Attacks { won, expected, .. }: &Attacks| {
        format!(
            "the attacker undid {won} of {}. Rosenfeld's formula predicts {expected:.0}.",
            counted(RACES, "payment")
        )
    };
    let sketch = |run: &Attacks| format!("{}{}\n", run.fork.tree.text(), run.fork.verdict());
    let cards = setups
        .iter()
        .zip(runs)
        .map(|(setup, run)| page::frame(setup, run.fork.verdict(), &run.fork.tree.svg()));
    let caption = "The trees show a race that the attacker lost and a race that he won, after he has \
                   published his secret blocks. Find the block that pays the shop: it counts only if it is \
                   on the longer branch. A box gives a block's miner, its height, and four digits of its \
                   hash.";
    let legend = [(Color::Teal, "the chain with the most work"), (Color::Gray, "abandoned blocks")];
    Answer {
        reply: yes_or_no(runs[0].won < runs[1].won),
        findings: sketched_findings(setups, runs, describe, sketch),
        sketch_key: "Each tree shows the blocks of one race. The longer branch wins.",
        picture: pictures::cards(cards, caption, &legend),
    }
}
