//! Turns a peer's snapshot into a [linked](crate::linked) one, so that the disk holds each value
//! once, compressed.

use std::io;
use std::sync::Arc;

use synod_core::{Index, SnapshotRef, mutant};
use synod_values::{Files, Reception};

use super::{FrozenStore, State};
use crate::mutants::Mutant;

/// Arranges to reuse this member's own copies of a snapshot's values, if the disk may be too small
/// for a second copy of each.
fn plan_space(reception: &mut Reception<'_>, snapshot: &SnapshotRef) -> io::Result<()> {
    mutant!(ReceivesSecondCopy => return Ok(()));
    reception.plan_for(snapshot.bytes)
}

impl State {
    /// Reads a peer's snapshot once, from front to back, and writes its long values to `files`.
    ///
    /// # Errors
    /// As [`State::read`], and if the values do not fit on the disk. Their files are deleted then.
    pub fn receive(snapshot: &SnapshotRef, files: &Arc<Files>) -> io::Result<State> {
        let mut reception = files.receive();
        plan_space(&mut reception, snapshot)?;
        let mut state = State::read_with(snapshot, Some(files), Some(&mut reception))?;
        reception.finish(&mut state.mvcc.view.arena.values)?;
        Ok(state)
    }

    /// Writes the state as this member's snapshot at `at`. [`State::is_of`] then recognizes that
    /// snapshot.
    ///
    /// # Errors
    /// If `out` fails, or a value cannot be read.
    pub fn save(&mut self, at: Index, out: &mut dyn io::Write) -> io::Result<()> {
        let frozen = FrozenStore {
            quotas: self.mvcc.quotas.table(),
            lineage: self.lineage.clone(),
            view: self.mvcc.view.clone(),
            leases: self.leases.saved(),
            alarms: self.alarms.clone(),
            members: self.members.clone(),
            quota: self.quota,
            applied: self.applied,
            clients: self.clients.clone(),
            auth: Arc::new(self.auth.clone().into()),
            convergent: self.convergent.clone(),
        };
        self.origin = frozen.write(frozen.view.arena.values.table_for(at), out)?;
        Ok(())
    }
}
