//! Computes the configuration that results from changing the members.

use anyhow::{Context, Result, anyhow};
use base::text::trimmed;
use client::survey::cluster_status::ClusterStatus;
use quorum::{Configuration, ConfigurationError, ErrorLocation, Incarnation, Member, NodeId, Role};
use settings::normalize::{host_and_port, normalize_member};
use status::{MemberFitError, SystemChooser};

/// Derives new configurations from the current one.
pub(super) struct MemberEditor<'a> {
    current: &'a Configuration,
    chooser: SystemChooser,
}

/// A node to add to the cluster.
pub(super) struct NewMember<'a> {
    pub(super) name: &'a str,
    pub(super) node: Option<NodeId>,
    /// The numbers that are skipped if `node` is not set.
    pub(super) revoked: &'a [NodeId],
    pub(super) region: &'a str,
    pub(super) zone: &'a str,
    pub(super) address: &'a str,
    pub(super) client_url: &'a str,
}

/// Returns the one of `members` with this name or number.
pub(super) fn find_member<'m>(members: &'m [Member], member: &str) -> Option<&'m Member> {
    let member = trimmed(member);
    let named = members.iter().find(|known| known.name == member);
    named.or_else(|| members.iter().find(|known| member.parse() == Ok(known.node.0)))
}

