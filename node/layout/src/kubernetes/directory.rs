//! Adds pods to the directory of an existing cluster, and keeps each region's secrets current.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorum::{NodeId, NodeSet};
use transport::Identity;

use super::added_nodes::AddedNodes;
use super::{Installation, Pod, Region, SECRETS_FILE, VALUES_FILE, region_file};
use crate::certs::{CertificateFiles, CertsError};
use crate::client_certificates::CRL_FILE;
use crate::directory::{LAST_NODE_FILE, read_certificate};
use crate::inspect::CertificateSummary;
use crate::staged_file::StagedFile;
use crate::{ClusterDirectory, LayoutError, NODE_DAYS, RenewalRequest, TOKEN_FILE, bundle};

/// The name of the file beside the CA.
const INSTALLATION_FILE: &str = "kubernetes.toml";
const INSTALLATION_HEADER: &str =
    "# How `synod init --kubernetes` laid out the cluster. Later commands read this file.\n";

const SECRETS_HEADER: &str = "\
# This region's private keys and the admin token. Keep this file secret, and out of Git.
# Do not edit: `synod certs` and `synod init --add-node` generate it from ca/ and admin.token.
";

impl Installation {
    /// Returns `None` for the directory of a cluster on machines.
    pub(crate) fn load(ca_dir: &Path) -> Result<Option<Installation>, CertsError> {
        let path = ca_dir.join(INSTALLATION_FILE);
        let parsed = bundle::read_optional(&path)?.map(|text| settings::toml_error::from_str(&text));
        parsed.transpose().map_err(|error| CertsError::Content {
            path,
            reason: error.to_string(),
        })
    }

    pub(super) fn save(&self, ca_dir: &Path) -> Result<(), CertsError> {
        let path = ca_dir.join(INSTALLATION_FILE);
        let text = toml::to_string(self).expect("an installation has only strings, numbers and tables");
        StagedFile::commit(&[StagedFile::new(
            &path,
            &format!("{INSTALLATION_HEADER}\n{text}"),
            0o644,
        )?])
    }
}

impl ClusterDirectory {
    /// Returns the installation, if `synod init --kubernetes` wrote the directory.
    #[must_use]
    pub fn installation(&self) -> Option<&Installation> {
        self.installation.as_ref()
    }

    /// Returns the pods of all regions: the initial ones, and those in each region's `addedNodes`.
    pub fn pods(&self) -> Result<Vec<Pod>, LayoutError> {
        let Some(installation) = &self.installation else {
            return Ok(Vec::new());
        };
        let mut pods = installation.initial_pods();
        for region in &installation.regions {
            let (path, text) = self.read_values(region)?;
            let added = parse_added_nodes(&path, &text)?.nodes.into_iter().zip(region.nodes..);
            pods.extend(added.map(|(node, index)| installation.pod(region, index, node)));
        }
        Ok(pods)
    }

    /// Adds a pod to each of these regions, with its certificate, and returns them. If one cannot be added, none is.
    pub fn add_pods(&mut self, regions: &[&str]) -> Result<Vec<Pod>, LayoutError> {
        let (installation, present) = (self.installation.as_ref(), self.pods()?);
        let installation = installation.ok_or_else(|| LayoutError::NoNodes(self.root.clone()))?;
        let known = Vec::from_iter(installation.regions.iter().map(|region| region.name.as_str()));
        if let Some(unknown) = regions.iter().find(|name| !known.contains(name)) {
            return Err(LayoutError::UnknownRegion((*unknown).to_owned(), known.join(", ")));
        }
        if present.len() + regions.len() > NodeSet::CAPACITY {
            return Err(LayoutError::TooManyNodes(present.len() + regions.len()));
        }
        // The files that the new secrets need must be readable before anything changes.
        self.format_secrets()?;

        let mut number = present.iter().map(|pod| pod.node).fold(self.highest_node()?, Ord::max);
        let (mut added, mut certificates, mut values) = (Vec::new(), Vec::new(), Vec::new());
        for region in &installation.regions {
            let (path, text) = self.read_values(region)?;
            let mut value = parse_added_nodes(&path, &text)?;
            for _ in regions.iter().filter(|name| **name == region.name) {
                number = NodeId(number.0.saturating_add(1));
                let identity = Identity::new(self.ca.cluster(), number, &region.name)?;
                let issued = self.ca.issue(&identity, &[], NODE_DAYS)?;
                certificates.extend(issued.stage(&CertificateFiles::for_node(&self.ca_dir, number))?);
                added.push(installation.pod(region, region.nodes + value.nodes.len(), number));
                value.nodes.push(number);
            }
            if regions.contains(&region.name.as_str()) {
                values.push(StagedFile::replacing(&path, &value.format(), 0o644)?);
            }
        }
        let last = StagedFile::new(&self.ca_dir.join(LAST_NODE_FILE), &format!("{number}\n"), 0o644)?;
        // The values come last, so that they never name a node without a certificate.
        StagedFile::commit(&Vec::from_iter(certificates.into_iter().chain([last]).chain(values)))?;
        self.issued.extend(added.iter().map(|pod| pod.node));
        self.update_secrets()?;
        Ok(added)
    }

    /// Brings each region's secrets up to date with the files beside the CA. Returns those that have changed.
    pub fn update_secrets(&self) -> Result<Vec<PathBuf>, LayoutError> {
        let (mut changed, mut staged) = (Vec::new(), Vec::new());
        for (path, text) in self.format_secrets()? {
            if bundle::read_optional(&path)?.as_ref() != Some(&text) {
                staged.push(StagedFile::replacing(&path, &text, 0o600)?);
                changed.push(path);
            }
        }
        StagedFile::commit(&staged)?;
        Ok(changed)
    }

