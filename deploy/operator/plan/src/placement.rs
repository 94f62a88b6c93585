//! Decides whether the operator changes a keyspace's placement, and reports the progress of a move.
//!
//! As with a survival goal, the operator applies a resource's placement once, and records that. If the keyspace has
//! another placement later, an administrator has changed it, perhaps to leave a failing region, and the operator only
//! reports the difference.

use std::collections::BTreeSet;

use quorum::{Configuration, Member};
use serde::{Deserialize, Serialize};

use crate::health::Condition;
use crate::keyspace::KeyspaceListing;
use crate::{ClusterState, Reason, StatusNote};

/// The backup choice of a keyspace without a placement: the nodes' setting `backup.url`.
const CLUSTER_BACKUP: &str = "cluster";
/// The backup choice that disables the continuous backup.
const NO_BACKUP: &str = "none";

/// The placement that a `SynodKeyspace` requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlacementSpec {
    /// The regions; empty for all nodes.
    pub regions: BTreeSet<String>,
    /// `cluster`, `none` or a URL. If unset, Synod chooses.
    pub backup: Option<String>,
}

/// A keyspace's placement, as the nodes report it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct PlacementState {
    /// The regions; empty for all nodes.
    pub regions: BTreeSet<String>,
    /// Whether the move has finished.
    pub met: bool,
    /// `cluster`, `none` or a URL.
    pub backup: String,
    /// The nodes outside the regions that still have a copy.
    pub unerased: Vec<String>,
}

impl PlacementSpec {
    /// Returns the options of `synod keyspace place` for this placement.
    #[must_use]
    pub fn options(&self) -> Vec<String> {
        let regions = if self.regions.is_empty() {
            "--all-nodes".to_owned()
        } else {
            format!("--regions={}", join(&self.regions, ","))
        };
        let backup = match self.backup_url() {
            Some(url) => Some(format!("--backup-url={url}")),
            None => self.backup.as_ref().map(|choice| format!("--backup={choice}")),
        };
        [regions].into_iter().chain(backup).collect()
    }

    /// Returns the URL of the keyspace's own archive, if it requests one.
    pub(crate) fn backup_url(&self) -> Option<&str> {
        let backup = self.backup.as_deref();
        backup.filter(|choice| ![CLUSTER_BACKUP, NO_BACKUP].contains(choice))
    }

    /// Returns whether the keyspace has this placement, even if its move has not finished.
    pub(crate) fn matches(&self, listed: &KeyspaceListing) -> bool {
        let current = listed.placement.as_ref();
        let has_regions = current.map_or(self.regions.is_empty(), |current| current.regions == self.regions);
        let backup = current.map_or(CLUSTER_BACKUP, |current| &current.backup);
        has_regions && self.backup.as_ref().is_none_or(|wanted| is_same_url(wanted, backup))
    }

    /// Returns the note for a keyspace whose placement an administrator has changed from this one.
    pub(crate) fn overridden(&self, listed: &KeyspaceListing, home: &str) -> StatusNote {
        let (name, options) = (&listed.name, self.options().join(" "));
        let current = listed.placement.as_ref().map_or_else(
            || "all nodes".to_owned(),
            |current| format!("{}; backup: {}", current.describe_regions(), current.backup),
        );
        StatusNote::needs_decision(format!(
            "the placement of {name} was changed manually ({current}). Change the resource to match, or run: \
             synod keyspace place {name} {options} --home={home}"
        ))
    }
}

impl PlacementState {
    /// Describes the regions, for the resource's status.
    #[must_use]
    pub fn describe_regions(&self) -> String {
        if self.regions.is_empty() {
            "all nodes".to_owned()
        } else {
            join(&self.regions, ", ")
        }
    }
}

impl KeyspaceListing {
    /// Returns the note for a move that has not finished, if there is one.
    pub(crate) fn move_note(&self) -> Option<StatusNote> {
        let regions = self.placement.as_ref().filter(|rule| !rule.met)?.describe_regions();
        Some(match &self.following {
            Some(obstacle) if self.blocked => {
                StatusNote::needs_decision(format!("the move to {regions} is blocked: {obstacle}"))
            }
            Some(change) => StatusNote::new(Reason::Reconfiguring, format!("moving to {regions}: {change}")),
            None => StatusNote::new(Reason::Reconfiguring, format!("moving to {regions}")),
        })
    }

    /// Returns the condition `Placed`: whether only nodes inside the `wanted` regions have the keyspace's data. It is
    /// `None` if no placement is wanted, and the keyspace has none.
    #[must_use]
    pub fn placed(&self, wanted: Option<&PlacementSpec>) -> Option<Condition> {
        if wanted.is_some_and(|wanted| !wanted.matches(self)) {
            let message = "the keyspace does not have the resource's placement";
            return Some(Condition::new("Placed", false, "NotApplied", message));
        }
        let placement = self.placement.as_ref()?;
        let (holds, reason, message) = match self.move_note() {
            Some(note) if note.reason == Reason::NeedsDecision => (false, "Blocked", note.message),
            Some(note) => (false, "Moving", note.message),
            None if placement.unerased.is_empty() => (true, "Met", format!("on {}", self.members.join(", "))),
            None => {
                let nodes = placement.unerased.join(", ");
                let message = format!("copies remain on {nodes}; a node that is down erases its copy when it starts");
                (false, "UnerasedCopies", message)
            }
        };
        Some(Condition::new("Placed", holds, reason, message))
    }
}

/// Returns the members in these regions, or all members if there are no regions.
pub(crate) fn members_in(regions: &BTreeSet<String>, cluster: &Configuration) -> Vec<Member> {
    let members = cluster.members().iter();
    let inside = members.filter(|member| regions.is_empty() || regions.contains(&member.region));
    inside.cloned().collect()
}

/// Checks that every placed keyspace keeps a node that may lead. The nodes would refuse the change too, but the operator
/// would hold back all restarts while it retries.
pub(crate) fn check_cluster_change(synod: &ClusterState, target: &Configuration) -> Result<(), StatusNote> {
    let can_lead = |regions| members_in(regions, target).iter().any(|member| member.role.leads());
    match synod.placements.iter().find(|(_, regions)| !can_lead(regions)) {
        None => Ok(()),
        Some((name, regions)) => Err(StatusNote::needs_decision(format!(
            "{name} is placed in {}, where no node would remain to lead it. First change the regions of its \
             SynodKeyspace, or run: synod keyspace place {name} --regions REGIONS",
            join(regions, ", ")
        ))),
    }
}

/// Compares two backup choices. A trailing slash does not change a URL's meaning.
pub(crate) fn is_same_url(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

pub(crate) fn join(regions: &BTreeSet<String>, separator: &str) -> String {
    regions.iter().map(String::as_str).collect::<Vec<_>>().join(separator)
}
