//! # `layout`: the members of a cluster, and the certificates, settings and admin token of each node
//!
//! `synod dev`, `init` and `demo` describe their clusters with these types. The crate starts no process and prints
//! nothing, so tests can use it too.
//!
//! * [`certs`]: the certificate authority
//! * `files`: writes certificates, tokens and directories
//! * `settings_file`: formats a node's settings
//! * [`kubernetes`]: the chart's values and secrets, in place of the nodes' directories
//! * `scrape_config`: generates the configuration for Prometheus
//! * [`inspect`]: reads a certificate
//! * `directory`, `existing_node`: read the directory of an existing cluster, and those of its nodes
//! * `membership`: which of those nodes are members
//! * `addition`, `template`, `port_choice`: add nodes, with their settings and ports
//! * `renewal`: renews certificates
//! * `rotation`: replaces the CA
//! * `token_replacement`: replaces the admin token
//! * `client_certificates`: reissues and revokes the certificates of clients
//! * `gitignore`: keeps secrets out of Git
//! * `bundle`: edits files with several certificates
//! * `staged_file`: replaces files atomically

mod addition;
mod bootstrap_record;
mod bundle;
pub mod certs;
mod client_certificates;
mod directory;
mod existing_node;
mod files;
mod gitignore;
pub mod inspect;
pub mod kubernetes;
mod membership;
mod port_choice;
mod renewal;
mod rotation;
mod scrape_config;
mod settings_file;
mod staged_file;
mod template;
mod token_replacement;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

pub use addition::{AddedNode, NewNode};
pub use bootstrap_record::BootstrapRecordFile;
pub use client_certificates::ROOT_CLIENT;
pub use directory::{ClusterDirectory, find_previous_certificates};
pub use existing_node::AdminAccess;
pub use files::{CA_DIR, LayoutError, NODE_DAYS, SETTINGS_FILE, TOKEN_FILE, generate_token};
pub use gitignore::ignore_secrets;
use quorum::{Configuration, Incarnation, Member, NodeId, Proposal, Role};
pub use renewal::{RenewalRequest, RenewedCertificate};
pub use rotation::{Rotation, RotationStep};
pub use scrape_config::{RULES_DIR, SCRAPE_CONFIG_FILE};
use settings::normalize::join_address;
use settings::{ListenAddresses, PeerCertificateFiles};
use settings_file::Setting;
pub use token_replacement::TokenReplacement;
use transport::Identity;

/// The distance between the ports of two nodes on one machine.
pub const PORTS_PER_NODE: u16 = 10;

/// The reluctance of the nodes outside the home region.
pub const REMOTE_RELUCTANCE: u32 = 6;

/// The directory with a node's secrets. The systemd unit expects this name, and those of the files in it.
const CERTIFICATES_DIR: &str = "certificates";

/// The directory with the CAs of tenants, and the setting that names it.
const KEYSPACE_CA_DIR: &str = "certificates/keyspaces";
const KEYSPACE_CA_SETTING: &str = "client_tls.keyspace_ca_dir";

/// The setting that makes the client port verify the certificates of clients.
const CLIENT_CA_SETTING: &str = "client_tls.trusted_ca_file";

/// The ports of a node.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Ports {
    /// The client port (TCP).
    pub clients: u16,
    /// The admin port (TCP).
    pub http: u16,
    /// The peer port (UDP).
    pub peers: u16,
}

impl Ports {
    /// The default ports.
    pub const DEFAULT: Ports = Ports {
        clients: 2379,
        http: 7480,
        peers: 7400,
    };

    /// Returns three consecutive ports, or `None` if one is out of range.
    #[must_use]
    pub fn starting_at(first: u16) -> Option<Ports> {
        Some(Ports {
            clients: first,
            http: first.checked_add(1)?,
            peers: first.checked_add(2)?,
        })
    }

    /// Returns the ports of the node at `position` on a machine whose first node has these, or `None` if one is out of
    /// range. All move by the same distance, which lets commands derive a member's admin port.
    #[must_use]
    pub fn for_position(self, position: usize) -> Option<Ports> {
        let distance = u16::try_from(position).ok()?.checked_mul(PORTS_PER_NODE)?;
        Some(Ports {
            clients: self.clients.checked_add(distance)?,
            http: self.http.checked_add(distance)?,
            peers: self.peers.checked_add(distance)?,
        })
    }

