//! A cluster's certificate authority (CA), and the certificates that it issues.

use std::{
    fs, io,
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use base::clock::unix_time;
use base::failure::with_causes;
use base::shell::quote_path;
use formats::pem;
use quorum::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use rustls_pki_types::{CertificateDer, DnsName};
use transport::{Identity, identity};

use crate::inspect::CertificateSummary;
use crate::staged_file::StagedFile;
use crate::{CERTIFICATES_DIR, bundle};

/// New certificates are backdated by this much, so that machines with slow clocks accept them.
pub(crate) const CLOCK_SKEW_ALLOWANCE: Duration = Duration::from_secs(3600);
pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);

/// The common name of a CA, before the name of its cluster.
pub(crate) const CA_NAME_PREFIX: &str = "synod cluster ";

/// An error while creating certificates. No file has been written, unless the message says so.
#[derive(Debug, thiserror::Error)]
pub enum CertsError {
    /// The cluster, region or host is not valid in a certificate.
    #[error("{0}")]
    InvalidName(String),
    /// A file exists already.
    #[error("{} already exists; --force replaces it", .0.display())]
    Exists(PathBuf),
    /// The directory contains no CA.
    #[error("there is no {}; create the CA first: synod certs ca --dir {} --cluster {cluster}", path.display(), quote_path(dir))]
    MissingCa {
        /// The missing file.
        path: PathBuf,
        /// The directory that was searched.
        dir: PathBuf,
        /// The requested cluster.
        cluster: String,
    },
    /// One of the CA's two files is missing.
    #[error("there is no {}: put the one that belongs to {} beside it", missing.display(), present.display())]
    Incomplete {
        /// The missing file.
        missing: PathBuf,
        /// The file that exists.
        present: PathBuf,
    },
    /// The CA in the directory belongs to another cluster.
    #[error("{} is the CA of {found:?}, not of cluster {cluster}", path.display())]
    OtherCluster {
        /// The path of the CA certificate.
        path: PathBuf,
        /// The common name of the CA.
        found: String,
        /// The requested cluster.
        cluster: String,
    },
    /// Nodes and clients would reject the new certificate.
    #[error("the CA's certificate has expired: renew it with `synod certs renew --dir DIR --ca`")]
    CaExpired,
    /// A file cannot be read or written.
    #[error("cannot {action} {}: {cause}", path.display())]
    File {
        /// A verb, such as "read".
        action: &'static str,
        /// The path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        cause: io::Error,
    },
    /// A file has invalid content.
    #[error("cannot use {}: {reason}", path.display())]
    Content {
        /// The path of the file.
        path: PathBuf,
        /// What is wrong with the content.
        reason: String,
    },
    /// Generating or signing the certificate failed.
    #[error("cannot create the certificate")]
    Generate(#[from] rcgen::Error),
}

/// The paths of a certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, in PEM format.
    pub certificate: PathBuf,
    /// The private key, in PEM format and readable only by its owner.
    pub key: PathBuf,
}

impl CertificateFiles {
    /// Returns the paths of the CA's files in `dir`.
    pub fn for_ca(dir: &Path) -> Self {
        Self {
            certificate: dir.join("ca.pem"),
            key: dir.join("ca.key"),
        }
    }

    /// Returns the paths of a node's files in `dir`.
    pub fn for_node(dir: &Path, node: NodeId) -> Self {
        Self {
            certificate: dir.join(format!("node-{}.pem", node.0)),
            key: dir.join(format!("node-{}.key", node.0)),
        }
    }

    /// Returns the paths of a node's files in its own directory.
    pub(crate) fn in_node_dir(dir: &Path) -> Self {
        Self {
            certificate: dir.join(CERTIFICATES_DIR).join("node.pem"),
            key: dir.join(CERTIFICATES_DIR).join("node.key"),
        }
    }

