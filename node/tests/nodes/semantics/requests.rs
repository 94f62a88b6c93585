//! Shorthand constructors for requests.

use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

pub(crate) fn key(text: &str) -> RangeRequest {
    RangeRequest {
        key: text.to_owned().into(),
        ..RangeRequest::default()
    }
}

pub(crate) fn span(from: &str, to: &str) -> RangeRequest {
    RangeRequest {
        key: from.to_owned().into(),
        range_end: to.to_owned().into(),
        ..RangeRequest::default()
    }
}

pub(crate) fn put(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..PutRequest::default()
    }
}

pub(crate) fn delete(key: &str, range_end: &str) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
        prev_kv: false,
    }
}

pub(crate) fn op(request: impl Into<Operation>) -> RequestOp {
    RequestOp {
        request: Some(request.into().0),
    }
}

pub(crate) struct Operation(Op);

impl From<RangeRequest> for Operation {
    fn from(request: RangeRequest) -> Operation {
        Operation(Op::RequestRange(request))
    }
}

impl From<PutRequest> for Operation {
    fn from(request: PutRequest) -> Operation {
        Operation(Op::RequestPut(request))
    }
}

impl From<DeleteRangeRequest> for Operation {
    fn from(request: DeleteRangeRequest) -> Operation {
        Operation(Op::RequestDeleteRange(request))
    }
}

impl From<TxnRequest> for Operation {
    fn from(request: TxnRequest) -> Operation {
        Operation(Op::RequestTxn(request))
    }
}

pub(crate) fn txn(compare: Vec<Compare>, success: Vec<RequestOp>, failure: Vec<RequestOp>) -> TxnRequest {
    TxnRequest {
        compare,
        success,
        failure,
    }
}

pub(crate) fn compare(key: &str, result: CompareResult, operand: TargetUnion) -> Compare {
    let target = match operand {
        TargetUnion::Version(_) => CompareTarget::Version,
        TargetUnion::CreateRevision(_) => CompareTarget::Create,
        TargetUnion::ModRevision(_) => CompareTarget::Mod,
        TargetUnion::Value(_) => CompareTarget::Value,
        TargetUnion::Lease(_) => CompareTarget::Lease,
    };
    Compare {
        result: result as i32,
        target: target as i32,
        key: key.to_owned().into(),
        range_end: bytes::Bytes::new(),
        target_union: Some(operand),
    }
}

/// Returns a comparison that always succeeds.
pub(crate) fn always() -> Compare {
    compare("nowhere", CompareResult::Equal, TargetUnion::Version(0))
}

/// Returns a comparison that always fails.
pub(crate) fn never() -> Compare {
    compare("nowhere", CompareResult::Greater, TargetUnion::Version(0))
}
