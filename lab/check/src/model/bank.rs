//! The model of a bank: transfers between accounts, and reads of all balances.
//!
//! Jepsen's bank workload does not record the initial balances. So the model accepts whatever the
//! first read shows, and checks all later reads against that and the transfers since. A transfer
//! that would overdraw is refused by some banks and allowed by others; [`Overdraft`] says which.

use super::Model;
use crate::guarantees::balances;
use crate::history::{Call, History, Key, Reply, Transfer};
use crate::verdict::Evidence;

/// A bank with a fixed set of accounts, whose balances are unknown until the first read.
pub(crate) struct Bank {
    /// The accounts, ascending for a binary search. An operation on any other account is
    /// impossible.
    pub(crate) accounts: Box<[Key]>,
    /// Whether balances may be negative.
    pub(crate) overdraft: Overdraft,
}

/// The state of a bank: a number for each account, in the order of [`Bank::accounts`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Balances {
    /// Before the first read: by how much each balance has changed.
    Changed(Box<[i64]>),
    /// From the first read on: the balances.
    Known(Box<[i64]>),
}

/// Whether an account may be overdrawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overdraft {
    /// A balance may become negative.
    Allowed,
    /// A transfer that would make a balance negative does not take effect.
    Refused,
}

impl Bank {
    /// The state after a read that returned `reply`; `None` if the bank cannot have returned it.
    fn read(&self, state: &Balances, reply: &[(Key, i64)]) -> Option<Balances> {
        // An account that the read leaves out is empty: some banks delete such accounts.
        let mut balances: Box<[i64]> = vec![0; self.accounts.len()].into();
        for (account, balance) in reply {
            let index = self.accounts.binary_search(account).ok()?;
            balances[index] = *balance;
        }
        // The first read defines the balances, whatever changed before it. Each later read must
        // return exactly the known ones.
        match state {
            Balances::Known(known) if *known != balances => None,
            _ => Some(Balances::Known(balances)),
        }
    }

    /// The state after a transfer took effect; `None` if it cannot take effect in `state`.
    fn transfer(&self, state: &Balances, transfer: &Transfer) -> Option<Balances> {
        let from = self.accounts.binary_search(&transfer.from).ok()?;
        let to = self.accounts.binary_search(&transfer.to).ok()?;
        let mut after = state.clone();
        let (Balances::Changed(balances) | Balances::Known(balances)) = &mut after;
        // A transfer that would overflow either balance counts as impossible.
        balances[from] = balances[from].checked_sub(transfer.amount)?;
        // Before the first read, the numbers are changes and not balances. A negative one then does
        // not prove an overdraft, because the account may have started with enough money.
        let is_overdrawn = matches!(state, Balances::Known(_)) && balances[from] < 0;
        if is_overdrawn && self.overdraft == Overdraft::Refused {
            return None;
        }
        balances[to] = balances[to].checked_add(transfer.amount)?;
        Some(after)
    }
}

impl Model for Bank {
    type Call = Call;
    type Reply = Reply;
    type State = Balances;

    fn initial(&self) -> Balances {
        Balances::Changed(vec![0; self.accounts.len()].into())
    }

    fn step(&self, state: &Balances, call: &Call, reply: Option<&Reply>) -> Option<Balances> {
        match (call, reply) {
            (Call::Read, Some(Reply::Balances(balances))) => self.read(state, balances),
            // A read without recorded balances agrees with every state.
            (Call::Read, _) => Some(state.clone()),
            // The reply to a transfer has nothing to check. A failed transfer never reaches the
            // model, and the search for an order also tries to leave out one of unknown outcome.
            (Call::Transfer(transfer), _) => self.transfer(state, transfer),
            _ => None,
        }
    }

    fn held(state: &Balances) -> usize {
        match state {
            Balances::Changed(balances) | Balances::Known(balances) => size_of_val(&**balances),
        }
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        // The search places a call that only reads as soon as its reply fits, and tries no other
        // position. That would be wrong for the first read, which changes the state by making the
        // balances known. But the search takes this shortcut only if the step leaves the state as
        // it is, so all reads can be listed here.
        matches!(call, Call::Read)
    }
}

/// The bank of a history: its accounts are those of all reads and transfers.
///
/// Fails if the reads disagree on the total. A transfer never changes the total, so that is a
/// violation in any order of the operations, and no search is needed.
pub(crate) fn bank_of(history: &History) -> Result<Bank, Evidence> {
    if let Some(evidence) = balances::wrong_total(history) {
        return Err(evidence);
    }
    let mut is_account = vec![false; history.keys.len()];
    for operation in &history.operations {
        if let Call::Transfer(transfer) = &operation.call {
            is_account[transfer.from.0 as usize] = true;
            is_account[transfer.to.0 as usize] = true;
        } else if let Some(Reply::Balances(balances)) = operation.reply() {
            for (account, _) in balances {
                is_account[account.0 as usize] = true;
            }
        }
    }
    let keys = (0..history.keys.len() as u32).map(Key);
    let accounts = keys.filter(|key| is_account[key.0 as usize]).collect();
    // The history does not say whether its bank refuses overdrafts. Allowing them is the cautious
    // choice: it cannot make a correct history look wrong.
    Ok(Bank { accounts, overdraft: Overdraft::Allowed })
}
