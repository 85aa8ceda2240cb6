//! What several of these tests need: what etcd told of its own files, and stores with all kinds of
//! content.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use synod_core::{Audience, NodeId, Rng, SnapshotRef};
use synod_etcd_files::contents::Contents;
use synod_etcd_files::image::Image;
use synod_kv::Store;
use synod_kv::op::{DeleteRange, Op, Put};

/// The folder with what etcd wrote.
pub(crate) fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures")
}

/// `told.txt`: a word, and what was said.
pub(crate) fn told(folder: &Path) -> BTreeMap<String, String> {
    let text = std::fs::read_to_string(folder.join("told.txt")).expect("etcd told something");
    let pair = |line: &str| {
        let (word, said) = line.split_once(' ').unwrap_or((line, ""));
        (word.to_owned(), said.trim().to_owned())
    };
    text.lines().map(pair).collect()
}

/// Compares a state with what etcd told of it.
pub(crate) fn check(store: &Store, contents: &Contents, told: &BTreeMap<String, String>, of: &str) {
    let hash = store.view().hash_kv(0).expect("the present can be read");
    let mut lists = [
        ("leases", store.leases().iter().map(|(id, _)| format!("{id:016x}")).collect::<Vec<_>>()),
        ("users", contents.auth.users.keys().cloned().collect()),
        ("roles", contents.auth.roles.keys().cloned().collect()),
        ("members", contents.members.keys().map(|id| format!("{id:x}")).collect()),
        ("removed", contents.removed.iter().map(|id| format!("{id:x}")).collect()),
    ];
    assert_eq!(hash.hash.to_string(), told["hashkv"], "{of}: etcd's hash over all versions");
    assert_eq!(hash.compact_revision.to_string(), told["compact_revision"], "{of}");
    for (what, list) in &mut lists {
        list.sort_unstable();
        assert_eq!(list.join(" "), told[*what], "{of}: {what}");
    }
    assert_eq!(
        contents.leases.keys().copied().collect::<Vec<_>>(),
        store.leases().iter().map(|it| it.0).collect::<Vec<_>>()
    );
}

pub(crate) fn apply(store: &mut Store, op: &Op) {
    store.apply_op(op, NodeId(1), Audience::None).result.expect("it is allowed");
}

/// A store in which `writes` puts and deletes came and went; some values are larger than a page.
pub(crate) fn store(seed: u64, writes: u64) -> Store {
    let mut rng = Rng::new(seed);
    let mut store = Store::new();
    apply(&mut store, &Op::LeaseGrant { id: 5, ttl: 60 });
    apply(&mut store, &Op::LeaseGrant { id: 77, ttl: 600 });
    for _ in 0..writes {
        let key: Bytes = format!("key/{}", rng.below(writes.max(1))).into();
        if rng.chance(0.1) {
            let range_end =
                if rng.chance(0.5) { Bytes::new() } else { [&key[..], b"~"].concat().into() };
            apply(&mut store, &Op::DeleteRange(DeleteRange { key, range_end, prev_kv: false }));
            continue;
        }
        let bytes = if rng.chance(0.01) { rng.below(40_000) } else { rng.below(300) };
        let lease = if rng.chance(0.1) { 77 } else { 0 };
        let value = vec![rng.below(256) as u8; bytes as usize].into();
        apply(&mut store, &Op::Put(Put { key, value, lease, ..Put::default() }));
    }
    if rng.chance(0.5) {
        let revision = rng.between(1, store.revision() as u64) as i64;
        apply(&mut store, &Op::Compact { revision });
    }
    store
}

/// The file that `etcdctl snapshot save` would leave of a store.
pub(crate) fn saved(store: &mut Store) -> Vec<u8> {
    let image =
        Image::new(store.freeze_view(), Contents { index: 9, term: 3, ..Contents::of(store) });
    image.saved().flat_map(Result::unwrap).collect()
}

/// A file in memory.
pub(crate) fn in_memory(bytes: &[u8]) -> SnapshotRef {
    SnapshotRef::in_memory(synod_core::Index(1), Bytes::copy_from_slice(bytes))
}
