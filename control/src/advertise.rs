//! Plans the changes with which a member entry follows its node: its own updates, and a swap of addresses.

use quorum::{Configuration, Member, NodeId, Phase, QuorumSystem, SystemSpec};

use crate::assessment::Risk;
use crate::mutant::{ControlMutant, mutated};
use crate::system_chooser::{MemberFitError, SystemChooser};
use crate::view::{ClusterView, LogView};

/// A node that shares a zone with another does so whether or not that is recorded. Rejecting the label would only make
/// the cluster claim a fault tolerance that it lacks.
pub const ACCEPTED_RISKS: [Risk; 1] = [Risk::OneZone];

/// A field of a member entry, with the value that its node advertises.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Advertised {
    /// The zone.
    Zone(String),
    /// The URL for clients.
    ClientUrl(String),
}

/// The reason why the member entry stays as it is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdvertiseError {
    /// The node is not in the newest configuration.
    #[error("this node is not a member")]
    NotMember,
    /// M8: only an administrator or a survival goal may change quorums.
    #[error(
        "the quorum system \"{system}\" of {keyspace} depends on the recorded zones. Choose a system over regions with \
         `synod quorum apply`, or record the zone with `synod member update`"
    )]
    ChangesQuorums {
        /// The keyspace.
        keyspace: String,
        /// Its quorum system.
        system: String,
    },
    /// The value is invalid, or conflicts with the survival goal.
    #[error(transparent)]
    Unfit(#[from] MemberFitError),
}

impl Advertised {
    fn apply(&self, present: &Configuration, node: NodeId) -> Vec<Member> {
        let mut members = present.members().to_vec();
        for member in members.iter_mut().filter(|member| member.node == node) {
            match self {
                Advertised::Zone(zone) => member.zone.clone_from(zone),
                Advertised::ClientUrl(url) => member.client_url.clone_from(url),
            }
        }
        members
    }

    /// Returns the configuration of `default` in which `node` has this value, or `None` if it has the value already.
    ///
    /// # Errors
    /// Returns the reason against the change. That reason stays valid if the view lacks keyspaces.
    pub fn plan(&self, view: &ClusterView, node: NodeId) -> Result<Option<Configuration>, AdvertiseError> {
        let present = view.default.newest().ok_or(AdvertiseError::NotMember)?;
        if present.member(node).is_none() {
            return Err(AdvertiseError::NotMember);
        }

        let members = self.apply(present, node);
        if members == present.members() {
            return Ok(None);
        }

        // M8: a quorum system over zones counts the labels, so a node that has moved could change the quorums by
        // itself. A log with a goal is exempt, because its system is derived again from the new labels.
        if matches!(self, Advertised::Zone(_)) && !mutated(ControlMutant::ZoneChangesQuorums) {
            for log in view.logs().filter(|log| log.goal.is_none()) {
                self.check_same_quorums(view, log, node)?;
            }
        }

        let chooser = SystemChooser::of(&view.default, &view.round_trips);
        Ok(Some(chooser.with_members(present, members)?))
    }

    /// M8: fails if the zone would change the quorums of `log`, now or when the node is promoted.
    fn check_same_quorums(&self, view: &ClusterView, log: &LogView, node: NodeId) -> Result<(), AdvertiseError> {
        let Some(present) = log.newest() else { return Ok(()) };
        let next = SystemChooser::of(log, &view.round_trips).with_members(present, self.apply(present, node));

        // Where whole regions count as zones, a learner with a zone of its own would later vote outside its region.
        let counts_regions = matches!(present.spec(), SystemSpec::Zones { .. })
            && present.member(node).is_some()
            && present.members().iter().all(|member| member.zone == member.region);
        if !counts_regions
            && next.is_ok_and(|next| Phase::BOTH.iter().all(|&phase| next.rule(phase) == present.rule(phase)))
        {
            return Ok(());
        }

        Err(AdvertiseError::ChangesQuorums {
            keyspace: log.name().to_owned(),
            system: present.spec().to_string(),
        })
    }
}

