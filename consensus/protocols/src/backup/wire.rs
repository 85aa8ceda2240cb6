//! The encoding of primary-backup's messages and records.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_core::wire::{BytesMut, Reader};
use synod_core::{NodeId, Wire, WireError, wire_enum};

use super::message::{Record, Replication, View, ViewNumber};

wire_enum!(Replication { 0 Sync, 1 Async });

impl Wire for View {
    fn encode(&self, out: &mut BytesMut) {
        self.number.encode(out);
        self.primary.encode(out);
        self.backups.iter().copied().collect::<Vec<NodeId>>().encode(out);
        self.members.encode(out);
        self.replication.encode(out);
        self.loss.encode(out);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let view = View {
            number: ViewNumber::decode(from)?,
            primary: Option::decode(from)?,
            backups: Vec::<NodeId>::decode(from)?.into_iter().collect::<BTreeSet<_>>(),
            members: Arc::decode(from)?,
            replication: Replication::decode(from)?,
            loss: ViewNumber::decode(from)?,
        };
        if !view.is_sound() {
            return Err(WireError::Invalid {
                what: "view",
                value: view.number.0,
                allowed: "a primary and backups among the voters",
            });
        }
        Ok(view)
    }
}

wire_enum!(Record {
    1 Life(life),
    2 View(view),
    3 Promised(ballot),
    4 Accepted { ballot, next },
    5 Base(last),
    6 Entry { at, entry },
});

#[cfg(test)]
mod tests {
    use synod_core::Members;

    use super::*;

    /// A view is refused on input if its primary is missing, no voter, or its own backup.
    #[test]
    fn unsound_views_are_refused() {
        let sound = View {
            number: ViewNumber(1),
            primary: Some(NodeId(1)),
            backups: BTreeSet::from([NodeId(2)]),
            ..View::initial(&Members::of([NodeId(1), NodeId(2)]))
        };
        assert_eq!(View::decode_all(sound.to_bytes()), Ok(sound.clone()));
        for primary in [None, Some(NodeId(0)), Some(NodeId(2)), Some(NodeId(3))] {
            assert!(
                View::decode_all(View { primary, ..sound.clone() }.to_bytes()).is_err(),
                "{primary:?}"
            );
        }
        let late = View { loss: ViewNumber(2), ..sound };
        assert!(View::decode_all(late.to_bytes()).is_err());
    }
}
