//! The audit lines: one line in the log for each change of access, deletion of many keys,
//! compaction, alarm and quota. It says who has made the change, from where, and what it is. No line
//! has a value, a password, a hash or a token.
//!
//! The member that a client has called writes the line, because only it knows the client. A change
//! can take effect after its call has timed out or was cancelled, so such a call leaves a line too.

use std::sync::Arc;

use synod_core::NodeId;
use synod_kv::auth::{Access, AuthOp};
use synod_kv::op::{Alarm, AlarmKind, DeleteRange, Op};
use synod_kv::quota::QuotaLimits;
use synod_node::Edit;

use crate::call::origin::Origin;
use crate::call::record::printable;
use crate::status::{self, Code, Status};

/// The bytes of a deleted range's first key, and of its end, that a line shows.
const SHOWN_KEY_BYTES: usize = 256;

/// The content of an audit line. Fields that do not apply are `None`, and are not logged.
#[derive(Debug, Default)]
pub struct AuditLine {
    event: &'static str,
    /// The user that makes the change. It is empty for a client without a login or a certificate.
    user: Option<Arc<str>>,
    remote: Option<Arc<str>>,
    /// The flag that makes the change, if no client does.
    flag: Option<&'static str>,
    target_user: Option<String>,
    role: Option<String>,
    permission: Option<&'static str>,
    key: Option<String>,
    range_end: Option<String>,
    member: Option<NodeId>,
    peer_urls: Option<String>,
    /// The number of deleted keys.
    deleted: Option<u64>,
    lease: Option<String>,
    alarm: Option<&'static str>,
    /// The prefix of a quota.
    prefix: Option<String>,
    max_bytes: Option<u64>,
    max_keys: Option<u64>,
    /// The oldest revision that a compaction keeps.
    compact_revision: Option<i64>,
    /// The store's revision after the change.
    revision: Option<i64>,
}

/// Logs an [`AuditLine`] with further fields and a message.
macro_rules! log {
    ($level:ident, $line:expr, $($rest:tt)*) => {
        tracing::$level!(
            user = $line.user.as_deref(),
            remote = $line.remote.as_deref(),
            flag = $line.flag,
            target_user = $line.target_user,
            role = $line.role,
            permission = $line.permission,
            key = $line.key,
            range_end = $line.range_end,
            member = $line.member.map(tracing::field::display),
            peer_urls = $line.peer_urls,
            deleted = $line.deleted,
            lease = $line.lease,
            alarm = $line.alarm,
            prefix = $line.prefix,
            max_bytes = $line.max_bytes,
            max_keys = $line.max_keys,
            compact_revision = $line.compact_revision,
            revision = $line.revision,
            $($rest)*
        )
    };
}

impl AuditLine {
    /// A line without details.
    #[must_use]
    pub fn new(event: &'static str) -> AuditLine {
        AuditLine { event, ..AuditLine::default() }
    }

    /// The line for a change of users or roles.
    #[must_use]
    pub fn of_auth(change: &AuthOp) -> AuditLine {
        let of_user = |event, name: &str| AuditLine {
            target_user: Some(name.to_owned()),
            ..Self::new(event)
        };
        let of_role =
            |event, role: &str| AuditLine { role: Some(role.to_owned()), ..Self::new(event) };
        let of_keys = |event, role, key, range_end| AuditLine {
            key: Some(printable(key)),
            range_end: Some(printable(range_end)),
            ..of_role(event, role)
        };
        match change {
            AuthOp::Enable => Self::new("authentication enabled"),
            AuthOp::Disable => Self::new("authentication disabled"),
            AuthOp::Login { name, .. } => of_user("user logged in", name),
            AuthOp::UserAdd { name, .. } => of_user("user added", name),
            AuthOp::UserDelete { name } => of_user("user deleted", name),
            AuthOp::UserPassword { name, .. } => of_user("password changed", name),
            AuthOp::UserGrant { name, role } => {
                AuditLine { role: Some(role.clone()), ..of_user("role granted", name) }
            }
            AuthOp::UserRevoke { name, role } => {
                AuditLine { role: Some(role.clone()), ..of_user("role revoked", name) }
            }
            AuthOp::RoleAdd { role } => of_role("role added", role),
            AuthOp::RoleDelete { role } => of_role("role deleted", role),
            AuthOp::RoleGrant { role, permission } => AuditLine {
                permission: Some(match permission.access {
                    Access::Read => "read",
                    Access::Write => "write",
                    Access::ReadWrite => "readwrite",
                }),
                ..of_keys("permission granted", role, &permission.key, &permission.range_end)
            },
            AuthOp::RoleRevoke { role, key, range_end } => {
                of_keys("permission revoked", role, key, range_end)
            }
        }
    }

    /// The line for a change of the members.
    pub(crate) fn of_edit(edit: &Edit) -> AuditLine {
        let of_member = |event, id: &NodeId| AuditLine { member: Some(*id), ..Self::new(event) };
        match edit {
            Edit::Add { id, peer_urls, is_learner } => {
                let event = if *is_learner { "member added as a learner" } else { "member added" };
                of_member(event, id).with_peer_urls(peer_urls)
            }
            Edit::Update { id, peer_urls } => {
                of_member("member updated", id).with_peer_urls(peer_urls)
            }
            Edit::Promote(id) => of_member("member promoted", id),
            Edit::Demote(id) => of_member("member demoted", id),
            Edit::Remove(id) => of_member("member removed", id),
        }
    }

