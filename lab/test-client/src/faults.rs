//! The steps of each scenario: wait for the trigger, inject the fault, and wait for the verdict.
//!
//! A scenario does only what can happen to a client of a real etcd cluster.

use std::time::{Duration, Instant};

use anyhow::anyhow;

use crate::event::{Fault, LeaseEnd, WriteRank};
use crate::recorder::Recorder;
use crate::rules::Activity;
use crate::run::{Run, Stop};
use crate::scenario::Scenario;

/// The time that a program gets to process a response, and to send the requests that follow from it.
const REACTION_TIME: Duration = Duration::from_millis(500);

/// A verdict must stand for this long, because a recovery may still fail in its next step.
const CONFIRMATION_TIME: Duration = Duration::from_secs(1);

/// How long `synod test-client` delays a fault while the program opens more and more watches.
const STARTUP_TIME_MAX: Duration = Duration::from_secs(10);

/// The longest TTL that `synod test-client` waits for. It revokes a longer lease after half that time.
const AWAITED_TTL_MAX: Duration = Duration::from_secs(10);

const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How many times `--timeout` a run of `synod test-client` lasts if each recovery is followed by a
/// new problem.
const TIMEOUTS_PER_RUN_MAX: u32 = 4;

/// How many repetitions of a write `synod test-client` lets pass before it injects the timeout.
const SKIPPED_WRITES_MAX: usize = 10;

/// Plays a scenario to its end. `usual` is the program's activity in the run without a fault.
pub(crate) async fn play(
    run: &mut Run<'_>,
    scenario: Scenario,
    usual: &Activity,
) -> Result<(), Stop> {
    match scenario {
        Scenario::NoFault => observe(run).await?,
        Scenario::Reconnect => break_twice(run, usual).await?,
        Scenario::Compaction => break_and_compact(run, usual).await?,
        Scenario::LeaseExpiry => expire_leases(run).await?,
        Scenario::WriteTimeout => time_out_write(run, usual).await?,
        Scenario::Partition => cut_off(run, usual).await?,
        Scenario::TokenExpiry => expire_tokens(run, usual).await?,
    }
    let limit = (run.args.timeout + CONFIRMATION_TIME) * TIMEOUTS_PER_RUN_MAX;
    run.wait_steady(CONFIRMATION_TIME, limit, |recorder| recorder.assess().is_decided()).await
}

async fn await_trigger(
    run: &mut Run<'_>,
    trigger: impl FnMut(&mut Recorder) -> bool,
) -> Result<(), Stop> {
    let limit = run.args.timeout + run.args.observe;
    if run.wait(limit, trigger).await? { Ok(()) } else { Err(Stop::NoTrigger) }
}

/// Learns which triggers the program sends.
async fn observe(run: &mut Run<'_>) -> Result<(), Stop> {
    await_trigger(run, |recorder| recorder.judge.activity.has_called).await?;
    let triggers = |activity: Activity| {
        let has_lease = activity.longest_ttl.is_some();
        (activity.created_watches > 0, has_lease, activity.riskiest_write, activity.has_logged_in)
    };
    loop {
        let known = run.relay.recorder().judge.activity;
        let has_new_trigger =
            |recorder: &mut Recorder| triggers(recorder.judge.activity) != triggers(known);
        if !run.wait(run.args.observe, has_new_trigger).await? {
            return Ok(());
        }
    }
}

fn has_watch(recorder: &mut Recorder) -> bool {
    recorder.judge.activity.open_watches > 0
}

/// Waits until the number of watches has stopped growing, so that the fault hits all of them.
async fn await_more_watches(run: &mut Run<'_>) -> Result<(), Stop> {
    let mut highest_count = 0;
    let is_complete = |recorder: &mut Recorder| {
        let previous = highest_count;
        highest_count = previous.max(recorder.judge.activity.open_watches);
        highest_count == previous
    };
    run.wait_steady(REACTION_TIME, STARTUP_TIME_MAX, is_complete).await
}

async fn await_watches(run: &mut Run<'_>, usual: &Activity) -> Result<(), Stop> {
    await_trigger(run, has_watch).await?;
    if usual.open_watches > 0 {
        // An earlier fault would miss a watch that opens late. It could also hit a watch that the
        // program needs only for its start, and rightly does not resume.
        let has_usual_watches = |recorder: &mut Recorder| {
            let Activity { created_watches, open_watches, .. } = recorder.judge.activity;
            created_watches >= usual.created_watches && open_watches <= usual.open_watches
        };
        run.wait(run.args.observe + STARTUP_TIME_MAX, has_usual_watches).await?;
    }
    await_more_watches(run).await?;
    // A program with short watches may be between two of them.
    await_trigger(run, has_watch).await
}

/// Creates revisions that the program's watches have not seen, and returns the last one.
async fn advance_revision(run: &Run<'_>) -> Result<i64, Stop> {
    let revision = run.store.advance_revision().await?;
    run.relay.record_fault(Fault::RevisionAdvanced { revision });
    Ok(revision)
}

/// The "created" of a resumed watch has the store's current revision. A client that takes it for
/// its own position loses the missed events if the connection breaks before they arrive.
async fn break_twice(run: &mut Run<'_>, usual: &Activity) -> Result<(), Stop> {
    await_watches(run, usual).await?;
    run.relay.break_connections();
    advance_revision(run).await?;
    run.relay.switch(|switches| {
        switches.drops_watch_events = true;
        switches.holds_connections = false;
    });
    if run.wait(run.args.timeout, has_watch).await? {
        await_more_watches(run).await?;
        run.relay.break_connections();
        advance_revision(run).await?;
    }
    // No watch is open now, so none has lost an event.
    run.relay.switch(|switches| {
        switches.drops_watch_events = false;
        switches.holds_connections = false;
    });
    Ok(())
}

