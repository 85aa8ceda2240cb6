//! How the playground draws each protocol's log: which record puts what into which cell, and which
//! is a promise.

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

use crate::picture::{Cell, Picture, Shown, State, batch_words, member_words};

/// An entry of a log that has one writer at a time: what stood from there on is gone.
fn enter(picture: &mut Picture, at: Index, term: String, body: &Body) {
    picture.cut(at.0);
    let text = match body {
        Body::Batch(batch) => batch_words(batch),
        Body::Members(members) => member_words(members),
    };
    picture.put(at.0, term, text);
}

/// Five replicas, of which one leads when the first command comes.
const FIVE_WITH_A_LEADER: &str = "cluster 5 heartbeat=50ms election_timeout=200ms election_jitter=200ms\nrun 600ms\nsubmit n1 hello\n";

impl Shown for Simulated<Raft> {
    const TERM: &'static str = "term";
    const TERMS_TELL_APART: bool = true;
    const BEGINNING: &'static str = FIVE_WITH_A_LEADER;

    fn election_timer(protocol: &Raft) -> Option<ElectionTimer> {
        protocol.election_timer()
    }

    fn draw(record: &raft::Record, picture: &mut Picture) {
        match record {
            raft::Record::Vote { term, voted_for } => {
                let vote = voted_for.map_or("no vote".to_owned(), |to| format!("voted for {to:?}"));
                picture.promise = format!("{vote} in term {}", term.0);
            }
            raft::Record::Entry { at, entry } => {
                enter(picture, *at, format!("{:?}", entry.term), &entry.body);
            }
            raft::Record::SnapshotBase { last, .. } => picture.cover(last.index.0),
            raft::Record::Life(_) => {}
        }
    }
}

impl Shown for Simulated<MultiPaxos> {
    const TERM: &'static str = "ballot";
    const BEGINNING: &'static str = FIVE_WITH_A_LEADER;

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
                    multipaxos::Value::Batch(batch) => batch_words(batch),
                    multipaxos::Value::Members(members) => member_words(members),
                };
                picture.put(pvalue.at.0, format!("{:?}", pvalue.ballot), text);
            }
            multipaxos::Record::Decided(upto) => {
                (picture.base + 1..=upto.0).for_each(|at| picture.decide(at));
            }
            multipaxos::Record::Base { at, .. } => picture.cover(at.0),
            multipaxos::Record::Life(_) => {}
        }
    }
}

impl Shown for Simulated<Paxos> {
    const TERM: &'static str = "round";
    const BEGINNING: &'static str = "cluster 3\nsubmit n1 hello\nsync n1\n";

    fn draw(record: &paxos::Record, picture: &mut Picture) {
        let words = |value: &paxos::Value| match value {
            paxos::Value::Batch(batch) => batch_words(batch),
            paxos::Value::Members { members, .. } => member_words(members),
        };
        match record {
            paxos::Record::Promised { slot, ballot } => {
                picture.promise = format!("promised {ballot:?} in slot {}", slot.0);
            }
            paxos::Record::Accepted { slot, ballot, value } => {
                picture.put(slot.0, format!("{ballot:?}"), words(value));
            }
            paxos::Record::Chosen { slot } => picture.decide(slot.0),
            paxos::Record::Learned { slot, value } => {
                picture.put(slot.0, "learned".to_owned(), words(value));
                picture.decide(slot.0);
            }
            paxos::Record::Base { at, .. } => picture.cover(at.0),
            paxos::Record::Life(_) => {}
        }
    }
}

impl Shown for Simulated<Pbft> {
    const TERM: &'static str = "view";
    const BEGINNING: &'static str =
        "cluster 4 view_timeout=400ms heartbeat=100ms\nrun 50ms\nsubmit n1 hello\n";

    fn election_timer(protocol: &Pbft) -> Option<ElectionTimer> {
        protocol.election_timer()
    }

    fn draw(record: &pbft::Record, picture: &mut Picture) {
        let words = |proposal: &pbft::Proposal| {
            let requests = proposal.requests.iter().map(|request| batch_words(&request.batch));
            let words = requests.collect::<Vec<_>>().join(" ");
            if words.is_empty() { "∅".to_owned() } else { words }
        };
        match record {
            pbft::Record::View(view) => picture.promise = format!("left for view {}", view.0),
            pbft::Record::PrePrepare { view, at, proposal } => {
                picture.put(at.0, format!("{view:?}"), words(proposal));
            }
            pbft::Record::Learned { at, proposal } => {
                picture.put(at.0, "learned".to_owned(), words(proposal));
                picture.decide(at.0);
            }
            pbft::Record::Prepared { at, .. } => {
                picture.promise = format!("prepared number {}", at.0)
            }
            pbft::Record::Decided { at, .. } => picture.decide(at.0),
            pbft::Record::Base(base) => picture.cover(base.point.at.0),
            pbft::Record::Life(_) | pbft::Record::NewView(_) | pbft::Record::Stable(_) => {}
        }
    }
}

