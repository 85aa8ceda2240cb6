//! Writes a snapshot of many keys as etcd would, reads it again, and tells what that took.
//!
//! `cargo run --release -p synod-etcd-files --example snapshots -- KEYS FILE`; with 0 KEYS the file is only read.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "a measurement needs a clock")]

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Instant;

use synod_core::{Audience, NodeId};
use synod_etcd_files::contents::Contents;
use synod_etcd_files::image::{self, Hash, Image};
use synod_kv::Store;
use synod_kv::op::{Op, Put};

/// The most memory that this process ever had, in MiB.
fn peak() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let number = line.and_then(|rest| rest.split_whitespace().next()).and_then(|number| number.parse().ok());
    number.unwrap_or(0u64) / 1024
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let keys: u64 = args.next().ok_or("how many keys?")?.parse()?;
    let path = args.next().ok_or("into which file?")?;
    let path = Path::new(&path);
    if keys > 0 {
        write(keys, path)?;
    }
    read(path)
}

fn write(keys: u64, path: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let mut store = Store::new();
    store.apply_op(&Op::SetQuota { bytes: 0 }, NodeId(1), Audience::None).result?;
    for key in 0..keys {
        // Scattered over the index, as keys of many clients are.
        let name = format!("key-{:012x}", key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16);
        let put = Put { key: name.into(), value: vec![b'v'; 256].into(), ..Put::default() };
        store.apply_op(&Op::Put(put), NodeId(1), Audience::None).result?;
    }
    println!("{keys} keys with 256 bytes each: {} MiB of memory", peak());

    let start = Instant::now();
    let mut saved = Image::new(store.freeze_view(), Contents::of(&store)).saved();
    let length = saved.plan(usize::MAX)?.ok_or("it was planned to the end")?;
    let planned = start.elapsed();
    let mut out = BufWriter::with_capacity(1 << 20, File::create(path)?);
    saved.try_for_each(|piece| out.write_all(&piece?))?;
    out.into_inner()?.sync_all()?;
    println!("written: {length} bytes in {:?} ({planned:?} for planning), {} MiB", start.elapsed(), peak());
    Ok(())
}

fn read(path: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let start = Instant::now();
    let db = image::open(path, Hash::Checked)?;
    println!("hash checked in {:?}", start.elapsed());
    let start = Instant::now();
    println!("{:?} in {:?}, {} MiB", image::status(&db)?, start.elapsed(), peak());
    let start = Instant::now();
    let (store, _) = image::read(&db)?;
    println!("{} keys read in {:?}, {} MiB", store.keys_held(), start.elapsed(), peak());
    Ok(())
}
