//! A power loss keeps all that was synced, and can lose all the rest. It needs `python3` to make the system calls.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use synod_core::Rng;
use synod_rig::disk::Disk;

/// Calls in a directory whose file `a` contains `old` and is open as `a`, and every state that a power loss may leave.
const CASES: [(&str, &[&str]); 25] = [
    ("write(a, b'new')", &["a=old"]),
    ("write(a, b'new'); fdatasync(a); write(a, b'!')", &["a=new"]),
    ("pwrite(a, b'1', 1); writev(a, [b'2', b'3'])", &["a=old", "a=o1d"]),
    ("write(open('a', O_WRONLY | O_APPEND), b'x' * 1100)", &["a=old", "a=512 bytes", "a=1024 bytes"]),
    ("write(open('a', O_WRONLY | O_DSYNC), b'new')", &["a=new"]),
    ("pwritev(a, [b'new'], 0, RWF_DSYNC)", &["a=new"]),
    ("write(open('a', O_WRONLY | O_TRUNC), b'x')", &["a=old", "a="]),
    (
        "posix_fallocate(a, 0, 9000); fsync(a); pwrite(a, b'x', 8000); ftruncate(a, 1)",
        &["a=old", "a=8001 bytes"],
    ),
    ("m = mmap(a, 3); m[:] = b'new'; m.flush(); m[:] = b'bad'", &["a=new"]),
    ("write(a, b'new'); write(open('a', O_WRONLY | O_DSYNC), b'#')", &["a=#ld"]),
    ("write(open('a', O_WRONLY | O_DSYNC), b'#'); pwrite(a, b'more', 3)", &["a=#ld"]),
    ("write(open('a', O_WRONLY | O_TRUNC | O_DSYNC), b'#')", &["a=#"]),
    (
        "ftruncate(a, 4099); sync(); m = mmap(a, 0); m[0] = m[4097] = 35; m.flush(0, 1)",
        &["a=#ld", "a=4098 bytes"],
    ),
    ("write(open('a', O_WRONLY | O_DSYNC), b'#'); ftruncate(a, 0)", &["a=#ld"]),
    ("write(a, b'new'); sync()", &["a=new"]),
    ("write(a, b'new'); fsync(open('.', 0))", &["a=old"]),
    ("new('b')", &["a=old", "a=old b="]),
    ("fsync(new('b')); rename('b', 'a')", &["a=old b=new", "a=new"]),
    ("fsync(new('b')); rename('b', 'a'); fsync(open('.', 0))", &["a=new"]),
    ("new('b'); rename('b', 'a'); fsync(open('.', 0))", &["a="]),
    ("write(a, b'new'); unlink('a')", &["a=old", ""]),
    ("mkdir('d'); fsync(new('d/b')); rename('d', 'e')", &["a=old d/(b=new)", "a=old e/(b=new)"]),
    ("mkdir('d'); sync(); rmdir('d'); link('a', 'b')", &["a=old d/()", "a=old", "a=old b=old"]),
    ("write(a, b'new'); link('a', 'b'); fsync(open('b', 0))", &["a=new b=new"]),
    ("b = new('b'); fsync(b); copy_file_range(b, a, 3, 0); chmod('a', 0o400)", &["a=old b=new"]),
];

/// The files of a directory, without the zeros at their ends.
fn contents(directory: &Path) -> String {
    let entry = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().unwrap();
        match fs::read_to_string(entry.path()).as_ref().map(|text| text.trim_end_matches('\0')) {
            Ok(text) if text.len() > 10 => format!("{name}={} bytes", text.len()),
            Ok(text) => format!("{name}={text}"),
            Err(_) => format!("{name}/({})", contents(&entry.path())),
        }
    };
    let entries: BTreeSet<String> = fs::read_dir(directory).unwrap().flatten().map(entry).collect();
    Vec::from_iter(entries).join(" ")
}

/// The seeds reach each allowed state, and no other.
#[test]
fn a_power_loss_leaves_exactly_the_allowed_states() {
    let python = Command::new("python3").args(["-c", "import sys; print(sys.executable, end='')"]).output();
    let python = String::from_utf8(python.expect("python3 is installed").stdout).unwrap();
    for (calls, allowed) in CASES {
        let script = format!(
            "from posix import *\nfrom mmap import mmap\n\
             def new(name): file = open(name, O_RDWR | O_CREAT); write(file, b'new'); return file\n\
             a = open('a', O_RDWR)\n{calls}"
        );
        let mut seen = BTreeSet::new();
        for seed in 0..100 {
            let parent = tempfile::tempdir().unwrap();
            let directory = parent.path().join("a node");
            fs::create_dir(&directory).and_then(|()| fs::write(directory.join("a"), "old")).unwrap();
            let disk = Disk::new(&directory).unwrap();
            let process =
                disk.spawn(Command::new(&python).args(["-S", "-c", &script]).current_dir(&directory));
            assert!(process.unwrap().await_exit().unwrap().success(), "{calls}");
            assert_eq!(disk.activity().untracked, None, "{calls}");
            disk.lose_power(&mut Rng::new(seed)).unwrap();
            seen.insert(contents(&directory));
            if seed >= 3 && seen.len() >= allowed.len() {
                break;
            }
        }
        assert_eq!(seen, allowed.iter().map(ToString::to_string).collect(), "{calls}");
    }
}
