//! Applies exactly-once requests, and keeps their replies for clients that trust no single replica;
//! see [`once`](crate::once).

use bytes::Bytes;
use synod_core::{Audience, NodeId};

use super::Store;
use crate::error::OpError;
use crate::once::{ANSWER_BYTES_MAX, Answered, ClientRequest, Once};
use crate::op::{Op, OpReply, RangeRequest, Reply, Txn, TxnOp};

impl Store {
    /// Keeps the replies to exactly-once requests from now on. The caller must call `take_answers`
    /// regularly, because nothing else drops them.
    pub fn keep_answers(&mut self) {
        self.answers.get_or_insert_default();
    }

    /// Returns the replies since the last call, in order.
    pub fn take_answers(&mut self) -> Vec<Answered> {
        self.answers.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Applies a request, unless it was applied before.
    pub(crate) fn apply_once(&mut self, once: &Once, origin: NodeId, audience: Audience) -> Reply {
        // Otherwise a client could send operations that are reserved for members and
        // administrators.
        if !once.request.is_a_clients() {
            return self.reply(Err(OpError::Malformed));
        }
        let is_new = self.clients.enter(once.client, once.number, self.applied.0);
        if !is_new {
            return self.reply(Err(OpError::AlreadyDone));
        }
        // All replicas reply, not only the one that ordered the request.
        let audience = if self.answers.is_some() { Audience::Client } else { audience };
        let reply = self.execute_request(&once.request, origin, audience);
        if let Some(answers) = &mut self.answers {
            answers.push(Answered {
                client: once.client,
                number: once.number,
                reply: reply.clone(),
            });
        }
        reply
    }

    /// Executes the first occurrence of an exactly-once request.
    fn execute_request(
        &mut self,
        request: &ClientRequest,
        origin: NodeId,
        audience: Audience,
    ) -> Reply {
        // These requests carry no user name, so their permissions cannot be checked.
        if self.directory.is_guarded {
            return self.reply(Err(OpError::Unnamed));
        }
        match request {
            // Every member keeps the reply in memory for a while.
            ClientRequest::Op(op) if self.reply_bytes(op) > ANSWER_BYTES_MAX => {
                self.reply(Err(OpError::AnswerTooLarge))
            }
            ClientRequest::Op(op) => self.apply_op(op, origin, audience),
            ClientRequest::Lease(id) => {
                let keys = self.leases.keys_after(*id, b"").map(Bytes::copy_from_slice);
                let lease = self.leases.get(*id).map(|lease| (lease.ttl, keys.collect()));
                self.reply(Ok(OpReply::Lease(lease)))
            }
            ClientRequest::Leases => {
                let ids = self.leases.iter().map(|(id, _)| id).collect();
                self.reply(Ok(OpReply::Leases(ids)))
            }
        }
    }

    /// Estimates the bytes that an operation's ranges and deletions would return now. Both branches
    /// of a transaction count. The previous pairs of puts do not.
    fn reply_bytes(&self, op: &Op) -> u64 {
        match op {
            Op::DeleteRange(delete) if delete.prev_kv => self.view().range_bytes(&RangeRequest {
                key: delete.key.clone(),
                range_end: delete.range_end.clone(),
                ..RangeRequest::default()
            }),
            Op::Txn(txn) => self.txn_reply_bytes(txn),
            _ => 0,
        }
    }

    fn txn_reply_bytes(&self, txn: &Txn) -> u64 {
        let each = txn.success.iter().chain(&txn.failure).map(|op| match op {
            TxnOp::Range(range) => self.view().range_bytes(range),
            TxnOp::DeleteRange(delete) => self.reply_bytes(&Op::DeleteRange(delete.clone())),
            TxnOp::Txn(inner) => self.txn_reply_bytes(inner),
            TxnOp::Put(_) | TxnOp::Empty => 0,
        });
        each.sum()
    }
}

#[cfg(test)]
mod tests {
    use synod_core::{Command, CommandId, Frozen, Index, Machine, SnapshotRef, Wire};

    use super::*;
    use crate::once::ClientId;
    use crate::op::Put;

    fn command(client: u128, number: u64, value: &'static str) -> Command {
        let put = Op::Put(Put { key: "k".into(), value: value.into(), ..Put::default() });
        let once = Once { client: ClientId(client), number, request: ClientRequest::Op(put) };
        let id = CommandId { origin: NodeId(number % 3), number };
        Command { id, payload: Op::Once(Box::new(once)).payload() }
    }

    fn copy(store: &Store) -> Store {
        let snapshot = SnapshotRef::in_memory(store.applied(), store.freeze().into_bytes().into());
        let mut copy = Store::new();
        copy.restore(&snapshot).expect("it was just written");
        assert_eq!(copy.digest(), store.digest());
        copy
    }

    /// A request that two replicas had ordered is applied once, even with a snapshot in between,
    /// and both replicas have its reply.
    #[test]
    fn a_wish_is_carried_out_once() {
        let mut store = Store::new();
        store.keep_answers();
        let first = store.apply(Index(1), &command(7, 1, "a"), Audience::None);
        assert_eq!(first.revision, 2);
        assert_eq!(
            store.take_answers(),
            [Answered { client: ClientId(7), number: 1, reply: first }],
            "whoever was asked, all answer"
        );
        for mut store in [copy(&store), store] {
            let again = store.apply(Index(2), &command(7, 1, "a"), Audience::Client);
            assert_eq!(again, Reply { revision: 2, result: Err(OpError::AlreadyDone) });
            assert_eq!(store.take_answers(), []);
            // Clients' numbers are independent, and may come in any order.
            assert_eq!(store.apply(Index(3), &command(8, 1, "b"), Audience::Client).revision, 3);
            assert_eq!(store.apply(Index(4), &command(7, 3, "c"), Audience::Client).revision, 4);
            assert_eq!(store.apply(Index(5), &command(7, 2, "d"), Audience::Client).revision, 5);
            assert_eq!(
                store.apply(Index(6), &command(7, 3, "c"), Audience::Client).result,
                Err(OpError::AlreadyDone)
            );
        }
    }

    /// A nested request, and operations reserved for members, are refused and not recorded.
    #[test]
    fn not_everything_may_be_wished() {
        let mut store = Store::new();
        let forbidden = ClientRequest::Op(Op::SetQuota { bytes: 1 });
        let once = Once { client: ClientId(1), number: 1, request: forbidden };
        let reply = store.apply_op(&Op::Once(Box::new(once.clone())), NodeId(1), Audience::Client);
        assert_eq!(reply.result, Err(OpError::Malformed));
        assert!(store.clients.is_empty());
        let nested = Once {
            request: ClientRequest::Op(Op::Once(Box::new(once))),
            client: ClientId(1),
            number: 1,
        };
        assert!(Once::decode_all(nested.to_bytes()).is_err());
    }
}
