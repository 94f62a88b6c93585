//! Decides at which URL clients reach a keyspace.

use std::net::SocketAddr;

use serde::Deserialize;

/// A node's response to `GET /v1/listeners`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Listeners {
    /// Whether `admin.token_file` is set.
    pub admin_token: bool,
    /// Whether the client ports use TLS.
    pub client_tls: bool,
    /// The setting `listen.domain`.
    pub domain: Option<String>,
    /// The setting `listen.keyspaces`.
    pub keyspaces: Vec<KeyspaceListener>,
}

/// The dedicated port of a keyspace.
#[derive(Clone, Debug, Deserialize)]
pub struct KeyspaceListener {
    name: String,
    address: SocketAddr,
}

/// How a client selects a keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// By a dedicated port.
    Port(u16),
    /// By this host name, on the client port.
    Host(String),
}

impl Listeners {
    /// Returns the keyspace ports that other pods can reach, with the keyspaces' names.
    pub fn ports(&self) -> impl Iterator<Item = (&str, u16)> {
        (self.keyspaces.iter())
            .filter(|listener| !listener.address.ip().is_loopback() && listener.address.port() != 0)
            .map(|listener| (listener.name.as_str(), listener.address.port()))
    }

    /// Returns the routes to a keyspace. Ports come first, because they need no DNS record.
    pub fn routes(&self, keyspace: &str) -> impl Iterator<Item = Route> {
        let ports = self.ports().filter(move |(name, _)| *name == keyspace);
        let host = self.domain.as_ref().map(|domain| format!("{keyspace}.{domain}"));
        ports.map(|(_, port)| Route::Port(port)).chain(host.map(Route::Host))
    }
}

/// Returns the first route that works on all these nodes, because the Service may choose any of them. During a rolling
/// change of their settings there may be none.
#[must_use]
pub fn find_common_route(nodes: &[&Listeners], keyspace: &str) -> Option<Route> {
    let first = nodes.first()?;
    first.routes(keyspace).find(|route| {
        (nodes.iter()).all(|node| node.client_tls == first.client_tls && node.routes(keyspace).any(|own| own == *route))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(domain: Option<&str>, name: &str, address: &str) -> Listeners {
        let (name, address) = (name.to_owned(), address.parse().unwrap());
        Listeners {
            domain: domain.map(str::to_owned),
            keyspaces: vec![KeyspaceListener { name, address }],
            ..Listeners::default()
        }
    }

    #[test]
    fn a_route_must_lead_to_the_keyspace_on_every_node() {
        let both = node(Some("db.test"), "orders", "0.0.0.0:2479");
        let mut encrypted = both.clone();
        encrypted.client_tls = true;
        let host = Some(Route::Host("orders.db.test".to_owned()));
        for (other, expected) in [
            (both.clone(), Some(Route::Port(2479))),
            (node(None, "orders", "[::]:2479"), Some(Route::Port(2479))),
            (node(Some("db.test"), "orders", "0.0.0.0:2480"), host),
            (node(None, "billing", "0.0.0.0:2479"), None),
            (node(None, "orders", "127.0.0.1:2479"), None),
            (encrypted, None),
        ] {
            assert_eq!(find_common_route(&[&both, &other], "orders"), expected, "{other:?}");
        }
    }
}