    /// Returns the paths of the files in `dir` for the client port and the admin port of a region's pods.
    pub(crate) fn for_region(dir: &Path, region: &str) -> Self {
        Self {
            certificate: dir.join(format!("tls-{region}.pem")),
            key: dir.join(format!("tls-{region}.key")),
        }
    }

    /// Returns the paths of a client's files in `dir`.
    pub fn for_client(dir: &Path, name: &str) -> Self {
        Self {
            certificate: dir.join(format!("client-{name}.pem")),
            key: dir.join(format!("client-{name}.key")),
        }
    }
}

/// A PEM certificate and its key that have not been written to disk yet.
pub struct IssuedCertificate {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

impl IssuedCertificate {
    /// Writes the certificate and the key. Without `force`, writes nothing if either file already exists.
    pub fn write_to(&self, files: &CertificateFiles, force: bool) -> Result<(), CertsError> {
        write_pair(files, &self.certificate, &self.key, force)
    }

    /// Stages the key and the certificate, which keep the owner and the permissions of existing files.
    pub(crate) fn stage(&self, files: &CertificateFiles) -> Result<[StagedFile; 2], CertsError> {
        Ok([
            StagedFile::replacing(&files.key, &self.key, 0o600)?,
            StagedFile::replacing(&files.certificate, &self.certificate, 0o644)?,
        ])
    }

    /// Writes the certificate and the key into `dir`, under the file names of the node in `identity`.
    pub fn write(&self, dir: &Path, identity: &Identity, force: bool) -> Result<CertificateFiles, CertsError> {
        let files = CertificateFiles::for_node(dir, identity.node);
        write_pair(&files, &self.certificate, &self.key, force)?;
        Ok(files)
    }
}

/// A cluster's certificate authority.
pub struct CertificateAuthority {
    cluster: String,
    /// The content of ca.pem. During a CA rotation it contains both the old and the new certificate.
    certificates: String,
    /// The certificate that belongs to the key.
    issuer: CertificateDer<'static>,
    key: KeyPair,
}

impl CertificateAuthority {
    /// Creates a CA that is valid for `days` days.
    pub fn create(cluster: &str, days: u32) -> Result<Self, CertsError> {
        identity::check_label("cluster name", cluster).map_err(|error| CertsError::InvalidName(error.to_string()))?;
        let key = generate_key()?;
        let certificate = ca_params(cluster, days).self_signed(&key)?;
        Ok(Self {
            cluster: cluster.to_owned(),
            certificates: certificate.pem(),
            issuer: certificate.der().clone(),
            key,
        })
    }

    /// Loads the CA of `cluster` from ca.pem and ca.key in `dir`.
    pub fn load(dir: &Path, cluster: &str) -> Result<Self, CertsError> {
        Self::read(dir, Some(cluster))
    }

    /// Loads the CA in `dir`, whichever cluster it belongs to.
    pub fn load_any(dir: &Path) -> Result<Self, CertsError> {
        Self::read(dir, None)
    }

    fn read(dir: &Path, cluster: Option<&str>) -> Result<Self, CertsError> {
        let files = CertificateFiles::for_ca(dir);
        let read = |path: &Path, other: &Path| {
            formats::text::read(path).map_err(|cause| match cause.kind() {
                io::ErrorKind::NotFound if other.exists() => CertsError::Incomplete {
                    missing: path.into(),
                    present: other.into(),
                },
                io::ErrorKind::NotFound => CertsError::MissingCa {
                    path: path.into(),
                    dir: dir.into(),
                    cluster: cluster.unwrap_or("NAME").into(),
                },
                _ => CertsError::File {
                    action: "read",
                    path: path.into(),
                    cause,
                },
            })
        };
        let certificates = read(&files.certificate, &files.key)?;
        let key = read(&files.key, &files.certificate)?;
        let authority = Self::from_pem(certificates, &key, &files, cluster)?;
        let found = CertificateSummary::from_der(&authority.issuer).map(|own| own.name);
        let (found, path) = (found.unwrap_or_default(), files.certificate);
        match cluster.map(str::to_owned) {
            _ if found.starts_with(CA_NAME_PREFIX) => Ok(authority),
            Some(cluster) => Err(CertsError::OtherCluster { path, found, cluster }),
            None => Err(CertsError::Content {
                path,
                reason: format!("{found:?} is not a CA from `synod init` or `synod certs ca`"),
            }),
        }
    }

