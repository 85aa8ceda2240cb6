//! Power failures and failed calls at every single step, with every kind of loss.

use std::io;

use synod_core::Rng;
use synod_wal::Disk;
use synod_wal::sim_disk::{Call, Effect, Loss, SimDisk, Trap};

use crate::support::{self, Numbered, live, open, prefix, row};

/// What a power failure destroys of the unsynced changes.
#[derive(Clone, Copy, Debug)]
enum Failure {
    /// One of the simulator's kinds of loss.
    Losing(Loss),
    /// All bytes and lengths, but no names.
    LosingBytes,
    /// Each write is cut off at a place of its own.
    TearingEachWrite,
}

fn failures() -> impl Iterator<Item = Failure> {
    Loss::ALL
        .map(Failure::Losing)
        .into_iter()
        .chain([Failure::LosingBytes, Failure::TearingEachWrite])
}

fn crash(disk: &SimDisk, failure: Failure, rng: &mut Rng) {
    match failure {
        Failure::Losing(loss) => disk.power_cut(loss),
        Failure::LosingBytes => {
            disk.process_ended();
            disk.sync_dir().expect("the disk works again");
            disk.power_cut(Loss::Everything);
        }
        Failure::TearingEachWrite => {
            disk.power_cut_keeping(|_, bytes| prefix(rng.below(bytes.len() as u64 + 1) as usize));
        }
    }
}

/// The process dies after `skip` more calls that change the disk; a write at that moment is done in
/// part.
fn stop_after(disk: &SimDisk, skip: u64) {
    disk.arm(Trap { skip, only: None, effect: Effect::CutBefore });
}

/// The disk after a run without faults.
fn lived() -> SimDisk {
    let disk = SimDisk::new(0);
    live(&disk, &mut 0, &mut 0).expect("nothing is wrong");
    disk
}

/// The number of calls that change the disk in a run without faults: each is a crash point.
fn operations_of_a_life() -> u64 {
    lived().coverage().sites.iter().map(|(_, passes, _)| passes).sum()
}

/// A power failure at any step, with any kind of loss: the folder opens again, and holds everything
/// acknowledged and nothing that was never appended. The same holds if the power fails again while
/// opening.
#[test]
fn a_crash_at_every_operation_loses_nothing_acknowledged() {
    let operations = operations_of_a_life();
    assert!(operations > 80, "the story must be long enough to be worth it: {operations}");
    for step in 0..=operations {
        for (i, failure) in failures().enumerate() {
            let rng = &mut Rng::new(step * 100 + i as u64);
            let disk = SimDisk::new(rng.next_u64());
            let (mut acknowledged, mut appended) = (0, 0);
            stop_after(&disk, step);
            let stopped = live(&disk, &mut acknowledged, &mut appended);
            assert_eq!(stopped.is_err(), step < operations);
            crash(&disk, failure, rng);
            // Opening writes, too: the power fails there up to three times.
            for _ in 0..3 {
                stop_after(&disk, rng.below(15));
                let _ = open(&disk);
                crash(&disk, failure, rng);
            }
            let (_, found) =
                open(&disk).unwrap_or_else(|error| panic!("step {step}, {failure:?}: {error}"));
            let row = row(&found);
            assert!(
                (acknowledged..=appended).contains(&row),
                "step {step}, {failure:?}: {row} recovered, {acknowledged} acknowledged, {appended} appended"
            );
        }
    }
}

/// A process that is killed (without a power failure) finds everything that it had written, and
/// continues.
#[test]
fn a_kill_at_every_operation_and_a_life_after_it() {
    for step in 0..=operations_of_a_life() {
        let disk = SimDisk::new(step);
        let (mut acknowledged, mut appended) = (0, 0);
        stop_after(&disk, step);
        let _ = live(&disk, &mut acknowledged, &mut appended);
        disk.process_ended();
        let before = acknowledged;
        live(&disk, &mut acknowledged, &mut appended)
            .unwrap_or_else(|error| panic!("step {step}: {error}"));
        assert!(acknowledged > before);
        disk.power_cut(Loss::Everything);
        let (_, found) = open(&disk).expect("the second life left a whole folder");
        assert!(row(&found) >= acknowledged, "step {step}");
    }
}

