//! The Lock service: the owner of the oldest key in a queue holds the lock. `queue.rs` describes
//! the queue: each client has a key `NAME/LEASE`.

use bytes::Bytes;
use synod_api::v3lockpb as pb;
use synod_kv::op::{DeleteRange, Op};

use super::Service;
use super::caller::Requester;
use crate::call::metadata::Metadata;
use crate::call::payload::Payload;
use crate::status::{self, Status};

impl Service {
    /// Returns once the lock is held; waits as long as the client does.
    pub(super) async fn lock(
        &self,
        who: &Requester,
        metadata: &Metadata,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::LockRequest = self.decode_write(body)?;
        let mut ticket = self.enqueue(who, &request.name, request.lease, Bytes::new()).await?;
        self.wait_for_turn(who, &ticket, metadata, status::lock_lost).await?;
        ticket.keep();
        let header = Some(self.header_now().message());
        Ok(Payload::encode(&pb::LockResponse { header, key: ticket.key.clone() }))
    }

    /// Deletes the lock's key. As in etcd, a missing key is no error.
    pub(super) async fn unlock(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::UnlockRequest = self.decode_write(body)?;
        self.allow_queue()?;
        let delete = DeleteRange { key: request.key, ..DeleteRange::default() };
        delete.validate()?;
        let (revision, _) = self.propose(who, Op::DeleteRange(delete)).await?;
        Ok(Payload::encode(&pb::UnlockResponse { header: Some(self.header(revision).message()) }))
    }
}
