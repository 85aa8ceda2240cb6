//! The encoding of PBFT's messages and records.
//!
//! Digests of received contents are always computed here, and never taken from a peer.

use synod_core::wire::{self, BytesMut, NUMBER_MAX, Reader, bounded, put_u64};
use synod_core::{Batch, NodeId, Wire, WireError, wire_array, wire_enum, wire_number, wire_struct};

use super::keys::{Digest, Mac, Signature};
use super::message::{
    Base, Certificate, Claim, Content, Message, NewView, Point, Progress, Proposal, Record,
    Request, Sealed, View, ViewChange,
};

/// The longest list that is decoded, such as the requests of a proposal or the claims of a view
/// change. A longer list is malformed.
const ELEMENTS_MAX: u64 = 1 << 16;

/// A bit in an encoded request number, above all valid numbers. If it is set, the view of `only_in`
/// follows the number.
const ONE_VIEW: u64 = 1 << 62;

fn list<T: Wire>(from: &mut Reader) -> Result<Vec<T>, WireError> {
    wire::list(from, "list", ELEMENTS_MAX)
}

wire_array!(Digest, "digest");
wire_array!(Signature, "signature");

impl Wire for Sealed {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&self.mac.0);
        self.message.encode(out);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let mac = Mac(from.array("mac")?);
        Ok(Sealed { mac, message: Message::decode(from)? })
    }
}

wire_number!(View);

impl Wire for Request {
    fn encode(&self, out: &mut BytesMut) {
        self.origin.encode(out);
        match self.only_in {
            None => put_u64(out, self.number),
            Some(view) => {
                put_u64(out, self.number | ONE_VIEW);
                view.encode(out);
            }
        }
        self.batch.encode(out);
        self.signature.encode(out);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let origin = NodeId::decode(from)?;
        let value = from.u64("request number")?;
        let number = value & !ONE_VIEW;
        if number > NUMBER_MAX {
            return Err(WireError::Invalid {
                what: "request number",
                value,
                allowed: "at most 2^60",
            });
        }
        let only_in = if value & ONE_VIEW == 0 { None } else { Some(View::decode(from)?) };
        let batch = Batch::decode(from)?;
        Ok(Request::received(only_in, origin, number, batch, Signature::decode(from)?))
    }
}

impl Wire for Proposal {
    fn encode(&self, out: &mut BytesMut) {
        self.requests.encode(out);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(Proposal::new(list(from)?))
    }
}

wire_struct!(Point { at, history });
wire_struct!(Certificate { point, signatures in list });
wire_struct!(Claim { at, view, digest });
wire_struct!(Base { point, executed });
wire_struct!(Progress { view, executed, stable, proven });
wire_struct!(ViewChange { view, replica, stable, prepared in list, pre_prepared in list, signature });
wire_struct!(NewView { view, view_changes in list, selection in list, signature });
wire_enum!(Content { 0 Digests, 1 Proposals, 2 Snapshot });

impl ViewChange {
    /// Encodes the fields that the signature covers: all but the signature itself.
    pub(super) fn encode_content(&self, out: &mut BytesMut) {
        self.view.encode(out);
        self.replica.encode(out);
        self.stable.encode(out);
        self.prepared.encode(out);
        self.pre_prepared.encode(out);
    }
}

wire_enum!(Message {
    1 Request(request),
    2 PrePrepare { view, at, proposal },
    3 Prepare { view, at, digest },
    4 Commit { view, at, digest },
    5 Checkpoint { point, signature },
    6 Stable(certificate),
    7 Saved { at, state, signature },
    8 ViewChange(view_change),
    9 NewView(new_view),
    10 Status(progress),
    11 Fetch { from, content },
    12 Decided { from, digests in list, proposals in list },
    13 FetchProposal { at, digest },
    14 Fetched { at, proposal },
    15 InstallSnapshot { base, sum, proof in list },
});

wire_enum!(Record {
    1 Life(life in bounded),
    2 View(view),
    3 NewView(new_view),
    4 PrePrepare { view, at, proposal },
    5 Prepared { view, at, digest },
    6 Decided { at, digest },
    7 Learned { at, proposal },
    8 Stable(certificate),
    9 Base(base),
});

#[cfg(test)]
mod tests {
    use super::*;

    /// The view of a request is part of its identity, and survives encoding.
    #[test]
    fn a_request_keeps_its_view() {
        let keys = super::super::Keys::from_names().of(NodeId(1));
        let made =
            |only_in| Request::within(only_in, NodeId(1), 7, synod_core::empty_batch(), &keys);
        let (any, one) = (made(None), made(Some(View(3))));
        for request in [&any, &one] {
            let decoded = Request::decode_all(request.to_bytes());
            assert_eq!(decoded.as_ref(), Ok(request));
            assert!(decoded.is_ok_and(|it| it.is_valid(&keys)));
        }
        let moved = Request::received(
            Some(View(4)),
            one.origin,
            one.number,
            one.batch.clone(),
            one.signature,
        );
        let freed =
            Request::received(None, one.origin, one.number, one.batch.clone(), one.signature);
        assert!(!moved.is_valid(&keys) && !freed.is_valid(&keys));
    }
}
