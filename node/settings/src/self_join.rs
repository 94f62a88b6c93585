//! `[self_join]`: a node with an empty disk requests an identity from the cluster, instead of using a join document.

use quorum::{Configuration, Incarnation, Member, NodeId, Role};
use transport::Credentials;

use super::PeerCertificateFiles;
use super::keys::SettingsReader;
use super::normalize::normalize_member;
use super::value_error::ValueError;

/// The self-join settings. With them, a node can join without a join document, and admits other nodes that do so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelfJoinSettings {
    /// Whether a node that is not an initial member promotes itself to a voter once it has caught up.
    pub promotes: bool,
    /// This node's member entry, if it has no data and is not an initial member. The address is empty if it is unknown.
    pub newcomer: Option<Member>,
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
        let (zone, address, client_url) = (zone?, address?, client_url?);
        Some(promotes?.map(|promotes| SelfJoinSettings {
            promotes,
            newcomer: None,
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
