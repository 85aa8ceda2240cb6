//! The actions of a demo that break nothing: `status`, `check`, `history` and `forget`.

use std::time::Duration;

use anyhow::{Result, bail};
use futures_util::future::join_all;
use synod_api::Method;
use synod_api::etcdserverpb as pb;

use super::cluster::Cluster;
use super::export::{Export, export};
use super::faults::{Faults, WITNESS, WitnessCondition, name};
use super::history::{CALLS_MAX, Value, shown};
use super::messages::Reply;

/// Judges a history in JSON lines, and returns the verdict.
///
/// A history cannot show eventual consistency, because that level has no deadline. So the demo
/// compares its members itself, and passes whether they are known to hold the same values now.
pub type Checker = fn(history: &str, have_converged: bool) -> Result<Verdict>;

/// The checker's verdict. It refers to a call by its line in the history, counted from 1.
pub struct Verdict {
    /// The report for the user.
    pub text: String,
    /// The calls that the report lists, in the order in which it numbers them.
    pub cited_lines: Vec<u32>,
    /// The read that the report blames, if there is one.
    pub blamed_line: Option<u32>,
}

/// How long `synod demo check` waits for the members to hold the same values.
const CONVERGENCE_MAX: Duration = Duration::from_secs(8);

/// Keys that `synod demo check` names when it leaves them out.
const NAMED_KEYS_MAX: usize = 3;

/// The flags that a suggested write needs. Under proof of work it waits for several blocks.
pub(super) fn write_flags(cluster: &Cluster) -> &'static str {
    if cluster.has_chain() { " --command-timeout 2m" } else { "" }
}

/// A member's role and faults in a few words.
pub(super) fn describe(faults: &Faults, member: usize, leader: Option<usize>) -> String {
    let condition = faults.members[member];
    let mut parts = Vec::new();
    if condition.is_stopped {
        parts.push("stopped".to_owned());
    }
    if leader == Some(member) {
        parts.push("leader".to_owned());
    }
    if faults.holder == Some(member) {
        parts.push("decides alone".to_owned());
    }
    if faults.is_cut(member) {
        parts.push("cut off".to_owned());
    } else if faults.witness.is_some() && condition.is_cut_from_witness {
        parts.push("cut off from the witness".to_owned());
    }
    if !condition.is_stopped && faults.lacks_quorum(member) {
        parts.push("no quorum".to_owned());
    }
    if !condition.delay.is_zero() {
        parts.push(format!("delayed by {:?}", condition.delay));
    }
    if condition.is_lying {
        parts.push("lying".to_owned());
    }
    if parts.is_empty() { "healthy".to_owned() } else { parts.join(", ") }
}

/// The witness's worst fault in a few words.
pub(super) fn describe_witness(witness: WitnessCondition) -> String {
    match witness {
        WitnessCondition { is_stopped: true, .. } => "stopped".to_owned(),
        WitnessCondition { is_cut: true, .. } => "cut off".to_owned(),
        WitnessCondition { delay, .. } if !delay.is_zero() => format!("delayed by {delay:?}"),
        _ => "healthy".to_owned(),
    }
}

pub(super) async fn status(cluster: &Cluster) -> Reply {
    let leader = cluster.leader().await;
    let faults = cluster.current_faults();
    let mut reply = Reply::default();
    reply.say(format!(
        "This demo runs {} on Synod {}.",
        cluster.protocol.row.name,
        env!("CARGO_PKG_VERSION")
    ));
    for (member, port) in cluster.ports.clients.iter().enumerate() {
        reply.say(format!(
            "  {:<4} 127.0.0.1:{port:<6} {}",
            name(member),
            describe(&faults, member, leader)
        ));
    }
    if let Some(witness) = faults.witness {
        reply.say(format!("  {WITNESS:<21} {}", describe_witness(witness)));
    }
    let history = cluster.history.lock();
    if let Some(duration) = history.last_put_duration.filter(|_| !history.is_full()) {
        reply.say(format!("The last put took {:.1} s.", duration.as_secs_f64()));
    }
    if faults.can_converge() {
        reply.suggest(format!("demo cut {}", name(cluster.size() - 1)));
    } else {
        reply.suggest("demo heal");
    }
    reply
}

fn exported(cluster: &Cluster) -> Export {
    // The copy keeps the members from waiting for the export.
    let history = cluster.history.lock().clone();
    export(&history, cluster.has_one_order())
}

pub(super) fn history(cluster: &Cluster) -> Reply {
    let lines = exported(cluster).text.lines().map(str::to_owned).collect();
    Reply { lines, ..Reply::default() }
}

