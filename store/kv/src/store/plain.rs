//! Applies plain puts, without a lease or an option, straight from the bytes of their command.
//!
//! Nearly all commands are of this kind, and every member applies each. Decoding one into an [`Op`]
//! and judging it by the rules for all operations would take as long as storing it. Whatever might
//! be refused is left to those rules.

use std::sync::atomic::Ordering::Relaxed;

use synod_core::Audience;

use super::Store;
use crate::op::{Op, OpReply, PutReply, Reply};
use crate::txn::put_cost;

impl Store {
    /// Applies a plain put that cannot be refused, with the same result as [`Store::apply_op`]. For
    /// any other command it returns `None`, and changes nothing.
    pub(super) fn apply_plain(&mut self, payload: &[u8], audience: Audience) -> Option<Reply> {
        let pair = Op::plain_put(payload)?;
        // This must list every reason for which `apply_op` can refuse a plain put.
        if pair.key.is_empty()
            || self.directory.is_guarded
            || !self.alarms.is_empty()
            || self.exceeds_quota(put_cost(pair.key, pair.value))
            || !self.mvcc.quotas.has_room(pair.key, pair.value.len())
        {
            return None;
        }
        self.counts.puts.fetch_add(1, Relaxed);
        self.write(audience, |writer| writer.set(pair));
        Some(self.reply(Ok(match audience {
            Audience::Client => {
                OpReply::Put(PutReply { revision: self.revision(), ..PutReply::default() })
            }
            Audience::None => OpReply::Silent,
        })))
    }
}

#[cfg(test)]
mod tests {
    use synod_core::{Command, CommandId, Frozen, Index, Machine, NodeId, Rng, Wire};

    use super::*;
    use crate::op::{Alarm, AlarmAction, AlarmKind, Put, PutFlags};

    fn any_op(rng: &mut Rng, store: &Store) -> Op {
        let kind = [AlarmKind::NoSpace, AlarmKind::Corrupt][rng.below(2) as usize];
        match rng.below(40) {
            0 => Op::Alarm(AlarmAction::Activate(Alarm { member: 1, kind })),
            1..8 => Op::Alarm(AlarmAction::Deactivate(Alarm { member: 1, kind })),
            8..12 => Op::SetQuota { bytes: store.size() + rng.below(3_000) },
            12 => Op::LeaseGrant { id: 1, ttl: 60 },
            13 => Op::LeaseRevoke { id: 1 },
            _ => Op::Put(Put {
                key: vec![b'k'; rng.below(9) as usize].into(),
                value: vec![0; rng.below(200) as usize].into(),
                lease: i64::from(rng.below(5) == 0),
                flags: PutFlags { prev_kv: rng.below(9) == 0, ..PutFlags::default() },
            }),
        }
    }

    /// Replies and states are those of decoded operations: at the quota, under alarms, over leased
    /// keys, with users, and for payloads that are cut off or too long.
    #[test]
    fn the_short_way_changes_nothing() {
        let (mut short, mut long, mut rng, mut taken) =
            (Store::new(), Store::new(), Rng::new(1), 0);
        for number in 0..20_000 {
            let mut payload = any_op(&mut rng, &long).to_bytes().to_vec();
            if rng.below(20) == 0 {
                payload.resize(payload.len() + rng.below(5) as usize - 2.min(payload.len()), 0);
            }
            let is_guarded = rng.below(20) == 0;
            (short.directory.is_guarded, long.directory.is_guarded) = (is_guarded, is_guarded);
            let audience = [Audience::Client, Audience::None][rng.below(2) as usize];
            let command =
                Command { id: CommandId { origin: NodeId(1), number }, payload: payload.into() };
            let expected = match Op::decode_all(command.payload.clone()) {
                Ok(op) => long.apply_op(&op, NodeId(1), audience),
                Err(error) => long.reply(Err(error.into())),
            };
            let plain = short.apply_plain(&command.payload, audience);
            taken += usize::from(plain.is_some());
            let reply =
                plain.unwrap_or_else(|| short.apply_command(Index::ZERO, &command, audience));
            assert_eq!(reply, expected, "command {number}");
        }
        assert!(taken > 1_000, "only {taken} took the short way");
        assert_eq!(short.freeze().into_bytes(), long.freeze().into_bytes());
    }
}
