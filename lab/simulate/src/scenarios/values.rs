//! Scenarios of the store's value files.

use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;

use synod_core::repair::LogNeed;
use synod_core::{Audience, Index, NodeId, Rng, Time, Tuning as _, Wire as _};
use synod_kv::Store;
use synod_kv::op::{DeleteRange, Op, Put};
use synod_kv::repair::{Effect, RepairReport, ValueMessage, ValueRepair};
use synod_kv::values::{Files, Options, Reader, Rev, Values};
use synod_store_sim::protocols::{RAFT, World};
use synod_store_sim::store::Ask;
use synod_wal::sim_disk::{Call, SimDisk};
use synod_wal::{Disk as _, Identity, Log, LogOptions};

use super::RunResult;
use super::cluster::{MILLISECOND, TIMEOUT, ask, plan, start, verdict};

fn overwrite(world: &mut World, at: NodeId, values: Range<u64>) {
    for value in values {
        // Above the values that the simulator's own clients write.
        ask(world, at, Ask::Put { key: 0, value: (1 << 32) + value, lease: 0 });
        world.run_for(MILLISECOND * 5);
    }
}

/// A member has files that only its last snapshot needs, and cannot write the values of a new one.
pub(crate) fn failing_seals(seed: u64, mutant: Option<&str>) -> RunResult {
    let mut plan = plan(RAFT, seed, mutant, &[]);
    plan.snapshot_every = 40;
    let (mut world, [leader, follower, _]) = start(RAFT, seed, plan);
    overwrite(&mut world, leader, 0..45);
    let before = world.decided();
    let mut failures = 0..300;
    world.disk(follower).on_call(move |call, name| {
        let fails = call == Call::Write && name.starts_with("values-") && failures.next().is_some();
        if fails { Err(ErrorKind::StorageFull.into()) } else { Ok(()) }
    });
    ask(&mut world, leader, Ask::Compact { revision: 45 });
    overwrite(&mut world, leader, 45..55);
    world.run_for(TIMEOUT / 10);
    // Each attempt proposes one empty command.
    if world.decided() > before + 30 {
        Err("snapshots that free nothing are rare")
    } else {
        verdict(&world)
    }
}

/// The number and the size of the values in the scenarios of one member's files.
const COUNT: i64 = 200;
const VALUE_BYTES: u64 = 500;

fn rev(main: i64) -> Rev {
    Rev { main, sub: 0 }
}

fn value(seed: u64, main: i64) -> Vec<u8> {
    let mut rng = Rng::new(seed ^ main as u64);
    (0..VALUE_BYTES).map(|_| rng.next_u64() as u8).collect()
}

fn small_files(disk: &SimDisk) -> Arc<Files> {
    let options = Options {
        run_bytes: 2000,
        segment_bytes: 20_000,
        unsealed_bytes_max: 0,
        cache_bytes: 0,
        ..Options::default()
    };
    Files::open(Arc::new(disk.clone()), options).expect("an empty disk")
}

/// Flips a bit in one of every `step` blocks, and lets the scrub find them.
fn damage(disk: &SimDisk, values: &Values, step: usize) {
    for (file, range, _) in values.blocks().step_by(step) {
        disk.flip(&file, range.start as usize * 8);
    }
    let mut scrubbed = 0;
    while let Some((number, _)) = values.scrub(scrubbed, &mut |_| true) {
        scrubbed = number;
    }
}

/// Files with that damage.
fn damaged_values(seed: u64, step: usize) -> (SimDisk, Arc<Files>, Values) {
    let disk = SimDisk::new(seed);
    let files = small_files(&disk);
    let mut values = Values::new(Some(files.clone()));
    for main in 1..=COUNT {
        values.push(rev(main), &value(seed, main));
        values.seal().expect("the disk has no limit yet");
    }
    damage(&disk, &values, step);
    (disk, files, values)
}

/// Receives a peer's state of `count` values, and reads them.
fn receive(seed: u64, files: &Arc<Files>, count: i64) -> RunResult {
    let mut reception = files.receive();
    let mut received = Values::new(Some(files.clone()));
    let mut receive = || {
        reception.plan_for(count as u64 * VALUE_BYTES)?;
        for main in 1..=count {
            reception.push(&mut received, rev(main), &value(seed, main))?;
        }
        reception.finish(&mut received)
    };
    receive().map_err(|_| "a lagging member fits on its volume")?;
    let read = |main| Reader::default().read(&received.find(rev(main)));
    let is_intact = |main| read(main).is_ok_and(|read| read == value(seed, main));
    if (1..=count).all(is_intact) { Ok(()) } else { Err("durability") }
}

/// Each of a member's files has a flipped bit, and a peer's state arrives. There is room for the
/// damaged values, but not for a second copy of all.
pub(crate) fn transfer_beside_damaged_files(seed: u64, _: Option<&str>) -> RunResult {
    let (disk, files, _own) = damaged_values(seed, 30);
    disk.limit_data_volume(COUNT as u64 * VALUE_BYTES / 2);
    receive(seed, &files, COUNT)
}

