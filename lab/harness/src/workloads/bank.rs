//! The bank workload: clients transfer money between accounts, and every read of all accounts must
//! have the same total.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use synod_core::Rng;

use super::workload::{Missing, Reply, Request, Workload};

const ACCOUNTS: u64 = 8;
const OPENING_BALANCE: u64 = 10;

/// Transfers are up to half of the opening balance, so that accounts often run empty.
const LARGEST_AMOUNT: u64 = 5;

/// The sum of all balances.
pub(super) const TOTAL: i64 = (ACCOUNTS * OPENING_BALANCE) as i64;

pub(super) struct Bank(pub(super) Rng);

impl Workload for Bank {
    fn setup(&self, _nodes: &[String]) -> Option<Request> {
        let accounts: Vec<u64> = (0..ACCOUNTS).collect();
        Some(Request::new(
            "open_accounts",
            json!({"accounts": accounts, "balance": OPENING_BALANCE}),
        ))
    }

    fn next(&mut self, _client: usize) -> Request {
        if self.0.chance(0.5) {
            return Request::query("read", json!({}));
        }
        let from = self.0.below(ACCOUNTS);
        let to = (from + self.0.between(1, ACCOUNTS - 1)) % ACCOUNTS;
        let transfer = json!({"from": from, "to": to, "amount": self.0.between(1, LARGEST_AMOUNT)});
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
}
