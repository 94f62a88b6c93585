//! The admin port of a node that runs no log yet: it waits to bootstrap or to join, or it is fenced.

use admin_api::FailureBody;
use api::listen::{self, AcceptedConnection, Port, PortTls};
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use base::failure::{FatalError, during};
use settings::Settings;
use tokio::sync::watch;
use tonic::codegen::Service as _;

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
    pub(crate) async fn serve(&self, settings: &Settings) -> FatalError {
        // This page holds the sender, so the wait cannot fail.
        let _ = self.0.subscribe().wait_for(Option::is_some).await;
        let port = match bind(settings) {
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
        listen::accept(port, stop, serve).await;
        FatalError("the admin port has closed".to_owned())
    }
}

fn bind(settings: &Settings) -> Result<Port, FatalError> {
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
