//! Keeps a restore from using revisions again that a tombstone or the archive shows to have been served.

use anyhow::Result;
use archive::{ArchiveReader, History, Lineage, Timestamp};
use backup::RestoreSteps;
use storage::machine::{KeyspaceTombstone, RecoveryCommand};

use super::final_upload::last_archived_revision;
use super::live::LiveCluster;
use crate::keyspace_client::AdminTarget;
use crate::restore::{clock_revision, protect_revisions, resume_or_choose_bump, served_revision};

/// The most that one recovery adds to the revision: before its uncertain writes (R20), and after them (R17).
const RECOVERY_JUMP: i64 = 2 * RecoveryCommand::REVISION_JUMP as i64;

/// A point in an archive that is being restored.
pub(super) struct RestorePoint<'a> {
    pub(super) live: &'a LiveCluster<'a>,
    pub(super) reader: &'a ArchiveReader,
    pub(super) history: &'a History,
    pub(super) revision: i64,
}

impl RestorePoint<'_> {
    /// Sets the bump of a restore into the keyspace `name` with this `tombstone`. It is at least the `stated` one.
    pub(super) fn set_bump(
        &self,
        admin: &AdminTarget,
        name: &str,
        tombstone: &KeyspaceTombstone,
        stated: Option<u64>,
        steps: &mut RestoreSteps,
    ) -> Result<()> {
        let (id, end) = (self.history.id(), last_archived_revision(self.reader, self.history)?);
        let is_own = id.keyspace == name;
        let mut served = served_revision(tombstone, id.id, self.revision);
        if is_own {
            served = served.max(served_revision(tombstone, id.id, end));
            if self.live.owns(id) {
                // An earlier release may have deleted the keyspace without a tombstone.
                served = served.max(end);
            }
        }
        let bump = match stated {
            None => resume_or_choose_bump(admin, name, steps, Some(end.max(self.newest_elsewhere(|_| true)?)))?,
            Some(stated) if stated > 0 && is_own => {
                // The tombstone covers the running cluster, whose archive includes an earlier run of this restore.
                let archived = end.max(self.newest_elsewhere(|other| !self.live.owns(other.id()))?);
                let bump = multiply_bump(stated, archived.saturating_sub(self.revision));
                if bump != stated {
                    eprintln!("{name} has reached revision {archived} in the archive, so the bump is raised to {bump}");
                }
                bump
            }
            Some(stated) => stated,
        };
        Ok(steps.set_bump(protect_revisions(name, served, self.revision, bump))?)
    }

    /// Warns if another history is ahead of the clock, because the restore of a file cannot know that.
    pub(super) fn warn_of_later_history(&self) {
        match self.newest_elsewhere(|_| true) {
            Ok(newest) if newest > self.revision.max(clock_revision(Timestamp::now())) => eprintln!(
                "warning: another history of {} has reached revision {newest}. Its clients need a restore with \
                 --bump-revision {} --mark-compacted",
                self.history.id().keyspace,
                multiply_bump(RecoveryCommand::REVISION_JUMP.into(), newest - self.revision)
            ),
            Ok(_) => {}
            Err(error) => eprintln!("warning: cannot check whether another history has later revisions: {error:#}"),
        }
    }

    /// Returns the highest revision of the other selected histories with this keyspace's name. The cluster's name does
    /// not matter, because a restored cluster may have another one.
    fn newest_elsewhere(&self, is_selected: impl Fn(&History) -> bool) -> Result<i64> {
        let (reader, id) = (self.reader, self.history.id());
        let (mut newest, mut unarchived_recoveries) = (0, 0);
        // Clients may have seen the revisions of an abandoned side, too.
        for other in reader.histories()? {
            if other.id().keyspace != id.keyspace || other.id() == id || !is_selected(&other) {
                continue;
            }
            let end = last_archived_revision(reader, &other)?;
            newest = newest.max(end);
            // A recovered cluster serves clients before it has uploaded its first base snapshot.
            if end == 0
                && reader
                    .block_on(Lineage::read(&[self.history.clone(), other]))?
                    .replaced()
                    .contains(&id.cluster_id)
            {
                newest = newest.max(last_archived_revision(reader, self.history)?);
                unarchived_recoveries += 1;
            }
        }
        Ok(newest.saturating_add(unarchived_recoveries * RECOVERY_JUMP))
    }
}

/// Returns the lowest multiple of `bump` that passes `distance` revisions by half of `bump`, which covers writes that were
/// not archived. A sum would change while the archive grows, and an interrupted restore resumes only with the same bump.
fn multiply_bump(bump: u64, distance: i64) -> u64 {
    if bump == 0 || distance <= 0 {
        return bump;
    }
    // A watch resumes one revision after the last that it has seen, and must find that one compacted.
    let needed = distance.unsigned_abs() + (bump / 2).max(2);
    needed.div_ceil(bump).saturating_mul(bump)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bump_is_multiplied_until_half_of_it_is_left() {
        let bumps = [-5, 0, 500, 501, 999, 1000, 1500, 2040].map(|distance| multiply_bump(1000, distance));
        assert_eq!(bumps, [1000, 1000, 1000, 2000, 2000, 2000, 2000, 3000]);
        assert_eq!(
            [
                multiply_bump(0, 7),
                multiply_bump(1, 7),
                multiply_bump(u64::MAX, i64::MAX)
            ],
            [0, 9, u64::MAX]
        );
    }
}
