//! Lists, adds and removes the pods in the directory of an existing cluster.

use std::collections::BTreeSet;

use quorum::{NodeId, NodeSet};
use transport::Identity;

use super::{Installation, InstallationError, Pod, Region, ValuesFile};
use crate::certs::{CertificateFiles, CertsError};
use crate::directory::LAST_NODE_FILE;
use crate::staged_file::StagedFile;
use crate::{ClusterDirectory, LayoutError, NODE_DAYS, find_previous_certificates};

/// The value with the pods that were added to a region.
const ADDED_NODES: &str = "addedNodes";

/// The value with the last initial pods of a region that have been removed.
pub(super) const REMOVED_NODES: &str = "removedNodes";

/// A pod that a command was asked to remove.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemovedPod {
    /// The region.
    pub region: String,
    /// The index in the StatefulSet.
    pub index: usize,
    /// `None` if the directory did not have the pod, as after an earlier run of the command.
    pub node: Option<NodeId>,
}

impl RemovedPod {
    /// Returns the name of the member.
    #[must_use]
    pub fn member_name(&self) -> String {
        format!("{}-{}", self.region, self.index)
    }
}

impl Installation {
    /// Returns the nodes of a region's pods, in their order.
    pub(super) fn nodes(&self, region: &Region, values: &ValuesFile) -> Result<Vec<NodeId>, CertsError> {
        let (added, mut removed) = (values.nodes(ADDED_NODES)?, values.nodes(REMOVED_NODES)?);
        removed.sort();
        let initial = self.initial_nodes(region);
        let Some(kept) = initial.strip_suffix(removed.as_slice()) else {
            return Err(values.invalid("removedNodes must have the numbers of the region's last initial pods"));
        };
        if !removed.is_empty() && !added.is_empty() {
            return Err(values.invalid("a region with removedNodes cannot have addedNodes"));
        }
        Ok([kept, &added].concat())
    }

    /// Makes the values describe these nodes, which begin with the region's remaining initial ones.
    pub(super) fn set_nodes(
        &self,
        region: &Region,
        values: &mut ValuesFile,
        nodes: &[NodeId],
    ) -> Result<(), CertsError> {
        let (initial, kept) = (self.initial_nodes(region), nodes.len().min(region.nodes));
        values.set_nodes(REMOVED_NODES, &initial[kept..])?;
        values.set_nodes(ADDED_NODES, &nodes[kept..])
    }

    fn initial_nodes(&self, region: &Region) -> Vec<NodeId> {
        let own = self.initial_pods().into_iter().filter(|pod| pod.region == region.name);
        own.map(|pod| pod.node).collect()
    }
}

impl ClusterDirectory {
    /// Returns the installation, if `synod init --kubernetes` wrote the directory.
    #[must_use]
    pub fn installation(&self) -> Option<&Installation> {
        self.installation.as_ref()
    }

    /// Returns the pods of all regions that have not been removed.
    pub fn pods(&self) -> Result<Vec<Pod>, LayoutError> {
        let regions = self.installation.iter().flat_map(Installation::present_regions);
        let pods = regions.map(|region| self.pods_of(region));
        Ok(pods.collect::<Result<Vec<_>, _>>()?.concat())
    }

    pub(super) fn pods_of(&self, region: &Region) -> Result<Vec<Pod>, CertsError> {
        let Some(installation) = &self.installation else {
            return Ok(Vec::new());
        };
        let nodes = installation.nodes(region, &self.read_values(region)?)?.into_iter();
        Ok(Vec::from_iter(
            nodes
                .enumerate()
                .map(|(index, node)| installation.pod(region, index, node)),
        ))
    }

