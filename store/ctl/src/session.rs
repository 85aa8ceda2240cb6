//! The client of long-running commands: it logs in again when its token is refused, and reconnects
//! when a member fails.
//!
//! Any call may be sent more than once, so only idempotent requests belong here. All methods are
//! cancel-safe: a call takes the connection out of the session, and puts it back only when it has
//! completed.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_client::{CallError, is_token_refusal, login};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::address::Endpoint;
use super::connection::{Client, Connection};
use super::errors::{Refusal, explain};
use super::failover::no_answer;
use super::style::Style;

/// The pause after the first failure; it doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// How often in a row a call logs in again after a refused token, before it gives up.
const LOGINS: u32 = 5;
/// etcdctl's defaults of --keepalive-time and --keepalive-timeout.
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(6));

/// A connection to a cluster that outlasts members and tokens.
pub(super) struct Session<'a> {
    connection: &'a Connection,
    /// The endpoints, rotated before each reconnection so that another member is tried first.
    endpoints: Vec<Endpoint>,
    client: Option<Client>,
    /// How long a call is retried after its first failure; `None` means forever.
    pub(super) patience: Option<Duration>,
    /// The time limit of one attempt of [`Session::call`]; `None` means no limit.
    pub(super) timeout: Option<Duration>,
    /// When the last attempt of [`Session::call`] was sent.
    pub(super) sent: Instant,
    /// Whether the last [`Session::call`] was sent more than once.
    pub(super) was_repeated: bool,
}

/// The failures of one call since its last success.
#[derive(Default)]
struct Failures {
    /// When the first failure in `count` occurred.
    since: Option<Instant>,
    /// The number of failures other than refused tokens. It determines the next pause.
    count: u32,
    /// The number of tokens refused in a row.
    logins: u32,
}

