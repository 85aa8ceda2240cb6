//! The bounds of a search: the cluster, and how often each kind of step may occur in one schedule.

use std::fmt;

/// The limits within which a search tries every schedule.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The number of voters at the start. They are named `n1`, `n2` and so on.
    pub voters: u64,
    /// Whether one more node runs outside the cluster, so that a membership change can add it.
    pub has_spare: bool,
    /// The protocol's options as a script writes them, such as `lease_reads=on`.
    pub options: &'static str,
    /// How much one step of the network delivers.
    pub deliveries: Deliveries,
    /// How often each kind of step may occur.
    pub budget: Budget,
}

/// How much one step of the network delivers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deliveries {
    /// One message arrives, and its reply arrives or is lost.
    Single,
    /// Two nodes exchange messages until neither has anything more to say. That leaves out the
    /// schedules in which a follower catches up only in part, and so makes room for more members
    /// and more kinds of steps.
    Bulk,
    /// The nodes with these numbers are one side of a partition that comes and goes. The nodes of
    /// one side, or all nodes, exchange messages until there are no more, and a candidate reaches
    /// its own side. That makes room for a failover among many members.
    Sides(&'static [u64]),
}

/// The number of steps of each kind that a schedule may still take. Deliveries and syncs are not
/// limited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// Elections after a timeout, won or lost. The election of the first leader counts too.
    pub elections: u8,
    /// Elections that start early, because the failure detector suspects the leader.
    pub early_elections: u8,
    /// Election timeouts that only start an election. Its messages are then delivered one by one
    /// like all others, so that elections can overlap, and votes can be late or lost.
    pub timeouts: u8,
    /// Transfers of leadership.
    pub transfers: u8,
    /// Writes, each at a member that believes that it is the leader.
    pub writes: u8,
    /// Linearizable reads, each at a member that believes that it is the leader.
    pub reads: u8,
    /// Linearizable reads, each at a follower, which asks its leader for a read index.
    pub follower_reads: u8,
    /// Membership changes that add or remove one voter.
    pub changes: u8,
    /// Membership changes of two voters at once. Raft makes them through a joint configuration.
    pub double_changes: u8,
    /// Rounds of heartbeats that a leader's timer starts.
    pub heartbeats: u8,
    /// Pauses of an election timeout that no member notices, so that a lease lapses.
    pub lapses: u8,
    /// Disks that stop completing writes for a while. All other disks complete each write at once.
    pub stalls: u8,
    /// Crashes, each followed by a restart from the disk.
    pub crashes: u8,
    /// Times at which a link loses all its messages in flight, and then works again.
    pub losses: u8,
    /// Messages that are set aside. Later messages overtake them, and they may arrive at any time
    /// or never.
    pub delays: u8,
}

impl Budget {
    /// Returns each number with the name of one such step, and of several.
    fn kinds(&self) -> [(u8, &'static str, &'static str); 15] {
        [
            (self.elections, "election", "elections"),
            (self.early_elections, "early election", "early elections"),
            (self.timeouts, "election timeout", "election timeouts"),
            (self.transfers, "transfer of leadership", "transfers of leadership"),
            (self.writes, "write", "writes"),
            (self.reads, "read", "reads"),
            (self.follower_reads, "read at a follower", "reads at followers"),
            (self.changes, "change of one voter", "changes of one voter"),
            (self.double_changes, "change of two voters", "changes of two voters"),
            (self.heartbeats, "round of heartbeats", "rounds of heartbeats"),
            (self.lapses, "unnoticed pause", "unnoticed pauses"),
            (self.stalls, "stalled disk", "stalled disks"),
            (self.crashes, "crash", "crashes"),
            (self.losses, "broken connection", "broken connections"),
            (self.delays, "delayed message", "delayed messages"),
        ]
    }

    /// Whether this budget allows every schedule that `other` allows.
    pub(crate) fn covers(&self, other: &Budget) -> bool {
        let mut pairs = self.kinds().into_iter().zip(other.kinds());
        pairs.all(|((own, ..), (others, ..))| own >= others)
    }
}

/// The bounds in words, such as "3 voters, 2 elections, 1 write".
impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.voters {
            1 => write!(f, "1 voter")?,
            voters => write!(f, "{voters} voters")?,
        }
        if self.has_spare {
            write!(f, " and a spare node")?;
        }
        for (count, singular, plural) in self.budget.kinds() {
            match count {
                0 => {}
                1 => write!(f, ", 1 {singular}")?,
                _ => write!(f, ", {count} {plural}")?,
            }
        }
        match self.deliveries {
            Deliveries::Single => {}
            Deliveries::Bulk => write!(f, ", bulk deliveries")?,
            Deliveries::Sides(side) => {
                let names: Vec<String> = side.iter().map(|number| format!("n{number}")).collect();
                write!(f, ", a partition around {}", names.join(" and "))?;
            }
        }
        if !self.options.is_empty() {
            write!(f, ", with `{}`", self.options)?;
        }
        Ok(())
    }
}
