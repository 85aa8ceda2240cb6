//! The scripted mutants that cannot break safety, each with the reason.
//!
//! No property fails in a script with one of these mutants, so a changed trace counts as finding
//! it. Every other mutant must violate a property. Add a mutant here only with an argument that
//! holds for every schedule. That no counter-example was found is not such an argument.

use synod_sim::mutants::Mutant;

/// Why this mutant cannot break safety; `None` if it can.
pub(super) fn reason(mutant: Mutant) -> Option<&'static str> {
    let reason = match (mutant.part, mutant.name) {
        ("raft", "silent-to-old-terms") | ("multipaxos", "silent-to-old-ballots") => {
            "Liveness only. The old leader's request is still rejected. Only the reply is missing, and the network \
             may lose any reply."
        }
        ("raft", "keeps-slow-timeout" | "gives-way-forever") => {
            "Liveness only. An election starts later, and no safety rule needs an election to start in time."
        }
        ("raft", "deposes-distant-winner") => {
            "Liveness only. An election starts sooner, and any replica may start one at any time."
        }
        ("raft", "repeats-hopeless-election") => {
            "Liveness only. Elections start more often, and any replica may start one at any time."
        }
        ("multipaxos", "forgets-snapshot-need") => {
            "Liveness only. A snapshot is sent later or not at all, as if the network had delayed or lost it."
        }
        ("multipaxos", "retention-fills-memory") | ("primary-backup", "full-backup-takes-one") => {
            "Efficiency only. The replica accepts fewer entries from a message, and acknowledges only those that it \
             has accepted."
        }
        ("paxos", "forgets-dropped-choices") => {
            "Efficiency only. The record of a choice is a cache. Promises and accepted values are still on disk, so \
             deciding the slot again gives the same value."
        }
        ("pbft", "forgets-digests") => {
            "Efficiency only. A reply confirms fewer decisions. The receiver still needs f + 1 confirmations, or a \
             snapshot with a proof."
        }
        ("pbft", "replies-cause-requests") => {
            "Efficiency only. The additional messages ask for proposals by their digests, and promise nothing."
        }
        ("pbft", "leads-after-snapshot") => {
            "Another rule covers it. The danger is that the primary confirms the renewal of a lease whose revocation it \
             has already proposed. But under PBFT a renewal is a command too, and the primary orders its commands \
             first in, first out. It confirms a renewal only after applying it, and by then the lease is gone."
        }
        ("primary-backup", "unheard-outbids") => {
            "Liveness only. Views are decided by Paxos, in which a proposer may start a higher ballot at any time."
        }
        ("primary-backup", "primary-succeeds-itself") => {
            "Liveness only. The new primary still comes from the last view, and every member of a synchronous view \
             has all decided entries."
        }
        ("primary-backup", "reinstates-for-ever") => {
            "Liveness only. Every takeover chooses the member with the longest log, as the first takeover does without \
             the mutant."
        }
        _ => return None,
    };
    Some(reason)
}