impl<'a> Session<'a> {
    /// Connects and logs in. A wrong password is reported at once, and so is an unreachable
    /// cluster, except under the name etcdctl, which waits for it.
    pub(super) async fn open(connection: &'a Connection) -> Result<Session<'a>> {
        let mut session = Session::lazy(connection);
        match connection.connect().await {
            Ok(client) => session.client = Some(client),
            Err(error) if Style::get().is_etcdctl && !error.is::<Refusal>() => {}
            Err(error) => return Err(error),
        }
        Ok(session)
    }

    /// Creates a session that connects with its first call. Use it for a cluster that has responded
    /// before: unlike `open`, it does not report a wrong address at once.
    pub(super) fn lazy(connection: &'a Connection) -> Session<'a> {
        synod_client::set_keep_alive(KEEP_ALIVE.0, KEEP_ALIVE.1);
        let endpoints = connection.endpoints.clone();
        Session {
            connection,
            endpoints,
            client: None,
            patience: None,
            timeout: Some(connection.timeout),
            sent: Instant::now(),
            was_repeated: false,
        }
    }

    /// Sends a unary request, and retries it after transient failures.
    pub(super) async fn call<M: Message + Default>(
        &mut self,
        method: Method,
        request: &impl Message,
    ) -> Result<M> {
        self.connection.limits.check_request(request.encoded_len())?;
        let mut failures = Failures::default();
        let limit = self.timeout.unwrap_or(Duration::MAX);
        self.was_repeated = false;
        loop {
            let attempt = async {
                // A frozen member must not use up the time that another one needs.
                let connect_limit = if self.endpoints.len() > 1 { limit } else { Duration::MAX };
                let connecting = tokio::time::timeout(connect_limit, self.client());
                let mut client = connecting.await.ok().context("connecting has timed out")??;
                self.sent = Instant::now();
                let Ok(response) =
                    tokio::time::timeout(limit, client.call::<M>(method, request)).await
                else {
                    return Err(no_answer(&client, limit));
                };
                let response = response.map_err(|error| explain(error, ""))?;
                self.client = Some(client);
                Ok(response)
            };
            match attempt.await {
                Ok(response) => {
                    self.connection.limits.check_answer(response.encoded_len())?;
                    return Ok(response);
                }
                Err(error) => self.recover(error, &mut failures).await?,
            }
            self.was_repeated |= failures.count > 0;
        }
    }

    /// Sends a request and passes each streamed response to `on`. It is retried only until the
    /// first response, because a retry would deliver the stream from its beginning again.
    pub(super) async fn download<M: Message + Default>(
        &mut self,
        method: Method,
        request: &impl Message,
        mut on: impl FnMut(M) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut failures = Failures::default();
        let mut has_begun = false;
        loop {
            let attempt = async {
                let mut client = self.client().await?;
                let streaming = client.stream(method, request, |part| {
                    has_begun = true;
                    on(part)
                });
                streaming.await.map_err(|error| explain(error, ""))
            };
            match attempt.await {
                Err(error) if !has_begun => self.recover(error, &mut failures).await?,
                outcome => return outcome,
            }
        }
    }

    /// Runs a watch, and passes each response to `on`. After a failure, the watch resumes after its
    /// last event. Returns when `on` breaks, or after `on` was given the server's cancellation.
    pub(super) async fn watch(
        &mut self,
        create: pb::WatchCreateRequest,
        on: impl FnMut(pb::WatchResponse) -> ControlFlow<()>,
    ) -> Result<()> {
        self.watch_with(create, &mut unbounded_channel().1, on).await
    }

    /// As [`Session::watch`]; the requests in `more` are sent on its stream.
    pub(super) async fn watch_with(
        &mut self,
        mut create: pb::WatchCreateRequest,
        more: &mut UnboundedReceiver<pb::WatchRequest>,
        mut on: impl FnMut(pb::WatchResponse) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut failures = Failures::default();
        loop {
            let request = pb::WatchRequest {
                request_union: Some(RequestUnion::CreateRequest(create.clone())),
            };
            let attempt = async {
                let mut client = self.client().await?;
                // With this header, a member that has lost its leader closes the stream, so that
                // the watch can move to another member.
                if self.endpoints.len() > 1 {
                    client.set_metadata(vec![("hasleader".to_owned(), "true".to_owned())]);
                }
                let mut outcome =
                    Err(CallError::Lost(anyhow!("the server closed the watch stream")));
                let watching = client.converse(
                    Method::Watch,
                    &request,
                    more,
                    |response: pb::WatchResponse| {
                        // A refused token arrives as a cancellation. Hide it from `on`, so that the
                        // watch resumes after a new login.
                        if response.canceled
                            && is_token_refusal(&response.cancel_reason)
                            && login::can_log_in()
                        {
                            outcome = Err(CallError::Refused(response.cancel_reason));
                            return ControlFlow::Break(());
                        }
                        failures = Failures::default();
                        create.start_revision = resume_revision(create.start_revision, &response);
                        let is_canceled = response.canceled;
                        if on(response).is_continue() && !is_canceled {
                            return ControlFlow::Continue(());
                        }
                        outcome = Ok(());
                        ControlFlow::Break(())
                    },
                );
                watching.await.and(outcome).map_err(|error| explain(error, ""))
            };
            match attempt.await {
                Ok(()) => return Ok(()),
                Err(error) => self.recover(error, &mut failures).await?,
            }
        }
    }

    /// Takes the connection, or opens one.
    async fn client(&mut self) -> Result<Client> {
        if let Some(client) = self.client.take() {
            return Ok(client);
        }
        // Rotate before connecting, so that a cancelled attempt also leads to the next endpoint.
        self.endpoints.rotate_left(1);
        self.connection.connect_to(&self.endpoints, Vec::new()).await
    }

    /// Decides whether to retry after an error. Returns `Ok` for a retry: at once after a refused
    /// token, and otherwise after a pause. Returns the error if it is permanent, or the logins or
    /// `patience` are used up.
    async fn recover(&self, error: anyhow::Error, failures: &mut Failures) -> Result<()> {
        match error.downcast_ref::<Refusal>() {
            Some(refusal) if is_token_refusal(&refusal.message) => {
                failures.logins += 1;
                login::forget_tokens();
                let may_log_in_again = login::can_log_in() && failures.logins <= LOGINS;
                return if may_log_in_again { Ok(()) } else { Err(error) };
            }
            Some(refusal) if !refusal.is_transient => return Err(error),
            _ => failures.logins = 0,
        }
        let since = *failures.since.get_or_insert_with(Instant::now);
        if self.patience.is_some_and(|patience| since.elapsed() >= patience) {
            return Err(error);
        }
        // Stay silent during a quick failover, and report an outage once, at the sixth failure.
        // Under the name etcdctl, timeouts and unreachable endpoints have been logged already.
        if failures.count == 5 && !Style::get().is_etcdctl {
            eprintln!("synod: {error:#}; retrying");
        }
        // The limit on the exponent only prevents an overflow.
        let pause: Duration = FIRST_PAUSE * (1 << failures.count.min(8));
        tokio::time::sleep(pause.min(LONGEST_PAUSE)).await;
        failures.count = failures.count.saturating_add(1);
        Ok(())
    }
}

/// The revision at which a watch that started at `start` continues after this response.
fn resume_revision(start: i64, response: &pb::WatchResponse) -> i64 {
    let current = response.header.as_ref().map_or(0, |header| header.revision);
    start.max(match response.events.last() {
        Some(event) => event.kv.as_ref().map_or(0, |pair| pair.mod_revision) + 1,
        // The events between `start` and the current revision are still to come.
        None if response.created && start > 0 => start,
        // After a progress notification, or the creation of a watch from now on, no event is
        // pending.
        None => current + 1,
    })
}

#[cfg(test)]
mod tests {
    use synod_api::mvccpb::{Event, KeyValue};

    use super::*;

    /// A resumed watch neither repeats nor skips an event.
    #[test]
    fn watches_resume_after_the_last_event() {
        let header = Some(pb::ResponseHeader { revision: 9, ..pb::ResponseHeader::default() });
        let progress = pb::WatchResponse { header, ..pb::WatchResponse::default() };
        let created = pb::WatchResponse { created: true, ..progress.clone() };
        let kv = Some(KeyValue { mod_revision: 5, ..KeyValue::default() });
        let event = pb::WatchResponse {
            events: vec![Event { kv, ..Event::default() }],
            ..progress.clone()
        };
        assert_eq!(resume_revision(0, &created), 10);
        assert_eq!(resume_revision(3, &created), 3);
        assert_eq!(resume_revision(3, &event), 6);
        assert_eq!(resume_revision(6, &progress), 10);
        assert_eq!(resume_revision(20, &progress), 20);
    }
}
