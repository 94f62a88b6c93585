//! Derives the placement of a restored keyspace from the one that it had before.

use client::survey::placement::{CLUSTER_BACKUP, NO_BACKUP};
use status::{KeyspaceStatus, PlacementStatus};
use storage::machine::{PlacementBackup, PlacementRule};

use crate::keyspace::PlacementChoice;

/// Returns the `archived` placement, as far as the `given` options do not override it.
pub(crate) fn inherit_placement(given: &PlacementChoice, archived: &PlacementChoice) -> PlacementChoice {
    // As with `synod keyspace place`, a keyspace on all nodes is archived like all others, and one that is restricted
    // for the first time needs an explicit choice.
    let is_kept = |backup: &PlacementBackup| match (backup, given.regions.as_deref()) {
        (PlacementBackup::None, Some([])) => false,
        (PlacementBackup::Cluster, Some(_)) => !archived.regions().is_empty(),
        _ => true,
    };
    PlacementChoice {
        backup: given.backup.clone().or_else(|| archived.backup.clone().filter(is_kept)),
        regions: given.regions.clone().or_else(|| archived.regions.clone()),
    }
}

/// Returns the placement of a keyspace in the running cluster, if it is restricted or archived elsewhere.
pub(crate) fn current_placement(keyspace: &KeyspaceStatus) -> Option<PlacementChoice> {
    let placement = keyspace.placement.as_ref()?;
    placement_of(&PlacementRule {
        regions: placement.regions.iter().cloned().collect(),
        backup: backup_choice(placement),
        ..PlacementRule::default()
    })
}

/// Returns where a placement says that its keyspace is archived.
pub(crate) fn backup_choice(placement: &PlacementStatus) -> PlacementBackup {
    match placement.backup.as_str() {
        CLUSTER_BACKUP => PlacementBackup::Cluster,
        NO_BACKUP => PlacementBackup::None,
        url => PlacementBackup::Url(url.to_owned()),
    }
}

/// Returns the regions and the backup choice of a rule, unless they are those of a keyspace without a placement.
pub(crate) fn placement_of(rule: &PlacementRule) -> Option<PlacementChoice> {
    let choice = PlacementChoice {
        regions: Some(rule.regions.iter().cloned().collect()),
        backup: Some(rule.backup.clone()),
    };
    choice.to_request().map(|_| choice)
}
