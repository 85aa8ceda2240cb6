//! gRPC status: the code and message of a failed call.
//!
//! etcd's clients compare messages letter by letter, so they are part of the API. Most are defined
//! here; the store's `OpError` and `outcome.rs` have others. An error that etcd has always keeps
//! etcd's code.

use std::borrow::Cow;
use std::fmt;

use synod_kv::OpError;
use synod_kv::budget::Exhausted;

/// The gRPC status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
#[allow(missing_docs)]
pub enum Code {
    Ok = 0,
    Canceled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    AlreadyExists = 6,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    Aborted = 10,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    DataLoss = 15,
    Unauthenticated = 16,
}

/// The number of codes.
pub const CODES: usize = 17;

impl Code {
    /// All codes, in order.
    pub const ALL: [Code; CODES] = [
        Code::Ok,
        Code::Canceled,
        Code::Unknown,
        Code::InvalidArgument,
        Code::DeadlineExceeded,
        Code::NotFound,
        Code::AlreadyExists,
        Code::PermissionDenied,
        Code::ResourceExhausted,
        Code::FailedPrecondition,
        Code::Aborted,
        Code::OutOfRange,
        Code::Unimplemented,
        Code::Internal,
        Code::Unavailable,
        Code::DataLoss,
        Code::Unauthenticated,
    ];

    /// The name, as in metrics and in Go's error messages.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Code::Ok => "OK",
            Code::Canceled => "Canceled",
            Code::Unknown => "Unknown",
            Code::InvalidArgument => "InvalidArgument",
            Code::DeadlineExceeded => "DeadlineExceeded",
            Code::NotFound => "NotFound",
            Code::AlreadyExists => "AlreadyExists",
            Code::PermissionDenied => "PermissionDenied",
            Code::ResourceExhausted => "ResourceExhausted",
            Code::FailedPrecondition => "FailedPrecondition",
            Code::Aborted => "Aborted",
            Code::OutOfRange => "OutOfRange",
            Code::Unimplemented => "Unimplemented",
            Code::Internal => "Internal",
            Code::Unavailable => "Unavailable",
            Code::DataLoss => "DataLoss",
            Code::Unauthenticated => "Unauthenticated",
        }
    }

    /// The corresponding HTTP status of the JSON gateway.
    #[must_use]
    pub fn http(self) -> u16 {
        match self {
            Code::Ok => 200,
            Code::Canceled => 499,
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
            Code::Unauthenticated => 401,
            Code::PermissionDenied => 403,
            Code::NotFound => 404,
            Code::AlreadyExists | Code::Aborted => 409,
            Code::ResourceExhausted => 429,
            Code::Unimplemented => 501,
            Code::Unavailable => 503,
            Code::DeadlineExceeded => 504,
            Code::Unknown | Code::Internal | Code::DataLoss => 500,
        }
    }
}

/// The status of a failed call.
#[derive(Clone, PartialEq, Eq)]
pub struct Status {
    /// The code; never [`Code::Ok`].
    pub code: Code,
    /// The message.
    pub message: Cow<'static, str>,
}

impl Status {
    /// A status with this code and message.
    pub fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Status {
        Status { code, message: message.into() }
    }
}

impl fmt::Debug for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code.name(), self.message)
    }
}

/// As Go's gRPC prints an error; etcd sends this text as the reason for cancelling a watch.
impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "rpc error: code = {} desc = {}", self.code.name(), self.message)
    }
}

/// Defines a function for each row, which returns a status with the row's code and message.
macro_rules! statuses {
    ($($name:ident $code:ident $message:literal;)*) => {$(
        #[doc = concat!("`", $message, "`")]
        #[must_use]
        pub fn $name() -> Status {
            Status { code: Code::$code, message: Cow::Borrowed($message) }
        }
    )*};
}

