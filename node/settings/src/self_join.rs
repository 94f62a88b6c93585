//! `[self_join]`: a node with an empty disk requests an identity from the cluster, instead of using a join document.

use std::collections::BTreeMap;

use quorum::{Configuration, Incarnation, Member, NodeId, Role};
use transport::Credentials;

use super::keys::SettingsReader;
use super::normalize::{host_and_port, normalize_member, split_address};
use super::value_error::ValueError;
use super::{PeerCertificateFiles, Settings, bootstrap};

/// The self-join settings. With them, a node can join without a join document, and admits other nodes that do so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelfJoinSettings {
    /// Whether a node that is not an initial member promotes itself to a voter once it has caught up.
    pub promotes: bool,
    /// This node's member entry, if it has no data and is not an initial member. The address is empty if it is unknown.
    pub newcomer: Option<Member>,
    /// The peer addresses of the members to call with an empty disk.
    seeds: BTreeMap<NodeId, String>,
    zone: String,
    address: String,
    client_url: String,
}

impl SelfJoinSettings {
    /// Reads the settings. The inner `None` means that self-join is disabled.
    pub(super) fn read(keys: &mut SettingsReader) -> Option<Option<SelfJoinSettings>> {
        let promotes = keys.or("self_join.role", None, |text| match text {
            "none" => Ok(None),
            "learner" => Ok(Some(false)),
            "voter" => Ok(Some(true)),
            _ => Err(ValueError::SelfJoinRole),
        });
        let [zone, address, client_url] = ["self_join.zone", "self_join.address", "self_join.client_url"]
            .map(|key| keys.or(key, String::new(), |text| Ok(text.to_owned())));
        keys.join_array("self_join.seeds");
        let seeds = keys.or("self_join.seeds", BTreeMap::new(), parse_seeds);
        let (seeds, zone, address, client_url) = (seeds?, zone?, address?, client_url?);
        Some(promotes?.map(|promotes| SelfJoinSettings {
            promotes,
            newcomer: None,
            seeds,
            zone,
            address,
            client_url,
        }))
    }

    /// Builds the member entry for a node that is not an initial member, and returns the node number from its
    /// certificate. Returns `None` if the node's name or number belongs to an initial member.
    pub(super) fn identify_new_node(
        &mut self,
        name: &str,
        files: &PeerCertificateFiles,
        initial_members: &Configuration,
    ) -> Option<NodeId> {
        if name.parse::<u64>().is_ok()
            || initial_members
                .members()
                .iter()
                .any(|initial_member| initial_member.name == name)
        {
            return None;
        }
        let credentials = Credentials::load(&files.ca, &files.certificate, &files.key).ok()?;
        let identity = credentials.identity().ok()?;
        if initial_members.member(identity.node).is_some() {
            return None;
        }
        let usual = initial_members
            .members()
            .iter()
            .find_map(|initial_member| derive_addresses(initial_member, name));
        let (address, client_url) = usual.unwrap_or_default();
        let or = |set: &String, usual: String| if set.is_empty() { usual } else { set.clone() };
        let mut member = Member {
            node: identity.node,
            incarnation: Incarnation(1),
            name: name.to_owned(),
            zone: or(&self.zone, identity.region.clone()),
            region: identity.region,
            address: or(&self.address, address),
            client_url: or(&self.client_url, client_url),
            role: Role::Learner,
        };
        normalize_member(&mut member);
        self.newcomer = Some(member);
        Some(identity.node)
    }
}

impl Settings {
    /// Returns the peer addresses of the other nodes that this node calls if its disk is empty.
    #[must_use]
    pub fn seeds(&self) -> BTreeMap<NodeId, String> {
        let mut seeds = BTreeMap::from_iter(self.self_join.iter().flat_map(|self_join| self_join.seeds.clone()));
        // Only the initial members can confirm a bootstrap.
        if seeds.is_empty() || self.genesis.member(self.node).is_some() {
            for member in self.genesis.members() {
                seeds.entry(member.node).or_insert_with(|| member.address.clone());
            }
        }
        seeds.remove(&self.node);
        for (node, address) in &mut seeds {
            *address = self.dial.get(node).unwrap_or(address).clone();
        }
        seeds
    }

