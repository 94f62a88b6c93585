//! The peer port and the admin port of a node that runs no log yet: it waits to bootstrap or to join, or it is fenced.

use std::sync::Arc;
use std::time::Duration;

use admin_api::FailureBody;
use api::DefaultKeyspaceResolver;
use api::listen::{self, AcceptedConnection, Port, PortTls};
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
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
    awaited: Awaited,
}

#[derive(Clone)]
enum Awaited {
    /// Peers must admit the node, or confirm its join document.
    Admission,
    /// Peers must confirm a start with `--bootstrap`.
    Confirmation,
    /// An administrator must run `synod bootstrap`, unless the cluster turns out to exist.
    Bootstrap(Router),
    /// The node is fenced.
    Readmission,
}

impl WaitingPage {
    /// Shows why the node cannot join yet.
    pub(crate) fn report(&self, reason: String) {
        self.show(reason, Awaited::Admission);
    }

    /// Shows why a node with `--bootstrap` cannot start yet.
    pub(crate) fn report_unattended_bootstrap(&self, reason: String) {
        self.show(reason, Awaited::Confirmation);
    }

    /// Shows that the node waits for `synod bootstrap`, and passes that command's requests to `routes`.
    pub(crate) fn report_awaiting_bootstrap(&self, reason: String, routes: Router) {
        self.show(reason, Awaited::Bootstrap(routes));
    }

    /// Shows that the node is fenced.
    pub(crate) fn report_fenced(&self, reason: String) {
        self.show(reason, Awaited::Readmission);
    }

    fn show(&self, reason: String, awaited: Awaited) {
        self.0.send_replace(Some(Notice { reason, awaited }));
    }

    /// Opens the admin port once there is a reason, and rejects requests with it. Returns only after a failure.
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

async fn respond(State(page): State<WaitingPage>, request: Request) -> Response {
    let notice = page.0.borrow().clone();
    let Notice { reason, awaited } = notice.expect("the port opens after the first notice");
    let is_bootstrap = request.uri().path() == admin_api::bootstrap::PATH;
    match awaited {
        // By this response, the command knows that the node reads the body of its request.
        _ if is_bootstrap && request.method() != Method::POST => StatusCode::METHOD_NOT_ALLOWED.into_response(),
        // These waits end only through an administrator. In the others `/livez` fails, so that Kubernetes restarts the
        // node, which then reads corrected settings.
        Awaited::Bootstrap(_) | Awaited::Readmission if request.uri().path() == "/livez" => "ok\n".into_response(),
        Awaited::Bootstrap(mut routes) if is_bootstrap => routes.call(request).await.into_response(),
        Awaited::Admission | Awaited::Readmission if is_bootstrap => {
            let reason = format!("this node belongs to an existing cluster, and cannot create one: {reason}");
            (StatusCode::CONFLICT, Json(FailureBody::refused(&reason, false))).into_response()
        }
        _ => {
            let body = FailureBody::refused(&reason, true);
            (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response()
        }
    }
}
