//! Writes the certificates, tokens and settings of a new cluster.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use quorum::NodeId;
use settings::token::{self, TokenError};
use storage::{DirectoryStatus, Store};
use transport::identity::IdentityError;

use super::{CERTIFICATES_DIR, ClusterDirectory, ClusterLayout, KEYSPACE_CA_DIR, KEYSPACE_CA_SETTING, NodeLayout};
use crate::certs::{CertificateAuthority, CertificateFiles, CertsError};
use crate::client_certificates::{CRL_FILE, ROOT_CLIENT, RevokedSerials};
use crate::gitignore::ignore_cluster_secrets;

/// The subdirectory with the CA and its key, beside the directories of the nodes.
pub const CA_DIR: &str = "ca";
/// The name of the settings file in a node's directory.
pub const SETTINGS_FILE: &str = "synod.toml";
/// The name of the file with the admin token, and of a node's file with its hash.
pub const TOKEN_FILE: &str = "admin.token";

/// The default lifetime of a CA.
pub(crate) const CA_DAYS: u32 = 3650;
/// The default lifetime of a node's certificate.
pub const NODE_DAYS: u32 = 730;

/// A layout is invalid, or its files cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    /// The name of the cluster or of a region is invalid.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The members or the quorum system are invalid.
    #[error("quorum system {system:?} cannot be used with these nodes: {reason}")]
    Configuration {
        /// The quorum system.
        system: String,
        /// What is wrong.
        reason: String,
    },
    /// The directory for the cluster has files.
    #[error("{} is not empty, and nothing is overwritten: choose another directory, or extend its cluster with --add-node", .0.display())]
    NotEmpty(PathBuf),
    /// The directory has no CA.
    #[error("there is no CA in {}: give the directory that `synod init` wrote, with its subdirectory ca/", .0.display())]
    NoCluster(PathBuf),
    /// The directory has no node that may be a member.
    #[error("there is no node in {} that is a member: copy the members' directories back from their machines, without data/", .0.display())]
    NoNodes(PathBuf),
    /// The directory lacks this node.
    #[error("there is no node {node} in {dir}", dir = .0.display(), node = .1)]
    UnknownNode(PathBuf, NodeId),
    /// The installation lacks this region.
    #[error("the cluster has no region {0}, only {1}. To add one, use --add-region")]
    UnknownRegion(String, String),
    /// The region cannot be added, for this reason.
    #[error("cannot add the region {0}: {1}")]
    AddRegion(String, &'static str),
    /// The cluster would have more members than a configuration can hold.
    #[error("a cluster has at most {max} nodes, not {0}", max = quorum::NodeSet::CAPACITY)]
    TooManyNodes(usize),
    /// The directory has no certificate of this client.
    #[error("{dir} has no certificate of the client {name:?}: check the name, or give the file with --cert", dir = .0.display(), name = .1)]
    UnknownClient(PathBuf, String),
    /// A certificate that is to be revoked is not a client's of this CA.
    #[error("{name:?} is not a client certificate of the CA in {dir}", name = .0, dir = .1.display())]
    ForeignCertificate(String, PathBuf),
    /// Peers ignore revocation lists.
    #[error("this is a certificate of node {0}: revoke it with `synod member revoke {0}`")]
    NodeCertificate(NodeId),
    /// A node does not trust the CA that would issue the certificate.
    #[error(
        "{} lacks the CA in ca/, so nodes would reject its certificates: put the cluster's CA back, or add the new \
         one to that file. `synod certs rotate-ca` replaces a CA (docs/operating/certificates.md)",
        .0.display()
    )]
    UntrustedCa(PathBuf),
    /// The nodes admit no new node.
    #[error("self_join.role is not enabled in {}, so a node cannot join by itself: use `synod member add`", .0.display())]
    NoSelfJoin(PathBuf),
    /// A running member has a protection that the directory's settings lack.
    #[error(
        "{member} runs with {setting}, but {} lacks it, so the new node would be less protected: add the setting \
         there, and put its file into that node's certificates/",
        file.display()
    )]
    MissingProtection {
        /// The member's name.
        member: String,
        /// The setting.
        setting: String,
        /// The settings file that the new node would get.
        file: PathBuf,
    },
    /// The hosts of an existing and a new node are of different kinds.
    #[error(
        "nodes at {0} and {1} cannot reach each other: use the same IP version, and loopback addresses for all nodes or for none"
    )]
    Unreachable(String, String),
    /// The command was probably repeated.
    #[error("{dir} was already added for {host}: start that node, or give --base-port to add another on that machine", dir = .0.display(), host = .1)]
    AlreadyAdded(PathBuf, String),
    /// The new node's ports are taken or out of range.
    #[error("another node on that machine uses these ports: choose another --base-port")]
    NoFreePorts,
    /// The new node's listen address cannot be derived from a DNS name.
    #[error("the first node listens only on {0}, so give the new node's IP address instead of its name")]
    NeedsAddress(SocketAddr),
    /// A certificate cannot be issued or written.
    #[error(transparent)]
    Certificates(#[from] CertsError),
    /// A token file is unusable.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The file starts with a hash or a named token.
    #[error(
        "{} has a hash or a named token: give the file with the admin token itself, such as the admin.token at the top \
         of the directory of `synod init`",
        .0.display()
    )]
    NoAdminToken(PathBuf),
    /// The system provides no random numbers.
    #[error("cannot read /dev/urandom for the admin token: {0}")]
    Random(io::Error),
    /// A file or directory cannot be created.
    #[error("cannot create {}: {cause}", path.display())]
    Create {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
}

