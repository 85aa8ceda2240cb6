//! The real disk: what operators and other programs can do to a data folder, each with its own
//! clear error.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_core::{Index, NodeId};
use synod_wal::{Disk, Identity, Log, LogError, RealDisk, Recovery};

use crate::support::{IDENTITY, Numbered, OPTIONS, row, snapshot_state};

fn open(folder: &Path) -> Result<(Log, Recovery), LogError> {
    open_as(folder, IDENTITY)
}

fn open_as(folder: &Path, identity: Identity) -> Result<(Log, Recovery), LogError> {
    Log::open(Arc::new(RealDisk::open(folder)?), identity, OPTIONS)
}

/// A folder on the real disk with 40 records, 30 of them in a snapshot, in several segments.
fn folder() -> (tempfile::TempDir, PathBuf) {
    let temporary = tempfile::tempdir().expect("a place for files");
    let folder = temporary.path().join("member");
    let (mut log, found) = open(&folder).expect("a new folder");
    assert!(found.fresh);
    let append = |log: &mut Log, numbers: std::ops::RangeInclusive<u64>| {
        for number in numbers {
            log.append(&Numbered(number)).and_then(|()| log.sync()).expect("there is room");
        }
    };
    append(&mut log, 1..=35);
    let mut writer = log.snapshots().create(Index(30)).expect("there is room");
    writer.append(&snapshot_state(30)).expect("there is room");
    writer.finish().expect("there is room");
    let kept: Vec<Numbered> = (31..=35).map(Numbered).collect();
    log.checkpoint(Index(30), &kept)
        .expect("there is room")
        .remove()
        .expect("nothing is in the way");
    append(&mut log, 36..=50);
    drop(log);
    append(&mut open(&folder).expect("a whole folder").0, 51..=60);
    (temporary, folder)
}

fn message(folder: &Path) -> String {
    open(folder).map(|_| ()).expect_err("something is wrong with the folder").to_string()
}

fn names(folder: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(folder)
        .expect("a folder")
        .map(|entry| entry.expect("an entry").file_name().into_string().expect("text"))
        .collect();
    names.sort();
    names
}

/// Records written while a snapshot is taken are not written again for its checkpoint, and are
/// recovered after it. A checkpoint that another one has overtaken changes nothing.
#[test]
fn a_checkpoint_goes_in_front_of_what_came_since() {
    let (_temporary, folder) = folder();
    let (mut log, _) = open(&folder).expect("a whole folder");
    let save = |log: &Log, at: u64| {
        let mut writer = log.snapshots().create(Index(at)).expect("there is room");
        writer.append(&snapshot_state(at)).and_then(|()| writer.finish()).expect("there is room");
    };
    let size = |folder: &Path| -> u64 {
        let logs = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry"));
        let logs = logs.filter(|entry| entry.file_name().to_string_lossy().starts_with("log-"));
        logs.map(|entry| entry.metadata().expect("a file").len()).sum()
    };
    log.begin_checkpoint().expect("there is room");
    let kept: Vec<Numbered> = (59..=60).map(Numbered).collect();
    for number in 61..=300 {
        log.append(&Numbered(number)).and_then(|()| log.sync()).expect("there is room");
    }
    save(&log, 58);
    let before = size(&folder);
    let superseded = log
        .finish_checkpoint(Index(58), &kept)
        .expect("there is room")
        .expect("nothing came between");
    superseded.remove().expect("nothing is in the way");
    assert!(
        size(&folder) < before,
        "only what went before is gone, and only two records were written"
    );
    drop(log);
    let (mut log, found) = open(&folder).expect("a whole folder");
    assert_eq!((found.snapshot.as_ref().map(|it| it.at()), row(&found)), (Some(Index(58)), 300));

    log.begin_checkpoint().expect("there is room");
    save(&log, 300);
    log.checkpoint(Index(300), &[Numbered(301)])
        .expect("there is room")
        .remove()
        .expect("nothing is in the way");
    assert!(
        log.finish_checkpoint::<Numbered>(Index(300), &[]).expect("nothing is wrong").is_none()
    );
    drop(log);
    assert_eq!(row(&open(&folder).expect("a whole folder").1), 301);
}

