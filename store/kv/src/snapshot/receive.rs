//! Turns a peer's snapshot into a [linked](crate::linked) one, so that the disk holds each value
//! once, compressed.

use std::io;
use std::sync::Arc;

use synod_core::{Index, SnapshotRef};
use synod_values::Files;

use super::{FrozenStore, State};
use crate::mutants::Mutant;

impl State {
    /// Reads a peer's snapshot once, from front to back, and seals its long values.
    ///
    /// # Errors
    /// As [`State::read`], and if the values do not fit on the disk. Their files are deleted then.
    pub fn receive(snapshot: &SnapshotRef, files: &Arc<Files>) -> io::Result<State> {
        let mut reception = files.receive();
        if !Mutant::ReceivesSecondCopy.is_on() {
            reception.plan_for(snapshot.bytes)?;
        }
        let mut state = State::read_with(snapshot, Some(files), Some(&mut reception))?;
        reception.finish(&mut state.mvcc.view.arena.values)?;
        Ok(state)
    }

    /// Writes it as this member's snapshot at `at`, which it then [is of](State::is_of).
    ///
    /// # Errors
    /// Those of `out`.
    pub fn save(&mut self, at: Index, out: &mut dyn io::Write) -> io::Result<()> {
        let frozen = FrozenStore {
            quotas: self.mvcc.quotas.table(),
            lineage: self.lineage.clone(),
            view: self.mvcc.view.clone(),
            leases: self
                .leases
                .iter()
                .map(|(id, lease)| (id, lease.ttl, lease.remaining))
                .collect(),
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
