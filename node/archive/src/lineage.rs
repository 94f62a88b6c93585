//! H15: which history the cluster has continued after a recovery with possible loss.
//!
//! A recovery records that its history replaces the earlier ones. That does not prove that it has won: an administrator
//! may abandon it, and keep the original side. Nor does a later end prove anything, because a lost or an abandoned side
//! archives until it is stopped. The bucket looks the same in all these cases, so only a running cluster can tell.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::{BucketError, History};

/// What has become of a cluster ID that a recovery has begun or replaced.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LineageState {
    /// The cluster has gone on with it.
    Continued,
    /// The continued history has replaced it. It has the earlier states of the cluster.
    Replaced,
    /// It belongs to a recovery that the cluster has not kept.
    Abandoned,
    /// It is not known which side of a recovery was kept.
    Undecided,
}

/// What a running cluster says about itself.
#[derive(Copy, Clone, Debug)]
pub struct RunningCluster {
    /// The ID under which it archives.
    pub cluster_id: u64,
    /// Whether it is known not to be the lost side of a recovery.
    pub is_confirmed: bool,
}

/// The replacements among the cluster IDs of an archive.
#[derive(Debug)]
pub struct Lineage {
    /// Pairs of a new ID, and one that it has replaced. A recovery records all earlier IDs, not only the last.
    replacements: BTreeSet<(u64, u64)>,
}

impl Lineage {
    /// Reads which of these histories have replaced which others.
    pub async fn read(histories: &[History]) -> Result<Lineage, BucketError> {
        let mut replacements = BTreeSet::new();
        for new in histories {
            for old in histories.iter().map(History::id) {
                let pair = (new.id().cluster_id, old.cluster_id);
                if old.id == new.id().id
                    && pair.0 != pair.1
                    && !replacements.contains(&pair)
                    && new.has_replaced(old.cluster_id).await?
                {
                    replacements.insert(pair);
                }
            }
        }
        Ok(Lineage { replacements })
    }

    /// Returns the cluster IDs that any recovery has replaced, even an abandoned one.
    #[must_use]
    pub fn replaced(&self) -> BTreeSet<u64> {
        self.replacements.iter().map(|(_, old)| *old).collect()
    }

    /// Returns the state of each cluster ID that a recovery has begun or replaced.
    pub async fn resolve(
        histories: &[History],
        running: Option<RunningCluster>,
    ) -> Result<BTreeMap<u64, LineageState>, BucketError> {
        let lineage = Lineage::read(histories).await?;
        let (replaced, mut states) = (lineage.replaced(), BTreeMap::new());
        for &first in &replaced {
            if states.contains_key(&first) {
                continue;
            }

            let related = lineage.related_to(first);
            let continued = match running.filter(|running| related.contains(&running.cluster_id)) {
                Some(running) if running.is_confirmed || !replaced.contains(&running.cluster_id) => {
                    Some(running.cluster_id)
                }
                None if assumes_last_recovery() => related.difference(&replaced).next().copied(),
                _ => None,
            };
            states.extend(related.into_iter().map(|id| (id, lineage.state_of(id, continued))));
        }
        Ok(states)
    }

    /// Returns the cluster IDs that replacements connect with `first`, including itself.
    fn related_to(&self, first: u64) -> BTreeSet<u64> {
        let mut related = BTreeSet::from([first]);
        loop {
            let mut pairs = self.replacements.iter();
            match pairs.find(|(new, old)| related.contains(new) != related.contains(old)) {
                Some(&(new, old)) => related.extend([new, old]),
                None => return related,
            }
        }
    }

    fn state_of(&self, id: u64, continued: Option<u64>) -> LineageState {
        match continued {
            None => LineageState::Undecided,
            Some(continued) if continued == id => LineageState::Continued,
            Some(continued) if self.replacements.contains(&(continued, id)) => LineageState::Replaced,
            Some(_) => LineageState::Abandoned,
        }
    }
}

/// The mutant of this rule: the last recovery counts as continued, although no running cluster says so.
#[cfg(test)]
fn assumes_last_recovery() -> bool {
    tests::IS_MUTATED.get()
}

