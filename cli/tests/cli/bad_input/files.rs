//! Damaged data folders: files that are truncated, changed, swapped, replaced, missing, of another
//! cluster, or of a later version.
//!
//! In every case the member either refuses to start, with an error that names the file (or the
//! folder, if a file is missing), or serves everything acknowledged. The tests of `synod-wal` cover
//! every byte; these run the built program on a sample: every boundary of every structure, and some
//! offsets in between.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use super::specimen::{End, Outcome, Specimen};
use crate::common::sample;

const LOG_HEADER: usize = 128;
const BATCH_HEADER: usize = 40;

/// A few hundred values and a snapshot: the log is a checkpoint, followed by the records since the
/// snapshot.
fn with_snapshot(end: End) -> Specimen {
    let specimen =
        Specimen::make("a", 300, 100, &["--snapshot-count=1", "--snapshot-bytes=30000"], end);
    snapshot_of(&specimen);
    assert_eq!(specimen.files("log-").len(), 2);
    specimen
}

/// The name of the snapshot that the log is based on, by the log's header. There may be a later
/// one, complete or partial, without a checkpoint.
fn snapshot_of(specimen: &Specimen) -> String {
    let log = specimen.content(&specimen.files("log-").remove(0));
    let at = u64::from_le_bytes(log[56..64].try_into().expect("eight bytes"));
    let name = format!("snapshot-{at:016x}");
    assert!(specimen.files("snapshot-").contains(&name), "there is no {name}");
    name
}

/// The files that a restart needs.
fn needed(specimen: &Specimen) -> Vec<String> {
    let snapshot = snapshot_of(specimen);
    let files = specimen.files("").into_iter();
    files.filter(|name| !name.starts_with("snapshot-") || *name == snapshot).collect()
}

/// Damages one file and requires one of the two outcomes.
fn spoil(specimen: &Specimen, file: &str, what: &str, how: impl FnOnce(&Path)) -> Outcome {
    let outcome = specimen.spoilt(|data| how(&data.join(file)));
    if let Outcome::Refused(said) = &outcome {
        // Shows the messages with: cargo test ... -- --show-output.
        println!("{file} {what}: {}", said.lines().last().unwrap_or_default());
        assert!(said.contains(file), "{file} {what}: the error does not name the file: {said}");
    }
    outcome
}

fn must_refuse(specimen: &Specimen, file: &str, why: &str, how: impl FnOnce(&Path)) {
    match spoil(specimen, file, why, how) {
        Outcome::Refused(said) => assert!(said.contains(why), "{file}: expected '{why}' in {said}"),
        Outcome::Whole => panic!("{file}: a start where '{why}' was expected"),
    }
}

/// The end of a log's meaningful bytes.
fn data_end(content: &[u8]) -> usize {
    content.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1)
}

/// The offsets of a log's batches.
fn batches(content: &[u8]) -> Vec<usize> {
    let end = data_end(content);
    (LOG_HEADER + 36..end.saturating_sub(3))
        .filter(|at| &content[*at..at + 4] == b"BTCH")
        .map(|at| at - 36)
        .collect()
}

/// Whether the byte at `at` of a log belongs to its header or to a batch of records, and not to an
/// end mark or to padding.
fn holds_records(content: &[u8], at: usize) -> bool {
    const MARK: u8 = 3;
    let ends = |start: usize| {
        let body =
            u32::from_le_bytes(content[start + 4..start + 8].try_into().expect("four bytes"));
        start + BATCH_HEADER + body as usize
    };
    at < LOG_HEADER
        || batches(content)
            .into_iter()
            .any(|it| content[it] != MARK && (it..ends(it)).contains(&at))
}

/// Every boundary of the structures of a file, and some offsets in between.
fn places(name: &str, content: &[u8]) -> Vec<usize> {
    let length = content.len();
    let mut places: Vec<usize> = if name.starts_with("log-") {
        let end = data_end(content);
        let batches = batches(content);
        let middle = batches[batches.len() / 2];
        let last = *batches.last().expect("a batch");
        let header = [0, 8, 12, 16, 24, 32, 40, 48, 56, 64, 72, 100, 124];
        let batch = [0, 4, 8, 16, 20, 24, 28, 32, 36, BATCH_HEADER, BATCH_HEADER + 5];
        let of = |start: usize| batch.iter().map(move |offset| start + offset);
        header
            .into_iter()
            .chain(of(LOG_HEADER))
            .chain(of(middle))
            .chain(of(last))
            .chain([end - 1, end, end + 5000])
            .collect()
    } else if name.starts_with("snapshot-") && !name.ends_with(".tmp") {
        let footer = length - 32;
        let parts = [0, 8, 12, 16, 24, 40, 60, 64, 65, length / 2, footer - 4];
        parts.into_iter().chain([0, 8, 16, 20, 24, 28].map(|offset| footer + offset)).collect()
    } else {
        (0..length).step_by(length.div_ceil(12).max(1)).collect()
    };
    places.extend([1, length.saturating_sub(1)]);
    places.retain(|at| *at < length);
    places.sort_unstable();
    places.dedup();
    places
}