    /// Loads a CA from the content of `files`. One whose name has no cluster, such as cert-manager's, suits any.
    pub fn from_pem(
        certificates: String,
        key: &str,
        files: &CertificateFiles,
        cluster: Option<&str>,
    ) -> Result<Self, CertsError> {
        let invalid_key = |error: &dyn std::error::Error| CertsError::Content {
            path: files.key.clone(),
            reason: error.to_string(),
        };
        let key = pem::private_key(key.as_bytes()).map_err(|error| invalid_key(&error))?;
        let key = KeyPair::try_from(&key).map_err(|error| invalid_key(&error))?;
        let (issuer, found) = find_certificate(&key, &certificates, &files.certificate)?;
        let named = found.strip_prefix(CA_NAME_PREFIX);
        let cluster = cluster.or(named).unwrap_or(&found).to_owned();
        if named.is_some_and(|named| named != cluster) {
            let path = files.certificate.clone();
            return Err(CertsError::OtherCluster { path, found, cluster });
        }
        Ok(Self {
            cluster,
            certificates,
            issuer,
            key,
        })
    }

    /// Returns the name of the CA's cluster.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Returns the SHA-256 digest of the CA's public key, in hexadecimal.
    pub fn key_id(&self) -> String {
        crate::inspect::sha256(self.key.public_key_raw())
    }

    /// Returns the number of whole days until the CA expires.
    pub fn remaining_days(&self) -> u64 {
        self.remaining().as_secs() / DAY.as_secs()
    }

    /// Returns a warning if the CA expires before a new certificate that is valid for `days` days.
    pub fn expiry_warning(&self, days: u32) -> Option<String> {
        (self.remaining() < DAY * days).then(|| {
            format!(
                "the CA expires in {} days, and its certificates stop working then: renew it with `synod certs renew --dir DIR --ca`",
                self.remaining_days()
            )
        })
    }

    fn remaining(&self) -> Duration {
        let expiry = pem::expiry(&self.issuer).unwrap_or_default();
        Duration::from_secs(expiry.max(0).cast_unsigned()).saturating_sub(unix_time())
    }

    /// Replaces the CA's certificate in memory, and returns the new content of ca.pem. The name and the key stay the
    /// same, so both certificates verify everything that the CA issues.
    pub(crate) fn extend(&mut self, days: u32) -> Result<&str, CertsError> {
        let remaining = u32::try_from(self.remaining_days()).unwrap_or_default();
        let mut params = ca_params(&self.cluster, days.max(remaining));
        // The default is derived from the key, and browsers reject two certificates with one serial number.
        params.serial_number = Some(unix_time().as_secs().into());
        let certificate = params.self_signed(&self.key)?;
        self.certificates = certificate.pem() + &self.split_bundle(&self.certificates).1;
        self.issuer = certificate.der().clone();
        Ok(&self.certificates)
    }

    /// Replaces this CA's certificate in a PEM bundle with the current one. Returns `None` if the bundle lacks this CA.
    pub(crate) fn update_bundle(&self, bundle: &str) -> Option<String> {
        let (own, others) = self.split_bundle(bundle);
        (!own.is_empty()).then(|| self.split_bundle(&self.certificates).0 + &others)
    }

    /// Splits a PEM bundle into the certificates with this CA's key, and the rest.
    fn split_bundle(&self, bundle: &str) -> (String, String) {
        bundle::split(bundle, |ca| self.has_key_of(ca))
    }

    /// Returns whether a certificate has this CA's key.
    pub(crate) fn has_key_of(&self, certificate: &CertificateSummary) -> bool {
        certificate.public_key == self.key.public_key_raw()
    }