impl MemberEditor<'_> {
    pub(super) fn new(current: &Configuration) -> MemberEditor<'_> {
        let chooser = SystemChooser::default();
        MemberEditor { current, chooser }
    }

    /// Returns an editor for the newest configuration of a cluster, which keeps the cluster's survival goal.
    pub(super) fn of(live: &ClusterStatus) -> MemberEditor<'_> {
        MemberEditor {
            current: live.newest(),
            chooser: live.system_chooser(),
        }
    }

    /// Returns the member with this name or number.
    pub(super) fn find(&self, member: &str) -> Result<&Member> {
        let (member, members) = (trimmed(member), self.current.members());
        find_member(members, member).with_context(|| {
            let known: Vec<String> = members
                .iter()
                .map(|known| format!("{} ({})", known.name, known.node))
                .collect();
            format!("{member} is not a member; the members are {}", known.join(", "))
        })
    }

    /// Adds a learner.
    pub(super) fn add(&self, new: &NewMember<'_>) -> Result<Configuration> {
        let used = |node: NodeId| self.current.member(node).is_some() || new.revoked.contains(&node);
        let free = (1..).map(NodeId).find(|node| !used(*node)).unwrap_or(NodeId(u64::MAX));
        let mut member = Member {
            node: new.node.unwrap_or(free),
            incarnation: Incarnation(1),
            name: new.name.to_owned(),
            region: new.region.to_owned(),
            zone: new.zone.to_owned(),
            address: new.address.to_owned(),
            client_url: new.client_url.to_owned(),
            role: Role::Learner,
        };
        normalize_member(&mut member);
        self.with_members([self.current.members(), &[member]].concat())
    }

    /// Adds a learner, and makes it a voter in the same change.
    pub(super) fn add_voter(&self, new: &NewMember<'_>) -> Result<Configuration> {
        let added = self.add(new)?;
        self.with_members(MemberEditor::new(&added).edited_members(new.name, |member| member.role = Role::Voter)?)
    }

    pub(super) fn set_role(&self, member: &str, role: Role) -> Result<Configuration> {
        self.update(member, |member| member.role = role)
    }

    /// Gives a member a new incarnation. The member keeps its role: the old incarnation no longer responds, so the
    /// change does not reduce availability.
    pub(super) fn replace(&self, member: &str, address: Option<&str>) -> Result<Configuration> {
        self.update(member, |member| {
            member.incarnation = self.current.next_incarnation(member.node);
            if let Some(address) = address {
                host_and_port(address).clone_into(&mut member.address);
            }
        })
    }

    pub(super) fn update(&self, member: &str, change: impl Fn(&mut Member)) -> Result<Configuration> {
        self.with_members(self.edited_members(member, change)?)
    }

    /// Returns the current members after `change` is applied to one of them.
    pub(super) fn edited_members(&self, member: &str, change: impl Fn(&mut Member)) -> Result<Vec<Member>> {
        let node = self.find(member)?.node;
        let mut members = self.current.members().to_vec();
        members.iter_mut().filter(|member| member.node == node).for_each(change);
        Ok(members)
    }

    /// Returns the configuration with these members, and with the current quorum system adapted to them.
    pub(super) fn with_members(&self, members: Vec<Member>) -> Result<Configuration> {
        let fitted = self.chooser.with_named_members(self.current, members);
        fitted.map_err(|error| {
            let MemberFitError::Invalid(faults) = error else {
                return error.into();
            };
            let is_of_member = |fault: &&ConfigurationError| !fault.locations().contains(&ErrorLocation::Key("system"));
            let mistakes: Vec<String> = faults.iter().filter(is_of_member).map(ToString::to_string).collect();
            if !mistakes.is_empty() {
                return anyhow!(mistakes.join("\n"));
            }
            anyhow!(
                "the quorum system {} would not fit the new members: {faults}. Change both together with --system, or \
                 exchange voters with `synod member promote NEW --remove OLD`. With a survival goal (`synod keyspace \
                 goal`), the system follows the members by itself",
                self.current.spec(),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn now(system: &str) -> Configuration {
        let mut text = format!("epoch = 4\nsystem = \"{system}\"\n");
        for node in [1, 2, 4] {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r{node}\"\naddress = \"h:{node}\"\n"
            );
        }
        Configuration::new(toml::from_str(&text).expect("a proposal")).expect("safe")
    }

    #[test]
    fn a_new_member_is_a_learner_with_an_unused_incarnation() {
        let now = now("majority");
        let new = NewMember {
            name: "n3",
            node: None,
            revoked: &[],
            region: " r1",
            zone: "r1 ",
            address: "http://h:3/",
            client_url: "",
        };
        let after = MemberEditor::new(&now).add(&new).expect("safe");
        let member = after.member(NodeId(3)).expect("the first number that is free");
        assert_eq!((member.role, member.incarnation), (Role::Learner, Incarnation(5)));
        assert_eq!([&member.region, &member.zone, &member.address], ["r1", "r1", "h:3"]);
        for role in [Role::Voter, Role::Acceptor] {
            let promoted = MemberEditor::new(&after).set_role("n3", role).expect("safe");
            let member = promoted.member(NodeId(3)).expect("still there");
            assert_eq!((member.role, member.incarnation), (role, Incarnation(5)));
        }
    }

    #[test]
    fn a_node_with_a_new_disk_is_another_member() {
        let now = now("majority");
        let after = MemberEditor::new(&now).replace("4", Some("new:4")).expect("safe");
        let member = after.member(NodeId(4)).expect("still there");
        assert_eq!((member.incarnation, member.address.as_str()), (Incarnation(5), "new:4"));
        assert!(after.obstacles(&now).is_empty());
    }

    #[test]
    fn unknown_members_and_invalid_quorum_systems_are_explained() {
        let now = now("grid [1 2 4] rows/columns");
        let stranger = MemberEditor::new(&now)
            .set_role("n9", Role::Voter)
            .expect_err("an unknown member");
        assert_eq!(
            stranger.to_string(),
            "n9 is not a member; the members are n1 (1), n2 (2), n4 (4)"
        );
        let misfit = MemberEditor::new(&now)
            .with_members(now.members()[..2].to_vec())
            .expect_err("a hole in the grid");
        assert!(
            misfit
                .to_string()
                .contains("would not fit the new members: row 1, column 3 of the grid holds node 4"),
            "{misfit}"
        );
    }

    #[test]
    fn a_mistyped_address_is_not_blamed_on_the_quorum_system() {
        let now = now("majority");
        let mistyped = MemberEditor::new(&now)
            .replace("n4", Some("10.2.0.3"))
            .expect_err("no port");
        assert_eq!(
            mistyped.to_string(),
            "n4: the address \"10.2.0.3\" is not of the form host:port"
        );
    }
}
