//! Derives the settings and the certificate names of a new node from those of the members.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use quorum::NodeId;
use toml::{Table, Value};

use crate::existing_node::ExistingNode;
use crate::{AddedNode, CLIENT_CA_SETTING, LayoutError, NodeLayout, REMOTE_RELUCTANCE, SETTINGS_FILE};

/// The settings and tables that are expected to differ between nodes, or that only the first start reads.
const OWN_SETTINGS: [&str; 15] = [
    "node",
    "data_dir",
    "join",
    "reluctance",
    "system",
    "member",
    "dial",
    "advertise",
    "listen.peers",
    "listen.clients",
    "listen.http",
    "self_join.zone",
    "self_join.address",
    "self_join.client_url",
    "self_join.seeds",
];

/// The member whose settings and files a new node gets.
pub(crate) struct Template<'a> {
    pub(crate) source: &'a ExistingNode,
    members: &'a [ExistingNode],
    region: &'a str,
}

impl<'a> Template<'a> {
    /// Selects the member with the most common settings, in `region` if that has one. Members that require client
    /// certificates take precedence. `members` must not be empty.
    pub(crate) fn select(members: &'a [ExistingNode], region: &'a str) -> Template<'a> {
        let rank = |member: &&ExistingNode| {
            let own = shared_settings(member);
            let alike = members.iter().filter(|other| shared_settings(other) == own).count();
            let is_optional = own.get("client_tls.client_cert_auth") == Some(&Value::Boolean(false));
            let is_closed = own.contains_key(CLIENT_CA_SETTING) && !is_optional;
            Reverse((is_closed, member.region == region, alike))
        };
        Template {
            source: members.iter().min_by_key(rank).expect("there is a member"),
            members,
            region,
        }
    }

    /// Fails if the template lacks one of these settings, each of which has the name of a member that runs with it.
    pub(crate) fn check_protections(&self, protections: &BTreeMap<String, String>) -> Result<(), LayoutError> {
        let own = shared_settings(self.source);
        match protections.iter().find(|(setting, _)| !own.contains_key(*setting)) {
            Some((setting, member)) => Err(LayoutError::MissingProtection {
                member: member.clone(),
                setting: setting.clone(),
                file: self.source.dir.join(SETTINGS_FILE),
            }),
            None => Ok(()),
        }
    }

    /// Returns each setting in which other members differ from the template, with those members.
    pub(crate) fn differences(&self) -> BTreeMap<String, BTreeSet<NodeId>> {
        let (own, mut differences) = (shared_settings(self.source), BTreeMap::<_, BTreeSet<_>>::new());
        for member in self.members {
            let other = shared_settings(member);
            for key in own.keys().chain(other.keys()) {
                if own.get(key) != other.get(key) {
                    differences.entry(key.clone()).or_default().insert(member.node);
                }
            }
        }
        differences
    }

    /// Returns the certificate names that stand for the cluster or the region, such as that of a load balancer: the
    /// names that several members have, if those are the majority or in the region, and the wildcards of the template,
    /// unless they seem to belong to another region.
    pub(crate) fn shared_hosts(&self) -> BTreeSet<String> {
        let is_shared = |host: &&String| {
            let owners = Vec::from_iter(self.members.iter().filter(|member| member.hosts.contains(*host)));
            let in_region = owners.iter().filter(|member| member.region == self.region).count();
            let is_wildcard = host.starts_with("*.") && self.source.hosts.contains(*host);
            let spans_regions = owners.iter().any(|member| member.region != self.source.region);
            let is_common = owners.len() > 1 && (owners.len() * 2 > self.members.len() || in_region > 1);
            is_common || is_wildcard && (in_region > 0 || spans_regions || self.members.len() == 1)
        };
        let all = self.members.iter().flat_map(|member| &member.hosts);
        all.filter(is_shared).cloned().collect()
    }

    /// Returns the template's settings with the name and the addresses of another node.
    pub(crate) fn derive_settings(&self, added: &AddedNode, seeds: &BTreeMap<NodeId, String>) -> Table {
        let NodeLayout {
            member,
            listen,
            data_dir,
            ..
        } = &added.layout;
        let source = self.source;
        let mut settings = source.settings.clone();
        settings.remove("advertise");
        settings.remove("join");
        settings.insert("node".to_owned(), member.name.clone().into());
        if added.shares_machine {
            settings.insert("data_dir".to_owned(), data_dir.display().to_string().into());
        }
        if let Some(reluctance) = settings
            .get_mut("reluctance")
            .filter(|_| source.region != member.region)
        {
            *reluctance = REMOTE_RELUCTANCE.into();
        }
        let keyspaces = source
            .text("listen", "keyspaces")
            .and_then(|ports| move_ports(ports, source.listen.clients, listen.clients));
        let seeds = seeds.iter().filter(|(node, _)| **node != member.node);
        let seeds = Vec::from_iter(seeds.map(|(node, address)| format!("{node}={address}")));
        let values = [
            ("listen", "peers", listen.peers.to_string()),
            ("listen", "clients", listen.clients.to_string()),
            ("listen", "http", listen.http.to_string()),
            ("self_join", "seeds", seeds.join(",")),
            ("self_join", "zone", member.zone.clone()),
            ("self_join", "address", member.address.clone()),
            ("self_join", "client_url", member.client_url.clone()),
        ];
        for (table, key, value) in values
            .into_iter()
            .chain(keyspaces.map(|ports| ("listen", "keyspaces", ports)))
        {
            if let Some(Value::Table(table)) = settings.get_mut(table) {
                table.insert(key.to_owned(), value.into());
            }
        }
        settings
    }
}

/// Returns the settings that all members should have in common, by their dotted keys.
fn shared_settings(member: &ExistingNode) -> BTreeMap<String, Value> {
    let mut flat = BTreeMap::new();
    for (name, value) in member
        .settings
        .iter()
        .filter(|(name, _)| !OWN_SETTINGS.contains(&name.as_str()))
    {
        match value {
            Value::Table(table) => flat.extend(
                table
                    .iter()
                    .map(|(key, value)| (format!("{name}.{key}"), value.clone())),
            ),
            value => _ = flat.insert(name.clone(), value.clone()),
        }
    }
    flat.retain(|key, _| !OWN_SETTINGS.contains(&key.as_str()));
    // Nodes on one machine serve the same keyspaces on different ports.
    if let Some(Value::String(ports)) = flat.get_mut("listen.keyspaces") {
        let names = ports
            .split(',')
            .filter_map(|entry| Some(entry.split_once('=')?.0.trim()));
        *ports = Vec::from_iter(names).join(",");
    }
    flat
}

/// Moves the ports of `listen.keyspaces` along with the client port.
fn move_ports(ports: &str, from: SocketAddr, to: SocketAddr) -> Option<String> {
    let moved = ports.split(',').map(|entry| {
        let (name, address) = entry.split_once('=')?;
        let address: SocketAddr = address.trim().parse().ok()?;
        let port = u16::try_from(i32::from(address.port()) + i32::from(to.port()) - i32::from(from.port())).ok()?;
        let ip = if address.ip() == from.ip() {
            to.ip()
        } else {
            address.ip()
        };
        Some(format!("{name}={}", SocketAddr::new(ip, port)))
    });
    Some(moved.collect::<Option<Vec<_>>>()?.join(","))
}
