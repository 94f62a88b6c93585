//! The options that place a keyspace in regions, for all commands that create or place one.

use std::collections::BTreeSet;

use admin_api::keyspaces::InitialPlacement;
use anyhow::{Context, Result, bail};
use base::shell::option;
use clap::{Args, ValueEnum};
use client::admin::calls;
use client::admin_http::split_keyspace;
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use client::survey::placement::{CLUSTER_BACKUP, NO_BACKUP, allows, backup_of, describe_regions, regions_of};
use quorum::{Configuration, Proposal, SystemSpec};
use settings::keyspace::DEFAULT;
use status::KeyspaceStatus;
use storage::machine::PlacementBackup;

use crate::keyspace_client::KeyspaceClient;

/// The options that state a keyspace's regions and its continuous backup.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct PlacementOptions {
    /// Keeps the keyspace only on the nodes in these regions, comma-separated
    #[arg(long, value_name = "REGION", value_delimiter = ',', value_parser = parse_region)]
    regions: Vec<String>,
    /// Replicates the keyspace to the nodes in all regions
    #[arg(long, conflicts_with = "regions")]
    all_nodes: bool,
    /// Archives the keyspace to this URL instead of the nodes' backup.url
    #[arg(long, value_name = "URL")]
    backup_url: Option<String>,
    /// The keyspace's continuous backup. If the nodes have backup.url, --regions needs this option or --backup-url
    #[arg(long, value_name = "WHERE", value_enum, conflicts_with = "backup_url")]
    backup: Option<BackupName>,
}

/// A value of `--backup`.
#[derive(Copy, Clone, Debug, ValueEnum)]
enum BackupName {
    /// Archives the keyspace to the nodes' backup.url, even if that is outside its regions
    Cluster,
    /// Does not archive the keyspace
    None,
}

fn parse_region(text: &str) -> Result<String> {
    let region = Some(text.trim()).filter(|region| !region.is_empty());
    let region = region.context("expected names of regions, such as eu-west-1,eu-central-1")?;
    Ok(region.to_owned())
}

impl PlacementOptions {
    /// Returns what the options state.
    pub(crate) fn choice(&self) -> PlacementChoice {
        let named = self.backup.map(|name| match name {
            BackupName::Cluster => PlacementBackup::Cluster,
            BackupName::None => PlacementBackup::None,
        });
        PlacementChoice {
            regions: (self.all_nodes || !self.regions.is_empty()).then(|| self.regions.clone()),
            backup: self.backup_url.clone().map(PlacementBackup::Url).or(named),
        }
    }
}

/// The placement that an administrator has asked for.
#[derive(Clone, Debug, Default)]
pub(crate) struct PlacementChoice {
    /// The regions, or an empty list for all nodes. With `None`, an existing keyspace may be anywhere, and a new one is
    /// on all nodes.
    pub(crate) regions: Option<Vec<String>>,
    /// The continuous backup. With `None`, the nodes choose, or reject the request if an administrator must.
    pub(crate) backup: Option<PlacementBackup>,
}

impl PlacementChoice {
    /// Returns the regions; none for all nodes.
    pub(crate) fn regions(&self) -> &[String] {
        self.regions.as_deref().unwrap_or_default()
    }

    /// Returns the placement for a request that creates a keyspace. The default placement is omitted.
    pub(crate) fn to_request(&self) -> Option<InitialPlacement> {
        let is_default = self.regions().is_empty() && matches!(self.backup, None | Some(PlacementBackup::Cluster));
        (!is_default).then(|| InitialPlacement {
            regions: self.regions().to_vec(),
            backup: self.backup.clone(),
        })
    }

    /// Returns `cluster` with only the members in the regions. With fewer members, the quorum system is `majority`.
    pub(crate) fn restrict(&self, cluster: &Configuration) -> Result<Configuration> {
        let known: BTreeSet<&str> = cluster.members().iter().map(|member| member.region.as_str()).collect();
        if let Some(unknown) = self.regions().iter().find(|region| !known.contains(region.as_str())) {
            let known = Vec::from_iter(known).join(", ");
            bail!("no member is in the region \"{unknown}\": choose --regions from {known}");
        }
        let mut members = cluster.members().to_vec();
        members.retain(|member| allows(self.regions(), &member.region));
        if members.len() == cluster.members().len() {
            return Ok(cluster.clone());
        }
        if !members.iter().any(|member| member.role.leads()) {
            let regions = self.regions().join(", ");
            bail!("no member in {regions} may lead: add a region to --regions, or run `synod member role NODE voter`");
        }
        Ok(Configuration::new(Proposal {
            system: SystemSpec::Majority,
            members,
            ..cluster.proposal().clone()
        })?)
    }

