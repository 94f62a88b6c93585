//! The errors of saving, converting, restoring and recovering.

use std::io;
use std::path::{Path, PathBuf};

use base::space::{ByteSize, NoSpaceError};
use paxos::Slot;
use quorum::{Incarnation, NodeId};
use storage::machine::ApplyError;
use storage::snapshot::SnapshotError;
use storage::tables::TablesError;
use storage::{RecoveredDiskError, StoreError};
use thiserror::Error;

use super::DecodeError;

/// A backup cannot be saved, read, converted or restored.
#[derive(Debug, Error)]
pub enum BackupFileError {
    /// A file operation failed.
    #[error("{}: {cause}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The disk has too little free space for the output file.
    #[error("cannot write {}: {cause}. Free space on that disk, or write to another one; {} changes the reserve", path.display(), settings::reserve::VARIABLE)]
    DiskFull {
        /// The output file.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// An old backup cannot be removed.
    #[error("cannot remove {}: {cause}", path.display())]
    Remove {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// This output file exists already.
    #[error("{} exists already", .0.display())]
    AlreadyExists(PathBuf),
    /// The output path is `-`, which would mean standard output.
    #[error("cannot write to standard output, because the result is read back for verification: specify a file")]
    StdoutUnsupported,
    /// This path is not a directory.
    #[error("{} is not a directory", .0.display())]
    NotDirectory(PathBuf),
    /// This directory contains no backup.
    #[error("there is no backup in {}", .0.display())]
    NoBackup(PathBuf),
    /// A directory has backups of several stores. The names are those of the newest backup of each.
    #[error("the directory has backups of several stores, so name one file. The newest of each: {}", .0.join(", "))]
    SeveralStores(Vec<String>),
    /// A file is not a valid Synod snapshot.
    #[error("{}: {cause}", path.display())]
    InvalidSnapshot {
        /// The file.
        path: PathBuf,
        /// The defect.
        cause: DecodeError,
    },
    /// A file is not a valid etcd backup, or cannot be imported.
    #[error("{}: {cause}", path.display())]
    InvalidEtcdBackup {
        /// The file.
        path: PathBuf,
        /// The defect.
        cause: etcd_backup::EtcdBackupError,
    },
    /// This file changed between two passes over it.
    #[error("{} changed while it was read", .0.display())]
    ChangedWhileReading(PathBuf),
    /// The input file has the name of the temporary output file.
    #[error("{} would be overwritten while {} is written: rename it first", from.display(), into.display())]
    WouldOverwriteInput {
        /// The input file.
        from: PathBuf,
        /// The output file.
        into: PathBuf,
    },
    /// This file is already in the target format.
    #[error("{} is a Synod snapshot already: use --to etcd, or --bump-revision to raise its revision", .0.display())]
    AlreadySnapshot(PathBuf),
    /// This file is not a Synod snapshot, so it cannot be converted to an etcd backup.
    #[error("{} is not a Synod snapshot, so it cannot be converted to an etcd backup", .0.display())]
    NotSnapshot(PathBuf),
    /// Reading the input or writing the output of a conversion failed.
    #[error("cannot read {} or write {}: {cause}", from.display(), into.display())]
    ConversionIo {
        /// The input file.
        from: PathBuf,
        /// The output file.
        into: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The disk became full during a conversion.
    #[error("{cause}. Sorting {} needs about its size on that disk, and the result needs as much again", from.display())]
    ConversionDiskFull {
        /// The input file.
        from: PathBuf,
        /// The [`BackupFileError::DiskFull`] of the output file.
        cause: Box<BackupFileError>,
    },
    /// Reading an etcd backup or sorting its rows on disk failed.
    #[error("{} cannot be read, or its rows cannot be sorted in {}, which needs about as much free space: {cause}", path.display(), dir.display())]
    Sort {
        /// The file.
        path: PathBuf,
        /// The directory for temporary files.
        dir: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The revision bump would exceed the highest allowed revision.
    #[error("the snapshot ends at revision {revision}, which can rise by {max_bump} at most")]
    BumpTooLarge {
        /// The revision of the snapshot.
        revision: i64,
        /// The largest allowed bump.
        max_bump: i64,
    },
    /// This data directory already contains a node's data.
    #[error("{} is not empty: it contains a node's data, and a restore needs an empty directory", .0.display())]
    DirectoryNotEmpty(PathBuf),
    /// The new cluster has the same name as the cluster of the snapshot.
    #[error(
        "the snapshot and the settings name the same cluster, \"{0}\". Nodes and clients must not mistake the restored cluster for the \
         old one. Give it another name (cluster = \"{0}-restored\")"
    )]
    SameClusterName(String),
    /// The data would lose the protection of its client CA.
    #[error(
        "the saved keyspace requires its own client CA, which the keyspace default cannot have. Restore it into another \
         keyspace with --keyspace, or pass --shared-ca to give all clients of default access to it"
    )]
    OwnClientCa,
    /// The restored store would exceed `storage.quota_bytes`.
    #[error("the store takes at least {}, and storage.quota_bytes is {}: the new cluster would reject every put. Raise the quota", ByteSize(*stored), ByteSize(*quota))]
    QuotaTooSmall {
        /// The estimated size of the store in bytes.
        stored: u64,
        /// The quota in bytes.
        quota: u64,
    },
    /// The disk of the data directory has too little free space for a restore.
    #[error("{0}. Nothing is restored: free space or enlarge the disk, or lower storage.reserve_bytes")]
    RestoreDiskFull(NoSpaceError),
    /// The data directory of a restored node cannot be created.
    #[error("{}: {cause}", dir.display())]
    CreateStore {
        /// The data directory.
        dir: PathBuf,
        /// The reason for the failure.
        cause: Box<StoreError>,
    },
    /// A snapshot contains a key version whose metadata is impossible in a valid store.
    #[error("{} is damaged: no store can have this version of the key {key}", path.display())]
    ImpossibleVersion {
        /// The file.
        path: PathBuf,
        /// The key, quoted and shortened.
        key: String,
    },
    /// A key, user or role is too large to be written through the log.
    #[error("{}: {item} is too large: it takes {size} bytes, and limits.max_request_bytes of this cluster is {limit}. Raise that limit on \
         every node, or see docs/reference/behaviour/restore.md#large-values", path.display())]
    ItemTooLarge {
        /// The file.
        path: PathBuf,
        /// A description of the key, user or role.
        item: String,
        /// Its size in bytes.
        size: usize,
        /// The cluster's `limits.max_request_bytes`.
        limit: usize,
    },
    /// The state cannot be read or written.
    #[error(transparent)]
    Tables(#[from] TablesError),
    /// The state cannot be built from the snapshot.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

impl BackupFileError {
    /// Returns a function that adds `path` to an I/O error.
    pub(super) fn io(path: &Path) -> impl Fn(io::Error) -> BackupFileError + Copy {
        move |cause| BackupFileError::Io {
            path: path.to_owned(),
            cause,
        }
    }

    /// Returns a function that adds `path` to an error of the etcd backup reader.
    pub(super) fn etcd_backup(path: &Path) -> impl Fn(etcd_backup::EtcdBackupError) -> BackupFileError + Copy {
        move |cause| BackupFileError::InvalidEtcdBackup {
            path: path.to_owned(),
            cause,
        }
    }

    /// Classifies an error of writing the output file `path`.
    pub(super) fn write(path: &Path, cause: io::Error) -> BackupFileError {
        let path = path.to_owned();
        match cause.kind() {
            io::ErrorKind::StorageFull => BackupFileError::DiskFull { path, cause },
            _ => BackupFileError::Io { path, cause },
        }
    }
}

/// The state of a lost cluster cannot be recovered.
#[derive(Debug, Error)]
pub enum RecoverError {
    /// No data directory was given.
    #[error("no data directory was given")]
    NoDisks,
    /// The remaining disks form both a phase-1 and a phase-2 quorum, so the cluster can continue without a recovery.
    #[error(
        "these disks hold a phase-1 quorum and a phase-2 quorum, and their journals are intact: nothing is lost. Start their nodes, \
         and the cluster resumes"
    )]
    NothingLost,
    /// A data directory cannot be opened.
    #[error(transparent)]
    Open(#[from] RecoveredDiskError),
    /// A node still has a keyspace's directory open.
    #[error("a node still has {} open. It closes the directory when it applies `synod keyspace delete {keyspace} --accept-risk \
         lost-writes`, or when it stops. Do not purge {keyspace} before this command has succeeded", dir.display())]
    InUse {
        /// The keyspace's directory.
        dir: PathBuf,
        /// The name of the keyspace.
        keyspace: String,
    },
    /// A data directory belongs to another cluster.
    #[error("{} belongs to cluster \"{}\" ({:016x}), but the settings are for \"{}\" ({:016x})", dir.display(), found.0, found.1, expected.0, expected.1)]
    WrongCluster {
        /// The data directory.
        dir: PathBuf,
        /// The name and ID of its cluster.
        found: (String, u64),
        /// The name and ID of the cluster in the settings.
        expected: (String, u64),
    },
    /// Two data directories belong to the same incarnation of a node.
    #[error("{} is a second disk of node {node} (incarnation {incarnation}): pass only the one that ran last", dir.display())]
    DuplicateDisk {
        /// The second data directory.
        dir: PathBuf,
        /// The node.
        node: NodeId,
        /// Its incarnation.
        incarnation: Incarnation,
    },
    /// An online recovery has separated two of the disks.
    #[error(
        "{} has taken part in a recovery without {}, so their logs cannot be merged. Leave out the second one, unless clients \
         have gone on using its side. If it is a partial copy of a data directory, copy its recovery.json too",
        included.display(),
        excluded.display()
    )]
    MixedHistories {
        /// A data directory that has taken part in the recovery.
        included: PathBuf,
        /// One that has not.
        excluded: PathBuf,
    },
    /// The record of an online recovery cannot be read.
    #[error("cannot read {}: {cause}. Repair that file, or leave out its disk", file.display())]
    UnreadableRecord {
        /// The file.
        file: PathBuf,
        /// The error.
        cause: std::io::Error,
    },
    /// The disks contain conflicting values for a slot. A crash cannot cause this, so one of the disks is corrupt.
    #[error(
        "the disks contradict each other about slot {slot}: one of them is corrupt. Omit the directory that you trust least: {entries}"
    )]
    Contradiction {
        /// The slot.
        slot: Slot,
        /// The entry on each disk, formatted for debugging.
        entries: String,
    },
    /// The temporary copy of the state cannot be built.
    #[error("{}: {cause}", dir.display())]
    TemporaryState {
        /// The temporary directory.
        dir: PathBuf,
        /// The error of the storage layer.
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A recovered slot cannot be applied.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// A state cannot be read.
    #[error(transparent)]
    Tables(#[from] TablesError),
    /// The output file cannot be written.
    #[error(transparent)]
    Output(#[from] BackupFileError),
}
