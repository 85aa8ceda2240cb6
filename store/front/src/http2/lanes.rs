//! The futures of a connection's *general path*, which serves everything but ordinary unary gRPC
//! calls: requests that have no response headers yet, and response bodies.
//!
//! They wait in one lane for each [`Urgency`], so that the connection can serve renewals and
//! watches alone, and so that many requests of one class cannot hold back another class.

use std::future::Future;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{AbortRegistration, Abortable};
use futures_util::stream::{FuturesUnordered, StreamExt};
use http::Response;
use http_body::{Body as HttpBody, Frame};

use super::connection::Connection;
use super::urgency::Urgency;
use super::work::WorkTimer;
use crate::body::{Body, CutShort};

/// Reset requests on the general path that a connection holds. Further ones are freed without a
/// time limit, or a client could reset them faster than they are freed.
const RESETS_HELD_MAX: usize = 256;

/// A request whose response headers are not ready. It resolves to its stream ID and its response.
pub(super) type ResponseFuture = Pin<Box<dyn Future<Output = (u32, Response<Body>)> + Send>>;

/// The result of polling some futures.
#[derive(Default)]
pub(super) struct PollSummary {
    /// The number of futures that were ready.
    pub(super) ready: usize,
    /// Whether a time limit ended the polling, so that more may be ready.
    pub(super) is_cut_short: bool,
}

/// The lanes of a connection. A lane is allocated on first use, because most connections make only
/// unary calls.
#[derive(Default)]
pub(super) struct Lanes([Option<Box<Lane>>; Urgency::ALL.len()]);

#[derive(Default)]
struct Lane {
    requests: FuturesUnordered<Abortable<ResponseFuture>>,
    bodies: FuturesUnordered<Abortable<NextFrame>>,
    /// Requests that have not been polled yet. After a poll that ran out of time, this is an upper
    /// bound.
    new_requests: usize,
    /// Whether bodies were added since the lane was last polled. They have registered no waker yet.
    has_new_bodies: bool,
}

impl Lanes {
    fn get(&self, urgency: Urgency) -> Option<&Lane> {
        self.0[urgency as usize].as_deref()
    }

    fn get_or_create(&mut self, urgency: Urgency) -> &mut Lane {
        self.0[urgency as usize].get_or_insert_default()
    }

    pub(super) fn push_request(
        &mut self,
        urgency: Urgency,
        request: ResponseFuture,
        abort: AbortRegistration,
    ) {
        let lane = self.get_or_create(urgency);
        lane.requests.push(Abortable::new(request, abort));
        lane.new_requests += 1;
    }

    /// Schedules a response body to be polled for one frame. The body then returns to the
    /// connection, which schedules it again when its stream has room.
    pub(super) fn push_body(
        &mut self,
        urgency: Urgency,
        stream: u32,
        body: Body,
        abort: AbortRegistration,
    ) {
        let lane = self.get_or_create(urgency);
        lane.bodies.push(Abortable::new(NextFrame { stream, body: Some(body) }, abort));
        lane.has_new_bodies = true;
    }

    /// Whether the connection has ever had a request of this class.
    pub(super) fn was_used(&self, urgency: Urgency) -> bool {
        self.get(urgency).is_some()
    }

    /// The number of requests of this class that have not been polled yet.
    pub(super) fn new_requests(&self, urgency: Urgency) -> usize {
        self.get(urgency).map_or(0, |lane| lane.new_requests)
    }

    /// Whether one of these lanes has a body that has not been polled yet.
    pub(super) fn has_new_bodies(&self, urgencies: &[Urgency]) -> bool {
        urgencies.iter().filter_map(|urgency| self.get(*urgency)).any(|lane| lane.has_new_bodies)
    }

    /// Polls these lanes, each for about `limit` of CPU time, and gives the results to the
    /// connection.
    pub(super) fn poll(
        &mut self,
        urgencies: &[Urgency],
        limit: Duration,
        connection: &mut Connection,
        context: &mut Context<'_>,
    ) -> PollSummary {
        let mut polled = PollSummary::default();
        for urgency in urgencies {
            let futures: usize = self.0.iter().flatten().map(|lane| lane.len()).sum();
            // The future of a reset stream stays until it is polled.
            let excess_resets = futures.saturating_sub(connection.streams.len() + RESETS_HELD_MAX);
            if let Some(lane) = &mut self.0[*urgency as usize] {
                lane.poll(limit, excess_resets, connection, context, &mut polled);
            }
        }
        polled
    }
}

impl Lane {
    fn len(&self) -> usize {
        self.requests.len() + self.bodies.len()
    }

    /// Polls the requests and then the bodies, for about `limit` of CPU time. The limit applies
    /// only after `excess_resets` futures of reset streams have been freed.
    fn poll(
        &mut self,
        limit: Duration,
        mut excess_resets: usize,
        connection: &mut Connection,
        context: &mut Context<'_>,
        polled: &mut PollSummary,
    ) {
        let mut waiting = std::mem::take(&mut self.new_requests);
        self.has_new_bodies = false;
        if self.len() == 0 {
            return;
        }
        let mut timer = WorkTimer::start();
        while let Poll::Ready(Some(answer)) = self.requests.poll_next_unpin(context) {
            match answer {
                Ok((stream, response)) => connection.respond(stream, response),
                Err(_aborted) => excess_resets = excess_resets.saturating_sub(1),
            }
            polled.ready += 1;
            waiting = waiting.saturating_sub(1);
            // New requests get half of the time, so that they cannot hold back open streams.
            if excess_resets == 0 && timer.exceeds(limit / 2) {
                self.new_requests = waiting;
                polled.is_cut_short = true;
                break;
            }
        }
        while let Poll::Ready(Some(frame)) = self.bodies.poll_next_unpin(context) {
            match frame {
                Ok((stream, body, frame)) => connection.on_body_frame(stream, body, frame),
                Err(_aborted) => excess_resets = excess_resets.saturating_sub(1),
            }
            polled.ready += 1;
            if excess_resets == 0 && timer.exceeds(limit) {
                polled.is_cut_short = true;
                break;
            }
        }
    }
}

/// A future of the next frame of a response body; it returns the body too.
struct NextFrame {
    stream: u32,
    body: Option<Body>,
}

impl Future for NextFrame {
    type Output = (u32, Body, Option<Result<Frame<Bytes>, CutShort>>);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let body = self.body.as_mut().expect("polled no more once it is ready");
        let frame = ready!(pin!(body).poll_frame(context));
        let body = self.body.take().expect("it was there a moment ago");
        Poll::Ready((self.stream, body, frame))
    }
}