statuses! {
    empty_key InvalidArgument "etcdserver: key is not provided";
    key_not_found InvalidArgument "etcdserver: key not found";
    value_provided InvalidArgument "etcdserver: value is provided";
    lease_provided InvalidArgument "etcdserver: lease is provided";
    too_many_ops InvalidArgument "etcdserver: too many operations in txn request";
    downgrade_format InvalidArgument "etcdserver: wrong downgrade target version format";
    downgrade_target InvalidArgument "etcdserver: invalid downgrade target version";
    duplicate_key InvalidArgument "etcdserver: duplicate key given in txn request";
    invalid_client_api_version InvalidArgument "etcdserver: invalid client api version";
    invalid_sort InvalidArgument "etcdserver: invalid sort option";
    request_too_large InvalidArgument "etcdserver: request is too large";
    compacted OutOfRange "etcdserver: mvcc: required revision has been compacted";
    future_revision OutOfRange "etcdserver: mvcc: required revision is a future revision";
    no_space ResourceExhausted "etcdserver: mvcc: database space exceeded";
    too_many_requests ResourceExhausted "etcdserver: too many requests";
    lease_not_found NotFound "etcdserver: requested lease not found";
    lease_exists FailedPrecondition "etcdserver: lease already exists";
    lease_ttl_too_large OutOfRange "etcdserver: too large lease TTL";
    no_leader Unavailable "etcdserver: no leader";
    not_leader FailedPrecondition "etcdserver: not leader";
    leader_changed Unavailable "etcdserver: leader changed";
    stopped Unavailable "etcdserver: server stopped";
    timed_out Unavailable "etcdserver: request timed out";
    timed_out_leader_lost Unavailable "etcdserver: request timed out, possibly due to previous leader failure";
    timed_out_connection_lost Unavailable "etcdserver: request timed out, possibly due to connection lost";
    timed_out_applying Unavailable "etcdserver: request timed out, waiting for the applied index took too long";
    transfer_timed_out Unknown "etcdserver: request timed out, leader transfer took too long";
    corrupt DataLoss "etcdserver: corrupt cluster";
    learner FailedPrecondition "etcdserver: rpc not supported for learner";
    bad_transferee FailedPrecondition "etcdserver: bad leader transferee";
    deadline_exceeded DeadlineExceeded "context deadline exceeded";
    lock_lost Unknown "mutex: session is expired";
    not_elected Unknown "election: not leader";
    nobody_elected Unknown "election: no leader";
    leader_missing Unknown "\"leader\" field must be provided";
    not_begun Unavailable "synod: too much response data is unread, including this client's; the call was not started";
    not_taken Unavailable "synod: too much response data is unread; this response was dropped";
    unhealthy Unavailable "etcdserver: unhealthy cluster";
    answer_too_large ResourceExhausted "grpc: trying to send message larger than max (2147483647)";
    login_failed InvalidArgument "etcdserver: authentication failed, invalid user ID or password";
    auth_required FailedPrecondition "synod: authentication cannot be disabled with --root-password or --root-password-file";
    permission_not_given InvalidArgument "etcdserver: permission not given";
    watch_canceled Canceled "etcdserver: watch canceled";
}

/// Too few started members would remain for a quorum.
#[must_use]
pub fn not_enough_started() -> Status {
    Status::new(
        Code::FailedPrecondition,
        "etcdserver: re-configuration failed due to not enough started members",
    )
}

/// The member to promote is not a learner.
#[must_use]
pub fn no_learner() -> Status {
    Status::new(Code::FailedPrecondition, "etcdserver: can only promote a learner member")
}

/// The reply's type does not match the request's, which is a bug.
#[must_use]
pub fn mismatched(reply: &synod_kv::op::OpReply) -> Status {
    Status::new(Code::Internal, format!("synod: unexpected reply {reply:?}"))
}

impl From<Exhausted> for Status {
    fn from(Exhausted: Exhausted) -> Status {
        too_many_requests()
    }
}

impl From<OpError> for Status {
    fn from(error: OpError) -> Status {
        match error {
            OpError::EmptyKey => empty_key(),
            OpError::KeyNotFound => key_not_found(),
            OpError::ValueProvided => value_provided(),
            OpError::LeaseProvided => lease_provided(),
            OpError::TooManyOps => too_many_ops(),
            OpError::DuplicateKey => duplicate_key(),
            OpError::InvalidSortOption => invalid_sort(),
            OpError::Compacted => compacted(),
            OpError::FutureRevision => future_revision(),
            OpError::NoSpace => no_space(),
            OpError::LeaseNotFound => lease_not_found(),
            OpError::LeaseExists => lease_exists(),
            OpError::LeaseTtlTooLarge => lease_ttl_too_large(),
            OpError::MemberNotFound => Status::new(Code::NotFound, "etcdserver: member not found"),
            OpError::Corrupt => corrupt(),
            OpError::StreamSort => {
                Status::new(Code::Unimplemented, "RangeStream does not support custom sort orders")
            }
            OpError::StreamFilter => {
                Status::new(Code::Unimplemented, "RangeStream does not support revision filters")
            }
            OpError::AlreadyDone => Status::new(
                Code::Unavailable,
                "synod: this request was already executed, or has expired",
            ),
            OpError::AnswerTooLarge => Status::new(
                Code::ResourceExhausted,
                "synod: the response exceeds 16 MiB: request less at a time",
            ),
            OpError::NeedsOneOrder(sentence) => Status::new(Code::FailedPrecondition, sentence),
            OpError::Malformed => Status::new(Code::Internal, "etcdserver: malformed command"),
            OpError::Unreadable => Status::new(Code::Unavailable, error.to_string()),
            OpError::UnknownCommand => Status::new(Code::Internal, error.to_string()),
            OpError::UserEmpty
            | OpError::RoleEmpty
            | OpError::AuthRevisionOld
            | OpError::InvalidAuthManagement => {
                Status::new(Code::InvalidArgument, error.to_string())
            }
            OpError::PermissionDenied => Status::new(Code::PermissionDenied, error.to_string()),
            OpError::TokenInvalid => Status::new(Code::Unauthenticated, error.to_string()),
            OpError::TooManyQuotas
            | OpError::UserExists
            | OpError::UserNotFound
            | OpError::RoleExists
            | OpError::RoleNotFound
            | OpError::RoleNotGranted
            | OpError::PermissionNotGranted
            | OpError::AuthNotEnabled
            | OpError::RootUserMissing
            | OpError::RootRoleMissing
            | OpError::Unnamed => Status::new(Code::FailedPrecondition, error.to_string()),
        }
    }
}
