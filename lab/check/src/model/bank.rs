//! A bank: transfers between accounts, and reads of all balances. A transfer that would overdraw is
//! refused by some banks and allowed by others; [`Overdraft`] says which.

use super::Model;
use crate::guarantees::balances;
use crate::history::{Call, History, Key, Reply};
use crate::verdict::Evidence;

/// The accounts. Jepsen's bank does not record the initial balances: the first read shows them.
pub struct Bank {
    /// The accounts, ascending.
    pub accounts: Box<[Key]>,
    /// Whether balances may be negative.
    pub overdraft: Overdraft,
}

/// What the accounts hold, in the order of the accounts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Balances {
    /// Not known yet; by how much they have changed.
    Changed(Box<[i64]>),
    /// Known since a read.
    Known(Box<[i64]>),
}

/// Whether an account may be overdrawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overdraft {
    /// It may.
    Allowed,
    /// A transfer that would make it owe does not take effect.
    Refused,
}

impl Model for Bank {
    super::of_calls!(Balances);

    fn initial(&self) -> Balances {
        Balances::Changed(vec![0; self.accounts.len()].into())
    }

    fn step(&self, state: &Balances, call: &Call, reply: Option<&Reply>) -> Option<Balances> {
        match (call, reply) {
            (Call::Read, Some(Reply::Balances(read))) => {
                // An account that the read leaves out is empty: some banks delete such accounts.
                let mut all: Box<[i64]> = vec![0; self.accounts.len()].into();
                for (account, balance) in read {
                    all[self.accounts.binary_search(account).ok()?] = *balance;
                }
                let read = all;
                match state {
                    Balances::Changed(_) => Some(Balances::Known(read)),
                    Balances::Known(known) => (read == *known).then(|| state.clone()),
                }
            }
            (Call::Read, _) => Some(state.clone()),
            (Call::Transfer(transfer), _) => {
                let from = self.accounts.binary_search(&transfer.from).ok()?;
                let to = self.accounts.binary_search(&transfer.to).ok()?;
                let mut after = state.clone();
                let (balances, known) = match &mut after {
                    Balances::Changed(balances) => (balances, false),
                    Balances::Known(balances) => (balances, true),
                };
                balances[from] = balances[from].checked_sub(transfer.amount)?;
                if known && balances[from] < 0 && self.overdraft == Overdraft::Refused {
                    return None;
                }
                balances[to] = balances[to].checked_add(transfer.amount)?;
                Some(after)
            }
            _ => None,
        }
    }

    fn held(state: &Balances) -> usize {
        match state {
            Balances::Changed(balances) | Balances::Known(balances) => size_of_val(&**balances),
        }
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        // The first read makes the balances known, but a read that agrees with the state leaves it:
        // that is what is asked.
        matches!(call, Call::Read)
    }
}

/// The bank of a history: its accounts are those of all reads and transfers.
///
/// Two reads with different totals are a violation by themselves.
pub fn bank_of(history: &History) -> Result<Bank, Evidence> {
    if let Some(evidence) = balances::wrong_total(history) {
        return Err(evidence);
    }
    let mut is_account = vec![false; history.keys.len()];
    let mut add = |account: Key| is_account[account.0 as usize] = true;
    for operation in &history.operations {
        match (&operation.call, operation.reply()) {
            (Call::Transfer(transfer), _) => {
                [transfer.from, transfer.to].into_iter().for_each(&mut add)
            }
            (_, Some(Reply::Balances(balances))) => {
                balances.iter().for_each(|(account, _)| add(*account))
            }
            _ => {}
        }
    }
    let accounts =
        (0..).map(Key).zip(is_account).filter(|(_, is_account)| *is_account).map(|(key, _)| key);
    Ok(Bank { accounts: accounts.collect(), overdraft: Overdraft::Allowed })
}
