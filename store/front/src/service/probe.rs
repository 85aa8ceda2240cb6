//! Health checks: over HTTP for load balancers, and gRPC's health service.

use bytes::Bytes;
use synod_api::health::{
    HealthCheckRequest, HealthCheckResponse, health_check_response::ServingStatus,
};
use synod_kv::op::{AlarmKind, Content, RangeRequest};

use super::{Service, decode};
use crate::backend::RepairOutlook;
use crate::call::payload::Payload;
use crate::call::stream::{Inbox, Outbox};
use crate::outcome::Failure;
use crate::status::{Code, Status};

/// Why a member fails its checks before it admits clients.
pub(crate) const STARTING: &str = "synod: this member is starting, and does not serve clients yet";

/// The scope of a health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// Checks this member only.
    Local,
    /// Requires a quorum.
    Linearizable,
}

/// A check of `/livez` or `/readyz`. All but the last are etcd's, with its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// There is no CORRUPT alarm.
    DataCorruption,
    /// A local read works.
    SerializableRead,
    /// A linearizable read works.
    LinearizableRead,
    /// This member is a voter.
    NonLearner,
    /// The peer does not decide alone, so a rolling update may stop it next. It is a check of
    /// `/readyz` only at a member with a witness.
    Witness,
}

impl Check {
    /// The checks of `/livez`: whether a restart would help.
    pub const LIVE: [Check; 1] = [Check::SerializableRead];
    /// The checks of `/readyz`: whether the member should get traffic.
    pub const READY: [Check; 4] = [
        Check::DataCorruption,
        Check::SerializableRead,
        Check::LinearizableRead,
        Check::NonLearner,
    ];

    /// The name in paths and responses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
            Check::Witness => "witness",
        }
    }
}

impl Service {
    /// Runs one check.
    ///
    /// # Errors
    /// The reason for the failure.
    pub async fn check(&self, check: Check) -> Result<(), String> {
        match check {
            Check::DataCorruption => {
                let store = self.backend.store().read();
                if store.alarms().iter().any(|alarm| alarm.kind == AlarmKind::Corrupt) {
                    return Err("alarm activated: CORRUPT".to_owned());
                }
                Ok(())
            }
            Check::SerializableRead => {
                self.read_locally().map_err(|status| status.message.into_owned())
            }
            Check::LinearizableRead => {
                self.readable().await.map_err(|status| status.message.into_owned())
            }
            Check::NonLearner => {
                self.refuse_learner().map_err(|_| "not supported for learner".to_owned())
            }
            Check::Witness if self.backend.awaits_witness() => {
                Err("the other member may still decide alone".to_owned())
            }
            Check::Witness => Ok(()),
        }
    }

    /// Runs the checks of etcd's `/health`: no alarms except the excluded ones, a working read, and
    /// a leader unless `freshness` is local.
    ///
    /// # Errors
    /// The reason, in etcd's wording.
    pub async fn health(&self, freshness: Freshness, excluded: &[String]) -> Result<(), String> {
        let alarm = {
            let store = self.backend.store().read();
            let names = store.alarms().iter().map(|alarm| match alarm.kind {
                AlarmKind::NoSpace => "NOSPACE",
                AlarmKind::Corrupt => "CORRUPT",
            });
            names.into_iter().find(|name| !excluded.iter().any(|excluded| excluded == name))
        };
        if let Some(name) = alarm {
            return Err(format!("ALARM {name}"));
        }
        let read = match freshness {
            Freshness::Local => self.read_locally(),
            Freshness::Linearizable if self.backend.lacks_leader() => {
                return Err("RAFT NO LEADER".to_owned());
            }
            Freshness::Linearizable if !self.backend.admits_clients() => {
                return Err(STARTING.to_owned());
            }
            Freshness::Linearizable => self.readable().await,
        };
        read.map_err(|status| format!("RANGE ERROR:{}", status.message))
    }

    /// Reads a key of the local store; it need not exist.
    fn read_locally(&self) -> Result<(), Status> {
        let range = RangeRequest {
            key: Bytes::from_static(b"health"),
            content: Content::KeysOnly,
            ..RangeRequest::default()
        };
        let store = self.backend.store().read();
        store.counts().count_range();
        store.range(&range)?;
        Ok(())
    }

    /// Checks that this member's disk is neither full nor stalled, that it has its files of values,
    /// and that a read works: after a read barrier, if the protocol has them.
    async fn readable(&self) -> Result<(), Status> {
        // With a full or stalled disk, a follower can still read for a while, but soon falls
        // behind.
        if self.backend.is_disk_full() {
            return Err(Status::new(Code::Unavailable, "synod: the disk of this member is full"));
        }
        if self.backend.is_disk_stalled() {
            return Err(Status::new(
                Code::Unavailable,
                "synod: the disk of this member has stalled",
            ));
        }
        let awaits_peers = self.backend.repair_outlook() == RepairOutlook::AwaitsPeers;
        if self.backend.store().read().values().awaits_lost_file(awaits_peers) {
            return Err(Status::new(
                Code::Unavailable,
                "synod: this member has lost files of values, and is fetching them from its peers",
            ));
        }
        match self.backend.read_barrier().await {
            Ok(()) | Err(Failure::Unsupported(_)) => self.read_locally(),
            Err(failure) => Err(failure.into()),
        }
    }

    /// Answers gRPC's health check. As in etcd, only the empty name, which means the whole server,
    /// is known.
    pub(super) fn health_check(&self, body: Bytes) -> Result<Payload, Status> {
        let request: HealthCheckRequest = decode(body)?;
        if !request.service.is_empty() {
            return Err(Status::new(Code::NotFound, "unknown service"));
        }
        Ok(serving(ServingStatus::Serving))
    }

    /// Sends the status once: it does not change until the stream ends at shutdown.
    pub(super) async fn health_watch(
        &self,
        mut inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        let body = inbox.first().await?;
        let request: HealthCheckRequest = decode(body)?;
        let status = if request.service.is_empty() {
            ServingStatus::Serving
        } else {
            ServingStatus::ServiceUnknown
        };
        outbox.send(serving(status)).await;
        std::future::pending().await
    }
}

fn serving(status: ServingStatus) -> Payload {
    Payload::encode(&HealthCheckResponse { status: status as i32 })
}