#[cfg(not(test))]
const fn assumes_last_recovery() -> bool {
    false
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use bytes::Bytes;
    use paxos::Slot;

    use super::LineageState::{Abandoned, Continued, Replaced, Undecided};
    use super::*;
    use crate::{Bucket, BucketOptions, HistoryId, Point, Timestamp};

    thread_local! {
        pub(super) static IS_MUTATED: Cell<bool> = const { Cell::new(false) };
    }

    /// A cluster ID, a keyspace's ID, the time of its last base, and the cluster IDs that it has replaced.
    type Archived = (u64, u64, u64, &'static [u64]);

    const ORIGINAL: Archived = (1, 0, 10, &[]);
    const RECOVERED: Archived = (2, 0, 20, &[1]);
    /// Another keyspace of the original side, which has gone on after the recovered side's last upload.
    const OUTLIVING: Archived = (1, 7, 30, &[]);

    async fn resolve(archived: &[Archived], running: Option<(u64, bool)>) -> Vec<LineageState> {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("file://{}", dir.path().display()).parse().unwrap();
        let bucket = Bucket::open(&url, &BucketOptions::default()).unwrap();
        for &(cluster_id, id, seconds, replaced) in archived {
            let id = HistoryId {
                cluster: "shop".to_owned(),
                cluster_id,
                keyspace: format!("k{id}"),
                id,
            };
            let point = Point {
                slot: Slot(1),
                revision: 1,
                time: Timestamp::from_unix_seconds(1_800_000_000 + seconds),
            };
            let history = History::new(bucket.clone(), id);
            bucket.put(&history.base_key(point), Bytes::new()).await.unwrap();
            for old in replaced {
                history.record_replacement_of(*old).await.unwrap();
            }
        }

        let running = running.map(|(cluster_id, is_confirmed)| RunningCluster {
            cluster_id,
            is_confirmed,
        });
        let states = Lineage::resolve(&History::list(&bucket).await.unwrap(), running).await;
        states.unwrap().into_values().collect()
    }

    #[tokio::test]
    async fn a_running_recovery_is_continued_and_other_clusters_have_no_state() {
        let archived = [ORIGINAL, RECOVERED, (3, 0, 40, &[1, 2]), (4, 0, 50, &[])];
        assert_eq!(
            resolve(&archived, Some((3, false))).await,
            [Replaced, Replaced, Continued]
        );
    }

    #[tokio::test]
    async fn a_recovery_that_ends_last_may_be_abandoned() {
        for running in [None, Some((4, true))] {
            assert_eq!(resolve(&[ORIGINAL, RECOVERED], running).await, [Undecided; 2]);
        }
    }

    #[tokio::test]
    async fn only_the_running_cluster_decides_if_the_original_side_ends_last() {
        for (running, expected) in [
            (None, [Undecided, Undecided]),
            (Some((1, true)), [Continued, Abandoned]),
            (Some((2, false)), [Replaced, Continued]),
        ] {
            assert_eq!(resolve(&[ORIGINAL, RECOVERED, OUTLIVING], running).await, expected);
        }
    }

    #[test]
    #[should_panic(expected = "left: [Replaced, Continued]")]
    fn an_assumed_recovery_is_detected() {
        IS_MUTATED.set(true);
        a_recovery_that_ends_last_may_be_abandoned();
    }

    #[tokio::test]
    async fn a_cluster_that_may_be_the_lost_side_decides_nothing() {
        for archived in [&[ORIGINAL, RECOVERED][..], &[ORIGINAL, RECOVERED, OUTLIVING]] {
            assert_eq!(resolve(archived, Some((1, false))).await, [Undecided; 2]);
        }
    }

    #[tokio::test]
    async fn a_later_recovery_of_the_original_side_does_not_revive_the_abandoned_one() {
        let archived = [ORIGINAL, RECOVERED, OUTLIVING, (3, 0, 40, &[1])];
        assert_eq!(resolve(&archived, None).await, [Undecided; 3]);
        let running = Some((3, false));
        assert_eq!(resolve(&archived, running).await, [Replaced, Abandoned, Continued]);
    }
}
