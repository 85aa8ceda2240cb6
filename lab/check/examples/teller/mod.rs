//! Simulates a linearizable bank whose transfers time out, and writes its history as Jepsen does.
//! The example `bank` and the tests use it.
//!
//! A client either reads all balances, or transfers money between two accounts. An operation takes
//! three steps: the client invokes it, the bank executes it, and the client gets the reply. Each
//! step of the simulation advances one random client, so the operations overlap.
//!
//! Timeouts are what makes such a history hard to check: a transfer that timed out may take effect
//! at any later time, or never. The history has one event on each line, in EDN:
//!
//! ```text
//! {:process 3, :type :invoke, :f :transfer, :value {:from 0, :to 1, :amount 5}}
//! {:process 3, :type :info, :f :transfer, :value {:from 0, :to 1, :amount 5}}
//! ```
//!
//! The type of a reply is `ok`, `fail` for a refused transfer, or `info` for a timeout.

use std::fmt::Write;

use crate::referees::generate::Random;

/// The balance with which each account starts.
const OPENING_BALANCE: i64 = 100;

/// The largest amount of a transfer. It is small against the opening balance, so that most
/// transfers are covered.
const LARGEST_AMOUNT: usize = 5;

/// The chance that one of the delayed transfers takes effect in a step, in percent. The lower it
/// is, the more operations pass between a timeout and its effect.
const DELAYED_EFFECT_PERCENT: usize = 5;

/// The parameters of a run. Half of the operations are reads.
#[derive(Clone, Copy)]
pub(crate) struct Run {
    pub(crate) operations: usize,
    /// The number of clients, at least 1. Each runs one operation at a time.
    pub(crate) clients: usize,
    /// The number of accounts, at least 2.
    pub(crate) accounts: usize,
    /// The share of all operations that time out. Only transfers do, so 50 means every transfer.
    /// Half of the transfers that time out take effect, possibly much later.
    pub(crate) timeout_percent: usize,
    pub(crate) seed: u64,
}

impl Run {
    /// Simulates the run, and returns its history in EDN.
    pub(crate) fn edn(self) -> String {
        let mut simulation = Simulation {
            run: self,
            random: Random::new(self.seed),
            balances: vec![OPENING_BALANCE; self.accounts],
            delayed: Vec::new(),
            invoked: 0,
            completed: 0,
            history: String::new(),
        };
        let mut clients: Vec<Client> =
            (0..self.clients).map(|process| Client { process, phase: Phase::Idle }).collect();
        while simulation.completed < self.operations {
            simulation.maybe_apply_delayed();
            let chosen = simulation.random.below(self.clients);
            simulation.advance(&mut clients[chosen]);
        }
        simulation.history
    }
}

#[derive(Clone, Copy)]
struct Transfer {
    from: usize,
    to: usize,
    amount: i64,
}

impl Transfer {
    /// Moves the money, unless that would overdraw the account. Returns whether it did.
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

struct Client {
    /// The client's current name in the history. It changes after each timeout.
    process: usize,
    phase: Phase,
}

/// How far a client's operation has come.
enum Phase {
    Idle,
    /// The client has invoked a read, which the bank has not executed yet.
    Reading,
    /// The client has invoked a transfer, which the bank has not executed yet.
    Transferring(Transfer),
    /// The outcome is settled, and the client's next step adds this reply to the history.
    Replying {
        event_type: &'static str,
        function: &'static str,
        value: String,
    },
}

/// The bank, and the history so far.
struct Simulation {
    run: Run,
    random: Random,
    balances: Vec<i64>,
    /// The transfers that have timed out, and are still to take effect.
    delayed: Vec<Transfer>,
    /// The number of operations that have been invoked.
    invoked: usize,
    /// The number of operations that have got a reply, or have timed out.
    completed: usize,
    history: String,
}

impl Simulation {
    /// Sometimes lets a random delayed transfer take effect. The history does not show that.
    fn maybe_apply_delayed(&mut self) {
        if !self.delayed.is_empty() && self.random.percent(DELAYED_EFFECT_PERCENT) {
            let chosen = self.random.below(self.delayed.len());
            let transfer = self.delayed.swap_remove(chosen);
            transfer.apply(&mut self.balances);
        }
    }

    /// Takes a client's operation one step further.
    fn advance(&mut self, client: &mut Client) {
        client.phase = match &client.phase {
            Phase::Idle => self.invoke(client.process),
            Phase::Reading => self.execute_read(),
            Phase::Transferring(transfer) => self.execute_transfer(*transfer),
            Phase::Replying { event_type, function, value } => {
                self.record(client.process, event_type, function, value);
                self.completed += 1;
                // After a timeout the operation stays open for ever, and a process may have only
                // one open operation. So, as in Jepsen, the client continues as a new process.
                if *event_type == "info" {
                    client.process += self.run.clients;
                }
                Phase::Idle
            }
        };
    }

    /// Starts a read or a transfer, unless the run has enough operations.
    fn invoke(&mut self, process: usize) -> Phase {
        if self.invoked == self.run.operations {
            return Phase::Idle;
        }
        self.invoked += 1;
        if self.random.percent(50) {
            self.record(process, "invoke", "read", "nil");
            return Phase::Reading;
        }
        let accounts = self.run.accounts;
        let from = self.random.below(accounts);
        // The receiver is any account except `from`.
        let to = (from + 1 + self.random.below(accounts - 1)) % accounts;
        let amount = 1 + self.random.below(LARGEST_AMOUNT) as i64;
        let transfer = Transfer { from, to, amount };
        self.record(process, "invoke", "transfer", &transfer.edn());
        Phase::Transferring(transfer)
    }

    /// Reads all balances, as a map such as `{0 95, 1 105}`.
    fn execute_read(&self) -> Phase {
        let mut entries = Vec::with_capacity(self.balances.len());
        for (account, balance) in self.balances.iter().enumerate() {
            entries.push(format!("{account} {balance}"));
        }
        let value = format!("{{{}}}", entries.join(", "));
        Phase::Replying { event_type: "ok", function: "read", value }
    }

    fn execute_transfer(&mut self, transfer: Transfer) -> Phase {
        // The percentage is of all operations, and only half of those are transfers.
        let times_out = self.random.percent(2 * self.run.timeout_percent);
        let event_type = if times_out {
            let takes_effect_later = self.random.percent(50);
            if takes_effect_later {
                self.delayed.push(transfer);
            }
            "info"
        } else if transfer.apply(&mut self.balances) {
            "ok"
        } else {
            "fail"
        };
        Phase::Replying { event_type, function: "transfer", value: transfer.edn() }
    }

    /// Appends an event to the history.
    fn record(&mut self, process: usize, event_type: &str, function: &str, value: &str) {
        writeln!(
            self.history,
            "{{:process {process}, :type :{event_type}, :f :{function}, :value {value}}}"
        )
        .expect("writing to a string cannot fail");
    }
}
