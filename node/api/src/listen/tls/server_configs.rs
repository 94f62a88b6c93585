//! Builds the rustls configurations of a port from the contents of its files.

use std::collections::BTreeMap;
use std::sync::Arc;

use formats::pem::{self, PemError, provider};
use formats::trust_file::TrustFile;
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, ServerConfig};
use rustls_pki_types::{CertificateDer, UnixTime};
use settings::{PortTlsSettings, TlsVersion};
use tracing::{error, warn};
use transport::trust::TrustedCas;
use transport::validity::chain_expiry;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::contents::TlsFileContents;
use super::{Protocols, TlsError};
use crate::listen::client_validity::InvalidCertificateError;
use crate::listen::client_verifier;
use crate::listen::revocations::{InstalledFor, RevocationCheck, Revocations};

/// The rustls configurations of a port: a default one, and one for each keyspace with its own CA.
pub(super) struct ServerConfigs {
    pub(super) default_config: Arc<ServerConfig>,
    /// For each keyspace with its own CA: the configuration, or the reason why the CA cannot be used.
    pub(super) keyspaces: BTreeMap<String, Result<Arc<ServerConfig>, String>>,
    /// The host names in the node's certificate.
    pub(super) certificate_hosts: Arc<[String]>,
    /// When the node's certificate expires, as a Unix timestamp.
    pub(super) expires_at: i64,
    /// The verifiers of the port (`None`) and of the keyspaces with their own CA.
    verifiers: BTreeMap<Option<String>, Arc<dyn ClientCertVerifier>>,
    pub(super) revocations: Arc<Revocations>,
    /// The files from which all this was built.
    pub(super) contents: TlsFileContents,
}

impl ServerConfigs {
    /// Describes each keyspace whose files are unusable.
    pub(super) fn describe_closed(&self) -> impl Iterator<Item = String> {
        self.keyspaces.iter().filter_map(|(name, config)| {
            let reason = config.as_ref().err()?;
            Some(format!("all clients of the keyspace {name} are rejected: {reason}"))
        })
    }

    /// Describes each unusable list whose CA is known.
    pub(super) fn describe_distrusted(&self) -> impl Iterator<Item = String> {
        self.contents.shared.unknown.keys().map(|list| {
            format!(
                "the revocation list in {} is unusable, so the clients of its CA are rejected",
                list.display()
            )
        })
    }

