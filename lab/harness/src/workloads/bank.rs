//! The bank workload: clients transfer money between accounts, and every read of all accounts must
//! have the same total. In the end, the balances must reflect the acknowledged transfers.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use synod_core::Rng;

use super::ledger::{Audit, Ledger, Origin};
use super::simple::FinalReads;
use super::workload::{Missing, Reply, Request, Workload};

const ACCOUNTS: u64 = 8;
const OPENING_BALANCE: u64 = 10;

/// Transfers are up to half of the opening balance, so that accounts often run empty.
const LARGEST_AMOUNT: u64 = 5;

/// The sum of all balances.
pub(super) const TOTAL: i64 = (ACCOUNTS * OPENING_BALANCE) as i64;

pub(super) struct Bank {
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
        Some(Request::new(
            "open_accounts",
            json!({"accounts": accounts, "balance": OPENING_BALANCE}),
        ))
    }

    fn next(&mut self, _client: usize) -> Request {
        if self.rng.chance(0.5) {
            return Request::query("read", json!({}));
        }
        let from = self.rng.below(ACCOUNTS);
        let to = (from + self.rng.between(1, ACCOUNTS - 1)) % ACCOUNTS;
        let transfer =
            json!({"from": from, "to": to, "amount": self.rng.between(1, LARGEST_AMOUNT)});
        Request::update("transfer", transfer.clone(), transfer)
    }

    fn result(
        &mut self,
        _client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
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

/// The ledger of a bank. Balances do not show which or how many transfers are missing, so an audit
/// counts one.
#[derive(Default)]
pub(super) struct Transfers {
    acknowledged: u64,
    /// The least and the greatest change of each account. They differ by the transfers of unknown
    /// outcome.
    changes: [(i64, i64); ACCOUNTS as usize],
    final_reads: BTreeMap<usize, Value>,
}

impl Transfers {
    /// Describes the first balance that the transfers do not explain.
    fn wrong_balance(&self, balances: &Value) -> Option<String> {
        for (account, (least, greatest)) in self.changes.iter().enumerate() {
            let balance = balances[account.to_string()].as_i64().unwrap_or(0);
            let low = OPENING_BALANCE as i64 + least;
            let high = OPENING_BALANCE as i64 + greatest;
            if !(low..=high).contains(&balance) {
                let expected =
                    if low == high { low.to_string() } else { format!("{low} to {high}") };
                return Some(format!(
                    "account {account} ends with {balance}, but its transfers give {expected}, so a transfer was lost or repeated"
                ));
            }
        }
        None
    }
}

impl Ledger for Transfers {
    fn record(&mut self, request: &Request, result: Option<&Value>, origin: &Origin) {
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
        self.changes[from].0 -= amount;
        self.changes[to].1 += amount;
        if result.is_some() {
            self.changes[from].1 -= amount;
            self.changes[to].0 += amount;
            self.acknowledged += 1;
        }
    }

    fn audit(&self, _nodes: &[String]) -> Audit {
        let mut audit = Audit { acknowledged: self.acknowledged, ..Audit::default() };
        let reads = self.final_reads.iter();
        let wrong: Vec<_> = reads
            .filter_map(|(node, balances)| Some((*node, self.wrong_balance(balances)?)))
            .collect();
        match wrong.first() {
            None if self.final_reads.is_empty() => {}
            None => audit.read_back = self.acknowledged,
            Some((_, sentence)) if wrong.len() == self.final_reads.len() => {
                audit.lost = 1;
                audit.loss = Some(sentence.clone());
            }
            Some((node, _)) => {
                audit.late = 1;
                audit.lagging_node = Some(*node);
            }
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
