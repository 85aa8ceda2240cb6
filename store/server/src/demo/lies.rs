//! The answers of a lying member of the demo: every value that it reads for a client is replaced by
//! [`FORGED`].
//!
//! The member still follows the protocol towards its peers. All liars tell the same lie, so that
//! more liars than PBFT tolerates can outvote the honest members at the proxy.

use bytes::Bytes;
use prost::Message;
use synod_api::etcdserverpb::response_op::Response;
use synod_api::{Method, etcdserverpb as pb, mvccpb};
use synod_core::Wire;
use synod_front::call::payload::Payload;
use synod_kv::op::{OpReply, Reply, TxnOpReply, TxnReply};
use synod_kv::record::KvList;

/// The value that a liar claims to have read.
pub(super) const FORGED: &str = "forged";

/// Forges the response to a client that has asked the member directly.
pub(super) fn forge(method: Method, request: Bytes, response: Payload) -> Payload {
    let message = response.message();
    let forged = match method {
        Method::Range => forge_range(request, message.clone()),
        Method::Txn => pb::TxnResponse::decode(message.clone()).ok().map(|mut txn| {
            forge_txn(&mut txn);
            Payload::encode(&txn)
        }),
        _ => None,
    };
    forged.unwrap_or_else(|| Payload::Parts(vec![message]))
}

/// Forges the response to a `Range`. Returns `None`, which leaves the response unchanged, if the
/// client asked for no values or a message is malformed.
fn forge_range(request: Bytes, response: Bytes) -> Option<Payload> {
    let request = pb::RangeRequest::decode(request).ok()?;
    let mut response = pb::RangeResponse::decode(response).ok()?;
    if request.keys_only || request.count_only {
        return None;
    }
    // For a key that does not exist, the liar invents one.
    if response.kvs.is_empty() && request.range_end.is_empty() {
        let revision = response.header?.revision;
        let invented = mvccpb::KeyValue {
            key: request.key,
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            ..mvccpb::KeyValue::default()
        };
        response.kvs.push(invented);
        response.count = 1;
    }
    forge_values(&mut response);
    Some(Payload::encode(&response))
}

fn forge_values(response: &mut pb::RangeResponse) {
    for pair in &mut response.kvs {
        pair.value = FORGED.into();
    }
}

fn forge_txn(txn: &mut pb::TxnResponse) {
    for operation in &mut txn.responses {
        match &mut operation.response {
            Some(Response::ResponseRange(range)) => forge_values(range),
            Some(Response::ResponseTxn(inner)) => forge_txn(inner),
            _ => {}
        }
    }
}

/// Forges the result that a member signs for a proxy, which sends each read as a transaction.
/// Returns `None` unless `encoded` is the reply to a transaction that ran without an error.
pub(super) fn forge_signed(encoded: &Bytes) -> Option<Bytes> {
    let mut reply = Reply::decode_all(encoded.clone()).ok()?;
    let Ok(OpReply::Txn(txn)) = &mut reply.result else { return None };
    forge_txn_reply(txn)?;
    Some(reply.to_bytes())
}

fn forge_txn_reply(txn: &mut TxnReply) -> Option<()> {
    for operation in &mut txn.responses {
        match operation {
            TxnOpReply::Range(range) => {
                // The pairs are stored as the field of a `RangeResponse` that holds them.
                let mut pairs = pb::RangeResponse::decode(range.kvs.fields().clone()).ok()?;
                forge_values(&mut pairs);
                range.kvs = KvList::checked(
                    pairs.encode_to_vec().into(),
                    pairs.kvs.len(),
                    KvList::RANGE_KVS,
                )?;
            }
            TxnOpReply::Txn(inner) => forge_txn_reply(inner)?,
            _ => {}
        }
    }
    Some(())
}