/// Whether a start does not need a file: `applied` and `outline` repeat the log, and `identity` has
/// a copy.
fn is_dispensable(file: &str) -> bool {
    ["lock", "applied", "outline", "runs", "peers", "identity", "identity.copy"].contains(&file)
        || file.ends_with(".tmp")
}

/// A file truncated at any offset causes an error with its name, unless the removed part was empty.
#[test]
fn truncated() {
    let specimen = with_snapshot(End::Killed);
    for file in needed(&specimen) {
        let content = specimen.content(&file);
        for at in sample(places(&file, &content)) {
            let outcome = spoil(&specimen, &file, &format!("cut at {at}"), |path| {
                fs::write(path, &content[..at]).expect("written");
            });
            // A page of zeros proves the end of the log.
            let is_end = file.starts_with("log-") && at >= data_end(&content) + 4096;
            let empty_of_promises = is_dispensable(&file) || is_end;
            assert!(
                empty_of_promises || outcome != Outcome::Whole,
                "{file} cut at {at} was not noticed"
            );
        }
    }
}

/// Zeros over the end of the log and its mark look like an unfinished write, but `applied` proves
/// that it was synced.
#[test]
fn zeroed_end() {
    let specimen = Specimen::make("a", 200, 100, &[], End::Orderly);
    let log = specimen.files("log-").pop().expect("a log");
    let mut content = specimen.content(&log);
    let batches = batches(&content);
    content[batches[batches.len() / 2]..].fill(0);
    must_refuse(&specimen, &log, "was synced up to record", |path| {
        fs::write(path, content).expect("written")
    });
}

/// A flipped bit is detected, with the file's name, or is in an unused part.
#[test]
fn flipped() {
    let specimen = with_snapshot(End::Orderly);
    for file in needed(&specimen) {
        let content = specimen.content(&file);
        for (turn, at) in sample(places(&file, &content)).enumerate() {
            let mut spoilt = content.clone();
            spoilt[at] ^= [0x01, 0x80, 0xff][turn % 3];
            let outcome = spoil(&specimen, &file, &format!("flipped at {at}"), |path| {
                fs::write(path, spoilt).expect("written");
            });
            let kept = match &file {
                log if log.starts_with("log-") => holds_records(&content, at),
                name => !is_dispensable(name),
            };
            assert!(!kept || outcome != Outcome::Whole, "{file} flipped at {at} was not noticed");
        }
    }
}

/// Another kind of file under the same name causes an error; it is never waited for, followed or
/// overwritten.
#[test]
fn replaced() {
    let specimen = with_snapshot(End::Killed);
    let outside = tempfile::tempdir().expect("a directory");
    let log = specimen.files("log-").remove(0);
    let snapshot = snapshot_of(&specimen);
    let fifo =
        |path: &Path| assert!(Command::new("mkfifo").arg(path).status().expect("mkfifo").success());
    let remove = |path: &Path| {
        if path.exists() {
            fs::remove_file(path).expect("removed");
        }
    };
    // The temporary names under which a member writes files before it renames them.
    let asides = [
        "identity.new",
        "log-00000000000000ff.tmp",
        "snapshot-00000000000000ff.tmp",
        "incoming-00000000000000ff.tmp",
    ];
    for file in ["identity", "lock", &log, &snapshot].into_iter().chain(asides) {
        let refuse = |what: &str, how: &dyn Fn(&Path)| {
            let outcome = spoil(&specimen, file, what, |path| {
                remove(path);
                how(path);
            });
            assert!(
                outcome != Outcome::Whole || asides.contains(&file),
                "{file} as {what} was taken for the file"
            );
        };
        refuse("a directory", &|path| {
            fs::create_dir(path).expect("made");
            fs::write(path.join("x"), "x").expect("written");
        });
        refuse("a pipe", &fifo);
        let target = outside.path().join("precious");
        fs::write(&target, "precious").expect("written");
        refuse("a link to another file", &|path| symlink(&target, path).expect("linked"));
        assert_eq!(
            fs::read(&target).expect("still there"),
            b"precious",
            "{file}: a link was followed"
        );
        refuse("a link to nothing", &|path| {
            symlink(outside.path().join("nothing"), path).expect("linked")
        });
        assert!(!outside.path().join("nothing").exists(), "{file}: a link was followed");
    }
    for file in [&log, &snapshot] {
        let empty = spoil(&specimen, file, "emptied", |path| fs::write(path, "").expect("written"));
        assert_ne!(empty, Outcome::Whole, "{file} emptied");
    }
}

