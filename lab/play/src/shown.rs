//! How the playground draws each protocol's log.
//!
//! A protocol's `draw` applies one record of the disk to a [`Picture`]. A cell has a position, a
//! label (`mark`) such as the entry's term, and a text. A record does one of these things:
//!
//! - It writes an entry (`put`), or marks entries as decided (`decide`). Raft and primary-backup
//!   have no record of a decision, so the caller marks their cells from the replica's status.
//! - It replaces the entries up to `picture.base` by a snapshot (`compact_to`). In Raft and
//!   primary-backup each entry builds on the one before it. So they use `rebase`, which also
//!   removes the later entries if the log conflicts with the snapshot.
//! - It makes a promise to other replicas, such as a vote. The picture shows only the latest one.
//! - It changes nothing that is shown. `Life`, for example, only counts the replica's restarts.
//!
//! `TERM_NAME` is the protocol's word for a term, and is empty if it has none.
//! `TERM_IDENTIFIES_ENTRY` says that the same command in another term is another entry. It is false
//! for Paxos and PBFT, which propose the same value again in a later ballot or view.
//!
//! Each `FIRST_SCRIPT` is what the page plays when the user picks the protocol. Its durations only
//! have to give a working cluster, and their exact values are arbitrary. The command `sync n1`
//! completes the disk writes of n1.

use synod_core::Index;
use synod_protocols::ElectionTimer;
use synod_protocols::backup::{self, PrimaryBackup};
use synod_protocols::causal::{self, Causal};
use synod_protocols::multipaxos::{self, MultiPaxos};
use synod_protocols::paxos::{self, Paxos};
use synod_protocols::pbft::{self, Pbft};
use synod_protocols::pow::{self, Pow};
use synod_protocols::raft::{self, Body, Raft};
use synod_sim::families::Simulated;

use crate::picture::{
    Cell, CellState, MAIN_BRANCH, NO_COMMANDS, Picture, Shown, batch_text, members_text,
};

/// Five replicas, which run long enough to elect a leader before the first command comes.
const FIVE_WITH_A_LEADER: &str = concat!(
    "cluster 5 heartbeat=50ms election_timeout=200ms election_jitter=200ms\n",
    "run 600ms\n",
    "submit n1 hello\n",
);

impl Shown for Simulated<Raft> {
    const TERM_NAME: &'static str = "term";
    const TERM_IDENTIFIES_ENTRY: bool = true;
    const FIRST_SCRIPT: &'static str = FIVE_WITH_A_LEADER;

    fn election_timer(protocol: &Raft) -> Option<ElectionTimer> {
        protocol.election_timer()
    }

    fn draw(record: &raft::Record, picture: &mut Picture) {
        match record {
            raft::Record::Vote { term, voted_for } => {
                let vote = match voted_for {
                    Some(candidate) => format!("voted for {candidate:?}"),
                    None => "no vote".to_owned(),
                };
                picture.promise = format!("{vote} in term {}", term.0);
            }
            raft::Record::Entry { at, entry } => {
                replace_tail(picture, *at, format!("{:?}", entry.term), &entry.body);
            }
            raft::Record::SnapshotBase { last, .. } => {
                picture.rebase(last.index.0, &format!("{:?}", last.term));
            }
            raft::Record::Life(_) => {}
        }
    }
}

/// Draws an entry of Raft or primary-backup. A replica writes an entry into the middle of its log
/// only if the log conflicts with the leader's from there on, so all later entries are gone.
fn replace_tail(picture: &mut Picture, at: Index, term: String, body: &Body) {
    picture.truncate_from(at.0);
    let text = match body {
        Body::Batch(batch) => batch_text(batch),
        Body::Members(members) => members_text(members),
    };
    picture.put(at.0, term, text);
}

impl Shown for Simulated<MultiPaxos> {
    const TERM_NAME: &'static str = "ballot";
    const FIRST_SCRIPT: &'static str = FIVE_WITH_A_LEADER;

    fn election_timer(protocol: &MultiPaxos) -> Option<ElectionTimer> {
        protocol.election_timer()
    }

    fn draw(record: &multipaxos::Record, picture: &mut Picture) {
        match record {
            multipaxos::Record::Promised(ballot) => {
                picture.promise = format!("promised {ballot:?}")
            }
            multipaxos::Record::Accepted(pvalue) => {
                let text = match &pvalue.value {
                    multipaxos::Value::Batch(batch) => batch_text(batch),
                    multipaxos::Value::Members(members) => members_text(members),
                };
                // Positions are independent, so unlike in Raft the later entries stay.
                picture.put(pvalue.at.0, format!("{:?}", pvalue.ballot), text);
            }
            // One record decides all positions up to `last`. Those up to `base` have no cells.
            multipaxos::Record::Decided(last) => {
                for at in picture.base + 1..=last.0 {
                    picture.decide(at);
                }
            }
            multipaxos::Record::Base { at, .. } => picture.compact_to(at.0),
            multipaxos::Record::Life(_) => {}
        }
    }

