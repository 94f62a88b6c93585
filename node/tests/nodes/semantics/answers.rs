//! Formats responses for the recording.

use std::fmt::Debug;

use proto::etcdserverpb::response_op::Response as OpResponse;
use proto::etcdserverpb::{DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, ResponseOp, TxnResponse};
use proto::mvccpb::KeyValue;

/// Formats the part of a header that is the same in every cluster.
pub(crate) fn show_header(header: &Option<ResponseHeader>) -> String {
    header.as_ref().map_or("no header\n".to_owned(), |header| {
        format!("revision {}\n", header.revision)
    })
}

pub(crate) fn show_range(answer: &RangeResponse) -> String {
    let kvs = show_list(&answer.kvs, show_kv);
    format!(
        "{}count {}, more {}\n{kvs}",
        show_header(&answer.header),
        answer.count,
        answer.more
    )
}

pub(crate) fn show_put(answer: &PutResponse) -> String {
    let before = answer.prev_kv.as_ref().map(|kv| format!("before {}\n", show_kv(kv)));
    format!("{}{}", show_header(&answer.header), before.unwrap_or_default())
}

pub(crate) fn show_delete(answer: &DeleteRangeResponse) -> String {
    let before = show_list(&answer.prev_kvs, show_kv);
    format!("{}deleted {}\n{before}", show_header(&answer.header), answer.deleted)
}

pub(crate) fn show_txn(answer: &TxnResponse, depth: usize) -> String {
    let responses = show_list(&answer.responses, |response| show_op(response, depth + 1));
    format!(
        "{}succeeded {}\n{responses}",
        show_header(&answer.header),
        answer.succeeded
    )
}

fn show_op(response: &ResponseOp, depth: usize) -> String {
    let text = match &response.response {
        Some(OpResponse::ResponseRange(answer)) => format!("range: {}", show_range(answer)),
        Some(OpResponse::ResponsePut(answer)) => format!("put: {}", show_put(answer)),
        Some(OpResponse::ResponseDeleteRange(answer)) => format!("delete: {}", show_delete(answer)),
        Some(OpResponse::ResponseTxn(answer)) => format!("txn: {}", show_txn(answer, depth)),
        None => "nothing".to_owned(),
    };
    text.trim_end()
        .lines()
        .map(|line| format!("  {line}"))
        .collect::<Vec<_>>()
        .join("\n")
}

pub(crate) fn show_kv(kv: &KeyValue) -> String {
    let KeyValue {
        key,
        create_revision,
        mod_revision,
        version,
        value,
        lease,
    } = kv;
    format!("{key:?} = {value:?}, created {create_revision}, changed {mod_revision}, version {version}, lease {lease}")
}

fn show_list<T: Debug>(items: &[T], show: impl Fn(&T) -> String) -> String {
    items.iter().map(|item| show(item) + "\n").collect()
}