async fn break_and_compact(run: &mut Run<'_>, usual: &Activity) -> Result<(), Stop> {
    await_watches(run, usual).await?;
    run.relay.break_connections();
    let revision = advance_revision(run).await?;
    run.store.compact(revision).await?;
    run.relay.record_fault(Fault::Compacted { revision });
    run.relay.switch(|switches| switches.holds_connections = false);
    Ok(())
}

/// Waits until the program has renewed a lease, and has had the time to put its keys.
async fn await_renewal(run: &mut Run<'_>) -> Result<(), Stop> {
    await_trigger(run, |recorder| recorder.judge.activity.longest_ttl.is_some()).await?;
    let granted_at = run.now();
    let args = run.args;
    await_trigger(run, |recorder| {
        // A lease that is not renewed within its TTL is meant to expire. Most clients renew at once,
        // or after a third of the TTL, which for a very long lease is too late for this test.
        let ttl = recorder.judge.activity.longest_ttl.unwrap_or_default();
        let limit = if ttl / 3 < args.timeout + args.observe { ttl } else { args.observe };
        !recorder.judge.leases.renewed().is_empty() || recorder.now() > granted_at + limit
    })
    .await?;
    run.pause(REACTION_TIME).await
}

async fn expire_leases(run: &mut Run<'_>) -> Result<(), Stop> {
    await_renewal(run).await?;
    let renewed = run.relay.recorder().judge.leases.renewed();
    let mut live = Vec::new();
    for lease in renewed {
        let status = run.store.lease(lease).await?;
        if status.granted_ttl > 0 {
            live.push((lease, status.keys));
        }
    }
    if live.is_empty() {
        return Err(Stop::NoTrigger);
    }
    run.relay.switch(|switches| switches.holds_keep_alives = true);
    run.relay.record_fault(Fault::KeepAlivesHeld);
    let held_since = Instant::now();
    while !live.is_empty() {
        run.pause(LEASE_POLL_INTERVAL).await?;
        for (lease, keys) in std::mem::take(&mut live) {
            let mut status = run.store.lease(lease).await?;
            let is_alive = status.granted_ttl > 0;
            if is_alive && held_since.elapsed() < hold_limit(status.granted_ttl) {
                live.push((lease, status.keys));
                continue;
            }
            if is_alive {
                run.store.revoke(lease).await?;
                status = run.store.lease(lease).await?;
            }
            let revision = status.header.unwrap_or_default().revision;
            let end = LeaseEnd { lease, keys, revision, is_revoked: is_alive };
            run.relay.record_fault(Fault::LeaseEnded(end));
        }
    }
    run.relay.switch(|switches| switches.holds_keep_alives = false);
    Ok(())
}

/// How long keep-alives are held before a lease is revoked. A short lease expires earlier, unless
/// the program grants its ID again.
fn hold_limit(ttl_seconds: i64) -> Duration {
    let is_long = ttl_seconds.unsigned_abs() > AWAITED_TTL_MAX.as_secs();
    if is_long { AWAITED_TTL_MAX / 2 } else { AWAITED_TTL_MAX * 2 }
}

/// Aims at the middle of the program's repeated writes. Its first writes often only initialize a key,
/// and a timeout there just ends the program. Without repetitions, the riskiest write is the target.
async fn time_out_write(run: &mut Run<'_>, usual: &Activity) -> Result<(), Stop> {
    let target = match usual.repeated_write {
        Some(WriteRank { kind, repetitions }) => {
            WriteRank { kind, repetitions: repetitions.div_ceil(2).min(SKIPPED_WRITES_MAX) }
        }
        None => WriteRank { kind: usual.riskiest_write.unwrap_or_default(), repetitions: 0 },
    };
    run.relay.switch(|switches| switches.times_out = Some(target));
    await_trigger(run, |recorder| !recorder.faults.is_empty()).await
}

/// An open watch outlives its token. It dies only when it is resumed with that token, so the
/// connections break too.
async fn expire_tokens(run: &mut Run<'_>, usual: &Activity) -> Result<(), Stop> {
    await_trigger(run, |recorder| recorder.judge.activity.has_logged_in).await?;
    if usual.created_watches > 0 {
        await_watches(run, usual).await?;
    } else {
        run.pause(REACTION_TIME).await?;
    }
    run.relay.break_connections();
    run.store.expire_tokens().await?;
    run.relay.record_fault(Fault::TokensExpired);
    advance_revision(run).await?;
    run.relay.switch(|switches| switches.holds_connections = false);
    Ok(())
}

async fn cut_off(run: &mut Run<'_>, usual: &Activity) -> Result<(), Stop> {
    await_watches(run, usual).await?;
    let member = run.relay.recorder().judge.watches.member().ok_or(Stop::NoTrigger)?;
    // This logs in, if that is needed, while the member can still learn the token.
    run.store.has_leader(member).await?;
    run.store.cut_off(member);
    run.relay.record_fault(Fault::CutOff { member });
    run.relay.switch(|switches| switches.member = run.store.healthy_member);
    advance_revision(run).await?;
    let cut_at = Instant::now();
    while run.store.has_leader(member).await? {
        if cut_at.elapsed() > synod_rig::WAIT_MAX {
            return Err(anyhow!("member m{member} is cut off, but still reports a leader").into());
        }
        run.tick().await?;
    }
    run.relay.record_fault(Fault::LeaderLost { member });
    Ok(())
}
