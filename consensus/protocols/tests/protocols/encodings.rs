//! Compatibility of log records and messages with every later release: the encodings of all
//! messages and records stay as they are. Random bytes are refused, or decode to a value with the
//! same encoding.

use std::fmt::Debug;

use bytes::Bytes;
use synod_core::{Protocol, Rng, Wire};
use synod_protocols::{backup, causal, multipaxos, paxos, pbft, pow, raft};

/// The number of random byte strings for each type.
const TRIES: usize = 30_000;

/// A hash of all values that decode from random byte strings: their variants and encodings.
fn fingerprint<T: Wire + Debug>() -> String {
    let (mut rng, mut hash, mut decoded) = (Rng::new(7), 0xcbf2_9ce4_8422_2325u64, 0);
    for _ in 0..TRIES {
        let small = rng.below(4) > 0;
        let length = 1 + rng.below(40) as usize;
        let mut bytes: Vec<u8> =
            (0..length).map(|_| rng.below(if small { 4 } else { 256 }) as u8).collect();
        bytes[0] = rng.below(24) as u8;
        let mut reader = synod_core::wire::Reader::new(Bytes::from(bytes));
        let Ok(value) = T::decode(&mut reader) else { continue };
        decoded += 1;
        let name = format!("{value:?}");
        let name = if std::env::var_os("WHOLE").is_some() {
            &name[..]
        } else {
            name.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default()
        };
        for byte in name.bytes().chain(value.to_bytes()) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
    format!("{hash:016x} of {decoded}")
}

fn both<P: Protocol<Message: Debug, Record: Debug>>(name: &str) -> String {
    format!(
        "{name}: messages {}, records {}\n",
        fingerprint::<P::Message>(),
        fingerprint::<P::Record>()
    )
}

#[test]
fn encodings_stay() {
    let found = [
        both::<raft::Raft>("raft"),
        both::<multipaxos::MultiPaxos>("multipaxos"),
        both::<paxos::Paxos>("paxos"),
        both::<backup::PrimaryBackup>("primary-backup"),
        both::<causal::Causal>("causal"),
        both::<pbft::Pbft>("pbft"),
        both::<pow::Pow>("pow"),
    ]
    .concat();
    let expected = "\
raft: messages b828bfb4a33ddfe4 of 12388, records 87ad315d6238d62e of 1945
multipaxos: messages 7c5ca99c8a70459c of 15348, records a978021eda569b23 of 3957
paxos: messages 2fab2d0721ab844a of 7673, records c7f9fcc51794e0cb of 4169
primary-backup: messages b4088009e7adcf27 of 12811, records b7b559b7697dd482 of 3825
causal: messages 976f03233174bfb5 of 328, records 966b48f1c74d9ccc of 108
pbft: messages f748d65213c7c030 of 753, records be756be4fb031006 of 3321
pow: messages aa129adf18d2d840 of 1093, records cbf29ce484222325 of 0
";
    assert_eq!(
        found, expected,
        "an encoding has changed: logs that members wrote would be misread"
    );
}
