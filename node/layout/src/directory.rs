//! Reads a directory that `synod init` or `synod certs` has written.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorum::NodeId;
use settings::normalize::host_and_port;
use toml::{Table, Value};
use transport::Identity;

use crate::certs::{CertificateAuthority, CertificateFiles, CertsError, file_error};
use crate::inspect::CertificateSummary;
use crate::kubernetes::Installation;
use crate::membership::Membership;
use crate::{CA_DIR, CERTIFICATES_DIR, LayoutError, SETTINGS_FILE, bundle};

/// The file beside the CA with the number of the last added node. A removed node's number may be revoked, so it must
/// not be reused when its directory is deleted.
pub(crate) const LAST_NODE_FILE: &str = "last-node";

/// The directory of an existing cluster. Other commands that change it wait until this is dropped.
pub struct ClusterDirectory {
    pub(crate) root: PathBuf,
    pub(crate) ca_dir: PathBuf,
    pub(crate) ca: CertificateAuthority,
    /// The subdirectories `nN`.
    pub(crate) node_dirs: BTreeMap<NodeId, PathBuf>,
    /// The nodes that have a `node-N.pem` beside the CA.
    pub(crate) issued: BTreeSet<NodeId>,
    /// `None` if no command has reached the cluster yet.
    pub(crate) membership: Option<Membership>,
    /// `None` for a cluster on machines.
    pub(crate) installation: Option<Installation>,
    _lock: File,
}

impl ClusterDirectory {
    /// Opens the directory of `synod init`, its subdirectory with the CA, or the directory of `synod certs ca`.
    pub fn open(dir: &Path) -> Result<ClusterDirectory, LayoutError> {
        let has_ca = |dir: &Path| {
            let files = CertificateFiles::for_ca(dir);
            // Any other error is reported when the files are read.
            [files.certificate, files.key]
                .iter()
                .any(|file| !matches!(file.try_exists(), Ok(false)))
        };
        let ca_dir = [dir.join(CA_DIR), dir.to_owned()].into_iter().find(|dir| has_ca(dir));
        let ca_dir = ca_dir.ok_or_else(|| LayoutError::NoCluster(dir.to_owned()))?;
        let lock = File::open(&ca_dir).map_err(file_error("read", &ca_dir))?;
        lock.lock().map_err(file_error("lock", &ca_dir))?;
        let root = find_root(&ca_dir).to_owned();
        let installation = Installation::load(&ca_dir)?;
        // The subdirectories of an installation are regions, whatever their names.
        let node_dirs = match installation {
            Some(_) => BTreeMap::new(),
            None => list_numbered(&root, "n", "")?,
        };
        Ok(ClusterDirectory {
            ca: CertificateAuthority::load_any(&ca_dir)?,
            node_dirs,
            installation,
            issued: list_numbered(&ca_dir, "node-", ".pem")?.into_keys().collect(),
            membership: Membership::load(&ca_dir)?,
            root,
            ca_dir,
            _lock: lock,
        })
    }

    /// Returns the path of the directory.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the cluster's CA.
    #[must_use]
    pub fn ca(&self) -> &CertificateAuthority {
        &self.ca
    }

    /// Returns the path of the CA's certificate, which clients need.
    #[must_use]
    pub fn ca_file(&self) -> PathBuf {
        CertificateFiles::for_ca(&self.ca_dir).certificate
    }

    /// Returns the certificates in that file.
    pub(crate) fn trusted_cas(&self) -> Vec<CertificateSummary> {
        bundle::parse(&self.ca.to_pem().0)
    }

    /// Returns the numbers of the initial members, according to the settings that can be read.
    pub(crate) fn initial_nodes(&self) -> BTreeSet<NodeId> {
        let all: Vec<Table> = self.node_dirs.values().flat_map(|dir| read_settings(dir)).collect();
        all.iter().flat_map(initial_addresses).map(|(node, _)| node).collect()
    }

    /// Returns the highest number that the directory or the cluster has used, as a number or in a name; 0 if none.
    pub(crate) fn highest_node(&self) -> Result<NodeId, CertsError> {
        let mut used = &self.nodes_with_certificates() | &self.initial_nodes();
        used.extend(self.last_added_node()?);
        if let Some(known) = &self.membership {
            let number = |name: &str| Some(NodeId(name.strip_prefix('n')?.parse::<u32>().ok()?.into()));
            used.extend(known.nodes());
            used.extend(known.members.iter().filter_map(|member| number(&member.name)));
        }
        Ok(used.last().copied().unwrap_or(NodeId(0)))
    }