    /// Fails if an existing keyspace has another placement than the stated one.
    pub(crate) fn check_same(&self, present: &KeyspaceStatus) -> Result<()> {
        let (name, regions, backup) = (&present.name, regions_of(present), backup_of(present));
        let is_same = |wanted: &Vec<String>| BTreeSet::from_iter(wanted) == BTreeSet::from_iter(regions);
        let difference = if !self.regions.as_ref().is_none_or(is_same) {
            format!("on {}", describe_regions(regions))
        } else if self.backup.as_ref().is_some_and(|wanted| backup_text(wanted) != backup) {
            format!("with the continuous backup \"{backup}\"")
        } else {
            return Ok(());
        };
        bail!("{name} already exists, {difference}. Choose another name, or change that with `synod keyspace place`");
    }

    /// Checks that data can be restored or migrated into the keyspace `name` through the given endpoints.
    ///
    /// An etcd, or a backup in its format, has no placement. So once a cluster restricts any keyspace, a new one needs
    /// a stated or inherited choice, because a forgotten option would copy the data to all regions.
    pub(crate) fn check_restore_target(&self, name: &str, nodes: &KeyspaceClient<'_>) -> Result<()> {
        if name == DEFAULT {
            if self.to_request().is_some() {
                bail!("default is always on all nodes, and uses their backup.url: restore into another keyspace");
            }
            return Ok(());
        }
        let all = nodes.client().send(&calls::list_keyspaces())?;
        let regions = match all.iter().find(|keyspace| keyspace.name == name) {
            // The nodes explain what to do with a deleted keyspace.
            Some(present) if present.deleted.is_some() => return Ok(()),
            Some(present) => self.check_same(present).map(|()| regions_of(present))?,
            None if self.regions.is_none() && all.iter().any(|keyspace| !regions_of(keyspace).is_empty()) => bail!(
                "this cluster keeps some keyspaces in certain regions, so state where {name} belongs: add --regions \
                 REGION,… or --all-nodes"
            ),
            None => self.regions(),
        };
        if regions.is_empty() {
            return Ok(());
        }
        let live = ClusterStatus::fetch_all(&nodes.admin)?;
        self.restrict(live.newest())?;
        check_endpoints(name, regions, &live, &nodes.admin)
    }
}

/// Returns a backup choice as the status shows it.
pub(crate) fn backup_text(backup: &PlacementBackup) -> &str {
    match backup {
        PlacementBackup::Cluster => CLUSTER_BACKUP,
        PlacementBackup::None => NO_BACKUP,
        PlacementBackup::Url(url) => url,
    }
}

/// Fails unless one of the `given` endpoints is a node in `regions`. Discovered nodes do not count, because they must
/// not receive the admin token.
fn check_endpoints(name: &str, regions: &[String], live: &ClusterStatus, given: &Endpoints) -> Result<()> {
    let inside = live.nodes.iter().filter(|(_, status)| allows(regions, &status.region));
    let inside: Vec<&str> = inside.map(|(endpoint, _)| endpoint.as_str()).collect();
    let mut given = given.endpoints.iter();
    if given.any(|endpoint| inside.contains(&split_keyspace(endpoint).0)) {
        return Ok(());
    }
    let example = inside.first().map(|endpoint| format!(", such as {endpoint}"));
    bail!(
        "the data of {name} may only pass through {}, and none of the endpoints that respond is one of them. Pass the \
         admin address of such a node with --endpoints{}",
        describe_regions(regions),
        example.unwrap_or_default()
    );
}

/// Returns a warning if a placed keyspace has no continuous backup. `live` is the status of `default`.
pub(super) fn backup_warning(keyspace: &KeyspaceStatus, live: &ClusterStatus) -> Option<String> {
    let (name, regions) = (&keyspace.name, regions_of(keyspace));
    let cluster_archives = live.nodes.iter().any(|(_, status)| status.backup.is_some());
    let is_missing = match backup_of(keyspace) {
        NO_BACKUP => true,
        CLUSTER_BACKUP => !regions.is_empty() && !cluster_archives,
        _ => false,
    };
    let option = match regions {
        [] => "--all-nodes".to_owned(),
        _ => option("--regions", regions.join(",")),
    };
    is_missing.then(|| {
        format!(
            "WARNING: {name} has no continuous backup. Enable it with `synod keyspace place {name} {option} --backup-url \
             URL`, or save snapshots from a node that has a replica"
        )
    })
}
