//! The Cluster service. This module converts the requests. The *coordinator*, which is the leader
//! if the protocol has one, checks each change and makes it.
//!
//! A response lists the members after the change. Another member may have made the change, so a
//! read barrier comes before the list is read.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use synod_api::etcdserverpb as pb;
use synod_core::NodeId;
use synod_node::{Edit, Guard, MemberChange};

use super::{Service, decode};
use crate::audit::AuditLine;
use crate::backend::{MemberInfo, spelled_as_known};
use crate::call::origin::Origin;
use crate::call::payload::Payload;
use crate::contract::{Call, Level};
use crate::flag_values::{Address, Scheme, added_member_id};
use crate::status::{Code, Status};

/// Peer URLs of an added member.
const ADDRESSES_MAX: usize = 64;

fn member_message(member: MemberInfo) -> pb::Member {
    pb::Member {
        id: member.id.0,
        name: member.name,
        peer_urls: member.peer_urls,
        client_urls: member.client_urls,
        is_learner: member.is_learner,
    }
}

/// Parses and sorts the URLs of a request.
fn addresses(urls: &[String]) -> Result<Vec<Address>, Status> {
    let bad = |why: &str| {
        let sentence = format!("etcdserver: given member URLs are invalid ({why})");
        Status::new(Code::InvalidArgument, sentence)
    };
    if urls.is_empty() || urls.len() > ADDRESSES_MAX {
        return Err(bad(&format!("{} were given; expected 1 to {ADDRESSES_MAX}", urls.len())));
    }
    let parsed: Result<Vec<_>, _> =
        urls.iter().map(|url| Address::parse("peer-urls", url)).collect();
    let mut addresses = parsed.map_err(|wrong| bad(&wrong.to_string()))?;
    if let Some(local) =
        addresses.iter().find(|url| matches!(url.scheme, Scheme::Unix | Scheme::Unixs))
    {
        return Err(bad(&format!("{local}: members reach each other over TCP only")));
    }
    addresses.sort();
    addresses.dedup();
    Ok(addresses)
}

impl Service {
    pub(super) async fn member_list(&self, body: Bytes) -> Result<Payload, Status> {
        let request: pb::MemberListRequest = decode(body)?;
        if request.linearizable {
            self.read_barrier_if_any().await?;
        }
        // As in etcd, the response headers of this service have no revision.
        let header = Some(self.header(0).message());
        Ok(Payload::encode(&pb::MemberListResponse { header, members: self.members() }))
    }

    fn members(&self) -> Vec<pb::Member> {
        self.backend.members().into_iter().map(member_message).collect()
    }

    /// Requests a membership change, with the safety checks that this member's flags ask for, and logs
    /// it.
    async fn change(&self, origin: &Origin, edit: Edit) -> Result<(), Status> {
        let line = AuditLine::of_edit(&edit).by_client(origin);
        let guard = if self.options.strict_reconfig { Guard::Quorum } else { Guard::None };
        let change =
            MemberChange { edit, guard, learners_max: self.options.learners_max, is_repeat: false };
        line.around(async { Ok(self.backend.change_members(change).await?) }).await
    }

    pub(super) async fn member_add(&self, origin: &Origin, body: Bytes) -> Result<Payload, Status> {
        let request: pb::MemberAddRequest = decode(body)?;
        self.allow(Call::Reconfigure, Level::Linearizable)?;
        let addresses = addresses(&request.peer_urls)?;
        let nanos = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let id = added_member_id(&addresses, self.backend.identity().cluster, nanos);
        let peer_urls = spelled_as_known(&addresses, &self.backend.members());
        let is_learner = request.is_learner;
        self.change(origin, Edit::Add { id, peer_urls: peer_urls.clone(), is_learner }).await?;
        // When a cluster grows from one voter to two, a barrier would wait for the new voter, which
        // has not started. None is needed, because this member has made the change itself.
        let other_voters =
            self.members().iter().filter(|member| !member.is_learner && member.id != id.0).count();
        if is_learner || other_voters > 1 {
            self.read_barrier_if_any().await?;
        }
        // The second voter of a pair with a witness is a learner until it has caught up.
        let is_learner = is_learner
            || self.members().iter().any(|member| member.id == id.0 && member.is_learner);
        let member = pb::Member { id: id.0, peer_urls, is_learner, ..Default::default() };
        let header = Some(self.header(0).message());
        Ok(Payload::encode(&pb::MemberAddResponse {
            header,
            member: Some(member),
            members: self.members(),
        }))
    }

    pub(super) async fn member_remove(
        &self,
        origin: &Origin,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::MemberRemoveRequest = decode(body)?;
        self.allow(Call::Reconfigure, Level::Linearizable)?;
        self.change(origin, Edit::Remove(NodeId(request.id))).await?;
        // A member that has removed itself is no longer served by the others, so it edits its own
        // list instead.
        if request.id != self.backend.identity().member.0 {
            self.read_barrier_if_any().await?;
        }
        let mut members = self.members();
        members.retain(|member| member.id != request.id);
        Ok(Payload::encode(&pb::MemberRemoveResponse {
            header: Some(self.header(0).message()),
            members,
        }))
    }

    pub(super) async fn member_update(
        &self,
        origin: &Origin,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::MemberUpdateRequest = decode(body)?;
        self.allow(Call::Reconfigure, Level::Linearizable)?;
        let peer_urls = spelled_as_known(&addresses(&request.peer_urls)?, &self.backend.members());
        self.change(origin, Edit::Update { id: NodeId(request.id), peer_urls }).await?;
        self.read_barrier_if_any().await?;
        let header = Some(self.header(0).message());
        Ok(Payload::encode(&pb::MemberUpdateResponse { header, members: self.members() }))
    }

    pub(super) async fn member_promote(
        &self,
        origin: &Origin,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::MemberPromoteRequest = decode(body)?;
        self.allow(Call::Reconfigure, Level::Linearizable)?;
        self.change(origin, Edit::Promote(NodeId(request.id))).await?;
        self.read_barrier_if_any().await?;
        let header = Some(self.header(0).message());
        Ok(Payload::encode(&pb::MemberPromoteResponse { header, members: self.members() }))
    }
}
