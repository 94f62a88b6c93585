//! Protects the placement and the revisions of a purged keyspace when its backup is restored under the same name.

use anyhow::Result;
use client::admin::{AdminClient, calls};
use client::survey::cluster_status::Endpoints;
use settings::keyspace::{DEFAULT, check_name};
use storage::machine::KeyspaceTombstone;

/// Returns what the cluster remembers of deleted keyspaces with this name. Without any, the tombstone is empty.
pub(crate) fn fetch_tombstone(nodes: &Endpoints, name: &str) -> Result<KeyspaceTombstone> {
    if name == DEFAULT {
        return Ok(KeyspaceTombstone::default());
    }
    check_name(name)?;
    let found = AdminClient::anonymous(nodes).send(&calls::read_tombstone(name))?;
    Ok(found.unwrap_or_default())
}

/// Returns the highest revision that the keyspaces of `tombstone` may have served, given a backup of the log `log`.
pub(crate) fn served_revision(tombstone: &KeyspaceTombstone, log: u64, revision: i64) -> i64 {
    // A deletion without a quorum records an estimate, which such a backup proves wrong.
    if tombstone.ids.contains(&log) && revision > tombstone.revision {
        return revision.saturating_add(KeyspaceTombstone::UNSEEN_REVISIONS);
    }
    tombstone.revision
}

/// Returns the bump for a backup with `revision`, if the name has served revisions up to `served`. A `requested` bump
/// of 0 is the decision to keep the revisions.
pub(crate) fn protect_revisions(name: &str, served: i64, revision: i64, requested: u64) -> u64 {
    let needed = needed_bump(served, revision, requested);
    if needed == requested {
        return requested;
    }
    let reason = format!("an earlier keyspace named {name} may have served revisions up to {served}");
    if requested > 0 {
        eprintln!("{reason}, so the revision is raised by {needed} and marked as compacted");
        return needed;
    }
    eprintln!("warning: {reason}. With --keep-revisions, its clients would miss changes");
    requested
}

fn needed_bump(served: i64, revision: i64, requested: u64) -> u64 {
    if revision >= served {
        return requested;
    }
    // A watch resumes one revision after the last that it has seen, and must find that one compacted.
    requested.max(served.abs_diff(revision) + 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outdated_backup_is_raised_unless_it_keeps_its_revisions() {
        let bump = |revision, requested| protect_revisions("orders", 10, revision, requested);
        assert_eq!([bump(4, 0), bump(4, 3), bump(4, 100), bump(10, 3)], [0, 8, 100, 3]);
    }

    #[test]
    fn a_backup_beyond_its_tombstone_disproves_the_recorded_revision() {
        let mut tombstone = KeyspaceTombstone::default();
        (tombstone.ids, tombstone.revision) = (vec![7], 1_000_000_000);
        assert_eq!(served_revision(&tombstone, 7, 1_000_000_000), 1_000_000_000);
        assert_eq!(served_revision(&tombstone, 7, 1_000_000_005), 1_001_000_000_005);
        assert_eq!(served_revision(&tombstone, 8, 1_000_000_005), 1_000_000_000);
    }
}
