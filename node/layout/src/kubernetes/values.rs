//! Writes the directory of a new cluster for the Helm chart.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use quorum::goal::Survive;

use super::{CRL_IN_POD, Installation, Network, Region, VALUES_FILE, region_file};
use crate::certs::{CertificateFiles, check_host};
use crate::client_certificates::{CRL_FILE, ROOT_CLIENT, RevokedSerials};
use crate::files::{create_root, creating, write_new};
use crate::{CA_DIR, ClusterDirectory, ClusterLayout, LayoutError, NODE_DAYS};

pub(super) const VALUES_HEADER: &str =
    "# All of the chart's values for one region, except the secrets. Make every change here, and keep the file in Git.";

/// The values that only the chart needs.
#[derive(Clone, Debug)]
pub struct ChartValues {
    /// The image, with a tag or a digest.
    pub image: String,
    /// The survival goal that the cluster sets after its bootstrap.
    pub survive: Option<Survive>,
    /// The CIDR ranges of all regions' nodes.
    pub peer_ranges: Vec<String>,
    /// The preset of the StorageClass.
    pub storage: Option<String>,
    /// Whether the ports listen on IPv6 too.
    pub ipv6: bool,
    /// Whether clients need a certificate of the cluster's CA.
    pub requires_client_certificates: bool,
}

impl Installation {
    /// Checks that the names of the pods are valid in certificates.
    pub fn validate(&self) -> Result<(), LayoutError> {
        let pods = self.initial_pods().into_iter().map(|pod| pod.host);
        let servers = self.regions.iter().flat_map(|region| self.server_hosts(region));
        Ok(pods.chain(servers).try_for_each(|host| check_host(&host))?)
    }

    /// Writes the CA, the certificates, the admin token and each region's values into `root`, which must be new or
    /// empty. `cluster` is the result of [`Installation::cluster`], with any quorum system.
    pub fn write(&self, cluster: &ClusterLayout, values: &ChartValues, root: &Path) -> Result<(), LayoutError> {
        cluster.validate()?;
        self.validate()?;
        let ca = cluster.create_ca()?;
        create_root(root, &ca)?;

        let ca_dir = root.join(CA_DIR);
        if values.requires_client_certificates {
            let list = ca.sign_revocations(&RevokedSerials::new())?;
            write_new(&ca_dir.join(CRL_FILE), &list, 0o644)?;
            let issued = ca.issue_client(ROOT_CLIENT, NODE_DAYS)?;
            issued.write_client(&ca_dir, ROOT_CLIENT, false)?;
        }
        for node in &cluster.nodes {
            let identity = cluster.identity(node)?;
            ca.issue(&identity, &[], NODE_DAYS)?.write(&ca_dir, &identity, false)?;
        }
        for region in &self.regions {
            let issued = ca.issue_server(&self.service_host(), &self.server_hosts(region), NODE_DAYS)?;
            issued.write_to(&CertificateFiles::for_region(&ca_dir, &region.name), false)?;
            let dir = root.join(&region.name);
            DirBuilder::new().mode(0o755).create(&dir).map_err(creating(&dir))?;
            let text = self.format_values(cluster, values, region);
            write_new(&region_file(root, &region.name, VALUES_FILE), &text, 0o644)?;
        }
        self.save(&ca_dir)?;

        let directory = ClusterDirectory::open(root)?;
        directory.update_secrets()?;
        directory.update_scrape_config().map(drop)
    }

    /// All strings are quoted, because YAML reads names such as `no` or `1` as other types.
    fn format_values(&self, cluster: &ClusterLayout, values: &ChartValues, own: &Region) -> String {
        let mut lines = vec![
            VALUES_HEADER.to_owned(),
            "# The version whose defaults apply. Leave it as it is when you upgrade.".to_owned(),
            "compatibilityVersion: \"0.8\"".to_owned(),
            format!("cluster: {:?}", cluster.name),
            format!("image: {:?}", values.image),
            format!("region: {:?}", own.name),
            "# The initial members, which never change. Earlier regions are preferred as leader.".to_owned(),
            "regions:".to_owned(),
        ];
        for region in &self.regions {
            let location = match self.network {
                Some(Network::McsGke) => format!(", location: {:?}", region.location()),
                _ => String::new(),
            };
            lines.push(format!(
                "  - {{name: {:?}, nodes: {}{location}}}",
                region.name, region.nodes
            ));
        }
        lines.extend(self.network.map(|network| format!("network: {network}")));
        lines.extend(self.domain.iter().map(|domain| format!("domain: {domain:?}")));
        if !values.peer_ranges.is_empty() {
            lines.push(format!("peerRanges: {:?}", values.peer_ranges));
        }
        if values.ipv6 {
            lines.push("ipv6: true".to_owned());
        }
        lines.push("# The initial quorum system. `synod quorum apply` changes that of a running cluster.".to_owned());
        lines.push(format!("quorumSystem: {:?}", cluster.system));
        lines.extend(values.survive.map(|survive| format!("survive: {survive}")));
        lines.extend(
            values
                .storage
                .iter()
                .map(|preset| format!("storage: {{preset: {preset}}}")),
        );
        lines.extend(
            [
                "# Pods read their zone from their Node, with a ClusterRole. Since Kubernetes 1.35, `pod` needs none.",
                "zones: node",
                "certificates: values",
                "# The pods get only the hash of the token.",
                "adminToken: {enabled: true, hashOnly: true}",
                "# `synod certs client` issues the certificates of clients.",
                &format!(
                    "tls: {{enabled: true, requireClientCertificates: {}}}",
                    values.requires_client_certificates
                ),
                "monitoring: {dashboards: true}",
                "settings:",
                "  # Only the admin port, with the admin token, changes the cluster.",
                "  admin: {client_port_operations: false}",
                "  # How far back watches and reads of earlier revisions can begin. Less is kept if space runs out.",
                "  compaction: {mode: age, keep: 24h, early: true}",
            ]
            .map(str::to_owned),
        );
        if values.requires_client_certificates {
            lines.extend([
                "  # The client certificates that `synod certs revoke` has revoked.".to_owned(),
                format!("  client_tls: {{client_crl_file: {CRL_IN_POD}}}"),
            ]);
        }
        lines.join("\n") + "\n"
    }
}
