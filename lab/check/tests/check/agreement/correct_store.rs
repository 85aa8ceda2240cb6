//! No history of a correct etcd store is reported as a violation.
//!
//! Brute force cannot show this, because it shares the checker's model of etcd, and knows neither
//! expiries nor reads of the past. Here a [`Store`] of its own answers the requests. The histories
//! have leases that expire, keys from before the history, and deletions without a count.
//!
//! etcd has one *revision*, a counter that every change increases and every reply contains. A key
//! may be attached to a *lease*, and is deleted when that lease is revoked or expires. No reply
//! reports an expiry. The lease ID 0 stands for no lease.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use synod_check::budget::Budget;
use synod_check::formats::{self, Options};
use synod_check::linearizable::revisions::{self, Binds};
use synod_check::verdict::Verdict;

use super::dice::Dice;
use super::random::{Ending, Times};
use super::referee::{ROUNDS, is_complete_and_in_time, positions};

/// The number of operations in a history.
const OPERATIONS: u64 = 14;

/// The revision at which a store with old keys starts. No new store can reach it in one history.
const OLD_REVISION: i64 = 100;

/// The ID of a lease from before the history. It may be revoked, but never expires: the checker
/// assumes that the lease of an old key does not expire until a read has shown that lease, and the
/// reads here show none.
const OLD_LEASE: i64 = 99;

/// The value and the lease of each key.
type Contents = BTreeMap<&'static str, (u64, i64)>;

#[derive(Clone)]
struct Store {
    contents: Contents,
    revision: i64,
    /// The contents at each revision since the history began.
    past: BTreeMap<i64, Contents>,
    leases: BTreeSet<i64>,
}

impl Store {
    /// A new store or, in half of the cases, one that was in use before the history began.
    fn new(dice: &mut Dice) -> Store {
        let mut store = Store {
            contents: Contents::new(),
            revision: 0,
            past: BTreeMap::new(),
            leases: BTreeSet::new(),
        };
        if dice.one_in(2) {
            store.revision = OLD_REVISION;
            store.leases.insert(OLD_LEASE);
            // No request names the key "bb", so the checker cannot know of it. Yet the deletion of
            // a range or the revocation of its lease removes it, and creates a revision. The old
            // value `OPERATIONS` differs from all values that the history writes.
            for key in ["a", "b", "bb"] {
                if dice.one_in(2) {
                    store.contents.insert(key, (OPERATIONS, dice.choose(&[0, OLD_LEASE])));
                }
            }
        }
        store.create_revision();
        store
    }

    fn create_revision(&mut self) {
        self.revision += 1;
        self.past.insert(self.revision, self.contents.clone());
    }

    /// Removes the keys that match by their name and lease, and returns their number. As in etcd,
    /// removing nothing creates no revision.
    fn remove(&mut self, matches: impl Fn(&str, i64) -> bool) -> usize {
        let before = self.contents.len();
        self.contents.retain(|key, (_, lease)| !matches(key, *lease));
        let removed = before - self.contents.len();
        if removed > 0 {
            self.create_revision();
        }
        removed
    }

    fn end_lease(&mut self, id: i64) {
        self.leases.remove(&id);
        self.remove(|_, lease| lease == id);
    }

    /// Draws and applies a request that the store accepts. Returns it with the body of its reply.
    /// `id` is unique, and serves as a value or as the ID of a new lease.
    fn serve_random(&mut self, dice: &mut Dice, id: u64) -> (Json, Json) {
        let key = dice.choose(&["a", "b", "c"]);
        let leases: Vec<i64> = self.leases.iter().copied().chain([0]).collect();
        let lease = dice.choose(&leases);
        match dice.below(9) {
            0 => {
                // Add 1, because the ID 0 stands for no lease.
                let lease = id as i64 + 1;
                self.leases.insert(lease);
                (json!({"lease_grant": {"id": lease}}), json!({}))
            }
            1 if lease != 0 => {
                self.end_lease(lease);
                (json!({"lease_revoke": {"id": lease}}), json!({}))
            }
            2 => {
                let deleted = self.remove(|name, _| name == key);
                (json!({"delete": {"key": key}}), deletion_reply(dice, deleted))
            }
            3 => {
                let deleted = self.remove(|name, _| name >= key);
                (json!({"delete": {"key": key, "end": "z"}}), deletion_reply(dice, deleted))
            }
            4 => (json!({"range": {"key": key}}), read_reply(&self.contents, key)),
            5 => {
                let revisions: Vec<i64> = self.past.keys().copied().collect();
                let revision = dice.choose(&revisions);
                let request = json!({"range": {"key": key, "revision": revision}});
                (request, read_reply(&self.past[&revision], key))
            }
            _ => {
                self.contents.insert(key, (id, lease));
                self.create_revision();
                (json!({"put": {"key": key, "value": id.to_string(), "lease": lease}}), json!({}))
            }
        }
    }
}

/// Half of the replies have no count, and so do not show whether the deletion created a revision.
fn deletion_reply(dice: &mut Dice, deleted: usize) -> Json {
    if dice.one_in(2) { json!({"deleted": deleted}) } else { json!({}) }
}

fn read_reply(contents: &Contents, key: &str) -> Json {
    match contents.get(key) {
        Some((value, _)) => json!({"pairs": [{"key": key, "value": value.to_string()}]}),
        None => json!({"pairs": []}),
    }
}

/// A linearizable history, in JSON lines.
fn generate(dice: &mut Dice) -> String {
    // Each operation takes effect at a moment between its invocation and its completion, and the
    // store serves them in that order. `|_| 0` adds no pause between those of a process.
    let mut times = Times::new(dice);
    let mut drawn = Vec::new();
    for id in 0..OPERATIONS {
        let (process, [invoked, moment, completed]) = times.next(dice, |_| 0);
        drawn.push((moment, process, invoked, completed, id));
    }
    drawn.sort_unstable();
    let mut store = Store::new(dice);
    let mut text = String::new();
    for (_, process, invoked, completed, id) in drawn {
        // Now and then the oldest granted lease expires, which the history does not record.
        if let Some(&lease) = store.leases.first()
            && lease != OLD_LEASE
            && dice.one_in(6)
        {
            store.end_lease(lease);
        }
        // One operation in five gets no reply, and may or may not take effect.
        let ending = Ending::draw(dice, 5);
        let mut after = store.clone();
        let (request, mut reply) = after.serve_random(dice, id);
        if ending.has_effect {
            store = after;
        }
        let mut line = json!({"process": process, "start": invoked, "request": request});
        if !ending.is_unknown {
            reply["revision"] = json!(store.revision);
            line["reply"] = reply;
            line["end"] = json!(completed);
        }
        text += &format!("{line}\n");
    }
    text
}

/// The check by revisions accepts every history of a correct store. It does so both if the order
/// must respect real time, and if it must respect only the order within each process (its session).
#[test]
fn a_correct_store_holds() {
    for seed in 1..=ROUNDS {
        let text = generate(&mut Dice::seeded(seed));
        let history =
            formats::read_all(text.as_bytes(), "random", &Options::default()).unwrap().remove(0);
        for binds in [Binds::RealTime, Binds::Session] {
            let verdict =
                revisions::check(&history, &positions(&history), binds, &Budget::default());
            let Some(Verdict::Holds(witness)) = &verdict else {
                panic!("seed {seed}, {binds:?}: {verdict:?}\n{text}");
            };
            if binds == Binds::RealTime {
                assert!(is_complete_and_in_time(&history, &witness.order), "seed {seed}:\n{text}");
            }
        }
    }
}
