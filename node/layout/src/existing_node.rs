//! Reads the directory of a node.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use quorum::NodeId;
use settings::ListenAddresses;
use settings::normalize::{join_address, split_address};
use toml::Table;

use crate::certs::{CertificateFiles, CertsError};
use crate::directory::{read_certificate, read_settings, text};
use crate::{CERTIFICATES_DIR, ClusterDirectory, LayoutError, SETTINGS_FILE};

/// A node that has a directory.
pub(crate) struct ExistingNode {
    pub(crate) node: NodeId,
    pub(crate) dir: PathBuf,
    pub(crate) region: String,
    /// The DNS names and IP addresses in its certificate.
    pub(crate) hosts: BTreeSet<String>,
    pub(crate) settings: Table,
    pub(crate) listen: ListenAddresses,
}

/// How to reach the admin ports of a directory's nodes.
#[derive(Clone, Debug, Default)]
pub struct AdminAccess {
    /// The URLs of the nodes that are not known to be removed.
    pub endpoints: Vec<String>,
    /// The CAs that the nodes trust, if an admin port has TLS.
    pub ca_file: Option<PathBuf>,
}

impl ExistingNode {
    pub(crate) fn read(dir: &Path, cluster: &str, node: NodeId) -> Result<ExistingNode, CertsError> {
        let (identity, certificate) = read_certificate(&CertificateFiles::in_node_dir(dir).certificate, cluster, node)?;
        let settings = read_settings(dir)?;
        let address = |key: &str| {
            let address = text(&settings, "listen", key).and_then(|text| text.parse::<SocketAddr>().ok());
            address.ok_or_else(|| CertsError::Content {
                path: dir.join(SETTINGS_FILE),
                reason: format!("listen.{key} must be set to an IP address and a port"),
            })
        };
        let listen = ListenAddresses {
            peers: address("peers")?,
            clients: address("clients")?,
            http: address("http")?,
        };
        Ok(ExistingNode {
            node,
            dir: dir.to_owned(),
            region: identity.region,
            hosts: certificate.hosts,
            settings,
            listen,
        })
    }

    pub(crate) fn text(&self, table: &str, key: &str) -> Option<&str> {
        text(&self.settings, table, key)
    }
}

impl ClusterDirectory {
    /// Reads the directories of the members, in the order of their numbers. There is at least one.
    pub(crate) fn read_members(&self) -> Result<Vec<ExistingNode>, LayoutError> {
        let dirs = self.current_dirs().filter(|(node, _)| self.may_be_member(**node));
        let members = dirs.map(|(node, dir)| ExistingNode::read(dir, self.ca.cluster(), *node));
        let members = members.collect::<Result<Vec<_>, _>>()?;
        if members.is_empty() {
            return Err(LayoutError::NoNodes(self.root.clone()));
        }
        Ok(members)
    }

    /// Returns the admin ports of the nodes whose directories can be read.
    #[must_use]
    pub fn admin_access(&self) -> AdminAccess {
        let (addresses, mut access) = (self.peer_addresses(), AdminAccess::default());
        access.ca_file = self.installation.as_ref().map(|_| self.ca_file());
        for (node, dir) in self.current_dirs().filter(|(node, _)| !self.is_removed(**node)) {
            if let Ok(existing) = ExistingNode::read(dir, self.ca.cluster(), *node)
                && let Some((host, _)) = addresses.get(node).and_then(|address| split_address(address))
            {
                let mut scheme = "http";
                if existing.text("http_tls", "cert_file").is_some() {
                    scheme = "https";
                    access.ca_file = Some(CertificateFiles::for_ca(&dir.join(CERTIFICATES_DIR)).certificate);
                }
                let address = join_address(host, existing.listen.http.port());
                access.endpoints.push(format!("{scheme}://{address}"));
            }
        }
        access
    }
}
