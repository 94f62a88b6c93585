//! `synod snapshot restore --keyspace`: restores a backup file into a running cluster.

use std::path::Path;

use anyhow::Result;
use backup::{BackupSummary, OmittedSettings};
use clap::{ArgGroup, Args};
use client::survey::placement::regions_of;
use settings::keyspace::DEFAULT;
use status::KeyspaceStatus;

use crate::keyspace::{KeyspaceSpec, PlacementOptions};
use crate::keyspace_client::AdminTarget;
use crate::restore::{
    RestorePolicy, check_restore, fetch_tombstone, inherit_placement, placement_of, protect_revisions, send_restore,
    served_revision,
};
use crate::risk::RiskKind;

/// The running cluster to restore into, and the options for a new keyspace.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("placed").args(["regions", "all_nodes", "backup_url", "backup"]).multiple(true).conflicts_with("settings"))]
pub(super) struct RestoreTarget {
    /// The home region of a new keyspace [default: the region of the leader of `default`]
    #[arg(long, value_name = "REGION", conflicts_with = "settings")]
    home: Option<String>,
    #[command(flatten)]
    placement: PlacementOptions,
    /// The quorum system of a new keyspace [default: as for `synod keyspace create`]
    #[arg(long, value_name = "SYSTEM", conflicts_with = "settings")]
    system: Option<String>,
    /// Accepts a risk of that quorum system; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum, conflicts_with = "settings")]
    accept: Vec<RiskKind>,
    #[command(flatten)]
    admin: AdminTarget,
}

impl RestoreTarget {
    /// Restores `file` into the keyspace `name`, with its revision raised by `bump`.
    pub(super) fn restore(&self, name: &str, file: &Path, bump: u64, shared_ca: bool) -> Result<BackupSummary> {
        let mut wanted = KeyspaceSpec {
            placement: self.placement.choice(),
            ..KeyspaceSpec::restore_target(name, self.home.as_deref(), self.system.as_deref(), &self.accept)
        };
        let mut steps = check_restore(&self.admin, name, file, bump, wanted.placement.regions())?;
        let (tombstone, saved) = (fetch_tombstone(&self.admin.nodes, name)?, steps.file_summary());
        let is_own = tombstone.ids.contains(&saved.cluster_id);
        let served = served_revision(&tombstone, saved.cluster_id, saved.revision);
        let raised = protect_revisions(name, served, saved.revision, bump, is_own);
        if let Some(earlier) = tombstone.placement.as_ref().and_then(placement_of)
            && self.admin.nodes().find(name).is_none()
            && (is_own || wanted.placement.regions.is_none())
        {
            eprintln!("{name} gets the placement of the purged keyspace with that name, unless options state another");
            wanted.placement = inherit_placement(&wanted.placement, &earlier);
        }
        if raised != bump {
            steps = check_restore(&self.admin, name, file, raised, wanted.placement.regions())?;
        }
        let policy = RestorePolicy::plan(&self.admin, name, &steps, shared_ca)?;
        if name == DEFAULT {
            wanted.placement.check_restore_target(name, &self.admin.nodes())?;
        } else {
            wanted.create(&self.admin)?;
        }
        if let Some(target) = self.admin.nodes().find(name) {
            report_omitted_settings(&steps.omitted, &target);
        }
        send_restore(&self.admin, name, &steps, &policy)?;
        Ok(steps.into_summary())
    }
}

/// Warns of each saved setting that the `target` lacks. A file may come from any cluster, so it changes none of these.
fn report_omitted_settings(saved: &OmittedSettings, target: &KeyspaceStatus) {
    let name = &target.name;
    let warn = |setting: &str, command: String| {
        eprintln!("warning: {name} does not get the saved {setting}: synod keyspace {command}");
    };
    if !saved.regions.is_empty() && regions_of(target).is_empty() {
        warn(
            "placement",
            format!("place {name} --regions {}", saved.regions.join(",")),
        );
    }
    if let (Some(writes), None) = (saved.write_limit, target.write_limit) {
        warn("write limit", format!("limit {name} --writes {writes}"));
    }
    if saved.local_reads && !target.read_everywhere {
        warn("read mode", format!("reads {name} --local-reads"));
    }
}
