//! The revisions of a range of keys, in order, from a watch that knows when it has caught up.
//!
//! A watch has no end, and sends nothing for a revision that changes none of its keys. So the feed
//! asks for a progress notification, which follows all earlier events. Old releases of etcd send
//! that notification too early; see [`Completion`] for what is done there.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use futures_util::FutureExt;
use futures_util::future::{Fuse, LocalBoxFuture};
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::revision::{KeyRange, Revision};
use crate::session::Session;

/// The time without a response after which the feed asks for a progress notification.
const PROGRESS_EVERY: Duration = Duration::from_millis(20);
/// The time without an event after which [`Completion::Silence`] assumes that none is pending. etcd
/// serves lagging watches every 100 ms.
const SILENCE: Duration = Duration::from_secs(2);

/// How a feed knows that it has all events up to a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Completion {
    /// The server confirms it with a progress notification.
    Progress,
    /// The watch covers all keys, so every revision has an event.
    AllKeys,
    /// No event has arrived for a while. That proves nothing, and is the last resort for a user of
    /// an old etcd who may not read all keys.
    Silence,
}

/// The server has cancelled the watch.
#[derive(Debug, thiserror::Error)]
#[error("the watch was cancelled: {0}")]
pub(super) struct Cancelled(pub(super) String);

pub(super) struct Feed<'a> {
    keys: KeyRange,
    /// Whether the events have the former values.
    pub(super) has_former_values: bool,
    completion: Completion,
    patience: Duration,
    /// Runs the watch. It is polled only while no revision waits, which bounds the memory.
    watching: Fuse<LocalBoxFuture<'a, Result<()>>>,
    responses: UnboundedReceiver<pb::WatchResponse>,
    requests: UnboundedSender<pb::WatchRequest>,
    is_created: bool,
    waiting: VecDeque<Revision>,
    /// All revisions up to this one were returned, or are in `waiting`.
    reached: i64,
    /// A revision that is known to change one of the keys; 0 if there is none.
    expected: i64,
}

impl<'a> Feed<'a> {
    /// A feed that begins with the revision `first`. It connects when it is first read.
    pub(super) fn new(
        mut session: Session<'a>,
        keys: KeyRange,
        first: i64,
        with_former_values: bool,
        completion: Completion,
    ) -> Feed<'a> {
        let watched = if completion == Completion::AllKeys { KeyRange::ALL } else { keys.clone() };
        let create = pb::WatchCreateRequest {
            key: watched.key,
            range_end: watched.end,
            start_revision: first,
            prev_kv: with_former_values,
            ..pb::WatchCreateRequest::default()
        };
        let patience = session.patience.unwrap_or(Duration::MAX);
        let (requests, mut more) = unbounded_channel();
        let (sender, responses) = unbounded_channel();
        let watching = async move {
            let pass_on = |response| {
                sender.send(response).map_or(ControlFlow::Break(()), ControlFlow::Continue)
            };
            session.watch_with(create, &mut more, pass_on).await
        };
        Feed {
            keys,
            has_former_values: with_former_values,
            completion,
            patience,
            watching: watching.boxed_local().fuse(),
            responses,
            requests,
            is_created: false,
            waiting: VecDeque::new(),
            reached: first - 1,
            expected: 0,
        }
    }

    /// Notes that a revision has changed one of the keys, so that its event is certain to come.
    pub(super) fn expect(&mut self, revision: i64) {
        self.expected = self.expected.max(revision);
    }

    /// The next revision that changed one of the keys; `None` if there is no more up to `last`. The
    /// cluster must have reached `last`.
    pub(super) async fn next(&mut self, last: i64) -> Result<Option<Revision>> {
        let mut heard_at = Instant::now();
        while self.waiting.is_empty() && self.reached < last {
            tokio::select! {
                biased;
                Some(response) = self.responses.recv() => {
                    self.receive(response)?;
                    heard_at = Instant::now();
                }
                // Without an error, the last response says why the watch has ended.
                outcome = &mut self.watching => outcome?,
                () = tokio::time::sleep(PROGRESS_EVERY) => {
                    let is_silent = self.on_silence(heard_at.elapsed())?;
                    if is_silent {
                        return Ok(None);
                    }
                }
            }
        }
        Ok(self.waiting.pop_front_if(|revision| revision.number <= last))
    }

    /// Handles a pause of the watch. Returns whether the pause has to count as its end.
    fn on_silence(&self, silence: Duration) -> Result<bool> {
        if silence >= self.patience {
            bail!(
                "the watch has made no progress for {:?} after revision {}; check `synod status`",
                self.patience,
                self.reached
            );
        }
        let may_be_complete = self.is_created && self.reached >= self.expected;
        if may_be_complete && self.completion == Completion::Progress {
            // A server ignores the request while the watch lags, so it is repeated.
            let progress = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
            let _ = self.requests.send(pb::WatchRequest { request_union: Some(progress) });
        }
        Ok(may_be_complete && self.completion == Completion::Silence && silence >= SILENCE)
    }

    fn receive(&mut self, response: pb::WatchResponse) -> Result<()> {
        if response.compact_revision > 0 {
            return Err(compacted_meanwhile(self.reached + 1));
        }
        if response.canceled {
            return Err(Cancelled(response.cancel_reason).into());
        }
        if response.created {
            self.is_created = true;
        } else if response.events.is_empty() && self.completion == Completion::Progress {
            self.reached = self.reached.max(response.header.map_or(0, |header| header.revision));
        }
        for mut revision in Revision::group(response.events) {
            self.reached = self.reached.max(revision.number);
            revision.changes.retain(|change| self.keys.contains(&change.key));
            if !revision.changes.is_empty() {
                self.waiting.push_back(revision);
            }
        }
        Ok(())
    }
}

pub(super) fn compacted_meanwhile(revision: i64) -> anyhow::Error {
    anyhow!(
        "revision {revision} was compacted while it was read; run the command again, with --backup URL if the cluster has a backup"
    )
}