/// A peer's state does not fit beside a member's damaged files. The repair replaces them, but the
/// member can take no snapshot that would free them.
pub(crate) fn transfer_beside_replaced_files(seed: u64, _: Option<&str>) -> RunResult {
    let (disk, files, mut own) = damaged_values(seed, 1);
    files.rely_on_peers();
    let _snapshot = own.table_for(Index(1));
    disk.create("snapshot-0000000000000001").expect("the disk has no limit yet");
    for (run, revs) in own.damaged_runs((1..=COUNT).map(|main| (rev(main), main))) {
        let copy = |main: &i64| (rev(*main), Some(value(seed, *main).into()));
        let copies: Vec<_> = revs.iter().map(copy).collect();
        own.swap(&own.rewrite_run(run, &copies).expect("the disk has no limit yet"));
    }
    disk.limit_data_volume(COUNT as u64 * VALUE_BYTES / 4);
    receive(seed, &files, COUNT * 3 / 2)
}

fn puts(seed: u64) -> impl Iterator<Item = Op> {
    (1..=COUNT).map(move |main| {
        let key = main.to_string().into();
        let value = value(seed, main).into();
        Op::Put(Put { key, value, ..Put::default() })
    })
}

fn filled_store(seed: u64, disk: &SimDisk) -> Store {
    let mut store = Store::new();
    store.keep_values_in(small_files(disk));
    for put in puts(seed) {
        store.apply_op(&put, NodeId(1), Audience::None);
    }
    store
}

/// One attempt of a member without peers. The `commands` are applied after it has begun.
fn repair_alone(store: &mut Store, commands: &[Op]) -> RepairReport {
    let mut repair = ValueRepair::new(TIMEOUT);
    repair.tick(Time(1), store, &[]);
    for command in commands {
        store.apply_op(command, NodeId(1), Audience::None);
    }
    loop {
        match repair.next_effect().expect("an attempt ends with a report") {
            Effect::Run(job) => repair.finished(Time(1), store, job.run()),
            Effect::Report(report) => return report,
            Effect::Send(..) | Effect::DamageFound | Effect::RewriteFiles => {}
        }
    }
}

/// A compaction removes damaged values during their repair, so that no copy of them is left.
pub(crate) fn compaction_during_repair(seed: u64, _: Option<&str>) -> RunResult {
    let disk = SimDisk::new(seed);
    let mut store = filled_store(seed, &disk);
    damage(&disk, store.values(), 30);
    let all = DeleteRange { key: "0".into(), range_end: "a".into(), prev_kv: false };
    let commands = [Op::DeleteRange(all), Op::Compact { revision: store.revision() + 1 }];
    match repair_alone(&mut store, &commands).missing {
        0 => Ok(()),
        _ => Err("a compacted value is no loss"),
    }
}

/// Only the log has the damaged third of each file. The volume has room for those values, but not
/// also for the rest of one file.
pub(crate) fn repair_within_the_reserve(seed: u64, _: Option<&str>) -> RunResult {
    let disk = SimDisk::new(seed);
    let mut store = filled_store(seed, &disk);
    let identity = Identity { cluster: 1, node: NodeId(1) };
    let (mut log, _) = Log::open(Arc::new(disk.clone()), identity, LogOptions::default())
        .expect("the disk has no log yet");
    puts(seed).try_for_each(|put| log.append(&put)).expect("the disk has no limit yet");
    log.sync().expect("the disk has no limit yet");
    damage(&disk, store.values(), 3);
    disk.limit_data_volume(COUNT as u64 * VALUE_BYTES * 2 / 5);
    let report = repair_alone(&mut store, &[]);
    if report.missing == 0 && store.log_need() != LogNeed::LastCopy {
        Ok(())
    } else {
        Err("a repair keeps room for the last copies")
    }
}

/// A volume is full while its first damaged file is repaired, and has room for the later ones.
/// Until the first one's values are written, the log may have the member's only copy.
pub(crate) fn room_returns_during_repair(seed: u64, _: Option<&str>) -> RunResult {
    let disk = SimDisk::new(seed);
    let peer = filled_store(seed, &SimDisk::new(seed));
    let mut store = filled_store(seed, &disk);
    damage(&disk, store.values(), 7);
    disk.limit_data_volume(0);

    let mut repair = ValueRepair::new(TIMEOUT);
    repair.tick(Time(1), &store, &[NodeId(2)]);
    let mut requests = 0;
    loop {
        match repair.next_effect().expect("an attempt ends with a report") {
            Effect::Run(job) => repair.finished(Time(1), &mut store, job.run()),
            Effect::Send(to, request) => {
                requests += 1;
                if requests == 2 {
                    disk.set_capacity(u64::MAX);
                }
                let Ok(ValueMessage::Fetch(wanted)) = ValueMessage::decode_all(request) else {
                    unreachable!("the peer asks for nothing");
                };
                let copies = peer.view().supply(&wanted).to_bytes();
                repair.receive(Time(1), &mut store, to, copies).expect("a store has encoded it");
            }
            Effect::Report(_) if !store.values().has_damage() => return Ok(()),
            Effect::Report(_) => return Err("a repair uses the room that it has"),
            Effect::DamageFound | Effect::RewriteFiles => {}
        }
        if store.values().has_damage() && store.log_need() != LogNeed::LastCopy {
            return Err("the log is kept until its values are written");
        }
    }
}
