//! Completes *unread* replies. The thread that applies commands leaves out reads of many keys and
//! values that are on disk, so that they do not delay later commands. Another thread reads them
//! before the reply is sent.

use crate::error::OpError;
use crate::op::{OpReply, PutReply, RangeReply, TxnOpReply, TxnReply, Unread};

impl Unread {
    fn read(&self) -> Result<RangeReply, OpError> {
        self.view.range_reply(&self.request, self.revision, self.now, true)
    }
}

impl PartialEq for Unread {
    fn eq(&self, other: &Unread) -> bool {
        self.read() == other.read()
    }
}

impl Eq for Unread {}

impl PutReply {
    fn read(&mut self) -> Result<(), OpError> {
        let Some(pair) = &mut self.prev_kv else { return Ok(()) };
        self.holes.fill(pair)
    }
}

impl TxnReply {
    /// As [`OpReply::is_unread`].
    #[must_use]
    pub fn is_unread(&self) -> bool {
        self.responses.iter().any(|response| match response {
            TxnOpReply::Unread(_) => true,
            TxnOpReply::Txn(inner) => inner.is_unread(),
            TxnOpReply::Range(range) => range.kvs.is_unread(),
            TxnOpReply::Put(put) => !put.holes.is_empty(),
            TxnOpReply::DeleteRange(delete) => delete.prev_kvs.is_unread(),
        })
    }

    /// As [`OpReply::read`].
    ///
    /// # Errors
    /// [`OpError::Unreadable`].
    pub fn read(&mut self) -> Result<(), OpError> {
        for response in &mut self.responses {
            match response {
                TxnOpReply::Unread(unread) => *response = TxnOpReply::Range(unread.read()?),
                TxnOpReply::Txn(inner) => inner.read()?,
                TxnOpReply::Range(range) => range.kvs.read()?,
                TxnOpReply::Put(put) => put.read()?,
                TxnOpReply::DeleteRange(delete) => delete.prev_kvs.read()?,
            }
        }
        Ok(())
    }
}

impl OpReply {
    /// Whether the reply must be [read](OpReply::read) before it is used. Only a store with
    /// [`Store::put_off_reads`](crate::Store::put_off_reads) returns such replies.
    #[must_use]
    pub fn is_unread(&self) -> bool {
        match self {
            OpReply::Put(put) => !put.holes.is_empty(),
            OpReply::DeleteRange(delete) => delete.prev_kvs.is_unread(),
            OpReply::Txn(txn) => txn.is_unread(),
            _ => false,
        }
    }

    /// Completes the reply from the state that it belongs to. May take long, and wait for the disk.
    ///
    /// # Errors
    /// [`OpError::Unreadable`].
    pub fn read(&mut self) -> Result<(), OpError> {
        match self {
            OpReply::Put(put) => put.read(),
            OpReply::DeleteRange(delete) => delete.prev_kvs.read(),
            OpReply::Txn(txn) => txn.read(),
            _ => Ok(()),
        }
    }
}
