//! A power loss keeps all that was synced, and can lose all the rest. It needs `python3` to make
//! the system calls.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use synod_core::Rng;
use synod_rig::disk::{Condition, Disk, Failing};
use synod_rig::{Process, wait_for};

/// Calls in a directory whose file `a` contains `old` and is open as `a`, and every state that a
/// power loss may leave.
const CASES: &[(&str, &[&str])] = &[
    ("write(a, b'new')", &["a=old", "a=new"]),
    ("write(a, b'new'); fdatasync(a); write(a, b'!')", &["a=new", "a=new!"]),
    ("pwrite(a, b'1', 1); writev(a, [b'2', b'3'])", &["a=old", "a=o1d", "a=23d"]),
    // A size is that of a write or of whole pages, and pages survive in any order.
    ("write(open('a', O_WRONLY | O_APPEND), b'x' * 1100)", &["a=old", "a=oldx*1100"]),
    (
        "ftruncate(a, 4097); fsync(a); pwrite(a, b'1', 0); pwrite(a, b'2', 4096)",
        &["a=old_*4094", "a=1ld_*4094", "a=old_*40932", "a=1ld_*40932"],
    ),
    ("pwrite(a, b'12', 4095)", &["a=old", "a=old_*40921", "a=old_*409212", "a=old_*40932"]),
    ("write(open('a', O_WRONLY | O_DSYNC), b'new')", &["a=new"]),
    // The last argument is `RWF_DSYNC`.
    (
        "data = create_string_buffer(b'new')\n\
         assert libc.pwritev2(a, (c_size_t * 2)(addressof(data), 3), 1, c_long(0), 2) == 3",
        &["a=new"],
    ),
    ("write(open('a', O_WRONLY | O_TRUNC), b'x')", &["a=old", "a=", "a=x"]),
    ("posix_fallocate(a, 0, 9000); fsync(a); ftruncate(a, 1)", &["a=old_*8997", "a=o"]),
    ("m = mmap(a, 3); m[:] = b'new'; m.flush(); m[:] = b'bad'", &["a=new", "a=bad"]),
    ("write(a, b'new'); write(open('a', O_WRONLY | O_DSYNC), b'#')", &["a=#ew"]),
    ("write(open('a', O_WRONLY | O_DSYNC), b'#'); pwrite(a, b'more', 3)", &["a=#ld", "a=#ldmore"]),
    ("write(open('a', O_WRONLY | O_TRUNC | O_DSYNC), b'#')", &["a=#"]),
    // The sync of one page also makes the size durable.
    (
        "ftruncate(a, 4098); m = mmap(a, 0); m[0] = m[4097] = 35; m.flush(0, 1)",
        &["a=#ld_*4095", "a=#ld_*4094#"],
    ),
    (
        "from ctypes import *; c = CDLL(None); c.mmap.restype = c_void_p; m = c.mmap(None, 3, 1, 1, a, 0)\n\
         c.mprotect(c_void_p(m), 3, 3); memmove(m, b'new', 3)",
        &["a=old", "a=new"],
    ),
    ("write(open('a', O_WRONLY | O_DSYNC), b'#'); ftruncate(a, 0)", &["a=#ld", "a="]),
    ("write(a, b'new'); sync()", &["a=new"]),
    ("write(a, b'new'); fsync(open('.', 0))", &["a=old", "a=new"]),
    ("new('b')", &["a=old", "a=old b=", "a=old b=new"]),
    ("fsync(new('b')); rename('b', 'a')", &["a=old b=new", "a=new"]),
    ("fsync(new('b')); rename('b', 'a'); fsync(open('.', 0))", &["a=new"]),
    ("new('b'); rename('b', 'a'); fsync(open('.', 0))", &["a=", "a=new"]),
    (
        "from ctypes import CDLL; fsync(new('b')); CDLL(None).renameat2(-100, b'a', -100, b'b', 2)",
        &["a=old b=new", "a=new b=old"],
    ),
    // Sizes and names share the journal, which the sync of a mere overwrite does not commit.
    ("ftruncate(a, 1); mkdir('d')", &["a=old", "a=o", "a=o d/()"]),
    ("mkdir('d'); pwrite(a, b'!', 3); fdatasync(a)", &["a=old! d/()"]),
    ("mkdir('d'); write(a, b'new'); fdatasync(a)", &["a=new", "a=new d/()"]),
    ("write(a, b'new'); unlink('a')", &["a=old", "a=new", ""]),
    ("mkdir('d'); fsync(new('d/b')); rename('d', 'e')", &["a=old d/(b=new)", "a=old e/(b=new)"]),
    ("mkdir('d'); sync(); rmdir('d'); link('a', 'b')", &["a=old d/()", "a=old", "a=old b=old"]),
    ("write(a, b'new'); link('a', 'b'); fsync(open('b', 0))", &["a=new b=new"]),
    (
        "b = new('b'); fsync(b); lseek(b, 0, 0)\n\
         assert libc.copy_file_range(b, None, a, None, c_size_t(1 << 40), 0) == 3; chmod('a', 0o400)",
        &["a=old b=new", "a=new b=new"],
    ),
];

