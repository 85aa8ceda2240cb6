//! What real etcds wrote is read as they meant it.

use synod_core::{Frozen, Index, Machine};
use synod_etcd_files::contents::Contents;
use synod_etcd_files::directory::{MemberDirectory, Until};
use synod_etcd_files::image::{self, Hash};
use synod_kv::Store;

use crate::common::{self, check, fixtures, told};

const VERSIONS: [&str; 4] = ["3.4", "3.5", "3.6", "3.7"];

/// Those of which a snapshot is kept, too.
const SAVED: [&str; 2] = ["3.4", "3.7"];

/// Without what differs for good reason: 3.4's log has passwords, and each hash of one is another.
fn comparable(mut contents: Contents, version: &str) -> Contents {
    if version == "3.4" {
        contents.auth.users.values_mut().for_each(|user| user.password = Default::default());
        // It counts only the entries that changed something there.
        contents.index = 0;
    }
    // Written when the storage file is, not by an entry.
    Contents { storage_version: String::new(), term: 0, ..contents }
}

/// The folder of a member that crashed long after it had last written its storage file holds, with
/// its log, what the member told last: keys with all their versions, leases, users, roles and
/// members. A snapshot of that moment holds the same.
#[test]
fn a_crashed_member_and_its_snapshot_hold_what_it_told() {
    for version in VERSIONS {
        let folder = fixtures().join(version);
        let told = told(&folder);
        let found = MemberDirectory::find(&folder).expect("it is recognised");
        let holding =
            found.read(Until::Committed).unwrap_or_else(|error| panic!("{version}: {error}"));
        assert!(holding.replayed > 50, "{version}: the log was needed: {}", holding.replayed);
        assert_eq!(format!("{:x}", holding.member), told["members"]);
        check(&holding.store, &holding.contents, &told, version);

        if !SAVED.contains(&version) {
            continue;
        }
        let db = image::open(&folder.join("saved.db"), Hash::Checked).expect("it is whole");
        let (store, contents) =
            image::read(&db).unwrap_or_else(|error| panic!("{version}: {error}"));
        check(&store, &contents, &told, version);
        let [saved, held] = [store, holding.store].map(|mut store| {
            // The contents are compared below: see `comparable`.
            store.set_auth(Default::default());
            store.digest()
        });
        assert_eq!(saved, held, "{version}: the same versions, leases and alarms");
        assert_eq!(
            comparable(contents, version),
            comparable(holding.contents, version),
            "{version}"
        );
    }
}

/// The status of a snapshot is the one that `etcdutl snapshot status` prints.
#[test]
fn the_status_is_etcdutls() {
    let folder = fixtures().join("3.7");
    let told = told(&folder);
    let db = image::open(&folder.join("saved.db"), Hash::Checked).expect("it is whole");
    let status = image::status(&db).expect("it is sound");
    assert_eq!(status.hash.to_string(), told["hash"]);
    assert_eq!(status.revision.to_string(), told["revision"]);
    assert_eq!(status.total_keys.to_string(), told["totalKey"]);
    assert_eq!(status.total_size.to_string(), told["totalSize"]);
}

/// A new cluster can begin with what was read, above all revisions that clients of the old one may
/// have seen.
#[test]
fn a_cluster_begins_with_what_was_read() {
    let db = image::open(&fixtures().join("3.7/saved.db"), Hash::Checked).expect("it is whole");
    let (store, contents) = image::read(&db).expect("it is sound");
    let keys = store.keys_held();
    let bytes = store.found(Index(1), 1000).expect("there are higher ones").into_bytes();
    let mut founded = Store::new();
    founded.restore(&common::in_memory(&bytes)).expect("it is a snapshot like any other");
    assert_eq!(
        (founded.revision(), founded.compacted()),
        (contents.revision + 1000, contents.revision + 1000)
    );
    assert!(founded.keys_held() > 10 && founded.keys_held() <= keys, "deleted keys are gone");
    assert_eq!(founded.leases().len(), 1);
}

/// A folder that is not etcd's is not taken for one; the part `member` alone is.
#[test]
fn only_etcds_folders_are_recognised() {
    assert_eq!(MemberDirectory::find(&fixtures()), None);
    assert_eq!(MemberDirectory::find(&fixtures().join("nowhere")), None);
    let folder = fixtures().join("3.7");
    assert_eq!(MemberDirectory::find(&folder.join("member")), MemberDirectory::find(&folder));
}
