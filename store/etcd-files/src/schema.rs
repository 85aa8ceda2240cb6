//! Which bucket holds what, in etcd 3.4 to 3.7. The columns are bucket, key and value; a number is
//! a size in bytes, and a version in parentheses is the first that has the key.
//!
//! ```text
//! key       revision: main 8, `_`, sub 8, `t` for a tombstone     mvccpb.KeyValue
//! lease     ID 8                                                  leasepb.Lease
//! alarm     AlarmMember                                           nothing
//! auth      authEnabled, authRevision                             0 or 1; 8 bytes
//! authUsers, authRoles   name                                     User, Role
//! members, members_removed   id in hexadecimal                    JSON; `removed`
//! cluster   clusterVersion, downgrade (3.5)                       as text; JSON
//! meta      consistent_index, term (3.5)                          8 bytes
//!           confState (3.5), storageVersion (3.6)                 JSON; as text
//!           scheduledCompactRev, finishedCompactRev               revision
//! synod     quotas (only if there are any; etcd ignores them)     as in Synod's own snapshots
//! ```
//! Numbers are big-endian, so that they sort. A compaction counts from the moment when it is
//! scheduled; some of the compacted versions may still be in the file.

use std::borrow::Cow;

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};
use synod_api::etcdserverpb::{AlarmMember, AlarmType, Member};
use synod_api::mvccpb;
use synod_core::Wire;
use synod_kv::history::Written;
use synod_kv::op::{Alarm, AlarmKind};
use synod_kv::record::KeyValue;

use crate::bolt::{Db, Entry};
use crate::contents::{Contents, Lease};
use crate::error::Error;
use crate::proto;

/// Keys and values, in order.
pub(crate) type Entries = Vec<(Vec<u8>, Vec<u8>)>;

/// The bucket of all versions.
pub(crate) const KEY: &str = "key";

const REVISION_BYTES: usize = 17;

/// Encodes a revision as a key of the bucket `key`. `main` is the store's revision, and `sub`
/// numbers the changes within it. The key of a tombstone (a deletion) has one more byte.
pub(crate) fn revision_key(
    main: i64,
    sub: u32,
    tombstone: bool,
    key: &mut [u8; REVISION_BYTES + 1],
) -> &[u8] {
    key[..8].copy_from_slice(&main.to_be_bytes());
    key[8] = b'_';
    key[9..REVISION_BYTES].copy_from_slice(&u64::from(sub).to_be_bytes());
    key[REVISION_BYTES] = b't';
    &key[..REVISION_BYTES + usize::from(tombstone)]
}

/// Parses a key of the bucket `key` into its main revision, its sub revision, and whether it marks
/// a deletion.
pub(crate) fn revision_of(key: &[u8]) -> Option<(i64, u32, bool)> {
    let tombstone = match key.len().checked_sub(REVISION_BYTES)? {
        0 => false,
        1 => key[REVISION_BYTES] == b't',
        _ => return None,
    };
    let number = |at: usize| u64::from_be_bytes(key[at..at + 8].try_into().expect("eight bytes"));
    let main = i64::try_from(number(0)).ok()?;
    let sub = u32::try_from(number(9)).ok()?;
    (key[8] == b'_').then_some((main, sub, tombstone))
}

/// Returns a key-value pair in the store's encoding. etcd's bytes normally have that form already.
/// Protobuf allows any order of fields, so other forms are encoded again.
pub(crate) fn pair_of(value: &Bytes) -> Result<Cow<'_, [u8]>, prost::DecodeError> {
    if KeyValue::parse(value).is_some() {
        return Ok(Cow::Borrowed(value));
    }
    let pair = mvccpb::KeyValue::decode(value.clone())?;
    let mut encoded = Vec::new();
    KeyValue {
        key: &pair.key,
        create: pair.create_revision,
        modified: pair.mod_revision,
        version: pair.version,
        value: &pair.value,
        lease: pair.lease,
    }
    .encode(&mut encoded);
    Ok(Cow::Owned(encoded))
}

/// A member in etcd's JSON form, as in the bucket `members` and in membership changes.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberJson {
    pub(crate) id: u64,
    #[serde(rename = "peerURLs", deserialize_with = "or_null")]
    pub(crate) peer_urls: Vec<String>,
    #[serde(rename = "isLearner", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_learner: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) name: String,
    #[serde(
        rename = "clientURLs",
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "or_null"
    )]
    pub(crate) client_urls: Vec<String>,
    /// In a change of the members: a learner becomes a voter, and nothing else changes.
    #[serde(rename = "isPromote", skip_serializing)]
    pub(crate) is_promotion: bool,
}

/// Go writes an empty list as `null`.
fn or_null<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

