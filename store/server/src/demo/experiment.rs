//! The experiment that the greeting and the dashboard suggest: one for each protocol, which shows
//! what distinguishes that protocol. A demo without `--protocol` suggests the README's experiment.
//!
//! Each experiment first writes every key that it reads, and ends with all faults healed. So it
//! gives the same result when it is repeated, and with the data of an earlier run.

use synod_ctl::demo_link::PROXY_NAME;
use synod_front::contract::Cell;

use super::cluster::Cluster;
use super::faults::name;
use super::options::Options;
use super::report::write_flags;

/// An experiment on a running demo.
#[derive(serde::Serialize)]
pub(super) struct Experiment {
    /// What the user will see, and why, in lines that fit a terminal.
    pub(super) about: String,
    /// The commands, as arguments for `synod`. `hint.js` rewords them as clicks.
    pub(super) steps: Vec<String>,
}

impl Experiment {
    /// The experiment for this cluster's protocol and size.
    pub(super) fn of(cluster: &Cluster, options: &Options) -> Experiment {
        let quorum = cluster.current_faults().quorum;
        let last = name(cluster.size() - 1);
        let mut experiment = match cluster.protocol.row.name {
            _ if cluster.size() == 1 => return alone(cluster),
            "causal" => both_sides_write(&last),
            "pow" => fork(&last, write_flags(cluster)),
            "pbft" => liar(&last),
            _ if quorum == cluster.size() => pair(&last, cluster.has_witness()),
            "raft" if !options.names_protocol() => stale_read(&last),
            "raft" => lagging_candidate(cluster),
            "multipaxos" => stable_leader(),
            "paxos" => no_leader(&last),
            _ => slow_backup(&last, cluster.contract.offer.writes == Cell::Yes),
        };
        if !experiment.steps.iter().any(|step| step == "demo heal") {
            experiment.steps.push("demo heal".to_owned());
        }
        experiment.steps.push("demo check".to_owned());
        experiment
    }

    /// `script` has a command on each line.
    fn new(about: impl Into<String>, script: &str) -> Experiment {
        let steps = script.lines().map(|line| line.trim().to_owned()).collect();
        Experiment { about: about.into(), steps }
    }
}

fn alone(cluster: &Cluster) -> Experiment {
    Experiment::new(
        "One member has no peer to disagree with. For an experiment with faults, start more --members.",
        &format!("put seat free{}\nget seat --consistency eventual", write_flags(cluster)),
    )
}

fn pair(last: &str, has_witness: bool) -> Experiment {
    let (about, write) = if has_witness {
        (
            "The witness lets m1 continue alone, so the other member's data becomes stale.",
            "put seat sold\n",
        )
    } else {
        (
            "A quorum needs both members. After a cut they can only serve reads of their local data.",
            "",
        )
    };
    Experiment::new(
        about,
        &format!(
            "put seat free
             demo cut {last}
             {write}get seat --member {last} --consistency eventual"
        ),
    )
}

/// The README's experiment.
fn stale_read(last: &str) -> Experiment {
    Experiment::new(
        format!(
            "A member that is cut off misses writes. So {last} refuses a linearizable read, the default, but\n\
             answers an eventual read with a stale value. The check then names the consistency level."
        ),
        &format!(
            "put seat free
             demo cut {last}
             put seat sold
             get seat --member {last} --consistency eventual"
        ),
    )
}

/// The last member misses a write, and then forms a quorum with members that have it.
fn lagging_candidate(cluster: &Cluster) -> Experiment {
    let list = |count: usize| (0..count).map(name).collect::<Vec<_>>().join(",");
    let last = name(cluster.size() - 1);
    let others = list(cluster.size() - 1);
    let voters = list(cluster.current_faults().quorum - 1);
    Experiment::new(
        format!(
            "Under Raft, only a member with every committed write can become the leader. {last} misses\n\
             a write, so it serves a stale read. It also loses the election, although it is running first."
        ),
        &format!(
            "put seat free
             demo stop {last}
             put seat sold
             demo stop {others}
             demo start {last}
             get seat --member {last} --consistency eventual
             demo start {voters}
             get seat --member {last}"
        ),
    )
}

fn stable_leader() -> Experiment {
    Experiment::new(
        "Multi-Paxos has a stable leader, which has run phase 1 once for all writes. So a write takes one\n\
         round trip between the members, here 2 x 200 ms, where basic Paxos needs two.",
        "demo delay m1 200ms
         put seat free --member m1
         put seat sold --member m1
         demo status
         get seat --member m1",
    )
}

fn no_leader(last: &str) -> Experiment {
    Experiment::new(
        "Basic Paxos has no leader: each member proposes the writes of its own clients. So when m1 stops,\n\
         there is no election to wait for, and the next proposer still finds what m1 has written.",
        &format!(
            "put seat free --member m1
             demo stop m1
             get seat --member {last}
             put seat sold --member {last}
             demo status
             get seat --member m2"
        ),
    )
}

fn slow_backup(last: &str, is_synchronous: bool) -> Experiment {
    let about = if is_synchronous {
        "A synchronous primary waits for every backup, not only for a majority. So one slow backup\n\
         delays each write by its round trip, here 2 x 200 ms. Compare with --replication async."
    } else {
        "An asynchronous primary waits for no backup, so a slow backup does not delay a write.\n\
         The price is that a failover can lose the last writes. Compare with --replication sync."
    };
    Experiment::new(
        about,
        &format!(
            "put seat free
             demo delay {last} 200ms
             put seat sold
             demo status
             get seat"
        ),
    )
}

fn liar(last: &str) -> Experiment {
    Experiment::new(
        format!(
            "PBFT tolerates a member that lies. A client that trusts {last} alone gets a forged value. The\n\
             proxy compares the signed answers of several members, and returns the true value."
        ),
        &format!(
            "put seat free
             demo lie {last}
             get seat --member {last}
             get seat --member {PROXY_NAME}"
        ),
    )
}

fn both_sides_write(last: &str) -> Experiment {
    Experiment::new(
        "Causal broadcast needs no quorum, so both sides of a partition keep writing. Alice and Bob each\n\
         take a seat, and each then finds the other seat free. No single order of the calls explains that.",
        &format!(
            "put left free --member m1
             put right free --member {last}
             demo cut {last}
             put left alice --member m1
             put right bob --member {last}
             get right --member m1 --consistency causal
             get left --member {last} --consistency causal"
        ),
    )
}

fn fork(last: &str, flags: &str) -> Experiment {
    Experiment::new(
        "Under proof of work, a partition forks the chain, and each branch sells the seat. Afterwards the\n\
         branch with more work wins, and the other sale is undone and mined again. Each write takes a while.",
        &format!(
            "demo cut {last}
             put seat alice --member m1{flags}
             put seat bob --member {last}{flags}
             get seat --member m1 --consistency eventual
             get seat --member {last} --consistency eventual
             demo heal
             chain seat --blocks 2"
        ),
    )
}
