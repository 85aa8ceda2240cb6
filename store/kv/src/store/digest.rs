//! The digest of the replicated state, by which replicas are compared.

use synod_core::Wire;

use super::Store;
use crate::arena::mix;
use crate::op_wire::WireAttributes;
use crate::quota::ledger::Ledger;
use crate::version::Totals;

impl Store {
    /// A digest of the replicated state, except the lineage and the marks of a convergent store:
    /// equal states have equal digests on every machine. Cheap enough to compare after every
    /// command, except while [`Store::is_deleting`].
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest_with(self.mvcc.totals(), &self.mvcc.quotas)
    }

    /// Recomputes [`Store::digest`] from all versions, to check the running sums. Reads everything.
    #[must_use]
    pub fn digest_audited(&self) -> u64 {
        self.digest_with(self.mvcc.audit(), &Ledger::of(self.mvcc.quotas.table(), &self.mvcc.view))
    }

    fn digest_with(&self, totals: Totals, quotas: &Ledger) -> u64 {
        let mut sum = mix(self.revision() as u64);
        let mut add = |part: u64| sum = mix(sum ^ part);
        add(self.compacted() as u64);
        add(self.applied.0);
        add(totals.size);
        add(totals.digest);
        add(self.leases.digest());
        add(self.leases.len() as u64);
        add(self.quota);
        for alarm in &self.alarms {
            add(alarm.member);
            add(alarm.kind as u64);
        }
        for (node, attributes) in self.members() {
            add(*node);
            add(crc32c::crc32c(&WireAttributes(attributes.clone()).to_bytes()).into());
        }
        // A feature that was never used does not affect the digest.
        if !self.clients.is_empty() {
            add(self.clients.digest());
        }
        if !self.directory.auth.is_unused() {
            add(self.directory.auth.digest);
        }
        if quotas.is_used() {
            add(quotas.digest());
        }
        sum
    }
}