    pub(crate) fn last_added_node(&self) -> Result<Option<NodeId>, CertsError> {
        let path = self.ca_dir.join(LAST_NODE_FILE);
        let text = match formats::text::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            other => other.map_err(file_error("read", &path))?,
        };
        let number = text.trim().parse::<u32>().map_err(|_| CertsError::Content {
            path,
            reason: "it must hold the highest node number that the cluster has used".to_owned(),
        })?;
        Ok(Some(NodeId(number.into())))
    }

    /// Returns the path of a node's trusted CAs, and their text with the current certificate of this CA, and without
    /// the CAs that a rotation has removed.
    pub(crate) fn updated_trust(&self, node_dir: &Path) -> Result<(PathBuf, String), LayoutError> {
        let path = CertificateFiles::for_ca(&node_dir.join(CERTIFICATES_DIR)).certificate;
        let trusted = bundle::without(&bundle::read_certificates(&path)?, &self.retired_cas()?);
        match self.ca.update_bundle(&trusted) {
            Some(updated) => Ok((path, updated)),
            None => Err(LayoutError::UntrustedCa(path)),
        }
    }
}

/// Returns the readable certificates of a node: the one beside the CA, and the one in the node's own directory.
#[must_use]
pub fn find_previous_certificates(ca_dir: &Path, identity: &Identity) -> Vec<CertificateSummary> {
    let node_dir = find_root(ca_dir).join(format!("n{}", identity.node));
    let places = [
        CertificateFiles::for_node(ca_dir, identity.node),
        CertificateFiles::in_node_dir(&node_dir),
    ];
    let found = places
        .iter()
        .flat_map(|files| read_certificate(&files.certificate, &identity.cluster, identity.node));
    found.map(|(_, summary)| summary).collect()
}

/// Reads a certificate that must belong to this node.
pub(crate) fn read_certificate(
    path: &Path,
    cluster: &str,
    node: NodeId,
) -> Result<(Identity, CertificateSummary), CertsError> {
    let content = fs::read(path).map_err(file_error("read", path))?;
    let leaf = CertificateSummary::from_pem(&content).into_iter().next();
    leaf.and_then(|leaf| Some((leaf.identity.clone()?, leaf)))
        .filter(|(identity, _)| identity.cluster == cluster && identity.node == node)
        .ok_or_else(|| CertsError::Content {
            path: path.to_owned(),
            reason: format!(
                "it is not a certificate of node {node} of cluster {cluster}; `synod certs node` issues one"
            ),
        })
}

pub(crate) fn read_settings(node_dir: &Path) -> Result<Table, CertsError> {
    let path = node_dir.join(SETTINGS_FILE);
    let text = formats::text::read(&path).map_err(file_error("read", &path))?;
    settings::toml_error::from_str(&text).map_err(|error| CertsError::Content {
        path,
        reason: error.to_string(),
    })
}

/// Returns the peer addresses in the `[[member]]` tables.
pub(crate) fn initial_addresses(settings: &Table) -> BTreeMap<NodeId, String> {
    let entry = |member: &Value| {
        let node = NodeId(member.get("node")?.as_integer()?.unsigned_abs());
        Some((node, host_and_port(member.get("address")?.as_str()?).to_owned()))
    };
    let members = settings.get("member").and_then(Value::as_array);
    members.into_iter().flatten().filter_map(entry).collect()
}

/// Returns the value of the setting `table.key`, if it is a string.
pub(crate) fn text<'a>(settings: &'a Table, table: &str, key: &str) -> Option<&'a str> {
    settings.get(table)?.get(key)?.as_str()
}

/// Returns the directory in which `synod init` would have put the nodes of this CA.
pub(crate) fn find_root(ca_dir: &Path) -> &Path {
    match ca_dir.parent().filter(|_| ca_dir.ends_with(CA_DIR)) {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => ca_dir,
    }
}

/// Returns the entries whose name is a number between `prefix` and `suffix`.
pub(crate) fn list_numbered(dir: &Path, prefix: &str, suffix: &str) -> Result<BTreeMap<NodeId, PathBuf>, CertsError> {
    let parse = |name: &str| name.strip_prefix(prefix)?.strip_suffix(suffix)?.parse::<u64>().ok();
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).map_err(file_error("read", dir))? {
        let entry = entry.map_err(file_error("read", dir))?;
        if let Some(number) = entry.file_name().to_str().and_then(parse) {
            found.insert(NodeId(number), entry.path());
        }
    }
    Ok(found)
}
