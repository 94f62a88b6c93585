//! Connects to a peer, for links and for calls.
//!
//! A dial tries all known addresses of the peer, each a moment after the one before, as in Happy Eyeballs (RFC 8305).
//! TLS verifies the peer, so an outdated address is harmless. The order is:
//!
//! 1. for a call, the route that the link uses;
//! 2. the addresses of the configured name, starting with the one that last worked;
//! 3. while the lookup is slow or fails, the address that last worked, and the result of the previous lookup;
//! 4. the address from which the peer has connected. It normally dials from its peer port, so this works through a NAT,
//!    and after the peer has moved.

mod error;
pub(crate) mod path_probe;
mod resolver;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use quinn::{ClientConfig, Connection, Endpoint};
use quorum::NodeId;
use tokio::time::{Instant, sleep, timeout};

use crate::detour::socket::DetourAddress;
use crate::handle::SharedState;
use crate::identity::server_name;
use crate::quic::{self, PacketOrdering};
use crate::{CongestionControl, PeerAddress, Transport};
pub use error::{DialError, DialFailure};
pub use path_probe::PathFault;
pub use resolver::Resolver;
use resolver::{LOOKUP_HEAD_START, LOOKUP_TIMEOUT, Lookup};

/// How long an attempt runs alone before the next address is tried too.
pub const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// How often a dial checks for new routes and addresses.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the source address of an inbound connection is tried after the handshake, if that connection has ended.
const SOURCE_LIFETIME: Duration = Duration::from_secs(10);
/// The maximum number of attempts in one dial.
const MAX_ATTEMPTS: usize = 16;

/// What a node has learned about the addresses of its peers. It has entries only for authenticated nodes.
#[derive(Debug, Default)]
pub(crate) struct AddressBook {
    resolver: Resolver,
    peers: Mutex<BTreeMap<NodeId, KnownAddresses>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct KnownAddresses {
    /// Where the peer has last completed a handshake.
    reached: Option<SocketAddr>,
    /// From where and when the peer has last connected.
    source: Option<(SocketAddr, Instant)>,
}

impl AddressBook {
    /// Records the address of an outbound connection, even if the peer goes on to reject it.
    fn record_outbound(&self, node: NodeId, connection: &Connection) {
        if let Some(address) = direct_address(connection) {
            self.peers.lock().entry(node).or_default().reached = Some(address);
        }
    }

    /// Records the address of an inbound connection.
    pub(crate) fn record_inbound(&self, node: NodeId, connection: &Connection) {
        if let Some(address) = direct_address(connection) {
            self.peers.lock().entry(node).or_default().source = Some((address, Instant::now()));
        }
    }

    /// Returns whether `address` was among the last known addresses of `name`.
    pub(crate) fn resolves_to(&self, name: &str, address: SocketAddr) -> bool {
        self.resolver.last_addresses(name).contains(&canonical(address))
    }
}

impl Transport {
    /// Returns the nodes that have just tried to open a link to this one, each with the address that it came from.
    #[must_use]
    pub fn inbound_peers(&self) -> Vec<PeerAddress> {
        let peers = self.shared.addresses.peers.lock();
        let recent = peers.iter().filter_map(|(node, known)| {
            let (address, _) = known.source.filter(|(_, at)| at.elapsed() < SOURCE_LIFETIME)?;
            Some(PeerAddress {
                node: *node,
                address: canonical(address).to_string(),
            })
        });
        recent.collect()
    }

    /// Waits until a lookup of `address` has finished at least once. Afterwards, a short timeout around a call is not
    /// used up by DNS.
    pub async fn wait_for_first_lookup(&self, address: &str) {
        let mut lookup = self.shared.addresses.resolver.lookup(address);
        if lookup.is_first() {
            // After the timeout, the name counts as unresolvable.
            let _ = timeout(LOOKUP_TIMEOUT, lookup.wait()).await;
        }
    }
}

/// A local endpoint and a remote address.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) endpoint: Endpoint,
    pub(crate) address: SocketAddr,
}