    /// Records and status report decisions only up to the first open position. The leader also
    /// knows which later positions are decided.
    fn finish(protocol: Option<&MultiPaxos>, picture: &mut Picture) {
        let Some(protocol) = protocol else { return };
        for cell in picture.cells.values_mut() {
            let at = Index(cell.at);
            if at > protocol.decided() && protocol.is_chosen(at) {
                cell.state = CellState::Decided;
            }
        }
    }
}

/// Basic Paxos has no leader to watch, so it has no `election_timer`.
impl Shown for Simulated<Paxos> {
    const TERM_NAME: &'static str = "round";
    const FIRST_SCRIPT: &'static str = "cluster 3\nsubmit n1 hello\nsync n1\n";

    fn draw(record: &paxos::Record, picture: &mut Picture) {
        match record {
            paxos::Record::Promised { slot, ballot } => {
                picture.promise = format!("promised {ballot:?} in slot {}", slot.0);
            }
            paxos::Record::Accepted { slot, ballot, value } => {
                picture.put(slot.0, format!("{ballot:?}"), paxos_value_text(value));
            }
            paxos::Record::Chosen { slot } => picture.decide(slot.0),
            // This replica has not accepted the chosen value itself, so the cell has no ballot.
            paxos::Record::Learned { slot, value } => {
                picture.put(slot.0, "learned".to_owned(), paxos_value_text(value));
                picture.decide(slot.0);
            }
            paxos::Record::Base { at, .. } => picture.compact_to(at.0),
            paxos::Record::Life(_) => {}
        }
    }
}

fn paxos_value_text(value: &paxos::Value) -> String {
    match value {
        paxos::Value::Batch(batch) => batch_text(batch),
        paxos::Value::Members { members, .. } => members_text(members),
    }
}

impl Shown for Simulated<Pbft> {
    const TERM_NAME: &'static str = "view";
    const FIRST_SCRIPT: &'static str =
        "cluster 4 view_timeout=400ms heartbeat=100ms\nrun 50ms\nsubmit n1 hello\n";

    fn election_timer(protocol: &Pbft) -> Option<ElectionTimer> {
        protocol.election_timer()
    }

    fn draw(record: &pbft::Record, picture: &mut Picture) {
        match record {
            pbft::Record::View(view) => picture.promise = format!("left for view {}", view.0),
            pbft::Record::PrePrepare { view, at, proposal } => {
                picture.put(at.0, format!("{view:?}"), pbft_proposal_text(proposal));
            }
            // The replica got this decision from others, so the record has no view for the label.
            pbft::Record::Learned { at, proposal } => {
                picture.put(at.0, "learned".to_owned(), pbft_proposal_text(proposal));
                picture.decide(at.0);
            }
            // The cell exists since the pre-prepare, and cells have no state for "prepared". So
            // this record is shown as the replica's latest promise.
            pbft::Record::Prepared { at, .. } => {
                picture.promise = format!("prepared number {}", at.0)
            }
            pbft::Record::Decided { at, .. } => picture.decide(at.0),
            pbft::Record::Base(base) => picture.compact_to(base.point.at.0),
            // These change no cell. A stable checkpoint removes entries only through a later
            // `Base`.
            pbft::Record::Life(_) | pbft::Record::NewView(_) | pbft::Record::Stable(_) => {}
        }
    }
}

/// The commands of all requests in a proposal. The null request, which fills a gap, has none.
fn pbft_proposal_text(proposal: &pbft::Proposal) -> String {
    let batches: Vec<String> =
        proposal.requests.iter().map(|request| batch_text(&request.batch)).collect();
    let text = batches.join(" ");
    if text.is_empty() { NO_COMMANDS.to_owned() } else { text }
}

impl Shown for Simulated<PrimaryBackup> {
    const TERM_NAME: &'static str = "view";
    const TERM_IDENTIFIES_ENTRY: bool = true;
    const FIRST_SCRIPT: &'static str = concat!(
        "cluster 3 heartbeat=50ms election_timeout=200ms election_jitter=100ms ",
        "backup_timeout=200ms\n",
        "run 300ms\n",
        "submit n1 hello\n",
    );

    fn election_timer(protocol: &PrimaryBackup) -> Option<ElectionTimer> {
        protocol.election_timer()
    }

    fn draw(record: &backup::Record, picture: &mut Picture) {
        match record {
            // The replicas agree on each next view as in Paxos. All three records of that agreement
            // are shown as the promise, because none of them is an entry of the log.
            backup::Record::View(view) => picture.promise = format!("{view:?}"),
            backup::Record::Promised(ballot) => {
                picture.promise = format!("promised {ballot:?} for the next view")
            }
            backup::Record::Accepted { next, .. } => picture.promise = format!("accepted {next:?}"),
            backup::Record::Base(last) => picture.rebase(last.index.0, &format!("{:?}", last.view)),
            backup::Record::Entry { at, entry } => {
                replace_tail(picture, *at, format!("{:?}", entry.view), &entry.body);
            }
            backup::Record::Life(_) => {}
        }
    }
}