/// A file that the member may not read causes an error.
#[test]
fn unreadable() {
    // Capabilities belong to a thread, and the test's own may be the main thread.
    std::thread::scope(|scope| _ = scope.spawn(unreadable_without_capabilities));
}

fn unreadable_without_capabilities() {
    let specimen = with_snapshot(End::Killed);
    let log = specimen.files("log-").remove(0);
    let snapshot = snapshot_of(&specimen);
    // Root can read files of any mode, so the members that this thread starts run without those
    // capabilities.
    if rustix::process::geteuid().is_root() {
        #[cfg(not(target_os = "linux"))]
        return crate::common::skip("root can read files of any mode");
        #[cfg(target_os = "linux")]
        for capability in [
            rustix::thread::CapabilitySet::DAC_OVERRIDE,
            rustix::thread::CapabilitySet::DAC_READ_SEARCH,
        ] {
            rustix::thread::remove_capability_from_bounding_set(capability)
                .expect("root may drop a capability");
        }
    }
    let closed =
        |path: &Path| fs::set_permissions(path, fs::Permissions::from_mode(0o0)).expect("closed");
    for file in ["identity", &log, &snapshot] {
        assert_ne!(spoil(&specimen, file, "of mode 0", closed), Outcome::Whole, "{file} of mode 0");
    }
}

/// A missing file causes an error with its name; a file that is not required is created again.
#[test]
fn missing() {
    let specimen = with_snapshot(End::Orderly);
    let remove = |path: &Path| fs::remove_file(path).expect("removed");
    let snapshot = snapshot_of(&specimen);
    must_refuse(&specimen, &snapshot, "is missing, but the log depends on it", remove);
    let logs = specimen.files("log-");
    must_refuse(&specimen, &logs[0], "is missing from the middle of the log", remove);
    match specimen.spoilt(|data| logs.iter().for_each(|log| remove(&data.join(log)))) {
        Outcome::Refused(said) => assert!(said.contains("lost its log"), "{said}"),
        Outcome::Whole => panic!("a start without the log"),
    }
    assert_eq!(specimen.spoilt(|data| remove(&data.join("lock"))), Outcome::Whole);
}

/// Intact files and records in the wrong place are detected.
#[test]
fn swapped() {
    let specimen = with_snapshot(End::Orderly);
    let log = specimen.files("log-").remove(1);
    let snapshot = snapshot_of(&specimen);
    let content = specimen.content(&log);
    // Two adjacent batches of the same length.
    let starts = batches(&content);
    let pair = starts
        .windows(3)
        .find(|it| it[2] - it[1] == it[1] - it[0])
        .expect("two batches of one length");
    let (a, b, c) = (pair[0], pair[1], pair[2]);
    let swapped = [&content[..a], &content[b..c], &content[a..b], &content[c..]].concat();
    must_refuse(&specimen, &log, "is damaged", |path| fs::write(path, swapped).expect("written"));
    let repeated = [&content[..b], &content[a..b], &content[c..]].concat();
    must_refuse(&specimen, &log, "is damaged", |path| fs::write(path, repeated).expect("written"));

    must_refuse(&specimen, &log, "is damaged", |path| {
        fs::write(path, specimen.content(&snapshot)).expect("written")
    });
    must_refuse(&specimen, &snapshot, "is damaged", |path| {
        fs::write(path, &content).expect("written")
    });
    let repaired = specimen
        .spoilt(|data| fs::write(data.join("identity"), &content[..4096]).expect("written"));
    assert_eq!(repaired, Outcome::Whole);

    let later = "snapshot-00000000ffffffff";
    // Alone, it is not the snapshot that the log is based on; in addition to that one, it does no
    // harm.
    must_refuse(&specimen, &snapshot, "is missing, but the log depends on it", |path| {
        fs::rename(path, path.with_file_name(later)).expect("renamed");
    });
    let beside = specimen.spoilt(|data| {
        fs::copy(data.join(&snapshot), data.join(later)).expect("copied");
    });
    assert_eq!(beside, Outcome::Whole);
    must_refuse(&specimen, "log-00000000000000ee", "number", |path| {
        fs::rename(path.with_file_name(&log), path).expect("renamed");
    });
}

