//! Sends a `put`, `get`, `del` or `txn` to the member that `--member` selects, as the client that
//! `--session` names.

use anyhow::Result;
use clap::Args;
use prost::Message;
use synod_api::Method;

use crate::connection::{Client, Connection};
use crate::named_session::{SessionChoice, Waiting};
use crate::route::{Attempt, MemberChoice, Route};
use crate::target::Target;

/// The flags that say which client calls, and at which member.
#[derive(Args)]
pub struct Caller {
    #[command(flatten)]
    member: MemberChoice,
    #[command(flatten)]
    session: SessionChoice,
}

/// The kind of a call. It decides whether the member must first catch up with the session, and how
/// a failure is explained.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallKind {
    LinearizableRead,
    /// A sequential or causal read.
    SessionRead,
    EventualRead,
    Write,
    Transaction,
}

impl Caller {
    /// Sends one request that changes the store.
    pub(crate) async fn change<M: Message + Default>(
        &self,
        target: &Target,
        kind: CallKind,
        method: Method,
        request: &impl Message,
    ) -> Result<M> {
        let send = async |connection: &Connection, client: &mut Client| {
            connection.change(client, method, request).await
        };
        self.call(target, kind, Vec::new(), send).await
    }

    /// Connects to the chosen member, lets `call` make one call with this metadata, and updates the
    /// session.
    pub(crate) async fn call<T>(
        &self,
        target: &Target,
        kind: CallKind,
        metadata: Vec<(String, String)>,
        call: impl AsyncFnOnce(&Connection, &mut Client) -> Result<T>,
    ) -> Result<T> {
        let (waiting, attempt) = match kind {
            CallKind::LinearizableRead => (Waiting::Never, Some(Attempt::FreshRead)),
            CallKind::SessionRead => (Waiting::Always, Some(Attempt::SessionRead)),
            CallKind::EventualRead => (Waiting::Never, None),
            CallKind::Write => (Waiting::UnlessOrdered, Some(Attempt::Write)),
            CallKind::Transaction => (Waiting::Always, Some(Attempt::Write)),
        };
        let mut route = Route::to_one(target, &self.member).await?;
        let mut client = route.connection.connect_with(metadata).await?;
        let session = self.session.attach(&route, &mut client, waiting).await?;
        if matches!(kind, CallKind::LinearizableRead | CallKind::SessionRead) {
            route.limit_hopeless_read();
        }

        let mut error = match call(&route.connection, &mut client).await {
            Ok(answer) => {
                if let Some(session) = session {
                    session.save(&client)?;
                }
                return Ok(answer);
            }
            Err(error) => error,
        };
        if let Some(attempt) = attempt {
            error = route.explain(error, attempt);
        }
        // The advice is for a session file that has outlived its cluster. A demo's sessions are
        // deleted together with its data.
        if let Some(session) = &session
            && route.demo_sessions().is_none()
        {
            error = session.add_advice(error);
        }
        Err(error)
    }
}
