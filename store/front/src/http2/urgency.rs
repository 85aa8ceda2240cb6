//! Which requests a connection serves while its other work waits for a turn. A connection that has
//! used up its share of the event loop takes turns with other such connections.

use synod_api::Method;

use crate::http::gateway_path;

/// The class of a request other than an ordinary unary gRPC call. Each class has its own queue and
/// its own limit of CPU time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Urgency {
    /// A stream of lease renewals. If it waits too long, the client loses its locks and its keys.
    Renewals,
    /// A watch, or the observer of an election. It is apart from renewals because a client may
    /// create thousands at once.
    Events,
    /// Any other request.
    #[default]
    Ordinary,
}

impl Urgency {
    /// All classes, in the order in which they are served.
    pub(super) const ALL: [Urgency; 3] = [Urgency::Renewals, Urgency::Events, Urgency::Ordinary];

    /// The classes that do not wait for a turn.
    pub(super) const URGENT: [Urgency; 2] = [Urgency::Renewals, Urgency::Events];

    /// The class of a request for this path of gRPC or of the JSON gateway.
    pub(super) fn of(path: &str) -> Urgency {
        let method = match gateway_path(path) {
            Some(path) => Method::by_rest(&path),
            None => Method::by_path(path),
        };
        match method {
            Some(Method::LeaseKeepAlive) => Urgency::Renewals,
            Some(Method::Watch | Method::Observe) => Urgency::Events,
            _ => Urgency::Ordinary,
        }
    }
}