impl Route {
    /// Performs the handshake with `node`. `config` has the loaded credentials and the ALPN protocol.
    pub(crate) async fn connect(
        &self,
        shared: &SharedState,
        node: NodeId,
        config: ClientConfig,
        order: PacketOrdering,
    ) -> Result<Connection, DialError> {
        let congestion = match DetourAddress::decode(self.address) {
            // The hops hide packet loss, so a loss-based controller would fill their buffers.
            Some(_) => CongestionControl::Rate,
            None => shared.settings.congestion,
        };
        let config = quic::with_transport_config(config, &shared.settings, congestion, order);
        let name = server_name(&shared.settings.identity.cluster, node);
        let connection = self.endpoint.connect_with(config, self.address, &name)?.await?;
        shared.addresses.record_outbound(node, &connection);
        Ok(connection)
    }

    fn is_same(&self, other: &Route) -> bool {
        canonical(self.address) == canonical(other.address)
            && self.endpoint.local_addr().ok() == other.endpoint.local_addr().ok()
    }
}

/// Which addresses a dial tries besides those of the configured name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fallbacks {
    None,
    /// The address that last worked, and the source of the peer's link.
    Known,
    /// Also the source of a rejected connection. It may belong to another cluster with the same name and CA.
    Unverified,
}

/// One dial of a peer.
pub(crate) struct Dial<'a> {
    pub(crate) shared: &'a SharedState,
    pub(crate) node: NodeId,
    /// The peer's configured address; `None` for a guest.
    pub(crate) address: Option<&'a str>,
    pub(crate) fallbacks: Fallbacks,
    /// The endpoint from which the addresses are dialled.
    pub(crate) endpoint: Endpoint,
    /// The timeout for each address.
    pub(crate) timeout: Duration,
    /// Whether a configured address that does not answer is probed for the cause.
    pub(crate) probes_path: bool,
}

