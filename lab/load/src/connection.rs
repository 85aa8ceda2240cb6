//! A connection with its socket.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll};

use anyhow::{Result, anyhow, bail};
use synod_client::transport::{self, Transport};
use synod_client::{ServerAddress, login};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::wire::{Received, Wire, written};

/// Bytes of one read.
const READ_MAX: usize = 256 * 1024;
thread_local! {
    /// The read buffer, shared by all connections of a thread.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_MAX]);
}

/// A connection with its socket.
pub(crate) struct Connection {
    pub(crate) endpoint: ServerAddress,
    socket: Transport,
    pub(crate) wire: Wire,
}

impl Connection {
    /// Opens a connection, as this process's user if it has one.
    pub(crate) async fn connect(endpoint: ServerAddress) -> Result<Connection> {
        let mut wire = Wire::new(endpoint.authority());
        if let Some(token) = login::token(endpoint).await? {
            wire.set_token(token);
        }
        let socket = transport::open(endpoint).await?;
        Ok(Connection { endpoint, socket, wire })
    }

    /// Reads the available data; whether there was any.
    pub(crate) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        received: &mut dyn FnMut(Received<'_>),
    ) -> Result<bool> {
        SCRATCH.with_borrow_mut(|scratch| {
            let mut buffer = ReadBuf::new(scratch);
            match Pin::new(&mut self.socket).poll_read(context, &mut buffer)? {
                Poll::Pending => Ok(false),
                Poll::Ready(()) if buffer.filled().is_empty() => {
                    bail!("the server closed the connection")
                }
                Poll::Ready(()) => {
                    self.wire.take(buffer.filled(), received).map_err(|why| anyhow!(why))?;
                    Ok(true)
                }
            }
        })
    }

    /// Writes, and reads a bounded amount; the task is woken if there is more.
    pub(crate) fn poll_turn(
        &mut self,
        context: &mut Context<'_>,
        received: &mut dyn FnMut(Received<'_>),
    ) -> Result<()> {
        let mut reads = 0;
        while self.poll_read(context, received)? {
            reads += 1;
            if reads == 16 {
                context.waker().wake_by_ref();
                break;
            }
        }
        self.poll_write(context)
    }

    pub(crate) fn poll_write(&mut self, context: &mut Context<'_>) -> Result<()> {
        while !self.wire.out().is_empty() {
            match Pin::new(&mut self.socket).poll_write(context, self.wire.out())? {
                Poll::Pending => break,
                Poll::Ready(bytes) => written(self.wire.out(), bytes),
            }
        }
        // What TLS cannot send now is sent with the next call; the socket wakes the task for it.
        let _ = Pin::new(&mut self.socket).poll_flush(context)?;
        Ok(())
    }
}
