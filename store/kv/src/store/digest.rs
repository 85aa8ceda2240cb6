//! The digest of the replicated state, by which replicas are compared.

use synod_core::Wire;

use super::Store;
use crate::arena::mix;
use crate::op_wire::WireAttributes;
use crate::quota::ledger::Ledger;
use crate::version::Accounts;

impl Store {
    /// A digest of the whole replicated state: equal states have equal digests on every machine.
    /// Cheap enough to compare after every command, except while [`Store::is_deleting`].
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest_with(self.mvcc.accounts(), &self.mvcc.quotas)
    }

    /// The same digest, computed afresh from all versions. Reads everything.
    #[must_use]
    pub fn digest_audited(&self) -> u64 {
        self.digest_with(self.mvcc.audit(), &Ledger::of(self.mvcc.quotas.table(), &self.mvcc.view))
    }

    fn digest_with(&self, accounts: Accounts, quotas: &Ledger) -> u64 {
        let mut sum = mix(self.revision() as u64);
        let mut add = |part: u64| sum = mix(sum ^ part);
        add(self.compacted() as u64);
        add(self.applied.0);
        add(accounts.size);
        add(accounts.digest);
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
