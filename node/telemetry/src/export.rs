//! Sends spans to the collector in batches, from threads of its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper_rustls::HttpsConnectorBuilder;
use opentelemetry_otlp::{self as otlp, Protocol, WithExportConfig, WithHttpConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{BatchSpanProcessor, SpanData, SpanExporter, SpanProcessor};
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Endpoint;
use tracing::{info, warn};

use crate::collector::{Collector, variable};
use crate::error::TracerError;
use crate::variables;

/// Starts the export. The processor's queue is bounded, and drops the spans that do not fit.
pub(crate) fn start(collector: &Collector, resource: &Resource) -> Result<BatchSpanProcessor, TracerError> {
    let batches = variables::batch_config(&variable)?;
    let runtime = Builder::new_multi_thread()
        .worker_threads(1)
        .max_blocking_threads(1)
        .enable_all()
        .thread_name("telemetry")
        .build()
        .map_err(TracerError::Thread)?;
    let built = {
        let _context = runtime.enter();
        build_client(collector, resource)
    };
    let runtime = BackgroundRuntime(Some(runtime));
    let exporter = Exporter {
        client: Arc::new(built?),
        runtime,
        timeout: collector.timeout,
        is_failing: AtomicBool::new(false),
    };

    let mut processor = BatchSpanProcessor::builder(exporter).with_batch_config(batches).build();
    processor.set_resource(resource);
    Ok(processor)
}

/// The library reads the variables for headers and compression itself.
fn build_client(collector: &Collector, resource: &Resource) -> Result<otlp::SpanExporter, TracerError> {
    let (builder, mut tls) = (otlp::SpanExporter::builder(), collector.tls_config()?);
    let mut client = if collector.protocol == Protocol::Grpc {
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
        let endpoint = Endpoint::from(collector.url.clone()).connect_timeout(collector.timeout);
        // Without pings, a connection to a lost machine would be used for a quarter of an hour.
        let endpoint = endpoint.http2_keep_alive_interval(collector.timeout * 30);
        let channel = endpoint.connect_with_connector_lazy(connector.enable_http2().build());
        builder.with_tonic().with_channel(channel).build()?
    } else {
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        let http = reqwest::Client::builder().tls_backend_preconfigured(tls).build()?;
        let builder = builder.with_http().with_protocol(collector.protocol);
        let builder = builder.with_endpoint(collector.url.to_string());
        builder.with_http_client(http).build()?
    };
    client.set_resource(resource);
    Ok(client)
}

/// A runtime that nobody waits for when it is dropped.
#[derive(Debug)]
struct BackgroundRuntime(Option<Runtime>);

impl Drop for BackgroundRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Runs the OTLP client in a Tokio runtime, which the processor's thread lacks, and logs when it fails.
#[derive(Debug)]
struct Exporter {
    client: Arc<otlp::SpanExporter>,
    runtime: BackgroundRuntime,
    timeout: Duration,
    is_failing: AtomicBool,
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let runtime = self.runtime.0.as_ref().ok_or(OTelSdkError::AlreadyShutdown)?;
        let (client, timeout) = (self.client.clone(), self.timeout);
        let export = runtime.spawn(async move {
            let result = tokio::time::timeout(timeout, client.export(batch)).await;
            result.unwrap_or(Err(OTelSdkError::Timeout(timeout)))
        });
        let result = export.await.unwrap_or(Err(OTelSdkError::AlreadyShutdown));
        match (&result, self.is_failing.swap(result.is_err(), Ordering::Relaxed)) {
            (Err(error), false) => warn!(%error, "cannot export spans, dropping them until the collector works"),
            (Ok(()), true) => info!("exporting spans again"),
            _ => {}
        }
        result
    }
}