    /// Returns the content of ca.pem and ca.key.
    pub fn to_pem(&self) -> (String, String) {
        (self.certificates.clone(), self.key.serialize_pem())
    }

    pub(crate) fn issuer(&self) -> Result<Issuer<'static, &KeyPair>, CertsError> {
        Ok(Issuer::from_ca_cert_der(&self.issuer, &self.key)?)
    }

    /// Fails if nodes and clients would reject what this CA issues.
    pub(crate) fn check_unexpired(&self) -> Result<(), CertsError> {
        if self.remaining().is_zero() {
            return Err(CertsError::CaExpired);
        }
        Ok(())
    }

    /// Writes ca.pem and ca.key into `dir`, which is created if missing.
    pub fn write(&self, dir: &Path, force: bool) -> Result<CertificateFiles, CertsError> {
        fs::create_dir_all(dir).map_err(|cause| CertsError::File {
            action: "create",
            path: dir.into(),
            cause,
        })?;
        let files = CertificateFiles::for_ca(dir);
        write_pair(&files, &self.certificates, &self.key.serialize_pem(), force)?;
        Ok(files)
    }

    /// Writes the CA's certificate without its key, and replaces an existing file.
    pub fn write_certificate(&self, path: &Path) -> Result<(), CertsError> {
        StagedFile::commit(&[StagedFile::new(path, &self.certificates, 0o644)?])
    }

    /// Issues a certificate for `identity` that is valid for `days` days. The node can use it at both ends of a peer
    /// connection, and to serve clients under the names in `hosts` (DNS names or IP addresses).
    pub fn issue(&self, identity: &Identity, hosts: &[String], days: u32) -> Result<IssuedCertificate, CertsError> {
        self.reissue(identity, hosts, days, &[])
    }

    /// Like [`CertificateAuthority::issue`], but the validity starts later than that of the `previous` certificates,
    /// because revocations tell certificates apart by that time.
    pub fn reissue(
        &self,
        identity: &Identity,
        hosts: &[String],
        days: u32,
        previous: &[CertificateSummary],
    ) -> Result<IssuedCertificate, CertsError> {
        if identity.cluster != self.cluster {
            let text = format!(
                "the CA of cluster {} cannot sign a certificate for {identity}",
                self.cluster
            );
            return Err(CertsError::InvalidName(text));
        }
        let mut names = vec![identity.server_name()];
        for host in hosts {
            check_host(host)?;
            names.push(host.clone());
        }
        let mut params = CertificateParams::new(names)?;
        let uri = identity.uri().try_into().expect("an identity consists of ASCII labels");
        params.subject_alt_names.push(SanType::URI(uri));
        params.distinguished_name = common_name(&identity.server_name());
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let earliest = previous.iter().map(|old| old.not_before + 1).fold(0, i64::max);
        set_validity(&mut params, days, Duration::from_secs(earliest.cast_unsigned()));
        self.sign(params)
    }

    /// Issues a certificate for client ports and admin ports. It identifies neither a node nor a client.
    pub fn issue_server(&self, name: &str, hosts: &[String], days: u32) -> Result<IssuedCertificate, CertsError> {
        hosts.iter().try_for_each(|host| check_host(host))?;
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name = common_name(name);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        set_validity(&mut params, days, Duration::ZERO);
        self.sign(params)
    }

    /// Issues a client certificate for `name`. Peers reject it, because it identifies no node.
    pub fn issue_client(&self, name: &str, days: u32) -> Result<IssuedCertificate, CertsError> {
        identity::check_label("client's name", name).map_err(|error| CertsError::InvalidName(error.to_string()))?;
        let mut params = client_params(name);
        set_validity(&mut params, days, Duration::ZERO);
        self.sign(params)
    }