impl Shown for Simulated<PrimaryBackup> {
    const TERM: &'static str = "view";
    const TERMS_TELL_APART: bool = true;
    const BEGINNING: &'static str = "cluster 3 heartbeat=50ms election_timeout=200ms election_jitter=100ms backup_timeout=200ms\nrun 300ms\nsubmit n1 hello\n";

    fn election_timer(protocol: &PrimaryBackup) -> Option<ElectionTimer> {
        protocol.election_timer()
    }

    fn draw(record: &backup::Record, picture: &mut Picture) {
        match record {
            backup::Record::View(view) => picture.promise = format!("{view:?}"),
            backup::Record::Promised(ballot) => {
                picture.promise = format!("promised {ballot:?} for the next view")
            }
            backup::Record::Accepted { next, .. } => picture.promise = format!("accepted {next:?}"),
            backup::Record::Base(last) => picture.cover(last.index.0),
            backup::Record::Entry { at, entry } => {
                enter(picture, *at, format!("{:?}", entry.view), &entry.body);
            }
            backup::Record::Life(_) => {}
        }
    }
}

impl Shown for Simulated<Causal> {
    const TERM: &'static str = "";
    const BEGINNING: &'static str = "cluster 3\nsubmit n1 hello\nsync n1\n";

    fn draw(record: &causal::Record, picture: &mut Picture) {
        match record {
            causal::Record::Base { vector, .. } => {
                picture.cover(vector.iter().map(|(_, count)| count).sum());
                picture.promise = format!("has seen {vector:?}");
            }
            causal::Record::Cast(cast) => {
                let last = picture.cells.last_key_value().map_or(picture.base, |((at, _), _)| *at);
                let text = match &cast.body {
                    causal::Body::Batch(batch) => batch_words(batch),
                    causal::Body::Members(members) => format!("{members:?}"),
                };
                picture.put(last + 1, format!("{:?}:{}", cast.origin, cast.number), text);
                picture.promise =
                    format!("has seen {:?} and {:?}:{}", cast.past, cast.origin, cast.number);
            }
        }
    }
}

impl Shown for Simulated<Pow> {
    const TERM: &'static str = "height";
    const BEGINNING: &'static str = "cluster 3 spacing=1s drawn=2s gossip_every=2s retarget_blocks=1000 confirmations=2\nrun 5s\nsubmit n1 hello\n";

    fn draw(record: &pow::Record, picture: &mut Picture) {
        match record {
            pow::Record::Block(block) => {
                let branch =
                    (0..).find(|branch| !picture.cells.contains_key(&(block.height, *branch)));
                let branch = branch.expect("there are fewer blocks than numbers");
                let cell = Cell {
                    at: block.height,
                    branch,
                    mark: format!("{:?}", block.header.hash()),
                    text: format!("{} by {:?}", batch_words(&block.batch), block.miner),
                    state: picture.state(),
                    after: format!("{:?}", block.header.previous),
                };
                picture.cells.insert((block.height, branch), cell);
            }
            pow::Record::Root(root) => picture.cover(root.height),
        }
    }

    /// The best chain becomes branch 0; everything else has left it.
    fn finish(protocol: Option<&Pow>, picture: &mut Picture) {
        let highest = || picture.cells.values().next_back().map(|cell| cell.mark.clone());
        let tip = protocol.map(|pow| format!("{:?}", pow.tip().1)).or_else(highest);
        let mut wanted = tip.unwrap_or_default();
        let heights: Vec<u64> = picture.cells.keys().map(|(height, _)| *height).collect();
        for height in heights.into_iter().rev() {
            let mut at_height = picture.cells.range((height, 0)..(height + 1, 0));
            let Some(((_, branch), _)) = at_height.find(|(_, cell)| cell.mark == wanted) else {
                continue;
            };
            let branch = *branch;
            wanted = picture.cells[&(height, branch)].after.clone();
            if branch > 0 {
                let best = picture.cells.remove(&(height, branch));
                let other = picture.cells.remove(&(height, 0));
                for (cell, branch) in [(best, 0), (other, branch)] {
                    picture
                        .cells
                        .extend(cell.map(|cell| ((height, branch), Cell { branch, ..cell })));
                }
            }
        }
        picture
            .cells
            .values_mut()
            .filter(|cell| cell.branch > 0)
            .for_each(|cell| cell.state = State::Doomed);
    }
}
