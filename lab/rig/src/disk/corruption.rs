//! Damages synced data, as a failing disk does.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use synod_core::Rng;

use super::pages::{ALL_PAGES, PAGE_BYTES, SECTOR_BYTES, data_pages, read_page, reopen};

/// Flips a bit or overwrites a sector in one file below `root`, where the file is not zeros. Files
/// with an inode in `preferred` come first. Returns a description, or `None` if no file has data.
pub(super) fn corrupt(
    root: &Path,
    preferred: &BTreeSet<u64>,
    rng: &mut Rng,
) -> io::Result<Option<String>> {
    let mut files = Vec::new();
    list_files(root, &mut files)?;
    files.sort();
    let (first, others): (Vec<_>, Vec<_>) =
        files.into_iter().partition(|(_, inode)| preferred.contains(inode));
    for mut files in [first, others] {
        while let Some((path, _)) = take_random(&mut files, rng) {
            if let Some(damage) = corrupt_file(&File::open(&path)?, rng)? {
                return Ok(Some(format!(
                    "{}: {damage}",
                    path.strip_prefix(root).unwrap_or(&path).display()
                )));
            }
        }
    }
    Ok(None)
}

/// Adds the regular files with their inodes. It follows no link, so nothing outside the directory
/// is damaged.
fn list_files(directory: &Path, files: &mut Vec<(PathBuf, u64)>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            list_files(&entry.path(), files)?;
        } else if metadata.is_file() && metadata.nlink() == 1 {
            files.push((entry.path(), metadata.ino()));
        }
    }
    Ok(())
}

fn take_random<T>(items: &mut Vec<T>, rng: &mut Rng) -> Option<T> {
    if items.is_empty() {
        return None;
    }
    Some(items.swap_remove(rng.below(items.len() as u64) as usize))
}

fn corrupt_file(file: &File, rng: &mut Rng) -> io::Result<Option<String>> {
    let mut pages = data_pages(file, &ALL_PAGES);
    while let Some(page) = take_random(&mut pages, rng) {
        let image = read_page(file, page)?;
        let mut used: Vec<usize> =
            (0..image.len()).filter(|&position| image[position] != 0).collect();
        let Some(position) = take_random(&mut used, rng) else { continue };
        let offset = page * PAGE_BYTES + position as u64;
        if rng.chance(0.5) {
            reopen(file)?.write_all_at(&[image[position] ^ (1 << rng.below(8))], offset)?;
            return Ok(Some(format!("flipped a bit of byte {offset}")));
        }
        let start = offset / SECTOR_BYTES * SECTOR_BYTES;
        let end = (start + SECTOR_BYTES).min(file.metadata()?.len());
        let noise: Vec<u8> = (start..end).map(|_| rng.next_u64() as u8).collect();
        reopen(file)?.write_all_at(&noise, start)?;
        return Ok(Some(format!("overwrote the bytes {start} to {} with random ones", end - 1)));
    }
    Ok(None)
}
