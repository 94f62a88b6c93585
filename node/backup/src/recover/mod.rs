//! Disaster recovery: builds a new cluster's state from the remaining disks of a lost cluster. This is the last resort
//! when a quorum of disks is destroyed.
//!
//! Values may have been chosen on the lost disks alone, so no running node takes part. This reads all remaining disks,
//! changes none, and produces:
//!
//! * the most advanced state, with all known chosen values applied, followed by the remaining votes as in phase 1
//!   ([`control::recovery`]);
//! * a file with that state in the format of `synod snapshot save`, from which `synod snapshot restore` creates a
//!   cluster with a new name and ID, so that nodes of the old cluster are rejected;
//! * a report of certain, guessed and lost slots ([`RecoveryReport`]).
//!
//! | module | content |
//! |---|---|
//! | `changes` | lists the puts and deletes that an online recovery may have lost |
//! | `rebuild` | copies the best state, applies the slots, writes the file |
//! | `report` | the report as text |
//! | `stored_record` | what a disk knows about online recoveries |

mod changes;
mod rebuild;
mod report;
mod stored_record;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use control::recovery::{Lineage, LogMerge, Survivor};
use paxos::{DiskWatermark, MemberId, Slot, Value};
use quorum::{Configuration, NodeId};
use storage::journal::Identity;
use storage::{InspectError, InspectionProgress, RecoveredDisk, RecoveredDiskError};

use crate::{BackupFileError, BackupSummary, RecoverError};
pub use changes::{ChangeSummary, export_changes};
use rebuild::UncertainRevisions;
pub use report::RecoveryReport;
use stored_record::{find_lineage, read_records};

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
    /// For each of them, the node's data directory that contains it. For `default` they are the same.
    pub node_directories: &'w [PathBuf],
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
    check_absent(to)?;
    let survivors = open_all(lost, on_progress)?;
    let stored = read_records(lost.node_directories)?;
    let lineage = find_lineage(&survivors, &stored)?;
    let mut merge = begin_merge(lost, &survivors, lineage)?;
    let mut report = RecoveryReport::begin(lost, &survivors, &merge);
    let is_sealed = lineage
        .latest()
        .is_some_and(|latest| latest.unfinished(lost.cluster_id).is_some());
    if !is_sealed && merge.is_unaffected(&proposed_configurations(&survivors, merge.next_slot())?) {
        // Another keyspace cannot resume without `default`, so it is exported even if it has its quorums.
        if lost.keyspace.is_none() {
            return Err(RecoverError::NothingLost);
        }
        report.note_quorums();
    }
    let revisions = match lineage {
        Lineage::Current(_) => UncertainRevisions::Skip,
        Lineage::Excluded => UncertainRevisions::SkipOtherSide,
    };
    let facts = rebuild::rebuild(lost, &survivors, &mut merge, revisions, to, &mut report)?;
    report.add_earlier_loss(
        lineage
            .latest()
            .and_then(|latest| latest.open_findings(lost.cluster_id)),
    );
    report.end(&facts, to);
    Ok(RecoveryResult { facts, report })
}

/// Like [`recover`], for disks that an online recovery has fenced. The revisions and the verdict are those of their own
/// side.
pub fn export_fenced(lost: &LostCluster<'_>, to: &Path) -> Result<RecoveryResult, RecoverError> {
    check_absent(to)?;
    let survivors = open_all(lost, &mut |_, _| {})?;
    find_lineage(&survivors, &read_records(lost.node_directories)?)?;
    let mut merge = begin_merge(lost, &survivors, Lineage::Current(None))?;
    let mut report = RecoveryReport::begin(lost, &survivors, &merge);
    let facts = rebuild::rebuild(lost, &survivors, &mut merge, UncertainRevisions::Keep, to, &mut report)?;
    report.end(&facts, to);
    Ok(RecoveryResult { facts, report })
}

fn check_absent(file: &Path) -> Result<(), BackupFileError> {
    if file.exists() {
        return Err(BackupFileError::AlreadyExists(file.to_owned()));
    }
    Ok(())
}

fn begin_merge(
    lost: &LostCluster<'_>,
    survivors: &[RecoveredDisk],
    lineage: Lineage,
) -> Result<LogMerge, RecoverError> {
    let described = survivors.iter().map(describe).collect::<Result<_, _>>()?;
    let applied = survivors.iter().map(RecoveredDisk::applied).max().unwrap_or_default();
    Ok(LogMerge::new(
        lost.cluster_id,
        lost.genesis,
        described,
        lineage,
        applied,
    ))
}

/// Returns the configurations in the journals' entries from the slot `first` on.
fn proposed_configurations(survivors: &[RecoveredDisk], first: Slot) -> Result<Vec<Configuration>, RecoverError> {
    let mut proposed = Vec::new();
    for disk in survivors {
        for slot in first.max(disk.inspection().journal.trimmed.next()).0..=disk.last().0 {
            if let Some(entry) = disk.try_entry(Slot(slot))?
                && let Value::Reconfigure(change) = entry.value()
            {
                proposed.push(change.configuration.clone());
            }
        }
    }
    Ok(proposed)
}

fn describe(disk: &RecoveredDisk) -> Result<Survivor, RecoverError> {
    let Identity { node, incarnation, .. } = *disk.identity();
    let journal = &disk.inspection().journal;
    Ok(Survivor {
        member: MemberId { node, incarnation },
        chosen: disk.chosen(),
        trimmed: journal.trimmed,
        configurations: disk.configurations()?,
        watermark: DiskWatermark {
            promised: journal.promised,
            chosen: journal.chosen,
        },
        peer_watermarks: journal.heard.clone(),
        is_damaged: !disk.is_journal_intact(),
    })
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

/// Formats a list of node numbers.
fn format_nodes(nodes: impl IntoIterator<Item = NodeId>) -> String {
    let format_nodes: Vec<String> = nodes.into_iter().map(|node| node.to_string()).collect();
    if format_nodes.is_empty() {
        "none".to_owned()
    } else {
        format_nodes.join(", ")
    }
}
