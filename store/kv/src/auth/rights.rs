//! A user's permissions: those of its roles, merged.
//!
//! As in etcd, overlapping and adjacent intervals are merged. So a request's interval is allowed
//! exactly if a single merged one contains it, even if no single permission does; and a lookup is a
//! binary search.

use std::ops::Bound;

use bytes::Bytes;

use super::users::{Access, AuthState, Permission, ROOT, User};
use crate::interval::NO_END;

/// How a request accesses keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Touch {
    /// They are read, compared or watched.
    Read,
    /// They are put or deleted.
    Write,
}

/// The first key after an interval; `None` for an open end.
type End = Option<Bytes>;

/// Disjoint intervals in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Intervals(Vec<(Bytes, End)>);

/// The permissions of one user.
#[derive(Clone, Debug, Default)]
pub(super) struct Rights {
    is_root: bool,
    read: Intervals,
    write: Intervals,
}

/// Whether an end is at or after another one.
fn reaches(end: Option<&[u8]>, other: Option<&[u8]>) -> bool {
    match (end, other) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(end), Some(other)) => end >= other,
    }
}

impl Intervals {
    /// Builds the union of intervals, none of which is empty.
    fn merged(mut intervals: Vec<(Bytes, End)>) -> Intervals {
        intervals.sort_unstable();
        let mut merged: Vec<(Bytes, End)> = Vec::new();
        for (start, end) in intervals {
            match merged.last_mut() {
                Some((_, last)) if last.as_ref().is_none_or(|last| *last >= start) => {
                    if !reaches(last.as_deref(), end.as_deref()) {
                        *last = end;
                    }
                }
                _ => merged.push((start, end)),
            }
        }
        Intervals(merged)
    }

    /// Whether all keys from `start` to `end` are included.
    fn contain(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        self.end_around(start).is_some_and(|last| reaches(last.as_deref(), end))
    }

    /// The end of the interval that contains a key, if there is one.
    fn end_around(&self, key: &[u8]) -> Option<&End> {
        let behind = self.0.partition_point(|(first, _)| first <= key);
        let (_, end) = &self.0[behind.checked_sub(1)?];
        end.as_ref().is_none_or(|end| key < end).then_some(end)
    }

    /// Whether one key is included.
    fn contain_key(&self, key: &[u8]) -> bool {
        self.end_around(key).is_some()
    }

    /// Whether all keys of a sorted set are included. `first` returns the set's first key from a
    /// bound on. The other keys in that key's interval are skipped, so the work depends on the
    /// number of intervals, and not on the size of the set.
    fn contain_all<'k>(&self, first: impl Fn(Bound<&[u8]>) -> Option<&'k [u8]>) -> bool {
        let mut from = Bound::Unbounded;
        while let Some(key) = first(from) {
            match self.end_around(key) {
                None => return false,
                Some(None) => return true,
                Some(Some(end)) => from = Bound::Included(&end[..]),
            }
        }
        true
    }
}

/// A permission's keys as a half-open interval.
fn interval(permission: &Permission) -> (Bytes, End) {
    let key = &permission.key;
    match &permission.range_end[..] {
        // A single key: the next possible key is the same with a zero byte appended.
        [] => (key.clone(), Some([key, &b"\0"[..]].concat().into())),
        NO_END => (key.clone(), None),
        _ => (key.clone(), Some(permission.range_end.clone())),
    }
}

impl Rights {
    pub(super) fn of(user: &User, state: &AuthState) -> Rights {
        let merge = |access: Access| {
            let permissions = user.roles.iter().filter_map(|role| state.roles.get(role)).flatten();
            let intervals = permissions
                .filter(|permission| [access, Access::ReadWrite].contains(&permission.access))
                .map(interval)
                // An interval that ends before it begins is empty.
                .filter(|(start, end)| end.as_ref().is_none_or(|end| start < end));
            Intervals::merged(intervals.collect())
        };
        Rights {
            is_root: user.has_role(ROOT),
            read: merge(Access::Read),
            write: merge(Access::Write),
        }
    }

    pub(super) fn is_root(&self) -> bool {
        self.is_root
    }

    /// Whether the keys of a request may be accessed. An empty interval needs the permission for
    /// its start.
    pub(super) fn allow(&self, touch: Touch, key: &[u8], range_end: &[u8]) -> bool {
        if self.is_root {
            return true;
        }
        let held = self.held(touch);
        match range_end {
            [] => held.contain_key(key),
            NO_END => held.contain(key, None),
            end => held.contain(key, Some(end)),
        }
    }

