//! Determines the client URLs in a member list. A member's configured URL is used if there is one. Otherwise, a URL is
//! derived from the way the calling client reached this node.

use quorum::{Configuration, Proposal};
use status::NodeStatus;
use tonic::Request;

use crate::Api;
use crate::context::ConnectionInfo;
use crate::context::host::{find_subdomain, host_of, is_address};

/// The host of a request, stored as a request extension.
#[derive(Clone)]
pub(crate) struct RequestHost(String);

impl RequestHost {
    /// Stores the request's host in its extensions, where the service can read it.
    pub(crate) fn attach<B>(mut request: http::Request<B>) -> http::Request<B> {
        let host = host_of(&request).to_owned();
        request.extensions_mut().insert(RequestHost(host));
        request
    }
}

/// How clients address a keyspace other than `default`, according to this node's current settings.
#[derive(Debug)]
pub struct KeyspaceUrls {
    /// The domain under which keyspaces have their host names.
    pub domain: Option<String>,
    /// The keyspace's URL in that domain.
    pub url: Option<String>,
}

impl KeyspaceUrls {
    /// Returns the member's URL if an administrator has set one, or else an empty string. A URL that appears in the
    /// keyspace's first configuration is ignored, because earlier versions stored a URL there automatically when they
    /// created the keyspace.
    fn configured_url<'m>(member: &'m quorum::Member, genesis: Option<&Proposal>) -> &'m str {
        let mut initial_members = genesis.iter().flat_map(|genesis| &genesis.members);
        if initial_members.any(|initial| initial.client_url == member.client_url) {
            ""
        } else {
            &member.client_url
        }
    }
}

/// Describes how a client reached this node. The member URLs that are returned to that client are derived from this
/// information.
#[derive(Debug, Default)]
pub(super) struct ClientRoute {
    connection: Option<ConnectionInfo>,
    /// The request's host name, if it names the keyspace.
    name: Option<String>,
    /// The keyspace's URL, which is returned if the request's host does not name the keyspace.
    default_url: Option<String>,
    /// The request's host and port, if the host is a DNS name.
    authority: Option<String>,
}

impl ClientRoute {
    /// Derives a URL for a member that has no `client_url`. This node gets the address that the client dialled. Another
    /// node gets its own host with this node's port, or no URL if it runs on the same machine and so cannot have the
    /// same port. If the client addressed its keyspace by host name, all members get that host name, because an IP
    /// address would select `default`.
    fn url(&self, me: Option<&quorum::Member>, other: &quorum::Member) -> Option<String> {
        let ConnectionInfo {
            local: at, encrypted, ..
        } = self.connection?;
        let scheme = if encrypted { "https" } else { "http" };
        if let Some(name) = &self.name {
            return Some(format!("{scheme}://{name}:{}", at.port()));
        }
        if self.default_url.is_some() {
            return self.default_url.clone();
        }
        let host = |member: &quorum::Member| member.address.rsplit_once(':').map(|(host, _)| host.to_owned());
        if me.is_some_and(|me| me.node == other.node) {
            // The certificate is valid for the name that the client dialled, but rarely for the IP address of a pod.
            let name = self.authority.clone().filter(|_| encrypted);
            return Some(format!("{scheme}://{}", name.unwrap_or_else(|| at.to_string())));
        }
        let there = host(other)?;
        (me.and_then(host)? != there).then(|| format!("{scheme}://{there}:{}", at.port()))
    }
}

/// Some versions of etcd's client send no port, or their whole list of endpoints.
fn is_name_with_port(host: &str) -> bool {
    let authority = host.parse::<http::uri::Authority>();
    authority.is_ok_and(|authority| authority.port().is_some()) && !is_address(host)
}

impl Api {
    pub(super) fn client_route<T>(&self, request: &Request<T>) -> ClientRoute {
        let extensions = request.extensions();
        let further = self.keyspace_urls.as_deref();
        let domain = further.and_then(|further| further.domain.as_deref());
        let called = extensions.get::<RequestHost>().zip(domain);
        ClientRoute {
            connection: extensions.get().copied(),
            name: called
                .and_then(|(RequestHost(host), domain)| Some(format!("{}.{domain}", find_subdomain(host, domain)?))),
            default_url: further.and_then(|further| further.url.clone()),
            authority: extensions
                .get::<RequestHost>()
                .map(|RequestHost(host)| host.clone())
                .filter(|host| is_name_with_port(host)),
        }
    }

    /// Returns the URL at which the client can reach the member `known`.
    pub(super) fn client_url(
        &self,
        known: &quorum::Member,
        configuration: &Configuration,
        status: &NodeStatus,
        route: &ClientRoute,
    ) -> Option<String> {
        let given = match self.keyspace_urls {
            Some(_) => KeyspaceUrls::configured_url(known, status.genesis.as_ref()),
            None => &known.client_url,
        };
        match given {
            "" => route.url(configuration.member(status.node), known),
            given => Some(given.to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorum::{Incarnation, NodeId, Role};

    use super::*;

    #[test]
    fn members_without_a_url_get_one_that_the_client_can_use() {
        let member = |node: u64, address: &str| quorum::Member {
            node: NodeId(node),
            incarnation: Incarnation(1),
            name: format!("n{node}"),
            region: "r".to_owned(),
            zone: "r".to_owned(),
            address: address.to_owned(),
            client_url: String::new(),
            role: Role::Voter,
        };
        let (me, other, neighbour) = (member(1, "a:7400"), member(2, "b:7400"), member(3, "a:7401"));
        let at = "10.1.0.1:2379".parse().expect("an address");
        let reached = Some(ConnectionInfo {
            remote: at,
            local: at,
            encrypted: true,
        });
        let route = ClientRoute {
            connection: reached,
            ..ClientRoute::default()
        };
        let url = |member| route.url(Some(&me), member);
        assert_eq!(url(&me).as_deref(), Some("https://10.1.0.1:2379"));
        assert_eq!(url(&other).as_deref(), Some("https://b:2379"));
        assert_eq!(url(&neighbour), None);
        let through_service = ClientRoute {
            connection: reached,
            authority: Some("synod.shop.svc:2479".to_owned()),
            ..ClientRoute::default()
        };
        assert_eq!(
            through_service.url(Some(&me), &me).as_deref(),
            Some("https://synod.shop.svc:2479")
        );
        assert_eq!(
            ["a:1", "a", "10.0.0.1:1", "#initially=[a:1]"].map(is_name_with_port),
            [true, false, false, false]
        );
        let named = ClientRoute {
            authority: None,
            connection: reached,
            name: Some("orders.synod.example".to_owned()),
            default_url: Some("http://orders.synod.example:1".to_owned()),
        };
        for member in [&me, &other, &neighbour] {
            let url = named.url(Some(&me), member);
            assert_eq!(url.as_deref(), Some("https://orders.synod.example:2379"));
        }
        assert_eq!(ClientRoute::default().url(Some(&me), &me), None);
    }

    #[test]
    fn a_url_from_the_first_configuration_does_not_count_as_configured() {
        let text = "[[member]]\nnode = 1\nname = \"a\"\nregion = \"r\"\naddress = \"a:1\"\nclient_url = \"http://orders.old:2379\"";
        let genesis: Proposal = toml::from_str(text).expect("a proposal");
        let mut member = genesis.members[0].clone();
        assert_eq!(KeyspaceUrls::configured_url(&member, Some(&genesis)), "");
        member.client_url = "https://balancer".to_owned();
        assert_eq!(
            KeyspaceUrls::configured_url(&member, Some(&genesis)),
            "https://balancer"
        );
    }
}
