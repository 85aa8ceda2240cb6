//! Runs every fuzz target without libFuzzer, on its corpus and on deterministic mutations of it.

use std::fs;
use std::path::{Path, PathBuf};

use synod_check::formats::{Format, Reader};
use synod_core::Rng;
use synod_fuzz::{
    Entry, backup, front, http2, importers, library, messages, nodes, storage, values,
};

/// Mutations of each seed; `just fuzz` runs more.
const MUTATIONS: u64 = 100;

/// Bytes that are significant in text formats and in variable-length integers.
const SIGNIFICANT: &[u8] = b"0123456789[]{}()\":,-;#\\\n\t eE.\x00\x7f\x80\xff\x00\x7f\x80\xff";

const STORAGE: [(&str, Entry); 5] = [
    ("log", storage::log),
    ("log_edits", storage::log_edits),
    ("snapshot", storage::snapshot),
    ("value_edits", values::edits),
    ("backup", backup::object),
];

const MESSAGES: [(&str, Entry); 7] = [
    ("encoding", library::encoding),
    ("packet", messages::packet),
    ("record", messages::record),
    ("op", messages::op),
    ("protobuf", messages::protobuf),
    ("node_frame", nodes::frame),
    ("node_message", nodes::line),
];

const CLIENTS: [(&str, Entry); 3] =
    [("json", front::json), ("connection", front::connection), ("http2", http2::header_blocks)];

/// The sorted entries of a directory under `tools/fuzz/`.
fn entries(directory: &str) -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tools/fuzz").join(directory);
    let files =
        fs::read_dir(&directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    let mut paths: Vec<PathBuf> =
        files.map(|file| file.expect("a directory entry").path()).collect();
    paths.sort();
    assert!(!paths.is_empty(), "{} is empty", directory.display());
    paths
}

fn seeds(target: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let read = |path: PathBuf| (path.clone(), fs::read(path).expect("a seed"));
    entries(&format!("corpus/{target}")).into_iter().map(read).collect()
}

/// Changes, removes, repeats or inserts a few bytes, or splices in a part of another seed.
fn mutate(bytes: &mut Vec<u8>, other: &[u8], rng: &mut Rng) {
    let mut below = |bound: usize| rng.below(bound.max(1) as u64) as usize;
    for _ in 0..=below(4) {
        let at = below(bytes.len());
        let end = (at + below(40)).min(bytes.len());
        match below(8) {
            0 if at < bytes.len() => bytes[at] ^= 1 << below(8),
            1 if at < bytes.len() => bytes[at] = below(256) as u8,
            2 if at < bytes.len() => bytes[at] = SIGNIFICANT[below(SIGNIFICANT.len())],
            3 => drop(bytes.drain(at..end)),
            4 => bytes.insert(at, below(256) as u8),
            5 => bytes.truncate(at),
            6 => drop(bytes.splice(at..at, bytes[at..end].to_vec())),
            _ => {
                let from = below(other.len());
                let part = &other[from..(from + below(60)).min(other.len())];
                bytes.splice(at..end, part.iter().copied());
            }
        }
    }
}

fn run(targets: &[(&str, Entry)]) {
    for (target, entry) in targets {
        let seeds = seeds(target);
        for (number, (path, seed)) in seeds.iter().enumerate() {
            println!("{}", path.display());
            entry(seed);
            let mut rng = Rng::new(number as u64);
            for _ in 0..MUTATIONS {
                let mut bytes = seed.clone();
                let other = &seeds[rng.below(seeds.len() as u64) as usize].1;
                mutate(&mut bytes, other, &mut rng);
                entry(&bytes);
            }
        }
    }
}

#[test]
fn logs_and_snapshots() {
    run(&STORAGE);
}

#[test]
fn messages_records_and_commands() {
    run(&MESSAGES);
}

#[test]
fn client_connections() {
    run(&CLIENTS);
}

#[test]
fn histories() {
    run(&importers::TARGETS);
}

/// Invalid seeds would exercise nothing after an importer's first check.
#[test]
fn the_seeds_of_importers_are_valid() {
    for (target, _) in importers::TARGETS {
        for (path, seed) in seeds(target) {
            // A seed with the name of a format is in that format, such as `textbook` among the
            // cases.
            let by_seed = path.file_name().and_then(|name| name.to_str()?.split('-').next());
            let by_target = target.strip_prefix("import_").map(|name| name.replace('_', "-"));
            let mut reader = Reader::default();
            reader.options.format = by_target.map(|name| {
                by_seed.and_then(Format::by_name).or(Format::by_name(&name)).expect("a format")
            });
            let read = reader.read_all(&seed[..], "seed");
            assert!(read.is_ok_and(|histories| !histories.is_empty()), "{}", path.display());
        }
    }
}

#[test]
fn every_libfuzzer_target_is_run_here() {
    let groups: [&[(&str, Entry)]; 4] = [&STORAGE, &MESSAGES, &CLIENTS, &importers::TARGETS];
    let mut here: Vec<&str> = groups.concat().into_iter().map(|(name, _)| name).collect();
    let programs = entries("fuzz_targets");
    let mut there: Vec<&str> =
        programs.iter().filter_map(|path| path.file_stem()?.to_str()).collect();
    here.sort_unstable();
    there.sort_unstable();
    assert_eq!(here, there);
}
