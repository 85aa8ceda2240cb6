//! Saves what is readable in a damaged data directory, for a member without a peer that could
//! repair it.
//!
//! The [store's part](synod_kv::salvage) gives the state of the snapshot. The log's readable
//! entries are applied to it, also those after a lost one. Everything that is left out is listed.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::outline::{Entry, Fact, Layout};
use synod_core::{AnyRecord, AnyRepairable, Audience, Index, Machine, Value};
use synod_kv::Store;
use synod_kv::salvage::SalvagedStore;
use synod_kv::values::Files;
use synod_wal::{Disk, Identity, ReadableLog};

/// Reads what is left of the log's snapshot. Adds to `losses` what the snapshot and the log lack.
pub(crate) fn snapshot_state(
    disk: &Arc<dyn Disk>,
    identity: Identity,
    log: &ReadableLog,
    losses: &mut Vec<String>,
) -> io::Result<Store> {
    let scratch = Files::scratch(&std::env::temp_dir());
    let SalvagedStore { store, gaps, has_head } = SalvagedStore::read(disk, log.snapshot, scratch)?;
    if !has_head {
        losses.push("the snapshot's users, roles and leases; authentication may be off".to_owned());
    } else if log.verify_snapshot(disk, identity).is_err() {
        losses.push(
            "the snapshot's checksum: verify users, roles and leases, which have no other"
                .to_owned(),
        );
    }
    for gap in gaps {
        let end = if *gap.end() == i64::MAX {
            "the snapshot's end".to_owned()
        } else {
            gap.end().to_string()
        };
        let start = gap.start();
        losses.push(format!(
            "changes between revision {start} and {end}; their keys are absent or outdated"
        ));
    }
    if log.lost > 0 {
        losses.push(format!("records of the log: {}", log.lost));
    }
    if log.is_end_lost {
        losses.push("the end of the log, with any writes that it held".to_owned());
    }
    Ok(store)
}

/// The readable entries of a log that are not applied yet.
pub(crate) struct Entries {
    entries: BTreeMap<Index, Entry>,
    applied: Index,
    /// The entries up to here are known to be committed.
    committed: Index,
}

impl Entries {
    /// The entries after the snapshot at `snapshot`, among records that may have gaps.
    pub(crate) fn of(
        protocol: &AnyRepairable,
        records: &[AnyRecord],
        snapshot: Index,
        mut committed: Index,
    ) -> Entries {
        let mut entries: BTreeMap<Index, Entry> = BTreeMap::new();
        for record in records {
            match (protocol.fact)(record, &Bytes::new()) {
                Fact::Entry(entry) => {
                    // In a log like Raft's, an entry that is written again truncates all later
                    // entries.
                    if protocol.rules.layout == Layout::Chain {
                        entries.split_off(&entry.at);
                    }
                    entries.insert(entry.at, entry);
                }
                Fact::Decided(at) => committed = committed.max(at),
                Fact::Life(_) | Fact::Promises(_) | Fact::Base(_) => {}
            }
        }
        entries.retain(|at, _| *at > snapshot);
        Entries { entries, applied: snapshot, committed }
    }

    /// Applies the committed entries before the first gap.
    pub(crate) fn apply_committed(&mut self, store: &mut Store, losses: &mut Vec<String>) {
        while self.applied < self.committed
            && let Some(entry) = self.entries.remove(&self.applied.next())
        {
            self.apply(&entry, store, losses);
        }
    }

    /// Applies the remaining entries, even uncommitted ones and those after a gap. Returns whether
    /// there were any.
    pub(crate) fn apply_rest(mut self, store: &mut Store, losses: &mut Vec<String>) -> bool {
        let before = self.applied;
        while let Some((at, entry)) = self.entries.pop_first() {
            if at > self.applied.next() {
                losses.push(format!(
                    "{}, after revision {}; later writes are applied without them, so their \
                     revisions and the outcome of transactions may differ (--decided leaves them \
                     out)",
                    name_entries(self.applied.next(), at.previous()),
                    store.revision()
                ));
            }
            self.apply(&entry, store, losses);
        }
        if self.applied < self.committed {
            let entries = name_entries(self.applied.next(), self.committed);
            losses.push(format!("{entries}, after revision {}", store.revision()));
        }
        self.applied > before
    }

    fn apply(&mut self, entry: &Entry, store: &mut Store, losses: &mut Vec<String>) {
        assert!(self.applied < entry.at, "each entry is applied once, in order");
        self.applied = entry.at;
        let Value::Batch(batch) = &entry.value else { return };
        for command in batch.iter() {
            let reply = store.apply(entry.at, command, Audience::None);
            let why = match &reply {
                reply if Store::is_unreadable(reply) => "it depends on a lost value",
                reply if Store::is_unknown(reply) => "a newer release wrote it",
                _ => continue,
            };
            losses.push(format!(
                "a write in log entry {}, after revision {}: {why}",
                entry.at.0, reply.revision
            ));
        }
    }
}

fn name_entries(Index(first): Index, Index(last): Index) -> String {
    if first == last {
        format!("log entry {first}")
    } else {
        format!("log entries {first} to {last}")
    }
}