/// A text with `_` for a zero byte, and with long repetitions such as `x*100`.
fn abbreviate(bytes: &[u8]) -> String {
    let mut text = String::new();
    for run in bytes.chunk_by(u8::eq) {
        let letter = if run[0] == 0 { "_".to_owned() } else { char::from(run[0]).to_string() };
        text += &if run.len() > 3 {
            format!("{letter}*{}", run.len())
        } else {
            letter.repeat(run.len())
        };
    }
    text
}

fn contents(directory: &Path) -> String {
    let entry = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().unwrap();
        match fs::read(entry.path()) {
            Ok(bytes) => format!("{name}={}", abbreviate(&bytes)),
            Err(_) => format!("{name}/({})", contents(&entry.path())),
        }
    };
    let entries: BTreeSet<String> = fs::read_dir(directory).unwrap().flatten().map(entry).collect();
    Vec::from_iter(entries).join(" ")
}

/// The interpreter itself, because a version manager's wrapper is slow and writes files of its own.
static PYTHON: LazyLock<String> = LazyLock::new(|| {
    let output =
        Command::new("python3").args(["-c", "import sys; print(sys.executable, end='')"]).output();
    String::from_utf8(output.expect("python3 is installed").stdout).unwrap()
});

/// A disk whose directory has the file `a`.
struct Node {
    disk: Disk,
    directory: PathBuf,
    _parent: tempfile::TempDir,
}

impl Node {
    fn new(condition: Condition) -> Node {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("a node");
        fs::create_dir(&directory).and_then(|()| fs::write(directory.join("a"), "old")).unwrap();
        let disk = Disk::new(&directory).unwrap();
        disk.set_condition(condition);
        Node { disk, directory, _parent: parent }
    }

    fn start(&self, calls: &str) -> Process {
        // `libc` is for the calls that some builds of Python lack.
        let script = format!(
            "from ctypes import *\nfrom posix import *\nfrom mmap import mmap\nlibc = CDLL(None)\n\
             def new(name): file = open(name, O_RDWR | O_CREAT); write(file, b'new'); return file\n\
             def errno(call, *arguments):\n try: call(*arguments)\n except OSError as error: return error.errno\n\
             a = open('a', O_RDWR)\n{calls}"
        );
        self.disk
            .spawn(Command::new(&*PYTHON).args(["-BS", "-c", &script]).current_dir(&self.directory))
            .unwrap()
    }

    fn run(&self, calls: &str) {
        assert!(self.start(calls).await_exit().unwrap().success(), "{calls}");
    }
}

/// The seeds reach each allowed state after `prepare`, and no other.
fn assert_states(name: &str, allowed: &[&str], prepare: impl Fn() -> Node) {
    let mut seen = BTreeSet::new();
    for seed in 0..300 {
        let node = prepare();
        assert_eq!(node.disk.activity().untracked, BTreeSet::new(), "{name}");
        node.disk.lose_power(&mut Rng::new(seed)).unwrap();
        seen.insert(contents(&node.directory));
        if seed >= 3 && seen.len() >= allowed.len() {
            break;
        }
    }
    assert_eq!(seen, allowed.iter().map(ToString::to_string).collect(), "{name}");
}

#[test]
fn a_power_loss_leaves_exactly_the_allowed_states() {
    for (calls, allowed) in CASES {
        assert_states(calls, allowed, || {
            let node = Node::new(Condition::default());
            node.run(calls);
            node
        });
    }
}

