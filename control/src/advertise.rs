//! Plans the change with which a node updates its own member entry.

use quorum::{Configuration, Member, NodeId, Phase, QuorumSystem, SystemSpec};

use crate::assessment::Risk;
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
    /// Only an administrator or a survival goal may change quorums.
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
        let present = view.default.newest().filter(|present| present.member(node).is_some());
        let present = present.ok_or(AdvertiseError::NotMember)?;
        let members = self.apply(present, node);
        if members == present.members() {
            return Ok(None);
        }
        if matches!(self, Advertised::Zone(_)) {
            for log in view.logs().filter(|log| log.goal.is_none()) {
                self.check_same_quorums(view, log, node)?;
            }
        }
        let chooser = SystemChooser::of(&view.default, &view.round_trips);
        Ok(Some(chooser.with_members(present, members)?))
    }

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