/// Synced records are recovered from the real disk, after a checkpoint and a restart in the middle;
/// the folder is for its owner alone and holds no superfluous files.
#[test]
fn a_member_comes_back() {
    let (_temporary, folder) = folder();
    for restart in 0..3 {
        let (mut log, found) = open(&folder).expect("a whole folder");
        assert_eq!(row(&found), 60 + restart);
        assert!(!found.fresh && found.warnings.is_empty() && found.torn.is_none(), "{found:?}");
        log.append(&Numbered(61 + restart)).and_then(|()| log.sync()).expect("there is room");
        log.mark().expect("there is room");
    }
    assert_eq!(fs::metadata(&folder).expect("it is there").permissions().mode() & 0o777, 0o700);
    let names = names(&folder);
    let first =
        names.iter().map(String::as_str).find(|name| name.starts_with("log-")).expect("a log");
    assert!(first > "log-0000000000000001", "the checkpoint let the first segment go: {first}");
    assert!(names.iter().all(|name| !name.ends_with(".tmp")));
}

/// A folder in use is refused, with the ID of the process that uses it, and is free when that one
/// has ended.
#[test]
fn a_folder_has_one_user() {
    let (_temporary, folder) = folder();
    let first = open(&folder).expect("nobody else has it");
    let error = message(&folder);
    assert!(error.contains("in use by another process (process "), "{error}");
    assert!(error.contains(&std::process::id().to_string()), "{error}");
    drop(first);
    open(&folder).expect("it is free again");
}

/// A folder that others may read is used, with a warning.
#[test]
fn an_open_folder_is_warned_about() {
    let (_temporary, folder) = folder();
    assert!(RealDisk::open(&folder).expect("it opens").warnings().is_empty());
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o755)).expect("it is ours");
    let disk = RealDisk::open(&folder).expect("it opens all the same");
    assert!(disk.warnings()[0].contains("mode 0755"), "{:?}", disk.warnings());
}

/// The folder of another cluster or another member is refused before anything in it is changed.
#[test]
fn a_folder_belongs_to_one_member() {
    let (_temporary, folder) = folder();
    let before = names(&folder);
    let error =
        open_as(&folder, Identity { cluster: 7, ..IDENTITY }).map(|_| ()).expect_err("not ours");
    assert!(error.to_string().contains("belongs to cluster 0000000000005ead"), "{error}");
    let error = open_as(&folder, Identity { node: NodeId(9), ..IDENTITY })
        .map(|_| ())
        .expect_err("not ours");
    assert!(error.to_string().contains("belongs to member 3, this is member 9"), "{error}");
    assert_eq!(names(&folder), before);
}

/// Each file of the folder is replaced by something else: a folder, a pipe, a link, an empty file,
/// another file's content. The error names the file and what was found; nothing hangs, and no file
/// is changed.
#[test]
fn something_else_stands_in_a_files_place() {
    let (_temporary, folder) = folder();
    let files: Vec<String> = names(&folder)
        .into_iter()
        .filter(|name| name.starts_with("log-") || name.starts_with("snapshot-"))
        .collect();
    assert!(files.len() >= 3, "{files:?}");
    for name in &files {
        let (path, kept) = (folder.join(name), folder.join("kept"));
        fs::rename(&path, &kept).expect("it is there");
        fs::create_dir(&path).expect("the name is free");
        assert!(
            message(&folder).contains("is a directory, not a regular file"),
            "{}",
            message(&folder)
        );
        fs::remove_dir(&path).expect("it is empty");
        symlink(&kept, &path).expect("the name is free");
        assert!(message(&folder).contains("is a symbolic link"), "{}", message(&folder));
        fs::remove_file(&path).expect("it is a link");
        rustix::fs::mknodat(rustix::fs::CWD, &path, rustix::fs::FileType::Fifo, 0o600.into(), 0)
            .expect("a pipe");
        assert!(message(&folder).contains("is a pipe"), "{}", message(&folder));
        fs::remove_file(&path).expect("it is a pipe");
        fs::write(&path, b"").expect("the name is free");
        assert!(
            message(&folder).contains("it has 0 bytes")
                || message(&folder).contains("the file has 0 bytes")
        );
        fs::write(&path, [b'x'; 5000]).expect("it is ours");
        assert!(message(&folder).contains("does not begin like"), "{}", message(&folder));
        for other in files.iter().filter(|other| *other != name && other[..4] == name[..4]) {
            fs::copy(folder.join(other), &path).expect("both are files");
            assert!(message(&folder).contains("in its header"), "{}", message(&folder));
        }
        fs::rename(&kept, &path).expect("back to where it was");
        assert_eq!(row(&open(&folder).expect("whole again").1), 60);
    }
}

