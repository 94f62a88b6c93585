//! Renews the certificates in a cluster's directory.

use std::collections::BTreeSet;
use std::path::PathBuf;

use quorum::NodeId;

use crate::certs::{CertificateFiles, CertsError};
use crate::directory::read_certificate;
use crate::files::CA_DAYS;
use crate::inspect::CertificateSummary;
use crate::membership::Membership;
use crate::staged_file::StagedFile;
use crate::{CERTIFICATES_DIR, ClusterDirectory, LayoutError, bundle, ignore_secrets};

/// How many of the last added nodes are looked for.
const MAX_MISSING_NODES: usize = 64;

/// What to renew.
#[derive(Clone, Debug)]
pub struct RenewalRequest {
    /// The nodes; if this is empty, all that are not known to be removed.
    pub nodes: BTreeSet<NodeId>,
    /// Host names and IP addresses in addition to the present ones.
    pub hosts: Vec<String>,
    /// The lifetime of the nodes' certificates.
    pub days: u32,
    /// Whether to extend the CA's certificate too.
    pub extends_ca: bool,
}

/// A certificate and key that were replaced.
#[derive(Clone, Debug)]
pub struct RenewedCertificate {
    /// The node.
    pub node: NodeId,
    /// The files.
    pub files: CertificateFiles,
    /// The host names and IP addresses in the certificate.
    pub hosts: Vec<String>,
}

impl ClusterDirectory {
    /// Gives nodes new keys, and certificates with their present names. No file is replaced until all new ones are
    /// written. Repeating an interrupted renewal completes it. In Kubernetes, the certificate of each affected region's
    /// ports is renewed too, and [`ClusterDirectory::update_secrets`] must follow.
    pub fn renew(&mut self, request: &RenewalRequest) -> Result<Vec<RenewedCertificate>, LayoutError> {
        let known = self.nodes_with_certificates();
        let nodes = if request.nodes.is_empty() {
            &known - &self.find_removed_nodes()
        } else {
            request.nodes.clone()
        };
        // The CA of a tenant has only clients.
        if (known.is_empty() || nodes.is_empty()) && !(known.is_empty() && request.extends_ca) {
            return Err(LayoutError::NoNodes(self.root.clone()));
        }
        if let Some(node) = request.nodes.difference(&known).next() {
            return Err(LayoutError::UnknownNode(self.root.clone(), *node));
        }
        self.check_secret_sources()?;
        ignore_secrets(&self.ca_dir)?;
        let (mut staged, mut renewed) = (Vec::new(), Vec::new());
        if request.extends_ca {
            let bundle = self.ca.extend(CA_DAYS.max(request.days + 1))?;
            staged.push(StagedFile::replacing(
                &CertificateFiles::for_ca(&self.ca_dir).certificate,
                bundle,
                0o644,
            )?);
        }
        for node in nodes {
            let mut files = Vec::new();
            match self.stage_renewal(node, request, &mut files) {
                Ok(certificates) => renewed.extend(certificates),
                // The node has been removed, or has never joined.
                Err(_) if request.nodes.is_empty() && !self.is_active(node) => continue,
                Err(error) => return Err(error),
            }
            staged.append(&mut files);
        }
        staged.extend(self.stage_server_renewals(renewed.iter().map(|one| one.node), request)?);
        StagedFile::commit(&staged)?;
        Ok(renewed)
    }

    /// Returns the nodes that may be members, and whose directories were moved away or deleted.
    pub fn find_missing_nodes(&self) -> Result<BTreeSet<NodeId>, LayoutError> {
        let mut nodes = self.initial_nodes();
        if let Some((initial, added)) = nodes.last().copied().zip(self.last_added_node()?) {
            // Numbers that were assigned by hand may leave a large gap.
            nodes.extend((initial.0..=added.0).rev().take(MAX_MISSING_NODES).map(NodeId));
        }
        nodes.extend(self.membership.iter().flat_map(Membership::nodes));
        nodes.retain(|node| self.may_be_member(*node));
        Ok(&nodes - &self.nodes_with_certificates())
    }