    /// The line for a request that deletes many keys. `delete` is the range that it names.
    pub(crate) fn of_deletion(op: &Op, delete: Option<&DeleteRange>) -> AuditLine {
        let shown = |key: &[u8]| printable(&key[..key.len().min(SHOWN_KEY_BYTES)]);
        AuditLine {
            key: delete.map(|delete| shown(&delete.key)),
            range_end: delete.map(|delete| shown(&delete.range_end)),
            lease: if let Op::LeaseRevoke { id } = op { Some(format!("{id:x}")) } else { None },
            ..Self::new("keys deleted")
        }
    }

    /// The line for a compaction that keeps the revisions from `revision` on.
    pub(crate) fn of_compaction(revision: i64) -> AuditLine {
        AuditLine { compact_revision: Some(revision), ..Self::new("history compacted") }
    }

    /// The line for an alarm that is raised or disarmed.
    pub(crate) fn of_alarm(event: &'static str, alarm: Alarm) -> AuditLine {
        let kind = match alarm.kind {
            AlarmKind::NoSpace => "NOSPACE",
            AlarmKind::Corrupt => "CORRUPT",
        };
        AuditLine { alarm: Some(kind), member: Some(NodeId(alarm.member)), ..Self::new(event) }
    }

    /// The line for the quota of a prefix. `QuotaLimits::NONE` removes the quota.
    pub(crate) fn of_quota(prefix: &[u8], limits: QuotaLimits) -> AuditLine {
        let event = if limits == QuotaLimits::NONE { "quota removed" } else { "quota set" };
        AuditLine {
            prefix: Some(printable(prefix)),
            max_bytes: Some(limits.bytes).filter(|max| *max > 0),
            max_keys: Some(limits.keys).filter(|max| *max > 0),
            ..Self::new(event)
        }
    }

    pub(crate) fn with_deleted(self, keys: u64) -> AuditLine {
        AuditLine { deleted: Some(keys), ..self }
    }

    pub(crate) fn at_revision(self, revision: i64) -> AuditLine {
        AuditLine { revision: Some(revision), ..self }
    }

    /// Adds the peer URLs of a member, or of the members that remain.
    #[must_use]
    pub fn with_peer_urls(self, urls: &[String]) -> AuditLine {
        AuditLine { peer_urls: Some(urls.join(",")), ..self }
    }

    /// Names the client that makes the change.
    pub(crate) fn by_client(self, origin: &Origin) -> AuditLine {
        let Some(account) = origin.account() else { return self };
        let user = Some(account.name.user.clone());
        AuditLine { user, remote: Some(account.name.address.clone()), ..self }
    }

    /// Names the process that makes the change through the peer port, where there are no users.
    #[must_use]
    pub fn by_peer(self) -> AuditLine {
        AuditLine { remote: synod_net::page_caller().map(Arc::from), ..self }
    }

    /// Names the flag of this member that makes the change.
    #[must_use]
    pub fn by_flag(self, flag: &'static str) -> AuditLine {
        AuditLine { flag: Some(flag), ..self }
    }

    /// Writes the line.
    pub fn log(&self) {
        log!(info, self, "audit: {}", self.event);
    }

    /// Writes the line for a change whose outcome is unknown.
    pub(crate) fn log_unconfirmed(&self, why: &str) {
        log!(warn, self, error = why, "audit: unconfirmed: {}", self.event);
    }

    /// Runs a change, and writes the line unless the change has certainly had no effect.
    ///
    /// # Errors
    /// The error of the change.
    pub async fn around<T>(
        self,
        change: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let reply = self.unless_confirmed(change).await?;
        self.log();
        Ok(reply)
    }

    /// As [`AuditLine::around`], for a proposal. The line gets the revision that it returns.
    pub(crate) async fn around_proposal<T>(
        self,
        proposal: impl Future<Output = Result<(i64, T), Status>>,
    ) -> Result<(i64, T), Status> {
        let (revision, reply) = self.unless_confirmed(proposal).await?;
        self.at_revision(revision).log();
        Ok((revision, reply))
    }

    /// Runs a change, and writes the line as unconfirmed if its outcome stays unknown.
    async fn unless_confirmed<T>(
        &self,
        change: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let mut unconfirmed = Unconfirmed { line: self, why: Some("the call has ended".into()) };
        let outcome = change.await;
        unconfirmed.why = match &outcome {
            Err(error) if may_take_effect(error) => Some(error.message.to_string()),
            _ => None,
        };
        outcome
    }
}

/// Writes a line as unconfirmed when it is dropped, as long as it has a reason.
struct Unconfirmed<'a> {
    line: &'a AuditLine,
    why: Option<String>,
}

impl Drop for Unconfirmed<'_> {
    fn drop(&mut self) {
        if let Some(why) = &self.why {
            self.line.log_unconfirmed(why);
        }
    }
}

/// Whether a change that has failed with this error may be in the log nevertheless.
pub(crate) fn may_take_effect(error: &Status) -> bool {
    match error.code {
        Code::Unavailable => *error != status::unhealthy(),
        Code::ResourceExhausted => *error == status::too_many_requests(),
        Code::DeadlineExceeded | Code::Canceled | Code::Internal => true,
        _ => false,
    }
}
