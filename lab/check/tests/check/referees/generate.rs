//! Generates small histories of registers: a [`Script`] spells one out for an example or a test,
//! and [`tiny`] makes random ones, on which the checkers are compared with brute force.
//!
//! `workload` generates large histories.

use synod_check::builder::Builder;
use synod_check::history::{Call, Clock, Datum, History, ModelKind, Operation, Outcome, Reply};

/// A small scripted history, one operation after another; the initial value of every key is 0.
///
/// Unless [`Script::at`] gives times, the history has no shared clock: only the order inside each
/// process counts.
#[derive(Default)]
pub(crate) struct Script {
    operations: Vec<ScriptedOperation>,
}

struct ScriptedOperation {
    process: String,
    key: String,
    action: Action,
    /// The times of invocation and completion, if the script gives them.
    times: Option<(i64, i64)>,
}

enum Action {
    Read(i64),
    Write(i64),
    Cas { expected: i64, new: i64 },
}

impl Action {
    /// The call and its successful reply, with their values interned.
    fn intern(self, builder: &mut Builder) -> (Call, Reply) {
        let mut value = |number| builder.value(Datum::Int(number));
        match self {
            Action::Read(read) => (Call::Read, Reply::Value(value(read))),
            Action::Write(written) => (Call::Write(value(written)), Reply::Done),
            Action::Cas { expected, new } => {
                (Call::Cas { expected: value(expected), new: value(new) }, Reply::Flag(true))
            }
        }
    }
}

impl Script {
    /// A script without operations.
    pub(crate) fn new() -> Script {
        Script::default()
    }

    fn push(mut self, process: &str, key: &str, action: Action) -> Script {
        self.operations.push(ScriptedOperation {
            process: process.into(),
            key: key.into(),
            action,
            times: None,
        });
        self
    }

    /// Appends a write that succeeds.
    pub(crate) fn write(self, process: &str, key: &str, value: i64) -> Script {
        self.push(process, key, Action::Write(value))
    }

    /// Appends a read that returns `value`.
    pub(crate) fn read(self, process: &str, key: &str, value: i64) -> Script {
        self.push(process, key, Action::Read(value))
    }

    /// Appends a compare-and-set that finds `expected` and writes `new`.
    pub(crate) fn cas(self, process: &str, key: &str, expected: i64, new: i64) -> Script {
        self.push(process, key, Action::Cas { expected, new })
    }

    /// Sets the times of the operation that was appended last. The history then has a shared clock,
    /// so give times to all operations.
    pub(crate) fn at(mut self, invoked: i64, completed: i64) -> Script {
        if let Some(last) = self.operations.last_mut() {
            last.times = Some((invoked, completed));
        }
        self
    }

    /// Builds the history. It sorts the operations by invocation, so with times their positions
    /// may differ from their order in the script.
    pub(crate) fn history(self) -> History {
        let mut builder = Builder::new("script", "script", ModelKind::Register);
        let initial = builder.value(Datum::Int(0));
        let has_times = self.operations.iter().any(|scripted| scripted.times.is_some());
        builder.history_mut().initial = initial;
        builder.history_mut().clock = if has_times { Clock::Shared } else { Clock::PerProcess };
        for (index, scripted) in (0..).zip(self.operations) {
            let ScriptedOperation { process, key, action, times } = scripted;
            // Without times, the operations follow one another in the order of the script.
            let (invoked, completed) = times.unwrap_or((2 * index, 2 * index + 1));
            let (call, reply) = action.intern(&mut builder);
            let process = builder.process(Datum::text(process));
            let key = builder.key(Datum::text(key));
            let id = builder.id(None);
            let outcome = Outcome::Ok(reply);
            builder.push(Operation {
                process,
                key,
                call,
                outcome,
                invoked,
                completed,
                id,
                // 0 means that there is no input with lines.
                line: 0,
            });
        }
        builder.finish()
    }
}

/// A small deterministic source of random numbers (SplitMix64: Steele, Lea, Flood 2014), so that a
/// seed always gives the same history. It is not suitable for secrets.
#[derive(Clone, Debug)]
pub(crate) struct Random(u64);

