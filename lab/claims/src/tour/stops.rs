//! The stops in their order: their fixed text, and their experiments.

use super::answer::Answer;
use super::{
    agreement, availability, costs, fork, generals, levels, mining, paxos, pbft, raft, replication,
};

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
    /// The mechanism behind the answer. It is fixed text, so it must not quote a figure of a run.
    pub(super) why: &'static str,
    /// A command that shows more.
    pub(super) deeper: &'static str,
    /// The names of the course's lessons on this topic. It is empty if the course has none.
    pub(super) lessons: &'static [&'static str],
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
}

/// A stop from its text, and `experiment => wording of its outcomes`.
macro_rules! stop {
    ($($field:ident: $text:expr),*; $experiment:path => $answer:path) => {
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
        background: "In a distributed system, several machines share one task, although messages can be late \
            or lost and any machine can crash. Here two cinemas sell seats for the same show. Each sale \
            reads the number of free seats and lowers it, so two sales at the same moment conflict.",
        question: "Does putting the sales into one order keep a seat from being sold twice?",
        why: "A phone call, taking turns and a third party all do the same thing: they serialize the sales, \
            so each sale sees the one before it. Without an order, both cinemas see the same free seat. The \
            price is waiting: synchronous calls limit how far a system can scale.",
        deeper: "synod experiment tickets --seats 200 --seeds 3",
        lessons: &["cinemas"];
        agreement::sell_seats => agreement::cinemas
    },
    stop! {
        topic: "properties",
        title: "Termination, agreement and validity",
        chinese: "可终止性、共识性、合法性",
        background: "A consensus algorithm lets replicas choose one of several proposals. It needs three \
            properties. Every running replica decides (termination). No two replicas decide differently \
            (agreement). The decision is one of the proposals (validity).",
        question: "One replica proposes tea, and another proposes coffee. Do all three properties hold if a \
            minority of the replicas has crashed?",
        why: "If nothing ever failed, each replica could simply multicast its vote. To survive crashes, a \
            decision needs only a majority, also called a quorum. Without one, Paxos waits instead of \
            guessing. It stays safe (agreement and validity), but it is no longer live (termination).",
        deeper: "synod simulate --protocol paxos --seeds 3",
        lessons: &["properties"];
        paxos::propose_two_values => paxos::properties
    },
    stop! {
        topic: "linearizable",
        title: "Linearizability",
        chinese: "线性一致性、强一致性",
        background: "A linearizable store acts like a single copy. Each operation takes effect at one \
            instant between its request and its reply, its linearization point. So a read after a finished \
            write must see that write. This level is also called strong or atomic consistency. Some \
            texts call it strict consistency; others use that name for a stronger level.",
        question: "Client P1 writes x=1. Then client P2 reads x at a replica that missed the write. Does a \
            linearizable read return 1?",
        why: "For a linearizable read, the replica asks the leader how far the log is committed, and waits \
            until it has caught up. An eventual read answers at once from the replica's own copy.",
        deeper: "echo 'P1: w(x,1)[0,3]; P2: r(x,0)[5,6]' | synod check --explain -",
        lessons: &["linearizable"];
        levels::read_after_write => levels::linearizable
    },
    stop! {
        topic: "sequential",
        title: "Sequential consistency",
        chinese: "顺序一致性",
        background: "A history is the record of the clients' operations. It is sequentially consistent if \
                     all operations fit into one order that keeps each client's own order. That order may \
                     contradict the clock. Here each of two clients writes one key, and then reads the other \
                     client's key. They use Raft, which orders all writes, or causal broadcast, in which \
                     each replica accepts writes on its own.",
        question: "A read is stale if it misses a finished write. Can a history with a stale read still be \
            sequentially consistent?",
        why: "If only P2's read is stale, all of P2's operations can be placed before P1's. If both reads \
            are stale, each client would have to come before the other, and no order can do that.",
        deeper: "echo 'P1: w(x,1) r(y,0); P2: w(y,1) r(x,0)' | synod check -",
        lessons: &["sequential"];
        levels::read_each_other => levels::sequential
    },
    stop! {
        topic: "causal",
        title: "Causal consistency",
        chinese: "因果一致性",
        background: "A client that sees a write also sees every write that led to it, or \"happened before\" \
            it. Unrelated writes may reach clients in different orders. Here P1 posts a question q. P2 reads \
            the question, and posts an answer a.",
        question: "P3 has seen the answer, and then moves to a replica that lags. Does a causal read there \
            show it the question?",
        why: "P3's session token is a vector clock: it counts the writes that P3 has seen from each replica. \
            The lagging replica waits until it has those writes. Without the token, it cannot know that it \
            should wait.",
        deeper: "synod simulate --protocol causal --seconds 10",
        lessons: &["causal"];
        levels::read_effect_then_cause => levels::causal
    },
    stop! {
        topic: "eventual",
        title: "Eventual consistency",
        chinese: "最终一致性、弱一致性",
        background: "Weak consistency is any level that relaxes strong consistency, to gain speed or \
            availability. Under eventual consistency, also called optimistic replication, replicas answer \
            from their own copy and exchange writes in the background. They become equal in the end, but \
            with no deadline. The time until then is the inconsistency window.",
        question: "The network is split in two, and both sides write the same key. Do they agree after the \
            network heals?",
        why: "Once the replicas can talk, each gets both writes and picks the same winner. The other write \
            is overwritten. As long as the partition lasts, the window stays open.",
        deeper: "synod experiment window --protocol causal --seconds 3",
        lessons: &["eventual"];
        levels::write_on_both_sides => levels::eventual
    },
    stop! {
        topic: "replication",
        title: "Primary-backup: synchronous and asynchronous replication",
        chinese: "同步复制、异步复制、主从复制",
        background: "A primary (or master) copies each write to its backups (or slaves). It does so either \
            before it acknowledges the write (synchronous), or afterwards (asynchronous). Here a client \
            tries ten writes. The primary is cut off after five of them, and then crashes. A backup takes \
            over.",
        question: "Can asynchronous replication lose an acknowledged write?",
        why: "An asynchronous primary acknowledges writes that only it has, and they are lost with it. A \
            synchronous primary loses none, but it waits for every backup. So one crashed backup blocks all \
            writes until that backup is removed. For failover by election, see the stop on Raft.",
        deeper: "synod experiment window --protocol primary-backup-async --seconds 3",
        lessons: &["replication"];
        replication::lose_the_primary => replication::losses
    },
    stop! {
        topic: "consensus",
        title: "Consistency is not consensus",
        chinese: "一致性与共识",
        background: "Replicas are copies of the same data on different machines. Consensus is about the \
            replicas: they agree on a log of writes, and there is no stronger or weaker agreement. \
            Consistency is about the clients: its levels limit what a read may return. A read is stale if it \
            misses a finished write.",
        question: "Multi-Paxos keeps all logs in agreement. Can its clients still read stale data?",
        why: "All replicas apply the same writes, but not at the same moment. A client that reads any \
            replica's own copy may be too early. So the level depends on how clients read, not only on the \
            consensus algorithm.",
        deeper: "synod experiment agreement --protocol multipaxos",
        lessons: &["consensus"];
        agreement::read_one_log => agreement::stale_reads
    },
    stop! {
        topic: "generals",
        title: "Byzantine generals",
        chinese: "拜占庭将军问题",
        background: "A node with a crash fault only stops answering. A node with a Byzantine fault may lie, \
            and may tell each peer something else. Paxos and Raft tolerate crashes; PBFT and proof of work \
            also tolerate lies. Here a commander orders an attack or a retreat, and his lieutenants tell \
            each other what he said. A traitor wins if loyal lieutenants act differently, or disobey a loyal \
            commander.",
        question: "Can four generals always defeat one traitor among them?",
        why: "Each lieutenant follows the majority of what he hears, and retreats on a tie. With four \
            generals, two true reports outvote one lie. With three, it is one word against another. \
            Signatures help, because a traitor cannot change a signed order, and a commander who signs both \
            orders is exposed.",
        deeper: "synod experiment generals --generals 4 --exhaustive",
        lessons: &["generals"];
        generals::play_all_games => generals::generals
    },
    stop! {
        topic: "flp",
        title: "FLP impossibility",
        chinese: "FLP 不可能定理",
        background: "In an asynchronous system, a message may take any time, so a slow process looks like a \
            crashed one. Fischer, Lynch and Paterson proved a limit for such systems: every deterministic \
            consensus algorithm that tolerates one crash has a run that never decides.",
        question: "Can the order of messages alone keep Paxos from deciding?",
        why: "Proposers can interrupt each other forever with ever higher ballots, which is called a \
            livelock. The timing must be exactly wrong every time. So real systems escape by waiting for a \
            random time, or by electing one leader.",
        deeper: "synod experiment flp --replicas 7",
        lessons: &["flp", "paxos-duel"];
        agreement::search_schedules => agreement::flp
    },
    stop! {
        topic: "cap",
        title: "CAP theorem",
        chinese: "CAP 定理",
        background: "A network partition (P) splits the members into groups that cannot reach each other. A \
                     store cannot then both stay linearizable (consistency, C) and answer at every running \
                     member (availability, A). Here two of five members are cut off. Raft is compared with \
                     causal broadcast, in which every member accepts writes on its own.",
        question: "Does Raft keep answering on every side of a partition?",
        why: "A member that is cut off cannot know about newer writes. It can refuse to answer, which \
            weakens availability (CP). Or it can answer from its own copy, which weakens consistency (AP) \
            and lets the sides diverge (split brain). A second network makes partitions rarer, but does not \
            remove the choice.",
        deeper: "synod experiment cap --protocol raft --members 5",
        lessons: &["cap"];
        availability::partition => availability::cap
    },
    stop! {
        topic: "paxos",
        title: "Basic Paxos",
        chinese: "Paxos 算法",
        background: "Lamport's Paxos chooses one value. A proposer picks a ballot (a proposal number), and \
            needs a majority of the acceptors twice. In phase 1 (Prepare), they promise to ignore lower \
            ballots, and report any value that they have accepted. In phase 2 (Accept), they accept the \
            proposer's value. Learners are then told the result. Here each replica has all three roles.",
        question: "n3 and n2, a majority, have accepted tea, but n3 crashes before anybody knows that. Then \
            n1 proposes coffee. Can coffee replace tea?",
        why: "Each acceptor stores its highest promise (minProposal), and the last ballot and value that it \
            accepted (acceptedProposal, acceptedValue). Any two majorities share an acceptor, so phase 1 \
            always reveals a value that may have been chosen. The proposer must then propose that value \
            instead of its own. If acceptors report different values, it takes the value with the \
            highest ballot.",
        deeper: "synod simulate --protocol paxos --seconds 10 --trace paxos.html",
        lessons: &["paxos-prepare"];
        paxos::propose_after_a_crash => paxos::first_phase
    },
    stop! {
        topic: "multipaxos",
        title: "Multi-Paxos",
        chinese: "Multi-Paxos 算法",
        background: "A store must decide a whole series of values, one for each slot of its log. Basic Paxos \
            runs both phases for every slot. Multi-Paxos elects a stable leader, and the other replicas \
            forward their requests to it.",
        question: "Does a stable leader make a decision among three replicas cheaper?",
        why: "Phase 1 does not mention the new value, so the leader can run it once for all future slots. \
            After that, each decision needs one round trip instead of two.",
        deeper: "synod simulate messages",
        lessons: &["multipaxos"];
        paxos::decide_twice => paxos::stable_leader
    },
    stop! {
        topic: "raft",
        title: "Raft: leader election",
        chinese: "Raft 算法、领导者选举",
        background: "A Raft replica is a leader, a follower or a candidate. Time is divided into numbered \
            terms, each with at most one leader; the term acts as a logical clock. If a follower hears no \
            heartbeat within a random timeout, it becomes a candidate. It starts the next term, and sends \
            RequestVote, a remote procedure call (RPC). The votes of a majority make it the leader.",
        question: "n3 has missed the committed entry x. The leader crashes, and n3 asks for votes first. \
            Does n3 win under Raft?",
        why: "Raft's election restriction: a voter refuses a candidate whose log is older than its own, judged \
            by the last entry's term and then its index. Every majority includes a replica with x, so no \
            leader can lack x. Without the rule, n3 could win and overwrite x. Multi-Paxos lets any replica \
            win, and the winner collects missing entries from its voters.",
        deeper: "synod simulate --protocol raft --seconds 10 --trace raft.html",
        lessons: &["raft-stale-candidate"];
        raft::elect_a_lagging_replica => raft::election
    },
    stop! {
        topic: "log",
        title: "Raft: log replication",
        chinese: "日志复制",
        background: "The leader appends each command to its log as an entry, and sends it in AppendEntries. \
            An entry of the leader's term is committed once a majority has stored it. Every replica applies \
            the committed entries in order, which makes it a replicated state machine. Each new leader \
            begins with an empty entry, a no-op.",
        question: "The leader n1 stores x, but crashes before any follower gets it. n2 is elected, and n1 \
            restarts. Does x survive?",
        why: "The leader's log always wins. AppendEntries names the entry before the new ones, and a \
            follower that lacks that entry rejects the message. The leader then steps back (it lowers \
            nextIndex) until the logs match, and overwrites whatever follows. That is safe, because no \
            client was told of an uncommitted entry.",
        deeper: "synod simulate --protocol raft --seconds 10 --trace raft.html",
        lessons: &["raft-log"];
        raft::replace_the_leader => raft::replication
    },
    stop! {
        topic: "compaction",
        title: "Raft: log compaction",
        chinese: "日志压缩、快照",
        background: "A log that only grows fills the disk, and takes ever longer to replay after a restart. \
            So each replica saves a snapshot of its state now and then, and drops the entries that the \
            snapshot covers. A snapshot covers only committed entries.",
        question: "n3 is down for twelve commands, and the leader drops entries that n3 never got. Can n3 \
            still catch up?",
        why: "A snapshot has the same effect as all the entries before it. So the leader sends its snapshot \
            (InstallSnapshot), and then only the entries that follow.",
        deeper: "synod simulate --protocol raft --seconds 10 --only snapshot --trace snapshots.txt",
        lessons: &["raft-snapshot"];
        raft::miss_many_entries => raft::compaction
    },
    stop! {
        topic: "slots",
        title: "Multi-Paxos against Raft",
        chinese: "并发日志追加、连续日志追加",
        background: "A Raft follower appends entries only in order, so it rejects an entry that arrives too \
            early. Multi-Paxos appends concurrently: its slots are independent, and a log may have holes for \
            a while. In theory that makes it faster. Here both get 1000 commands a second on the same \
            simulated network.",
        question: "Is Multi-Paxos faster than Raft when messages are reordered? And when they are lost?",
        why: "Multi-Paxos can use a message that arrives early, while Raft must send it again. (Both gain \
            from overtaking, because no message waits behind a slow one.) But both apply commands in order, \
            so after a loss, what counts is how soon the gap is filled. A Raft follower reports the gap with \
            its next rejection. Synod's Multi-Paxos resends only after a heartbeat during a pause in the \
            traffic. That is a weakness of this implementation, not of Multi-Paxos.",
        deeper: "synod experiment slots --seeds 3",
        lessons: &["multipaxos-gaps", "raft-gaps"];
        costs::disturb_the_network => costs::slots
    },
    stop! {
        topic: "pbft",
        title: "PBFT",
        chinese: "实用拜占庭容错",
        background: "Practical Byzantine Fault Tolerance runs 3f + 1 replicas, of which f may lie; here f is \
            1. The primary proposes a request for each position of the log (PrePrepare). The backups tell \
            everybody what they were told (Prepare). A replica that sees 2f + 1 replicas agree says so \
            (Commit). Here clients send the requests north and south. Both are real: the lie is to \
            propose both for the same position.",
        question: "The primary tells its backups different things. Do the three honest replicas still reach \
            the same decisions?",
        why: "A decision needs 2f + 1 matching Commits, and is then final. It cannot wait for more, because \
            f replicas may be silent. Among 3f + 1 replicas, any two such groups share f + 1 replicas, so \
            one of those is honest and never backs two requests. A lying primary can only delay the \
            decision, until the others replace it in a view change.",
        deeper: "synod simulate --protocol pbft --nodes 4 --liars 1 --seconds 5",
        lessons: &["pbft-quorum"];
        pbft::let_the_primary_lie => pbft::agreement
    },
    stop! {
        topic: "spam",
        title: "Client puzzles against spam",
        chinese: "垃圾邮件、拒绝服务攻击",
        background: "Dwork and Naor proposed proof of work against spam; it also serves against denial of \
            service. The client pays for each request with a stamp: a number that makes the request's hash \
            begin with ten zero bits, which takes about 1000 tries. A user sends ten requests. A spammer \
            wants to send 10,000, and can afford 100,000 hashes.",
        question: "Do stamps stop most of the spam, and still let the user through?",
        why: "A stamp is hard to find, because the client can only try one number after another. It is easy \
            to check, because the server hashes once. The price is small for a few requests, but it adds up \
            for thousands. A spammer with enough hardware can still pay it.",
        deeper: "synod experiment spam --bits 12",
        lessons: &[];
        costs::demand_stamps => costs::spam
    },
    stop! {
        topic: "pow",
        title: "Proof of work",
        chinese: "工作量证明",
        background: "In Bitcoin, miners try numbers (nonces) until a block's hash is small enough. Each \
            block names the one before it. If the chain forks, the branch with the most work counts. So an \
            attacker can pay a shop, and secretly mine a branch that spends the same coin again. The \
            payment's block and each block after it count as one confirmation.",
        question: "An attacker has a fifth of all hashing power. Does waiting for confirmations make a \
            payment safer?",
        why: "The attacker must find more blocks than all honest miners together. That takes luck, and luck \
            rarely lasts long. His chance shrinks with each confirmation but never reaches zero, so finality \
            is only a probability. With more than half of the power, he always wins in the end.",
        deeper: "synod simulate attack --share 0.2 --confirmations 1,6,12",
        lessons: &["pow"];
        fork::race => fork::finality
    },
    stop! {
        topic: "throughput",
        title: "Throughput of a blockchain",
        chinese: "区块大小、出块间隔、吞吐量",
        background: "A chain adjusts the difficulty of its puzzle, so the time between blocks stays the same \
            however many miners join. Bitcoin's classic limits are one block of 1 MB every ten minutes.",
        question: "Do those limits allow 100 transactions a second, if each has 250 bytes?",
        why: "Throughput is the transactions in a block, divided by the time between blocks. Further \
            transactions must wait, and the network is congested. Faster blocks raise the limit, but miners \
            then more often find blocks at the same time, which forks the chain.",
        deeper: "synod simulate --protocol pow --seconds 10 --trace pow.html",
        lessons: &[];
        mining::fill_blocks => mining::throughput
    },
    stop! {
        topic: "nines",
        title: "Nines of availability",
        chinese: "可用性、可靠性指标、几个九",
        background: "Availability is the share of time in which a service answers. Three nines are 99.9 %, \
            which allows 8.8 hours of downtime a year. Each further nine allows a tenth of that. Assume that \
            each machine crashes for seconds six times a year, and fails for hours twice, independently of \
            the others.",
        question: "Are three Raft members more available than one, although they have more faults?",
        why: "One machine is a single point of failure: each of its faults is an outage. Three members \
            answer as long as any two are up, so a long outage needs two faults at once. That redundancy is \
            how services reach high availability.",
        deeper: "synod experiment nines --years 1",
        lessons: &[];
        availability::live_a_year => availability::nines
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    /// Every stop gives the expected answer. With other outcomes its reply, every finding and its
    /// picture change.
    #[test]
    fn other_outcomes_change_every_answer() {
        for stop in STOPS {
            let topic = stop.topic;
            let real = (stop.run)(1).expect(topic);
            let other = (stop.run_rotated)(1).expect(topic);
            let expected = match topic {
                "cap" | "paxos" | "raft" | "log" | "throughput" => "No.",
                "slots" => "Yes when they are reordered. No when they are lost.",
                _ => "Yes.",
            };
            assert_eq!(real.reply, expected, "{topic}");
            assert_ne!(real.reply, other.reply, "{topic}");
            assert!(real.picture.contains("<svg") && real.picture != other.picture, "{topic}");
            assert!(real.findings.len() >= 2, "{topic} has no control");
            for (real, other) in real.findings.iter().zip(&other.findings) {
                assert_ne!(real.outcome, other.outcome, "{topic}");
            }
        }
    }
}
