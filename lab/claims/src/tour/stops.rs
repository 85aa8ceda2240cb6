//! The stops in their order: their fixed text, and their experiments.

use super::answer::Answer;
use super::{agreement, availability, levels, mining, protocols, replication};

/// A topic of the tour.
pub(super) struct Stop {
    /// Its name on the command line.
    pub(super) topic: &'static str,
    pub(super) title: &'static str,
    /// The usual Chinese terms.
    pub(super) chinese: &'static str,
    /// The definitions that the question needs.
    pub(super) background: &'static str,
    /// It is answered by yes or no.
    pub(super) question: &'static str,
    /// A command that shows more.
    pub(super) deeper: &'static str,
    /// A lesson of the playground.
    pub(super) lesson: &'static str,
    /// Runs the experiment with a seed.
    pub(super) run: fn(u64) -> anyhow::Result<Answer>,
    /// The same, but each setup is given the outcome of another.
    #[cfg(test)]
    run_rotated: fn(u64) -> anyhow::Result<Answer>,
}

impl Stop {
    /// Its position, from 1.
    pub(super) fn number(&self) -> usize {
        1 + STOPS.iter().take_while(|stop| stop.topic != self.topic).count()
    }

    /// The stop with this name or number, or else those whose terms contain it.
    pub(super) fn about(term: &str) -> Vec<&'static Stop> {
        let plain = |text: &str| text.to_lowercase().replace(|letter: char| !letter.is_alphanumeric(), "");
        let name = plain(term);
        if let Some(stop) = STOPS.iter().find(|stop| stop.topic == name || stop.number().to_string() == term)
        {
            return vec![stop];
        }
        // An English term must begin with a word: "Zab" is a protocol, not a part of "linearizability".
        let has_term = |stop: &&Stop| {
            let mut starts = stop.title.match_indices([' ', '-']).map(|(at, _)| at).chain([0]);
            starts.any(|at| plain(&stop.title[at..]).starts_with(&name))
                || plain(stop.chinese).contains(&name)
        };
        STOPS.iter().filter(|_| !name.is_empty()).filter(has_term).collect()
    }
}

/// A stop from its text, and `experiment => wording of its outcomes`.
macro_rules! stop {
    ($($field:ident: $text:literal),*; $experiment:path => $answer:path) => {
        Stop {
            $($field: $text,)*
            run: |seed| Ok($answer(&$experiment(seed)?)),
            #[cfg(test)]
            run_rotated: |seed| {
                let mut outcomes = $experiment(seed)?;
                outcomes.rotate_right(1);
                Ok($answer(&outcomes))
            },
        }
    };
}

