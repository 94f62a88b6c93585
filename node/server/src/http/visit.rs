//! The pages of one keyspace at the port for operators: `/keyspaces/orders/readyz`, or `/readyz` at the host name of `orders`.
//!
//! The keyspace is chosen before any router sees the request, because a router adds the parts of its path to the request.

use std::sync::Arc;

use api::Names;
use api::listen::{Host, Refusal, before, hosts};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::Response;
use settings::keyspace::DEFAULT;
use tonic::codegen::Service as _;

use super::Directory;

/// Pages for probes and scrapers, which the host name alone takes to a keyspace.
const PROBES: [&str; 4] = ["livez", "readyz", "health", "metrics"];

/// Commands read and change a log here. They do not pass on the host name with a change, so they must use the path.
const COMMANDS: [&str; 2] = ["/v1/status", "/v1/reconfigure"];

const NO_CALLS: &str = "this is the port for operators (listen.http); the API is at listen.clients, where a host name (listen.domain) \
    names the keyspace, and at the ports of listen.keyspaces";

struct Guide {
    /// The pages of the node and of `default`.
    own: Router,
    directory: Directory,
    names: Arc<dyn Names>,
}

/// The node's `own` pages, and those of its keyspaces.
pub(super) fn router(own: Router, directory: Directory, names: Arc<dyn Names>) -> Router {
    let guide = Guide { own, directory, names };
    Router::new().fallback(visit).with_state(Arc::new(guide))
}

async fn visit(State(guide): State<Arc<Guide>>, mut request: Request) -> Response {
    let pages = match by_path(request.uri()) {
        Some((name, page)) => {
            *request.uri_mut() = page;
            guide.pages_of(&name)
        }
        None => guide.by_host(&request),
    };
    match pages {
        Ok(_) if request.uri().path().starts_with("/v3") => Refusal::gone(NO_CALLS).answer(request).await,
        Ok(mut pages) => pages.call(request).await.unwrap_or_else(|never| match never {}),
        Err(refusal) => refusal.answer(request).await,
    }
}

/// The keyspace in `/keyspaces/NAME/…`, and the rest.
fn by_path(uri: &Uri) -> Option<(String, Uri)> {
    let rest = uri.path().strip_prefix("/keyspaces/")?;
    let (name, page) = rest.split_at(rest.find('/')?);
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    Some((name.to_owned(), format!("{page}{query}").parse().ok()?))
}

impl Guide {
    fn pages_of(&self, name: &str) -> Result<Router, Refusal> {
        if name == DEFAULT {
            return Ok(self.own.clone());
        }
        let open = self.directory.find(name).and_then(Result::ok);
        open.map(|open| open.pages).ok_or_else(|| self.names.refusal(name))
    }

    /// The pages for a path that names no keyspace. Every host name but those of keyspaces may lead to this port.
    fn by_host(&self, request: &Request) -> Result<Router, Refusal> {
        let keyspace = |host: Host| {
            let mut names = host.words().filter_map(|word| before(word, self.names.domain()?));
            names.find(|name| self.names.has(name)).map(str::to_owned)
        };
        let path = request.uri().path();
        match hosts(request).map(Host::read).find_map(keyspace) {
            Some(name) if path.split('/').nth(1).is_some_and(|page| PROBES.contains(&page)) => self.pages_of(&name),
            Some(name) if COMMANDS.contains(&path) => Err(Refusal::misdirected(&format!(
                "the host name is that of the keyspace {name}, and {path} is about default: \
                 add --keyspace {name} (/keyspaces/{name}{path}), or use the name of a node"
            ))),
            _ => Ok(self.own.clone()),
        }
    }
}
