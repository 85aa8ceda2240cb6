//! The properties that passing runs have checked. They depend on the protocol, on its options, and
//! on how far a run got.

use std::fmt;

use synod_chart::text::{COLUMNS, hanging};
use synod_sim::family::Consistency;
use synod_sim::oracle::Judged;
use synod_sim::world::Recovery;
use synod_store_sim::store::Outcome;

/// A name, its meaning, and whether a run has checked it.
type Property = (&'static str, &'static str, fn(&Outcome) -> bool);

const PROPERTIES: [Property; 12] = [
    ("agreement", "no two replicas apply different commands at one position", |run| {
        run.level == Consistency::Linearizable
    }),
    ("validity", "only commands that clients submitted are applied", |_| true),
    ("integrity", "no command is applied twice", |_| true),
    ("termination", "after the faults, healthy replicas answer writes again", has_recovered),
    ("convergence", "idle replicas end in the same state", has_recovered),
    ("durability", "acknowledged writes survive crashes", |run| {
        run.level != Consistency::Eventual && has_recovered(run)
    }),
    ("no silent loss", "the loss of an acknowledged write is reported", |run| {
        run.level == Consistency::Eventual && has_recovered(run)
    }),
    ("election safety", "a term has at most one leader", |run| run.leaders > 0),
    ("causal delivery", "no write is applied before its causes", |run| {
        run.level == Consistency::CausalConvergence
    }),
    ("linearizability", HISTORY, |run| history_has(run, Consistency::Linearizable)),
    ("causal consistency", HISTORY, |run| history_has(run, Consistency::CausalConvergence)),
    ("eventual consistency", HISTORY, |run| history_has(run, Consistency::Eventual)),
];

const HISTORY: &str = "the checker accepts the clients' history";

fn has_recovered(run: &Outcome) -> bool {
    run.recovery != Recovery::NotTried
}

fn history_has(run: &Outcome, level: Consistency) -> bool {
    run.level == level && run.judged == Some(Judged::Holds)
}

/// How many runs have checked each property.
#[derive(Default)]
pub(super) struct Properties {
    runs: u64,
    checked: [u64; PROPERTIES.len()],
}

impl Properties {
    pub(super) fn add(&mut self, run: &Outcome) {
        self.runs += 1;
        for (count, (.., is_checked)) in self.checked.iter_mut().zip(PROPERTIES) {
            *count += u64::from(is_checked(run));
        }
    }
}

impl fmt::Display for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.checked.iter().any(|count| *count > 0) {
            writeln!(f, "These properties were checked, and hold:")?;
        }
        for ((name, meaning, _), count) in PROPERTIES.iter().zip(self.checked) {
            if count == 0 {
                continue;
            }
            let share = if count < self.runs {
                format!(" (checked in {count} of {} seeds)", self.runs)
            } else {
                String::new()
            };
            f.write_str(&hanging(&format!("  {name}: "), &format!("{meaning}{share}"), COLUMNS))?;
        }
        Ok(())
    }
}
