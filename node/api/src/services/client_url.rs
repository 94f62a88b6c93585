//! The URLs for clients in a list of members: those that operators have given, or else ones that this client can use.

use quorum::{Configuration, NodeId, Proposal};
use status::NodeStatus;
use tonic::Request;

use crate::Api;
use crate::edge::serve::host_of;
use crate::listen::{Reached, label};

/// The name of the host that a client calls.
#[derive(Clone)]
pub(crate) struct Called(String);

impl Called {
    /// The request, with the name of its host for the service.
    pub(crate) fn noted<B>(mut request: http::Request<B>) -> http::Request<B> {
        let host = host_of(&request).to_owned();
        request.extensions_mut().insert(Called(host));
        request
    }
}

/// How clients call another keyspace than `default`, by the present settings of this node.
#[derive(Debug)]
pub struct Further {
    /// The domain of the names of keyspaces.
    pub domain: Option<String>,
    /// The URL with its name there.
    pub url: Option<String>,
}

impl Further {
    /// The URL of a member, if an operator has given it one. Earlier builds wrote the URL of the day into the first configuration.
    fn given<'m>(member: &'m quorum::Member, genesis: Option<&Proposal>) -> &'m str {
        let mut founders = genesis.iter().flat_map(|genesis| &genesis.members);
        if founders.any(|founder| founder.client_url == member.client_url) {
            ""
        } else {
            &member.client_url
        }
    }
}

/// How a client has reached this node, and can reach it again.
#[derive(Debug, Default)]
pub(super) struct Way {
    reached: Option<Reached>,
    /// The name of the host, if it names the keyspace.
    name: Option<String>,
    /// The URL of the keyspace for clients that have not named it.
    usual: Option<String>,
}

impl Way {
    /// The URL of a member without `client_url`: for this node the address that the client has dialled; for another node its own address with
    /// the same port. Two nodes of one machine cannot have the same port, so the other one gets no URL. A client that has named its keyspace
    /// gets the name for all, because an address means `default`.
    fn url(&self, me: Option<&quorum::Member>, other: &quorum::Member) -> Option<String> {
        let Reached { at, encrypted, .. } = self.reached?;
        let scheme = if encrypted { "https" } else { "http" };
        if let Some(name) = &self.name {
            return Some(format!("{scheme}://{name}:{}", at.port()));
        }
        if self.usual.is_some() {
            return self.usual.clone();
        }
        let host = |member: &quorum::Member| member.address.rsplit_once(':').map(|(host, _)| host.to_owned());
        if me.is_some_and(|me| me.node == other.node) {
            return Some(format!("{scheme}://{at}"));
        }
        let there = host(other)?;
        (me.and_then(host)? != there).then(|| format!("{scheme}://{there}:{}", at.port()))
    }
}

impl Api {
    pub(super) fn way<T>(&self, request: &Request<T>) -> Way {
        let extensions = request.extensions();
        let further = self.further.as_deref();
        let domain = further.and_then(|further| further.domain.as_deref());
        let called = extensions.get::<Called>().zip(domain);
        Way {
            reached: extensions.get().copied(),
            name: called.and_then(|(Called(host), domain)| Some(format!("{}.{domain}", label(host, domain)?))),
            usual: further.and_then(|further| further.url.clone()),
        }
    }

    /// The URL at which the client reaches a member of the configuration.
    pub(super) fn client_url(
        &self,
        known: &quorum::Member,
        configuration: &Configuration,
        status: &NodeStatus,
        way: &Way,
    ) -> Option<String> {
        let given = match self.further {
            Some(_) => Further::given(known, status.genesis.as_ref()),
            None => &known.client_url,
        };
        match given {
            "" => way.url(configuration.member(NodeId(status.node)), known),
            given => Some(given.to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorum::{Incarnation, Role};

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
        let reached = Some(Reached {
            from: at,
            at,
            encrypted: true,
        });
        let way = Way {
            reached,
            ..Way::default()
        };
        let url = |member| way.url(Some(&me), member);
        assert_eq!(url(&me).as_deref(), Some("https://10.1.0.1:2379"));
        assert_eq!(url(&other).as_deref(), Some("https://b:2379"));
        assert_eq!(url(&neighbour), None);
        let named = Way {
            reached,
            name: Some("orders.synod.example".to_owned()),
            usual: Some("http://orders.synod.example:1".to_owned()),
        };
        for member in [&me, &other, &neighbour] {
            let url = named.url(Some(&me), member);
            assert_eq!(url.as_deref(), Some("https://orders.synod.example:2379"));
        }
        assert_eq!(Way::default().url(Some(&me), &me), None);
    }

    #[test]
    fn a_url_that_was_stored_with_a_keyspace_is_not_taken_for_an_operators() {
        let text = "[[member]]\nnode = 1\nname = \"a\"\nregion = \"r\"\naddress = \"a:1\"\nclient_url = \"http://orders.old:2379\"";
        let genesis: Proposal = toml::from_str(text).expect("a proposal");
        let mut member = genesis.members[0].clone();
        assert_eq!(Further::given(&member, Some(&genesis)), "");
        member.client_url = "https://balancer".to_owned();
        assert_eq!(Further::given(&member, Some(&genesis)), "https://balancer");
    }
}
