//! Random calls and a power loss, checked against a reference that keeps every version of every
//! file.

use std::os::unix::fs::FileExt;

use super::super::pages::{SECTOR_BYTES, pages_of};
use super::*;

const PAGES: u64 = 4;

/// What POSIX promises about one file. Versions are counted from the start of the test.
struct Reference {
    path: PathBuf,
    versions: Vec<Vec<u8>>,
    /// For each page, the oldest version that may survive.
    oldest: [usize; PAGES as usize],
    oldest_size: usize,
    last_change: [usize; PAGES as usize],
    is_dropped: [bool; PAGES as usize],
    is_mapped: bool,
}

impl Reference {
    fn changed(&mut self, bytes: &Range<u64>) {
        self.versions.push(fs::read(&self.path).unwrap());
        for page in pages_of(bytes) {
            self.last_change[page as usize] = self.versions.len() - 1;
            self.is_dropped[page as usize] = false;
        }
    }

    fn synced(&mut self, pages: &Range<u64>, version: usize, fails: bool) {
        for page in pages.start as usize..pages.end.min(PAGES) as usize {
            if fails {
                self.is_dropped[page] = self.last_change[page] <= version;
            } else if !self.is_dropped[page] {
                self.oldest[page] = self.oldest[page].max(version);
            }
        }
        if !fails && *pages == ALL_PAGES {
            self.oldest_size = self.oldest_size.max(version);
        }
    }

    /// Checks the file after a power loss, and returns the newest version that matches each page.
    fn check(&self, seed: u64) -> Vec<usize> {
        let found = fs::read(&self.path).unwrap();
        let sizes: Vec<usize> = self.versions[self.oldest_size..].iter().map(Vec::len).collect();
        let is_between = sizes.iter().any(|size| *size < found.len())
            && sizes.iter().any(|size| *size > found.len());
        let ends_with_page = found.len().is_multiple_of(PAGE_BYTES as usize) && is_between;
        assert!(
            sizes.contains(&found.len()) || ends_with_page,
            "seed {seed}: size {} of {sizes:?}",
            found.len()
        );
        let mut newest = vec![usize::MAX; found.len().div_ceil(PAGE_BYTES as usize)];
        for (number, sector) in found.chunks(SECTOR_BYTES as usize).enumerate() {
            let start = number * SECTOR_BYTES as usize;
            let page = start / PAGE_BYTES as usize;
            let matches = |version: &usize| {
                let bytes = self.versions[*version].iter().skip(start).chain(std::iter::repeat(&0));
                bytes.take(sector.len()).eq(sector)
            };
            let version = (self.oldest[page]..self.versions.len()).rfind(matches);
            let version = version
                .unwrap_or_else(|| panic!("seed {seed}: no version has the sector at {start}"));
            newest[page] = newest[page].min(version);
        }
        newest
    }
}

/// What one seed has shown.
#[derive(Debug, Default, PartialEq)]
struct Outcome {
    contents: Vec<Vec<u8>>,
    names: usize,
    has_reordered_pages: bool,
    has_lost_dropped_page: bool,
}

fn target(path: &Path, pages: Range<u64>) -> [SyncTarget; 1] {
    [SyncTarget {
        path: path.to_owned(),
        inode: fs::metadata(path).unwrap().ino(),
        pages,
        with_times: false,
    }]
}

/// Makes one random change of a file, announced to the cache unless it is a store to mapped memory.
fn change_file(cache: &mut Cache, file: &mut Reference, step: u8, rng: &mut Rng) {
    let handle = File::options().write(true).open(&file.path).unwrap();
    let size = handle.metadata().unwrap().len();
    let limit = PAGES * PAGE_BYTES;
    let start = if rng.chance(0.4) && size < limit { size } else { rng.below(limit) };
    let bytes = start..(start + rng.between(1, 6000)).min(limit);
    match rng.below(12) {
        0 if start != size => {
            cache.truncate(&file.path, start).unwrap();
            handle.set_len(start).unwrap();
            file.changed(&(start..start));
        }
        1 => {
            cache.map(&file.path).unwrap();
            file.is_mapped = true;
        }
        kind => {
            if !(file.is_mapped && bytes.end <= size && kind % 2 == 0) {
                cache.write(&file.path, &bytes).unwrap();
            }
            handle.write_all_at(&vec![step; (bytes.end - start) as usize], start).unwrap();
            file.changed(&bytes);
        }
    }
}

