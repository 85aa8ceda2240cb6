//! The errors of the store.
//!
//! A text that begins with `etcdserver:` must not be reworded, because etcd's clients compare such
//! texts letter by letter. The server maps each error to a gRPC code.

/// Why a request has failed. Keys, leases and users are then unchanged on every replica, except
/// after `Unreadable`, which concerns only one replica. `NoSpace` may have raised an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
pub enum OpError {
    /// A key is empty.
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    /// `ignore_value` or `ignore_lease` for a key that does not exist; also an empty operation in a
    /// transaction.
    #[error("etcdserver: key not found")]
    KeyNotFound,
    /// `ignore_value` together with a value.
    #[error("etcdserver: value is provided")]
    ValueProvided,
    /// `ignore_lease` together with a lease.
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    /// More compares or operations than allowed, with those of the enclosing transactions; or
    /// transactions that are nested too deeply.
    #[error("etcdserver: too many operations in txn request")]
    TooManyOps,
    /// One branch of a transaction would change a key twice.
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    /// An unknown sort order or sort target.
    #[error("etcdserver: invalid sort option")]
    InvalidSortOption,
    /// The revision lies below what has been compacted.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    /// The revision lies above the store's.
    #[error("etcdserver: mvcc: required revision is a future revision")]
    FutureRevision,
    /// The quota of the store, or of a prefix, would be exceeded, or the NOSPACE alarm is active.
    /// Operations that need no room, such as deletions, are still allowed.
    #[error("etcdserver: mvcc: database space exceeded")]
    NoSpace,
    /// The lease does not exist (any more).
    #[error("etcdserver: requested lease not found")]
    LeaseNotFound,
    /// The lease ID is taken.
    #[error("etcdserver: lease already exists")]
    LeaseExists,
    /// A lease would live longer than [`LEASE_TTL_MAX`](crate::op::LEASE_TTL_MAX) seconds.
    #[error("etcdserver: too large lease TTL")]
    LeaseTtlTooLarge,
    /// The member does not exist.
    #[error("etcdserver: member not found")]
    MemberNotFound,
    /// The CORRUPT alarm is active: keys and leases cannot be changed.
    #[error("etcdserver: corrupt cluster")]
    Corrupt,
    /// RangeStream with a sort other than ascending by key.
    #[error("RangeStream does not support custom sort orders")]
    StreamSort,
    /// RangeStream with a filter on revisions.
    #[error("RangeStream does not support revision filters")]
    StreamFilter,
    /// The command exceeds a limit of the encoding, or has parts that do not belong together.
    #[error("etcdserver: malformed command")]
    Malformed,
    /// This release cannot decode the command; a newer one may.
    #[error("synod: the command is unknown to this release")]
    UnknownCommand,
    /// A request that was carried out before, or is so far behind its client's later ones that it
    /// never will be.
    #[error("synod: this request was already executed, or has expired")]
    AlreadyDone,
    /// The reads of an exactly-once request would return more than a replica keeps for one reply.
    #[error("synod: the response exceeds 16 MiB: request less at a time")]
    AnswerTooLarge,
    /// The request has no user name, or a new user's name is empty.
    #[error("etcdserver: user name is empty")]
    UserEmpty,
    /// A user of this name exists already.
    #[error("etcdserver: user name already exists")]
    UserExists,
    /// There is no such user.
    #[error("etcdserver: user name not found")]
    UserNotFound,
    /// A new role's name is empty.
    #[error("etcdserver: role name is empty")]
    RoleEmpty,
    /// A role of this name exists already.
    #[error("etcdserver: role name already exists")]
    RoleExists,
    /// There is no such role.
    #[error("etcdserver: role name not found")]
    RoleNotFound,
    /// The user does not have the role that is to be revoked.
    #[error("etcdserver: role is not granted to the user")]
    RoleNotGranted,
    /// The role does not have the permission that is to be revoked.
    #[error("etcdserver: permission is not granted to the role")]
    PermissionNotGranted,
    /// The user lacks the permission.
    #[error("etcdserver: permission denied")]
    PermissionDenied,
    /// Users or roles have changed since the request was admitted.
    #[error("etcdserver: revision of auth store is old")]
    AuthRevisionOld,
    /// An unknown or expired token; only the server returns this, never a replica.
    #[error("etcdserver: invalid auth token")]
    TokenInvalid,
    /// A permission for an empty interval, or a change that would take away the rights of `root`.
    #[error("etcdserver: invalid auth management")]
    InvalidAuthManagement,
    /// A login while authentication is disabled.
    #[error("etcdserver: authentication is not enabled")]
    AuthNotEnabled,
    /// Authentication is to be enabled without a user `root`.
    #[error("etcdserver: root user does not exist")]
    RootUserMissing,
    /// Authentication is to be enabled, but the user `root` does not have the role `root`.
    #[error("etcdserver: root user does not have root role")]
    RootRoleMissing,
    /// A proxy's request while authentication is enabled.
    #[error(
        "synod: authentication is enabled, and a proxy cannot prove its client's identity to several members: connect to a member directly"
    )]
    Unnamed,
    /// A value cannot be read from this replica's disk. A write that only needed it for its reply
    /// has taken effect.
    #[error(
        "synod: a value cannot be read from this member's disk, and its log names the file: use another member"
    )]
    Unreadable,
    /// There are [`QUOTAS_MAX`](crate::quota::QUOTAS_MAX) quotas already.
    #[error("synod: at most 1024 prefixes can have a quota; remove one first")]
    TooManyQuotas,
    /// The operation needs a total order of writes, which the protocol does not provide; the text
    /// says why.
    #[error("{0}")]
    NeedsOneOrder(&'static str),
}

impl From<OpError> for std::io::Error {
    /// An unreadable value stays [damage](synod_core::repair::is_damage) for the crates that know
    /// nothing of the store.
    fn from(error: OpError) -> std::io::Error {
        match error {
            OpError::Unreadable => std::io::Error::new(std::io::ErrorKind::InvalidData, error),
            _ => std::io::Error::other(error),
        }
    }
}
