//! Serving clients.

use std::borrow::Cow;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use axum::{Router, middleware};
use settings::keyspace::DEFAULT;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::codegen::{BoxFuture, Service as _};
use tracing::{debug, warn};

use super::dispatch::Dispatch;
use super::entrance::{Entrance, Names};
use super::fast_path::FastPath;
use super::http2::Http2Service;
use super::{gateway, reflection};
use crate::Api;
use crate::listen::tls::Handshake;
use crate::listen::{self, Guest, Port, Refusal, Speaks, hosts};
use crate::services::health_page;

/// After this time without data, the system checks whether the client still exists (TCP keep-alive), and then at the second interval.
const SILENCE: Duration = Duration::from_secs(30);
const AGAIN: Duration = Duration::from_secs(10);

/// What the clients of a keyspace are served.
pub struct Served {
    pub(crate) calls: Dispatch,
    pages: Router,
    /// Turns true when its clients must be disconnected.
    stop: watch::Receiver<bool>,
}

impl Served {
    /// The calls of `api`, and these pages. `stop` turns true when its clients must be disconnected.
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

/// The keyspaces that one connection reaches. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Reception {
    entrance: Arc<Entrance>,
    /// The keyspace of requests that name none.
    own: Arc<Served>,
    client: IpAddr,
}

impl Reception {
    /// The keyspace of a request with these hosts.
    pub(crate) fn served<'h>(&self, hosts: impl Iterator<Item = &'h [u8]>) -> Result<Cow<'_, Arc<Served>>, Refusal> {
        let served = match self.entrance.other(hosts)? {
            None => Cow::Borrowed(&self.own),
            Some(name) => Cow::Owned(self.entrance.served(&name)?),
        };
        served.calls.api.note_caller(self.client);
        Ok(served)
    }

    /// Answers a request for a page, for the gateway or for gRPC's own services.
    pub(crate) fn page(&self, mut request: Request) -> BoxFuture<Response, Infallible> {
        request.extensions_mut().insert(self.entrance.clone());
        match self.served(hosts(&request)) {
            Ok(served) => Box::pin(served.pages.clone().call(request)),
            Err(refusal) => Box::pin(async move { Ok(refusal.answer(request).await) }),
        }
    }
}

/// The host name in a request; empty if it has none.
pub(crate) fn host_of<B>(request: &http::Request<B>) -> &str {
    let authority = request.uri().authority().map(http::uri::Authority::as_str);
    let named = || request.headers().get(http::header::HOST)?.to_str().ok();
    authority.or_else(named).unwrap_or_default()
}

/// Serves clients at `port` until `stop` turns true; then accepts no more, and ends when the present clients are done.
pub async fn serve(api: Api, port: impl Into<Port>, stop: watch::Receiver<bool>) {
    let port = port.into();
    if let Ok(at) = port.listener.local_addr() {
        tokio::spawn(warn_of_open_door(api.clone(), at, stop.clone()));
    }
    let default = Arc::new(Served::new(api, port.pages.clone(), &stop));
    serve_each(port, Owner::Default(default), stop).await;
}

/// Serves the clients at the port of one keyspace.
pub async fn serve_one(keyspace: String, port: Port, stop: watch::Receiver<bool>) {
    serve_each(port, Owner::Other(keyspace), stop).await;
}

/// The keyspace of a port. That of `default` is the common one.
enum Owner {
    Default(Arc<Served>),
    Other(String),
}

impl Owner {
    /// The keyspaces that a connection with this handshake reaches.
    async fn receive(
        &self,
        names: Arc<dyn Names>,
        handshake: Option<&Handshake>,
        client: IpAddr,
    ) -> Result<Reception, Refusal> {
        let port = match self {
            Owner::Default(_) => None,
            Owner::Other(keyspace) => Some(keyspace.as_str()),
        };
        let entrance = Arc::new(Entrance::new(names, port, handshake)?);
        let own = match (self, entrance.keyspace()) {
            (Owner::Default(default), DEFAULT) => default.clone(),
            (_, name) => {
                entrance.opened().await;
                entrance.served(name)?
            }
        };
        Ok(Reception { entrance, own, client })
    }
}

async fn serve_each(port: Port, owner: Owner, stop: watch::Receiver<bool>) {
    if let Err(error) = notice_who_vanishes(&port.listener) {
        warn!(%error, "TCP keep-alive cannot be switched on: the node may keep connections whose clients are gone");
    }
    let (stopping, owner, names) = (stop.clone(), Arc::new(owner), port.names.clone());
    let serve = move |guest: Guest| {
        let (stopping, owner, names) = (stopping.clone(), owner.clone(), names.clone());
        async move {
            let client = guest.reached.from;
            let received = tokio::select! {
                biased;
                received = owner.receive(names, guest.handshake.as_ref(), client.ip()) => received,
                () = listen::stopped(stopping.clone()) => return,
            };
            let reception = match received {
                Ok(reception) => reception,
                Err(refusal) => {
                    let refused = Box::pin(listen::http::refuse(guest, refusal));
                    // This client has nothing in flight that a stop would have to wait for.
                    tokio::select! {
                        () = refused => {}
                        () = listen::stopped(stopping) => {}
                    }
                    return;
                }
            };
            // When a keyspace restarts, its clients must connect again.
            let closed = listen::stopped(reception.own.stop.clone());
            let stop = async move {
                tokio::select! {
                    () = listen::stopped(stopping) => {}
                    () = closed => {}
                }
            };
            match guest.speaks {
                Speaks::Http1 => {
                    Box::pin(listen::http::serve(guest, move |request| reception.page(request), stop)).await
                }
                Speaks::Http2 => {
                    let service = Http2Service::new(reception, &guest);
                    if let Err(error) = FastPath::new(guest.socket, guest.read, service, stop).await {
                        debug!(%client, %error, "a client's connection broke");
                    }
                }
            }
        }
    };
    listen::accept(port, stop, serve).await;
}

/// Lets the system detect clients that are gone (TCP keep-alive). HTTP/2 has its own pings. Without keep-alive, a watch over
/// HTTP/1.1 would detect a lost client only at the next event. Accepted connections inherit the setting.
fn notice_who_vanishes(listener: &TcpListener) -> io::Result<()> {
    let keepalive = TcpKeepalive::new().with_time(SILENCE).with_interval(AGAIN);
    SockRef::from(listener).set_tcp_keepalive(&keepalive)
}

/// Warns at the start if users are switched off.
async fn warn_of_open_door(api: Api, at: SocketAddr, stop: watch::Receiver<bool>) {
    tokio::select! {
        // The disk may not have what the log says. Without a cluster that answers, it has to do.
        _ = api.barrier(api.inner.default_deadline) => {}
        () = listen::stopped(stop) => return,
    }
    if !api.asks_who() {
        warn!(
            clients = %at,
            "users are switched off: every client that reaches this port may read and change everything, the cluster's members too. \
             To require a login: etcdctl auth enable"
        );
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn the_system_asks_after_clients_that_say_nothing() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback has ports");
        notice_who_vanishes(&listener).expect("the system can");
        let at = listener.local_addr().expect("it is bound");
        let (client, accepted) = tokio::join!(TcpStream::connect(at), listener.accept());
        let (accepted, _) = accepted.expect("a client comes");
        let socket = SockRef::from(&accepted);
        assert!(client.is_ok() && socket.keepalive().expect("it is known"));
        assert_eq!(socket.tcp_keepalive_time().expect("it is known"), SILENCE);
    }
}
