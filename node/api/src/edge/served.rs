//! The services of a keyspace, and the routing of a connection's requests to them.

use std::borrow::Cow;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use axum::{Router, middleware};
use tokio::sync::watch;
use tonic::codegen::{BoxFuture, Service as _};

use super::dispatch::Dispatch;
use super::entrance::Entrance;
use super::refusal::Refusal;
use super::{gateway, reflection};
use crate::Api;
use crate::context::host::hosts;
use crate::services::health_page;

/// The gRPC services and HTTP routes of one keyspace.
pub struct Served {
    pub(crate) calls: Dispatch,
    pages: Router,
    /// Becomes true when the keyspace's clients must be disconnected.
    pub(crate) stop: watch::Receiver<bool>,
}

impl Served {
    /// Serves `api` together with `pages`. `stop` becomes true when the clients must be disconnected.
    #[must_use]
    pub fn new(api: Api, pages: Router, stop: &watch::Receiver<bool>) -> Served {
        tokio::spawn(api.clone().attend_streams(stop.clone()));
        let calls = Dispatch::new(api.clone());
        let origins = api.origins.clone();
        let more = gateway::for_clients(calls.clone(), origins.clone()).merge(health_page::router(api.clone()));
        let pages = pages.merge(more).merge(reflection::router(api));
        let pages = pages.layer(middleware::from_fn_with_state(origins, gateway::origin::share));
        Served {
            calls,
            pages,
            stop: stop.clone(),
        }
    }
}

/// Routes the requests of one connection to their keyspaces. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Reception {
    pub(crate) entrance: Arc<Entrance>,
    /// The keyspace for requests that do not name one.
    pub(crate) own: Arc<Served>,
    pub(crate) client: IpAddr,
}

impl Reception {
    /// Returns the services of the keyspace that `hosts` select.
    pub(crate) fn served<'h>(&self, hosts: impl Iterator<Item = &'h [u8]>) -> Result<Cow<'_, Arc<Served>>, Refusal> {
        let served = match self.entrance.other(hosts)? {
            None => Cow::Borrowed(&self.own),
            Some(name) => Cow::Owned(self.entrance.served(&name)?),
        };
        served.calls.api.note_caller(self.client);
        Ok(served)
    }

    /// Handles a request for an HTTP page, the JSON gateway, or gRPC reflection or health.
    pub(crate) fn page(&self, mut request: Request) -> BoxFuture<Response, Infallible> {
        request.extensions_mut().insert(self.entrance.clone());
        match self.served(hosts(&request)) {
            Ok(served) => Box::pin(served.pages.clone().call(request)),
            Err(refusal) => Box::pin(async move { Ok(refusal.answer(request).await) }),
        }
    }
}
