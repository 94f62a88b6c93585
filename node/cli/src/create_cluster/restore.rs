//! `synod bootstrap --from`: replaces a lost cluster (B15).
//!
//! The backup is verified first. Then the nodes create a cluster that remembers the backup's fingerprint, and whose
//! `default` rejects clients. The keyspaces are restored through their logs, `default` last. So the restore is finished
//! exactly when `default` is open, and a repeated command needs no state of its own.

use std::cell::OnceCell;
use std::path::PathBuf;

use admin_api::bootstrap::RestoreRequest;
use anyhow::{Context, Result, bail, ensure};
use archive::Timestamp;
use backup::{BackupFileError, RestoreSteps};
use clap::{ArgGroup, Args};
use client::admin::calls;

use super::Arguments;
use super::access::revoke_old_certificates;
use super::creation::{Cluster, Goal, create};
use crate::bucket_flags::BucketFlags;
use crate::keyspace::PlacementOptions;
use crate::keyspace_client::AdminTarget;
use crate::restore::{AccessOptions, RevisionBump};
use crate::risk::RiskKind;

/// The backup, and how it is restored.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("restoring").multiple(true).requires("from").conflicts_with("new").args([
    "skip", "at", "cluster", "work_dir", "accept", "regions", "all_nodes", "backup_url", "backup", "keep_revisions",
    "bump_revision", "mark_compacted", "root_password_file", "no_auth", "own_ca", "shared_ca",
]))]
pub(crate) struct RestoreOptions {
    /// Restores this backup: a file, which becomes `default`; a directory of `synod snapshot save`, with the newest
    /// file of each keyspace; or the URL of either, or of a continuous backup
    #[arg(long, value_name = "BACKUP")]
    pub(crate) from: Option<PathBuf>,
    /// Leaves out this keyspace; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) skip: Vec<String>,
    /// The time to restore from a continuous backup [default: its end]
    #[arg(long, value_name = "TIME", value_parser = |text: &str| Timestamp::parse(text, Timestamp::now()))]
    pub(crate) at: Option<Timestamp>,
    /// Selects a cluster by its name or ID, if the continuous backup has several
    #[arg(long, value_name = "CLUSTER")]
    pub(crate) cluster: Option<String>,
    /// The directory for the states that are rebuilt from a continuous backup [default: TMPDIR]
    #[arg(long, value_name = "DIR")]
    pub(crate) work_dir: Option<PathBuf>,
    /// Accepts a risk of a keyspace's quorum system; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    pub(crate) accept: Vec<RiskKind>,
    #[command(flatten)]
    pub(crate) placement: PlacementOptions,
    #[command(flatten)]
    pub(crate) bump: RevisionBump,
    #[command(flatten)]
    pub(crate) access: AccessOptions,
    #[command(flatten)]
    pub(crate) bucket: BucketFlags,
}

/// One run of the command, for the code that reads the backup.
pub(crate) struct ClusterRestore<'a> {
    pub(crate) options: &'a RestoreOptions,
    pub(crate) admin: &'a AdminTarget,
    arguments: &'a Arguments,
    cluster: OnceCell<Cluster>,
}

impl<'a> ClusterRestore<'a> {
    /// Fails if the options are invalid for any backup.
    pub(crate) fn new(arguments: &'a Arguments) -> Result<ClusterRestore<'a>> {
        let options = &arguments.restore;
        options.bump.stated()?;
        options.access.load()?;
        if options.skip.iter().any(|name| name == settings::keyspace::DEFAULT) {
            bail!("default cannot be skipped: create an empty cluster, and restore the other keyspaces into it");
        }
        Ok(ClusterRestore {
            options,
            admin: &arguments.admin,
            arguments,
            cluster: OnceCell::new(),
        })
    }

    /// Returns the cluster that was created or found.
    pub(crate) fn into_cluster(self) -> Result<Cluster> {
        self.cluster.into_inner().context("no cluster was created")
    }

    /// Creates the cluster for the verified backup whose `default` has these steps, unless an earlier run has. Returns
    /// whether keyspaces remain to be restored.
    pub(crate) fn create_cluster(&self, steps: &RestoreSteps) -> Result<bool> {
        let (default, saved) = (steps.file_summary(), &steps.omitted);
        // The wrong file would otherwise be refused only once the cluster accepts no other.
        let is_placed = saved.placement.as_ref().is_some_and(|rule| !rule.regions.is_empty());
        ensure!(
            !is_placed || self.options.placement.choice().regions.is_some(),
            "the saved keyspace was placed on some regions, but it would become default, which is on all nodes. Give \
             the backup of default, or allow that with --all-nodes"
        );
        ensure!(
            !saved.policy.client_ca.is_required() || self.options.access.load()?.own_ca == Some(false),
            BackupFileError::OwnClientCa
        );

        let checksum = u64::from_str_radix(&default.checksum, 16)?;
        let source = (checksum ^ (checksum >> 32) ^ default.cluster_id) as u32;
        let cluster = default.cluster.clone();
        let mut cluster = create(self.arguments, Goal::Restore(RestoreRequest { source, cluster }))?;

        let is_unfinished = cluster.status.awaits_cluster_restore();
        match cluster.status.identity.and_then(|identity| identity.restore) {
            Some(restore) if restore.source == source => {}
            Some(_) if is_unfinished => bail!(
                "the restore of another backup has begun. Repeat that command, or stop the nodes and delete their data \
                 directories"
            ),
            _ => bail!(
                "a cluster exists at the endpoints that was not restored from this backup, so nothing has changed. To \
                 return its keyspaces to the backup, see `synod backup rollback --help`"
            ),
        }
        // While `default` is being restored, it accepts no revocation.
        let mut client = self.admin.nodes().client();
        if is_unfinished && client.send(&calls::read_import_info())?.copied.is_none() {
            revoke_old_certificates(self.admin, &cluster.status, &saved.access)?;
        }
        cluster.is_created = is_unfinished;
        let _ = self.cluster.set(cluster);
        Ok(is_unfinished)
    }
}