    /// Returns the addresses of these ports on `ip`.
    #[must_use]
    pub fn on(self, ip: IpAddr) -> ListenAddresses {
        ListenAddresses {
            clients: SocketAddr::new(ip, self.clients),
            http: SocketAddr::new(ip, self.http),
            peers: SocketAddr::new(ip, self.peers),
        }
    }
}

/// One node. Relative paths start from the directory of its settings file, so that this directory can be moved.
#[derive(Clone, Debug)]
pub struct NodeLayout {
    /// The node's entry in the initial configuration.
    pub member: Member,
    /// The DNS name or IP address at which peers and clients reach the node.
    pub host: String,
    /// Where the node listens.
    pub listen: ListenAddresses,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The node's certificate files.
    pub certificates: PeerCertificateFiles,
    /// The admin token file, if the node requires a token.
    pub token_file: Option<PathBuf>,
    /// The addresses at which this node connects to peers instead of their own, such as those of a relay.
    pub dial: BTreeMap<NodeId, SocketAddr>,
    /// The domain whose subdomains name keyspaces.
    domain: Option<String>,
    settings: Vec<Setting>,
}

impl NodeLayout {
    /// Describes a voter that is named after its number, and whose zone is its region.
    #[must_use]
    pub fn new(node: NodeId, region: &str, host: &str, listen: ListenAddresses) -> NodeLayout {
        let file = |name| PathBuf::from(CERTIFICATES_DIR).join(name);
        NodeLayout {
            member: Member {
                node,
                incarnation: Incarnation(1),
                name: format!("n{node}"),
                region: region.to_owned(),
                zone: region.to_owned(),
                address: join_address(host, listen.peers.port()),
                client_url: format!("http://{}", join_address(host, listen.clients.port())),
                role: Role::Voter,
            },
            host: host.to_owned(),
            listen,
            data_dir: "data".into(),
            certificates: PeerCertificateFiles {
                ca: file("ca.pem"),
                certificate: file("node.pem"),
                key: file("node.key"),
            },
            token_file: None,
            dial: BTreeMap::new(),
            domain: None,
            settings: Vec::new(),
        }
    }

    /// Adds a setting that has no field here, such as `timing.election_timeout`, with its comment in the file.
    pub fn set(&mut self, key: &'static str, value: impl Into<toml::Value>, comment: &'static str) {
        self.settings.retain(|setting| setting.key != key);
        self.settings.push(Setting::new(key, value, comment));
    }

    /// Makes every change of the cluster through this node require the admin token.
    pub fn require_token(&mut self) {
        self.token_file = Some(PathBuf::from(CERTIFICATES_DIR).join(TOKEN_FILE));
        self.close_client_port_operations();
    }

    /// Makes the node keep a day of history. Only for new clusters: an existing one would lose its older history.
    pub fn limit_history(&mut self) {
        self.set(
            "compaction.mode",
            "age",
            "Discards old revisions, so that history cannot fill the disk.",
        );
        self.set(
            "compaction.keep",
            "24h",
            "How far back watches and reads of earlier revisions can begin.",
        );
        self.set(
            "compaction.early",
            true,
            "Keeps less when a disk or a size limit is nearly full, so that writes continue.",
        );
    }

    /// Makes the client port reject changes of membership and leadership.
    pub fn close_client_port_operations(&mut self) {
        self.set(
            "admin.client_port_operations",
            false,
            "The client port rejects changes of membership and leadership, which would need no token there.",
        );
    }

    /// Serves clients over TLS with the node's certificate, and advertises an `https` URL.
    pub fn enable_client_tls(&mut self) {
        self.set_server_certificate("client_tls.cert_file", "client_tls.key_file");
        self.member.client_url = self.client_endpoint();
    }

    /// Admits only clients with a certificate of the cluster's CA that is not revoked. This needs client TLS.
    pub fn require_client_certificates(&mut self) {
        self.set(
            CLIENT_CA_SETTING,
            self.certificates.ca.display().to_string(),
            "Clients need a certificate of this CA, which `synod certs client` issues.",
        );
        self.set(
            "client_tls.client_crl_file",
            format!("{CERTIFICATES_DIR}/{}", client_certificates::CRL_FILE),
            "The clients that `synod certs revoke` has revoked. The node reloads the file when it changes.",
        );
    }

