//! Adds a region to the directory of an existing cluster.

use std::fs;

use quorum::NodeSet;

use super::added_nodes::REGION_KEY;
use super::directory::parse_added_nodes;
use super::{Network, Region, VALUES_FILE, region_file};
use crate::certs::CertificateFiles;
use crate::files::{creating, write_new};
use crate::staged_file::StagedFile;
use crate::{ClusterDirectory, LayoutError, NODE_DAYS};

impl ClusterDirectory {
    /// Adds a region without pods, with a copy of the first region's values. [`ClusterDirectory::add_pods`] must
    /// follow: this only checks that the cluster has room for `region.nodes` of them.
    pub fn add_region(&mut self, region: &Region) -> Result<(), LayoutError> {
        let refuse = |reason: &'static str| LayoutError::AddRegion(region.name.clone(), reason);
        let Some(mut installation) = self.installation.clone() else {
            return Err(refuse("the cluster runs on machines, so use --add-node HOST,REGION"));
        };
        let Some(first) = installation.regions.first().cloned() else {
            return Err(LayoutError::NoNodes(self.root.clone()));
        };
        if installation.network.is_none() {
            return Err(refuse(
                "the cluster has no --network, so its addresses work only in its own region",
            ));
        }
        if installation.regions.iter().any(|known| known.name == region.name) {
            return Err(refuse("it exists, and --add-node adds pods to it"));
        }
        if region.location.is_some() && installation.network != Some(Network::McsGke) {
            return Err(refuse("a location is only for the network mcs-gke"));
        }
        let total = self.pods()?.len() + region.nodes;
        if total > NodeSet::CAPACITY {
            return Err(LayoutError::TooManyNodes(total));
        }
        self.check_secret_sources()?;
        installation.regions.push(Region {
            nodes: 0,
            ..region.clone()
        });

        let added = installation.regions.iter().filter(|one| one.nodes == 0);
        let added =
            Vec::from_iter(added.map(|one| format!("{{name: {:?}, location: {:?}}}", one.name, one.location())));
        let own = format!("{REGION_KEY} {:?}\naddedRegions: [{}]", region.name, added.join(", "));
        let (source, text) = self.read_values(&first)?;
        let mut template = parse_added_nodes(&source, &text)?;
        template.nodes.clear();
        let mut values = String::new();
        for line in template.format().lines() {
            values.push_str(if line.starts_with(REGION_KEY) {
                own.as_str()
            } else {
                line
            });
            values.push('\n');
        }

        let hosts = installation.server_hosts(region);
        let issued = self.ca.issue_server(&installation.service_host(), &hosts, NODE_DAYS)?;
        let certificate = issued.stage(&CertificateFiles::for_region(&self.ca_dir, &region.name))?;
        let dir = self.root.join(&region.name);
        fs::create_dir_all(&dir).map_err(creating(&dir))?;
        let path = region_file(&self.root, &region.name, VALUES_FILE);
        // An interrupted command may have written this file. Any other content is the user's.
        if !fs::read_to_string(&path).is_ok_and(|present| present == values) {
            write_new(&path, &values, 0o644)?;
        }
        StagedFile::commit(&certificate)?;
        installation.save(&self.ca_dir)?;
        self.installation = Some(installation);
        Ok(())
    }
}
