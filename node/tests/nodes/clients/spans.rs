//! The export of spans to an OpenTelemetry collector.

use std::sync::{Arc, Mutex};

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::trace::v1::Span;
use proto::etcdserverpb::RangeRequest;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use crate::support::{Cluster, TIMEOUT, http_request, put};

const CLIENT_SPAN: u64 = 0x00f0_67aa_0ba9_02b7;

/// A collector that keeps all spans. Clones share them.
#[derive(Clone, Default)]
struct Collector {
    spans: Arc<Mutex<Vec<Span>>>,
    /// Whether it never responds.
    is_stalled: bool,
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let scopes = (request.into_inner().resource_spans.into_iter()).flat_map(|resource| resource.scope_spans);
        (self.spans.lock().expect("no panic")).extend(scopes.flat_map(|scope| scope.spans));
        if self.is_stalled {
            std::future::pending::<()>().await;
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    /// Serves until the result is dropped, and points all nodes of `cluster` to this collector.
    async fn attach(&self, cluster: &mut Cluster) -> JoinSet<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        cluster.set(&format!("trace.otlp_endpoint=http://{address}"));
        let service = TraceServiceServer::new(self.clone());
        let server = Server::builder().serve_with_incoming(service, TcpListenerStream::new(listener));
        JoinSet::from_iter([async { server.await.expect("the collector runs") }])
    }

    fn spans(&self) -> Vec<Span> {
        self.spans.lock().expect("no panic").clone()
    }

    /// Returns a span of `method` that is a child of the client's.
    fn call(&self, method: &str) -> Option<Span> {
        let is_call = |span: &Span| span.name == method && span.parent_span_id == CLIENT_SPAN.to_be_bytes();
        self.spans().into_iter().find(is_call)
    }

    /// Returns the sorted names of the voters' spans below each put.
    fn voters_of_puts(&self) -> Vec<Vec<String>> {
        let spans = self.spans();
        let voters = |put: &Span| {
            let children = spans.iter().filter(|span| span.trace_id == put.trace_id);
            let children = children.filter(|span| span.parent_span_id == put.span_id);
            let mut names = Vec::from_iter(children.map(|span| span.name.clone()));
            names.retain(|name| name.starts_with("voter "));
            names.sort();
            names
        };
        let puts = spans.iter().filter(|span| span.name == "etcdserverpb.KV/Put");
        puts.map(voters).collect()
    }
}

/// Trace 1 is sampled, and trace 2 is not.
fn traceparent(trace: u128) -> String {
    format!("00-{trace:032x}-{CLIENT_SPAN:016x}-{:02x}", u8::from(trace == 1))
}

fn in_trace<T>(trace: u128, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let header = traceparent(trace).parse().expect("ASCII");
    request.metadata_mut().insert("traceparent", header);
    request
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sampled_calls_become_spans_and_a_write_has_one_for_each_voter() {
    let (mut cluster, collector) = (Cluster::prepare(3, "majority"), Collector::default());
    let _server = collector.attach(&mut cluster).await;
    let leader = cluster.bootstrap().await;
    let follower = &cluster.members[(leader + 1) % 3];

    let header = format!("traceparent: {}", traceparent(1));
    let has_all_spans = async || {
        let mut client = follower.client().await?;
        client.put(put("secret-key", "secret-value")).await.ok()?;
        client.put(in_trace(2, put("secret-key", "secret-value"))).await.ok()?;
        client.put(in_trace(1, put("secret-key", "secret-value"))).await.ok()?;
        let future = RangeRequest {
            key: "secret-key".into(),
            revision: i64::MAX,
            ..RangeRequest::default()
        };
        client.range(in_trace(1, future)).await.err()?;
        http_request(follower.clients, "POST /v3/lease/leases", &["Host: x", &header], "{}").await?;

        let has_voters = |names: &Vec<String>| *names == ["voter n1", "voter n2", "voter n3"];
        collector.voters_of_puts().into_iter().find(has_voters)?;
        collector.call("etcdserverpb.KV/Put")?;
        collector.call("etcdserverpb.Lease/LeaseLeases")?;
        format!("{:?}", collector.call("etcdserverpb.KV/Range")?).find("OUT_OF_RANGE")
    };
    cluster.until("all spans have arrived", has_all_spans).await;

    for span in collector.spans() {
        assert_eq!(span.trace_id, 1u128.to_be_bytes(), "{span:?}");
        assert!(!format!("{span:?}").contains("secret"), "{span:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_collector_stops_neither_requests_nor_the_shutdown() {
    let mut cluster = Cluster::prepare(1, "majority");
    let collector = Collector {
        is_stalled: true,
        ..Collector::default()
    };
    let _server = collector.attach(&mut cluster).await;
    // The export outlasts every wait of the test, and a few spans fill the queue.
    let timeout = (TIMEOUT * 10).as_millis().to_string();
    for (name, value) in [
        ("OTEL_EXPORTER_OTLP_TIMEOUT", timeout.as_str()),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "4"),
    ] {
        cluster.members[0].environment.push((name.to_owned(), value.to_owned()));
    }
    cluster.bootstrap().await;

    let write = async || {
        cluster.members[0]
            .client()
            .await?
            .put(in_trace(1, put("k", "v")))
            .await
            .ok()
    };
    let is_stalled = async || write().await.and(collector.spans().pop());
    cluster.until("an export hangs", is_stalled).await;
    for _ in 0..20 {
        cluster.until("a write succeeds", write).await;
    }
    cluster.members[0].stop();
    assert!(collector.spans().len() <= 4, "{:?}", collector.spans());
}