/// A process is killed at every step; a second one opens the folder, and the power fails at every
/// step of that, or just after its first batch. What the second one found and reported is as
/// durable as what it wrote itself.
#[test]
fn a_kill_and_then_a_power_cut() {
    for step in 0..=operations_of_a_life() {
        let killed = || {
            let disk = SimDisk::new(step);
            let (mut acknowledged, mut appended) = (0, 0);
            stop_after(&disk, step);
            let _ = live(&disk, &mut acknowledged, &mut appended);
            disk.process_ended();
            (disk, acknowledged)
        };
        for second_step in 0.. {
            let (disk, acknowledged) = killed();
            stop_after(&disk, second_step);
            let opened = open(&disk);
            disk.process_ended();
            let done = opened.is_ok();
            let mut promised = acknowledged;
            if let Ok((mut log, found)) = opened {
                promised = row(&found);
                if second_step % 2 == 0 {
                    log.append(&Numbered(promised + 1))
                        .and_then(|()| log.sync())
                        .expect("nothing is wrong");
                    promised += 1;
                }
            }
            disk.power_cut(Loss::Everything);
            let (_, found) =
                open(&disk).unwrap_or_else(|error| panic!("{step}, {second_step}: {error}"));
            assert!(
                row(&found) >= promised,
                "{step}, {second_step}: {} of {promised}",
                row(&found)
            );
            // Twice, once with a batch and once without.
            if done && second_step % 2 == 1 {
                break;
            }
        }
    }
}

/// One failed operation, after which every operation would succeed: the log stays ended (a
/// successful sync after a failed one proves nothing) and returns the same error each time.
/// Everything acknowledged also survives a power failure.
#[test]
fn one_error_ends_the_log_for_good() {
    let mut ended = 0;
    for step in 0..lived().calls() {
        let disk = SimDisk::new(step);
        let mut calls = 0;
        disk.on_call(move |_, _| {
            calls += 1;
            if calls == step + 1 { Err(io::Error::other("once")) } else { Ok(()) }
        });
        let Ok(mut member) = support::Member::open(&disk) else { continue };
        let mut failed = None;
        for _ in 0..60 {
            let result = member.append(2).and_then(|()| member.sync());
            match (&failed, result) {
                (None, Err(error)) => failed = Some(error.to_string()),
                (None, Ok(())) => {}
                (Some(first), again) => {
                    assert_eq!(again.expect_err("a log that has ended").to_string(), *first);
                }
            }
        }
        let Some(first) = failed else { continue };
        ended += 1;
        for again in
            [member.log.mark(), member.checkpoint(0), member.log.write(), member.log.sync_written()]
        {
            assert_eq!(again.expect_err("a log that has ended").to_string(), first);
        }
        disk.power_cut(Loss::Everything);
        let (_, found) = open(&disk).expect("it opens");
        assert!(row(&found) >= member.acknowledged, "step {step}");
    }
    assert!(ended > 50, "most steps are the log's own: {ended}");
}

/// A full disk prevents a new segment, a checkpoint and a snapshot, and harms no existing file.
/// When there is room again the same calls succeed, and nothing in between is lost.
#[test]
fn a_full_disk_is_waited_out() {
    for kind in [Call::Create, Call::Preallocate, Call::Write] {
        let disk = SimDisk::new(0);
        let mut member = support::Member::open(&disk).expect("an empty folder");
        member.append(5).and_then(|()| member.sync()).expect("there is room");
        member.save(3).expect("there is room");
        // The open segment has its room already.
        let mut new_files = Vec::new();
        disk.on_call(move |call, name| {
            if call == Call::Create {
                new_files.push(name.to_owned());
            }
            let is_refused = call == kind && new_files.iter().any(|new| new == name);
            if is_refused { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
        });
        if kind != Call::Preallocate {
            assert!(!member.save(4).expect_err("no room").is_fatal());
        }
        assert!(!member.checkpoint(3).expect_err("no room").is_fatal());
        let mut refused = 0;
        for _ in 0..20 {
            member.append(4).expect("memory is not full");
            if let Err(error) = member.sync() {
                assert!(error.to_string().contains("not enough disk space"), "{error}");
                refused += 1;
            }
        }
        assert!(refused > 0, "the segment must have run full");
        disk.disarm();
        member.sync().expect("there is room again");
        member.save(4).and_then(|()| member.checkpoint(4)).expect("there is room again");
        member.append(1).and_then(|()| member.sync()).expect("there is room again");
        disk.power_cut(Loss::Everything);
        let (_, found) = open(&disk).expect("a whole folder");
        assert_eq!(row(&found), 86);
    }
}
