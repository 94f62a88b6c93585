//! Writes the certificates, tokens and settings of a new cluster.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use storage::{DirectoryStatus, Store};
use transport::identity::IdentityError;

use super::{ClusterLayout, NodeLayout};
use crate::certs::{CertificateAuthority, CertificateFiles, CertsError};

/// The subdirectory with the CA and its key, beside the directories of the nodes.
pub const CA_DIR: &str = "ca";
/// The name of the settings file in a node's directory.
pub const SETTINGS_FILE: &str = "synod.toml";
/// The name of the admin token file.
pub const TOKEN_FILE: &str = "admin.token";

/// The lifetimes of the CA and of a node's certificate, as with `synod certs`.
const CA_DAYS: u32 = 3650;
const NODE_DAYS: u32 = 730;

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
    #[error("{} is not empty, and nothing is overwritten: choose another directory", .0.display())]
    NotEmpty(PathBuf),
    /// A certificate cannot be issued or written.
    #[error(transparent)]
    Certificates(#[from] CertsError),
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
    /// Writes a directory for each node, named after it, into `root`, which must be new or empty. The CA with its key
    /// and a copy of the admin token are beside those directories.
    pub fn write_directories(&self, root: &Path) -> Result<(), LayoutError> {
        self.validate()?;
        let status = Store::try_directory_status(root).map_err(std::io::Error::other);
        if status.map_err(creating(root))? != DirectoryStatus::Nothing {
            return Err(LayoutError::NotEmpty(root.to_owned()));
        }
        let (ca, token) = (self.create_ca()?, generate_token().map_err(LayoutError::Random)?);
        fs::create_dir_all(root).map_err(creating(root))?;
        // Of two concurrent processes, only one can create this directory.
        let ca_dir = root.join(CA_DIR);
        DirBuilder::new()
            .mode(0o700)
            .create(&ca_dir)
            .map_err(creating(&ca_dir))?;
        ca.write(&ca_dir, false)?;
        write_new(&root.join(TOKEN_FILE), &token, 0o600)?;
        for node in &self.nodes {
            let dir = root.join(&node.member.name);
            DirBuilder::new().mode(0o755).create(&dir).map_err(creating(&dir))?;
            self.write_certificates(node, &ca, &dir)?;
            if let Some(file) = &node.token_file {
                write_new(&dir.join(file), &token, 0o600)?;
            }
            self.write_settings(node, &dir.join(SETTINGS_FILE))?;
        }
        Ok(())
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
        let hosts = BTreeSet::from([node.host.as_str(), "localhost", "127.0.0.1", "::1"].map(str::to_owned));
        let issued = ca.issue(&self.identity(node)?, &Vec::from_iter(hosts), NODE_DAYS)?;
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

fn generate_token() -> io::Result<String> {
    let mut random = [0_u8; 32];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    Ok(random.map(|byte| format!("{byte:02x}")).concat() + "\n")
}

fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), LayoutError> {
    let file = File::options().write(true).create_new(true).mode(mode).open(path);
    let mut file = file.map_err(creating(path))?;
    file.write_all(text.as_bytes())
        .and_then(|()| file.sync_all())
        .map_err(creating(path))
}

fn creating(path: &Path) -> impl FnOnce(io::Error) -> LayoutError {
    move |cause| LayoutError::Create {
        path: path.to_owned(),
        cause,
    }
}