fn run(seed: u64) -> Outcome {
    let mut rng = Rng::new(seed);
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("node");
    fs::create_dir(&root).unwrap();
    let mut files = ["a", "b"].map(|name| {
        let contents = vec![255; rng.below(PAGES * PAGE_BYTES) as usize];
        fs::write(root.join(name), &contents).unwrap();
        Reference {
            path: root.join(name),
            versions: vec![contents],
            oldest: Default::default(),
            oldest_size: 0,
            last_change: Default::default(),
            is_dropped: Default::default(),
            is_mapped: false,
        }
    });
    let mut cache = Cache::new(&root).unwrap();
    let mut syncs = Vec::new();
    let mut created = 0;
    let mut synced_names = 0;
    for step in 1..=rng.between(1, 40) as u8 {
        let number = rng.below(2) as usize;
        match rng.below(12) {
            0 => {
                let now = cache.tick();
                cache.names.create(root.join(created.to_string()), now);
                File::create(root.join(created.to_string())).unwrap();
                created += 1;
            }
            1 if rng.chance(0.3) => {
                let sync = cache.begin_sync(&target(&root, ALL_PAGES));
                cache.complete_sync(&sync);
                synced_names = created;
            }
            2 | 3 => {
                let first = rng.below(PAGES);
                let pages = if rng.chance(0.7) { ALL_PAGES } else { first..first + 1 };
                let sync = cache.begin_sync(&target(&files[number].path, pages.clone()));
                syncs.push((sync, number, pages, files[number].versions.len() - 1));
            }
            4..=6 if !syncs.is_empty() => {
                let (sync, number, pages, version) = syncs.remove(0);
                let fails = rng.chance(0.3);
                if fails {
                    cache.fail_sync(&sync);
                } else {
                    cache.complete_sync(&sync);
                }
                files[number].synced(&pages, version, fails);
            }
            _ => change_file(&mut cache, &mut files[number], step, &mut rng),
        }
    }
    cache.lose_power(&mut rng).unwrap();
    assert_eq!(cache.untracked, BTreeSet::new(), "seed {seed}");

    let exists = |name: &usize| root.join(name.to_string()).exists();
    let mut outcome =
        Outcome { names: (0..created).take_while(exists).count(), ..Outcome::default() };
    assert_eq!(
        (0..created).filter(exists).count(),
        outcome.names,
        "seed {seed}: names survive in order"
    );
    assert!(outcome.names >= synced_names, "seed {seed}: a synced name is lost");
    for file in &files {
        let newest = file.check(seed);
        for (page, &version) in
            newest.iter().enumerate().filter(|(page, version)| **version < file.last_change[*page])
        {
            let is_later_and_kept = |other: usize| {
                file.last_change[other] > file.last_change[page]
                    && newest[other] >= file.last_change[other]
            };
            outcome.has_reordered_pages |= (0..newest.len()).any(is_later_and_kept);
            outcome.has_lost_dropped_page |= file.is_dropped[page] && version < file.oldest_size;
        }
        outcome.contents.push(fs::read(&file.path).unwrap());
    }
    outcome
}

#[test]
fn a_power_loss_keeps_what_was_synced_and_invents_nothing() {
    let outcomes: Vec<Outcome> = (0..400).map(run).collect();
    assert!(outcomes.iter().any(|outcome| outcome.has_reordered_pages));
    assert!(outcomes.iter().any(|outcome| outcome.has_lost_dropped_page));
}

#[test]
fn the_seed_decides_what_survives() {
    for seed in 0..20 {
        assert!(run(seed) == run(seed), "seed {seed}");
    }
}