    /// Verifies a connected client as if it connected now. `keyspace` is the one that its port or server name selects.
    pub(super) fn verify(
        &self,
        keyspace: Option<&String>,
        chain: &[CertificateDer<'_>],
    ) -> Result<(), InvalidCertificateError> {
        let tenant = keyspace.filter(|name| self.keyspaces.contains_key(*name)).cloned();
        match (self.verifiers.get(&tenant), chain.split_first()) {
            (None, _) if tenant.is_none() => Ok(()),
            (Some(verifier), None) if !verifier.client_auth_mandatory() => Ok(()),
            (Some(verifier), Some((leaf, issuers))) => {
                match verifier.verify_client_cert(leaf, issuers, UnixTime::now()) {
                    Ok(_) => Ok(()),
                    Err(rustls::Error::InvalidCertificate(CertificateError::Revoked)) => {
                        Err(InvalidCertificateError::Revoked)
                    }
                    Err(_) => Err(InvalidCertificateError::Untrusted),
                }
            }
            _ => Err(InvalidCertificateError::Untrusted),
        }
    }
}

/// Builds the rustls configurations from the file contents.
pub(super) fn build_configs(
    files: &PortTlsSettings,
    protocols: Protocols,
    content: &TlsFileContents,
) -> Result<ServerConfigs, TlsError> {
    let chain = pem::certificates("certificate", &content.certificate).map_err(TlsError::pem(&files.certificate))?;
    let leaf_expiry = pem::expiry(&chain[0]).map_err(TlsError::pem(&files.certificate))?;
    let expires_at = chain_expiry(&chain).unwrap_or(leaf_expiry);
    let configure = |verifier| build_server_config(files, protocols, chain.clone(), &content.key, verifier);
    let ca = files.client_ca.as_ref();

    // Every verifier needs the lists of all files, so all CA files are parsed first.
    let mut revocations = content.revocations(files)?;
    let keyspace_cas = Vec::from_iter(content.keyspaces.by_keyspace.iter().map(|(name, file)| {
        let parse = |file: Vec<u8>| parse_ca_file(&file, &InstalledFor::Keyspace(name.clone()), &mut revocations);
        (name, file.clone().map(parse))
    }));
    let port_cas = parse_ca_file(&content.ca, &InstalledFor::Port, &mut revocations);
    let revocations = Arc::new(revocations);
    for list in content.shared.unknown.keys() {
        error!(file = %list.display(), "revocation list cannot be used, rejecting the clients of its CA");
    }

    let mut verifiers = BTreeMap::new();
    let mut build_verifier = |tenant: Option<&String>, cas: TrustedCas, required| {
        let revoked = RevocationCheck {
            revocations: revocations.clone(),
            keyspace: tenant.cloned(),
            trusted: cas.all(),
        };
        let verifier = client_verifier::verifier(cas, required, revoked)?;
        verifiers.insert(tenant.cloned(), verifier.clone());
        Ok::<_, PemError>(verifier)
    };
    let default_config = match ca {
        Some(ca) => {
            // The node starts even if all of them have expired, because the other members still need its votes.
            let verifier = port_cas.and_then(|cas| build_verifier(None, cas, ca.required));
            configure(Some(verifier.map_err(TlsError::pem(&ca.file))?))?
        }
        None => configure(None)?,
    };
    let keyspaces = keyspace_cas.into_iter().map(|(name, file)| {
        let verifier = file.and_then(|cas| {
            let cas = cas.and_then(TrustedCas::require_current);
            let describe = |error: PemError| format!("{name}.pem: {error}");
            let cas = content.shared.require_known(cas.map_err(describe)?)?;
            build_verifier(Some(name), cas, true).map_err(describe)
        });
        let config = verifier.and_then(|verifier| configure(Some(verifier)).map_err(|error| error.to_string()));
        let config = config.inspect_err(|reason| {
            error!(keyspace = %name, %reason, "keyspace CA cannot be used, rejecting the keyspace's clients");
        });
        (name.clone(), config)
    });
    Ok(ServerConfigs {
        default_config,
        keyspaces: keyspaces.collect(),
        certificate_hosts: host_names(&chain[0]).unwrap_or_default().into(),
        expires_at,
        verifiers,
        revocations,
        contents: content.clone(),
    })
}

/// Returns the CAs of a file, and adds them to `revocations`. As in OpenSSL, the file may contain lists too.
fn parse_ca_file(content: &[u8], owner: &InstalledFor, revocations: &mut Revocations) -> Result<TrustedCas, PemError> {
    let file = TrustFile::parse(content)?;
    if file.ignored > 0 {
        warn!(
            ca_file_of = ?owner,
            count = file.ignored,
            "ignoring CA certificates with OpenSSL trust settings, convert them with `openssl x509`"
        );
    }
    revocations.add_cas(file.certificates.clone());
    revocations.add_lists(file.lists, owner);
    if file.certificates.is_empty() {
        return Err(PemError::NotFound("CA certificate".to_owned()));
    }
    Ok(file.certificates.into())
}

/// Returns the DNS names in a certificate, in lower case.
fn host_names(certificate: &CertificateDer<'_>) -> Option<Vec<String>> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let names = &certificate.subject_alternative_name().ok()??.value.general_names;
    let hosts = names.iter().filter_map(|name| match name {
        GeneralName::DNSName(host) => Some(host.to_ascii_lowercase()),
        _ => None,
    });
    Some(hosts.collect())
}

fn build_server_config(
    files: &PortTlsSettings,
    protocols: Protocols,
    chain: Vec<CertificateDer<'static>>,
    key: &[u8],
    verifier: Option<Arc<dyn ClientCertVerifier>>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let key = pem::private_key(key).map_err(TlsError::pem(&files.key))?;
    let together = |error: rustls::Error| match error {
        rustls::Error::InconsistentKeys(_) => TlsError::KeyMismatch {
            key: files.key.clone(),
            certificate: files.certificate.clone(),
        },
        error => TlsError::Certificate {
            path: files.certificate.clone(),
            error,
        },
    };
    let versions: &[_] = match files.min_version {
        TlsVersion::Tls12 => &[&TLS13, &TLS12],
        TlsVersion::Tls13 => &[&TLS13],
    };
    let builder = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)
        .map_err(together)?;
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_single_cert(chain, key).map_err(together)?;
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
    // Session resumption is disabled, so that renewed, revoked and expired certificates take effect with the next
    // connection.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}
