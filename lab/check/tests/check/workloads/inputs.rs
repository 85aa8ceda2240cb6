//! Details of reading a history: the initial value, fractional times, gzip, the text format of the
//! checker PolySI, and users' own names for operations.

use std::io::Write;

use flate2::{Compression, write::GzEncoder};
use synod_check::formats::Reader;
use synod_check::history::Datum;

use super::{events, holds, read};

/// A register starts with nil, but the history of a single register starts with 0 by convention, as
/// in Knossos. So 0 is assumed if a history has no keys, never reads nil, and finds 0 before any
/// write of 0. The recording reports the assumption, unless the user has declared the value.
#[test]
fn the_initial_value_follows_from_the_operations() {
    for (operations, initial, linearizable) in [
        (&["0 read nil -> 0", "0 write 0"][..], Datum::Int(0), true),
        (&["0 cas [0 1]"], Datum::Int(0), true),
        (&["0 write 0", "0 read nil -> 0"], Datum::Nil, true),
        (&["0 read nil -> nil", "0 read nil -> 0"], Datum::Nil, false),
        // This is a read of the key 3, so the convention does not apply.
        (&["0 read [3 nil] -> [3 0]"], Datum::Nil, false),
    ] {
        let recording = read(&events(operations));
        assert_eq!(recording.assumed_initial(), Some(&initial), "{operations:?}");
        assert_eq!(holds(&recording, "linearizable"), Some(linearizable), "{operations:?}");
    }
    let mut reader = Reader::default();
    reader.options.initial = Some(Datum::Nil);
    let declared = reader
        .read_all(events(&["0 read nil -> 0"]).as_bytes(), "test")
        .expect("a history")
        .remove(0);
    assert_eq!((declared.assumed_initial(), holds(&declared, "linearizable")), (None, Some(false)));
}

/// Once a time has a fraction, all times are multiplied by 10^9, including the integers before it.
/// The conversion is exact, which a float would not be for a Unix time in nanoseconds.
#[test]
fn fractional_times_keep_their_order() {
    let times = |times: [&str; 4]| {
        let line = |pair: &[&str]| {
            format!(r#"{{"process":0,"f":"read","start":{},"end":{}}}"#, pair[0], pair[1])
        };
        let recording = read(&times.chunks(2).map(line).collect::<Vec<_>>().join("\n"));
        recording.operations.iter().flat_map(|one| [one.invoked, one.completed]).collect::<Vec<_>>()
    };
    assert_eq!(times(["0", "1.0", "1.5", "2"]), [0, 1_000_000_000, 1_500_000_000, 2_000_000_000]);
    assert_eq!(
        times(["-0.5", "2e-05", "\"0.25\"", "1E1"]),
        [-500_000_000, 20_000, 250_000_000, 10_000_000_000]
    );
    let unix = times(["1790000000.000000001", "1790000000.000000002", "1790000001", "1790000002"]);
    assert_eq!(unix[1] - unix[0], 1);
    // These times would overflow if multiplied by 10^9, so the factor is 10^6.
    let milliseconds =
        times(["1790000000000.5", "1790000000001", "1790000000002", "1790000000003"]);
    assert_eq!(milliseconds[1] - milliseconds[0], 500_000);
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).expect("memory");
    encoder.finish().expect("memory")
}

/// Concatenated gzip files are one input; a truncated one is refused with its cause.
#[test]
fn gzip_is_read_or_refused() {
    let bytes = [gzip(&events(&["0 write 1"])), gzip(&events(&["1 read nil -> 1"]))].concat();
    assert_eq!(
        Reader::default().read_all(&bytes[..], "test").expect("a history")[0].operations.len(),
        2
    );
    // Cutting 12 bytes removes the trailer of 8 bytes, and the end of the compressed data.
    let error =
        Reader::default().read_all(&bytes[..bytes.len() - 12], "test").expect_err("truncated");
    assert!(error.expected.contains("gzip data is truncated or corrupt"), "{error}");
}

/// A line of PolySI is one access: `r(key,value,session,transaction)`, or the same with `w`. The
/// lines of transactions may be interleaved, the transaction -1 is an aborted one, and every key
/// starts with the value 0. The format is named after Plume, another checker that uses it.
#[test]
fn polysi_text_is_read() {
    let skew = read("\u{feff}r(4,0,7,1)\r\nr(5,0,8,2)\r\n\r\nw(5, 1, 7, 1)\r\nw(4,1,8,2)\r\n");
    assert_eq!((skew.format, skew.operations.len()), ("plume", 2));
    assert_eq!(
        (holds(&skew, "snapshot-isolation"), holds(&skew, "serializable")),
        (Some(true), Some(false))
    );
    assert_eq!(
        holds(&read("w(4,1,0,-1)\nr(4,1,1,0)\nr(5,0,1,0)\n"), "read-committed"),
        Some(false)
    );
    let error = Reader::default()
        .read_all(&b"w(4,1,0,0)\nr(4,1,0)\n"[..], "test")
        .expect_err("three fields");
    assert!(error.place.line == 2 && error.expected.contains("four integers"), "{error}");
}

/// A mapping, which the option `--map` sets, renames operations and the accesses of transactions.
/// It overrides built-in names such as `set`, and skips the operations that it maps to `ignore`.
#[test]
fn own_names_are_mapped() {
    let mut reader = Reader::default();
    let text = events(&["0 set 1", "0 vacuum nil", "1 Fetch nil -> [1]"]);
    let error = reader.read_all(text.as_bytes(), "test").expect_err("unknown names");
    assert!(error.expected.contains("--map vacuum="), "{error}");
    for (name, operation) in [("set", "add"), (":vacuum", "ignore"), ("fetch", ":read")] {
        reader.mapping.insert(name, operation).expect("a known operation");
    }
    let set = reader.read_all(text.as_bytes(), "test").expect("a history").remove(0);
    assert_eq!((set.read_as(), set.operations.len()), ("a set".into(), 2));
    assert!(
        reader.read_all(events(&["0 txn [[:fetch 1 nil] [:w 1 1]]"]).as_bytes(), "test").is_ok()
    );
    assert!(
        reader.mapping.insert("fetch", "fly").expect_err("unknown").to_string().contains("\"fly\"")
    );
}