pub(super) fn forget(cluster: &Cluster) -> Reply {
    cluster.history.lock().forget(cluster.has_one_order());
    let mut reply = Reply::default();
    reply.say("The recorded calls are forgotten. The data and the faults stay as they are.");
    if !cluster.current_faults().can_converge() {
        reply.say(
            "The members may differ now, and the next check may not notice. For a clean start, heal first.",
        );
    }
    reply.suggest(format!("put seat free{}", write_flags(cluster)));
    reply
}

/// Runs `synod demo check`: reports the checker's verdict on the recorded calls, and which calls it
/// does not cover.
pub(super) async fn check(cluster: &Cluster, checker: Option<Checker>) -> Result<Reply> {
    let Some(checker) = checker else {
        bail!(
            "this build has no checker; give the output of `synod demo history` to `synod check -` of a full build"
        );
    };
    let is_full = cluster.history.lock().is_full();
    let ignored_reads = cluster.history.lock().ignored_reads;
    let Export { text, calls, has_kept_writes, numbered_values, keys, left_out } =
        exported(cluster);
    let mut reply = Reply::default();
    if calls == 0 {
        reply.say("There is nothing to check yet: the demo checks puts, gets and deletions of single keys.");
        reply.suggest(format!("put seat free{}", write_flags(cluster)));
    } else {
        let have_converged = have_converged(cluster, &keys).await;
        let history = text.clone();
        let verdict =
            tokio::task::spawn_blocking(move || checker(&history, have_converged)).await??;
        reply.lines.extend(verdict.text.lines().map(str::to_owned));
        // The verdict quotes its values.
        let is_shown = |value: &&String| verdict.text.contains(&format!("\"{value}\""));
        if let Some(value) = numbered_values.iter().find(is_shown) {
            reply.say(format!(
                "The number in \"{value}\" counts the writes of that value to its key."
            ));
        }
        reply.timeline = timeline(&text, &verdict)?;
        reply.suggest(if cluster.current_faults().can_converge() {
            "demo forget"
        } else {
            "demo heal"
        });
    }
    if has_kept_writes {
        reply.say("The history begins with the last writes from before `synod demo forget`.");
        reply.say("The demo keeps those writes to detect stale reads.");
    }
    if !left_out.is_empty() {
        let mut named = left_out[..left_out.len().min(NAMED_KEYS_MAX)].join(", ");
        if left_out.len() > NAMED_KEYS_MAX {
            named += &format!(" and {} more", left_out.len() - NAMED_KEYS_MAX);
        }
        reply.say(format!("Not checked: {named}."));
        reply.say(
            "A transaction, a lease, a range deletion or an unrecorded call may have changed these keys.",
        );
    }
    if ignored_reads > 0 {
        reply.say(format!(
            "Not checked: {ignored_reads} of the reads. Only plain reads of one key are checked."
        ));
    }
    if is_full {
        reply
            .say(format!("The history is full, so only the first {CALLS_MAX} calls were checked."));
    }
    Ok(reply)
}

/// The calls of a history, with the number that the verdict gives each call, and its blame.
fn timeline(history: &str, verdict: &Verdict) -> Result<Vec<serde_json::Value>> {
    let mut calls = Vec::new();
    // The first line is the header.
    for (number, line) in (1..).zip(history.lines()).skip(1) {
        let mut call: serde_json::Value = serde_json::from_str(line)?;
        if let Some(place) = verdict.cited_lines.iter().position(|cited| *cited == number) {
            call["number"] = (place + 1).into();
        }
        call["isBlamed"] = (verdict.blamed_line == Some(number)).into();
        calls.push(call);
    }
    Ok(calls)
}

/// Whether all members are known to hold the same values for these keys. Members that differ
/// violate nothing: they may be cut off, or slow, or taking new writes.
async fn have_converged(cluster: &Cluster, keys: &[Vec<u8>]) -> bool {
    if !cluster.current_faults().can_converge() {
        return false;
    }
    cluster
        .wait_until(CONVERGENCE_MAX, async || {
            let copies =
                join_all((0..cluster.size()).map(|member| local_values(cluster, member, keys)))
                    .await;
            copies[0].is_some() && copies.iter().all(|copy| *copy == copies[0])
        })
        .await
}

/// Reads these keys from one member's local data; `None` if any read fails.
async fn local_values(cluster: &Cluster, member: usize, keys: &[Vec<u8>]) -> Option<Vec<Value>> {
    let mut values = Vec::new();
    for key in keys {
        let request = pb::RangeRequest {
            key: key.clone().into(),
            serializable: true,
            ..pb::RangeRequest::default()
        };
        let response: pb::RangeResponse = cluster.call(member, Method::Range, &request).await?;
        values.push(response.kvs.first().map(|pair| shown(&pair.value)));
    }
    Some(values)
}
