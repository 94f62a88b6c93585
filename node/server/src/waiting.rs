//! The peer port and the admin port of a node that runs no log yet: it waits to bootstrap or to join, or it is fenced.

use std::sync::Arc;
use std::time::Duration;

use admin_api::FailureBody;
use api::DefaultKeyspaceResolver;
use api::listen::{self, AcceptedConnection, Port, PortTls};
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use base::failure::{FatalError, during};
use engine::metrics::RenewalMetrics;
use prometheus::Registry;
use settings::Settings;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::codegen::Service as _;
use transport::Transport;

use crate::certificates::renewal;
use crate::group::FrameRouter;
use crate::peer_port;

/// How long to wait for the transport to notify peers that the port is closing.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

/// Binds the peer port for the duration of `make_calls`, which can report on the admin port what it waits for.
pub(crate) fn with_transport<T>(
    settings: &Settings,
    make_calls: impl AsyncFnOnce(&Transport, &WaitingPage) -> Result<T, FatalError>,
) -> Result<T, FatalError> {
    // Use a separate runtime: shutting it down releases the peer port at once, even while calls to unresponsive peers
    // are still closing.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(during("cannot start the runtime"))?;
    let result = runtime.block_on(async {
        let (registry, waiting) = (Registry::new(), WaitingPage::default());
        let certificates = renewal::content(&settings.certificates).await;
        let transport = peer_port::bind(settings, FrameRouter::new(0), &registry, |options| {
            options.calls_only = true
        })
        .await?;
        // A transport accepts connections only after its peers have been set.
        transport.set_peers(&[]);
        let (_never, stop) = watch::channel(false);
        tokio::spawn(renewal::run(
            settings.certificates.clone(),
            certificates,
            watch::Sender::default(),
            transport.clone(),
            RenewalMetrics::new(&registry),
            stop,
        ));
        let result = tokio::select! {
            result = make_calls(&transport, &waiting) => result,
            error = waiting.serve(settings) => Err(error),
        };
        let _ = timeout(CLOSE_TIMEOUT, transport.shutdown()).await;
        result
    });
    runtime.shutdown_background();
    result
}

/// Tells administrators what the node waits for.
#[derive(Clone, Default)]
pub(crate) struct WaitingPage(watch::Sender<Option<Notice>>);

#[derive(Clone)]
struct Notice {
    reason: String,
    /// Whether `/livez` passes. If it fails, Kubernetes restarts the node, which then reads corrected settings.
    is_live: bool,
}

impl WaitingPage {
    /// Shows why the node cannot start yet.
    pub(crate) fn report(&self, reason: String) {
        self.0.send_replace(Some(Notice { reason, is_live: false }));
    }

    /// Shows that the node is fenced. A restart would not change that.
    pub(crate) fn report_fenced(&self, reason: String) {
        self.0.send_replace(Some(Notice { reason, is_live: true }));
    }

    /// Opens the admin port once there is a reason, and rejects all requests with it. Returns only after a failure.
    async fn serve(&self, settings: &Settings) -> FatalError {
        // This page holds the sender, so the wait cannot fail.
        let _ = self.0.subscribe().wait_for(Option::is_some).await;
        let port = match bind_admin_port(settings) {
            Ok(port) => port,
            Err(error) => return error,
        };
        let router: Router = Router::new().fallback(respond).with_state(self.clone());
        let serve = move |connection: AcceptedConnection| {
            let router = router.clone();
            listen::http::serve(
                connection,
                move |request| router.clone().call(request),
                std::future::pending(),
            )
        };
        let (_never, stop) = watch::channel(false);
        if let Some(tls) = port.tls.clone() {
            tokio::spawn(tls.reload_on_change("http", Arc::new(DefaultKeyspaceResolver), |_, _| {}, stop.clone()));
        }
        listen::accept(port, stop, serve).await;
        FatalError("the admin port has closed".to_owned())
    }
}

fn bind_admin_port(settings: &Settings) -> Result<Port, FatalError> {
    let address = settings.listen.http;
    let listener = listen::bind(address).map_err(during(format!("cannot listen for HTTP on {address}")))?;
    let tls = PortTls::load_optional(settings.http_tls.as_ref(), &["http/1.1"], &settings.data_dir)
        .map_err(during("http_tls"))?;
    Ok(Port { tls, ..listener.into() })
}

async fn respond(State(page): State<WaitingPage>, uri: Uri) -> Response {
    let notice = page.0.borrow().clone();
    let Notice { reason, is_live } = notice.expect("the port opens after the first notice");
    if is_live && uri.path() == "/livez" {
        return "ok\n".into_response();
    }
    let body = FailureBody::refused(&reason, true);
    (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response()
}
