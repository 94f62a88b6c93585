//! Answers the API server's questions about evictions.
//!
//! A pod that may not go now would wait in its `preStop` hook, and hold up its machine without saying why. Here the eviction is refused
//! with the reason, and with the code after which `kubectl drain` and autoscalers try again.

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
use plan::{Ledger, State};
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tracing::{info, warn};

use crate::cluster::LEDGER;
use crate::view::View;
use crate::workload::{as_operator, index};
use crate::{Operator, Pace, repeat};

const PORT: u16 = 9443;
const CONNECTIONS: usize = 64;
const LONGEST: usize = 1 << 20;
/// Less than the webhook's `timeoutSeconds`, after which the API server would let the eviction pass.
const PATIENCE: Duration = Duration::from_secs(12);
/// Short, because the disruption budget may still refuse the eviction. The pod asks again before it stops.
const LEAVE_SECONDS: u32 = 60;

/// Serves with a certificate of its own, which it puts into the configuration of this name: so it needs no cert-manager.
pub(crate) async fn serve(operator: &Arc<Operator>, configuration: &str) -> Result<()> {
    let host = format!("synod-operator.{}.svc", operator.client.default_namespace());
    let made = rcgen::generate_simple_self_signed([host])?;
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    #[expect(deprecated, reason = "the node uses ring, too")]
    let tls = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let tls = tls.with_safe_default_protocol_versions()?.with_no_client_auth();
    let acceptor = TlsAcceptor::from(Arc::new(tls.with_single_cert(vec![made.cert.der().clone()], key)?));
    let listener = match TcpListener::bind((Ipv6Addr::UNSPECIFIED, PORT)).await {
        Ok(listener) => listener,
        Err(_) => TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))
            .await
            .context("the webhook's port")?,
    };
    let certificate = made.cert.pem();
    tokio::select! {
        () = repeat("webhook", async || publish(operator, configuration, &certificate).await) => Ok(()),
        ended = accept(operator, &listener, &acceptor) => ended,
    }
}

/// Again and again, because a tool that applies the configuration anew may remove the certificate.
async fn publish(operator: &Operator, name: &str, certificate: &str) -> Result<Pace> {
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
                &as_operator(),
                &Patch::Strategic(json!({ "webhooks": [trusted] })),
            )
            .await?;
        }
    }
    Ok(Pace::Idle)
}

async fn accept(operator: &Arc<Operator>, listener: &TcpListener, acceptor: &TlsAcceptor) -> Result<()> {
    let places = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        let place = places.clone().acquire_owned().await?;
        let (stream, _) = listener.accept().await.context("the webhook's port")?;
        let exchange = exchange(operator.clone(), acceptor.clone(), stream);
        tokio::spawn(async move {
            // Probes connect and say nothing; the API server reports its own failures.
            let _ = timeout(2 * PATIENCE, exchange).await;
            drop(place);
        });
    }
}

async fn exchange(operator: Arc<Operator>, acceptor: TlsAcceptor, stream: TcpStream) -> Result<()> {
    let stream = TokioIo::new(acceptor.accept(stream).await?);
    let service = service_fn(move |request| review(operator.clone(), request));
    Ok(http1::Builder::new()
        .keep_alive(false)
        .serve_connection(stream, service)
        .await?)
}

/// Answers an `AdmissionReview`.
async fn review(operator: Arc<Operator>, request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
    let body = Limited::new(request.into_body(), LONGEST).collect().await;
    let review: Value = serde_json::from_slice(&body.map_err(|reason| anyhow!(reason))?.to_bytes())?;
    let request = &review["request"];
    let pod = request["name"].as_str().unwrap_or_default();
    let dry_run = request["dryRun"] == true || !request["object"]["deleteOptions"]["dryRun"][0].is_null();
    let verdict = timeout(PATIENCE, judge(&operator, pod, dry_run)).await;
    let response = match verdict.unwrap_or_else(|_| Err(anyhow!("the nodes did not answer in time"))) {
        Ok(()) => {
            info!(pod, dry_run, "an eviction is allowed");
            json!({ "uid": request["uid"], "allowed": true })
        }
        Err(reason) => {
            info!(pod, dry_run, "an eviction is refused: {reason:#}");
            let status = json!({ "code": 429, "reason": "TooManyRequests", "message": format!("not now: {reason:#}") });
            json!({ "uid": request["uid"], "allowed": false, "status": status })
        }
    };
    let answer = json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response });
    let head = Response::builder().header(header::CONTENT_TYPE, "application/json");
    Ok(head.body(Full::from(answer.to_string()))?)
}

/// The error says why the pod is to stay.
async fn judge(operator: &Operator, pod: &str, dry_run: bool) -> Result<()> {
    let Some(index) = index(pod) else {
        return Ok(());
    };
    let view = View::<Ledger>::read(operator, LEDGER).await;
    let seen = operator.workload.see().await?.seen;
    if seen
        .pods
        .get(&index)
        .is_none_or(|pod| matches!(pod.state, State::Dead | State::Stopping))
    {
        return Ok(());
    }
    let view = match view {
        Ok(view) => view,
        Err(reason) => {
            warn!(pod, "only the pod's own hook guards this eviction: {reason:#}");
            return Ok(());
        }
    };
    let ledger = view.stored.as_ref().ok().map(|stored| &stored.value);
    plan::may_evict(&seen, &view.synod, ledger, index).map_err(anyhow::Error::msg)?;
    if dry_run {
        return Ok(());
    }
    operator
        .access
        .ask_leave(&view.nodes, &seen.member(index), LEAVE_SECONDS)
        .await
}
