//! Simulates a linearizable bank whose transfers time out, and writes its history as Jepsen does.

use std::fmt::Write;

use synod_check::generate::Random;

/// The parameters of a run. Half of the operations are reads; each account starts with 100.
#[derive(Clone, Copy)]
pub(crate) struct Run {
    pub(crate) operations: usize,
    pub(crate) clients: usize,
    pub(crate) accounts: usize,
    /// Of all operations. Only transfers time out; half of those take effect, possibly much later.
    pub(crate) timeout_percent: usize,
    pub(crate) seed: u64,
}

#[derive(Clone, Copy)]
struct Transfer {
    from: usize,
    to: usize,
    amount: i64,
}

enum Client {
    Idle,
    Reading,
    Transferring(Transfer),
    /// The operation is over: the type, function and value of the event that will report it.
    Replying(&'static str, &'static str, String),
}

impl Transfer {
    /// Refuses an overdraft.
    fn apply(self, balances: &mut [i64]) -> bool {
        let is_covered = balances[self.from] >= self.amount;
        if is_covered {
            balances[self.from] -= self.amount;
            balances[self.to] += self.amount;
        }
        is_covered
    }

    fn edn(self) -> String {
        format!("{{:from {}, :to {}, :amount {}}}", self.from, self.to, self.amount)
    }
}

impl Run {
    /// The history in EDN.
    pub(crate) fn edn(self) -> String {
        let mut random = Random::new(self.seed);
        let mut balances = vec![100; self.accounts];
        let mut clients: Vec<(usize, Client)> =
            (0..self.clients).map(|process| (process, Client::Idle)).collect();
        let mut delayed: Vec<Transfer> = Vec::new();
        let (mut out, mut invoked, mut completed) = (String::new(), 0, 0);
        while completed < self.operations {
            if !delayed.is_empty() && random.percent(5) {
                delayed.swap_remove(random.below(delayed.len())).apply(&mut balances);
            }
            let (process, client) = &mut clients[random.below(self.clients)];
            let mut event = |kind: &str, f: &str, value: &str| {
                _ = writeln!(out, "{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}");
            };
            invoked += usize::from(matches!(client, Client::Idle));
            *client = match &*client {
                Client::Idle if invoked > self.operations => Client::Idle,
                Client::Idle if random.percent(50) => {
                    event("invoke", "read", "nil");
                    Client::Reading
                }
                Client::Idle => {
                    let from = random.below(self.accounts);
                    let to = (from + 1 + random.below(self.accounts - 1)) % self.accounts;
                    let transfer = Transfer { from, to, amount: 1 + random.below(5) as i64 };
                    event("invoke", "transfer", &transfer.edn());
                    Client::Transferring(transfer)
                }
                Client::Reading => {
                    let pairs: Vec<String> =
                        (0..).zip(&balances).map(|(n, sum)| format!("{n} {sum}")).collect();
                    Client::Replying("ok", "read", format!("{{{}}}", pairs.join(", ")))
                }
                Client::Transferring(transfer) if random.percent(2 * self.timeout_percent) => {
                    delayed.extend(random.percent(50).then_some(*transfer));
                    Client::Replying("info", "transfer", transfer.edn())
                }
                Client::Transferring(transfer) => {
                    let kind = if transfer.apply(&mut balances) { "ok" } else { "fail" };
                    Client::Replying(kind, "transfer", transfer.edn())
                }
                Client::Replying(kind, f, value) => {
                    event(kind, f, value);
                    completed += 1;
                    // Jepsen replaces a process whose operation timed out.
                    *process += if *kind == "info" { self.clients } else { 0 };
                    Client::Idle
                }
            };
        }
        out
    }
}
