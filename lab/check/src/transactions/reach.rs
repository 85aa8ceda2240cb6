//! Refutes the linearizability of a bank by the range that each account can reach, in one pass.
//!
//! At a read, an account has certainly had the transfers that completed before it, and possibly the
//! concurrent and timed-out ones. So each read confines the account's initial balance to an
//! interval. Two disjoint intervals are a violation, however many transfers timed out.

use hashbrown::HashMap;

use crate::evidence::{evidence, who};
use crate::explain::words::quoted;
use crate::history::{Call, History, Key, Outcome, Reply, Time};
use crate::verdict::Evidence;

/// For each account: the sum of the transfers into it, and of those out of it.
type Flows = Vec<[i128; 2]>;

/// Two reads whose balances of one account no choice of transfers explains.
pub(super) fn unreachable_balance(history: &History) -> Option<Evidence> {
    // Invocations come first at equal times, because such operations are concurrent.
    let mut events: Vec<(Time, bool, u32)> = Vec::new();
    for (i, operation) in (0u32..).zip(&history.operations) {
        events.extend((operation.outcome != Outcome::Failed).then_some((
            operation.invoked,
            false,
            i,
        )));
        events.extend(operation.is_ok().then_some((operation.completed, true, i)));
    }
    events.sort_unstable();
    let accounts = history.keys.len();
    let (mut invoked, mut completed): (Flows, Flows) =
        (vec![[0; 2]; accounts], vec![[0; 2]; accounts]);
    let mut before_read: HashMap<u32, Flows, foldhash::fast::FixedState> = HashMap::default();
    // For each account: the tightest bounds on its initial balance, each with its read and the
    // balance in it.
    let mut bounds = vec![[(i128::MIN, 0, 0), (i128::MAX, 0, 0)]; accounts];
    for (_, is_completion, i) in events {
        let operation = &history.operations[i as usize];
        if let Call::Transfer(transfer) = &operation.call {
            let flows = if is_completion { &mut completed } else { &mut invoked };
            let (from, to) = if transfer.amount < 0 {
                (transfer.to, transfer.from)
            } else {
                (transfer.from, transfer.to)
            };
            flows[to.0 as usize][0] += i128::from(transfer.amount).abs();
            flows[from.0 as usize][1] += i128::from(transfer.amount).abs();
        }
        let Some(Reply::Balances(read)) = operation.reply() else { continue };
        let Some(certain) = before_read.remove(&i) else {
            before_read.insert(i, completed.clone());
            continue;
        };
        let mut balances = vec![0; accounts];
        read.iter()
            .for_each(|(account, balance)| balances[account.0 as usize] = i128::from(*balance));
        for (account, [low, high]) in bounds.iter_mut().enumerate() {
            let (balance, certain, possible) =
                (balances[account], certain[account], invoked[account]);
            let (least, most) =
                (balance - possible[0] + certain[1], balance - certain[0] + possible[1]);
            if let Some(&(_, other, other_balance)) =
                (least > high.0).then_some(&*high).or((most < low.0).then_some(&*low))
            {
                let reason = format!(
                    "{} read {balance} in account {}, and {} read {other_balance}; no choice of the concurrent \
                     and timed-out transfers explains both",
                    who(history, i),
                    quoted(history.key(Key(account as u32))),
                    who(history, other)
                );
                return Some(evidence([other, i], reason));
            }
            *low = (*low).max((least, i, balance));
            *high = (*high).min((most, i, balance));
        }
    }
    None
}