    /// Whether all keys of a set may be accessed; `first` finds its first key from a bound on.
    pub(super) fn allow_all<'k>(
        &self,
        touch: Touch,
        first: impl Fn(Bound<&[u8]>) -> Option<&'k [u8]>,
    ) -> bool {
        self.is_root || self.held(touch).contain_all(first)
    }

    /// The intervals that the permissions allow to read; `root` needs none.
    pub(super) fn readable(&self) -> &[(Bytes, End)] {
        &self.read.0
    }

    fn held(&self, touch: Touch) -> &Intervals {
        match touch {
            Touch::Read => &self.read,
            Touch::Write => &self.write,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn rights(permissions: &[(&'static str, &'static str, Access)]) -> Rights {
        let permissions = permissions.iter().map(|(key, end, access)| Permission {
            access: *access,
            key: Bytes::from_static(key.as_bytes()),
            range_end: Bytes::from_static(end.as_bytes()),
        });
        let roles = [("r".to_owned(), permissions.collect())].into();
        let user = User { roles: vec!["r".to_owned()], ..User::default() };
        Rights::of(&user, &AuthState { roles, ..AuthState::default() })
    }

    /// Several permissions together allow an interval that none allows alone, and nothing more;
    /// reading and writing are separate.
    #[test]
    fn permissions_add_up() {
        let rights = rights(&[
            ("d", "k", Access::ReadWrite),
            ("a", "f", Access::Read),
            ("b", "c", Access::Read),
            ("w", "", Access::Write),
            ("x", "\0", Access::Read),
            ("m", "l", Access::Read),
        ]);
        for (touch, key, end, expected) in [
            (Touch::Read, "a", "", true),
            (Touch::Read, "a", "k", true),
            (Touch::Read, "a", "k\0", false),
            (Touch::Read, "c", "e", true),
            (Touch::Read, "k", "", false),
            (Touch::Read, "m", "", false),
            (Touch::Read, "w", "", false),
            (Touch::Read, "y", "\0", true),
            (Touch::Read, "y", "zzz", true),
            (Touch::Read, "a", "\0", false),
            (Touch::Read, "A", "b", false),
            (Touch::Write, "a", "", false),
            (Touch::Write, "d", "k", true),
            (Touch::Write, "w", "", true),
            (Touch::Write, "w", "w\0", true),
            (Touch::Write, "w", "x", false),
            (Touch::Write, "x", "", false),
        ] {
            assert_eq!(
                rights.allow(touch, key.as_bytes(), end.as_bytes()),
                expected,
                "{touch:?} {key:?} {end:?}"
            );
        }
    }

    /// The merged intervals contain exactly the keys that some permission contains.
    #[test]
    fn merging_changes_nothing() {
        let mut random = 7u64;
        let mut next = |below: u64| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % below
        };
        for _ in 0..500 {
            let held: Vec<(u8, u8)> =
                (0..next(6)).map(|_| (next(20) as u8, next(22) as u8)).collect();
            let intervals = held.iter().filter(|(start, end)| start < end);
            let intervals = intervals.map(|(start, end)| {
                (vec![*start].into(), (*end < 21).then(|| Bytes::from(vec![*end])))
            });
            let merged = Intervals::merged(intervals.collect());
            let single = |key: u8| {
                held.iter().any(|(start, end)| {
                    *start <= key && (key < *end || (*end == 21 && start < end))
                })
            };
            let keys: BTreeSet<Box<[u8]>> =
                (0..next(5)).map(|_| Box::from([next(21) as u8])).collect();
            assert_eq!(
                merged.contain_all(|from| keys
                    .range::<[u8], _>((from, Bound::Unbounded))
                    .next()
                    .map(|key| &**key)),
                keys.iter().all(|key| merged.contain_key(key)),
                "{held:?} {keys:?}"
            );
            for start in 0..20u8 {
                assert_eq!(merged.contain_key(&[start]), single(start), "{held:?} {start}");
                for end in start + 1..21 {
                    assert_eq!(
                        merged.contain(&[start], Some(&[end])),
                        (start..end).all(single),
                        "{held:?} {start} {end}"
                    );
                }
            }
        }
    }
}