    /// Returns whether clients need a certificate of the cluster's CA.
    #[must_use]
    pub fn requires_client_certificates(&self) -> bool {
        self.has_setting(CLIENT_CA_SETTING)
    }

    /// Serves the admin port over TLS with the node's certificate.
    pub fn enable_admin_tls(&mut self) {
        self.set_server_certificate("http_tls.cert_file", "http_tls.key_file");
    }

    /// Serves each keyspace under its name in `domain`. If client TLS was enabled before, each can have its own CA.
    pub fn enable_domain(&mut self, domain: &str) {
        self.domain = Some(domain.to_owned());
        self.set(
            "listen.domain",
            domain,
            "Clients select the keyspace NAME with the host name NAME.DOMAIN.",
        );
        if self.has_setting("client_tls.cert_file") {
            self.set(
                KEYSPACE_CA_SETTING,
                KEYSPACE_CA_DIR,
                "NAME.pem in this directory is the client CA of the keyspace NAME (docs/operating/tenants.md).",
            );
        }
    }

    /// Returns the `host:port` of the client port, after `https://` if it has TLS.
    #[must_use]
    pub fn client_endpoint(&self) -> String {
        self.format_endpoint("client_tls.cert_file", self.listen.clients)
    }

    /// Returns the `host:port` of the admin port, after `https://` if it has TLS.
    #[must_use]
    pub fn admin_endpoint(&self) -> String {
        self.format_endpoint("http_tls.cert_file", self.listen.http)
    }

    fn set_server_certificate(&mut self, certificate_setting: &'static str, key_setting: &'static str) {
        let [certificate, key] =
            [&self.certificates.certificate, &self.certificates.key].map(|path| path.display().to_string());
        self.set(
            certificate_setting,
            certificate,
            "The port accepts only TLS, with this certificate. `synod certs renew` renews it.",
        );
        self.set(key_setting, key, "The private key of that certificate.");
    }

    fn has_setting(&self, key: &str) -> bool {
        self.settings.iter().any(|setting| setting.key == key)
    }

    fn format_endpoint(&self, tls_setting: &str, listen: SocketAddr) -> String {
        let scheme = if self.has_setting(tls_setting) { "https://" } else { "" };
        format!("{scheme}{}", join_address(&self.host, listen.port()))
    }

    fn certificate_hosts(&self) -> Vec<String> {
        let hosts = BTreeSet::from([self.host.as_str(), "localhost", "127.0.0.1", "::1"]);
        let wildcard = self.domain.iter().map(|domain| format!("*.{domain}"));
        hosts.into_iter().map(str::to_owned).chain(wildcard).collect()
    }
}

/// A cluster before its first start.
#[derive(Clone, Debug)]
pub struct ClusterLayout {
    /// The name, in settings and certificates.
    pub name: String,
    /// The initial quorum system, as in a settings file.
    pub system: String,
    /// The initial members.
    pub nodes: Vec<NodeLayout>,
}

impl ClusterLayout {
    /// Describes a cluster with majority quorums.
    #[must_use]
    pub fn new(name: &str, nodes: Vec<NodeLayout>) -> ClusterLayout {
        ClusterLayout {
            name: name.to_owned(),
            system: "majority".to_owned(),
            nodes,
        }
    }

    /// Validates the names, the members and the quorum system, and returns the initial configuration.
    pub fn validate(&self) -> Result<Configuration, LayoutError> {
        for node in &self.nodes {
            self.identity(node)?;
        }
        let invalid = |reason: String| LayoutError::Configuration {
            system: self.system.clone(),
            reason,
        };
        let text = format!(
            "system = {}\n{}",
            toml::Value::from(&*self.system),
            self.format_members()
        );
        let proposal: Proposal = toml::from_str(&text).map_err(|error| invalid(error.message().to_owned()))?;
        Configuration::new(proposal).map_err(|errors| invalid(errors.to_string()))
    }

    fn identity(&self, node: &NodeLayout) -> Result<Identity, LayoutError> {
        Ok(Identity::new(&self.name, node.member.node, &node.member.region)?)
    }
}