impl MemberJson {
    pub(crate) fn member(self) -> Member {
        let MemberJson { id, peer_urls, is_learner, name, client_urls, .. } = self;
        Member { id, name, peer_urls, client_urls, is_learner }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct DowngradeJson {
    #[serde(rename = "target-version")]
    target: String,
    enabled: bool,
}

/// Reads everything in one pass. `each` gets all versions, including compacted ones that etcd has
/// not removed yet.
///
/// # Errors
/// If the file is damaged or not etcd's, or `each` fails.
pub(crate) fn read(
    db: &Db,
    mut each: impl FnMut(Written<'_>) -> Result<(), Error>,
) -> Result<Contents, Error> {
    let mut contents = Contents { revision: 1, ..Contents::default() };
    let mut is_etcd = false;
    db.walk(|bucket, entry| {
        let Some(entry) = entry else {
            is_etcd |= bucket == KEY.as_bytes();
            return Ok(());
        };
        let wrong = |what: &str| Error::entry(bucket, &entry.key, what);
        if bucket != KEY.as_bytes() {
            return contents.read_entry(bucket, entry);
        }
        let (main, sub, tombstone) =
            revision_of(&entry.key).ok_or_else(|| wrong("not a revision"))?;
        contents.revision = contents.revision.max(main);
        // `--bump-revision` leaves an empty value behind, which counts as a revision and is no key.
        if entry.value.is_empty() {
            return Ok(());
        }
        let pair = pair_of(&entry.value).map_err(|error| wrong(&error.to_string()))?;
        each(Written { main, sub, tombstone, pair: &pair }).map_err(|error| match error {
            Error::Io(error) => wrong(&error.to_string()),
            other => other,
        })
    })?;
    if !is_etcd {
        return Err(Error::unfit("this storage file is not etcd's: it has no bucket `key`"));
    }
    // Everything up to the compacted revision may have been deleted and removed since.
    contents.revision = contents.revision.max(contents.compacted);
    Ok(contents)
}

impl Contents {
    /// Decodes an entry of any bucket but `key` into its field.
    fn read_entry(&mut self, bucket: &[u8], entry: &Entry) -> Result<(), Error> {
        let Entry { key, value, .. } = entry;
        let wrong = |what: &str| Error::entry(bucket, key, what);
        let garbled = |error: prost::DecodeError| wrong(&error.to_string());
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).map_err(|_| wrong("not UTF-8"));
        let number = || {
            <[u8; 8]>::try_from(&value[..])
                .map(u64::from_be_bytes)
                .map_err(|_| wrong("its value is not a number"))
        };
        let member = || {
            text(key).and_then(|id| u64::from_str_radix(&id, 16).map_err(|_| wrong("not an ID")))
        };
        match (bucket, &key[..]) {
            (b"meta", b"consistent_index") => self.index = number()?,
            (b"meta", b"term") => self.term = number()?,
            (b"meta", b"storageVersion") => self.storage_version = text(value)?,
            (b"meta", b"scheduledCompactRev" | b"finishedCompactRev") => {
                let (main, ..) =
                    revision_of(value).ok_or_else(|| wrong("its value is not a revision"))?;
                self.compacted = self.compacted.max(main);
            }
            (b"cluster", b"clusterVersion") => self.cluster_version = text(value)?,
            (b"cluster", b"downgrade") => {
                let downgrade: DowngradeJson =
                    serde_json::from_slice(value).map_err(|error| wrong(&error.to_string()))?;
                self.downgrade = downgrade.enabled.then_some(downgrade.target);
            }
            (b"auth", b"authEnabled") => self.auth.enabled = value[..] == [1],
            (b"auth", b"authRevision") => self.auth.revision = number()?,
            (b"synod", b"quotas") => {
                self.quotas = Some(
                    Wire::decode_all(value.clone()).map_err(|error| wrong(&error.to_string()))?,
                );
            }
            (b"authUsers", _) => {
                let user = Message::decode(value.clone()).map_err(garbled)?;
                self.auth.users.insert(text(key)?, user);
            }
            (b"authRoles", _) => {
                let role = Message::decode(value.clone()).map_err(garbled)?;
                self.auth.roles.insert(text(key)?, role);
            }
            (b"lease", _) => {
                let lease = proto::Lease::decode(value.clone()).map_err(garbled)?;
                self.leases.insert(lease.id, Lease { ttl: lease.ttl, remaining: lease.remaining });
            }
            (b"alarm", _) => {
                let alarm = AlarmMember::decode(key.clone()).map_err(garbled)?;
                self.alarms.extend(
                    kind_of(alarm.alarm).map(|kind| Alarm { member: alarm.member_id, kind }),
                );
            }
            (b"members", _) => {
                let json: MemberJson =
                    serde_json::from_slice(value).map_err(|error| wrong(&error.to_string()))?;
                let id = member()?;
                self.members.insert(id, Member { id, ..json.member() });
            }
            (b"members_removed", _) => {
                self.removed.insert(member()?);
            }
            // Newer versions of etcd may have further buckets and keys.
            _ => {}
        }
        Ok(())
    }

    /// The entries of the bucket `meta`. Values that are unknown are left out.
    fn meta_entries(&self) -> Vec<(&'static str, Vec<u8>)> {
        let mut meta = Vec::new();
        if !self.members.is_empty() {
            let mut voters: Vec<u64> = Vec::new();
            let mut learners: Vec<u64> = Vec::new();
            for member in self.members.values() {
                if member.is_learner {
                    learners.push(member.id);
                } else {
                    voters.push(member.id);
                }
            }
            let mut state = serde_json::json!({ "voters": voters, "auto_leave": false });
            if !learners.is_empty() {
                state["learners"] = learners.into();
            }
            meta.push(("confState", encode_json(&state)));
        }
        if self.index > 0 {
            meta.push(("consistent_index", encode_u64(self.index)));
        }
        if self.compacted > 0 {
            let revision =
                revision_key(self.compacted, 0, false, &mut [0; REVISION_BYTES + 1]).to_vec();
            meta.extend([
                ("finishedCompactRev", revision.clone()),
                ("scheduledCompactRev", revision),
            ]);
        }
        if !self.storage_version.is_empty() {
            meta.push(("storageVersion", self.storage_version.clone().into_bytes()));
        }
        if self.term > 0 {
            meta.push(("term", encode_u64(self.term)));
        }
        meta
    }

    /// The entries of the bucket `cluster`.
    fn cluster_entries(&self) -> Vec<(&'static str, Vec<u8>)> {
        let mut cluster = Vec::new();
        if !self.cluster_version.is_empty() {
            cluster.push(("clusterVersion", self.cluster_version.clone().into_bytes()));
        }
        if let Some(target) = &self.downgrade {
            cluster.push((
                "downgrade",
                encode_json(&serde_json::json!({ "target-version": target, "enabled": true })),
            ));
        }
        cluster
    }

    /// The entries of all buckets but `key`, each bucket in order.
    pub(crate) fn buckets(&self) -> Vec<(&'static str, Entries)> {
        let auth = vec![
            ("authEnabled", vec![u8::from(self.auth.enabled)]),
            ("authRevision", encode_u64(self.auth.revision.max(1))),
        ];
        let lease = |(id, lease): (&i64, &Lease)| {
            let message = proto::Lease { id: *id, ttl: lease.ttl, remaining: lease.remaining };
            (id.to_be_bytes().to_vec(), message.encode_to_vec())
        };
        let alarm = |alarm: &Alarm| {
            let kind = match alarm.kind {
                AlarmKind::NoSpace => AlarmType::Nospace,
                AlarmKind::Corrupt => AlarmType::Corrupt,
            };
            (
                AlarmMember { member_id: alarm.member, alarm: kind.into() }.encode_to_vec(),
                Vec::new(),
            )
        };
        let member = |member: &Member| {
            let Member { id, name, peer_urls, client_urls, is_learner } = member.clone();
            let fields =
                MemberJson { id, name, peer_urls, client_urls, is_learner, is_promotion: false };
            (hex(id), serde_json::to_vec(&fields).expect("texts and numbers are JSON"))
        };
        let named = |entries: Vec<(&str, Vec<u8>)>| {
            entries.into_iter().map(|(name, value)| (name.as_bytes().to_vec(), value)).collect()
        };
        let user = |(name, user): (&String, &synod_api::authpb::User)| {
            (name.clone().into_bytes(), user.encode_to_vec())
        };
        let role = |(name, role): (&String, &synod_api::authpb::Role)| {
            (name.clone().into_bytes(), role.encode_to_vec())
        };
        let mut buckets: Vec<(_, Entries)> = vec![
            ("alarm", self.alarms.iter().map(alarm).collect()),
            ("auth", named(auth)),
            ("authRoles", self.auth.roles.iter().map(role).collect()),
            ("authUsers", self.auth.users.iter().map(user).collect()),
            ("cluster", named(self.cluster_entries())),
            ("lease", self.leases.iter().map(lease).collect()),
            ("members", self.members.values().map(member).collect()),
            (
                "members_removed",
                self.removed.iter().map(|id| (hex(*id), b"removed".to_vec())).collect(),
            ),
            ("meta", named(self.meta_entries())),
        ];
        if let Some(quotas) = &self.quotas {
            buckets.push(("synod", named(vec![("quotas", quotas.to_bytes().into())])));
        }
        for (_, entries) in &mut buckets {
            // bbolt orders keys by their bytes. For negative lease IDs, and for member IDs of
            // different lengths, that is not the numeric order.
            entries.sort_unstable();
        }
        buckets
    }
}

fn encode_u64(number: u64) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

fn encode_json(value: &serde_json::Value) -> Vec<u8> {
    value.to_string().into_bytes()
}

fn hex(id: u64) -> Vec<u8> {
    format!("{id:x}").into_bytes()
}

/// Converts etcd's alarm type. Returns `None` for `NONE`, and for types of later versions.
pub(crate) fn kind_of(alarm: i32) -> Option<AlarmKind> {
    match AlarmType::try_from(alarm) {
        Ok(AlarmType::Nospace) => Some(AlarmKind::NoSpace),
        Ok(AlarmType::Corrupt) => Some(AlarmKind::Corrupt),
        _ => None,
    }
}
