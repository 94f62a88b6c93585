//! Runs a call in its trace context, and gives it a span if it is sampled.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::LazyLock;

use engine::trace_parent::TraceParent;
use http::HeaderMap;
use telemetry::RequestSpan;
use tonic::Code;

use crate::Api;
use crate::descriptors::DESCRIPTOR_POOL;
use crate::headers::find_header;

type BoxedCall<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The full names of the API's methods. A client's path is looked up here, so that no span has text of its choice.
static METHODS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let mut names = BTreeSet::new();
    for service in DESCRIPTOR_POOL.services() {
        names.extend((service.methods()).map(|method| format!("{}/{}", service.full_name(), method.name())));
    }
    names
});

/// The trace of a call that is about to start.
pub(super) enum CallTrace {
    /// The call has no span. Its client's context is only logged.
    Unsampled(Option<TraceParent>),
    Sampled(Box<RequestSpan>),
}

impl CallTrace {
    pub(super) fn start(api: &Api, path: &str, headers: &HeaderMap) -> CallTrace {
        let client = find_header(headers, TraceParent::HEADER).and_then(|value| TraceParent::parse(value.as_bytes()));
        let Some(tracer) = &api.tracer else {
            return CallTrace::Unsampled(client);
        };
        let method = path.strip_prefix('/').and_then(|name| METHODS.get(name));
        match method.and_then(|method| tracer.start_span(client, method, &api.keyspace)) {
            Some(span) => CallTrace::Sampled(Box::new(span)),
            // Its writes must not get spans either, which would have no parent.
            None => CallTrace::Unsampled(client.map(TraceParent::unsampled)),
        }
    }

    /// Returns `call` with this trace. `code_of` gives the status of its result.
    pub(super) fn attach<T: 'static>(self, call: BoxedCall<T>, code_of: fn(&T) -> Code) -> BoxedCall<T> {
        match self {
            CallTrace::Unsampled(None) => call,
            CallTrace::Unsampled(Some(client)) => Box::pin(client.scope(call)),
            CallTrace::Sampled(span) => Box::pin(async move {
                let result = span.context().scope(call).await;
                span.finish(code_of(&result));
                result
            }),
        }
    }
}
