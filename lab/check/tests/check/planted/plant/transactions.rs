//! Transactions on five registers or lists, and their anomalies.
//!
//! A transaction is written as a *script* over the keys x, y, z, u and v. `rx` reads x, `wx` writes
//! it, and `ux` updates it: it reads x first, unless the workload's writes are blind. Transactions
//! that start before any of them commits see the same state, so `ry ux` and `rx uy` make a write
//! skew.

use synod_check::explain::Anomaly;
use synod_check::history::{Access, AccessKind, Call, Key, ModelKind, Outcome, Reply, Value};

use super::{End, Plant, Timeline};

const KEYS: usize = 5;

/// The positions of the keys x and y in a [`State`].
const X: usize = 0;
const Y: usize = 1;

/// All values that were written to each key, in order.
type State = [Vec<Value>; KEYS];

struct Database<'a> {
    timeline: &'a mut Timeline,
    keys: [Key; KEYS],
    state: State,
    /// Whether the keys hold lists and not registers.
    lists: bool,
    /// Whether transactions write without reading the key first.
    blind: bool,
}

/// A transaction in progress: its accesses, and its snapshot with its own writes.
struct Transaction {
    accesses: Vec<Access>,
    view: State,
}

/// Records a workload, with the anomaly number `turn` in its middle if there is one. The numbers
/// wrap around.
pub(super) fn plant(timeline: &mut Timeline, turn: Option<usize>) -> Option<Plant> {
    let lists = timeline.setting.model == ModelKind::ListAppend;
    let blind = timeline.random.percent(50);
    let keys = std::array::from_fn(|number| timeline.key(number));
    let mut database = Database { timeline, keys, state: State::default(), lists, blind };
    if database.timeline.setting.preloaded {
        // Load all keys in one transaction, or each in its own.
        let per_transaction = if database.timeline.random.percent(70) { KEYS } else { 1 };
        for rows in ["wx", "wy", "wz", "wu", "wv"].chunks(per_transaction) {
            let load = database.start(&rows.join(" "));
            database.commit_alone(load);
        }
    }
    // Half of the anomalies come right after the load, without correct transactions before them.
    if turn.is_none() || database.timeline.random.percent(50) {
        database.run();
    }
    let plant = turn.map(|turn| database.anomaly(turn));
    database.timeline.barrier();
    database.run();
    plant
}

