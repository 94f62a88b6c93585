//! Decides which calls get a span, and queues the finished spans.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use control::write_path::ExplainedWrite;
use engine::slow_writes::SlowWrites;
use engine::trace_parent::TraceParent;
use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceState};
use opentelemetry::{Context, InstrumentationScope, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{
    BatchSpanProcessor, IdGenerator, RandomIdGenerator, Sampler, SamplingDecision, ShouldSample, SpanData, SpanEvents,
    SpanLinks, SpanProcessor,
};
use parking_lot::Mutex;
use settings::Settings;
use tonic::Code;
use tracing::info;

use crate::collector::{Collector, variable};
use crate::error::TracerError;
use crate::export;
use crate::request_span::RequestSpan;
use crate::variables;
use crate::write_spans::{self, SpanTree};

/// Clients choose which calls are sampled, so a node traces at most this many in a second.
const MAX_CALLS_PER_SECOND: u32 = 1000;
const SERVICE: &str = "synod";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The tracing of a node. Clones share one exporter.
#[derive(Clone)]
pub struct Tracer(Arc<Shared>);

struct Shared {
    processor: BatchSpanProcessor,
    /// The sampler that `OTEL_TRACES_SAMPLER` names. Without one, only the client decides, as in etcd.
    sampler: Option<Sampler>,
    budget: Mutex<Budget>,
    scope: InstrumentationScope,
}

impl Tracer {
    /// Starts the export, without contacting the collector. Returns `None` if tracing is off.
    pub fn start(settings: &Settings, writes: &SlowWrites) -> Result<Option<Tracer>, TracerError> {
        let Some(collector) = Collector::find(settings.otlp_endpoint.as_deref(), &variable)? else {
            return Ok(None);
        };
        let tracer = Tracer(Arc::new(Shared {
            sampler: variables::sampler(&variable)?,
            processor: export::start(&collector, &describe_node(settings))?,
            budget: Mutex::new(Budget::new(Instant::now())),
            scope: InstrumentationScope::builder(SERVICE).with_version(VERSION).build(),
        }));
        let observer = tracer.clone();
        writes.observe_samples(Box::new(move |request, write| observer.on_write(request, write)));
        let (host, port) = (collector.url.host(), collector.url.port_u16());
        info!(host, port, protocol = ?collector.protocol, "exporting spans");
        Ok(Some(tracer))
    }

    /// Starts the span of a call, unless it is not sampled. `client` is the context that the client has sent, and
    /// `method` is a name such as `etcdserverpb.KV/Put`.
    #[must_use]
    pub fn start_span(
        &self,
        client: Option<TraceParent>,
        method: &'static str,
        keyspace: &Arc<str>,
    ) -> Option<RequestSpan> {
        let trace_id = self.sample(client, method)?;
        let now = Instant::now();
        if !self.0.budget.lock().take(now) {
            return None;
        }
        Some(RequestSpan {
            tracer: self.clone(),
            context: new_context(trace_id),
            client,
            method,
            keyspace: keyspace.clone(),
            started: (SystemTime::now(), now),
            code: Code::Cancelled,
        })
    }

    /// Returns the ID of the call's trace if the call is sampled.
    fn sample(&self, client: Option<TraceParent>, method: &str) -> Option<u128> {
        let Some(sampler) = &self.0.sampler else {
            return client.filter(|client| client.is_sampled()).map(TraceParent::trace_id);
        };
        let parent = client.map(|client| Context::new().with_remote_span_context(span_context(client, true)));
        let new_trace = || RandomIdGenerator::default().new_trace_id();
        let trace_id = client.map_or_else(new_trace, |client| client.trace_id().into());
        let result = sampler.should_sample(parent.as_ref(), trace_id, method, &SpanKind::Server, &[], &[]);
        (result.decision == SamplingDecision::RecordAndSample).then(|| u128::from_be_bytes(trace_id.to_bytes()))
    }

    fn on_write(&self, request: TraceParent, write: &ExplainedWrite) {
        for child in write_spans::describe(write) {
            self.export_tree(request, child);
        }
    }

    fn export_tree(&self, parent: TraceParent, tree: SpanTree) {
        let own = new_context(parent.trace_id());
        self.export(SpanData {
            name: tree.name.into(),
            attributes: tree.attributes,
            ..self.new_span(own, Some(parent), tree.start..tree.end)
        });
        for child in tree.children {
            self.export_tree(own, child);
        }
    }

    /// Returns an internal span without a name and attributes.
    pub(crate) fn new_span(&self, own: TraceParent, parent: Option<TraceParent>, time: Range<SystemTime>) -> SpanData {
        SpanData {
            span_context: span_context(own, false),
            parent_span_id: parent.map_or(SpanId::INVALID, |parent| parent.span_id().into()),
            parent_span_is_remote: false,
            span_kind: SpanKind::Internal,
            name: "".into(),
            start_time: time.start,
            end_time: time.end,
            attributes: Vec::new(),
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: Status::Unset,
            instrumentation_scope: self.0.scope.clone(),
        }
    }

    /// Queues a span, or drops it. Never blocks.
    pub(crate) fn export(&self, span: SpanData) {
        self.0.processor.on_end(span);
    }
}

fn new_context(trace_id: u128) -> TraceParent {
    let span_id = RandomIdGenerator::default().new_span_id();
    TraceParent::sampled(trace_id, u64::from_be_bytes(span_id.to_bytes()))
}

fn span_context(context: TraceParent, is_remote: bool) -> SpanContext {
    let flags = TraceFlags::default().with_sampled(context.is_sampled());
    let (trace_id, span_id) = (context.trace_id().into(), context.span_id().into());
    SpanContext::new(trace_id, span_id, flags, is_remote, TraceState::NONE)
}

/// `OTEL_RESOURCE_ATTRIBUTES` overrides the node's own attributes, and `OTEL_SERVICE_NAME` overrides both.
fn describe_node(settings: &Settings) -> Resource {
    let own = [
        KeyValue::new("service.name", SERVICE),
        KeyValue::new("service.version", VERSION),
        KeyValue::new(
            "service.instance.id",
            format!("{}/{}", settings.cluster, settings.node.0),
        ),
        KeyValue::new("synod.cluster", settings.cluster.clone()),
    ];
    Resource::builder_empty()
        .with_attributes(own)
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_attributes(variable("OTEL_SERVICE_NAME").map(|name| KeyValue::new("service.name", name)))
        .build()
}

/// Counts the traced calls of the current second.
struct Budget {
    since: Instant,
    used: u32,
}

impl Budget {
    fn new(now: Instant) -> Budget {
        Budget { since: now, used: 0 }
    }

    fn take(&mut self, now: Instant) -> bool {
        if now.saturating_duration_since(self.since) >= Duration::from_secs(1) {
            *self = Budget::new(now);
        }
        self.used = self.used.saturating_add(1);
        self.used <= MAX_CALLS_PER_SECOND
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bounded_number_of_calls_is_traced_in_each_second() {
        let begun = Instant::now();
        let mut budget = Budget::new(begun);
        let traced = [0, 999, 1000].map(|millis| {
            let now = begun + Duration::from_millis(millis);
            (0..5000).filter(|_| budget.take(now)).count()
        });
        assert_eq!(traced, [1000, 0, 1000]);
    }
}
