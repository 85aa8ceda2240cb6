//! The counter as openraft's state machine. Snapshots stay in memory, since the log's file keeps
//! every entry.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{EntryPayload, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StoredMembership};
use parking_lot::Mutex;

use super::Types;
use crate::counter::Counter;

#[derive(Default)]
struct State {
    counter: Counter,
    applied: Option<LogIdOf<Types>>,
    membership: StoredMembershipOf<Types>,
    snapshot: Option<SnapshotOf<Types, Counter>>,
}

#[derive(Clone, Default)]
pub struct Machine(Arc<Mutex<State>>);

impl Machine {
    pub fn counter(&self) -> Counter {
        self.0.lock().counter
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = Counter;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, Counter>> {
        let mut state = self.0.lock();
        let meta =
            SnapshotMeta { last_log_id: state.applied, last_membership: state.membership.clone() };
        let snapshot = Snapshot { meta, snapshot: state.counter };
        Ok(state.snapshot.insert(snapshot).clone())
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Counter;
    type SnapshotBuilder = Machine;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        let state = self.0.lock();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let mut state = self.0.lock();
            state.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => _ = state.counter.add(command),
                EntryPayload::Membership(members) => {
                    state.membership = StoredMembership::new(state.applied, members)
                }
            }
            if let Some(responder) = responder {
                responder.send(state.counter.count);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types>,
        counter: Counter,
    ) -> io::Result<()> {
        let snapshot = Some(Snapshot { meta: meta.clone(), snapshot: counter });
        *self.0.lock() = State {
            counter,
            applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            snapshot,
        };
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, Counter>>> {
        Ok(self.0.lock().snapshot.clone())
    }
}
