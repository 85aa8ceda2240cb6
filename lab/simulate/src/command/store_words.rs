//! The operations of the store's simulated clients in words, for the page of a run.

use synod_sim::phrasebook::Phrase;

/// An operation continues "client 1 asks to", and a reply follows a colon.
pub(super) const PHRASES: &[Phrase] = &[
    ("Get { key: <key> }", "read k<key>"),
    ("Put { key: <key>, value: <value>, lease: 0 }", "write <value> to k<key>"),
    (
        "Put { key: <key>, value: <value>, lease: <lease> }",
        "write <value> to k<key> under lease <lease>",
    ),
    ("Delete { key: <key> }", "delete k<key>"),
    ("Swap { key: <key>, expected: <old>, value: <new> }", "change k<key> from <old> to <new>"),
    (
        "Both { first: <first>, second: <second>, <_> }",
        "write k<first> and k<second> in one transaction",
    ),
    (
        "Look { key: <key>, revision: <revision>, value: <value> }",
        "read k<key> at revision <revision> and then write <value>",
    ),
    ("Compact { revision: <revision> }", "compact the history up to revision <revision>"),
    ("Grant { id: <lease>, ttl: <seconds> }", "grant lease <lease> for <seconds> s"),
    ("Revoke { id: <lease> }", "revoke lease <lease>"),
    ("KeepAlive { id: <lease> }", "renew lease <lease>"),
    ("Sweep { first: <first>, end: <end> }", "delete the keys from k<first> up to k<end>"),
    ("Quota { prefix: <prefix>, <_> }", "change the quota of the prefix k<prefix>"),
    ("Said { revision: <revision>, answer: <answer> }", "<answer:phrase> (revision <revision>)"),
    ("Read(None)", "no such key"),
    ("Read(Some(Pair { value: <value>, <_> }))", "the value is <value>"),
    ("Deleted(1)", "1 key was deleted"),
    ("Deleted(<count>)", "<count> keys were deleted"),
    ("Swapped(Ok(()))", "done"),
    ("Swapped(Err(None))", "not changed, because there is no such key"),
    (
        "Swapped(Err(Some(Pair { value: <value>, <_> })))",
        "not changed, because the value is <value>",
    ),
    ("Error(<error>)", "failed with \"<error:spaced>\""),
];
