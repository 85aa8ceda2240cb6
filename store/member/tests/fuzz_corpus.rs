//! Runs the fuzz targets for log, snapshot, messages, JSON and HTTP/2 without libFuzzer, on the same corpus and
//! mutations of it. The ordinary tests, and so CI, thereby run every target for a short time.

#[allow(unreachable_pub)] // Public for the fuzz targets.
#[path = "../../../fuzz/src/messages.rs"]
mod messages;
#[allow(unreachable_pub)]
#[path = "../../../fuzz/src/nodes.rs"]
mod nodes;
#[allow(unreachable_pub)]
#[path = "../../../fuzz/src/storage.rs"]
mod storage;

#[allow(unreachable_pub)]
#[path = "../../../fuzz/src/corpus.rs"]
mod corpus;

use std::fs;
use std::path::Path;

use corpus::{Numbers, seeds};
use synod_front::fuzzing;

/// Mutations of each seed; `just fuzz` runs more.
const MUTATIONS: u64 = if cfg!(debug_assertions) { 100 } else { 2000 };

impl Numbers {
    /// Changes, removes, repeats or adds a few bytes.
    fn mutate(&mut self, bytes: &mut Vec<u8>) {
        for _ in 0..=self.below(4) {
            let at = self.below(bytes.len());
            let end = (at + self.below(20)).min(bytes.len());
            match self.below(6) {
                0 if at < bytes.len() => bytes[at] ^= 1 << self.below(8),
                1 if at < bytes.len() => bytes[at] = self.below(256) as u8,
                2 if at < bytes.len() => bytes[at] = [0, 0xff, 0x7f, 0x80][self.below(4)],
                3 => drop(bytes.drain(at..end)),
                4 => bytes.splice(at..at, bytes[at..end].to_vec()).for_each(drop),
                _ => bytes.insert(at, self.below(256) as u8),
            }
        }
    }
}

fn run(target: &str, entry: fn(&[u8])) {
    let mut numbers = Numbers(target.len() as u64);
    for (path, seed) in seeds(target) {
        println!("{}", path.display());
        entry(&seed);
        for _ in 0..MUTATIONS {
            let mut bytes = seed.clone();
            numbers.mutate(&mut bytes);
            entry(&bytes);
        }
    }
}

/// Logs, mutated logs, and snapshots.
#[test]
fn storage() {
    run("log", storage::log);
    run("log_edits", storage::log_edits);
    run("snapshot", storage::snapshot);
}

/// Peers' frames, log records, commands and requests.
#[test]
fn messages() {
    run("packet", messages::packet);
    run("record", messages::record);
    run("op", messages::op);
    run("protobuf", messages::protobuf);
}

/// Request bodies of the JSON gateway.
#[test]
fn json() {
    run("json", fuzzing::json);
}

/// HTTP/2 connections of a client.
#[test]
fn connection() {
    run("connection", fuzzing::connection);
}

/// Lines that a node of `synod test` prints.
#[test]
fn node_lines() {
    run("node_message", nodes::line);
}

/// Every fuzz target is run by an ordinary test.
#[test]
fn none_is_left_out() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |path: &str| fs::read_to_string(root.join(path)).expect(path);
    let tests = read("store/member/tests/fuzz_corpus.rs")
        + &read("fuzz/src/importers.rs")
        + &read("store/http2/tests/fuzz_corpus.rs");
    for target in fs::read_dir(root.join("fuzz/fuzz_targets")).expect("the targets") {
        let target = target.expect("a target").path();
        let name = target.file_stem().expect("a name").to_string_lossy().into_owned();
        assert!(tests.contains(&format!("{name}\"")), "no ordinary test runs the fuzz target {name}");
        assert!(!seeds(&name).is_empty());
    }
}