/// An unreadable file gives an error that says so.
#[test]
fn a_file_without_permission() {
    let (_temporary, folder) = folder();
    // Root can read files of any mode, unless this thread gives up its capabilities.
    #[cfg(target_os = "linux")]
    {
        use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};
        let sets = capabilities(None).expect("this thread's capabilities");
        set_capabilities(None, CapabilitySets { effective: CapabilitySet::empty(), ..sets })
            .expect("dropped");
    }
    let name = names(&folder).into_iter().rfind(|name| name.starts_with("log-")).expect("a log");
    fs::set_permissions(folder.join(&name), fs::Permissions::from_mode(0o000)).expect("it is ours");
    let error = message(&folder);
    assert!(error.contains(&name) && error.contains("ermission"), "{error}");
}

/// A newer program's file is named as such; a version number that is merely corrupted is damage.
#[test]
fn a_newer_format_is_refused() {
    let (_temporary, folder) = folder();
    for (prefix, newest) in [("log-", 2), ("snapshot-", 1)] {
        let name = names(&folder)
            .into_iter()
            .rfind(|name| name.starts_with(prefix))
            .expect("there is one");
        let original = fs::read(folder.join(&name)).expect("a file");
        let mut bytes = original.clone();
        bytes[8] = newest + 1;
        fs::write(folder.join(&name), &bytes).expect("it is ours");
        assert!(message(&folder).contains("damaged at offset 0"), "{}", message(&folder));
        let header = if prefix == "log-" { 128 } else { 64 };
        let sum = crc32c::crc32c(&bytes[..header - 4]);
        bytes[header - 4..header].copy_from_slice(&sum.to_le_bytes());
        fs::write(folder.join(&name), &bytes).expect("it is ours");
        let error = message(&folder);
        let expected =
            format!("has format version {}, but this release supports up to {newest}", newest + 1);
        assert!(error.contains(&expected), "{error}");
        fs::write(folder.join(&name), original).expect("it is ours");
    }
}

/// A log without the snapshot it rests on, and a snapshot without a log: files were lost, and the
/// error says which.
#[test]
fn a_log_and_its_snapshot_belong_together() {
    let (_temporary, folder) = folder();
    let snapshot = folder.join("snapshot-000000000000001e");
    let kept = folder.join("kept");
    fs::rename(&snapshot, &kept).expect("it is there");
    assert!(
        message(&folder).contains("snapshot-000000000000001e is missing"),
        "{}",
        message(&folder)
    );
    fs::rename(&kept, &snapshot).expect("it was there");
    for name in names(&folder).into_iter().filter(|name| name.starts_with("log-")) {
        fs::remove_file(folder.join(name)).expect("it is there");
    }
    assert!(message(&folder).contains("but no log"), "{}", message(&folder));
}

/// A data folder that is a file, or that cannot be created, gives a clear error.
#[test]
fn a_folder_that_is_none() {
    let temporary = tempfile::tempdir().expect("a place for files");
    let file = temporary.path().join("file");
    fs::write(&file, b"x").expect("there is room");
    assert!(message(&file).contains("is not a directory"), "{}", message(&file));
    assert!(
        message(&file.join("below")).contains("creating the data directory failed"),
        "{}",
        message(&file.join("below"))
    );
}

