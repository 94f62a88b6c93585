//! Describes the placement of a keyspace: the regions whose nodes have its replicas.

use status::KeyspaceStatus;

/// The value of `placement.backup` for a keyspace that is archived to the nodes' `backup.url`.
pub const CLUSTER_BACKUP: &str = "cluster";

/// The value of `placement.backup` for a keyspace without continuous backup.
pub const NO_BACKUP: &str = "none";

/// Returns the regions to which a keyspace is restricted; none if it is on all nodes.
#[must_use]
pub fn regions_of(keyspace: &KeyspaceStatus) -> &[String] {
    keyspace.placement.as_ref().map_or(&[], |placement| &placement.regions)
}

/// Returns where a keyspace is archived: [`CLUSTER_BACKUP`], [`NO_BACKUP`] or a URL.
#[must_use]
pub fn backup_of(keyspace: &KeyspaceStatus) -> &str {
    let placement = keyspace.placement.as_ref();
    placement.map_or(CLUSTER_BACKUP, |placement| &placement.backup)
}

/// Returns whether `region` is among `regions`, where an empty list stands for all regions.
#[must_use]
pub fn allows(regions: &[String], region: &str) -> bool {
    regions.is_empty() || regions.iter().any(|allowed| allowed == region)
}

/// Names the nodes that `regions` selects, as in `the nodes in eu, us`.
#[must_use]
pub fn describe_regions(regions: &[String]) -> String {
    if regions.is_empty() {
        return "all nodes".to_owned();
    }
    format!("the nodes in {}", regions.join(", "))
}

/// Describes how a keyspace differs from one that is on all nodes and uses the cluster's backup, if it does.
#[must_use]
pub fn describe(keyspace: &KeyspaceStatus) -> Option<String> {
    let placement = keyspace.placement.as_ref()?;
    let mut parts = Vec::new();
    if !placement.met {
        parts.push(format!("moving to {}", describe_regions(&placement.regions)));
    } else if !placement.regions.is_empty() {
        let (regions, members) = (placement.regions.join(", "), keyspace.members.join(", "));
        parts.push(format!("placed in {regions} ({members})"));
    }
    if !placement.unerased.is_empty() {
        parts.push(format!("NOT ERASED YET on {}", placement.unerased.join(", ")));
    }
    if !placement.fenced.is_empty() {
        parts.push(format!("fenced data on {}", placement.fenced.join(", ")));
    }
    match placement.backup.as_str() {
        CLUSTER_BACKUP => {}
        NO_BACKUP => parts.push("no continuous backup".to_owned()),
        url => parts.push(format!("backup to {url}")),
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

#[cfg(test)]
mod tests {
    use status::PlacementStatus;

    use super::*;

    fn described(regions: &[&str], met: bool, backup: &str, unerased: &[&str]) -> Option<String> {
        let owned = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        describe(&KeyspaceStatus {
            members: owned(&["n1", "n2"]),
            placement: Some(PlacementStatus {
                regions: owned(regions),
                version: 1,
                met,
                backup: backup.to_owned(),
                unerased: owned(unerased),
                fenced: Vec::new(),
            }),
            ..KeyspaceStatus::default()
        })
    }

    #[test]
    fn a_description_has_the_regions_the_unerased_copies_and_the_backup() {
        assert_eq!(describe(&KeyspaceStatus::default()), None);
        assert_eq!(described(&[], true, "cluster", &[]), None);
        assert_eq!(
            described(&[], false, "s3://b", &[]).as_deref(),
            Some("moving to all nodes; backup to s3://b")
        );
        assert_eq!(
            described(&["eu"], true, "none", &["n3"]).as_deref(),
            Some("placed in eu (n1, n2); NOT ERASED YET on n3; no continuous backup")
        );
    }
}
