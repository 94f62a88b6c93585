//! Disaster recovery: builds a new cluster's state from the remaining disks of a lost cluster. This is the last resort
//! when a quorum of disks is destroyed.
//!
//! Without a phase-1 quorum of disks, some chosen values may be unknown, because they may have been chosen on lost
//! disks. Recovery is therefore not part of the protocol, and no running node takes part. It reads all remaining disks,
//! changes none, and produces:
//!
//! * the most advanced state, with all known chosen values applied, followed by the remaining votes as in phase 1
//!   (`decide`);
//! * a file with that state in the format of `synod snapshot save`, from which `synod snapshot restore` creates a
//!   cluster with a new name and ID, so that nodes of the old cluster are rejected;
//! * a report of certain, guessed and lost slots ([`RecoveryReport`]).
//!
//! | module | content |
//! |---|---|
//! | `history` | the configuration of each slot |
//! | `decide` | the value of one slot |
//! | `rebuild` | copies the best state, applies the slots, writes the file |
//! | `report` | the report as text |

mod decide;
mod history;
mod rebuild;
mod report;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use paxos::Slot;
use quorum::{Configuration, NodeId, Phase};
use storage::journal::Identity;
use storage::{InspectError, InspectionProgress, RecoveredDisk, RecoveredDiskError};

use crate::{BackupFileError, BackupSummary, RecoverError};
use history::ConfigurationHistory;
pub use report::RecoveryReport;

/// How long to wait for a node to close the directory of a deleted keyspace, and how often to check.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The lost cluster, and its remaining disks.
pub struct LostCluster<'w> {
    /// The name of the cluster.
    pub cluster: &'w str,
    /// The cluster ID.
    pub cluster_id: u64,
    /// The initial members and quorum system. Later changes are read from the disks.
    pub genesis: &'w Configuration,
    /// The remaining data directories.
    pub directories: &'w [PathBuf],
    /// The keyspace that the directories belong to; `None` for `default`.
    pub keyspace: Option<&'w str>,
}

/// The result of a recovery.
pub struct RecoveryResult {
    /// The summary of the output file.
    pub facts: BackupSummary,
    /// Certain, guessed and lost slots.
    pub report: RecoveryReport,
}

/// Writes the recovered state to the file `to`, which must not exist, using `to.recovering` as a temporary directory.
/// The data directories are never changed, and after an error `to` is not created.
pub fn recover(
    lost: &LostCluster<'_>,
    to: &Path,
    on_progress: &mut dyn FnMut(&Path, InspectionProgress),
) -> Result<RecoveryResult, RecoverError> {
    if to.exists() {
        return Err(BackupFileError::AlreadyExists(to.to_owned()).into());
    }
    let survivors = open_all(lost, on_progress)?;
    let mut governing = ConfigurationHistory::new(lost.genesis);
    for survivor in &survivors {
        let known = survivor.configurations()?;
        known.iter().for_each(|known| governing.learn(known));
    }
    let chosen = survivors.iter().map(RecoveredDisk::chosen).max().unwrap_or_default();
    let whole = survivors.iter().filter(|survivor| survivor.is_journal_intact());
    let hold = |governing: &ConfigurationHistory, phase| governing.have_quorum(phase, chosen.next(), whole.clone());
    if hold(&governing, Phase::One) && hold(&governing, Phase::Two) {
        return Err(RecoverError::NothingLost);
    }
    let mut report = RecoveryReport::begin(lost, &survivors, &governing, chosen);
    let facts = rebuild::rebuild(lost, &survivors, &mut governing, to, &mut report)?;
    // The quorum is checked again, because a reconfiguration among the votes may have been chosen.
    report.end(&facts, hold(&governing, Phase::One), to);
    Ok(RecoveryResult { facts, report })
}

fn open_all(
    lost: &LostCluster<'_>,
    on_progress: &mut dyn FnMut(&Path, InspectionProgress),
) -> Result<Vec<RecoveredDisk>, RecoverError> {
    let mut survivors: Vec<RecoveredDisk> = Vec::new();
    for directory in lost.directories {
        let survivor = open(directory, lost.keyspace, &mut |so_far| on_progress(directory, so_far))?;
        let identity = survivor.identity();
        check_cluster(lost, identity, directory)?;
        let whose = (identity.node, identity.incarnation);
        let same = |other: &RecoveredDisk| (other.identity().node, other.identity().incarnation) == whose;
        if survivors.iter().any(same) {
            return Err(RecoverError::DuplicateDisk {
                dir: directory.clone(),
                node: identity.node,
                incarnation: identity.incarnation,
            });
        }
        survivors.push(survivor);
    }
    Ok(survivors)
}

/// Opens a data directory. For a keyspace other than `default` it retries for a while, because a node closes the
/// directory shortly after the keyspace is deleted.
fn open(
    directory: &Path,
    keyspace: Option<&str>,
    on_progress: &mut dyn FnMut(InspectionProgress),
) -> Result<RecoveredDisk, RecoverError> {
    let begun = Instant::now();
    loop {
        match (RecoveredDisk::open(directory, on_progress), keyspace) {
            (Err(RecoveredDiskError::Inspect(InspectError::InUse { .. })), Some(_))
                if begun.elapsed() < CLOSE_TIMEOUT =>
            {
                std::thread::sleep(POLL_INTERVAL)
            }
            (Err(RecoveredDiskError::Inspect(InspectError::InUse { .. })), Some(name)) => {
                return Err(RecoverError::InUse {
                    dir: directory.to_owned(),
                    keyspace: name.to_owned(),
                });
            }
            (opened, _) => return Ok(opened?),
        }
    }
}

/// Checks that a disk belongs to the lost cluster.
fn check_cluster(lost: &LostCluster<'_>, identity: &Identity, dir: &Path) -> Result<(), RecoverError> {
    if (identity.cluster.as_str(), identity.cluster_id.0) != (lost.cluster, lost.cluster_id) {
        return Err(RecoverError::WrongCluster {
            dir: dir.to_owned(),
            found: (identity.cluster.clone(), identity.cluster_id.0),
            expected: (lost.cluster.to_owned(), lost.cluster_id),
        });
    }
    Ok(())
}

/// Returns the index of a disk's node in `configuration`, or `None` for a former or future member. The chosen slots on
/// such a disk are still used.
fn member_index(configuration: &Configuration, identity: &Identity) -> Option<u8> {
    configuration.index_of(identity.node, identity.incarnation)
}

/// Returns the entry of `slot` on each disk.
fn disk_entries(
    configuration: Option<&Configuration>,
    survivors: &[RecoveredDisk],
    slot: Slot,
) -> Result<Vec<decide::DiskEntry>, RecoveredDiskError> {
    let say = |survivor: &RecoveredDisk| {
        Ok(decide::DiskEntry {
            node: survivor.identity().node,
            index: configuration.and_then(|configuration| member_index(configuration, survivor.identity())),
            knows_chosen: slot <= survivor.chosen(),
            logged: survivor.try_entry(slot)?,
        })
    };
    survivors.iter().map(say).collect()
}

/// Formats a list of node numbers.
fn format_nodes(nodes: impl IntoIterator<Item = NodeId>) -> String {
    let format_nodes: Vec<String> = nodes.into_iter().map(|node| node.to_string()).collect();
    if format_nodes.is_empty() {
        "none".to_owned()
    } else {
        format_nodes.join(", ")
    }
}
