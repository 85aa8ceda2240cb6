//! Feature levels: which release knows which commands.
//!
//! Members announce their level when they connect. A command is proposed only when all of them know
//! it, because one that does not would have to stop.

use synod_core::{Level, WireError};

use crate::op_wire::{AUTH, MARK, PREFIX_QUOTA, SIGNED, unsigned};
use crate::{OpError, Store};

/// The level that the command with this payload needs.
#[must_use]
pub fn of_command(payload: &[u8]) -> Level {
    // Checked first, because this command needs the higher level also inside a signed one.
    if let Some([PREFIX_QUOTA, ..]) = unsigned(payload) {
        return Level::QUOTAS;
    }
    match payload.first() {
        Some(&(AUTH | SIGNED)) => Level::USERS,
        Some(&MARK) => Level::HISTORIES,
        _ => Level::UNANNOUNCED,
    }
}

impl Store {
    /// The highest level of a command that has changed this state.
    #[must_use]
    pub fn level(&self) -> Level {
        if self.mvcc.quotas.is_used() {
            Level::QUOTAS
        } else if self.lineage.saved().is_some() {
            Level::HISTORIES
        } else if self.auth().is_unused() {
            Level::UNANNOUNCED
        } else {
            Level::USERS
        }
    }
}

/// A member must stop at a command that it cannot decode, because a newer release may have applied
/// it. But every release refuses a command over a limit, so that is only malformed: a client cannot
/// stop members with one.
impl From<WireError> for OpError {
    fn from(error: WireError) -> OpError {
        if error.is_over_limit() { OpError::Malformed } else { OpError::UnknownCommand }
    }
}

#[cfg(test)]
mod tests {
    use synod_core::{Audience, Command, CommandId, Index, Machine, NodeId};

    use super::*;
    use crate::auth::AuthOp;
    use crate::op::Op;
    use crate::txn_wire::TXN;

    fn stops_the_member(store: &mut Store, payload: &[u8]) -> bool {
        let id = CommandId { origin: NodeId(1), number: 1 };
        let command = Command { id, payload: payload.to_vec().into() };
        Store::is_unknown(&store.apply(Index(1), &command, Audience::None))
    }

    /// A new operation or a new field stops a member; a transaction that is nested too deeply does
    /// not.
    #[test]
    fn unknown_commands_are_not_skipped() {
        let (mut store, known) = (Store::new(), Op::Compact { revision: 1 }.payload());
        assert!(!stops_the_member(&mut store, &known));
        assert!(stops_the_member(&mut store, &[200, 1]));
        assert!(stops_the_member(&mut store, &[&known[..], &[1]].concat()));
        assert!(!stops_the_member(&mut store, &[TXN, 0, 1].repeat(1000)));
    }

    /// The first role raises the store's level to that of its command.
    #[test]
    fn users_raise_the_level() {
        let (mut store, role) =
            (Store::new(), Op::Auth(AuthOp::RoleAdd { role: "r".into() }).payload());
        assert_eq!((store.level(), of_command(&role)), (Level::UNANNOUNCED, Level::USERS));
        stops_the_member(&mut store, &role);
        assert_eq!(store.level(), Level::USERS);
    }
}