/// A retired file is shortened only once it has no name and no reader: a snapshot may be on its way
/// to a peer, or linked into a backup.
#[test]
fn only_unused_files_are_freed_in_steps() -> Result<(), Box<dyn std::error::Error>> {
    const BYTES: u64 = 5 << 20;
    let temporary = tempfile::tempdir()?;
    let disk = RealDisk::open(temporary.path())?;
    for (name, left) in [("unused", 0), ("read", BYTES), ("linked", BYTES), ("kept", BYTES)] {
        disk.create(name)?.preallocate(BYTES)?;
        let witness = fs::File::open(disk.path(name))?;
        let _reader = (name == "read").then(|| disk.open(name)).transpose()?;
        if name == "linked" {
            fs::hard_link(disk.path(name), disk.path("backup"))?;
        }
        let retired = disk.retire(name);
        if name != "kept" {
            disk.remove(name)?;
        }
        drop(retired);
        assert_eq!(witness.metadata()?.len(), left, "{name}");
    }
    Ok(())
}

/// The segment whose name a checkpoint takes is freed with the other old files, not while the log
/// waits.
#[test]
fn a_replaced_segment_is_freed_later() -> Result<(), Box<dyn std::error::Error>> {
    let temporary = tempfile::tempdir()?;
    let (mut log, _) = open(temporary.path())?;
    log.append_bytes(&vec![1; 3 << 20])?;
    log.begin_checkpoint()?;
    let files = fs::read_dir(temporary.path())?.flatten();
    let largest = files
        .max_by_key(|file| file.metadata().map_or(0, |found| found.len()))
        .ok_or("no files")?;
    let witness = fs::File::open(largest.path())?;
    let superseded = log.finish_checkpoint(Index::ZERO, &[7u64])?.ok_or("no checkpoint")?;
    assert!(witness.metadata()?.len() > 3 << 20);
    superseded.remove()?;
    assert_eq!(witness.metadata()?.len(), 0);
    drop(log);
    assert_eq!(open(temporary.path())?.1.records, [&[7u8][..]]);
    Ok(())
}

/// A streamed write leaves the same file as a usual one, wherever it begins and ends among pages
/// and pieces; also in shared memory, whose file system refuses uncached writes.
#[test]
fn streamed_writes_are_whole() {
    let places =
        [tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")), tempfile::tempdir_in("/dev/shm")];
    assert!(places[0].is_ok());
    for place in places.into_iter().flatten() {
        let file =
            RealDisk::open(place.path()).expect("a folder").create("file").expect("a new name");
        let mut expected = Vec::new();
        for length in [0, 1, 65_535, 1 << 20, 7, 1_500_001, 4096, 600_000] {
            let bytes: Vec<u8> = (0..length).map(|at| (at % 251 + length % 5) as u8).collect();
            file.stream_at(expected.len() as u64, &bytes)
                .and_then(|()| file.sync_data())
                .expect("there is room");
            expected.extend(bytes);
        }
        assert!(fs::read(place.path().join("file")).expect("it was written") == expected);
    }
}

/// A probe must measure the disk that has the log.
#[test]
fn a_probe_writes_to_the_directory_of_the_log() {
    let temporary = tempfile::tempdir().expect("a place for files");
    let [state, log] = ["state", "log"].map(|name| temporary.path().join(name));
    let disk = RealDisk::open(&state).and_then(|disk| disk.with_log_in(&log)).expect("opened");
    let locks = [state, log].map(|folder| folder.join("lock"));
    for lock in &locks {
        fs::write(lock, "").expect("emptied");
    }
    disk.probe().expect("probed");
    let contents = locks.map(|lock| fs::read_to_string(lock).expect("read"));
    assert_eq!(contents, [String::new(), format!("{}\n", std::process::id())]);
}
