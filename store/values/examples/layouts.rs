//! Measures layouts of the files of values: the space of a value, and the CPU time to write and to
//! read it. The files are in the page cache, and much larger than the cache of values.
//!
//! `cargo run --release -p synod-values --example layouts`

use std::error::Error;
use std::sync::Arc;

use rustix::time::{ClockId, clock_gettime};
use synod_core::Rng;
use synod_values::{Files, Options, Reader, Rev, Values};
use synod_wal::RealDisk;

/// Each layout with its `block_bytes` and its `dictionary_bytes`.
const LAYOUTS: [(&str, usize, usize); 4] = [
    ("blocks of 16 KiB", 16 << 10, 0),
    ("blocks of 2 KiB", 2 << 10, 0),
    ("single values", 1, 0),
    ("single values, dictionary", 1, 16 << 10),
];
const TOTAL_BYTES: usize = 16 << 20;
const ROUNDS: usize = 5;
const WORDS: [&str; 12] = [
    "apiVersion",
    "container",
    "generation",
    "image",
    "kind",
    "labels",
    "message",
    "name",
    "namespace",
    "reason",
    "status",
    "uid",
];

fn cpu_micros() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
}

/// Text like JSON, with common names and random numbers.
fn text(bytes: usize, rng: &mut Rng) -> Vec<u8> {
    let mut text = String::new();
    while text.len() < bytes {
        let [name, word] = [(); 2].map(|()| WORDS[rng.below(WORDS.len() as u64) as usize]);
        text += &format!("\"{name}\":\"{word}-{:x}\",", rng.below(1 << 20));
    }
    text.truncate(bytes);
    text.into_bytes()
}

/// Returns the columns of one row.
fn measure(texts: &[Vec<u8>], options: Options) -> Result<[f64; 4], Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let files = Files::open(Arc::new(RealDisk::open(directory.path())?), options)?;
    let mut values = Values::new(Some(files.clone()));
    let rev = |number: usize| Rev { main: number as i64 + 1, sub: 0 };
    let began = cpu_micros();
    for (number, text) in texts.iter().enumerate() {
        values.push(rev(number), text);
    }
    values.seal()?;
    let writing = cpu_micros() - began;

    // The last values are still in memory.
    let sealed = values.blocks().last().map_or(0, |(_, _, last)| last.main as usize);
    let read = |choose: &mut dyn FnMut(usize) -> usize| -> std::io::Result<f64> {
        let mut reader = Reader::default();
        let began = cpu_micros();
        for number in (0..sealed).map(choose) {
            assert_eq!(reader.read(&values.find(rev(number)))?.len(), texts[0].len());
        }
        Ok(cpu_micros() - began)
    };
    let mut rng = Rng::new(2);
    let scattered = read(&mut |_| rng.below(sealed as u64) as usize)?;
    let ordered = read(&mut |number| number)?;
    Ok([files.numbers().file_bytes as f64, writing, scattered, ordered]
        .map(|all| all / sealed as f64))
}

fn main() -> Result<(), Box<dyn Error>> {
    println!(
        "| value | layout | bytes on disk | write, µs | random read, µs | read in order, µs |"
    );
    println!("|--:|---|--:|--:|--:|--:|");
    let mut rng = Rng::new(1);
    for bytes in [700, 10_000] {
        let texts: Vec<_> = (0..TOTAL_BYTES / bytes).map(|_| text(bytes, &mut rng)).collect();
        for (name, block_bytes, dictionary_bytes) in LAYOUTS {
            let options = Options {
                block_bytes,
                dictionary_bytes,
                cache_bytes: 1 << 20,
                ..Options::default()
            };
            let mut rounds =
                (0..ROUNDS).map(|_| measure(&texts, options)).collect::<Result<Vec<_>, _>>()?;
            let median = |column: usize| {
                rounds.sort_by(|one, other| one[column].total_cmp(&other[column]));
                format!("{:.1}", rounds[ROUNDS / 2][column])
            };
            println!("| {bytes} | {name} | {} |", [0, 1, 2, 3].map(median).join(" | "));
        }
    }
    Ok(())
}
