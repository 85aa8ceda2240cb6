//! Refutes the linearizability of a bank by the range of balances that each account can reach.
//!
//! At a read, an account has certainly had the transfers that completed before the read began. It
//! may also have had any transfer that was invoked before the read ended, and did not fail. So each
//! read confines the account's unknown initial balance to an interval. Two disjoint intervals are a
//! violation, however many transfers timed out.
//!
//! For example, a read shows 10, so the initial balance is 10. Then a transfer of 5 into the
//! account times out, and a read shows 20. That needs an initial balance from 15 to 20.
//!
//! The method is our own. It sorts the events, and takes a step for each account at each read. It
//! looks at each account alone, so finding no violation proves nothing.

use hashbrown::HashMap;

use crate::describe::words::quoted;
use crate::evidence::{evidence, who};
use crate::history::{Call, History, Key, Outcome, Reply, Time, Transfer};
use crate::verdict::Evidence;

/// At equal times invocations sort first, because such operations are concurrent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Invocation,
    Completion,
}

/// The sums of some transfers into and out of one account. Amounts have 64 bits, so these sums
/// cannot overflow.
#[derive(Clone, Copy, Default)]
struct Flow {
    incoming: i128,
    outgoing: i128,
}

/// A limit on the initial balance of an account, and the read that sets it. `initial` is the first
/// field, so that `min` and `max` compare bounds by it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Bound {
    initial: i128,
    /// The read's position in the history.
    read: u32,
    /// The balance that the read returned.
    balance: i128,
}

/// The initial balances of an account that fit some reads, with both ends included.
#[derive(Clone, Copy)]
struct Interval {
    low: Bound,
    high: Bound,
}

impl Interval {
    /// The interval before the first read. It overlaps the interval of every read, so the `read`
    /// and `balance` of its ends are placeholders that are never reported.
    const UNBOUNDED: Interval = Interval {
        low: Bound { initial: i128::MIN, read: 0, balance: 0 },
        high: Bound { initial: i128::MAX, read: 0, balance: 0 },
    };

    /// The interval for one read. `certain` has the transfers that the read must include, and
    /// `possible` has those and the ones that it may include.
    fn of_read(read: u32, balance: i128, certain: Flow, possible: Flow) -> Interval {
        // The account gained the most if all possible transfers into it took effect, and only the
        // certain ones out of it. The larger the gain, the lower the initial balance must have
        // been.
        let largest_gain = possible.incoming - certain.outgoing;
        let smallest_gain = certain.incoming - possible.outgoing;
        Interval {
            low: Bound { initial: balance - largest_gain, read, balance },
            high: Bound { initial: balance - smallest_gain, read, balance },
        }
    }

    /// Narrows this interval to its overlap with the interval of a new read. If they have none,
    /// fails with the bound that the new read violates, which names the earlier of the two reads.
    /// For example, 10..=10 and a new 15..=20 fail with the upper bound 10.
    fn intersect(&mut self, other: Interval) -> Result<(), Bound> {
        if other.low.initial > self.high.initial {
            return Err(self.high);
        }
        if other.high.initial < self.low.initial {
            return Err(self.low);
        }
        self.low = self.low.max(other.low);
        self.high = self.high.min(other.high);
        Ok(())
    }
}

/// Two reads whose balances of one account no choice of transfers explains.
pub(super) fn unreachable_balance(history: &History) -> Option<Evidence> {
    let accounts = history.keys.len();
    // By account: the transfers that were invoked so far, and those that have completed.
    let mut invoked = vec![Flow::default(); accounts];
    let mut completed = vec![Flow::default(); accounts];
    // For each read in flight: `completed` at the time of its invocation.
    let mut before_read: HashMap<u32, Vec<Flow>, foldhash::fast::FixedState> = HashMap::default();
    // By account: the initial balances that fit all reads so far.
    let mut intervals = vec![Interval::UNBOUNDED; accounts];

    for (_, event, position) in events(history) {
        let operation = &history.operations[position as usize];
        if let Call::Transfer(transfer) = &operation.call {
            match event {
                Event::Invocation => add_transfer(&mut invoked, transfer),
                Event::Completion => add_transfer(&mut completed, transfer),
            }
        }
        // Only a read that was answered says anything about the balances.
        let Some(Reply::Balances(read)) = operation.reply() else { continue };
        let Some(certain) = before_read.remove(&position) else {
            // This is the read's first event, its invocation.
            before_read.insert(position, completed.clone());
            continue;
        };
        // An account that the read leaves out has the balance 0.
        let mut balances = vec![0; accounts];
        for &(account, balance) in read {
            balances[account.0 as usize] = i128::from(balance);
        }
        // This is the read's completion. `certain` has the transfers that completed before the read
        // began, and `invoked` now has all transfers that the read may include.
        for (account, &balance) in balances.iter().enumerate() {
            let fitting = Interval::of_read(position, balance, certain[account], invoked[account]);
            if let Err(earlier) = intervals[account].intersect(fitting) {
                return Some(violation(history, Key(account as u32), position, balance, earlier));
            }
        }
    }
    None
}

/// The events of the operations that may have taken effect, with their positions, sorted by time. A
/// transfer that timed out has only an invocation, so it stays possible and never becomes certain.
fn events(history: &History) -> Vec<(Time, Event, u32)> {
    let mut events = Vec::new();
    for (position, operation) in (0u32..).zip(&history.operations) {
        if operation.outcome != Outcome::Failed {
            events.push((operation.invoked, Event::Invocation, position));
        }
        if operation.is_ok() {
            events.push((operation.completed, Event::Completion, position));
        }
    }
    events.sort_unstable();
    events
}

fn add_transfer(flows: &mut [Flow], transfer: &Transfer) {
    // The bounds assume that sums only grow, so a negative amount flows in the other direction.
    let &Transfer { from, to, amount } = transfer;
    let (payer, payee) = if amount < 0 { (to, from) } else { (from, to) };
    let amount = i128::from(amount).abs();
    flows[payee.0 as usize].incoming += amount;
    flows[payer.0 as usize].outgoing += amount;
}

fn violation(history: &History, account: Key, read: u32, balance: i128, other: Bound) -> Evidence {
    let reason = format!(
        "{} read {balance} in account {}, and {} read {}; no choice of the concurrent and \
         timed-out transfers explains both",
        who(history, read),
        quoted(history.key(account)),
        who(history, other.read),
        other.balance
    );
    evidence([other.read, read], reason)
}