    /// Adds a pod to each of these regions, with a new certificate, and returns them. A removed initial pod gets its
    /// number back, and any other an unused one. If one cannot be added, none is.
    pub fn add_pods(&mut self, regions: &[&str]) -> Result<Vec<Pod>, InstallationError> {
        let installation = self.installation.as_ref().ok_or(InstallationError::OnMachines)?;
        if let Some(unknown) = regions.iter().find(|name| installation.present_region(name).is_none()) {
            return Err(LayoutError::UnknownRegion((*unknown).to_owned(), installation.format_regions()).into());
        }
        let present = self.pods()?;
        if present.len() + regions.len() > NodeSet::CAPACITY {
            return Err(LayoutError::TooManyNodes(present.len() + regions.len()).into());
        }
        // The files that the new secrets need must be readable before anything changes.
        self.format_secrets()?;

        let used = present.into_iter().chain(installation.initial_pods());
        let mut number = used.map(|pod| pod.node).fold(self.highest_node()?, Ord::max);
        let (mut added, mut certificates, mut files) = (Vec::new(), Vec::new(), Vec::new());
        for region in installation
            .present_regions()
            .filter(|one| regions.contains(&one.name.as_str()))
        {
            let mut values = self.read_values(region)?;
            let mut nodes = installation.nodes(region, &values)?;
            for _ in regions.iter().filter(|name| **name == region.name) {
                let node = installation
                    .initial_nodes(region)
                    .get(nodes.len())
                    .copied()
                    .unwrap_or_else(|| {
                        number = NodeId(number.0.saturating_add(1));
                        number
                    });
                let identity = Identity::new(self.ca.cluster(), node, &region.name).map_err(LayoutError::from)?;
                let previous = find_previous_certificates(&self.ca_dir, &identity);
                let issued = self.ca.reissue(&identity, &[], NODE_DAYS, &previous)?;
                certificates.extend(issued.stage(&CertificateFiles::for_node(&self.ca_dir, node))?);
                added.push(installation.pod(region, nodes.len(), node));
                nodes.push(node);
            }
            installation.set_nodes(region, &mut values, &nodes)?;
            files.push(values.stage()?);
        }

        let last = StagedFile::new(&self.ca_dir.join(LAST_NODE_FILE), &format!("{number}\n"), 0o644)?;
        // The values come last, so that they never name a node without a certificate.
        StagedFile::commit(&Vec::from_iter(certificates.into_iter().chain([last]).chain(files)))?;
        self.issued.extend(added.iter().map(|pod| pod.node));
        self.update_secrets()?;
        Ok(added)
    }

    /// Removes pods, each given by its member's name, or by its region if it is the last one there. Their
    /// certificates stay beside the CA. If one cannot be removed, none is.
    pub fn remove_pods(&self, names: &[String]) -> Result<BTreeSet<RemovedPod>, InstallationError> {
        let installation = self.installation.as_ref().ok_or(InstallationError::OnMachines)?;
        let (mut kept, mut removed) = (self.pods()?, BTreeSet::new());
        for name in names {
            let (region, index) = find_pod(installation, &kept, name)?;
            let position = kept.iter().position(|pod| pod.region == region && pod.index == index);
            let node = position.map(|position| kept.remove(position).node);
            if !removed
                .iter()
                .any(|one: &RemovedPod| one.region == region && one.index == index)
            {
                removed.insert(RemovedPod { region, index, node });
            }
        }
        self.check_secret_sources()?;

        let mut files = Vec::new();
        for region in installation.present_regions() {
            if !removed
                .iter()
                .any(|pod| pod.region == region.name && pod.node.is_some())
            {
                continue;
            }
            let own = Vec::from_iter(kept.iter().filter(|pod| pod.region == region.name));
            let last = own
                .last()
                .ok_or_else(|| InstallationError::OnlyPod(region.name.clone()))?;
            if last.index >= own.len() {
                return Err(InstallationError::NotLast(last.member_name()));
            }
            let mut values = self.read_values(region)?;
            installation.set_nodes(region, &mut values, &Vec::from_iter(own.iter().map(|pod| pod.node)))?;
            files.push(values.stage()?);
        }
        StagedFile::commit(&files)?;
        self.update_secrets()?;
        Ok(removed)
    }
}

/// Returns the region and the index for the name of a region or of a member.
fn find_pod(installation: &Installation, pods: &[Pod], name: &str) -> Result<(String, usize), InstallationError> {
    if installation.present_region(name).is_some() {
        let last = pods.iter().rfind(|pod| pod.region == name);
        let last = last.ok_or_else(|| InstallationError::OnlyPod(name.to_owned()))?;
        return Ok((last.region.clone(), last.index));
    }
    let place = name.rsplit_once('-').and_then(|(region, index)| {
        let index = index.parse().ok().filter(|index| *index < NodeSet::CAPACITY)?;
        Some((installation.present_region(region)?.name.clone(), index))
    });
    place.ok_or_else(|| InstallationError::UnknownName(name.to_owned(), installation.format_regions()))
}