    /// Returns this node's peer address according to its settings. The cluster may have recorded another one.
    #[must_use]
    pub fn configured_address(&self) -> Option<&str> {
        let added = self
            .self_join
            .as_ref()
            .map(|self_join| host_and_port(&self_join.address));
        let initial = || self.genesis.member(self.node).map(|member| member.address.as_str());
        added.filter(|address| !address.is_empty()).or_else(initial)
    }

    /// Returns whether this node's `[[member]]` table has another address than at the node's first start.
    #[must_use]
    pub fn has_edited_address(&self) -> bool {
        let address = |initial: &Configuration| initial.member(self.node).map(|member| member.address.clone());
        let recorded = bootstrap::load(&self.data_dir).ok().flatten();
        recorded.is_some_and(|recorded| address(&recorded.genesis) != address(&self.genesis))
    }
}

/// Parses `NUMBER=HOST:PORT` entries that are separated by commas.
fn parse_seeds(text: &str) -> Result<BTreeMap<NodeId, String>, ValueError> {
    let parse = |entry: &str| {
        let (node, address) = entry.split_once('=')?;
        let node = node.trim().parse().ok().filter(|number| *number > 0)?;
        let (host, port) = split_address(address)?;
        let is_valid = !host.is_empty() && !host.contains(char::is_whitespace) && port != 0;
        is_valid.then(|| (NodeId(node), host_and_port(address).to_owned()))
    };
    let mut seeds = BTreeMap::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let malformed = || ValueError::malformed(entry, "a node number and a peer address, such as 4=10.4.0.1:7400");
        let (node, address) = parse(entry).ok_or_else(malformed)?;
        if seeds.insert(node, address).is_some() {
            return Err(ValueError::DuplicateNode(node));
        }
    }
    Ok(seeds)
}

/// Derives the address and client URL of the node `name` from those of an initial member, if both are named like pods
/// of one StatefulSet.
fn derive_addresses(initial_member: &Member, name: &str) -> Option<(String, String)> {
    let ((stem, theirs), (own_stem, own)) = (initial_member.name.rsplit_once('-')?, name.rsplit_once('-')?);
    let host = initial_member.address.split(['.', ':']).next()?;
    let pod = format!("{}-{own}", host.strip_suffix(theirs)?.strip_suffix('-')?);
    let renumbered = |text: &str| text.replacen(host, &pod, 1);
    (stem == own_stem && own.parse::<u32>().is_ok()).then(|| {
        (
            renumbered(&initial_member.address),
            renumbered(&initial_member.client_url),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_needs_a_unique_number_a_host_and_a_port() {
        let seeds = parse_seeds("4=db4.example:7400, 5 = [fd00::5]:7400,").expect("valid");
        assert_eq!(Vec::from_iter(seeds.values()), ["db4.example:7400", "[fd00::5]:7400"]);
        for text in [
            "a:7400",
            "n4=a:7400",
            "0=a:7400",
            "4=a",
            "4=:7400",
            "4=a:0",
            "4=a:1,4=b:1",
        ] {
            assert!(parse_seeds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_new_pod_derives_its_addresses_from_an_initial_member() {
        let (service, own) = ("http://synod.synod.svc:2379", "http://synod-0.eu.example:2379");
        for (name, address, url, found) in [
            (
                "eu-1-3",
                "synod-0.eu.example:7400",
                service,
                Some(("synod-3.eu.example:7400", service)),
            ),
            (
                "eu-1-12",
                "synod-0:7400",
                own,
                Some(("synod-12:7400", "http://synod-12.eu.example:2379")),
            ),
            ("us-1-3", "synod-0.eu.example:7400", service, None),
            ("eu-1-b", "synod-0.eu.example:7400", service, None),
            ("eu-1-3", "10.0.0.1:7400", service, None),
        ] {
            let text = format!(
                "node = 1\nname = \"eu-1-0\"\nregion = \"eu-1\"\naddress = \"{address}\"\nclient_url = \"{url}\""
            );
            let initial_member: Member = toml::from_str(&text).expect("a member");
            let found = found.map(|(address, url)| (address.to_owned(), url.to_owned()));
            assert_eq!(
                derive_addresses(&initial_member, name),
                found,
                "{name} beside {address}"
            );
        }
    }
}