    /// Issues the successor of another CA's client certificate. Its validity is one second later, by which nodes
    /// recognize that it has replaced the old one.
    pub(crate) fn reissue_client(&self, old: &CertificateSummary) -> Result<IssuedCertificate, CertsError> {
        let mut params = client_params(&old.name);
        let after =
            |timestamp: i64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(timestamp.unsigned_abs() + 1);
        (params.not_before, params.not_after) = (after(old.not_before), after(old.not_after));
        self.sign(params)
    }

    fn sign(&self, mut params: CertificateParams) -> Result<IssuedCertificate, CertsError> {
        self.check_unexpired()?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let key = generate_key()?;
        let certificate = params.signed_by(&key, &self.issuer()?)?.pem();
        Ok(IssuedCertificate {
            certificate,
            key: key.serialize_pem(),
        })
    }
}

/// Generates a P-256 key. ring has assembly code for that curve, but not for rcgen's default, P-384.
fn generate_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

fn ca_params(cluster: &str, days: u32) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(&ca_common_name(cluster));
    // The CA may issue only end-entity certificates, so a stolen node certificate cannot sign others.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_validity(&mut params, days, Duration::ZERO);
    params
}

fn client_params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(name);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params
}

pub(crate) fn ca_common_name(cluster: &str) -> String {
    format!("{CA_NAME_PREFIX}{cluster}")
}

fn common_name(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

/// Backdates the validity, but not to before the Unix time `earliest`.
fn set_validity(params: &mut CertificateParams, days: u32, earliest: Duration) {
    let now = unix_time();
    let start = earliest.clamp(now.saturating_sub(CLOCK_SKEW_ALLOWANCE), now);
    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + start;
    params.not_after = params.not_before + CLOCK_SKEW_ALLOWANCE + DAY * days;
}

/// Rejects a host that no client could match against the certificate.
pub fn check_host(host: &str) -> Result<(), CertsError> {
    let domain = host.strip_prefix("*.").unwrap_or(host);
    let is_name = DnsName::try_from(domain).is_ok() && !domain.ends_with('.');
    if is_name || host.parse::<IpAddr>().is_ok() {
        return Ok(());
    }
    Err(CertsError::InvalidName(format!(
        "host {host:?} is not valid in a certificate: give a DNS name or an IP address without port, brackets or final dot, and \
         each with its own --host"
    )))
}

/// Returns the certificate that belongs to `key`, and its common name. `bundle` is the content of the file at `path`.
fn find_certificate(key: &KeyPair, bundle: &str, path: &Path) -> Result<(CertificateDer<'static>, String), CertsError> {
    let invalid = |reason| CertsError::Content {
        path: path.into(),
        reason,
    };
    let certificates = pem::certificates("certificate", bundle.as_bytes());
    let mut own = Vec::new();
    for certificate in certificates.map_err(|error| invalid(with_causes(&error)))? {
        let summary = CertificateSummary::from_der(&certificate);
        let summary = summary.ok_or_else(|| invalid("cannot parse the certificate".to_owned()))?;
        if summary.public_key == key.public_key_raw() {
            own.push((certificate, summary));
        }
    }
    let latest = own.into_iter().max_by_key(|(_, summary)| summary.not_after);
    latest
        .map(|(certificate, summary)| (certificate, summary.name))
        .ok_or_else(|| invalid("the key next to it is the key of another CA".to_owned()))
}

/// Writes the certificate and the key. Without `force`, writes nothing if either file already exists.
fn write_pair(files: &CertificateFiles, certificate: &str, key: &str, force: bool) -> Result<(), CertsError> {
    for path in [&files.certificate, &files.key] {
        let unreadable = |cause| CertsError::File {
            action: "write",
            path: path.clone(),
            cause,
        };
        if !force && path.try_exists().map_err(unreadable)? {
            return Err(CertsError::Exists(path.clone()));
        }
    }
    StagedFile::commit(&[
        StagedFile::new(&files.key, key, 0o600)?,
        StagedFile::new(&files.certificate, certificate, 0o644)?,
    ])
}

pub(crate) fn file_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> CertsError {
    move |cause| CertsError::File {
        action,
        path: path.into(),
        cause,
    }
}
