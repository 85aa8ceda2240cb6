//! Converts versioned registers to plain ones, to check the levels below linearizability.
//!
//! Each version is a value of its own, so a reply determines the write that it saw. A write of
//! unknown outcome gets the version at which its value was read, if no other write can have made
//! it; if several can, the reads of that version are left out, and counted as such.

use hashbrown::HashMap;

use super::plain::Registers;
use crate::history::{Call, Datum, History, Key, Operation, Outcome, Reply, Value};

type Makers = HashMap<(Key, Value), Vec<u32>, foldhash::fast::FixedState>;

/// The registers of such a history.
pub(super) fn registers(history: &History) -> Registers {
    let Registers { history: mut registers, mut origin, mut cut } = Registers::none_of(history);
    let (claimed, unknown) = makers(history);
    // What was read of a version that no answer claims: who can have written it?
    let mut made: HashMap<u32, Value, foldhash::fast::FixedState> = HashMap::default();
    for (i, operation) in history.operations.iter().enumerate() {
        let mut version = |number: i64| Value(registers.values.intern(Datum::Int(number)));
        let (call, outcome) = match (&operation.call, &operation.outcome) {
            (_, Outcome::Failed) => continue,
            (Call::Read, Outcome::Ok(Reply::Values(read))) => {
                let Some((number, value)) = version_of(history, read) else {
                    cut += 1;
                    continue;
                };
                let seen = if number == 0 { Value::NIL } else { version(number) };
                if number != 0 && !claimed.contains_key(&(operation.key, number)) {
                    match unknown.get(&(operation.key, value)).map(Vec::as_slice) {
                        Some([only]) => _ = made.insert(*only, seen),
                        None | Some([]) => {}
                        Some(_) => {
                            cut += 1;
                            continue;
                        }
                    }
                }
                (Call::Read, Outcome::Ok(Reply::Value(seen)))
            }
            (Call::Write(_), Outcome::Ok(Reply::Number(number))) => {
                (Call::Write(version(*number)), Outcome::Ok(Reply::Done))
            }
            (Call::Cas { .. }, Outcome::Ok(Reply::Number(number))) => {
                let expected = if *number <= 1 { Value::NIL } else { version(number - 1) };
                (Call::Cas { expected, new: version(*number) }, Outcome::Ok(Reply::Flag(true)))
            }
            (Call::Write(_) | Call::Cas { .. }, Outcome::Unknown) => {
                let own = registers.values.intern(Datum::text(format!("written by operation {i}")));
                (Call::Write(Value(own)), Outcome::Unknown)
            }
            _ => {
                cut += 1;
                continue;
            }
        };
        registers.operations.push(Operation { call, outcome, ..operation.clone() });
        origin.push(i as u32);
    }
    for (place, i) in origin.iter().enumerate() {
        if let Some(version) = made.get(i) {
            registers.operations[place].call = Call::Write(*version);
        }
    }
    Registers { history: registers, origin, cut }
}

/// The versions that answers claim, and the writes of unknown outcome by key and value.
fn makers(history: &History) -> (HashMap<(Key, i64), u32, foldhash::fast::FixedState>, Makers) {
    let mut claimed = HashMap::default();
    let mut unknown = Makers::default();
    for (i, operation) in history.operations.iter().enumerate() {
        match (&operation.call, &operation.outcome) {
            (Call::Write(_) | Call::Cas { .. }, Outcome::Ok(Reply::Number(version))) => {
                claimed.insert((operation.key, *version), i as u32);
            }
            (Call::Write(value) | Call::Cas { new: value, .. }, Outcome::Unknown) => {
                unknown.entry((operation.key, *value)).or_default().push(i as u32);
            }
            _ => {}
        }
    }
    (claimed, unknown)
}

fn version_of(history: &History, read: &[Value]) -> Option<(i64, Value)> {
    let [version, value] = *read else { return None };
    match history.value(version) {
        Datum::Int(number) => Some((*number, value)),
        _ => None,
    }
}
