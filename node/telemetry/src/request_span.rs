//! The span of one client call.

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use engine::trace_parent::TraceParent;
use opentelemetry::KeyValue;
use opentelemetry::trace::{SpanKind, Status};
use opentelemetry_sdk::trace::SpanData;
use tonic::Code;

use crate::tracer::Tracer;

/// The names of gRPC's status codes, in the order of their numbers.
#[rustfmt::skip]
const CODE_NAMES: [&str; 17] = [
    "OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS",
    "PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE", "UNIMPLEMENTED",
    "INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED",
];

/// A call in progress. Dropping it ends the span, as cancelled unless [`RequestSpan::finish`] was called.
pub struct RequestSpan {
    pub(crate) tracer: Tracer,
    pub(crate) context: TraceParent,
    pub(crate) client: Option<TraceParent>,
    pub(crate) method: &'static str,
    pub(crate) keyspace: Arc<str>,
    pub(crate) started: (SystemTime, Instant),
    pub(crate) code: Code,
}

impl RequestSpan {
    /// Returns the context in which the call must run, so that the spans of its writes become children of this one.
    #[must_use]
    pub fn context(&self) -> TraceParent {
        self.context
    }

    /// Ends the span. It gets only the code, because a status message may contain a key.
    pub fn finish(mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for RequestSpan {
    fn drop(&mut self) {
        use Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
        let code = CODE_NAMES.get(self.code as usize).copied().unwrap_or("UNKNOWN");
        // By OpenTelemetry's conventions, the other codes are errors of the client.
        let is_error = matches!(
            self.code,
            Unknown | DeadlineExceeded | Unimplemented | Internal | Unavailable | DataLoss
        );
        let (start, begun) = self.started;
        let span = self
            .tracer
            .new_span(self.context, self.client, start..start + begun.elapsed());
        self.tracer.export(SpanData {
            name: self.method.into(),
            span_kind: SpanKind::Server,
            parent_span_is_remote: self.client.is_some(),
            attributes: vec![
                KeyValue::new("rpc.system.name", "grpc"),
                KeyValue::new("rpc.method", self.method),
                KeyValue::new("rpc.response.status_code", code),
                KeyValue::new("synod.keyspace", self.keyspace.clone()),
            ],
            status: if is_error { Status::error(code) } else { Status::Unset },
            ..span
        });
    }
}
