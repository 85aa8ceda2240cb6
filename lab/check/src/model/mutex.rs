//! A mutex with *fencing tokens*: the reply to an acquisition may have a number, which must be
//! greater than all earlier ones. A resource can then reject the requests of a former holder.
//!
//! An acquisition does not wait: if the mutex is held, it is *refused* with the reply "false".
//!
//! Any client may release the mutex, because the model does not know who calls. That still checks
//! mutual exclusion: two acquisitions need a release in between. A release of a free mutex is
//! impossible.

use super::Model;
use crate::history::{Call, Reply};

/// One mutex, free at first.
pub(crate) struct Mutex;

/// The state of a mutex. The number is the last token, or `i64::MIN` before the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Lock {
    /// An acquisition must succeed.
    Free(i64),
    /// An acquisition must be refused.
    Held(i64),
}

impl Model for Mutex {
    type Call = Call;
    type Reply = Reply;
    type State = Lock;

    fn initial(&self) -> Lock {
        Lock::Free(i64::MIN)
    }

    fn step(&self, state: &Lock, call: &Call, reply: Option<&Reply>) -> Option<Lock> {
        let is_refused = matches!(reply, Some(Reply::Flag(false)));
        match (*state, call) {
            (Lock::Free(_), Call::Acquire) if is_refused => None,
            (Lock::Free(last), Call::Acquire) => match reply {
                Some(Reply::Number(token)) if *token <= last => None,
                Some(Reply::Number(token)) => Some(Lock::Held(*token)),
                // The token is unknown, so later tokens are compared with the last known one.
                _ => Some(Lock::Held(last)),
            },
            // An acquisition of unknown outcome needs no arm for a held mutex. It would have been
            // refused and changed nothing, and the search for an order of the operations also tries
            // to leave it out.
            (Lock::Held(_), Call::Acquire) if is_refused => Some(*state),
            (Lock::Held(last), Call::Release) => Some(Lock::Free(last)),
            // A read has no defined result, so a history in which it has one stays unknown.
            (_, Call::Read) => Some(*state),
            _ => None,
        }
    }

    /// A refused acquisition only observes that the mutex is held.
    fn reads_only(&self, call: &Call, reply: Option<&Reply>) -> bool {
        matches!((call, reply), (Call::Acquire, Some(Reply::Flag(false))) | (Call::Read, _))
    }
}
