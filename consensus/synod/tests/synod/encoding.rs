//! Values survive the encoding, also when their types change; otherwise decoding fails.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::json;
use synod::sim::Rng;
use synod::{decode, encode};

use crate::site::fails_with;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Byte(u8);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Tree {
    Unit,
    Numbers(u8, u8, i128, u128, i8, f64, f32),
    Options(Option<Option<()>>),
    Bytes(Vec<u8>, Vec<Byte>, std::ffi::CString),
    Text { text: String, letter: char },
    Map(BTreeMap<(u8, bool), Tree>),
    List(Vec<Tree>),
    Json(serde_json::Value),
    Tagged(Tagged),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Host {
        address: IpAddr,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        port: Option<u16>,
        #[serde(flatten)]
        more: BTreeMap<String, Vec<u8>>,
    },
}

fn tree(rng: &mut Rng) -> Tree {
    let (wide, length) =
        (u128::from(rng.next_u64()).pow(2) >> rng.below(128), rng.below(300) >> rng.below(9));
    let bytes: Vec<u8> = (0..length).map(|_| rng.next_u64() as u8).collect();
    match rng.below(9) {
        0 => Tree::Unit,
        1 => Tree::Numbers(wide as u8, 0xaf, !(wide as i128), wide, wide as i8, rng.unit(), -0.5),
        2 => Tree::Options([None, Some(None), Some(Some(()))][length as usize % 3]),
        3 => Tree::Bytes(bytes.clone(), bytes.iter().copied().map(Byte).collect(), c"text".into()),
        4 => Tree::Text { text: String::from_utf8_lossy(&bytes).into(), letter: '共' },
        5 => Tree::Map((0..rng.below(4)).map(|key| ((key as u8, true), tree(rng))).collect()),
        6 => Tree::List((0..rng.below(4)).map(|_| tree(rng)).collect()),
        7 => Tree::Json(json!({ "a": [null, -1, 0.5, bytes, {}], "": wide as u64 })),
        _ => Tree::Tagged(Tagged::Host {
            address: [127, 0, 0, 1].into(),
            port: wide.try_into().ok(),
            more: [("key".to_owned(), bytes)].into(),
        }),
    }
}

#[test]
fn values_come_back_and_other_bytes_cause_no_panic() {
    let mut rng = Rng::new(1);
    for _ in 0..5000 {
        let value = tree(&mut rng);
        let mut bytes = encode(&value);
        assert_eq!(decode::<Tree>(&bytes).unwrap(), value);
        let at = rng.between(8, bytes.len() as u64 - 1) as usize;
        assert!(decode::<Tree>(&bytes[..at]).is_err());
        for _ in 0..8 {
            bytes[at] = 0x98 + rng.below(32) as u8;
            let _ = (decode::<Tree>(&bytes), decode::<serde_json::Value>(&bytes));
        }
    }
    let deep = [&encode(&())[..8], &[0xad; 100_000]].concat();
    fails_with(decode::<serde_json::Value>(&deep), &["nested"]);
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Old {
    Move { from: u8, to: u32 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum New {
    Inserted,
    Move {
        #[serde(alias = "to")]
        target: Option<u64>,
        #[serde(default)]
        fee: u64,
        from: i64,
    },
}

#[test]
fn types_may_change_and_no_data_is_dropped() {
    let old = encode(&Old::Move { from: 1, to: 300 });
    assert_eq!(
        old, b"\xffsynod\x01\xff\xae\x84Move\xae\x84from\xa5\x01\x82to\xa6\xac\x02\xaf\xaf",
        "it is stored"
    );
    assert_eq!(decode::<New>(&old).unwrap(), New::Move { target: Some(300), fee: 0, from: 1 });
    fails_with(decode::<Old>(&encode(&New::Inserted)), &["encoding::Old", "Inserted"]);
    let with = |from: i64, fee: u64| {
        decode::<Old>(&encode(&json!({ "Move": { "from": from, "to": 2, "fee": fee } })))
    };
    assert_eq!(with(1, 0).unwrap(), Old::Move { from: 1, to: 2 });
    fails_with(with(1, 5), &["`fee`"]);
    fails_with(with(256, 0), &["256"]);
    fails_with(decode::<f32>(&encode(&1e300)), &["1e300", "f32"]);
    assert_eq!(decode::<f32>(&encode(&0.5f64)).unwrap(), 0.5);
    fails_with(decode::<(u8, u8)>(&encode(&[1u8, 2, 3])), &["more items"]);
}

#[test]
fn postcard_is_still_read() {
    assert_eq!(decode::<Old>(&[0, 1, 0xac, 2]).unwrap(), Old::Move { from: 1, to: 300 });
    fails_with(decode::<New>(&[0, 1, 0xac, 2]), &["0.2"]);
}
