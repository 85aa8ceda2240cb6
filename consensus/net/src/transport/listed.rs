//! Only the member list says where and how a peer is dialled. A URL that has left the list is a
//! *former* URL: anybody may listen there by now, and without TLS nothing would show that.
//!
//! A peer may move before or after its entry changes. If it cannot be dialled at a listed URL in
//! between, it [calls back](super::call_back). That is not enough for an operator who updates all
//! members before restarting the first, because nobody could dial anybody. So a connection that is
//! open stays open until a listed URL answers, as in etcd.

use std::io;
use std::time::Duration;

use synod_core::link::timers::PING_EVERY;
use tokio::time::sleep;

use super::dial::{Dialler, Purpose, Route};
use crate::Address;
use crate::connect::StepLimit;

/// The pause between two attempts to dial a peer that is connected in another way.
pub(super) const DIAL_AGAIN_EVERY: Duration = Duration::from_secs(5);

impl Dialler {
    /// The peer's URLs in the member list. There is at least one.
    pub(super) fn urls(&self) -> Vec<Address> {
        self.listed.borrow().clone()
    }

    pub(super) fn is_listed(&self, route: &Route) -> bool {
        self.listed.borrow().contains(&route.address)
    }

    /// Waits until the route's URL is a former one, or the peer is removed.
    async fn unlisted(&self, route: &Route) {
        _ = self.listed.clone().wait_for(|urls| !urls.contains(&route.address)).await;
    }

    /// Runs `work`, which uses `route`. It does not begin or continue with a former URL.
    pub(super) async fn while_listed<T>(
        &self,
        route: &Route,
        work: impl Future<Output = T>,
    ) -> io::Result<T> {
        tokio::select! {
            biased;
            () = self.unlisted(route) => Err(io::Error::other("the peer's URLs have changed")),
            outcome = work => Ok(outcome),
        }
    }

    /// Waits until the peer can be dialled, at the returned route.
    pub(super) async fn dialable_route(&self, mut limit: StepLimit) -> Route {
        loop {
            for address in self.urls() {
                let route = Route::to_host(&address);
                if self.dial(&route, Purpose::Probe, &mut limit).await.is_ok() {
                    return route;
                }
            }
            sleep(DIAL_AGAIN_EVERY).await;
        }
    }

    /// Waits until an open connection over `route` must be closed because of a change of the URLs.
    /// Returns the route to dial next.
    pub(super) async fn replaces_former_url(&self, route: &Route, limit: StepLimit) -> Route {
        self.unlisted(route).await;
        let must_close = async {
            while self.may_stay_open(route) {
                sleep(PING_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            () = must_close => Route::to_host(&self.urls()[0]),
            next = self.dialable_route(limit) => next,
        }
    }

    /// Whether a connection to a former URL may be used although no listed URL answers.
    fn may_stay_open(&self, route: &Route) -> bool {
        // A member without TLS admits anybody as the peer, so plain text reveals nothing more.
        let has_tls = self.identity.addresses.iter().any(|own| own.scheme.is_tls());
        let is_way_round_tls = has_tls && !route.address.scheme.is_tls();
        // A peer that has only been updated still dials this member. A stranger that took the URL
        // while the peer was down does not.
        !is_way_round_tls && self.call_backs.are_possible()
    }
}