impl Random {
    /// A generator whose whole sequence is determined by `seed`.
    pub(crate) fn new(seed: u64) -> Random {
        // The multiplier is the constant that `bits` adds to the state, and the offset is
        // arbitrary. So seed n + 1 gives the numbers of seed n, without the first.
        Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(0x632b_e59b_d9b4_e019))
    }

    /// The next 64 bits.
    pub(crate) fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        // The step above, and these shifts and multipliers, are SplitMix64's published constants.
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `limit`, which must not be zero.
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        assert!(limit > 0, "there is no number below zero");
        // Take the bits as a fraction of 2^64, and scale it to the limit.
        ((u128::from(self.bits()) * limit as u128) >> 64) as usize
    }

    /// True with a probability of `percent` in a hundred.
    pub(crate) fn percent(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }
}

/// An operation of a random history, before its times and its result are chosen.
struct Planned {
    process: usize,
    key: usize,
    /// The value to write; `None` for a read.
    write: Option<i64>,
}

/// A random history of at most ten overlapping operations on one or two keys, with unique values.
///
/// It imitates a register that is sometimes faulty: a read may return a wrong value, and a write
/// may be lost. The sizes are small so that brute force can try all orders. The probabilities have
/// no meaning of their own: they make every consistency level hold for some of the histories, and
/// fail for others.
pub(crate) fn tiny(random: &mut Random) -> History {
    let processes = 1 + random.below(4);
    let keys = 1 + random.below(2);
    let operations = 3 + random.below(8);
    let fault_percent = [0, 10, 30, 60][random.below(4)];
    let uses_cas = random.percent(20);

    // The plan comes first, so that a faulty read may return what is written later.
    let mut plan = Vec::with_capacity(operations);
    // The values start at 1, because 0 is the initial value.
    for unique_value in 1..=operations as i64 {
        let process = random.below(processes);
        let key = random.below(keys);
        let write = if random.percent(45) { Some(unique_value) } else { None };
        plan.push(Planned { process, key, write });
    }

    let mut script = Script::new();
    let mut busy_until = vec![0i64; processes];
    let mut registers = vec![0i64; keys];
    let mut now = 0;
    for planned in &plan {
        // Time advances more slowly than operations last, so different processes overlap.
        now += random.below(4) as i64;
        // A process makes one call at a time. Equal times count as an overlap, hence the `+ 1`.
        let invoked = now.max(busy_until[planned.process]) + 1 + random.below(3) as i64;
        let completed = invoked + 1 + random.below(6) as i64;
        busy_until[planned.process] = completed;

        // This is the value that a read returns, or that a compare-and-set expects and finds. The
        // registers change in the order of the plan. The times may disagree with that order, so
        // even a history without faults need not be linearizable.
        let seen = if random.percent(fault_percent) {
            any_value(&plan, planned, random)
        } else {
            registers[planned.key]
        };
        let is_cas = uses_cas && random.percent(40);
        let process = ["p", "q", "r", "s"][planned.process];
        let key = ["x", "y"][planned.key];
        script = match planned.write {
            Some(value) if is_cas => script.cas(process, key, seen, value),
            Some(value) => script.write(process, key, value),
            None => script.read(process, key, seen),
        };
        script = script.at(invoked, completed);

        if let Some(value) = planned.write {
            // A lost write is acknowledged, but the register keeps its value.
            let is_lost = random.percent(fault_percent / 2);
            if !is_lost {
                registers[planned.key] = value;
            }
        }
    }
    script.history()
}

/// The result of a faulty read: the initial value, or any value that another operation writes to
/// the key, earlier or later.
fn any_value(plan: &[Planned], reader: &Planned, random: &mut Random) -> i64 {
    // The reader may be a compare-and-set, which must not find the value that it writes itself.
    // Values are unique, so comparing them excludes only the reader's own write.
    let mut values: Vec<i64> = plan
        .iter()
        .filter(|other| other.key == reader.key && other.write != reader.write)
        .filter_map(|other| other.write)
        .collect();
    values.push(0);
    values[random.below(values.len())]
}
