//! Converts the requests in etcd's log to the store's operations.
//!
//! etcd has validated the requests before it proposed them. What only affects the response is left
//! out: the order and filters of reads, and `prev_kv`.

use synod_api::etcdserverpb as pb;
use synod_kv::op::{
    Compare, CompareResult, CompareTarget, DeleteRange, Put, PutFlags, RangeRequest, Txn, TxnOp,
};

pub(crate) fn put(from: &pb::PutRequest) -> Put {
    Put {
        key: from.key.clone(),
        value: from.value.clone(),
        lease: from.lease,
        flags: PutFlags {
            prev_kv: false,
            ignore_value: from.ignore_value,
            ignore_lease: from.ignore_lease,
        },
    }
}

pub(crate) fn delete_range(from: &pb::DeleteRangeRequest) -> DeleteRange {
    DeleteRange { key: from.key.clone(), range_end: from.range_end.clone(), prev_kv: false }
}

pub(crate) fn txn(from: &pb::TxnRequest) -> Txn {
    let ops = |ops: &[pb::RequestOp]| ops.iter().map(op).collect();
    Txn {
        compare: from.compare.iter().map(compare).collect(),
        success: ops(&from.success),
        failure: ops(&from.failure),
    }
}

fn op(from: &pb::RequestOp) -> TxnOp {
    use pb::request_op::Request;
    match &from.request {
        Some(Request::RequestPut(request)) => TxnOp::Put(put(request)),
        Some(Request::RequestDeleteRange(request)) => TxnOp::DeleteRange(delete_range(request)),
        Some(Request::RequestTxn(request)) => TxnOp::Txn(txn(request)),
        // A read must be kept: at a compacted or future revision, it fails the whole transaction.
        Some(Request::RequestRange(request)) => TxnOp::Range(RangeRequest {
            key: request.key.clone(),
            range_end: request.range_end.clone(),
            revision: request.revision,
            ..RangeRequest::default()
        }),
        None => TxnOp::Empty,
    }
}

fn compare(from: &pb::Compare) -> Compare {
    use pb::compare::{CompareResult as Relation, CompareTarget as Target, TargetUnion as Given};
    let result = match Relation::try_from(from.result) {
        Ok(Relation::Equal) => CompareResult::Equal,
        Ok(Relation::Greater) => CompareResult::Greater,
        Ok(Relation::Less) => CompareResult::Less,
        Ok(Relation::NotEqual) => CompareResult::NotEqual,
        Err(_) => CompareResult::Unknown,
    };
    // An operand that is missing, or meant for another target, counts as zero or empty.
    let given = from.target_union.as_ref();
    let target = match (Target::try_from(from.target), given) {
        (Ok(Target::Version), Some(Given::Version(number))) => CompareTarget::Version(*number),
        (Ok(Target::Create), Some(Given::CreateRevision(number))) => CompareTarget::Create(*number),
        (Ok(Target::Mod), Some(Given::ModRevision(number))) => CompareTarget::Mod(*number),
        (Ok(Target::Lease), Some(Given::Lease(number))) => CompareTarget::Lease(*number),
        (Ok(Target::Value), Some(Given::Value(value))) => CompareTarget::Value(value.clone()),
        (Ok(Target::Create), _) => CompareTarget::Create(0),
        (Ok(Target::Mod), _) => CompareTarget::Mod(0),
        (Ok(Target::Lease), _) => CompareTarget::Lease(0),
        (Ok(Target::Value), _) => CompareTarget::Value(Default::default()),
        (Ok(Target::Version) | Err(_), _) => CompareTarget::Version(0),
    };
    Compare { key: from.key.clone(), range_end: from.range_end.clone(), result, target }
}
