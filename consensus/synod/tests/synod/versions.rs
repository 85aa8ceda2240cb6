//! Two versions of an application.

use serde::{Deserialize, Serialize};
use synod::StateMachine;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Old(pub(crate) i64);

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type")]
pub(crate) enum OldCommand {
    Add { amount: i64 },
}

impl StateMachine for Old {
    type Command = OldCommand;
    type Reply = i64;

    fn apply(&mut self, OldCommand::Add { amount }: OldCommand) -> i64 {
        self.0 += amount;
        self.0
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct New(pub(crate) i64);

/// `Negate` has a feature level; `fee` should have one, too.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type")]
pub(crate) enum NewCommand {
    Negate,
    Add {
        #[serde(default)]
        fee: i64,
        amount: i64,
    },
}

impl StateMachine for New {
    type Command = NewCommand;
    type Reply = i64;

    const FEATURE_LEVEL: u64 = 1;

    fn feature_level(command: &NewCommand) -> u64 {
        matches!(command, NewCommand::Negate).into()
    }

    fn apply(&mut self, command: NewCommand) -> i64 {
        self.0 = if let NewCommand::Add { fee, amount } = command {
            self.0 + amount - fee
        } else {
            -self.0
        };
        self.0
    }
}
