//! The open connections that a revocation ends.
//!
//! A watch, or a link between members, can stay open for months after its handshake. So each
//! connection keeps the chain that the other side has presented, and is checked again whenever the
//! revocation lists change.

use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};

use rustls::pki_types::{CertificateDer, UnixTime};

use crate::refusal::{Refusal, sentence};

/// Returns whether a chain that was accepted at the given time has been revoked.
pub(crate) type RevocationTest = Box<dyn Fn(&[CertificateDer<'static>], UnixTime) -> bool + Send>;

/// The connections to which one file of revocation lists applies.
#[derive(Default)]
pub(crate) struct OpenConnections(Mutex<Table>);

#[derive(Default)]
struct Table {
    is_revoked: Option<RevocationTest>,
    connections: Vec<Weak<Connection>>,
}

#[derive(Debug)]
struct Connection {
    chain: Vec<CertificateDer<'static>>,
    opened: UnixTime,
    is_revoked: AtomicBool,
    /// The task that reads from the connection.
    reader: Mutex<Option<Waker>>,
}

impl OpenConnections {
    /// Adds a connection after its handshake.
    pub(crate) fn add(&self, chain: &[CertificateDer<'static>]) -> Revocable {
        let connection = Arc::new(Connection {
            chain: chain.to_vec(),
            opened: UnixTime::now(),
            is_revoked: AtomicBool::new(false),
            reader: Mutex::default(),
        });
        let mut table = lock(&self.0);
        // The lists may have changed during the handshake.
        if let Some(is_revoked) = &table.is_revoked {
            connection.end_if(is_revoked);
        }
        // Closed connections are removed before the vector would grow.
        if table.connections.len() == table.connections.capacity() {
            table.connections.retain(|connection| connection.strong_count() > 0);
        }
        table.connections.push(Arc::downgrade(&connection));
        Revocable(Some(connection))
    }

    /// Ends the connections that fail a new test, and applies it to later ones too.
    pub(crate) fn apply(&self, is_revoked: RevocationTest) {
        let mut table = lock(&self.0);
        for connection in table.connections.iter().filter_map(Weak::upgrade) {
            connection.end_if(&is_revoked);
        }
        table.is_revoked = Some(is_revoked);
    }
}

impl Connection {
    fn end_if(&self, is_revoked: &RevocationTest) {
        if !is_revoked(&self.chain, self.opened) || self.is_revoked.swap(true, SeqCst) {
            return;
        }
        let name = self.chain.first().and_then(|leaf| crate::names::common_name(leaf));
        tracing::warn!(common_name = name, "closing a connection: its certificate was revoked");
        if let Some(reader) = lock(&self.reader).take() {
            reader.wake();
        }
    }
}

/// A connection's view of its revocation. The default is never revoked.
#[derive(Debug, Default)]
pub(crate) struct Revocable(Option<Arc<Connection>>);

impl Revocable {
    /// Fails if the other side's certificate has been revoked.
    pub(crate) fn check(&self) -> io::Result<()> {
        if self.0.as_ref().is_some_and(|connection| connection.is_revoked.load(SeqCst)) {
            let why = sentence(&Refusal::Revoked.into());
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, why));
        }
        Ok(())
    }

    /// As [`Revocable::check`], and wakes the task at a later revocation. Only the connection's
    /// reader may call it.
    pub(crate) fn check_and_wake(&self, context: &Context<'_>) -> io::Result<()> {
        // The waker is stored first, so that a revocation in between is not missed.
        if let Some(connection) = &self.0 {
            *lock(&connection.reader) = Some(context.waker().clone());
        }
        self.check()
    }

    /// Waits for the revocation, and returns its error.
    pub(crate) async fn revoked(&self) -> io::Error {
        poll_fn(|context| match self.check_and_wake(context) {
            Ok(()) => Poll::Pending,
            Err(error) => Poll::Ready(error),
        })
        .await
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
