//! CAP with real members: five of them fall into three, one and one, and heal.

use std::time::Duration;

use anyhow::{Result, bail};
use synod_core::Time;
use synod_rig::Program;
use synod_store_sim::store::Record;

use super::histories::{rest, warm_up};
use super::{Part, Stage, members, play};
use crate::cap::{Networks, PartitionRun, Receipts, Row, Side};
use crate::lab::Reading;
use crate::reads;

const MEMBERS: usize = 5;
/// Calm, partitioned, healed. The last phase is long because members back off between attempts to
/// reconnect.
const PHASES: [Duration; 3] =
    [Duration::from_secs(2), Duration::from_secs(6), Duration::from_secs(10)];
const PATIENCE: Duration = Duration::from_secs(2);

/// Runs one program at one level.
///
/// # Errors
/// When members cannot run, or somebody wants to stop.
pub fn run(program: &Program, reading: Reading, networks: Networks, seed: u64) -> Result<Row> {
    let cluster = match networks {
        Networks::One => members::start(program, MEMBERS)?,
        Networks::Two => members::start_with_two_networks(program, MEMBERS)?,
        Networks::TwoWithoutSwitching => bail!("real members always switch networks"),
    };
    let part = |member: usize, writes: Option<u64>| Part {
        writes,
        reading,
        near: vec![member],
        think: Duration::from_millis(20),
    };
    // A writer and a reader at each member.
    let parts: Vec<Part> = (0..MEMBERS)
        .flat_map(|member| [part(member, Some(member as u64)), part(member, None)])
        .collect();
    warm_up(program, &cluster, &parts, seed)?;
    // This enables the second network, if there is one.
    cluster.heal();
    let leader = cluster.leader().unwrap_or(0);
    let alone = (leader + 1) % MEMBERS;
    let side = |member: usize| match member {
        member if member == leader => Side::Minority,
        member if member == alone => Side::Alone,
        _ => Side::Majority,
    };
    let stage = Stage::new(MEMBERS as u64, u64::MAX, PATIENCE, seed);
    let start = stage.now();
    let (mut cut, mut heal) = (start, start);
    let mut switches = 0;
    let told = play(program, &cluster, &stage, &parts, |stage| {
        stage.wait(PHASES[0]);
        let switches_before = members::address_switches(&cluster)?;
        cluster.partition(side);
        cut = stage.now();
        stage.wait(PHASES[1]);
        switches = members::address_switches(&cluster)? - switches_before;
        heal = stage.now();
        cluster.heal();
        stage.wait(PHASES[2]);
        members::check_running(&cluster)
    })?;
    let end = stage.now();
    let mut records: Vec<Record> = told.iter().map(|(_, record)| *record).collect();
    records.sort_by_key(|record| record.invoked);
    let last = rest(program, &cluster, MEMBERS as u64, seed, end)?;
    let receipts = receipts(&records, heal, &last);
    records.extend(last);
    Ok(PartitionRun {
        name: networks.row_name(&program.name),
        reading,
        networks,
        switches,
        sides: (
            (0..MEMBERS).map(side).collect(),
            (0..MEMBERS).flat_map(|member| [side(member); 2]).collect(),
        ),
        asked: told,
        records,
        patience: PATIENCE,
        times: [start, cut, heal, end],
        receipts,
        violation: None,
    }
    .row())
}

/// How many writes were acknowledged before the healing, and how many of these are newer than what
/// any member shows in the end.
fn receipts(records: &[Record], heal: Time, last: &[Record]) -> Receipts {
    let before: Vec<Record> =
        records.iter().copied().filter(|record| record.completed < heal).collect();
    let writes = reads::written(&before);
    let shown: Vec<reads::Glance> =
        last.iter().filter_map(|record| reads::glance(0, record)).collect();
    let newest = |key| {
        shown
            .iter()
            .filter(|glance| glance.key == key)
            .map(|glance| glance.number)
            .max()
            .unwrap_or(0)
    };
    let newest: Vec<u64> = (0..MEMBERS as u64).map(newest).collect();
    let lost = writes.iter().filter(|write| {
        newest.get(write.key as usize).is_some_and(|newest| write.number > *newest)
    });
    Receipts { acknowledged: writes.len(), lost: lost.count() }
}
