//! Golden traces: scripted runs of a cluster as text files.
//!
//! A file is a sequence of blocks. A block is one or more commands, a line `---`, and one line for
//! each effect. Lines that start with `#` before a block are comments. A test replays the commands
//! and compares the effects; with `SYNOD_UPDATE=1` in the environment it updates the file instead,
//! for review.
//!
//! ```text
//! # Three replicas start; the first to time out asks for votes.
//! cluster 3
//! timeout n1
//! ---
//! n1 records Vote { .. }
//! ```
//!
//! Writes are durable only after `sync`; a crash loses the others.
//!
//! | command | effect |
//! |---|---|
//! | `cluster N [learners=N] [snapshot-every=N] [chunk-bytes=N] [seed=N] [key=value ...]` | starts N replicas; other keys are the protocol's options |
//! | `add NODE` | starts another replica with an empty disk, which is not a member yet |
//! | `submit NODE WORD ...` | a client submits commands to the node, one for each word, in one batch |
//! | `read NODE` | a client asks the node for a linearizable read |
//! | `tick DURATION` | time passes for all running nodes that are not paused |
//! | `timeout NODE` | time passes until the node's own deadline; only the node notices |
//! | `deliver [FROM -> TO] [KIND] [#N] [max=N]` | delivers the packets in flight, in order, but not those that result; `#N` is the Nth packet of the run |
//! | `drop [FROM -> TO] [KIND] [#N] [max=N]` | loses them |
//! | `double [FROM -> TO] [KIND] [#N] [max=N]` | duplicates them |
//! | `delay [FROM -> TO] [KIND] [#N] [max=N] DURATION` | holds them back for that time, during which only `#N` selects them |
//! | `forge [FROM -> TO] [KIND] [#N] [max=N]` | changes them so that a safety rule has no effect: Raft's `RequestVote` claims the newest log, `Appended` one more entry, `HeartbeatAck` the next round of reads, and `Append` skips a joint configuration; Paxos' `Promise` hides its value; PBFT's `ViewChange` hides what has prepared |
//! | `count-copies NODE` | Raft's leader commits what a majority stores, even an entry of an earlier term: the mistake of the paper's figure 8 |
//! | `flights` | shows the packets in flight |
//! | `sync NODE ... / sync all` | the disk completes all writes so far, snapshots too |
//! | `sync-snapshots NODE` | the disk completes the writes of snapshot files, but not those of the log |
//! | `stick NODE`, `unstick NODE` | the disk stops completing writes, or continues (sync and settle skip it) |
//! | `settle` | repeats sync all and deliver until no write completes and no packet can be delivered |
//! | `run DURATION` | time passes from deadline to deadline, settling at each |
//! | `step [N]` | one round: what is in flight arrives and disks complete their writes; if there is neither, time passes until something happens |
//! | `pause NODE`, `resume NODE` | the node gets no input, not even ticks; or it continues, at the cluster's current time |
//! | `crash NODE`, `restart NODE` | loses memory and everything unsynced, starts again from the disk |
//! | `wipe NODE` | crashes the node, and replaces its disk by an empty one |
//! | `partition A B / C D` | cuts every link between the groups; `cut A -> B` cuts one direction; `heal` repairs all links, `heal A B` those between two |
//! | `liar NODE`, `honest NODE` | its messages are changed on their way out, or no longer (PBFT and proof of work) |
//! | `suspect NODE`, `campaign NODE` | hints to the node that its leader is gone, and that it should seek election |
//! | `pace NODE DURATION` | hints to the node that the disks take so long, at most an hour |
//! | `transfer NODE TO`, `reconfigure NODE add-learner=X add-voter=Y remove=Z` | asks the node for a transfer of leadership or a configuration change |
//! | `status [NODE ...]`, `log NODE`, `state [NODE ...]` | shows roles and positions, durable records, applied commands |
//! | `converged [NODE ...]` | fails unless these replicas, if they are running, have applied the same commands |
//! | `quietly COMMAND` | the same, without showing the effects |
//!
//! # Properties
//!
//! An oracle watches the run. A command that violates a property fails with the error
//! `PROPERTY is violated: WHAT HAPPENED`, which [`ScriptError::violated_property`] recognizes. A
//! property is checked only if the protocol guarantees it with the script's options.
//!
//! | property | meaning | checked for |
//! |---|---|---|
//! | agreement | all replicas apply the same commands, no-op or configuration at a position, also after crashes | a total order of final decisions |
//! | linearizable reads | a served read sees every command that any replica had applied before the read was requested | the same, and asynchronous primary-backup with `after_loss=refuse` |
//! | integrity | no replica applies a command twice | all protocols |
//! | election safety | a term has at most one leader | protocols with a leader |
//! | fencing | a primary decides nothing after its successor has taken over | asynchronous primary-backup |
//! | durability | a replica never loses a command that it has applied | causal broadcast |
//! | a replica's invariant | [`Family::examine`](crate::family::Family::examine): the best chain is valid and has the most work | proof of work |
//! | convergence | the replicas have applied the same commands | the command `converged` |
//!
//! With a total order, a restarted replica may have to learn decisions again. A lost decision
//! therefore shows as a violation of agreement when its position is reused, or as a stale read.
//!
//! [`Runner::of`] checks all properties. [`Runner::new`] knows only the protocol's order, and
//! checks the first three.
//!
//! A replica that was ever named by `liar` or `wipe` is faulty, and the oracle ignores it. If more
//! replicas are faulty than the protocol tolerates (for Raft, even one), nothing is guaranteed. The
//! script then fails only if two running replicas hold different commands at one position.

mod cluster;
mod command;
mod file;
mod guarantees;
mod lies;
mod line;
mod oracle;
mod packets;

pub use cluster::{Cluster, Flight};
pub use command::Runner;
pub use file::{check_file, check_folder, plain, replay, replay_with_hash};
pub use lies::{Liars, ToldLie};
pub use line::ScriptError;
pub use synod_core::Order;
