//! The admission webhook for pod evictions.
//!
//! Without it, a pod that the quorums need would wait in its `preStop` hook, and block the drain of its machine without
//! showing why. The webhook rejects the eviction with the reason, and with status 429, which makes `kubectl drain` and
//! autoscalers retry.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::{Request, Response, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use kube::Api;
use kube::api::Patch;
use plan::{PodState, SharedState};
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tracing::{info, warn};

use crate::cluster::SHARED_STATE_KEY;
use crate::view::ClusterView;
use crate::workload::{index, patch_params};
use crate::{Operator, PollRate, repeat};

const PORT: u16 = 9443;
const MAX_CONNECTIONS: usize = 64;
const MAX_BODY_BYTES: usize = 1 << 20;
/// Shorter than the webhook's `timeoutSeconds`, after which the API server would allow the eviction.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(12);
/// The permit is short, because the PodDisruptionBudget may still reject the eviction. The pod renews it before it
/// stops.
const PERMIT_SECONDS: u32 = 60;

/// Serves the webhook with a self-signed certificate, and writes that certificate into the named webhook configuration,
/// so cert-manager is not needed.
pub(crate) async fn serve(operator: &Arc<Operator>, configuration: &str) -> Result<()> {
    let host = format!("synod-operator.{}.svc", operator.client.default_namespace());
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = rcgen::CertificateParams::new([host])?.self_signed(&key)?;
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let tls = rustls::ServerConfig::builder_with_provider(formats::pem::provider());
    let tls = tls.with_safe_default_protocol_versions()?.with_no_client_auth();
    let acceptor = TlsAcceptor::from(Arc::new(tls.with_single_cert(vec![certificate.der().clone()], key)?));
    let listener = match TcpListener::bind((Ipv6Addr::UNSPECIFIED, PORT)).await {
        Ok(listener) => listener,
        Err(_) => TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))
            .await
            .context("cannot listen on the webhook's port")?,
    };
    let certificate = certificate.pem();
    tokio::select! {
        () = repeat("webhook", async || publish_certificate(operator, configuration, &certificate).await) => Ok(()),
        ended = accept(operator, &listener, &acceptor) => ended,
    }
}

/// Sets the webhook's `caBundle`. This runs repeatedly, because a tool that reapplies the configuration may remove the
/// certificate.
async fn publish_certificate(operator: &Operator, name: &str, certificate: &str) -> Result<PollRate> {
    let api: Api<ValidatingWebhookConfiguration> = Api::all(operator.client.clone());
    for webhook in api.get(name).await?.webhooks.into_iter().flatten() {
        if webhook
            .client_config
            .ca_bundle
            .is_none_or(|bundle| bundle.0 != certificate.as_bytes())
        {
            let trusted =
                json!({ "name": webhook.name, "clientConfig": { "caBundle": BASE64_STANDARD.encode(certificate) } });
            api.patch(
                name,
                &patch_params(),
                &Patch::Strategic(json!({ "webhooks": [trusted] })),
            )
            .await?;
        }
    }
    Ok(PollRate::Idle)
}

async fn accept(operator: &Arc<Operator>, listener: &TcpListener, acceptor: &TlsAcceptor) -> Result<()> {
    let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let slot = slots.clone().acquire_owned().await?;
        let (stream, _) = listener.accept().await.context("cannot listen on the webhook's port")?;
        let connection = serve_connection(operator.clone(), acceptor.clone(), stream);
        tokio::spawn(async move {
            // Errors are ignored: TCP probes connect without sending anything, and the API server reports its own
            // failures.
            let _ = timeout(2 * REVIEW_TIMEOUT, connection).await;
            drop(slot);
        });
    }
}

async fn serve_connection(operator: Arc<Operator>, acceptor: TlsAcceptor, stream: TcpStream) -> Result<()> {
    let stream = TokioIo::new(acceptor.accept(stream).await?);
    let service = service_fn(move |request| review(operator.clone(), request));
    Ok(http1::Builder::new()
        .keep_alive(false)
        .serve_connection(stream, service)
        .await?)
}

/// Handles an `AdmissionReview`.
async fn review(operator: Arc<Operator>, request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
    let body = Limited::new(request.into_body(), MAX_BODY_BYTES).collect().await;
    let review: Value = serde_json::from_slice(&body.map_err(|reason| anyhow!(reason))?.to_bytes())?;
    let request = &review["request"];
    let pod = request["name"].as_str().unwrap_or_default();
    let dry_run = request["dryRun"] == true || !request["object"]["deleteOptions"]["dryRun"][0].is_null();
    let outcome = timeout(REVIEW_TIMEOUT, check_eviction(&operator, pod, dry_run)).await;
    let response = match outcome.unwrap_or_else(|_| Err(anyhow!("the nodes did not respond in time"))) {
        Ok(()) => {
            info!(pod, dry_run, "eviction allowed");
            json!({ "uid": request["uid"], "allowed": true })
        }
        Err(reason) => {
            info!(pod, dry_run, reason = format!("{reason:#}"), "eviction rejected");
            let status = json!({ "code": 429, "reason": "TooManyRequests", "message": format!("cannot evict the pod yet: {reason:#}") });
            json!({ "uid": request["uid"], "allowed": false, "status": status })
        }
    };
    let answer = json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response });
    let head = Response::builder().header(header::CONTENT_TYPE, "application/json");
    Ok(head.body(Full::from(answer.to_string()))?)
}

/// Returns an error with the reason if the pod must not be evicted now.
async fn check_eviction(operator: &Operator, pod: &str, dry_run: bool) -> Result<()> {
    let Some(index) = index(pod) else {
        return Ok(());
    };
    let view = ClusterView::<SharedState>::read(operator, SHARED_STATE_KEY).await;
    let seen = operator.workload.observe().await?.seen;
    if seen
        .pods
        .get(&index)
        .is_none_or(|pod| matches!(pod.state, PodState::Dead | PodState::Stopping))
    {
        return Ok(());
    }
    let view = match view {
        Ok(view) => view,
        Err(reason) => {
            warn!(
                pod,
                error = format!("{reason:#}"),
                "cannot read the cluster's state, leaving the quorum check to the preStop hook"
            );
            return Ok(());
        }
    };
    let shared_state = view.stored.as_ref().ok().map(|stored| &stored.value);
    plan::may_evict(&seen, &view.synod, shared_state, index)?;
    if dry_run {
        return Ok(());
    }
    operator
        .node_client
        .request_permit(&view.nodes, &seen.member(index), PERMIT_SECONDS)
        .await
}
