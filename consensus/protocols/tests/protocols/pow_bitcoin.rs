//! Headers and difficulty follow Bitcoin's format and rules: on a chain mined here, and on
//! Bitcoin's own blocks.

#![allow(clippy::disallowed_methods, reason = "a test may read files")]

use std::path::PathBuf;
use std::time::Duration;

use synod_core::{Rng, Wire};
use synod_protocols::pow::{
    BadBits, BadWork, HEADER_BYTES, Hash, Header, Mining, Options, U256, bits_of, check_chain,
    retarget, target_of, work_of,
};

/// The directory of public test files, laid out as `tests/data/README.md` describes.
fn oracles() -> PathBuf {
    std::env::var_os("SYNOD_ORACLES")
        .expect("SYNOD_ORACLES names the directory of public test files")
        .into()
}

fn bytes(hex: &str) -> Vec<u8> {
    assert!(hex.len().is_multiple_of(2));
    (0..hex.len() / 2)
        .map(|at| u8::from_str_radix(&hex[at * 2..at * 2 + 2], 16).expect("hex"))
        .collect()
}

/// Bitcoin's rules and its genesis block.
fn bitcoin() -> (Options, Header) {
    let options = Options {
        spacing: Duration::from_secs(600),
        retarget_blocks: 2016,
        limit_bits: 0x1d00_ffff,
        genesis_bits: 0x1d00_ffff,
        mining: Mining::Off,
        ..Options::default()
    };
    let mut merkle = bytes("4a5e1e4baab89f3a32518a88c31bc87f618f76673e2cc77ab2127b7afdeda33b");
    merkle.reverse();
    let genesis = Header {
        version: 1,
        previous: Hash::default(),
        merkle: Hash(merkle.try_into().expect("32 bytes")),
        time: 1_231_006_505,
        bits: 0x1d00_ffff,
        nonce: 2_083_236_893,
    };
    (options, genesis)
}

fn headers(text: &str) -> Vec<Header> {
    let (_, genesis) = bitcoin();
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let decode = |line: &str| Header::decode_all(bytes(line).into()).expect("a header");
    std::iter::once(genesis).chain(lines.map(decode)).collect()
}

/// The chain is valid, and invalid with any one bit flipped.
fn judge(headers: &[Header], options: &Options) {
    check_chain(headers, 0, options).expect("the chain is valid");
    let mut rng = Rng::new(1);
    for _ in 0..200 {
        let place = rng.between(1, headers.len() as u64 - 2) as usize;
        let mut damaged = headers.to_vec();
        let mut raw = damaged[place].to_array();
        raw[rng.below(HEADER_BYTES as u64) as usize] ^= 1 << rng.below(8);
        damaged[place] = Header::from_array(&raw);
        assert!(check_chain(&damaged, 0, options).is_err(), "header {place} with a bit flipped");
    }
}

/// The hash covers every field, so it confirms the layout of a header.
#[test]
fn the_genesis_block_has_bitcoins_hash() {
    let (_, genesis) = bitcoin();
    assert_eq!(
        genesis.hash().to_string(),
        "000000000019d6689c085ae165831e934ff763ae46a2a6c172b3f1b60a8ce26f"
    );
    assert_eq!(Header::decode_all(genesis.to_bytes()).expect("a header"), genesis);
    assert_eq!(work_of(target_of(genesis.bits).expect("a target")), U256::of(0x1_0001_0001));
}

/// Bitcoin's rules with a target that one hash in 256 meets.
#[test]
fn a_mined_chain_is_valid() {
    let (options, genesis) = bitcoin();
    let bits = 0x2000_ffff;
    let options = Options { limit_bits: bits, genesis_bits: bits, ..options };
    let limit = target_of(bits).expect("a target");
    let mut headers = vec![Header { bits, ..genesis }];
    for height in 0..255 {
        let parent = headers[height];
        let next = Header { previous: parent.hash(), time: parent.time + 600, ..parent };
        let mined = (0..)
            .map(|nonce| Header { nonce, ..next })
            .find(|header| header.check_work(limit).is_ok());
        headers.push(mined.expect("a nonce"));
    }
    judge(&headers, &options);
}

