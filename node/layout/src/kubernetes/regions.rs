//! Adds and removes the regions in the directory of an existing cluster.

use std::collections::BTreeSet;
use std::fs;

use quorum::NodeSet;
use serde_json::{Value, json};

use super::{Installation, InstallationError, Network, Pod, Region, VALUES_FILE, ValuesFile, region_file};
use crate::certs::{CertificateFiles, CertsError};
use crate::files::creating;
use crate::staged_file::StagedFile;
use crate::{ClusterDirectory, LayoutError, NODE_DAYS, bundle};

/// The values, with all below them, that must be the same in all regions before one is copied.
const SHARED: [&str; 19] = [
    "image",
    "operator",
    "certificates",
    "adminToken",
    "tls.enabled",
    "tls.requireClientCertificates",
    "continuousBackup.url",
    "continuousBackup.endpoint",
    "continuousBackup.region",
    "continuousBackup.keep",
    "continuousBackup.recipients",
    "settings.admin",
    "settings.audit",
    "settings.backup",
    "settings.certificates",
    "settings.client_tls",
    "settings.compaction",
    "settings.http_tls",
    "settings.self_join.role",
];

/// The values that describe a region's own pods.
pub(super) const MEMBERS: [&str; 4] = ["region", "addedRegions", "addedNodes", "removedNodes"];

const PEER_RANGES: &str = "peerRanges";

/// The result of [`ClusterDirectory::add_region`].
pub struct AddedRegion {
    /// Its pods.
    pub pods: Vec<Pod>,
    /// The region whose values it has.
    pub source: String,
    /// The values that other regions have differently.
    pub differences: BTreeSet<String>,
    /// The regions whose `peerRanges` have grown.
    pub extended: Vec<String>,
}

impl ClusterDirectory {
    /// Adds a region with `region.nodes` pods and a copy of the first region's values, or brings a removed one back.
    /// `peer_ranges` are the addresses of its pods.
    pub fn add_region(&mut self, region: &Region, peer_ranges: &[String]) -> Result<AddedRegion, InstallationError> {
        let mut installation = self.installation.clone().ok_or(InstallationError::OnMachines)?;
        let others = Vec::from_iter(installation.present_regions().cloned());
        let mut files = others
            .iter()
            .map(|one| self.read_values(one))
            .collect::<Result<Vec<_>, _>>()?;
        check_addition(&installation, region, &files, peer_ranges)?;
        let total = self.pods()?.len() + region.nodes;
        if total > NodeSet::CAPACITY {
            return Err(LayoutError::TooManyNodes(total).into());
        }
        let differences = compare(&others, &files)?;
        self.check_secret_sources()?;

        let (mut extended, mut staged) = (Vec::new(), Vec::new());
        for (other, values) in others.iter().zip(&mut files) {
            if extend_ranges(values, peer_ranges)? {
                extended.push(other.name.clone());
                staged.push(values.stage()?);
            }
        }
        let own = installation.admit(region);
        let mut values = files.swap_remove(0);
        values.path = region_file(&self.root, &region.name, VALUES_FILE);
        installation.adapt_copy(&own, &mut values)?;
        // An interrupted command may have written this file. Any other content is the user's.
        if bundle::read_optional(&values.path)?.is_some_and(|present| present != values.content()) {
            return Err(InstallationError::Occupied(values.path));
        }

        let hosts = installation.server_hosts(&own);
        let issued = self.ca.issue_server(&installation.service_host(), &hosts, NODE_DAYS)?;
        staged.extend(issued.stage(&CertificateFiles::for_region(&self.ca_dir, &region.name))?);
        let dir = self.root.join(&region.name);
        fs::create_dir_all(&dir).map_err(creating(&dir))?;
        staged.push(values.stage()?);
        StagedFile::commit(&staged)?;
        installation.save(&self.ca_dir)?;
        self.installation = Some(installation);
        Ok(AddedRegion {
            pods: self.add_pods(&vec![region.name.as_str(); region.nodes])?,
            source: others[0].name.clone(),
            differences,
            extended,
        })
    }

    /// Records that a region is removed, and leaves its files. Returns its pods, and whether that was recorded before.
    pub fn remove_region(&mut self, name: &str) -> Result<(Vec<Pod>, bool), InstallationError> {
        let mut installation = self.installation.clone().ok_or(InstallationError::OnMachines)?;
        let Some(index) = installation.regions.iter().position(|region| region.name == name) else {
            return Err(InstallationError::UnknownName(
                name.to_owned(),
                installation.format_regions(),
            ));
        };
        let was_removed = std::mem::replace(&mut installation.regions[index].removed, true);
        if was_removed && !region_file(&self.root, name, VALUES_FILE).exists() {
            return Err(InstallationError::AlreadyRemoved(name.to_owned()));
        }
        if installation.present_regions().all(|region| region.nodes == 0) {
            return Err(InstallationError::LastRegion(name.to_owned()));
        }

        let pods = self.pods_of(&installation.regions[index])?;
        installation.save(&self.ca_dir)?;
        self.installation = Some(installation);
        Ok((pods, was_removed))
    }
}