/// Completes the move of a member, whose entry was `old` and is already updated in `members`.
///
/// Addresses are unique, so neither of two nodes that have swapped theirs can be updated alone. Another member with the
/// new address therefore gets the old one, and likewise the old client URL, but only if `has_moved` confirms that its
/// entry is wrong anyway. Otherwise the duplicate remains, so that a mistyped address is rejected.
pub fn swap_addresses(members: &mut [Member], old: &Member, has_moved: impl Fn(&Member) -> bool) {
    let Some(moved) = members.iter().find(|member| member.node == old.node).cloned() else {
        return;
    };

    let is_displaced = |member: &&mut Member| member.node != moved.node && member.address == moved.address;
    if let Some(displaced) = members.iter_mut().find(is_displaced)
        && has_moved(displaced)
    {
        displaced.address.clone_from(&old.address);
        if displaced.client_url == moved.client_url {
            displaced.client_url.clone_from(&old.client_url);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorum::latency::RoundTrips;
    use storage::machine::MaintenancePermits;

    use super::*;
    use crate::mutant;
    use crate::permits::testing::member;

    /// Returns a log with three voters in the zones `z1` to `z3`.
    fn log(system: &str) -> LogView {
        let members = [1, 2, 3].map(|node| {
            format!("[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"eu\"\nzone = \"z{node}\"\naddress = \"h:{node}\"\n")
        });
        let text = format!("system = \"{system}\"\n{}", members.concat());
        LogView {
            configurations: vec![toml::from_str(&text).expect("a valid configuration")],
            ..LogView::default()
        }
    }

    #[test]
    fn a_zone_is_recorded_only_if_all_logs_keep_their_quorums() {
        const ZONES: &str = "zones 2x1/2x1";
        // With n1 in the zone of n2, every quorum of `ZONES` would need n3.
        for (default, other, zone, is_recorded) in [
            ("majority", "majority", "z2", true),
            (ZONES, ZONES, "z0", true),
            (ZONES, "majority", "z2", false),
            ("majority", ZONES, "z2", false),
        ] {
            let view = ClusterView {
                default: log(default),
                keyspaces: vec![log(other)],
                permits: MaintenancePermits::default(),
                round_trips: RoundTrips::default(),
                failed_links: Vec::new(),
            };
            match Advertised::Zone(zone.to_owned()).plan(&view, NodeId(1)) {
                Ok(Some(next)) => {
                    assert!(is_recorded, "the quorums have changed: {default}, {other}");
                    assert_eq!(next.members()[0].zone, zone);
                }
                Err(AdvertiseError::ChangesQuorums { .. }) if !is_recorded => {}
                result => panic!("{default}, {other}, {zone}: {result:?}"),
            }
        }
    }

    #[test]
    fn a_swap_changes_only_a_member_that_has_left_the_new_address() {
        let at = |node, host: u64, url: u64| Member {
            address: format!("h:{host}"),
            client_url: format!("http://h:{url}"),
            ..member(node, 'a')
        };
        for (moved, has_other_moved, other) in [
            (at(1, 2, 2), true, at(2, 1, 1)),
            (at(1, 2, 1), true, at(2, 1, 2)),
            (at(1, 2, 2), false, at(2, 2, 2)),
            (at(1, 4, 2), true, at(2, 2, 2)),
            (at(1, 1, 1), true, at(2, 2, 2)),
        ] {
            let mut members = [moved.clone(), at(2, 2, 2), at(3, 3, 3)];
            swap_addresses(&mut members, &at(1, 1, 1), |_| has_other_moved);
            assert_eq!(members, [moved, other, at(3, 3, 3)]);
        }
    }

    #[test]
    #[should_panic(expected = "the quorums have changed")]
    fn a_zone_that_changes_quorums_is_detected() {
        mutant::set(Some(ControlMutant::ZoneChangesQuorums));
        a_zone_is_recorded_only_if_all_logs_keep_their_quorums();
    }
}
