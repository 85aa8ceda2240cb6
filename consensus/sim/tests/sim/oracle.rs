//! The oracle of scripts: each property fails with a mutant that breaks it, and holds in the same
//! script without it.

use synod_sim::families::{BackupFamily, CausalFamily, PbftFamily, RaftFamily};
use synod_sim::family::Family;
use synod_sim::script::{Runner, ScriptError, replay_with_hash};

const TIMEOUTS: &str = "heartbeat=10ms election_timeout=100ms election_jitter=50ms";

/// Runs commands that are separated by `; `.
fn run<F: Family>(cluster: &str, commands: &str) -> Result<(), ScriptError> {
    let script = format!("cluster {cluster}\n{}", commands.replace("; ", "\n"));
    replay_with_hash(&script, Runner::of::<F>()).map(|_| ())
}

/// The violation that a mutant causes in a script which passes without the mutant.
fn violation<F: Family>(cluster: &str, mutant: &str, commands: &str) -> String {
    assert_eq!(run::<F>(cluster, commands), Ok(()));
    let error =
        run::<F>(&format!("{cluster} mutant={mutant}"), commands).expect_err("a property fails");
    assert!(error.violated_property().is_some(), "{error}");
    error.problem
}

/// No two running replicas ever differ here: only the oracle's memory shows that `x` was lost.
#[test]
fn agreement_holds_across_a_restart() {
    let commands = "run 1s; submit n1 x; restart n1; run 1s";
    assert_eq!(
        violation::<RaftFamily>(&format!("1 {TIMEOUTS}"), "counts-itself-early", commands),
        "agreement is violated: at position 2, n1 applied `x` (1#1), and later n1 applied a no-op"
    );
}

/// Neither entry holds a command, so the state machines are equal.
#[test]
fn a_configuration_differs_from_a_no_op() {
    let commands = "run 1s; reconfigure n1 add-learner=n2; restart n1; run 1s";
    assert_eq!(
        violation::<RaftFamily>(&format!("1 {TIMEOUTS}"), "counts-itself-early", commands),
        "agreement is violated: at position 2, n1 applied the configuration (voters 1, learners 2), and later n1 \
         applied a no-op"
    );
}

/// n2 votes for n1, forgets that vote in a crash, and votes for n3 in the same term.
#[test]
fn a_term_has_one_leader() {
    let commands = "sync all; partition n1 / n3; timeout n1; sync n1; deliver n1 -> n2; deliver n2 -> n1; drop; \
                    restart n2; timeout n3; sync n3; deliver n3 -> n2; sync n2; deliver n2 -> n3";
    assert_eq!(
        violation::<RaftFamily>(
            &format!("3 pre_vote=off {TIMEOUTS}"),
            "vote-before-disk",
            commands
        ),
        "election safety is violated: n1 and n3 were both elected in term 1"
    );
}

#[test]
fn a_read_sees_earlier_commands() {
    let commands = "timeout n1; run 30ms; pause n1; run 400ms; submit n2 x; run 20ms; resume n1; read n1; run 1s";
    assert_eq!(
        violation::<BackupFamily>(
            &format!("3 backup_timeout=50ms {TIMEOUTS}"),
            "read-unfenced",
            commands
        ),
        "linearizable reads is violated: n1 served read 1 without `x` (2#1), which n2 had applied before the read was \
         requested"
    );
}

/// The failover loses `x`, and position 2 is used again. Asynchronous replication allows both.
#[test]
fn asynchronous_replication_may_lose_a_command() {
    let cluster = format!("3 replication=async after_loss=serve clock_drift_max=10ms {TIMEOUTS}");
    let failover = "timeout n1; run 30ms; partition n1 / n2 n3; submit n1 x; run 1s; submit n2 y; run 50ms; read n2; run 50ms";
    assert_eq!(run::<BackupFamily>(&cluster, failover), Ok(()));
    let error = run::<BackupFamily>(&cluster, &format!("{failover}; converged n1 n2"))
        .expect_err("they differ");
    assert_eq!(error.problem, "convergence is violated: n2 has applied `y` (2#1), and n1 has not");
}

#[test]
fn an_old_primary_stops_deciding() {
    let cluster = format!("3 replication=async clock_drift_max=10ms {TIMEOUTS}");
    let commands = "timeout n1; run 30ms; pause n1; run 400ms; resume n1; submit n1 x; sync n1";
    let problem = violation::<BackupFamily>(&cluster, "no-fencing", commands);
    assert!(
        problem.starts_with("fencing is violated: n1 decided a command in view 1, after "),
        "{problem}"
    );
}

#[test]
fn a_causal_replica_keeps_its_commands() {
    assert_eq!(
        violation::<CausalFamily>("2", "answers-before-disk", "settle; submit n1 x; restart n1"),
        "durability is violated: n1 had applied `x` (1#1), and has lost it"
    );
}

/// Causal replicas may differ until a script demands convergence.
#[test]
fn convergence_is_checked_on_demand() {
    let apart = "settle; partition n1 / n2; submit n1 x; run 1s";
    assert_eq!(run::<CausalFamily>("2", apart), Ok(()));
    let error = run::<CausalFamily>("2", &format!("{apart}; converged")).expect_err("n2 lacks x");
    assert_eq!(error.violated_property(), Some("convergence"));
    assert_eq!(run::<CausalFamily>("2", &format!("{apart}; heal; run 5s; converged")), Ok(()));
}

/// Raft does not tolerate a lost disk, so the loss of `x` is no violation.
#[test]
fn a_wiped_disk_voids_the_guarantees() {
    let commands =
        "run 1s; submit n1 x; settle; wipe n1; restart n1; run 1s; submit n1 y; read n1; settle";
    assert_eq!(run::<RaftFamily>(&format!("1 {TIMEOUTS}"), commands), Ok(()));
}

/// Even without guarantees, a script reports running replicas that hold different commands.
#[test]
fn a_split_after_wiped_disks_is_reported() {
    let commands = "timeout n1; run 30ms; submit n1 x; run 30ms; partition n1 / n2 n3; wipe n2; wipe n3; restart n2; \
                    restart n3; run 1s; submit n2 y; run 30ms";
    let error = run::<RaftFamily>(&format!("3 {TIMEOUTS}"), commands).expect_err("two histories");
    assert_eq!(error.violated_property(), Some("agreement"));
}

/// A mistake in the script is not a violation.
#[test]
fn a_wrong_command_violates_nothing() {
    let error = run::<PbftFamily>("4", "crash n9").expect_err("there is no such node");
    assert_eq!(error.violated_property(), None);
}
