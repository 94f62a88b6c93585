//! Dispatches admin requests to keyspaces: `/keyspaces/orders/readyz`, or `/readyz` at the host name of `orders`.
//!
//! The keyspace is chosen before any router sees the request, because a router would add its own path parameters to the
//! request.

use std::net::SocketAddr;
use std::sync::Arc;

use api::KeyspaceResolver;
use api::listen::{Host, RequestRejection, hosts, strip_domain};
use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::Uri;
use axum::response::Response;
use settings::keyspace::DEFAULT;

use super::authorization;
use crate::directory::{AdminState, KeyspaceDirectory};

/// The routes for probes and scrapers, for which the host name alone selects a keyspace.
const HOST_ROUTED_PATHS: [&str; 4] = ["livez", "readyz", "health", "metrics"];

/// The routes through which the CLI reads and changes a log. The CLI does not keep the host name when it sends a
/// change, so these routes must select the keyspace by path.
const CLI_PATHS: [&str; 2] = ["/v1/status", "/v1/reconfigure"];

const WRONG_PORT_MESSAGE: &str = "this is the admin port (listen.http); the API is at listen.clients, where a host name (listen.domain) \
    names the keyspace, and at the ports of listen.keyspaces";

struct KeyspaceDispatcher {
    /// The routes of the node and of `default`.
    own: Router,
    /// The state of `default`, which has the tokens.
    default: Arc<AdminState>,
    directory: KeyspaceDirectory,
    names: Arc<dyn KeyspaceResolver>,
}

/// Returns a router that serves the node's `own` routes and those of its keyspaces.
pub(super) fn router(
    own: Router,
    default: Arc<AdminState>,
    directory: KeyspaceDirectory,
    names: Arc<dyn KeyspaceResolver>,
) -> Router {
    let dispatcher = KeyspaceDispatcher {
        own,
        default,
        directory,
        names,
    };
    Router::new().fallback(dispatch).with_state(Arc::new(dispatcher))
}

async fn dispatch(
    State(dispatcher): State<Arc<KeyspaceDispatcher>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    mut request: Request,
) -> Response {
    let (keyspace, routes) = match by_path(request.uri()) {
        Some((name, page)) => {
            *request.uri_mut() = page;
            let routes = dispatcher.routes_of(&name);
            (name, routes)
        }
        // A host name selects another keyspace only for public routes, which are not audited.
        None => (DEFAULT.to_owned(), dispatcher.by_host(&request)),
    };
    match routes {
        Ok(_) if request.uri().path().starts_with("/v3") => {
            RequestRejection::not_found(WRONG_PORT_MESSAGE).respond(request).await
        }
        Ok(routes) => authorization::serve(&dispatcher.default, peer, &keyspace, routes, request).await,
        Err(refusal) => refusal.respond(request).await,
    }
}

/// Splits `/keyspaces/NAME/…` into the keyspace's name and the remaining URI.
fn by_path(uri: &Uri) -> Option<(String, Uri)> {
    let rest = uri.path().strip_prefix("/keyspaces/")?;
    let (name, page) = rest.split_at(rest.find('/')?);
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    Some((name.to_owned(), format!("{page}{query}").parse().ok()?))
}

impl KeyspaceDispatcher {
    fn routes_of(&self, name: &str) -> Result<Router, RequestRejection> {
        if name == DEFAULT {
            return Ok(self.own.clone());
        }
        let open = self.directory.find(name).and_then(Result::ok);
        open.map(|open| open.admin_routes)
            .ok_or_else(|| self.names.rejection(name))
    }

    /// Selects the routes for a path that names no keyspace. Any host name that does not belong to a keyspace selects
    /// the node's own routes.
    fn by_host(&self, request: &Request) -> Result<Router, RequestRejection> {
        let keyspace = |host: Host| {
            let mut names = host.words().filter_map(|word| strip_domain(word, self.names.domain()?));
            names.find(|name| self.names.contains(name)).map(str::to_owned)
        };
        let path = request.uri().path();
        match hosts(request).map(Host::parse).find_map(keyspace) {
            Some(name)
                if path
                    .split('/')
                    .nth(1)
                    .is_some_and(|page| HOST_ROUTED_PATHS.contains(&page)) =>
            {
                self.routes_of(&name)
            }
            Some(name) if CLI_PATHS.contains(&path) => Err(RequestRejection::misdirected(&format!(
                "the host name is that of the keyspace {name}, and {path} is about default: \
                 add --keyspace {name} (/keyspaces/{name}{path}), or use the name of a node"
            ))),
            _ => Ok(self.own.clone()),
        }
    }
}
