//! The fuzz targets of the importers without libFuzzer: the same entry points with the same corpus, and
//! mutations of it.

// Its items are public for the fuzz targets.
#[allow(unreachable_pub, clippy::type_complexity)]
#[path = "../../../fuzz/src/importers.rs"]
mod importers;

#[allow(unreachable_pub)]
#[path = "../../../fuzz/src/corpus.rs"]
mod corpus;

use corpus::{Numbers, seeds};

/// Mutations of each seed; `fuzz/` has the tool for more.
const MUTATIONS: u64 = if cfg!(debug_assertions) { 200 } else { 3000 };

/// The bytes on which a notation turns: put in the place of others they break more than chance does.
const TURNING: &[u8] = b"0123456789[]{}()\":,-;#\\\n\t eE.";

fn mutate(bytes: &mut Vec<u8>, other: &[u8], numbers: &mut Numbers) {
    for _ in 0..=numbers.below(4) {
        let at = numbers.below(bytes.len());
        let end = (at + numbers.below(40)).min(bytes.len());
        match numbers.below(7) {
            0 if at < bytes.len() => bytes[at] ^= 1 << numbers.below(8),
            1 if at < bytes.len() => bytes[at] = TURNING[numbers.below(TURNING.len())],
            2 => drop(bytes.drain(at..end)),
            3 => bytes.insert(at, numbers.below(256) as u8),
            4 => bytes.truncate(at),
            5 => {
                let copy = bytes[at..end].to_vec();
                bytes.splice(at..at, copy);
            }
            _ => {
                let from = numbers.below(other.len());
                let piece = &other[from..(from + numbers.below(60)).min(other.len())];
                bytes.splice(at..end, piece.iter().copied());
            }
        }
    }
}

/// Every seed, and thousands of mutations and crossings of each, are read or refused with a place, and what is read
/// can be judged.
#[test]
fn the_corpus_and_its_mutations_never_panic() {
    for (target, entry) in importers::TARGETS {
        let seeds = seeds(target);
        for (number, (_, seed)) in seeds.iter().enumerate() {
            entry(seed);
            let mut numbers = Numbers(number as u64);
            for _ in 0..MUTATIONS {
                let mut bytes = seed.clone();
                let other = &seeds[numbers.below(seeds.len())].1;
                mutate(&mut bytes, other, &mut numbers);
                entry(&bytes);
            }
        }
    }
}

/// The seeds of an importer are valid inputs of it: a corpus of refused ones would try nothing behind the first byte.
#[test]
fn seeds_are_read() {
    for (target, _) in importers::TARGETS {
        for (path, seed) in seeds(target) {
            let format = target.strip_prefix("import_").map(|name| name.replace('_', "-"));
            let format = format.map(|name| synod_check::formats::Format::by_name(&name).expect("a format"));
            let mut reader = synod_check::formats::Reader::default();
            reader.options.format = format;
            let read = reader.read_all(&seed[..], "seed");
            assert!(read.is_ok_and(|histories| !histories.is_empty()), "{}", path.display());
        }
    }
}