#[test]
fn a_sync_does_not_cover_a_write_that_comes_while_it_runs() {
    assert_states("a write during a sync", &["a=new", "a=new!"], || {
        let node =
            Node::new(Condition { sync_delay: Duration::from_secs(3600), ..Condition::default() });
        let mut syncer = node.start("write(a, b'new'); fsync(a)");
        wait_for("the sync", || (node.disk.activity().syncing == 1).then_some(())).unwrap();
        node.run("pwrite(a, b'!', 3)");
        node.disk.set_condition(Condition::default());
        assert!(syncer.await_exit().unwrap().success());
        node
    });
}

#[test]
fn a_retry_of_a_failed_sync_covers_only_what_was_written_again() {
    let cases: [(&str, &[&str]); 2] =
        [("", &["a=old", "a=new"]), ("pwrite(a, b'n', 0);", &["a=new"])];
    for (rewrite, allowed) in cases {
        assert_states(rewrite, allowed, || {
            let node =
                Node::new(Condition { failing: Failing::EveryOtherSync, ..Condition::default() });
            node.run(&format!("write(a, b'new'); assert errno(fsync, a) == 5; {rewrite} fsync(a)"));
            node
        });
    }
}

#[test]
fn a_stalled_sync_hangs_until_the_power_fails() {
    let node = Node::new(Condition::default());
    node.disk.stall_after(3);
    let process = node.start("write(a, b'1'); fsync(a); write(a, b'2'); fsync(a); write(a, b'3')");
    wait_for("the stall", || node.disk.activity().is_stalled.then_some(())).unwrap();
    drop(process);
    assert_eq!(node.disk.lose_power(&mut Rng::new(1)).unwrap().unsynced_bytes, 1);
    node.run("fsync(a)");
}

#[test]
fn a_full_disk_refuses_only_what_needs_space() {
    let node = Node::new(Condition::default());
    node.run("posix_fallocate(new('log'), 0, 1 << 16); write(new('reserve'), b'x' * 9000)");
    node.disk.set_condition(Condition { free_bytes: Some(2), ..Condition::default() });
    node.run(
        "write(a, b'new'); write(a, b'12'); assert errno(write, a, b'3') == errno(new, 'b') == 28\n\
         pwrite(open('log', O_RDWR), b'x', 40000); fsync(a); unlink('reserve'); write(a, b'4')",
    );
    assert_eq!(fs::read_to_string(node.directory.join("a")).unwrap(), "new124");
    assert_eq!(node.disk.activity().errors, 2);
}

#[test]
fn corruption_is_seeded_and_prefers_the_files_that_were_synced_under_load() {
    let corrupt = |seed| {
        let node = Node::new(Condition { is_under_load: true, ..Condition::default() });
        node.run("fsync(new('b'))");
        let damage = node.disk.corrupt(&mut Rng::new(seed)).unwrap().unwrap();
        node.disk.lose_power(&mut Rng::new(seed)).unwrap();
        assert!(damage.starts_with("b: "), "{damage}");
        fs::read(node.directory.join("b")).unwrap()
    };
    for seed in 0..4 {
        let damaged = corrupt(seed);
        assert!(damaged.len() == 3 && damaged != b"new" && damaged == corrupt(seed), "{damaged:?}");
    }
}

#[test]
fn everything_that_cannot_be_followed_is_reported() {
    let node = Node::new(Condition::default());
    node.run(
        "new('../b'); rename('../b', 'b'); rename('b', '../c'); mkdir('../hsperfdata_x'); new('../hsperfdata_x/1')\n\
         write(a, b'x' * (65 << 20)); mmap(a, 0)",
    );
    let activity = node.disk.activity();
    let reasons = Vec::from_iter(activity.untracked).join("\n");
    for reason in
        ["into its directory", "out of its directory", "a: more than 64 MiB of it are mapped"]
    {
        assert!(reasons.contains(reason), "{reasons}");
    }
    assert_eq!(Vec::from_iter(activity.outside.iter().filter_map(|path| path.file_name())), ["b"]);
}

#[test]
fn an_exceeded_limit_is_reported_only_if_it_has_spared_changes_from_a_power_loss() {
    for is_synced in [false, true] {
        let node = Node::new(Condition::default());
        node.run("for name in range(1100): mkdir(str(name))");
        if is_synced {
            node.disk.sync();
        }
        node.disk.lose_power(&mut Rng::new(1)).unwrap();
        assert_eq!(node.disk.activity().untracked.is_empty(), is_synced);
    }
}