/// Causal broadcast has no positions that replicas share. A replica's cells are numbered in the
/// order of its own records. A *cast* is one broadcast message, and a *vector clock* counts casts
/// by the replica that sent them, their *origin*. The protocol makes no promises, so the vector
/// clock of the latest record is shown in place of a promise.
impl Shown for Simulated<Causal> {
    const TERM_NAME: &'static str = "";
    const FIRST_SCRIPT: &'static str = "cluster 3\nsubmit n1 hello\nsync n1\n";

    fn draw(record: &causal::Record, picture: &mut Picture) {
        match record {
            causal::Record::Base { vector, .. } => {
                // The vector counts the dropped casts of each origin. Each cast had one cell, so
                // their sum is the position of the last dropped cell.
                let casts_in_snapshot = vector.iter().map(|(_, count)| count).sum();
                picture.compact_to(casts_in_snapshot);
                picture.promise = format!("has seen {vector:?}");
            }
            causal::Record::Cast(cast) => {
                // The cast follows the last cell, or the snapshot if no cell comes after that.
                let last = picture.cells.values().next_back().map_or(picture.base, |cell| cell.at);
                let text = match &cast.body {
                    causal::Body::Batch(batch) => batch_text(batch),
                    // Causal broadcast has its own type of membership, which `members_text` does
                    // not take.
                    causal::Body::Members(members) => format!("{members:?}"),
                };
                // The label `n2:3` means the third cast of n2.
                picture.put(last + 1, format!("{:?}:{}", cast.origin, cast.number), text);
                // `past` counts the casts from others that the origin had before it sent this one.
                picture.promise =
                    format!("has seen {:?} and {:?}:{}", cast.past, cast.origin, cast.number);
            }
        }
    }
}

/// In proof of work, a replica keeps the blocks of all forks, so a height may have several cells,
/// each on its own branch. The records do not say which chain is the best one: `draw` puts each
/// block on any free branch, and `finish` moves the best chain to the main branch. The *tip* is the
/// last block of the best chain.
impl Shown for Simulated<Pow> {
    const TERM_NAME: &'static str = "height";
    // `drawn=2s` simulates mining: a miner finds a block after a random time of 2 s on average. It
    // uses `spacing` and resets the other options, so it must stand between them.
    const FIRST_SCRIPT: &'static str = concat!(
        "cluster 3 spacing=1s drawn=2s gossip_every=2s retarget_blocks=1000 confirmations=2\n",
        "run 5s\n",
        "submit n1 hello\n",
    );

    fn draw(record: &pow::Record, picture: &mut Picture) {
        match record {
            pow::Record::Block(block) => {
                let mut branch = MAIN_BRANCH;
                while picture.cells.contains_key(&(block.height, branch)) {
                    branch += 1;
                }
                let cell = Cell {
                    at: block.height,
                    branch,
                    mark: format!("{:?}", block.header.hash()),
                    text: format!("{} by {:?}", batch_text(&block.batch), block.miner),
                    state: picture.new_cell_state,
                    parent: format!("{:?}", block.header.previous),
                };
                picture.cells.insert((block.height, branch), cell);
            }
            // The root is the block at which the snapshot was taken.
            pow::Record::Root(root) => picture.compact_to(root.height),
        }
    }

    fn finish(protocol: Option<&Pow>, picture: &mut Picture) {
        let tip = match protocol {
            Some(pow) => {
                let (_height, hash, _work) = pow.tip();
                format!("{hash:?}")
            }
            // A replica that is down cannot name its tip, so its highest block stands in.
            None => match picture.cells.values().next_back() {
                Some(highest) => highest.mark.clone(),
                // Without blocks there is no chain to move.
                None => return,
            },
        };
        move_chain_to_main_branch(picture, tip);
    }
}

/// Moves the block with the hash `tip`, and all of its ancestors, to the main branch.
fn move_chain_to_main_branch(picture: &mut Picture, tip: String) {
    // Each block names only its parent, so the chain is followed from the tip downwards. A height
    // without the wanted block is skipped: a losing fork may be higher than the tip, because the
    // best chain is the one with the most work. A height with several blocks is listed several
    // times. The repeats find nothing, because by then the wanted block is one height lower.
    let heights: Vec<u64> = picture.cells.keys().map(|(height, _)| *height).collect();
    let mut wanted_hash = tip;
    for height in heights.into_iter().rev() {
        let mut rivals = picture.cells.range((height, MAIN_BRANCH)..(height + 1, MAIN_BRANCH));
        let Some((_, block)) = rivals.find(|(_, cell)| cell.mark == wanted_hash) else { continue };
        let branch = block.branch;
        wanted_hash = block.parent.clone();
        if branch != MAIN_BRANCH {
            swap_with_main_branch(picture, height, branch);
        }
    }
}

/// Exchanges the block on `branch` with the block of the same height on the main branch.
fn swap_with_main_branch(picture: &mut Picture, height: u64, branch: u32) {
    let promoted = picture.cells.remove(&(height, branch));
    let demoted = picture.cells.remove(&(height, MAIN_BRANCH));
    if let Some(cell) = promoted {
        picture.cells.insert((height, MAIN_BRANCH), Cell { branch: MAIN_BRANCH, ..cell });
    }
    if let Some(cell) = demoted {
        picture.cells.insert((height, branch), Cell { branch, ..cell });
    }
}