impl ClusterLayout {
    /// Writes a directory for each node, named after it, into `root`, which must be new or empty. The CA with its key,
    /// the admin token and the scrape configuration are beside those directories. If clients need
    /// certificates, the first one and an empty revocation list are beside the CA.
    pub fn write_directories(&self, root: &Path) -> Result<(), LayoutError> {
        self.validate()?;
        let ca = self.create_ca()?;
        let token_hash = token::format_hash(token::hash(create_root(root, &ca)?.trim())) + "\n";
        let list = ca.sign_revocations(&RevokedSerials::new())?;
        if self.nodes.iter().any(NodeLayout::requires_client_certificates) {
            let ca_dir = root.join(CA_DIR);
            write_new(&ca_dir.join(CRL_FILE), &list, 0o644)?;
            let issued = ca.issue_client(ROOT_CLIENT, NODE_DAYS)?;
            issued.write_client(&ca_dir, ROOT_CLIENT, false)?;
        }
        for node in &self.nodes {
            let dir = root.join(&node.member.name);
            DirBuilder::new().mode(0o755).create(&dir).map_err(creating(&dir))?;
            self.write_certificates(node, &ca, &dir)?;
            if let Some(file) = &node.token_file {
                write_new(&dir.join(file), &token_hash, 0o600)?;
            }
            if node.requires_client_certificates() {
                write_new(&dir.join(CERTIFICATES_DIR).join(CRL_FILE), &list, 0o644)?;
            }
            if node.has_setting(KEYSPACE_CA_SETTING) {
                let cas = dir.join(KEYSPACE_CA_DIR);
                DirBuilder::new().mode(0o755).create(&cas).map_err(creating(&cas))?;
                // Some tools that copy the directory leave out empty ones. The node ignores hidden files.
                write_new(
                    &cas.join(".keep"),
                    "NAME.pem is the client CA of the keyspace NAME.\n",
                    0o644,
                )?;
            }
            self.write_settings(node, &dir.join(SETTINGS_FILE))?;
        }
        ClusterDirectory::open(root)?.update_scrape_config().map(drop)
    }

    /// Creates a CA for this cluster, in memory.
    pub fn create_ca(&self) -> Result<CertificateAuthority, LayoutError> {
        Ok(CertificateAuthority::create(&self.name, CA_DAYS)?)
    }

    /// Issues a node's certificate, and writes it with its key and the CA's certificate, replacing earlier ones.
    /// Relative paths start from `dir`.
    pub fn write_certificates(
        &self,
        node: &NodeLayout,
        ca: &CertificateAuthority,
        dir: &Path,
    ) -> Result<(), LayoutError> {
        let files = CertificateFiles {
            certificate: dir.join(&node.certificates.certificate),
            key: dir.join(&node.certificates.key),
        };
        let issued = ca.issue(&self.identity(node)?, &node.certificate_hosts(), NODE_DAYS)?;
        let parent = files.key.parent().unwrap_or(dir);
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(parent)
            .map_err(creating(parent))?;
        issued.write_to(&files, true)?;
        Ok(ca.write_certificate(&dir.join(&node.certificates.ca))?)
    }

    /// Writes a node's settings to a new file.
    pub fn write_settings(&self, node: &NodeLayout, path: &Path) -> Result<(), LayoutError> {
        write_new(path, &self.format_settings(node), 0o644)
    }
}

/// Creates the directory of a new cluster with its CA, and returns the admin token that it has written there.
pub(crate) fn create_root(root: &Path, ca: &CertificateAuthority) -> Result<String, LayoutError> {
    let status = Store::try_directory_status(root).map_err(std::io::Error::other);
    if status.map_err(creating(root))? != DirectoryStatus::Nothing {
        return Err(LayoutError::NotEmpty(root.to_owned()));
    }
    let token = generate_token().map_err(LayoutError::Random)?;
    fs::create_dir_all(root).map_err(creating(root))?;
    // Of two concurrent processes, only one can create this directory.
    let ca_dir = root.join(CA_DIR);
    DirBuilder::new()
        .mode(0o700)
        .create(&ca_dir)
        .map_err(creating(&ca_dir))?;
    ignore_cluster_secrets(root)?;
    ca.write(&ca_dir, false)?;
    write_new(&root.join(TOKEN_FILE), &token, 0o600)?;
    Ok(token)
}

/// Returns a random admin token, with a final newline.
pub fn generate_token() -> io::Result<String> {
    let mut random = [0_u8; 32];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    Ok(random.map(|byte| format!("{byte:02x}")).concat() + "\n")
}

pub(crate) fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), LayoutError> {
    let file = File::options().write(true).create_new(true).mode(mode).open(path);
    let mut file = file.map_err(creating(path))?;
    file.write_all(text.as_bytes())
        .and_then(|()| file.sync_all())
        .map_err(creating(path))
}

pub(crate) fn creating(path: &Path) -> impl FnOnce(io::Error) -> LayoutError {
    move |cause| LayoutError::Create {
        path: path.to_owned(),
        cause,
    }
}
