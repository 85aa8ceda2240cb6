//! What is written comes back, however much there is of it.

use std::io::Read;

use synod_api::authpb::{Permission, Role, User};
use synod_core::{Frozen, Machine};
use synod_etcd_files::contents::{Auth, Contents};
use synod_etcd_files::image::{self, Hash, Image};
use synod_kv::Store;
use synod_kv::op::{Alarm, AlarmAction, AlarmKind, Op, Put};

use crate::common::{apply, in_memory, saved, store};

fn bytes_of(store: &Store) -> Vec<u8> {
    store.freeze().into_bytes()
}

/// From nothing to trees of three levels, with values beyond a page, tombstones and compaction: the
/// store that is read is the same, to the byte, and the whole file passes the check that bbolt
/// makes.
#[test]
fn stores_of_any_size_come_back() {
    for (seed, writes) in [0, 1, 2, 10, 40, 200, 3000, 30_000].into_iter().enumerate() {
        let mut store = store(seed as u64, writes);
        let file = in_memory(&saved(&mut store));
        let db = image::open_source(file.source, file.bytes, Hash::Checked).expect("it is whole");
        let status = image::status(&db).unwrap_or_else(|error| panic!("{writes} writes: {error}"));
        let (again, contents) =
            image::read(&db).unwrap_or_else(|error| panic!("{writes} writes: {error}"));
        assert_eq!((contents.index, contents.term), (9, 3));
        assert_eq!(contents.revision, store.revision(), "{writes} writes");
        assert!(bytes_of(&again) == bytes_of(&store), "{writes} writes: the same store");
        assert_eq!(status.total_size + 32, file.bytes);
        let keys = store.range(&synod_kv::op::RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            content: synod_kv::op::Content::CountOnly,
            ..Default::default()
        });
        assert_eq!(status.total_keys, keys.expect("the present can be read").count as u64);
    }
}

/// Everything that is no version comes back, too.
#[test]
fn users_members_and_alarms_come_back() {
    let mut store = Store::new();
    apply(
        &mut store,
        &Op::Alarm(AlarmAction::Activate(Alarm { member: u64::MAX, kind: AlarmKind::Corrupt })),
    );
    let name = |name: &str| bytes::Bytes::copy_from_slice(name.as_bytes());
    let user =
        User {
            name: name("änne"), password: name("$2a$"), roles: vec!["r".into()], options: None
        };
    let permission = Permission { perm_type: 2, key: name("a"), range_end: name("\0") };
    let role = Role { name: name("r"), key_permission: vec![permission; 200] };
    let member = |id, is_learner| synod_api::etcdserverpb::Member {
        id,
        name: "\"quoted\"".into(),
        peer_urls: vec!["http://127.0.0.1:1".into()],
        client_urls: Vec::new(),
        is_learner,
    };
    let contents = Contents {
        auth: Auth {
            enabled: true,
            revision: 7,
            users: [("änne".to_owned(), user)].into(),
            roles: [("r".to_owned(), role)].into(),
        },
        members: [(1, member(1, false)), (u64::MAX, member(u64::MAX, true))].into(),
        removed: [3, 0x10].into(),
        cluster_version: "3.6.0".into(),
        downgrade: Some("3.5.0".into()),
        storage_version: "3.6.0".into(),
        ..Contents::of(&store)
    };
    let bytes: Vec<u8> = Image::new(store.freeze_view(), contents.clone())
        .saved()
        .flat_map(Result::unwrap)
        .collect();
    let file = in_memory(&bytes);
    let db = image::open_source(file.source, file.bytes, Hash::Checked).expect("it is whole");
    assert_eq!(image::read(&db).expect("it is sound").1, contents);
}

/// The length is known before the first byte, planning can be done in steps, and reading in odd
/// amounts gives the same file.
#[test]
fn a_file_is_made_as_it_is_asked_for() {
    let mut store = store(5, 5000);
    let whole = saved(&mut store);
    let image =
        Image::new(store.freeze_view(), Contents { index: 9, term: 3, ..Contents::of(&store) });
    let mut planned = image.saved();
    let mut steps = 0;
    let length = loop {
        steps += 1;
        if let Some(length) = planned.plan(100).unwrap() {
            break length;
        }
    };
    assert!(steps > 10, "{steps}");
    assert_eq!(length, whole.len() as u64);
    // Later writes do not matter.
    apply(&mut store, &Op::Put(Put { key: "later".into(), ..Put::default() }));
    let mut bytes = Vec::new();
    let mut buffer = [0; 777];
    while let read @ 1.. = planned.read(&mut buffer).expect("memory is read") {
        bytes.extend_from_slice(&buffer[..read]);
    }
    assert!(bytes == whole);
    let mut file = Vec::new();
    image.write_to(&mut file).expect("memory takes it");
    assert!(file == whole[..whole.len() - 32], "without the hash");
}

/// Without its hash a file is only read when that is wished, and never with a wrong one.
#[test]
fn the_hash_is_checked() {
    let mut bytes = saved(&mut store(1, 100));
    let open = |bytes: &[u8], hash| {
        let file = in_memory(bytes);
        image::open_source(file.source, file.bytes, hash)
            .map(drop)
            .map_err(|error| error.to_string())
    };
    open(&bytes, Hash::Checked).expect("it is right");
    let length = bytes.len();
    let bare = open(&bytes[..length - 32], Hash::Checked).expect_err("it has no hash");
    assert!(bare.contains("--skip-hash-check"), "{bare}");
    open(&bytes[..length - 32], Hash::Skipped).expect("none is needed");
    bytes[length - 40] ^= 1;
    let damaged = open(&bytes, Hash::Checked).expect_err("a bit is wrong");
    assert!(damaged.contains("sha256"), "{damaged}");
    open(&bytes, Hash::Skipped).expect("it is not looked at");
    let cut = open(&bytes[..length / 2 / 4096 * 4096 + 32], Hash::Checked)
        .expect_err("half of it is missing");
    assert!(cut.contains("truncated"), "{cut}");
}
