//! `synod snapshot restore --keyspace`: restores a backup file into a running cluster.

use std::path::Path;

use anyhow::{Context, Result, bail};
use backup::{BackupSummary, OmittedSettings};
use clap::{ArgGroup, Args};
use client::admin::calls;
use client::admin::import::ImportStepSender;
use client::survey::cluster_status::ClusterStatus;
use client::survey::placement::describe_regions;
use status::KeyspaceStatus;
use storage::machine::{PlacementBackup, PlacementRule};

use crate::create_cluster::ClusterRestore;
use crate::keyspace::{KeyspaceSpec, Original, PlacementChoice, PlacementOptions};
use crate::keyspace_client::AdminTarget;
use crate::restore::{
    Access, RestorePolicy, check_space, current_placement, fetch_tombstone, inherit_placement, placement_of,
    protect_revisions, read_steps, resume_or_choose_bump, send_restore, served_revision,
};
use crate::risk::RiskKind;

/// The running cluster to restore into, and the options for a new keyspace.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("placed").args(["regions", "backup_url", "backup"]).multiple(true).conflicts_with("settings"))]
pub(super) struct RestoreTarget {
    /// The home region of a new keyspace [default: the region of the leader of `default`]
    #[arg(long, value_name = "REGION", conflicts_with = "settings")]
    home: Option<String>,
    #[command(flatten)]
    pub(super) placement: PlacementOptions,
    /// The quorum system of a new keyspace [default: as for `synod keyspace create`]
    #[arg(long, value_name = "SYSTEM", conflicts_with = "settings")]
    system: Option<String>,
    /// Accepts a risk of that quorum system; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum, conflicts_with = "settings")]
    accept: Vec<RiskKind>,
    #[command(flatten)]
    admin: AdminTarget,
    /// Whether a keyspace that an earlier run has restored counts as done, even if clients have written to it.
    #[arg(skip)]
    keeps_finished: bool,
}

impl RestoreTarget {
    /// Returns the target for one keyspace of a lost cluster. The options for placements apply only if it had one.
    pub(super) fn of_lost_cluster(restore: &ClusterRestore<'_>, was_placed: bool) -> RestoreTarget {
        let placement = was_placed.then(|| restore.options.placement.clone());
        RestoreTarget {
            home: None,
            placement: placement.unwrap_or_default(),
            system: None,
            accept: restore.options.accept.clone(),
            admin: restore.admin.clone(),
            keeps_finished: true,
        }
    }

    /// Restores `file` into the keyspace `name`. `stated` is the revision bump in the options, if they have one.
    pub(super) fn restore(
        &self,
        name: &str,
        file: &Path,
        stated: Option<u64>,
        access: &Access,
    ) -> Result<BackupSummary> {
        let mut steps = read_steps(&self.admin, name, file, stated, access)?;
        let (log, revision) = (steps.file_summary().cluster_id, steps.file_summary().revision);
        let all = self.admin.nodes().client().send(&calls::list_keyspaces())?;
        let source = all.iter().find(|known| known.id == Some(log));
        let tombstone = fetch_tombstone(&self.admin.nodes, name)?;
        let is_own = tombstone.ids.contains(&log);

        let served = served_revision(&tombstone, log, revision);
        let running = source.filter(|source| source.unserved.is_none());
        let recent = running.map(|source| source.revision).or(is_own.then_some(served));
        let bump = stated.map_or_else(|| resume_or_choose_bump(&self.admin, name, &steps, recent), Ok)?;
        steps.set_bump(protect_revisions(name, served, revision, bump))?;
        if self.keeps_finished && all.iter().any(|known| known.name == name && !known.restoring) {
            let import = ImportStepSender::new(name, &self.admin.client())?.read_info()?.copied;
            if import.is_some_and(|import| import.open && import.source == steps.source) {
                return Ok(steps.into_summary());
            }
        }

        let (given, is_new) = (self.placement.choice(), all.iter().all(|known| known.name != name));
        let purged = tombstone.placement.as_ref();
        // The backup may be older than the placement of its keyspace.
        let earlier = match (source, purged) {
            (Some(source), _) if source.placement.is_some() => current_placement(source),
            (_, Some(rule)) if is_own => placement_of(rule),
            _ => self.saved_placement(steps.omitted.placement.as_ref(), is_new)?,
        };
        let of_name = purged.filter(|_| is_new && given.regions.is_none());
        let placement = match earlier.or_else(|| placement_of(of_name?)) {
            Some(earlier) => self.inherit(name, &given, &earlier)?,
            None => given,
        };
        check_space(&self.admin, name, &steps, placement.regions())?;

        // A tombstone records no login, so a cluster that uses logins must ask. The nodes keep the CA of a name.
        let last = (is_own && all.iter().any(|known| known.auth_enabled == Some(true))).then(|| Original {
            name: format!("the original of {name}"),
            requires_login: None,
            has_own_ca: Some(false),
        });
        let policy = RestorePolicy::plan(&self.admin, name, &steps, access, last)?;
        let wanted = KeyspaceSpec {
            placement,
            ..KeyspaceSpec::restore_target(name, self.home.as_deref(), self.system.as_deref(), &self.accept)
        };
        wanted.create(&self.admin)?;
        if let Some(target) = self.admin.nodes().find(name) {
            report_omitted_settings(&steps.omitted, &target);
        }
        send_restore(&self.admin, name, &steps, &policy)?;
        Ok(steps.into_summary())
    }

    /// Returns the placement in a file. A file may come from any cluster, so it never decides where the nodes archive.
    fn saved_placement(&self, rule: Option<&PlacementRule>, is_new: bool) -> Result<Option<PlacementChoice>> {
        let Some(mut saved) = rule.and_then(placement_of) else {
            return Ok(None);
        };
        let destination = saved.backup.take_if(|backup| *backup != PlacementBackup::None);
        let had_own_url = matches!(destination, Some(PlacementBackup::Url(_)));
        if had_own_url && is_new && self.placement.choice().backup.is_none() {
            let live = ClusterStatus::fetch(&self.admin.nodes().admin)?;
            if live.most_current().backup.is_some() {
                bail!(
                    "the saved keyspace had a backup URL of its own, so state where the copy is archived: add \
                     --backup-url URL, --backup cluster or --backup none"
                );
            }
        }
        Ok(Some(saved))
    }

    /// Returns the `earlier` placement as far as the options do not override it. Fails if `name` cannot have that.
    fn inherit(&self, name: &str, given: &PlacementChoice, earlier: &PlacementChoice) -> Result<PlacementChoice> {
        let (choice, regions) = (inherit_placement(given, earlier), describe_regions(earlier.regions()));
        let origin =
            format!("the original of {name} was placed on {regions}, which --regions or --all-nodes overrides");
        let checked = choice.check_restore_target(name, &self.admin.nodes());
        checked.with_context(|| origin.clone())?;
        if given.regions.is_none() {
            eprintln!("{origin}");
        }
        Ok(choice)
    }
}

/// Warns of each saved setting that the `target` lacks. A file may come from any cluster, so it changes none of these.
fn report_omitted_settings(saved: &OmittedSettings, target: &KeyspaceStatus) {
    let name = &target.name;
    let warn = |setting: &str, command: String| {
        eprintln!("warning: {name} does not get the saved {setting}: synod keyspace {command}");
    };
    if let (Some(writes), None) = (saved.write_limit, target.write_limit) {
        warn("write limit", format!("limit {name} --writes {writes}"));
    }
    if saved.local_reads && !target.read_everywhere {
        warn("read mode", format!("reads {name} --local-reads"));
    }
}