    /// Fails if the secrets could not be generated from new certificates, so that a command can stop before it issues
    /// any.
    pub(crate) fn check_secret_sources(&self) -> Result<(), LayoutError> {
        if self.installation.is_some() {
            bundle::read(&self.root.join(TOKEN_FILE))?;
        }
        match self.pods()?.iter().find(|pod| !self.issued.contains(&pod.node)) {
            Some(pod) => Err(LayoutError::UnknownNode(self.ca_dir.clone(), pod.node)),
            None => Ok(()),
        }
    }

    /// Returns the path and the content of each region's secrets.
    fn format_secrets(&self) -> Result<Vec<(PathBuf, String)>, LayoutError> {
        let (pods, mut files) = (self.pods()?, Vec::new());
        for region in self.installation.iter().flat_map(|known| &known.regions) {
            let token = bundle::read(&self.root.join(TOKEN_FILE))?;
            let ca = bundle::read(&self.ca_file())?;
            let mut text = format!("{SECRETS_HEADER}adminToken:\n  value: {:?}\n", token.trim());

            text += "certificateFiles:\n";
            text += &format_file(2, "ca.pem", &ca);
            if let Some(list) = bundle::read_optional(&self.ca_dir.join(CRL_FILE))? {
                text += &format_file(2, CRL_FILE, &list);
            }
            for pod in pods.iter().filter(|pod| pod.region == region.name) {
                let own = CertificateFiles::for_node(&self.ca_dir, pod.node);
                let name = format!("node-{}", pod.index);
                text += &format_file(2, &format!("{name}.pem"), &bundle::read(&own.certificate)?);
                text += &format_file(2, &format!("{name}.key"), &bundle::read(&own.key)?);
            }

            let server = CertificateFiles::for_region(&self.ca_dir, &region.name);
            text += "tls:\n  files:\n";
            text += &format_file(4, "tls.crt", &bundle::read(&server.certificate)?);
            text += &format_file(4, "tls.key", &bundle::read(&server.key)?);
            text += &format_file(4, "ca.crt", &ca);
            files.push((region_file(&self.root, &region.name, SECRETS_FILE), text));
        }
        Ok(files)
    }

    /// Returns the certificate of the client port and the admin port of a node's region; none on machines.
    pub(crate) fn read_server_certificate(&self, node: NodeId) -> Result<Option<CertificateSummary>, CertsError> {
        let Some(region) = self.region_of(node)? else {
            return Ok(None);
        };
        let files = CertificateFiles::for_region(&self.ca_dir, &region.name);
        // A renewal replaces a file that has been lost.
        let text = bundle::read_optional(&files.certificate)?.unwrap_or_default();
        Ok(bundle::parse(&text).into_iter().next())
    }

    /// Stages new certificates for the client ports and admin ports of these nodes' regions, with their present names.
    pub(crate) fn stage_server_renewals(
        &self,
        nodes: impl Iterator<Item = NodeId>,
        request: &RenewalRequest,
    ) -> Result<Vec<StagedFile>, CertsError> {
        let (mut done, mut staged) = (BTreeSet::new(), Vec::new());
        for node in nodes {
            if let Some((installation, region)) = self.installation.as_ref().zip(self.region_of(node)?)
                && done.insert(&region.name)
            {
                let mut hosts = BTreeSet::from_iter(installation.server_hosts(region));
                hosts.extend(
                    self.read_server_certificate(node)?
                        .into_iter()
                        .flat_map(|old| old.hosts),
                );
                hosts.extend(request.hosts.iter().cloned());
                let name = installation.service_host();
                let issued = self.ca.issue_server(&name, &Vec::from_iter(hosts), request.days)?;
                staged.extend(issued.stage(&CertificateFiles::for_region(&self.ca_dir, &region.name))?);
            }
        }
        Ok(staged)
    }

    fn region_of(&self, node: NodeId) -> Result<Option<&Region>, CertsError> {
        let Some(installation) = self.installation.as_ref().filter(|_| self.issued.contains(&node)) else {
            return Ok(None);
        };
        let path = CertificateFiles::for_node(&self.ca_dir, node).certificate;
        let (identity, _) = read_certificate(&path, self.ca.cluster(), node)?;
        Ok(installation
            .regions
            .iter()
            .find(|region| region.name == identity.region))
    }

    pub(super) fn read_values(&self, region: &Region) -> Result<(PathBuf, String), CertsError> {
        let path = region_file(&self.root, &region.name, VALUES_FILE);
        bundle::read(&path).map(|text| (path, text))
    }
}

pub(super) fn parse_added_nodes<'a>(path: &Path, text: &'a str) -> Result<AddedNodes<'a>, CertsError> {
    AddedNodes::parse(text).ok_or_else(|| CertsError::Content {
        path: path.to_owned(),
        reason: "it must have an unindented line `region: NAME`, and at most one like `addedNodes: [10, 11]`"
            .to_owned(),
    })
}

/// Returns an entry of a YAML mapping whose value is the content of a file.
fn format_file(indent: usize, name: &str, content: &str) -> String {
    let lines = content.trim().lines();
    let lines = lines.map(|line| format!("{:indent$}  {line}\n", ""));
    format!("{:indent$}{name}: |\n{}", "", String::from_iter(lines))
}
