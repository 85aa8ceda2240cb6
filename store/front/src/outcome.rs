//! The outcome of a command: the store's reply, or the reason for its failure.

use synod_kv::op::Reply;
use synod_node::MEMBERS_MAX;
pub use synod_node::{Cause, Failure};

use crate::status::*;

/// The outcome of a command.
pub type Outcome = Result<Reply, Failure>;

impl From<Failure> for Status {
    fn from(failure: Failure) -> Status {
        match failure {
            Failure::NoLeader => no_leader(),
            // etcd's Go client retries a write at its next endpoint after exactly this message, and
            // after no other.
            Failure::Isolated => Status::new(Code::Unavailable, "there is no connection available"),
            Failure::NotLeader => not_leader(),
            Failure::LeaderChanged => leader_changed(),
            Failure::Busy => too_many_requests(),
            Failure::Stopped => stopped(),
            Failure::TimedOut(Cause::Plain) => timed_out(),
            Failure::TimedOut(Cause::LeaderLost) => timed_out_leader_lost(),
            Failure::TimedOut(Cause::ConnectionLost) => timed_out_connection_lost(),
            Failure::TimedOut(Cause::Applying) => timed_out_applying(),
            Failure::BadTransferee => bad_transferee(),
            Failure::TransferTimedOut => transfer_timed_out(),
            Failure::NotEnoughStarted => not_enough_started(),
            Failure::Unhealthy => unhealthy(),
            Failure::LearnerNotReady => Status::new(
                Code::FailedPrecondition,
                "etcdserver: can only promote a learner member which is in sync with leader",
            ),
            Failure::NoLearner => no_learner(),
            Failure::NoMember => Status::new(Code::NotFound, "etcdserver: member not found"),
            Failure::UrlTaken => {
                Status::new(Code::FailedPrecondition, "etcdserver: Peer URLs already exists")
            }
            Failure::TooManyLearners => Status::new(
                Code::FailedPrecondition,
                "etcdserver: too many learner members in cluster",
            ),
            Failure::TooManyMembers => Status::new(
                Code::FailedPrecondition,
                format!("synod: a cluster has at most {MEMBERS_MAX} members"),
            ),
            Failure::OlderMember(member) => Status::new(
                Code::FailedPrecondition,
                format!(
                    "synod: member {member} is not known to support this request: it runs an older release, or has not connected yet; upgrade, start or remove it, and try again"
                ),
            ),
            Failure::NoSpace => synod_kv::OpError::NoSpace.into(),
            Failure::TooLarge => request_too_large(),
            Failure::Unsupported(what) => Status::new(Code::FailedPrecondition, what),
            Failure::Behind => Status::new(
                Code::Unavailable,
                "synod: this replica did not catch up with the session in time; try another member, or retry later",
            ),
            Failure::BadPlace(why) => {
                let sentence = format!("synod: synod-session is not a valid token: {why}");
                Status::new(Code::InvalidArgument, sentence)
            }
            Failure::NoAgreement(sentence) => Status::new(Code::Unavailable, sentence),
            Failure::Io(what) => Status::new(Code::Internal, what),
        }
    }
}