impl Installation {
    /// Lists a region, and returns its entry. One that returns keeps its place, and its number of initial members.
    fn admit(&mut self, region: &Region) -> Region {
        let index = self.regions.iter().position(|known| known.name == region.name);
        let index = index.unwrap_or_else(|| {
            self.regions.push(Region {
                nodes: 0,
                ..region.clone()
            });
            self.regions.len() - 1
        });
        let entry = &mut self.regions[index];
        entry.removed = false;
        entry.context = region.context.clone().or(entry.context.take());
        entry.location = region.location.clone().or(entry.location.take());
        entry.clone()
    }

    /// Turns the values of another region into those of `own`, without pods.
    fn adapt_copy(&self, own: &Region, values: &mut ValuesFile) -> Result<(), CertsError> {
        values.set(&["region"], own.name.as_str().into())?;
        if own.nodes == 0 {
            let added = self.regions.iter().filter(|one| one.nodes == 0);
            let added = added.map(|one| json!({ "name": one.name, "location": one.location() }));
            values.set(&["addedRegions"], added.collect())?;
        }
        // The new pods must join, and must neither create a cluster nor restore a backup into it.
        for key in ["bootstrapUntil", "restore"] {
            if !values.root()[key].is_null() {
                values.set(&[key], Value::Null)?;
            }
        }
        self.set_nodes(own, values, &[])
    }
}

fn check_addition(
    installation: &Installation,
    region: &Region,
    files: &[ValuesFile],
    peer_ranges: &[String],
) -> Result<(), LayoutError> {
    let has_ranges = files.iter().any(|values| values.text(PEER_RANGES).is_some());
    let known = installation.regions.iter().find(|known| known.name == region.name);
    let moves = |known: &Region| known.nodes > 0 && region.location.as_ref().is_some_and(|at| at != known.location());
    let reason = if installation.network.is_none() {
        "the cluster has no --network, so its addresses work only in its own region"
    } else if known.is_some_and(|known| !known.removed) {
        "it has been added already, and --add-node adds pods to it"
    } else if region.location.is_some() && installation.network != Some(Network::McsGke) {
        "a location is only for the network mcs-gke"
    } else if known.is_some_and(moves) {
        "a region of the bootstrap must return to the same location"
    } else if files.is_empty() {
        "the directory has no region whose values it could get"
    } else if has_ranges && peer_ranges.is_empty() {
        "the other regions admit only their peerRanges, so give the addresses of its pods with --peer-range"
    } else if !has_ranges && !peer_ranges.is_empty() {
        "the values have no peerRanges, and only this range would cut the other regions off, so omit --peer-range"
    } else {
        return Ok(());
    };
    Err(LayoutError::AddRegion(region.name.clone(), reason))
}

/// Fails if the regions disagree on a value in [`SHARED`]. Returns the other values in which they differ.
fn compare(regions: &[Region], files: &[ValuesFile]) -> Result<BTreeSet<String>, InstallationError> {
    let flat = Vec::from_iter(files.iter().map(ValuesFile::flatten));
    let mut keys = BTreeSet::from_iter(flat.iter().flat_map(|values| values.keys().cloned()));
    keys.retain(|key| !MEMBERS.contains(&key.as_str()) && flat.iter().any(|one| one.get(key) != flat[0].get(key)));

    let is_shared = |key: &&String| {
        SHARED
            .iter()
            .any(|shared| format!("{key}.").starts_with(&format!("{shared}.")))
    };
    let describe = |key: &String| {
        let given = flat
            .iter()
            .map(|values| values.get(key).map_or("not set", String::as_str));
        let given = given
            .zip(regions)
            .map(|(value, region)| format!("{value} in {}", region.name));
        format!("  {key} is {}", Vec::from_iter(given).join(", "))
    };
    let conflicts = Vec::from_iter(keys.iter().filter(is_shared).map(describe));
    if conflicts.is_empty() {
        return Ok(keys);
    }
    Err(InstallationError::Disagreement(conflicts.join("\n")))
}

/// Returns whether the values have changed. A region without ranges admits every address.
fn extend_ranges(values: &mut ValuesFile, new: &[String]) -> Result<bool, CertsError> {
    let mut ranges = values.list::<String>(PEER_RANGES, "[10.1.0.0/16]")?;
    let missing = BTreeSet::from_iter(new.iter().filter(|range| !ranges.contains(range)).cloned());
    if ranges.is_empty() || missing.is_empty() {
        return Ok(false);
    }
    ranges.extend(missing);
    values.set(&[PEER_RANGES], ranges.into()).map(|()| true)
}
