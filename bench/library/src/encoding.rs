//! What the encoding with field names costs, beside postcard.

use std::hint::black_box;
use std::time::Instant;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::counter::Add;

const REPETITIONS: u32 = 100_000;

#[derive(Serialize, Deserialize)]
enum Command {
    Transfer { from: u64, to: u64, amount: u64, note: String },
}

pub fn print_table() {
    println!(
        "| command | bytes | with postcard | ns to encode and decode | with postcard |\n|---|---:|---:|---:|---:|"
    );
    row("16 bytes", &Add::one(1_000_000));
    row(
        "a variant with four fields",
        &Command::Transfer { from: 4711, to: 815, amount: 250, note: "rent".into() },
    );
    row("a `Vec<u8>` of 1 KiB", &vec![200u8; 1024]);
}

fn row<T: Serialize + DeserializeOwned>(name: &str, value: &T) {
    let time = |work: &dyn Fn() -> Option<T>| {
        let began = Instant::now();
        assert!((0..REPETITIONS).all(|_| black_box(work()).is_some()));
        (began.elapsed() / REPETITIONS).as_nanos()
    };
    let postcard = || postcard::to_vec(black_box(value)).unwrap_or_default();
    // A command has no prefix; the unit itself is one byte.
    let bytes = synod::encode(value).len() - (synod::encode(&()).len() - 1);
    let named = time(&|| synod::decode(&synod::encode(black_box(value))).ok());
    println!(
        "| {name} | {bytes} | {} | {named} | {} |",
        postcard().len(),
        time(&|| postcard::from_bytes(&postcard()).ok())
    );
}