/// A log of two files of which one is missing, or that are swapped, is refused.
#[test]
fn two_segments() {
    let specimen = Specimen::make("a", 6, 1_000_000, &[], End::Orderly);
    let logs = specimen.files("log-");
    assert_eq!(logs.len(), 2);
    for lost in &logs {
        let outcome = specimen.spoilt(|data| fs::remove_file(data.join(lost)).expect("removed"));
        assert!(
            matches!(&outcome, Outcome::Refused(said) if said.contains("log-")),
            "{lost}: {outcome:?}"
        );
    }
    let exchanged = specimen.spoilt(|data| {
        fs::write(data.join(&logs[0]), specimen.content(&logs[1])).expect("written");
        fs::write(data.join(&logs[1]), specimen.content(&logs[0])).expect("written");
    });
    assert!(matches!(&exchanged, Outcome::Refused(said) if said.contains("log-")), "{exchanged:?}");
    let twice = specimen.spoilt(|data| {
        fs::copy(data.join(&logs[0]), data.join(&logs[1])).expect("copied");
    });
    assert!(matches!(&twice, Outcome::Refused(said) if said.contains("log-")), "{twice:?}");
    assert_eq!(specimen.spoilt(|_| {}), Outcome::Whole);
    assert_eq!(specimen.acknowledged().len(), 6);
}

/// Files of another cluster and of a later version are refused as such.
#[test]
fn foreign_and_later() {
    let ours = with_snapshot(End::Orderly);
    let theirs = Specimen::make(
        "b",
        300,
        100,
        &["--snapshot-count=1", "--snapshot-bytes=30000"],
        End::Orderly,
    );
    let (log, their_log) = (ours.files("log-").remove(0), theirs.files("log-").remove(0));
    must_refuse(&ours, &log, "", |path| {
        fs::write(path, theirs.content(&their_log)).expect("written")
    });
    let alone = ours.spoilt(|data| {
        ours.files("log-").iter().for_each(|log| fs::remove_file(data.join(log)).expect("removed"));
        fs::write(data.join(&their_log), theirs.content(&their_log)).expect("written");
    });
    assert!(
        matches!(&alone, Outcome::Refused(said) if said.contains("belongs to cluster")),
        "{alone:?}"
    );
    let snapshot = snapshot_of(&ours);
    let their_snapshot = snapshot_of(&theirs);
    must_refuse(&ours, &snapshot, "", |path| {
        fs::write(path, theirs.content(&their_snapshot)).expect("written")
    });
    let other = ours.spoilt(|data| {
        fs::write(data.join("identity"), theirs.content("identity")).expect("written")
    });
    assert!(
        matches!(&other, Outcome::Refused(said) if said.contains("belongs to cluster")),
        "{other:?}"
    );

    // With a valid checksum, so that the version is the reason for the refusal.
    let later = |content: &[u8], version: u32, sum_at: usize| {
        let mut content = content.to_vec();
        content[8..12].copy_from_slice(&version.to_le_bytes());
        let sum = crc32c::crc32c(&content[..sum_at]);
        content[sum_at..sum_at + 4].copy_from_slice(&sum.to_le_bytes());
        content
    };
    must_refuse(&ours, &log, "has format version 3, but this release supports up to 2", |path| {
        fs::write(path, later(&ours.content(&log), 3, 124)).expect("written")
    });
    must_refuse(
        &ours,
        &snapshot,
        "has format version 2, but this release supports up to 1",
        |path| {
            fs::write(path, later(&ours.content(&snapshot), 2, 60)).expect("written");
        },
    );
    let text = String::from_utf8(ours.content("identity"))
        .expect("text")
        .replace("synod-member 2", "synod-member 3");
    let (body, _) = text.rsplit_once("sum ").expect("a sum");
    let text = format!("{body}sum {:08x}\n", crc32c::crc32c(body.as_bytes()));
    must_refuse(
        &ours,
        "identity",
        "'synod-member 3' is not a format that this version knows",
        |path| {
            fs::write(path, text).expect("written");
        },
    );
}