impl Dial<'_> {
    /// Returns the result of the first attempt to `connect` that succeeds. `preferred` returns a route to try first,
    /// which may change during the dial.
    pub(crate) async fn run<T, F: Future<Output = Result<T, DialError>>>(
        &self,
        preferred: impl Fn() -> Option<Route>,
        connect: impl Fn(Route) -> F,
    ) -> Result<T, DialFailure> {
        let (mut attempts, mut tried, mut errors) = (FuturesUnordered::new(), Vec::<Route>::new(), Vec::new());
        let (mut lookup, mut next_attempt) = (None, Instant::now());
        loop {
            if (attempts.is_empty() || Instant::now() >= next_attempt) && tried.len() < MAX_ATTEMPTS {
                let is_new = |route: &Route| !tried.iter().any(|known| known.is_same(route));
                let route = preferred().filter(is_new).or_else(|| {
                    let lookup = lookup.get_or_insert_with(|| self.start_lookup());
                    // Once the peer has answered, other addresses could only delay the next dial.
                    let has_answered = errors.iter().any(|(_, error): &(_, DialError)| error.is_from_peer());
                    let fallbacks = if has_answered { Fallbacks::None } else { self.fallbacks };
                    self.list_routes(lookup, fallbacks).into_iter().find(is_new)
                });
                if let Some(route) = route {
                    // The failure of another address is rarely reported.
                    let is_configured = |name| self.shared.addresses.resolves_to(name, route.address);
                    let probes_path = self.probes_path && self.address.is_some_and(is_configured);
                    attempts.push(self.attempt(route.address, probes_path, connect(route.clone())));
                    tried.push(route);
                    next_attempt = Instant::now() + ATTEMPT_DELAY;
                }
            }
            // A slow lookup goes on after the dial, for the next one.
            let limit = if tried.is_empty() {
                LOOKUP_TIMEOUT
            } else {
                LOOKUP_HEAD_START
            };
            let pending = lookup.as_mut().filter(|lookup| lookup.is_pending_within(limit));
            if attempts.is_empty() && pending.is_none() {
                return Err(self.explain(lookup.as_ref(), errors));
            }
            let resolved = async {
                match pending {
                    Some(lookup) => lookup.wait().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                Some((address, result)) = attempts.next() => match result {
                    Ok(connection) => return Ok(connection),
                    Err(error) => errors.push((address, error)),
                },
                () = resolved => {}
                () = sleep(POLL_INTERVAL) => {}
            }
            if let Some(lookup) = &mut lookup {
                lookup.refresh();
            }
        }
    }

    fn start_lookup(&self) -> Lookup {
        let resolver = &self.shared.addresses.resolver;
        self.address
            .map_or_else(|| Lookup::finished(Vec::new()), |address| resolver.lookup(address))
    }

    /// Returns the direct routes that are known now, best first.
    fn list_routes(&self, lookup: &Lookup, fallbacks: Fallbacks) -> Vec<Route> {
        if lookup.is_pending_within(LOOKUP_HEAD_START) {
            return Vec::new();
        }
        let known = self.shared.addresses.peers.lock().get(&self.node).copied();
        let KnownAddresses { reached, source } = known.unwrap_or_default();
        let mut addresses = lookup.addresses().to_vec();
        if fallbacks != Fallbacks::None && !lookup.has_succeeded() {
            addresses.extend(reached);
        }
        addresses.sort_by_key(|address| Some(*address) != reached);
        if fallbacks != Fallbacks::None {
            addresses.extend(self.shared.accepted().get(&self.node).and_then(direct_address));
        }
        if fallbacks == Fallbacks::Unverified {
            let recent = source.filter(|(_, at)| at.elapsed() < SOURCE_LIFETIME);
            addresses.extend(recent.map(|(address, _)| address));
        }
        addresses.retain(|address| address.is_ipv4() || self.shared.local_address.is_ipv6());
        let route = |address| Route {
            endpoint: self.endpoint.clone(),
            address,
        };
        addresses.into_iter().map(route).collect()
    }

    /// Waits for one connection. The probe runs in the last part of the timeout, so it delays nothing.
    async fn attempt<T>(
        &self,
        address: SocketAddr,
        probes_path: bool,
        connecting: impl Future<Output = Result<T, DialError>>,
    ) -> (SocketAddr, Result<T, DialError>) {
        let unanswered = async {
            let deadline = sleep(self.timeout);
            let mut fault = PathFault::NoAnswer;
            if probes_path {
                sleep(self.timeout.saturating_sub(path_probe::DURATION)).await;
                fault = path_probe::run(self.shared.local_address, address).await;
            }
            deadline.await;
            DialError::Unanswered(fault)
        };
        tokio::select! {
            biased;
            result = connecting => (address, result),
            error = unanswered => (address, Err(error)),
        }
    }

    /// Selects the most informative of the `errors`: an answer of the peer, else the failed lookup, else what happened
    /// at the configured address.
    fn explain(&self, lookup: Option<&Lookup>, errors: Vec<(SocketAddr, DialError)>) -> DialFailure {
        let resolved = lookup.map_or(&[][..], Lookup::addresses);
        let has_timed_out = errors.iter().any(|(_, error)| error.is_unanswered());
        let best = errors.into_iter().min_by_key(|(address, error)| {
            let is_fallback = !resolved.contains(&canonical(*address));
            (!error.is_from_peer(), is_fallback, error.is_unanswered())
        });
        let is_unusable = |address: &SocketAddr| address.is_ipv6() && self.shared.local_address.is_ipv4();
        let (dialled, error) = match (best, lookup.and_then(Lookup::error)) {
            (Some((address, error)), _) if error.is_from_peer() => (Some(address), error),
            (_, Some(reason)) => (None, DialError::Unresolved(reason)),
            _ if !resolved.is_empty() && resolved.iter().all(is_unusable) => (None, DialError::OnlyIpv6),
            (Some((address, error)), None) => (Some(address), error),
            (None, None) if self.address.is_some() => (None, DialError::Unresolved("the lookup timed out".into())),
            (None, None) => (None, DialError::NoAddress),
        };
        let dialled = dialled.filter(|address| DetourAddress::decode(*address).is_none());
        DialFailure {
            has_timed_out: has_timed_out && !error.is_from_peer(),
            ..DialFailure::new(self.address, dialled.map(canonical), error)
        }
    }
}

/// Returns the remote address of a connection, unless it is a detour.
fn direct_address(connection: &Connection) -> Option<SocketAddr> {
    let address = connection.remote_address();
    DetourAddress::decode(address).is_none().then(|| canonical(address))
}

/// Converts the mapped IPv6 address, by which a dual-stack endpoint represents an IPv4 peer, to IPv4.
pub(crate) fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}
