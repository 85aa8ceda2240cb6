//! Files that are damaged, cut off or made to mislead: an error that says where, in no more time
//! and memory than the file is worth.

use std::path::Path;

use bytes::Bytes;
use synod_core::Rng;
use synod_etcd_files::Error;
use synod_etcd_files::directory::{MemberDirectory, Until};
use synod_etcd_files::image::{self, Hash};

use crate::common::{fixtures, in_memory, saved, store};

const PAGE: usize = 4096;

fn read(bytes: &[u8]) -> Result<(), Error> {
    let file = in_memory(bytes);
    let db = image::open_source(file.source, file.bytes, Hash::Skipped)?;
    let status = image::status(&db);
    let read = image::read(&db).map(drop);
    // Reading looks into more than the status does, and never into less.
    assert!(status.is_ok() || read.is_err());
    read
}

/// Any bytes in any places: an error or a state, never a panic, and never a loop.
#[test]
fn random_damage_is_survived() {
    let mut rng = Rng::new(20);
    let own = saved(&mut store(3, 500));
    let etcds = std::fs::read(fixtures().join("3.7/saved.db")).expect("it is there");
    let mut refused = 0;
    for round in 0..400 {
        let mut bytes = if round % 2 == 0 { own.clone() } else { etcds.clone() };
        for _ in 0..rng.between(1, 4) {
            // Most of what can mislead stands at the beginning of a page.
            let page = rng.below((bytes.len() / PAGE) as u64) as usize * PAGE;
            let within = if rng.chance(0.7) { rng.below(200) } else { rng.below(PAGE as u64) };
            bytes[page + within as usize] =
                if rng.chance(0.5) { rng.below(256) as u8 } else { 0xff };
        }
        refused += usize::from(read(&bytes).is_err());
    }
    assert!(refused > 130, "much of it matters: {refused}");
    for length in (0..own.len()).step_by(2009) {
        assert!(read(&own[..length]).is_err(), "cut off after {length} bytes");
    }
}

/// What a liar would write: each is refused with the page that lies.
#[test]
fn pages_that_mislead_are_named() {
    let good = saved(&mut store(8, 3000));
    read(&good).expect("it is sound");
    let kind = |bytes: &[u8], page: usize| bytes[page * PAGE + 8];
    let branch =
        (3..good.len() / PAGE).find(|page| kind(&good, *page) == 1).expect("there is a branch");
    let leaf =
        (3..good.len() / PAGE).find(|page| kind(&good, *page) == 2).expect("there is a leaf");
    let edit = |page: usize, at: usize, new: &[u8]| {
        let mut bytes = good.clone();
        bytes[page * PAGE + at..page * PAGE + at + new.len()].copy_from_slice(new);
        read(&bytes).expect_err("it lies").to_string()
    };
    let number = |page: usize| (page as u64).to_le_bytes();
    let second = good[branch * PAGE + 40..][..8].to_vec();
    for (wrong, expected) in [
        (edit(branch, 24, &number(branch)), format!("page {branch}: it is referenced twice")),
        (edit(branch, 24, &second), "it is referenced twice".to_owned()),
        (
            edit(branch, 24, &number(1 << 40)),
            format!("page {}: it is referenced, but the file has", 1u64 << 40),
        ),
        (edit(branch, 24, &number(0)), "page 0: it is referenced twice".to_owned()),
        (edit(leaf, 10, &[0xff, 0xff]), format!("page {leaf}: 65535 elements")),
        (edit(leaf, 12, &[0xff; 4]), format!("page {leaf}: it continues for 4294967295 pages")),
        (edit(leaf, 0, &[9]), format!("page {leaf}: its header has another page's number")),
        (edit(leaf, 8, &[4]), format!("page {leaf}: it should be a branch or a leaf")),
        (edit(leaf, 20, &[0xff; 4]), format!("page {leaf}: an element reaches beyond its end")),
        (edit(leaf, 24, &[0; 4]), format!("page {leaf}: an element without a key")),
        (edit(2, 10, &[1]), "page 0: it is referenced twice".to_owned()),
    ] {
        assert!(wrong.contains(&expected), "{wrong}\nexpected: {expected}");
    }
}

/// Either meta page suffices, as for bbolt; without both it is no storage file.
#[test]
fn one_meta_page_is_enough() {
    let good = saved(&mut store(8, 300));
    for broken in [&[0][..], &[1], &[0, 1]] {
        let mut bytes = good.clone();
        broken.iter().for_each(|page| bytes[page * PAGE + 30] ^= 1);
        assert_eq!(read(&bytes).is_ok(), broken.len() == 1, "{broken:?}");
    }
    let other =
        read(&Bytes::from(vec![b'x'; 10_000])).expect_err("it is something else").to_string();
    assert!(other.contains("not an etcd storage file"), "{other}");
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a folder");
    for entry in std::fs::read_dir(from).expect("it is there").flatten() {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target)
        } else {
            drop(std::fs::copy(entry.path(), target))
        }
    }
}

/// A log that ends anywhere is read up to there, as after a crash. A bit that is wrong in what was
/// written whole is damage, with file and place.
#[test]
fn a_log_may_end_early_and_not_lie() {
    let folder = tempfile::tempdir().expect("a folder");
    copy(&fixtures().join("3.7"), folder.path());
    let log = folder.path().join("member/wal/0000000000000000-0000000000000000.wal");
    let whole = std::fs::read(&log).expect("it is there");
    let found = MemberDirectory::find(folder.path()).expect("it is recognised");
    let mut rng = Rng::new(4);
    let mut replayed = 0;
    for length in (whole.len() / 3..whole.len()).step_by(301) {
        std::fs::write(&log, &whole[..length]).expect("it can be written");
        let holding =
            found.read(Until::Committed).unwrap_or_else(|error| panic!("{length} bytes: {error}"));
        assert!(holding.replayed >= replayed, "more log, more entries");
        replayed = holding.replayed;
    }
    assert!(replayed > 40);
    let mut named = 0;
    for _ in 0..200 {
        let mut bytes = whole.clone();
        let at = rng.below(bytes.len() as u64 - 100) as usize;
        bytes[at] ^= 1 << rng.below(8);
        std::fs::write(&log, &bytes).expect("it can be written");
        match found.read(Until::Committed) {
            // A length that was made to reach beyond the end, or to be zero, looks like one;
            // padding means nothing.
            Ok(holding) => assert!(holding.replayed <= 80),
            Err(error) => {
                let text = error.to_string();
                assert!(text.contains(".wal: offset "), "{text}");
                named += 1;
            }
        }
    }
    assert!(named > 150, "{named}");
}