pub(super) static STOPS: &[Stop] = &[
    stop! {
        topic: "cinemas",
        title: "Two cinemas",
        chinese: "两家电影院售票",
        background: "Two box offices sell seats for the same show. Each sale reads the number of free seats and \
            lowers it, so overlapping sales conflict unless something puts them into one order.",
        question: "Does ordering the sales keep a seat from being sold twice?",
        deeper: "synod tickets --seats 200 --seeds 3",
        lesson: "causal/two-cinemas";
        agreement::sell_seats => agreement::cinemas
    },
    stop! {
        topic: "properties",
        title: "Termination, agreement and validity",
        chinese: "可终止性、共识性、合法性",
        background: "Consensus chooses one of several proposals. Every running replica must decide (termination), \
            no two may decide differently (agreement), and the decision must be one of the proposals \
            (validity).",
        question: "One replica proposes tea, another coffee. Do all three properties survive the crash of a \
            minority?",
        deeper: "synod simulate --protocol paxos --seeds 3",
        lesson: "paxos/two-phases";
        protocols::propose_two_values => protocols::properties
    },
    stop! {
        topic: "linearizable",
        title: "Linearizability",
        chinese: "线性一致性、强一致性",
        background: "A linearizable store acts like a single copy: each operation takes effect at one instant \
            between its request and its reply. Below, keys start at 0, and [start,end] is in \
            milliseconds.",
        question: "Does a linearizable read see a finished write, even at a replica that lags?",
        deeper: "echo 'P1: w(x,1)[0,3]; P2: r(x,0)[5,6]' | synod check --explain -",
        lesson: "raft/read-index";
        levels::read_after_write => levels::linearizable
    },
    stop! {
        topic: "sequential",
        title: "Sequential consistency",
        chinese: "顺序一致性",
        background: "All operations fit into one order that keeps each client's own order. That order may \
            contradict the clock. Here each of two clients writes one key, and then reads the other's.",
        question: "Can a history with a stale read still be sequentially consistent?",
        deeper: "echo 'P1: w(x,1) r(y,0); P2: w(y,1) r(x,0)' | synod check -",
        lesson: "raft/sequential";
        levels::read_each_other => levels::sequential
    },
    stop! {
        topic: "causal",
        title: "Causal consistency",
        chinese: "因果一致性",
        background: "A client that sees a write also sees every write that led to it. Unrelated writes may reach \
            clients in different orders. Here P1 posts a question q, and P2 reads it and posts an answer \
            a.",
        question: "P3 has seen the answer. Does a causal read show it the question, too?",
        deeper: "synod simulate --protocol causal --seconds 10",
        lesson: "causal/dependencies";
        levels::read_effect_then_cause => levels::causal
    },
    stop! {
        topic: "eventual",
        title: "Eventual consistency",
        chinese: "最终一致性",
        background: "Replicas answer from what they have, and exchange writes in the background. They are \
            promised to become equal once writes stop and messages arrive, but there is no deadline.",
        question: "Both sides of a partition write the same key. Do they agree after it heals?",
        deeper: "synod window --protocol causal --seconds 3",
        lesson: "causal/partition";
        levels::write_on_both_sides => levels::eventual
    },
    stop! {
        topic: "replication",
        title: "Primary-backup: synchronous and asynchronous replication",
        chinese: "同步复制、异步复制、主从复制",
        background: "A primary copies each write to its backups, either before it acknowledges the write \
            (synchronous) or afterwards (asynchronous). Here the primary is cut off after five of ten \
            writes, and then crashes.",
        question: "Can asynchronous replication lose an acknowledged write?",
        deeper: "synod window --protocol primary-backup-async --seconds 3",
        lesson: "primary-backup-async/lost-window";
        replication::lose_the_primary => replication::losses
    },
    stop! {
        topic: "consensus",
        title: "Consistency is not consensus",
        chinese: "一致性与共识",
        background: "Consensus is about the replicas: they agree on a log. Consistency is about the clients: it \
            limits what a read may return.",
        question: "Multi-Paxos keeps all logs in agreement. Can its clients still read stale data?",
        deeper: "synod agreement --protocol multipaxos",
        lesson: "multipaxos/read-round";
        agreement::read_one_log => agreement::stale_reads
    },
    stop! {
        topic: "generals",
        title: "Byzantine generals",
        chinese: "拜占庭将军问题",
        background: "A Byzantine node may lie, and may tell each peer something else. A commander sends an order, \
            and the other generals relay it to each other. A traitor wins if loyal generals act \
            differently, or disobey a loyal commander.",
        question: "Can four generals always defeat one traitor among them?",
        deeper: "synod generals --generals 4 --exhaustive",
        lesson: "pbft/four-generals";
        agreement::play_all_games => agreement::generals
    },
    stop! {
        topic: "flp",
        title: "FLP impossibility",
        chinese: "FLP 不可能定理",
        background: "If messages may take any time, a slow process looks like a crashed one. Fischer, Lynch and \
            Paterson proved that every deterministic consensus protocol that tolerates a crash then has \
            a run that never decides.",
        question: "Can the order of messages alone keep Paxos from deciding?",
        deeper: "synod flp --replicas 7",
        lesson: "paxos/duel";
        agreement::search_schedules => agreement::flp
    },
    stop! {
        topic: "cap",
        title: "CAP theorem",
        chinese: "CAP 定理",
        background: "During a network partition (P), a store cannot be both linearizable (consistent, C) and \
            answer at every running member (available, A). Here two of five members are cut off.",
        question: "Does Raft keep answering on every side of a partition?",
        deeper: "synod cap --protocol raft --members 5",
        lesson: "raft/consistent";
        availability::partition => availability::cap
    },
    stop! {
        topic: "paxos",
        title: "Paxos and Multi-Paxos",
        chinese: "Paxos 算法",
        background: "A Paxos proposer needs a majority twice: for promises to ignore older ballots (prepare), and \
            then for its value (accept). A Multi-Paxos leader collects the promises once for all later \
            values.",
        question: "Does a stable leader make a decision among three replicas cheaper?",
        deeper: "synod simulate messages",
        lesson: "multipaxos/phases";
        protocols::count_messages => protocols::paxos
    },
    stop! {
        topic: "raft",
        title: "Raft: leader election and log replication",
        chinese: "Raft 算法、领导者选举、日志复制",
        background: "In Raft, entries flow only from the leader to its followers, so voters compare a candidate's \
            log with their own. A new Multi-Paxos leader collects missing entries from its voters \
            instead.",
        question: "n3 has missed the committed entry x. The leader crashes, and n3 asks for votes first. Does \
            it win under Raft?",
        deeper: "synod simulate --protocol raft --seconds 10 --trace raft.html",
        lesson: "raft/election";
        protocols::elect_a_lagging_replica => protocols::raft
    },
    stop! {
        topic: "pbft",
        title: "PBFT",
        chinese: "实用拜占庭容错",
        background: "Practical Byzantine Fault Tolerance runs 3f + 1 replicas, of which f may lie. They compare \
            what the primary told them, commit on 2f + 1 matching votes, and replace a primary that \
            makes no progress.",
        question: "Do three honest replicas reach the same decisions although their primary lies?",
        deeper: "synod simulate --protocol pbft --nodes 4 --liars 1 --seconds 5",
        lesson: "pbft/view-change";
        protocols::let_the_primary_lie => protocols::pbft
    },
    stop! {
        topic: "pow",
        title: "Proof of work",
        chinese: "工作量证明",
        background: "Miners try nonces until a block's hash is small enough, and the chain with the most work \
            counts. No block is final: an attacker can mine a rival chain. A payment's block and each \
            block after it is one confirmation.",
        question: "An attacker has a fifth of all hashing power. Does waiting for confirmations make a payment \
            safer?",
        deeper: "synod simulate attack --share 0.2 --confirmations 1,6,12",
        lesson: "pow/double-spend";
        mining::race => mining::finality
    },
    stop! {
        topic: "throughput",
        title: "Throughput of a blockchain",
        chinese: "区块大小、出块间隔、吞吐量",
        background: "The difficulty holds the spacing of blocks constant, however many miners join. Bitcoin's \
            classic limits are 1 MB every ten minutes. Shorter spacing makes forks more frequent.",
        question: "Do those limits allow 100 transactions of 250 bytes a second?",
        deeper: "synod simulate --protocol pow --seconds 10 --trace pow.html",
        lesson: "pow/retarget";
        mining::fill_blocks => mining::throughput
    },
    stop! {
        topic: "nines",
        title: "Nines of availability",
        chinese: "可用性、可靠性指标、几个九",
        background: "Three nines mean that a service is up 99.9 % of the time. Assume that each machine crashes \
            six times a year for seconds, and fails twice for hours, independently of the others.",
        question: "Are three Raft members more available than one, although they have more faults?",
        deeper: "synod nines --years 1",
        lesson: "raft/early-election";
        availability::live_a_year => availability::nines
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    /// Every stop gives the textbook's answer. With other outcomes it gives the opposite one, and every sentence and the picture change.
    #[test]
    fn other_outcomes_change_every_answer() {
        for stop in STOPS {
            let topic = stop.topic;
            let real = (stop.run)(1).expect(topic);
            let other = (stop.run_rotated)(1).expect(topic);
            assert_eq!(real.is_yes, !["cap", "raft", "throughput"].contains(&topic), "{topic}");
            assert_ne!(real.is_yes, other.is_yes, "{topic}");
            assert!(real.picture.contains("<svg") && real.picture != other.picture, "{topic}");
            assert!(real.findings.len() >= 2, "{topic} has no control");
            for (real, other) in real.findings.iter().zip(&other.findings) {
                assert_ne!(real.outcome, other.outcome, "{topic}");
            }
        }
    }

    #[test]
    fn topics_are_found_by_the_terms_that_readers_know() {
        for (term, expected) in [
            ("FLP", "flp"),
            ("1", "cinemas"),
            ("Multi-Paxos", "paxos"),
            ("proof of work", "pow"),
            ("leader election", "raft"),
            ("拜占庭", "generals pbft"),
            ("1 2", ""),
            ("", ""),
            ("zab", ""),
        ] {
            let topics: Vec<&str> = Stop::about(term).iter().map(|stop| stop.topic).collect();
            assert_eq!(topics.join(" "), expected, "{term}");
        }
    }
}