impl Database<'_> {
    /// Records a random number of operations of the correct store.
    fn run(&mut self) {
        for _ in 0..self.timeline.length() {
            let mut script = Vec::new();
            for _ in 0..1 + self.timeline.random.below(3) {
                let kind = ["r", "u"][self.timeline.random.below(2)];
                let key = ["x", "y", "z", "u", "v"][self.timeline.random.below(KEYS)];
                script.push(format!("{kind}{key}"));
            }
            let transaction = self.start(&script.join(" "));
            let end = self.timeline.end();
            let (call, outcome) = self.finish(transaction, end);
            self.timeline.next(self.keys[0], call, outcome);
        }
    }

    /// Runs a script on the current state, without committing it.
    fn start(&mut self, script: &str) -> Transaction {
        let mut transaction = Transaction { accesses: Vec::new(), view: self.state.clone() };
        self.proceed(&mut transaction, script);
        transaction
    }

    /// Runs a further script on a transaction's own view.
    fn proceed(&mut self, transaction: &mut Transaction, script: &str) {
        for (kind, name) in script.split(' ').map(|access| access.split_at(1)) {
            let at = "xyzuv".find(name).expect("a key");
            let key = self.keys[at];
            let versions = &mut transaction.view[at];
            if kind == "r" || (kind == "u" && !self.blind) {
                let kind = match self.lists {
                    true => AccessKind::ReadList(Some(versions[..].into())),
                    false => AccessKind::Read(Some(versions.last().copied().unwrap_or(Value::NIL))),
                };
                transaction.accesses.push(Access { key, kind });
            }
            if kind != "r" {
                let value = self.timeline.fresh();
                versions.push(value);
                let kind =
                    if self.lists { AccessKind::Append(value) } else { AccessKind::Write(value) };
                transaction.accesses.push(Access { key, kind });
            }
        }
    }

    /// Applies the writes if the transaction takes effect. Returns its call, in which reads have no
    /// results, and its outcome.
    fn finish(&mut self, transaction: Transaction, end: End) -> (Call, Outcome) {
        let mut asked = transaction.accesses.clone();
        for Access { key, kind } in &mut asked {
            match kind {
                AccessKind::Read(result) => *result = None,
                AccessKind::ReadList(result) => *result = None,
                AccessKind::Write(value) | AccessKind::Append(value) => {
                    if end.has_effect() {
                        self.state[key.0 as usize].push(*value);
                    }
                }
            }
        }
        (Call::Txn(asked.into()), end.outcome(Reply::Txn(transaction.accesses.into())))
    }

    /// Commits a transaction that overlaps no other answered one, and returns its ID.
    fn commit_alone(&mut self, transaction: Transaction) -> u64 {
        self.timeline.barrier();
        let id = self.end_together(transaction, End::Acknowledged);
        self.timeline.barrier();
        id
    }

    /// Ends a transaction that is concurrent with all others since the last barrier.
    fn end_together(&mut self, transaction: Transaction, end: End) -> u64 {
        let (call, outcome) = self.finish(transaction, end);
        // All these intervals contain the time 20.
        let from = self.timeline.random.below(20) as i64;
        let to = 20 + self.timeline.random.below(20) as i64;
        self.timeline.during((from, to), self.keys[0], call, outcome)
    }

    /// Commits concurrent transactions, and returns the ID of the last.
    fn commit_together<const N: usize>(&mut self, transactions: [Transaction; N]) -> u64 {
        transactions.map(|transaction| self.end_together(transaction, End::Acknowledged))[N - 1]
    }

    /// Ends a transaction whose write will be read. That read proves that it committed, so the
    /// anomaly remains even if the writer times out.
    fn end_writer(&mut self, writer: Transaction) {
        let timed_out = self.timeline.setting.timeouts && self.timeline.random.percent(50);
        let end = if timed_out { End::TimedOutWithEffect } else { End::Acknowledged };
        self.end_together(writer, end);
    }

    /// Starts a transaction that sees the key `at` as it is in another transaction's `view`.
    fn reader(&mut self, view: &State, at: usize, script: &str) -> Transaction {
        let mut reader = Transaction { accesses: Vec::new(), view: self.state.clone() };
        reader.view[at].clone_from(&view[at]);
        self.proceed(&mut reader, script);
        reader
    }

    /// Plants the anomaly number `turn`, and returns its name and the ID of its culprit.
    fn anomaly(&mut self, turn: usize) -> Plant {
        // A write of unknown outcome that nothing has read could take effect late, and so make the
        // anomaly legal. A read of the keys that the anomalies use proves that their current values
        // were written before.
        if self.timeline.setting.timeouts {
            let read = self.start("rx ry rz");
            self.commit_alone(read);
        }
        self.timeline.barrier();
        // The last three anomalies need lists.
        let kinds = if self.lists { 16 } else { 13 };
        let (anomaly, culprit) = match turn % kinds {
            turn @ 0..7 => self.cycle(turn),
            turn @ 7..13 => self.bad_read(turn - 7),
            turn => self.bad_list(turn - 13),
        };
        (anomaly.name(), culprit)
    }

    /// Plants one of seven cycles of dependencies. Returns it with the ID of its culprit.
    fn cycle(&mut self, turn: usize) -> (Anomaly, u64) {
        match turn {
            0 => {
                let both = [self.start("ry ux"), self.start("rx uy")];
                (Anomaly::WriteSkew, self.commit_together(both))
            }
            1 => {
                let both = [self.start("rx wx"), self.start("rx ry wx")];
                (Anomaly::LostUpdate, self.commit_together(both))
            }
            2 => {
                // The reader sees the writer's y, but not its x.
                let writer = self.start("ux uy");
                let reader = self.reader(&writer.view, Y, "rx ry");
                self.end_writer(writer);
                (Anomaly::ReadSkew, self.commit_together([reader]))
            }
            3 => {
                // Each of two readers sees one of two writes, and not the other.
                let (one, other) = (self.start("ux"), self.start("uy"));
                let readers =
                    [self.reader(&one.view, X, "rx ry"), self.reader(&other.view, Y, "rx ry")];
                self.end_writer(one);
                self.end_writer(other);
                (Anomaly::LongFork, self.commit_together(readers))
            }
            4 => {
                // Each of three transactions misses the write of the next.
                let all = [self.start("ry ux"), self.start("rz uy"), self.start("rx uz")];
                (Anomaly::AntiDependencies, self.commit_together(all))
            }
            5 => {
                // Each of two transactions reads the write of the other.
                let mut one = self.start("ux");
                let other = self.reader(&one.view, X, "rx uy");
                one.view[Y].clone_from(&other.view[Y]);
                self.proceed(&mut one, "ry");
                (Anomaly::CircularFlow, self.commit_together([one, other]))
            }
            _ => {
                let (reader, writer) = (self.start("rx"), self.start("ux"));
                self.commit_alone(writer);
                // The reader began on the old state, but is recorded after the writer completed.
                // Marking all processes as busy gives it a new one. On the writer's process it
                // would miss that process's own write, which is another anomaly.
                self.timeline.busy_until.fill(i64::MAX);
                (Anomaly::StaleRead, self.commit_together([reader]))
            }
        }
    }

    /// Plants one of six reads of x that are wrong without any cycle. Each starts from a reader
    /// that sees the write of a transaction that has not ended yet.
    fn bad_read(&mut self, turn: usize) -> (Anomaly, u64) {
        let mut writer = self.start("ux");
        let mut reader = self.reader(&writer.view, X, "ry rx");
        let anomaly = match turn {
            0 => {
                self.end_together(writer, End::Failed);
                Anomaly::Aborted
            }
            1 => {
                self.proceed(&mut writer, "wx");
                self.end_writer(writer);
                Anomaly::Intermediate
            }
            // The writer is not recorded at all.
            2 => Anomaly::NeverWritten,
            3 => {
                // The writer forgets its own write, and then reads the key.
                writer.view = self.state.clone();
                self.proceed(&mut writer, "rx");
                reader = writer;
                Anomaly::Internal
            }
            4 => {
                // The write that was read moves to the end of the reader itself.
                reader.accesses.extend(writer.accesses.pop());
                Anomaly::FutureRead
            }
            _ => {
                // The reader first reads the state before the write.
                reader.accesses.splice(0..0, self.start("rx").accesses);
                self.end_writer(writer);
                Anomaly::Unrepeatable
            }
        };
        // The reader saw an element that is not in the list. Keep that element, so that later reads
        // continue the list that it saw. Otherwise those reads would be a second anomaly, an
        // incompatible order.
        if self.lists && matches!(anomaly, Anomaly::Aborted | Anomaly::NeverWritten) {
            self.state[X].clone_from(&reader.view[X]);
        }
        (anomaly, self.commit_together([reader]))
    }

    /// Plants one of three anomalies of lists. Two transactions append to x and y, and x is then
    /// damaged:
    /// - 0: its last two elements are swapped, so x and y show the writers in opposite orders;
    /// - 1: the same, but a read from before the swap is recorded too, so two reads of x disagree;
    /// - 2: its last element is repeated.
    fn bad_list(&mut self, turn: usize) -> (Anomaly, u64) {
        let writers = [self.start("wx wy"), self.start("wx wy")];
        let writer = self.commit_together(writers);
        let length = self.state[X].len();
        let first = self.start("rx");
        match turn {
            2 => self.state[X].push(self.state[X][length - 1]),
            _ => self.state[X].swap(length - 2, length - 1),
        }
        let second = self.start("rx ry");
        match turn {
            0 => {
                self.commit_alone(second);
                (Anomaly::DirtyWrite, writer)
            }
            1 => {
                self.commit_alone(first);
                (Anomaly::TwoOrders, self.commit_alone(second))
            }
            _ => {
                self.commit_alone(second);
                (Anomaly::Duplicate, writer)
            }
        }
    }
}