    /// Returns the nodes that have certificates here, although they were removed from the cluster.
    #[must_use]
    pub fn find_removed_nodes(&self) -> BTreeSet<NodeId> {
        let nodes = self.nodes_with_certificates().into_iter();
        let is_stale = |node: &NodeId| self.has_stale_dir(*node) && !self.issued.contains(node);
        let pods = self.installation.as_ref().and_then(|_| self.pods().ok());
        let lacks_pod = |node: &NodeId| {
            pods.as_ref()
                .is_some_and(|pods| pods.iter().all(|pod| pod.node != *node))
        };
        let removed = nodes.filter(|node| self.is_removed(*node) || is_stale(node) || lacks_pod(node));
        removed.collect()
    }

    /// Returns the nodes that have certificates here, and may be members.
    #[must_use]
    pub fn find_members(&self) -> BTreeSet<NodeId> {
        let nodes = &self.nodes_with_certificates() - &self.find_removed_nodes();
        nodes.into_iter().filter(|node| self.may_be_member(*node)).collect()
    }

    pub(crate) fn nodes_with_certificates(&self) -> BTreeSet<NodeId> {
        self.node_dirs.keys().chain(&self.issued).copied().collect()
    }

    /// Returns the certificates that a node may be using: the one in its directory, the one beside the CA, and in
    /// Kubernetes that of its region's ports.
    pub fn read_node_certificates(&self, node: NodeId) -> Result<Vec<CertificateSummary>, CertsError> {
        let read = |files: CertificateFiles| Ok(read_certificate(&files.certificate, self.ca.cluster(), node)?.1);
        let own = self.certificate_files(node).into_iter().map(read);
        own.chain(self.read_server_certificate(node).transpose()).collect()
    }

    /// Returns the CAs that a node trusts once it has the files of this directory.
    pub fn read_node_cas(&self, node: NodeId) -> Result<Vec<CertificateSummary>, CertsError> {
        let Some(dir) = self.own_dir(node) else {
            return Ok(self.trusted_cas());
        };
        let path = CertificateFiles::for_ca(&dir.join(CERTIFICATES_DIR)).certificate;
        Ok(bundle::parse(&bundle::read_certificates(&path)?))
    }

    /// A removed node's directory must not get the key of the member that has its number now.
    fn own_dir(&self, node: NodeId) -> Option<&PathBuf> {
        let is_superseded = self.has_stale_dir(node) && self.issued.contains(&node);
        self.node_dirs.get(&node).filter(|_| !is_superseded)
    }

    fn certificate_files(&self, node: NodeId) -> Vec<CertificateFiles> {
        let own = self.own_dir(node).map(|dir| CertificateFiles::in_node_dir(dir));
        let beside_ca = self
            .issued
            .get(&node)
            .map(|node| CertificateFiles::for_node(&self.ca_dir, *node));
        own.into_iter().chain(beside_ca).collect()
    }

    fn stage_renewal(
        &self,
        node: NodeId,
        request: &RenewalRequest,
        staged: &mut Vec<StagedFile>,
    ) -> Result<Vec<RenewedCertificate>, LayoutError> {
        if let Some(dir) = self.own_dir(node) {
            let (path, bundle) = self.updated_trust(dir)?;
            staged.push(StagedFile::replacing(&path, &bundle, 0o644)?);
        }
        let places = self.certificate_files(node);
        let read = places
            .iter()
            .map(|files| read_certificate(&files.certificate, self.ca.cluster(), node));
        let (identities, previous): (Vec<_>, Vec<_>) = read.collect::<Result<Vec<_>, _>>()?.into_iter().unzip();
        // The node may be using either certificate.
        let hosts = previous.iter().flat_map(|old| &old.hosts).chain(&request.hosts);
        let hosts = Vec::from_iter(BTreeSet::from_iter(hosts.cloned()));
        let issued = self.ca.reissue(&identities[0], &hosts, request.days, &previous)?;
        let mut renewed = Vec::new();
        for files in places {
            staged.extend(issued.stage(&files)?);
            renewed.push(RenewedCertificate {
                node,
                files,
                hosts: hosts.clone(),
            });
        }
        Ok(renewed)
    }
}