/// Targets small enough for the rule to be computed in 128 bits: proportional to the duration, by a
/// factor of at most four, never above the limit, and truncated to the leading bytes in the compact
/// form.
#[test]
fn retargeting_agrees_with_integer_arithmetic() {
    const PERIOD: u64 = 14 * 24 * 3600;
    let mut rng = Rng::new(2);
    for _ in 0..10_000 {
        let (target, limit) = (rng.between(1 << 30, 1 << 60), rng.between(1 << 59, 1 << 61));
        let (first, last) = (rng.below(2 * PERIOD), rng.below(7 * PERIOD));
        let duration = last.saturating_sub(first).clamp(PERIOD / 4, PERIOD * 4);
        let expected = (u128::from(target) * u128::from(duration) / u128::from(PERIOD))
            .min(limit.into()) as u64;
        let found = retarget(U256::of(target), first as u32, last as u32, PERIOD, U256::of(limit));
        assert_eq!(found, U256::of(expected), "{target} from {first} to {last}");
        // The mantissa has 23 bits, because the 24th is a sign.
        let exponent = (0..8).find(|bytes| expected >> (8 * bytes) < 1 << 23).expect("64 bits");
        assert_eq!(bits_of(found), (exponent + 3) << 24 | (expected >> (8 * exponent)) as u32);
    }
}

/// Bitcoin's first 255 headers are valid, and survive encoding.
#[test]
#[ignore = "public test files: .ci/oracles"]
fn oracle_bitcoins_headers_are_valid() {
    let name = "bitcoin/mainnet_headers_1_256.hex";
    let text = std::fs::read_to_string(oracles().join(name)).expect(name);
    let headers = headers(&text);
    assert_eq!(headers.len(), 256);
    judge(&headers, &bitcoin().0);
    for (header, line) in headers[1..].iter().zip(text.lines()) {
        assert_eq!(header.to_bytes(), bytes(line), "bit for bit");
    }
    let work = headers
        .iter()
        .fold(U256::ZERO, |sum, it| sum.plus(work_of(target_of(it.bits).expect("a target"))));
    assert_eq!(work, U256::of(256 * 0x1_0001_0001), "2^32 hashes and a little for each");
}

/// Every vector of Bitcoin's own test of the retarget rule gives its bits (`pow_tests.cpp`, MIT
/// licence).
#[test]
#[ignore = "public test files: .ci/oracles"]
fn oracle_the_retarget_vectors_hold() {
    let (options, _) = bitcoin();
    let limit = target_of(options.limit_bits).expect("a target");
    let next = |bits, first, last| {
        bits_of(retarget(target_of(bits).expect("a target"), first, last, 14 * 24 * 3600, limit))
    };
    let name = "bitcoin/retarget_vectors.json";
    let text = std::fs::read_to_string(oracles().join(name)).expect(name);
    // A few lines of JSON need no parser.
    let field = |part: &str, name: &str| -> String {
        let rest = part.split_once(&format!("\"{name}\":")).expect("the field is there").1;
        rest.trim_start()
            .trim_start_matches('"')
            .chars()
            .take_while(char::is_ascii_alphanumeric)
            .collect()
    };
    let parts: Vec<&str> = text.split('{').skip(1).collect();
    assert_eq!(parts.len(), 4);
    for part in parts {
        let hex = |name| u32::from_str_radix(&field(part, name), 16).expect("bits");
        let number = |name| field(part, name).parse::<u32>().expect("a time");
        assert_eq!(
            next(hex("bits"), number("first_time"), number("last_time")),
            hex("next_bits"),
            "{part}"
        );
    }
}

/// A header of 79 or 81 bytes is refused; bits of zero, below zero, beyond 256 bits or above the
/// limit each give their own error.
#[test]
fn bad_headers_are_told_apart() {
    let (options, genesis) = bitcoin();
    let limit = target_of(options.limit_bits).expect("a target");
    let raw = genesis.to_array();
    assert!(Header::decode_all(raw[..79].to_vec().into()).is_err());
    assert!(Header::decode_all([&raw[..], &[0]].concat().into()).is_err());
    assert_eq!(genesis.check_work(limit), Ok(()));
    for (bits, why) in [
        (0, BadWork::Bits(BadBits::Zero)),
        (0x1d80_ffff, BadWork::Bits(BadBits::Negative)),
        (0xff00_ffff, BadWork::Bits(BadBits::Overflow)),
        (0x1d01_0000, BadWork::AboveLimit),
        (0x207f_ffff, BadWork::AboveLimit),
        (0x1d00_fffe, BadWork::TooLittle),
    ] {
        assert_eq!(Header { bits, ..genesis }.check_work(limit), Err(why), "{bits:08x}");
    }
}
