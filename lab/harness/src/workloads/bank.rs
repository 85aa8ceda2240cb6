//! The bank workload: clients transfer money between accounts, and every read of all accounts must
//! have the same total and no negative balance.
//!
//! Losing a whole transfer keeps the total. So the ledger, [`Transfers`], records the transfers,
//! and its audit compares them with the final reads. A transfer of unknown outcome may or may not
//! have happened, so each account has a range of possible balances. For example, an account that
//! opens with 10, certainly gets 3 and perhaps pays 5 must end between 8 and 13.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use synod_core::Rng;

use super::ledger::{Audit, Ledger, Origin};
use super::simple::FinalReads;
use super::workload::{Missing, Reply, Request, Workload};

/// There are few accounts, so that concurrent transfers often conflict.
const ACCOUNTS: u64 = 8;
const OPENING_BALANCE: u64 = 10;

/// Transfers are up to half of the opening balance, so that accounts often run empty. That tests
/// whether a node refuses a transfer that would overdraw an account.
const LARGEST_AMOUNT: u64 = 5;

/// The sum of all balances. The history lacks the opening balances, so the checker is given this.
pub(super) const TOTAL: i64 = (ACCOUNTS * OPENING_BALANCE) as i64;

pub(super) struct Bank {
    /// Which clients have made their final read.
    finals: FinalReads,
    rng: Rng,
}

impl Bank {
    pub(super) fn new(rng: Rng) -> Bank {
        Bank { finals: FinalReads::default(), rng }
    }
}

impl Workload for Bank {
    fn setup(&self, _nodes: &[String]) -> Option<Request> {
        let accounts: Vec<u64> = (0..ACCOUNTS).collect();
        let body = json!({"accounts": accounts, "balance": OPENING_BALANCE});
        Some(Request::new("open_accounts", body))
    }

    fn next(&mut self, _client: usize) -> Request {
        if self.rng.chance(0.5) {
            return Request::read_all();
        }
        let from = self.rng.below(ACCOUNTS);
        // Adding 1 to `ACCOUNTS - 1`, and wrapping around, gives any account but `from`.
        let to = (from + self.rng.between(1, ACCOUNTS - 1)) % ACCOUNTS;
        let amount = self.rng.between(1, LARGEST_AMOUNT);
        let transfer = json!({"from": from, "to": to, "amount": amount});
        Request::update("transfer", transfer.clone(), transfer)
    }

    fn result(
        &mut self,
        _client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        // The reply to a transfer has no data, so the history repeats the request's argument.
        if request.is_update {
            return Ok(request.value.clone());
        }
        let balances = reply.body.get::<BTreeMap<String, i64>>("value");
        Ok(json!(balances.ok_or("an object with an integer for each account in \"value\"")?))
    }

    fn final_read(&mut self, client: usize) -> Option<Request> {
        self.finals.next(client)
    }

    fn repeat_final_reads(&mut self) {
        self.finals = FinalReads::default();
    }
}

/// The bounds on how much the transfers have changed one account's balance. They differ by the
/// transfers of unknown outcome.
#[derive(Clone, Copy, Default)]
struct ChangeBounds {
    least: i64,
    greatest: i64,
}

/// The ledger of a bank. A transfer counts as lost if the final reads of all nodes have wrong
/// balances, and as late if only some have. Balances do not show which or how many transfers are
/// missing, so an audit counts at most one as lost or late, and then none as *read back*, that is,
/// confirmed.
///
/// All nodes may also merely lag. The run therefore repeats its final reads for a while as long as
/// the audit finds a lost or late transfer, and only the last audit counts.
#[derive(Default)]
pub(super) struct Transfers {
    acknowledged: u64,
    changes: [ChangeBounds; ACCOUNTS as usize],
    /// The balances in each node's last final read.
    final_reads: BTreeMap<usize, Value>,
}

impl Transfers {
    /// Describes the first balance that the transfers do not explain.
    fn wrong_balance(&self, balances: &Value) -> Option<String> {
        for (account, change) in self.changes.iter().enumerate() {
            // An account that the read does not list counts as empty, as it does in the read's
            // total.
            let balance = balances[account.to_string()].as_i64().unwrap_or(0);
            let low = OPENING_BALANCE as i64 + change.least;
            let high = OPENING_BALANCE as i64 + change.greatest;
            if (low..=high).contains(&balance) {
                continue;
            }
            let expected = if low == high { low.to_string() } else { format!("{low} to {high}") };
            return Some(format!(
                "account {account} ends with {balance}, but its transfers give {expected}, so a transfer was lost or repeated"
            ));
        }
        None
    }
}

impl Ledger for Transfers {
    fn record(&mut self, request: &Request, result: Option<&Value>, origin: &Origin) {
        // `result` is `None` if the outcome is unknown, and such a read shows no balances. Requests
        // that certainly failed are not passed.
        if request.is_final
            && let Some(balances) = result
        {
            self.final_reads.insert(origin.node, balances.clone());
        }
        if !request.is_update {
            return;
        }
        let field = |name: &str| request.value[name].as_i64().expect("a transfer has this field");
        let from = field("from") as usize;
        let to = field("to") as usize;
        let amount = field("amount");
        // The transfer may have happened: `from` may have less, and `to` may have more.
        self.changes[from].least -= amount;
        self.changes[to].greatest += amount;
        // If it has certainly happened, the other bounds move too, so the ranges keep their widths.
        if result.is_some() {
            self.changes[from].greatest -= amount;
            self.changes[to].least += amount;
            self.acknowledged += 1;
        }
    }

    fn audit(&self, _nodes: &[String]) -> Audit {
        let mut audit = Audit { acknowledged: self.acknowledged, ..Audit::default() };
        // Without a final read nothing was compared, so no transfer may count as read back.
        if self.final_reads.is_empty() {
            return audit;
        }
        let mut wrong_reads = Vec::new();
        for (&node, balances) in &self.final_reads {
            if let Some(description) = self.wrong_balance(balances) {
                wrong_reads.push((node, description));
            }
        }
        let Some((node, description)) = wrong_reads.first() else {
            audit.read_back = self.acknowledged;
            return audit;
        };
        // While one node has the right balances, the others may only lag behind it.
        if wrong_reads.len() < self.final_reads.len() {
            audit.late = 1;
            audit.is_unsettled = true;
            audit.lagging_node = Some(*node);
        } else {
            audit.lost = 1;
            audit.loss = Some(description.clone());
        }
        audit
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Final balances without a transfer are a loss only if that transfer was acknowledged.
    #[test]
    fn a_lost_transfer_is_found() {
        let transfer = json!({"from": 0, "to": 1, "amount": 3});
        let opening: Value =
            (0..ACCOUNTS).map(|account| (account.to_string(), OPENING_BALANCE)).collect();
        let origin = Origin { node: 0, client: 0, time: Duration::ZERO..Duration::ZERO };
        for (result, lost) in [(Some(&transfer), 1), (None, 0)] {
            let mut ledger = Transfers::default();
            ledger.record(
                &Request::update("transfer", json!({}), transfer.clone()),
                result,
                &origin,
            );
            ledger.record(&FinalReads::default().next(0).unwrap(), Some(&opening), &origin);
            assert_eq!(ledger.audit(&[]).lost, lost);
        }
    }
}
